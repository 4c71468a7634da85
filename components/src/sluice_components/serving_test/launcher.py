"""Runs a model server until standard input closes, so that it exits if the step is killed.

This file is run as a script by the interpreter of the serving runtime.
"""

import os
import sys
import threading


def _exit_with_parent() -> None:
    os.read(sys.stdin.fileno(), 1)
    os._exit(1)


if __name__ == "__main__":
    threading.Thread(target=_exit_with_parent, daemon=True).start()
    from sluice_serving.launcher import main

    main()
