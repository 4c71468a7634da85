"""The persistent monitor state of one deployment.

Each count is stored with the cursor up to which it was read. A monitor can therefore resume from a
checkpoint written by any other, and no row is counted twice.
"""

import logging
from datetime import datetime

from pydantic import BaseModel, Field, ValidationError
from sluice_core.api.modelmonitor import MAX_POINTS, DriftPoint, Signal
from sluice_core.api.server import Server
from sluice_ledger.monitoring import PAGE_ROWS, Document

from sluice_monitor.deployment import Deployment
from sluice_monitor.drift import DriftState
from sluice_monitor.event_clock import EventClock
from sluice_monitor.finding import Finding
from sluice_monitor.logged import LogBaseline
from sluice_monitor.performance.check import PerformanceState
from sluice_monitor.performance.kpi import KpiState
from sluice_monitor.performance.objective import Anchors
from sluice_monitor.proven_traffic import ProvenTraffic
from sluice_monitor.silence import Pauses

_log = logging.getLogger(__name__)


class EarlierRevision(BaseModel):
    """The latest results of a replaced revision. Its `MonitorState` is a separate document."""

    revision: str
    model: str = ""
    predecessor: str = ""
    until: datetime
    """When it was replaced."""
    read_up_to: tuple[int, ...] = ()
    """The ledger's activity at the last complete check."""
    decay: Finding = Finding(signal=Signal.DECAY, alarm=None, reason="NoLabels", message="")
    labels: int = 0
    found_under: str = ""
    """The revision that was stable when its major decay was found."""
    labelled_until: float = 0
    """The time of its latest prediction that has a label."""
    wait: float = 0
    """See `Delays.compute_wait`."""
    settles_at: float = 0
    """See `PerformanceState.settles_at`."""
    anchors: Anchors = Anchors()
    reported: tuple[str, ...] = ()
    """The measures that are in alarm."""


class RecentLabels(BaseModel, frozen=True):
    """A cursor that trails the monitor's by one to four pages of labels."""

    start: int
    next_start: int
    rows: int = 0
    """The labels after `next_start`."""

    def add(self, rows: int, cursor: int) -> "RecentLabels":
        """Return the position after more labels, which end at `cursor`."""
        if self.rows + rows < PAGE_ROWS:
            return self.model_copy(update={"rows": self.rows + rows})
        return RecentLabels(start=self.next_start, next_start=cursor)


class MonitorState(BaseModel):
    """The content of the ledger's `state` document."""

    uid: str
    """The UID of the ModelDeployment."""
    revision: str
    since: datetime
    """When the revision became stable."""
    model: str = ""
    server: Server | None = None
    predecessor: str = ""
    """The revision that this one replaced when it first became stable."""
    earlier: dict[str, EarlierRevision] = Field(default_factory=dict)
    """By name. Only the state of the stable revision has them."""
    has_major_decay: bool = False
    """Whether the last check found an alarm in the revision's own labels that is not minor."""
    bins_digest: str = ""
    """The digest of the bins that `drift` uses. Empty while `drift` is of the previous revision."""
    summary_cursor: int = 0
    label_cursors: dict[str, int] = Field(default_factory=dict)
    recent_labels: dict[str, RecentLabels] = Field(default_factory=dict)
    corrected_up_to: int = 0
    """The ledger's activity of corrections when the labels were last counted."""
    kpi_cursors: dict[str, tuple[int, ...]] = Field(default_factory=dict)
    rows: int = 0
    unreadable_at: float = 0
    """When a summary that does not match the reference last arrived."""
    clock: EventClock = EventClock()
    drift: DriftState = DriftState()
    proven: ProvenTraffic | None = None
    performance: PerformanceState = PerformanceState()
    kpis: dict[str, KpiState] = Field(default_factory=dict)
    pauses: Pauses = Pauses()
    history: tuple[DriftPoint, ...] = ()
    logs: LogBaseline | None = Field(default=None, exclude_if=lambda one: one is None)
    """Set in log-only mode, where `summary_cursor` refers to the predictions."""

    def list_ancestors(self, name: str) -> list[EarlierRevision]:
        """Return a revision and its predecessors, newest first, without undone promotions."""
        left, found = dict(self.earlier), []
        while one := left.pop(name, None):
            found.append(one)
            name = one.predecessor
        return found

    def hand_over(self, revision: str, since: datetime) -> "MonitorState":
        """Return the state for a new revision, keeping the traffic, KPI history and anchors."""
        return MonitorState(
            uid=self.uid,
            revision=revision,
            since=since,
            predecessor=self.revision,
            drift=self.drift,
            performance=self.performance.hand_over(self.revision),
            kpis=self.kpis,
            pauses=self.pauses,
            summary_cursor=self.logs.starts.get(revision, self.summary_cursor) if self.logs else 0,
        )


def parse_state(saved: Document | None, deployment: Deployment) -> MonitorState | None:
    """Return a checkpoint, unless it is corrupt or belongs to a deleted deployment."""
    try:
        state = MonitorState.model_validate_json(saved.body) if saved else None
    except ValidationError:
        _log.warning(
            "%s: the monitor's checkpoint is corrupt; rebuilding it from the ledger",
            deployment.name,
        )
        return None
    return state if state and state.uid == deployment.uid else None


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
