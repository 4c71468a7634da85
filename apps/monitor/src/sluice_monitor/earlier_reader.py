"""Continues to read the labels of revisions that are no longer stable.

Each has a checkpoint of its own, which is in memory only while its labels are arriving.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from itertools import pairwise
from typing import Final

from sluice_core.api.modelmonitor import Signal
from sluice_core.model_name import format_model
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DOCUMENT_DAYS, DocumentKey, DocumentKind

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment, list_ledger_revisions
from sluice_monitor.performance.history import to_datetime
from sluice_monitor.revision_reader import RevisionReader
from sluice_monitor.state import EarlierRevision, MonitorState, parse_state

MAX_REVISIONS: Final = 128
"""Enough for daily releases and labels that take four months."""
MAX_AGE: Final = timedelta(days=DOCUMENT_DAYS)
SETTLING_STEPS: Final = 50
"""How often labels that wait for slower outcomes are evaluated again during that wait."""


class EarlierReader:
    """Keeps `MonitorState.earlier` up to date. Any method may raise a `LedgerError`."""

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
