"""Measures how much time rows cover by their own timestamps, so that history can be replayed.

Rows stay in the order of their arrival, and only durations follow event time. Late, shuffled or
repeated rows therefore never rewrite the past. Live traffic covers no more time than has passed,
so its durations do not change.
"""

from typing import Final, NamedTuple

from pydantic import BaseModel, ConfigDict
from sluice_package.event_times import MAX_GAP_SECONDS, EventPeriod, find_event_period
from sluice_package.summary import Summary
from sluice_package.variation import DAY, HOUR

MAX_STEP_SECONDS: Final = DAY
"""Dates without a time of day advance in steps of this size, in live traffic too."""
MIN_REWIND_ROWS: Final = 20
"""Fewer rows from the past are late arrivals, not the start of another replay."""
MIN_BATCH_SECONDS: Final = HOUR
"""Only the summary of a batch is longer. Its start is an estimate from its number of rows."""
REPLAY_PAUSE_SECONDS: Final = HOUR
"""A replay is over when event time has not outrun the clock for this long."""


class Timing(NamedTuple):
    """A summary with the timing that the event clock assigned to it."""

    clock: "EventClock"
    arrived: Summary
    """In arrival time. The length of a batch is corrected by its event times."""
    stretched: Summary
    """On a time axis that runs as fast as the faster of event time and arrival time."""
    replayed_seconds: float | None = None
    """The new event time that the requests of a replay cover; None for other rows."""


class EventClock(BaseModel):
    """How far event time has advanced, and how far it has outrun arrival time."""

    model_config = ConfigDict(frozen=True)

    latest: float | None = None
    """The latest event time since the current replay began."""
    arrived_at: float = 0
    credit: float = MAX_STEP_SECONDS
    """Arrival time that has passed without a matching step of event time."""
    lead: float = 0
    """The total by which event time has outrun arrival time."""
    outran_at: float | None = None

    def advance(self, summary: Summary) -> Timing:
        """Advance the clock by one summary, and return the timing of that summary."""
        length, period = summary.end - summary.start, find_event_period(summary.event_times)
        if period is None:
            return Timing(self, summary, _place(summary, summary.end + self.lead, length))
        latest, span = self._find_start(period, summary.rows), period.last - period.first
        step = min(max(period.first - latest, 0), MAX_STEP_SECONDS)
        covered = step + max(period.last - max(period.first, latest), 0)
        credit = self.credit + max(summary.end - (self.arrived_at or summary.end), 0)
        ahead = max(covered - credit, 0)
        clock = EventClock(
            latest=max(latest, period.last),
            arrived_at=summary.end,
            credit=min(max(credit - covered, 0), MAX_STEP_SECONDS),
            lead=self.lead + ahead,
            outran_at=summary.end if ahead or covered > MAX_GAP_SECONDS else self.outran_at,
        )
        seconds, end = covered if covered > MAX_GAP_SECONDS else ahead, summary.end + clock.lead
        if length > MIN_BATCH_SECONDS:
            length = max(min(max(length, covered), span), MIN_BATCH_SECONDS)
            arrived = _place(summary, summary.end, length)
            return Timing(clock, arrived, _place(summary, end, length))
        stretched = _place(summary, end, max(length, min(seconds, span)))
        return Timing(clock, summary, stretched, seconds if clock.is_replaying else None)

    @property
    def is_replaying(self) -> bool:
        """Whether event time has recently advanced faster than arrival time."""
        since = self.outran_at
        return since is not None and abs(self.arrived_at - since) < REPLAY_PAUSE_SECONDS

    def _find_start(self, period: EventPeriod, rows: int) -> float:
        """Return the event time from which rows count as new."""
        if self.latest is None:
            return period.first
        is_earlier = self.latest - period.last > max(period.last - period.first, MAX_GAP_SECONDS)
        return period.first if is_earlier and rows >= MIN_REWIND_ROWS else self.latest


def is_later_period(window: Summary, summary: Summary, seconds: float) -> bool:
    """Return whether a summary follows a window in event time, and they span over `seconds`."""
    before, after = find_event_period(window.event_times), find_event_period(summary.event_times)
    if before is None or after is None:
        return False
    return after.first >= before.last and after.last - before.first > seconds


def _place(summary: Summary, end: float, length: float) -> Summary:
    return summary.model_copy(update={"start": end - length, "end": end})
