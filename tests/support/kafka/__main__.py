"""Runs a broker: `PYTHONPATH=tests .venv/bin/python -m support.kafka [PID]`.

It stops on Ctrl-C, or when the process PID has exited.
"""

import contextlib
import os
import signal
import sys
import time

from support.kafka.server import run_broker

signal.signal(signal.SIGTERM, signal.default_int_handler)
with contextlib.suppress(KeyboardInterrupt, ProcessLookupError), run_broker(secure=True) as broker:
    print(f"{broker.address} (process {os.getpid()}, log in {broker.folder})", flush=True)  # noqa: T201
    while True:
        os.kill(int(sys.argv[1]) if sys.argv[1:] else os.getpid(), 0)
        time.sleep(0.5)
