"""All that the monitor remembers of one deployment.

Each count stands beside the cursor up to which it was read, so any checkpoint that any monitor has
written can be gone on from, and no row is counted twice.
"""

from datetime import datetime

from pydantic import BaseModel, Field
from sluice_operator.api.modelmonitor import MAX_POINTS, DriftPoint

from sluice_monitor.drift import DriftState
from sluice_monitor.event_clock import EventClock
from sluice_monitor.performance.check import PerformanceState
from sluice_monitor.performance.kpi import KpiState
from sluice_monitor.silence import Pauses


class MonitorState(BaseModel):
    """The document `state` of the ledger."""

    uid: str
    """Of the ModelDeployment."""
    revision: str
    since: datetime
    """When that revision took over."""
    bins_digest: str = ""
    """Of the reference in whose bins `drift` counts; empty while it is of the revision before."""
    summary_cursor: int = 0
    label_cursors: dict[str, int] = Field(default_factory=dict)
    kpi_cursors: dict[str, tuple[int, ...]] = Field(default_factory=dict)
    rows: int = 0
    unreadable_at: float = 0
    """When a summary came last that does not fit the reference."""
    clock: EventClock = EventClock()
    drift: DriftState = DriftState()
    performance: PerformanceState = PerformanceState()
    kpis: dict[str, KpiState] = Field(default_factory=dict)
    pauses: Pauses = Pauses()
    history: tuple[DriftPoint, ...] = ()

    def hand_over(self, revision: str, since: datetime) -> "MonitorState":
        """For another revision: what is known of the traffic and of the business stays."""
        return MonitorState(
            uid=self.uid,
            revision=revision,
            since=since,
            drift=self.drift,
            kpis=self.kpis,
            pauses=self.pauses,
        )


def extend_history(history: tuple[DriftPoint, ...], point: DriftPoint) -> tuple[DriftPoint, ...]:
    """With one more point; of too many, the neighbours with the fewest rows become one."""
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
