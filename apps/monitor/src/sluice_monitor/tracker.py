"""Updates a deployment's state from the ledger, and stores checkpoints in the ledger."""

from datetime import datetime
from typing import Final

from sluice_core.api.monitor import MonitoredKpi
from sluice_core.api.server import Server
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind, name_shadow_revision
from sluice_ledger.queries import WorthOutcomesQuery
from sluice_ledger.records import WorthOutcomes
from sluice_package.review_policy import ReviewPolicy

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment, list_ledger_revisions
from sluice_monitor.earlier import add_earlier
from sluice_monitor.earlier_reader import EarlierReader
from sluice_monitor.logged import LogBaseline
from sluice_monitor.performance.kpi import KpiState, update_kpi
from sluice_monitor.proven_traffic import ProvenTraffic
from sluice_monitor.revision_reader import RevisionReader
from sluice_monitor.state import MonitorState, parse_state

KPI_SHARE: Final = 0.1
"""The share of `falseAlarmsPerMonth` for business metrics."""


class Tracker:
    """Tracks a stable revision and earlier ones. Any method may raise a `LedgerError`."""

    def __init__(self, ledger: Ledger, deployment: Deployment) -> None:
        """Resume from the last checkpoint."""
        self._ledger, self._deployment = ledger, deployment
        self._name, self._revisions = deployment.name, list_ledger_revisions(deployment.stable.name)
        self._earlier = EarlierReader(ledger, deployment)
        saved = ledger.get_document(build_state_key(deployment))
        self._version = saved.version if saved else 0
        self.state = self._earlier.follow_releases(parse_state(saved, deployment))
        if deployment.logged:
            self.state = _prepare_logs(self.state, deployment.logged)
        self.state.model, self.state.server = deployment.model, deployment.stable.server
        if deployment.proof and not (
            self.state.bins_digest or self.state.proven or self.state.logs
        ):
            names = (name_shadow_revision(self.state.revision), self.state.revision)
            self.state.proven = ProvenTraffic(
                proof=deployment.proof, cursors=dict.fromkeys(names, 0)
            )
        self._stable = RevisionReader(ledger, deployment, self.state)
        self.terms = self._stable.terms
        set_review_policy(ledger, deployment)

    @property
    def is_behind(self) -> bool:
        """Whether the last check left data unread."""
        return self._stable.is_behind or self._earlier.is_behind

    def check(self, now: datetime) -> Assessment:
        """Read new data and return its assessment."""
        self._earlier.check(self.state, now)
        self._read_kpis(now.timestamp())
        found = self._stable.check(now)
        return add_earlier(found, self.state)

    def save(self) -> bool:
        """Write a checkpoint. Return False after a write by another monitor or a ledger restore."""
        key, body = build_state_key(self._deployment), self.state.model_dump_json()
        version = self._ledger.put_document(key, body, self._version)
        self._version = version or self._version
        self._earlier.save()
        return version is not None

    def _read_kpis(self, now: float) -> None:
        state, spec = self.state, self._deployment.spec
        for kpi in spec.kpis:
            cursors = state.kpi_cursors.get(kpi.name) or (self._ledger.present_tick(),) * 2
            asked = zip(self._revisions, cursors, strict=True)
            served, batched = (self._read_worth(kpi, *one) for one in asked)
            outcomes = WorthOutcomes(
                count=served.count + batched.count,
                total=served.total + batched.total,
                squares=served.squares + batched.squares,
                cursor=served.cursor,
            )
            budget = spec.false_alarms_per_month * KPI_SHARE / len(spec.kpis)
            before = state.kpis.get(kpi.name, KpiState())
            state.kpis[kpi.name] = update_kpi(before, kpi, outcomes, now, budget)
            state.kpi_cursors[kpi.name] = served.cursor, batched.cursor

    def _read_worth(self, kpi: MonitoredKpi, revision: str, cursor: int) -> WorthOutcomes:
        query = WorthOutcomesQuery(
            deployment=self._name,
            revision=revision,
            maturity_seconds=kpi.maturity.total_seconds(),
            cursor=cursor,
            name=kpi.name,
            lowest=kpi.lowest,
            highest=kpi.highest,
        )
        return self._ledger.query(query)


def build_state_key(deployment: Deployment) -> DocumentKey:
    """Return the key of the ledger document that holds a deployment's state."""
    return DocumentKey(
        kind=DocumentKind.STATE, deployment=deployment.name, name=deployment.namespace
    )


def set_review_policy(ledger: Ledger, deployment: Deployment) -> None:
    """Publish which rows the stable revision's servers keep for review, if any."""
    spec, key = deployment.spec, _build_key(DocumentKind.REVIEW_POLICY, deployment)
    if spec.review is None or not spec.enabled:
        ledger.delete_document(key)
    else:
        ledger.put_document(key, ReviewPolicy(**dict(spec.review)).model_dump_json())


def _build_key(kind: DocumentKind, deployment: Deployment) -> DocumentKey:
    return DocumentKey(kind=kind, deployment=deployment.name, name=deployment.stable.name)


def _prepare_logs(state: MonitorState, server: Server) -> MonitorState:
    """Start from scratch if the version's classes were corrected."""
    classes = server.response.classes if server.response else ()
    if state.logs and state.logs.classes != classes:
        state = MonitorState(
            uid=state.uid,
            revision=state.revision,
            since=state.since,
            predecessor=state.predecessor,
            earlier=state.earlier,
        )
    return state.model_copy(update={"logs": state.logs or LogBaseline(classes=classes)})
