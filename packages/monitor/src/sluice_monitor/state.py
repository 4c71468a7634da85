"""The persistent monitor state of one deployment.

Each count is stored with the cursor up to which it was read. A monitor can therefore resume from a
checkpoint written by any other, and no row is counted twice.
"""

from datetime import datetime

from pydantic import BaseModel, Field
from sluice_core.api.modelmonitor import MAX_POINTS, DriftPoint

from sluice_monitor.drift import DriftState
from sluice_monitor.event_clock import EventClock
from sluice_monitor.logged import LogBaseline
from sluice_monitor.performance.check import PerformanceState
from sluice_monitor.performance.kpi import KpiState
from sluice_monitor.silence import Pauses


class MonitorState(BaseModel):
    """The content of the ledger's `state` document."""

    uid: str
    """The UID of the ModelDeployment."""
    revision: str
    since: datetime
    """When the revision became stable."""
    bins_digest: str = ""
    """The digest of the bins that `drift` uses. Empty while `drift` is of the previous revision."""
    summary_cursor: int = 0
    label_cursors: dict[str, int] = Field(default_factory=dict)
    kpi_cursors: dict[str, tuple[int, ...]] = Field(default_factory=dict)
    rows: int = 0
    unreadable_at: float = 0
    """When a summary that does not match the reference last arrived."""
    clock: EventClock = EventClock()
    drift: DriftState = DriftState()
    performance: PerformanceState = PerformanceState()
    kpis: dict[str, KpiState] = Field(default_factory=dict)
    pauses: Pauses = Pauses()
    history: tuple[DriftPoint, ...] = ()
    logs: LogBaseline | None = Field(default=None, exclude_if=lambda one: one is None)
    """Set in log-only mode, where `summary_cursor` refers to the predictions."""

    def hand_over(self, revision: str, since: datetime) -> "MonitorState":
        """Return the state for a new revision, keeping the traffic, KPI history and anchors."""
        return MonitorState(
            uid=self.uid,
            revision=revision,
            since=since,
            drift=self.drift,
            performance=self.performance.hand_over(self.revision),
            kpis=self.kpis,
            pauses=self.pauses,
            summary_cursor=self.logs.starts.get(revision, self.summary_cursor) if self.logs else 0,
        )


def extend_history(history: tuple[DriftPoint, ...], point: DriftPoint) -> tuple[DriftPoint, ...]:
    """Append a point. If the history is full, merge the two neighbours with the fewest rows."""
    if len(history) < MAX_POINTS:
        return (*history, point)
    place = min(range(len(history) - 1), key=lambda k: history[k].rows + history[k + 1].rows)
    older, newer = history[place : place + 2]
    both = DriftPoint(
        at=newer.at,
        rows=older.rows + newer.rows,
        impact=max(older.impact, newer.impact),
        alarm=older.alarm or newer.alarm,
    )
    return (*history[:place], both, *history[place + 2 :], point)
