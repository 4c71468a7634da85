"""Delays Ctrl-C until an import has finished.

Methods import slow libraries on first use. MLflow, pandas and NumPy cannot be imported again after
an interrupted import, so a notebook would have to restart its kernel.
"""

import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from traceback import walk_stack
from types import FrameType
from typing import Final

_RETRY_SECONDS: Final = 0.05
_LONGEST_DELAY_SECONDS: Final = 30.0
"""After this time, an import is interrupted anyway, because it may hang."""


@contextmanager
def protect_imports() -> Iterator[None]:
    """Let the imports of the block finish before Ctrl-C takes effect."""
    previous = signal.getsignal(signal.SIGINT)
    if threading.current_thread() is not threading.main_thread() or not callable(previous):
        yield
        return
    signal.signal(signal.SIGINT, _Handler(previous))
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, previous)


class _Handler:
    """Passes SIGINT to the previous handler. During an import, it sends it again shortly."""

    def __init__(self, previous: Callable[[int, FrameType | None], object]) -> None:
        self._previous = previous
        self._outer_imports = _count_imports(sys._getframe())  # noqa: SLF001 - documented
        self._deadline: float | None = None
        self._is_scheduled = False

    def __call__(self, number: int, frame: FrameType | None) -> None:
        self._deadline = self._deadline or time.monotonic() + _LONGEST_DELAY_SECONDS
        if _count_imports(frame) <= self._outer_imports or time.monotonic() > self._deadline:
            self._previous(number, frame)
        elif not self._is_scheduled:
            self._is_scheduled = True
            threading.Timer(_RETRY_SECONDS, self._send, (threading.get_ident(),)).start()

    def _send(self, thread: int) -> None:
        self._is_scheduled = False
        signal.pthread_kill(thread, signal.SIGINT)


def _count_imports(frame: FrameType | None) -> int:
    frames = walk_stack(frame) if frame else ()
    return sum(one.f_code.co_filename == "<frozen importlib._bootstrap>" for one, _ in frames)
