import subprocess
import sys

import pytest

PROGRAM = """
import signal, sys, threading
from sluice_base.signals import call_on_stop_signal
stop = threading.Event()
call_on_stop_signal(stop.set)
with stop._cond:  # as at the start and the end of `wait`
    signal.raise_signal(getattr(signal, sys.argv[1]))
stop.wait()
"""


@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT"])
def test_a_signal_stops_a_program_that_holds_the_lock_of_its_event(name):
    ended = subprocess.run([sys.executable, "-c", PROGRAM, name], timeout=30, check=False)
    assert ended.returncode == 0
