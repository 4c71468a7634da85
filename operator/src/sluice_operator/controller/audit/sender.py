"""Appends the events of one namespace, and compares them with the log to find what is missing."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from sluice_core.errors import DamagedError
from sluice_core.text import format_count
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION, name_of, status_of
from sluice_ledger.audit import (
    AuditEntry,
    AuditEvent,
    AuditKind,
    AuditQuery,
    derive_event_id,
    list_entries,
)
from sluice_ledger.audit.sql import LEDGER_WRITER, merge_masked_copies
from sluice_ledger.errors import RefusedError
from sluice_ledger.interface import Ledger

from sluice_operator.controller.audit.events import (
    STATE_KINDS,
    build_action_event,
    build_deletion_event,
    build_gap_event,
    build_lost_action_event,
)
from sluice_operator.kube.cache import ObjectCache

OpenLedger = Callable[[str], Ledger]
"""Opens the ledger of a namespace."""
Recorded = AuditEvent | AuditEntry
_Latest = dict[tuple[str, str], Recorded | None]
"""The last entry by kind and deployment."""
_DELETION_MISSED = "DeletionMissed", "The deployment was deleted at an unknown time in this period"


class AuditSender:
    """The connection to one namespace's log. Only one thread at a time may use it.

    Methods raise `LedgerError` or `ClusterError`, and can then be called again.
    """

    def __init__(self, namespace: str, open_ledger: OpenLedger) -> None:
        self._namespace, self._open_ledger = namespace, open_ledger
        self._ledger: Ledger | None = None
        self._latest: _Latest = {}
        self.mark: AuditEntry | None = None

    def close(self) -> None:
        """Close the connection. The next call reconnects, and reads a rotated token."""
        ledger, self._ledger = self._ledger, None
        if ledger is not None:
            ledger.close()

    def read(self, query: AuditQuery) -> list[AuditEntry]:
        """Return the namespace's entries that match a query."""
        return list(list_entries(self.connect(), replace(query, namespace=self._namespace)))

    def mark_end(self) -> None:
        """Remember the namespace's newest entry, for `has_lost_mark`."""
        self.mark = next(iter(self.read(AuditQuery(newest_first=True, limit=1))), None)

    def has_lost_mark(self) -> bool:
        """Return whether the remembered entry is gone, which means that the log was restored."""
        if (mark := self.mark) is None:
            return False
        query = AuditQuery(namespace=self._namespace, limit=1)
        found = self.connect().read_audit(query, mark.sequence).entries
        if found and (found[0].id, found[0].arrived) == (mark.id, mark.arrived):
            return False
        self.mark = None
        return True

    def find_missed(
        self, cluster: KubernetesApi, store: ObjectCache, now: datetime
    ) -> list[AuditEvent]:
        """Return the actions and deletions that an earlier process may not have recorded."""
        entries = self.read(AuditQuery(kinds=(AuditKind.DEPLOYMENT,)))
        latest = {entry.deployment: entry for entry in entries}
        self._latest = {(AuditKind.DEPLOYMENT, name): entry for name, entry in latest.items()}
        events = list(self._list_actions(cluster, store, now))
        for name, entry in latest.items():
            if not entry.data.get("deleted") and self._is_gone(cluster, store, name):
                since = (self._find_latest(AuditKind.TRAFFIC, name) or entry).time
                events += (
                    build_gap_event(name, (since, now), *_DELETION_MISSED),
                    build_deletion_event(name, entry.data.get("uid", ""), now),
                )
        return events

    def list_last_clearances(self) -> list[Recorded]:
        """Return the last clearance of each deployment that `find_missed` has seen in the log."""
        names = [name for kind, name in self._latest if kind == AuditKind.DEPLOYMENT]
        return [one for name in names if (one := self._find_latest(AuditKind.CLEARANCE, name))]

    def send(self, events: Sequence[AuditEvent]) -> None:
        """Append events in one transaction, with a gap wherever traffic changes are missing."""
        changed: _Latest = {}
        batch: list[AuditEvent] = []
        for event in events:
            if event.kind not in {*STATE_KINDS, AuditKind.TRAFFIC}:
                batch.append(event)
                continue
            key = event.kind, event.deployment
            last = changed.get(key) or self._find_latest(*key)
            follow = _follow_traffic if event.kind is AuditKind.TRAFFIC else _follow_state
            if added := follow(last, event):
                batch += added
                changed[key] = added[-1]
        try:
            self._append(batch)
        except RefusedError as error:
            self._append([_report_refusal(batch[one.index], one.reason) for one in error.refusals])
        self._latest |= changed

    def _append(self, events: Sequence[AuditEvent]) -> None:
        if events:
            self.connect().append_audit([replace(e, namespace=self._namespace) for e in events])

    def connect(self) -> Ledger:
        """Return the connection, and open it if necessary."""
        self._ledger = self._ledger or self._open_ledger(self._namespace)
        return self._ledger

    def _find_latest(self, kind: AuditKind, name: str) -> Recorded | None:
        if (kind, name) not in self._latest:
            query = AuditQuery(deployment=name, kinds=(kind,))
            found = self.read(replace(query, newest_first=True, limit=1))
            if found and found[0].writer == LEDGER_WRITER:  # it may be the copy of an old entry
                found = merge_masked_copies(self.read(query))
            self._latest[kind, name] = found[-1] if found else None
        return self._latest[kind, name]

    def _is_gone(self, cluster: KubernetesApi, store: ObjectCache, name: str) -> bool:
        key = MODEL_DEPLOYMENT, self._namespace, name
        with suppress(DamagedError):
            return store.get(*key) is None and cluster.get(*key) is None
        return False

    def _list_actions(
        self, cluster: KubernetesApi, store: ObjectCache, now: datetime
    ) -> Iterator[AuditEvent]:
        executed = {
            name_of(body): status_of(body).get("lastAction", "").partition(".")[2]
            for body in store.all(MODEL_DEPLOYMENT)
            if body["metadata"].get("namespace") == self._namespace
        }
        actions = cluster.list(ROLLOUT_ACTION, self._namespace)
        for action in actions:
            if (result := status_of(action)).get("at"):
                yield build_action_event(action, result)
        present = {"", *(action["metadata"]["uid"] for action in actions)}
        for name, uid in executed.items():
            if uid not in present:
                yield build_lost_action_event(name, uid, now)


