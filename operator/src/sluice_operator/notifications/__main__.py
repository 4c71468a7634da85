"""Send a test notification from the operator's Pod, with its receivers and its network access."""

import argparse
import os
import sys
from pathlib import Path

from sluice_core.errors import SpecError

from sluice_operator.notifications.receivers import RECEIVERS_VARIABLE, ReceiversFile
from sluice_operator.notifications.send import send_tests

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("receivers", nargs="*", help="names of receivers; all by default")
names = parser.parse_args().receivers
if not os.environ.get(RECEIVERS_VARIABLE):
    sys.exit(f"{RECEIVERS_VARIABLE} is not set; set the chart value notifications.existingSecret")
try:
    results = send_tests(ReceiversFile(Path(os.environ[RECEIVERS_VARIABLE])), names)
except SpecError as error:
    sys.exit(str(error))
for name, result in results.items():
    sys.stdout.write(f"{name}: {result.error or 'delivered'}\n")
sys.exit(any(result.error for result in results.values()))
