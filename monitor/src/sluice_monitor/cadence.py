"""How often a deployment is checked: by how fast its rows come, and how fast they change."""

from dataclasses import dataclass
from typing import Final

from sluice_operator.api.monitor import Monitor

from sluice_monitor.assessment import Assessment
from sluice_monitor.column_drift import MIN_ROWS

MAX_POLLS: Final = 10
"""New data wait for so many passes at most."""
CALM_SHARE: Final = 0.1
"""Of the time for which nothing has changed: so long new data may wait."""
NOTICEABLE_IMPACT: Final = 0.01


@dataclass(slots=True, kw_only=True)
class Cadence:
    """Times are seconds for which the monitor has run."""

    poll_seconds: float
    checked_at: float = 0
    changed_at: float = 0
    interval: float = 0

    def is_due(self, spec: Monitor, now: float, *, has_news: bool) -> bool:
        """Without news, only business figures change: answers come of age."""
        if not (has_news or spec.kpis):
            return False
        interval = spec.interval.total_seconds() if spec.interval else self.interval
        return now - self.checked_at >= interval

    def note_check(self, before: Assessment, after: Assessment, rows: int, now: float) -> None:
        """Wait for enough rows to judge, and the longer, the longer nothing has changed."""
        has_moved = abs(after.impact - before.impact) >= NOTICEABLE_IMPACT
        if has_moved or after.verdicts != before.verdicts:
            self.changed_at = now
        until_enough = (now - self.checked_at) * MIN_ROWS / rows if rows else 0
        calm = CALM_SHARE * (now - self.changed_at)
        self.interval = min(max(until_enough, calm), MAX_POLLS * self.poll_seconds)
        self.checked_at = now
