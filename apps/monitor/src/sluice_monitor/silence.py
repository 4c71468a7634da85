"""Detects that rows have stopped arriving, based on a deployment's usual gaps. Performs no I/O."""

from datetime import timedelta
from typing import Final

from pydantic import BaseModel, ConfigDict
from sluice_core.api.modelmonitor import Signal
from sluice_core.api.monitor import Monitor
from sluice_core.api.scalars import format_with_days
from sluice_package.variation import DAY, HOUR

from sluice_monitor.column_drift import LEARNING_SECONDS
from sluice_monitor.finding import Finding
from sluice_monitor.windows import HALF_LIFE_SECONDS
from sluice_monitor.wording import PACKAGE, Terms

MARGIN: Final = 3
"""The limit, as a multiple of the longest usual pause."""
MIN_LIMIT_SECONDS: Final = HOUR / 4
FIRST_LIMIT_SECONDS: Final = 4 * DAY
"""The initial limit, a long weekend. Until two weekends have passed, any pause may be one."""


class Pauses(BaseModel):
    """The periods in which no rows arrived."""

    model_config = ConfigDict(frozen=True)

    last_row_at: float = 0
    longest: tuple[float, ...] = (0, 0)
    """The two longest pauses. The second counts as usual, as the first may have been an outage."""
    seconds: float = 0
    """The time from the first row to the last."""
    silent_seconds: float = 0
    """The time since the last row, counted only while the monitor could read the ledger."""

    def add_rows(self, at: float) -> "Pauses":
        """Record that rows arrived at the given time."""
        pause = max(at - (self.last_row_at or at), 0)
        faded = (one * 0.5 ** (pause / HALF_LIFE_SECONDS) for one in self.longest)
        longest = tuple(sorted([pause, *faded], reverse=True)[:2])
        return Pauses(last_row_at=at, longest=longest, seconds=self.seconds + pause)

    def wait(self, seconds: float) -> "Pauses":
        """Record a period in which no rows arrived."""
        return self.model_copy(update={"silent_seconds": self.silent_seconds + seconds})

    @property
    def limit(self) -> timedelta:
        """The length from which a pause is unusual, in whole minutes."""
        seconds = max(MARGIN * self.longest[1], MIN_LIMIT_SECONDS)
        if self.seconds < max(LEARNING_SECONDS, MARGIN * self.longest[0]):
            seconds = max(MARGIN * self.longest[0], FIRST_LIMIT_SECONDS)
        return timedelta(minutes=round(seconds / 60))


def judge_silence(pauses: Pauses, spec: Monitor, terms: Terms = PACKAGE) -> Finding:
    """Return the silence finding, which is an alarm once the pause exceeds its limit."""
    signal, limit = Signal.SILENCE, pauses.limit if spec.max_silence is None else spec.max_silence
    if not limit:
        return Finding(
            signal=signal,
            alarm=False,
            reason="Disabled",
            message="The check is disabled, because maxSilence is 0s",
        )
    if pauses.silent_seconds > limit.total_seconds():
        message = (
            f"No predictions were recorded for more than {format_with_days(limit)}: clients have"
            f" stopped sending requests, or {terms.cannot_reach} the ledger"
        )
        return Finding(
            signal=signal, alarm=True, reason="Silent", message=message, causes={"rows": 1}
        )
    if not pauses.last_row_at:
        return Finding(
            signal=signal, alarm=None, reason="NoRows", message="No predictions recorded yet"
        )
    message = f"An alarm is raised after {format_with_days(limit)} without predictions"
    return Finding(signal=signal, alarm=False, reason="RowsArrive", message=message)
