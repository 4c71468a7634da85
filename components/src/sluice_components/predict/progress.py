"""How far a batch has come, for a log."""

import time
from collections.abc import Callable
from typing import Final

OnRows = Callable[[str, int, int | None], None]
"""Is told what was done (`read`, `predicted`, `recorded`), to how many rows, and of how many."""
LOG_SECONDS: Final = 10.0


def format_progress(verb: str, rows: int, total: int | None) -> str:
    """`120,000 of 500,000 rows predicted`."""
    return f"{rows:,} rows {verb}" if total is None else f"{rows:,} of {total:,} rows {verb}"


class ProgressLog:
    """A line every few seconds."""

    def __init__(self, write: Callable[[str], None]) -> None:
        self.write = write
        self._last = time.monotonic()

    def show(self, verb: str, rows: int, total: int | None) -> None:
        """Write a line if one is due."""
        if time.monotonic() - self._last >= LOG_SECONDS:
            self._last = time.monotonic()
            self.write(format_progress(verb, rows, total))
