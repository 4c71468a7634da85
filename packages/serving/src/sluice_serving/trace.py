"""Logs failures with rate-limited tracebacks and protection against log injection."""

import logging
import time
import traceback
from collections.abc import Iterator

from sluice_serving.text import escape_line

TRACE_SECONDS = 10.0
_FRAME = '  File "'


class TraceLog:
    """Logs one traceback per interval, and a single line for each other failure."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._next_trace = 0.0

    def note(self, message: str, failure: BaseException) -> None:
        """Log a failure, escaping line breaks in the message and the exception."""
        now = time.monotonic()
        lines = [escape_line(message)]
        if now >= self._next_trace:
            self._next_trace = now + TRACE_SECONDS
            lines += _format_traceback(failure)
        self._logger.error("%s", "\n".join(lines))


def _format_traceback(failure: BaseException) -> Iterator[str]:
    """Yield the traceback indented, so that no line can be mistaken for a log entry."""
    for part in traceback.format_exception(failure):
        lines = part.splitlines() if part.startswith(_FRAME) else [escape_line(part.strip("\n"))]
        yield from (f"  {line}" for line in lines)