def _follow_state(last: Recorded | None, event: AuditEvent) -> list[AuditEvent]:
    """Return the event with its final ID, or nothing if the log already has this state."""
    is_known = last.data.get("state") == event.id if last else not event.data
    if is_known:
        return []
    chained = derive_event_id(event.deployment, last.id if last else "", event.id)
    return [replace(event, id=chained, data={**event.data, "state": event.id})]


def _follow_traffic(last: Recorded | None, event: AuditEvent) -> list[AuditEvent]:
    """Return the event, after a gap if its epoch does not follow the last one."""
    data = dict(event.data)
    created = data.pop("created", event.time)
    if last is not None and last.id == event.id:
        return []
    event = replace(event, data=data, time=max(event.time, last.time) if last else event.time)
    if gap := _find_gap(last, event, created):
        since, reason, message = gap
        return [build_gap_event(event.deployment, (since, event.time), reason, message), event]
    return [event]


def _find_gap(
    last: Recorded | None, event: AuditEvent, created: datetime
) -> tuple[datetime, str, str] | None:
    """Return the start, reason and message of the gap before a traffic event, if there is one."""
    epoch = event.data["epoch"]
    is_new = epoch == 1 and all(one["role"] == "first" for one in event.data["revisions"])
    if last is None:
        message = "The deployment existed before the log recorded its traffic"
        return None if is_new else (created, "BeforeLog", message)
    if not last.data:  # redacted
        return None
    if last.data["uid"] == event.data["uid"]:
        missing = epoch - last.data["epoch"] - 1
        message = (
            f"Up to {format_count(missing, 'traffic change')} could not be recorded; see"
            f" `sluice rollout explain {event.deployment}`"
        )
        return (last.time, "TrafficMissed", message) if missing > 0 else None
    if is_new:
        return (last.time, *_DELETION_MISSED) if last.data["revisions"] else None
    message = "The deployment was restored or recreated, and changes before that may be missing"
    return created, "Recreated", message


def _report_refusal(event: AuditEvent, reason: str) -> AuditEvent:
    message = f"The ledger rejected an entry of kind {event.kind}: {reason}"
    name = event.deployment if event.deployment.isprintable() else ""
    return build_gap_event(name[:63], (event.time, event.time), "EntryRejected", message)
