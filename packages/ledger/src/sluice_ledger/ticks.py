"""Ticks: the ledger's own time intervals, which determine the age of each record.

The tick comes from the writer's clock and never decreases from one commit to the next. Any tick
before the current one is therefore final. After a write with a clock that was ahead, ticks continue
from that time at the normal speed, so compare them only with other ticks.
"""

import math
from collections.abc import Callable

TICK_SECONDS = 10
"""Resolution of record ages. Each tick costs one row or sum per revision."""
MAX_NAMED_CLASSES = 64
"""Maximum classes per deployment that are counted by name, in order of first prediction. All others
are counted together. Otherwise, each value of a regression would need its own sum.
"""
SHOWN_CLASSES = 32
"""Maximum number of classes listed in one response, most common first."""
NEW_USER = -1
"""The previous-prediction tick of a user who has no previous prediction. 0 means no user."""


def to_tick(seconds: float) -> int:
    """Return the tick of a time since the epoch."""
    return math.floor(seconds / TICK_SECONDS)


class TickClock:
    """One process's source of ticks, which keeps running while its clock is behind the ledger."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._lead_seconds = 0.0
        """How far the ledger is ahead. If it were stored, two clocks would add to it in turn."""

    def advance(self, stored: int) -> int:
        """Return the current tick, given the latest one that the ledger has stored."""
        now, lead = self._clock(), self._lead_seconds
        gap = stored * TICK_SECONDS - now
        has_caught_up = gap < lead / 2  # the clock was corrected, or the ledger was idle
        self._lead_seconds = lead = max(gap, 0.0 if has_caught_up else lead)
        return max(stored, to_tick(now + lead))


def age_in_ticks(seconds: float) -> int:
    """Convert an age to ticks, rounding up so that no prediction matures too early."""
    return math.ceil(seconds / TICK_SECONDS)


def last_matured_tick(present: int, maturity_seconds: float) -> int:
    """Return the last tick whose predictions are mature.

    Any record that arrives from now on has the current or a later tick, and is too late for them.
    """
    return present - age_in_ticks(maturity_seconds) - 1
