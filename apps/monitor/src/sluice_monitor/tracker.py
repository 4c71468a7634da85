"""Updates a deployment's state from the ledger, and stores checkpoints in the ledger."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from itertools import pairwise
from typing import Final

from sluice_core.api.modelmonitor import Signal
from sluice_core.api.monitor import MonitoredKpi
from sluice_core.api.server import Server
from sluice_core.model_name import format_model
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DOCUMENT_DAYS, DocumentKey, DocumentKind, name_shadow_revision
from sluice_ledger.queries import WorthOutcomesQuery
from sluice_ledger.records import WorthOutcomes
from sluice_package.review_policy import ReviewPolicy

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment, list_ledger_revisions
from sluice_monitor.earlier import add_earlier
from sluice_monitor.logged import LogBaseline
from sluice_monitor.performance.history import to_datetime
from sluice_monitor.performance.kpi import KpiState, update_kpi
from sluice_monitor.proven_traffic import ProvenTraffic
from sluice_monitor.revision_reader import RevisionReader
from sluice_monitor.state import EarlierRevision, MonitorState, parse_state

KPI_SHARE: Final = 0.1
"""The share of `falseAlarmsPerMonth` for business metrics."""

MAX_REVISIONS: Final = 128
"""Enough for daily releases and labels that take four months."""
MAX_AGE: Final = timedelta(days=DOCUMENT_DAYS)
SETTLING_STEPS: Final = 50
"""How often labels that wait for slower outcomes are evaluated again during that wait."""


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


class EarlierReader:
    """Keeps `MonitorState.earlier` up to date. Any method may raise a `LedgerError`.

    It continues to read the labels of revisions that are no longer stable. Each has a checkpoint of
    its own, which is in memory only while its labels are arriving.
    """

    def __init__(self, ledger: Ledger, deployment: Deployment) -> None:
        self._ledger, self._deployment = ledger, deployment
        self._unsaved: dict[str, RevisionReader] = {}
        self.is_behind = False
        """Whether the last check left data unread."""

    def follow_releases(self, saved: MonitorState | None) -> MonitorState:
        """Return the state of the stable revision, given the deployment's last checkpoint."""
        deployment = self._deployment
        revision, since = deployment.stable.name, deployment.promoted_at
        state = saved or MonitorState(uid=deployment.uid, revision=revision, since=since)
        if state.revision != revision:
            state = self._replace(state)
        self._add_missed(state)
        return state

    def check(self, state: MonitorState, now: datetime) -> None:
        """Read the revisions that have new data, and pass on what they have learned."""
        self.is_behind = False
        self._forget_oldest(state, now)
        if not state.earlier:
            return
        names = (name for one in state.earlier for name in list_ledger_revisions(one))
        activity = self._ledger.read_activity([(self._deployment.name, one) for one in names])
        horizon = max(
            state.performance.labels.labelled_until,
            *(one.labelled_until for one in state.earlier.values()),
        )
        for one in state.earlier.values():
            position = tuple(activity[name] for name in list_ledger_revisions(one.revision))
            if one.settles_at:
                step = (one.settles_at - one.labelled_until) / SETTLING_STEPS
                position += (int(max(one.settles_at - horizon, -step) // step),)
            if position != one.read_up_to:
                reader = self._open(one)
                _inherit(reader.state, state.list_ancestors(one.predecessor), horizon)
                _note_results(one, reader.check(now), reader.state, state.revision)
                one.read_up_to = () if reader.is_behind else position
                self.is_behind |= reader.is_behind
        _inherit(state, state.list_ancestors(state.predecessor), None)

    def save(self) -> None:
        """Write the checkpoints that have changed, and release their memory."""
        for reader in self._unsaved.values():
            self._write(reader.state)
        self._unsaved = {}

    def _replace(self, old: MonitorState) -> MonitorState:
        """Return the state of the new stable revision. After a rollback, it is resumed."""
        deployment, earlier = self._deployment, old.earlier
        revision, since = deployment.stable.name, deployment.promoted_at
        self._write(old.model_copy(update={"earlier": {}, "kpis": {}, "kpi_cursors": {}}))
        new = old.hand_over(revision, since)
        if known := earlier.pop(revision, None):
            new = self._read(revision) or new
            new.predecessor, new.kpis, new.pauses = known.predecessor, old.kpis, old.pauses
        replaced = EarlierRevision(
            revision=old.revision,
            model=old.model,
            predecessor=old.predecessor,
            until=max(since, old.since, to_datetime(old.pauses.last_row_at)),
            found_under=old.revision if old.has_major_decay else "",
        )
        new.earlier = earlier | {old.revision: replaced}
        return new

    def _add_missed(self, state: MonitorState) -> None:
        """Add the releases that no checkpoint knows, such as those before an upgrade."""
        for (before, _), (after, at) in reversed([*pairwise(self._deployment.releases)]):
            successor = state if after.name == state.revision else state.earlier.get(after.name)
            if successor and before.name not in {state.revision, *state.earlier}:
                state.earlier[before.name] = EarlierRevision(
                    revision=before.name,
                    model=before.model or format_model(before.uri),
                    predecessor=successor.predecessor,
                    until=at,
                )
                successor.predecessor = before.name
        state.earlier = dict(sorted(state.earlier.items(), key=lambda one: one[1].until))

    def _forget_oldest(self, state: MonitorState, now: datetime) -> None:
        for name, one in [*state.earlier.items()]:
            if len(state.earlier) > MAX_REVISIONS or now - one.until > MAX_AGE:
                self._ledger.delete_document(self._build_key(name))
                self._unsaved.pop(name, None)
                del state.earlier[name]

    def _open(self, one: EarlierRevision) -> RevisionReader:
        deployment, name = self._deployment, one.revision
        if name not in self._unsaved:
            fresh = MonitorState(uid=deployment.uid, revision=name, since=one.until)
            state = self._read(name) or fresh
            self._unsaved[name] = RevisionReader(self._ledger, deployment, state)
        return self._unsaved[name]

    def _read(self, revision: str) -> MonitorState | None:
        return parse_state(self._ledger.get_document(self._build_key(revision)), self._deployment)

    def _write(self, state: MonitorState) -> None:
        """Write over any other monitor's checkpoint, as each contains its own cursors."""
        self._ledger.put_document(self._build_key(state.revision), state.model_dump_json())

    def _build_key(self, revision: str) -> DocumentKey:
        name = f"{self._deployment.namespace}.{revision}"
        return DocumentKey(kind=DocumentKind.STATE, deployment=self._deployment.name, name=name)


def _inherit(
    state: MonitorState, ancestors: Sequence[EarlierRevision], horizon: float | None
) -> None:
    """Give a revision the anchors and label delays that were established after its release."""
    anchors = state.performance.objective.anchors
    for one in reversed(ancestors):
        anchors = anchors.inherit(one.anchors, one.revision, one.reported)
    latest = max((one.labelled_until for one in ancestors), default=0)
    waits = (one.wait for one in ancestors if latest - one.labelled_until <= 2 * one.wait)
    state.performance = state.performance.inherit(anchors, max(waits, default=0), horizon)


def _note_results(
    one: EarlierRevision, found: Assessment, state: MonitorState, stable: str
) -> None:
    if not found.has_labels:
        return
    performance, labels = state.performance, state.performance.labels
    one.decay = next(each for each in found.findings if each.signal is Signal.DECAY)
    if state.has_major_decay:
        one.found_under = one.found_under or stable
    elif one.decay.is_over:
        one.found_under = ""
    one.labels, one.labelled_until = labels.count, labels.labelled_until
    one.wait, one.settles_at = labels.delays.compute_wait(), performance.settles_at
    one.anchors = performance.objective.anchors.model_copy(update={"earlier": {}})
    one.reported = performance.reported
