"""The operator's intervals, and a clock that ignores changes to the system time."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from sluice_operator.rollout.reconcile import Intervals

PASSING = timedelta(seconds=3)
"""How long a condition must last to trigger a status write.

Every traffic change causes a brief condition that is not worth a write.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class PollIntervals(Intervals):
    """The intervals of one process."""

    passing: timedelta = PASSING
    longest_backoff_seconds: float = 10.0
    checkpoint: Callable[[], timedelta] = lambda: timedelta(seconds=30)
    """Returns the interval between routine writes of evidence."""
    late: timedelta = timedelta.max
    """The maximum delay of a pass. Any further delay is excluded from all timers."""
    keeps_all: bool = False
    """Whether to persist every pass that changes anything. Use it where writes are cheap."""


class SteadyClock:
    """The wall time at process start plus the elapsed monotonic time.

    Steps are timed with this clock, so setting the system time forward cannot end an analysis.
    """

    def __init__(self) -> None:
        self._start = datetime.now(UTC)
        self._origin = time.monotonic()

    def __call__(self) -> datetime:
        """Return the current time in UTC."""
        return self._start + timedelta(seconds=time.monotonic() - self._origin)
