"""Schedules the checks of a deployment by how fast its rows arrive and change."""

from dataclasses import dataclass
from math import inf
from typing import Final

from sluice_core.api.monitor import Monitor

from sluice_monitor.assessment import Assessment
from sluice_monitor.column_drift import MIN_ROWS

MAX_POLLS: Final = 10
"""The maximum number of passes for which new data waits."""
MAX_PASSES_PER_POLL: Final = 6
"""Limits the load that short intervals cause, because each pass lists all deployments."""
CALM_SHARE: Final = 0.1
"""New data may wait for this fraction of the time since the last change."""
NOTICEABLE_IMPACT: Final = 0.01


@dataclass(slots=True, kw_only=True)
class Cadence:
    """The check schedule of one deployment. Times are seconds of monitor uptime."""

    poll_seconds: float
    checked_at: float = 0
    changed_at: float = 0
    interval: float = 0

    def is_due(self, spec: Monitor, now: float, *, has_news: bool) -> bool:
        """Return whether a check is due. Without new data only KPIs change, as they mature."""
        if not (has_news or spec.kpis):
            return False
        interval = spec.interval.total_seconds() if spec.interval else self.interval
        return now - self.checked_at >= interval

    def find_due_time(self, spec: Monitor, now: float) -> float:
        """Return when a fixed interval ends, which may be between two regular passes."""
        due = self.checked_at + (spec.interval.total_seconds() if spec.interval else inf)
        return max(due, now + self.poll_seconds / MAX_PASSES_PER_POLL) if due > now else inf

    def note_check(self, before: Assessment, after: Assessment, rows: int, now: float) -> None:
        """Set the next interval, which grows if rows are scarce or nothing has changed."""
        has_moved = abs(after.impact - before.impact) >= NOTICEABLE_IMPACT
        if has_moved or after.verdicts != before.verdicts:
            self.changed_at = now
        until_enough = (now - self.checked_at) * MIN_ROWS / rows if rows else 0
        calm = CALM_SHARE * (now - self.changed_at)
        self.interval = min(max(until_enough, calm), MAX_POLLS * self.poll_seconds)
        self.checked_at = now
