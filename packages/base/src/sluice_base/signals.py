"""Stops a program on SIGTERM and SIGINT."""

import _thread
import signal
from collections.abc import Callable
from contextlib import suppress


def call_on_stop_signal(stop: Callable[[], object]) -> None:
    """Call `stop` in a new thread for each signal.

    A handler interrupts the main thread, which may hold any lock. If the handler called `Event.set`
    while that thread was entering or leaving `Event.wait`, the program would hang forever.
    """

    def handle(*_: object) -> None:
        with suppress(RuntimeError):  # the interpreter is already exiting
            _thread.start_new_thread(stop, ())  # `Thread.start` takes locks too

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, handle)
