"""Connects a task to the standard streams, which `sluice_client.task_process` uses."""

import json
import os
import signal
import sys
import threading
from contextlib import suppress
from functools import partial
from typing import Any, Final

from sluice.services.messages.notices import Listener, listen_to_process
from sluice.services.messages.python_wording import render

_SENDING: Final = threading.Lock()
_STOP_SECONDS: Final = 15.0
"""How long a task may clean up. After that the process exits, because its caller may be gone."""


def serve_task() -> int:
    """Run the request on standard input, and return the exit code."""
    line = sys.stdin.buffer.readline()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    finished = threading.Event()
    if line:
        threading.Thread(target=_interrupt_at_end_of_input, args=(finished,), daemon=True).start()
    from sluice._tasks import run_request  # noqa: PLC0415 - slow, so it must be interruptible

    listener = Listener(warn=partial(_notify, "warning"), inform=partial(_notify, "progress"))
    with listen_to_process(listener):
        kind, value = run_request(line)
    finished.set()
    _send(kind, value)
    return int(kind == "error")


def _interrupt_at_end_of_input(finished: threading.Event) -> None:
    with suppress(OSError):
        while os.read(0, 1024):  # a buffered read would hold a lock that Python needs at exit
            pass
    if not finished.is_set():
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
        if not finished.wait(_STOP_SECONDS):
            os._exit(130)


def _notify(kind: str, text: str) -> None:
    _send(kind, render(text))


def _send(kind: str, value: Any) -> None:
    with _SENDING, suppress(BrokenPipeError):
        sys.stdout.write(f"\n{json.dumps({'sluice': kind, 'value': value}, default=str)}\n")
        sys.stdout.flush()
