"""`hanging_program.py LOG MODE task` replaces `sluice`. Its first run lasts until it is stopped.

It logs its request when it ends. In the mode `terminate`, it first sends SIGTERM to the task that
started it. In the mode `exit`, its first run exits without a result instead.
"""

import json
import os
import signal
import sys
from pathlib import Path

log, mode = Path(sys.argv[1]), sys.argv[2]
request = sys.stdin.readline()
if log.exists():
    print(json.dumps({"sluice": "result", "value": {}}))  # noqa: T201
elif mode != "exit":
    if mode == "terminate":
        os.kill(os.getppid(), signal.SIGTERM)
    sys.stdin.read()
with log.open("a", encoding="utf-8") as file:
    file.write(request)
