"""Collects audit events in memory and appends them in the background.

A reconcile pass never waits for the log, and no lock is held during a request. Events that a killed
process had not sent are derived again from the stored objects. What these no longer show is
recorded as a gap.
"""

import logging
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime

from sluice_base.backoff import compute_backoff
from sluice_core.api.v1alpha1 import Spec
from sluice_core.controller.metadata import is_deleted
from sluice_core.text import format_count, format_message
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    GOVERNANCE_POLICY,
    MODEL_APPROVAL,
    Kind,
    Object,
    name_of,
    namespace_of,
)
from sluice_ledger.audit import AuditEvent, AuditKind, AuditQuery
from sluice_ledger.errors import LedgerError

from sluice_operator.controller.audit import events
from sluice_operator.controller.audit.indexes import TrainerIndex, VerdictIndex
from sluice_operator.controller.audit.sender import AuditSender, OpenLedger, Recorded
from sluice_operator.controller.state import DeploymentState
from sluice_operator.controller.workqueue import Key, WorkQueue
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.rejections import needs_lookup
from sluice_operator.rollout.status import Attempt, Status

SENDERS = 4
FIRST_RETRY_SECONDS, LONGEST_RETRY_SECONDS = 0.5, 10.0
PROBE_SECONDS = 10.0
"""The interval between checks of the log of a namespace that has a policy."""
SLOW_SECONDS = 15.0
"""How long a request may take before the log counts as unavailable."""
FLUSH_SECONDS = 1.0
"""How long to wait for pending events at shutdown."""
MAX_PENDING = 10_000
"""The events of one namespace that are kept while the log is unavailable."""
MAX_BATCH = 200
NOT_READ = "the operator has not read the audit log yet"
_DECISIONS = (AuditKind.APPROVAL, AuditKind.OVERRIDE)

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class _Seen:
    """What has been queued about one deployment."""

    uid: str
    spec: object = None
    governance: Plain | None = None
    clearance: str = ""
    traffic: tuple[int, str] | None = None
    history: tuple[Attempt, ...] = ()


@dataclass(slots=True, kw_only=True)
class _Lane:
    """The events and the connection of one namespace."""

    sender: AuditSender
    pending: list[AuditEvent] = field(default_factory=list)
    seen: dict[str, _Seen] = field(default_factory=dict)
    approvals: set[str] = field(default_factory=set)
    """The UIDs of the ModelApprovals that the log has."""
    refusals: dict[str, dict[str, Object]] = field(default_factory=dict)
    """Rejections and revocations, by deployment and UID."""
    classes: dict[str, str] = field(default_factory=dict)
    """The last declared risk class that was in effect, by deployment."""
    trainers: TrainerIndex = field(default_factory=TrainerIndex)
    verdicts: VerdictIndex = field(default_factory=VerdictIndex)
    has_tried: bool = False
    """Whether the first attempt to read the log has ended."""
    is_governed: bool = False
    is_caught_up: bool = False
    problem: str = NOT_READ
    failures: int = 0
    busy_since: float | None = None

    def remember_class(self, event: Recorded) -> None:
        declared = event.data.get("settings", {}).get("riskClass", "")
        if declared or event.data.get("stable"):
            self.classes[event.deployment] = declared

    def remember_decision(self, event: Recorded) -> None:
        self.approvals.add(event.id)
        if refusal := events.restore_refusal(event):
            self.refusals.setdefault(event.deployment, {})[event.id] = refusal


@dataclass(frozen=True, slots=True)
class AuditSources:
    """What the writer reads from and writes to."""

    open_ledger: OpenLedger
    cluster: KubernetesApi
    store: ObjectCache
    now: Callable[[], datetime]
    trusts_authors: bool = False
    """Whether an annotation can name who has applied a model. In a cluster, anyone could lie."""


class AuditWriter:
    """Records all deployments of one process. Without sources, it records nothing."""

    def __init__(
        self, sources: AuditSources | None = None, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.notify: Callable[[Key], None] = lambda _key: None
        """Requests a pass after the first read of the log, or after a change under a policy."""
        self._sources, self._clock = sources, clock
        self._queue = WorkQueue(clock)
        self._lock = threading.Condition()
        self._lanes: dict[str, _Lane] = {}
        self._is_leading = False
        if sources is not None:
            sources.store.listen(self._observe_object)

    def find_problem(self, key: Key) -> str:
        """Return why the log is unavailable, or "" if it works or there is no ledger."""
        if self._sources is None:
            return ""
        with self._lock:
            lane = self._find_lane(key[0])
            if lane.busy_since is not None and self._clock() - lane.busy_since > SLOW_SECONDS:
                lane.problem = lane.problem or "the audit log does not respond"
            return lane.problem

    def is_recorded(self, key: Key, approval: Object) -> bool:
        """Return whether the log has a ModelApproval, or there is no ledger."""
        if self._sources is None:
            return True
        with self._lock:
            return approval["metadata"]["uid"] in self._find_lane(key[0]).approvals

    def list_refusals(self, key: Key) -> tuple[Object, ...]:
        """Return the recorded rejections and revocations, including deleted ones."""
        with self._lock:
            lane = self._lanes.get(key[0])
            return tuple(lane.refusals.get(key[1], {}).values()) if lane else ()

    def find_trainers(self, key: Key, digest: str) -> tuple[str, ...] | None:
        """Return who trained or imported a package, or None before the log has been read."""
        with self._lock:
            return self._find_lane(key[0]).trainers.find(digest) if self._sources else ()

    def find_risk_class(self, key: Key) -> str:
        """Return the last class that was in effect for this name, even before a deletion."""
        with self._lock:
            return lane.classes.get(key[1], "") if (lane := self._lanes.get(key[0])) else ""

    def find_rejection(self, key: Key, spec: Spec, status: Status) -> str | None:
        """Return `Observation.rejection`, or None during the first attempt to read the log."""
        wanted = build_revision(status.deployment, spec)
        if self._sources is None or not needs_lookup(status, wanted):
            return ""
        with self._lock:
            lane = self._find_lane(key[0])
            return lane.verdicts.find_rejection(key[1], wanted) if lane.has_tried else None

    def lead(self, namespaces: Iterable[str]) -> None:
        """Start recording. These namespaces are compared with the log even if they are empty."""
        with self._lock:
            self._is_leading = True
            for namespace in namespaces if self._sources else ():
                self._find_lane(namespace)

    def forget_all(self) -> None:
        """Stop recording on a change of leader. The leader continues from the stored objects."""
        with self._lock:
            self._is_leading = False
            self._lanes.clear()

    def observe(
        self, body: Object, state: DeploymentState, actions: Iterable[tuple[Object, Plain]] = ()
    ) -> None:
        """Queue what has changed about a deployment since the last call, and executed actions."""
        if self._sources is None:
            return
        name, namespace, now = name_of(body), namespace_of(body), self._sources.now()
        with self._lock:
            lane = self._find_lane(namespace)
            seen = lane.seen.get(name)
            if seen is None or seen.uid != state.uid:
                seen = lane.seen[name] = _Seen(uid=state.uid)
            changes = [
                *_list_states(seen, body, state, now, has_author=self._sources.trusts_authors),
                *(events.build_action_event(*one) for one in actions),
                *_list_changes(seen, body, state, now),
            ]
            for event in changes:
                if event.kind is AuditKind.CLEARANCE:
                    lane.remember_class(event)
                elif event.kind is AuditKind.VERDICT:
                    lane.verdicts.add(event)
            if changes:
                self._add(namespace, changes)

    def observe_run(self, before: Object, after: Object) -> None:
        """Queue the link of a RolloutRun's journal, if a write has completed a part of it."""
        if self._sources and (event := events.build_record_event(before, after)):
            self._add(namespace_of(after), [event])

    def forget(self, key: Key) -> None:
        """Record that a deployment is gone, in case it was removed without its finalizer."""
        with self._lock:
            lane = self._lanes.get(key[0])
            if self._sources and lane and (seen := lane.seen.pop(key[1], None)):
                deletion = events.build_deletion_event(key[1], seen.uid, self._sources.now())
                self._add(key[0], [deletion])

    @contextmanager
    def run(self) -> Generator[None]:
        """Send events for the duration of the block."""
        for number in range(SENDERS if self._sources else 0):
            threading.Thread(target=self._work, name=f"audit-{number}", daemon=True).start()
        try:
            yield
        finally:
            with self._lock:
                self._lock.wait_for(self._is_flushed, FLUSH_SECONDS)
            self.close()

    def close(self) -> None:
        """Stop sending, and close the connections that are not in use."""
        self._queue.close()
        with self._lock:
            idle = [lane for lane in self._lanes.values() if lane.busy_since is None]
            self._lanes.clear()
        for lane in idle:
            lane.sender.close()

    def run_once(self) -> None:
        """Send all that is due, in the calling thread."""
        while (key := self._queue.take(0)) is not None:
            self._serve(key)

    def _is_flushed(self) -> bool:
        working = (lane for lane in self._lanes.values() if not lane.failures)
        return not any(lane.pending or lane.busy_since is not None for lane in working)

    def _observe_object(self, kind: Kind, body: Object) -> None:
        assert self._sources is not None
        if kind == MODEL_APPROVAL and self._is_leading:
            self._add(namespace_of(body), [events.build_approval_event(body, self._sources.now())])
        if kind == GOVERNANCE_POLICY:
            with self._lock:
                for namespace, lane in self._lanes.items():
                    self._add(namespace, [self._describe_policies(namespace, lane)])

    def _describe_policies(self, namespace: str, lane: _Lane) -> AuditEvent:
        assert self._sources is not None
        policies = self._sources.store.all(GOVERNANCE_POLICY)
        event = events.build_policy_event(policies, namespace, self._sources.now())
        lane.is_governed = bool(event.data)
        return event

    def _find_lane(self, namespace: str) -> _Lane:
        assert self._sources is not None
        if namespace not in self._lanes:
            lane = _Lane(sender=AuditSender(namespace, self._sources.open_ledger))
            lane.pending.append(self._describe_policies(namespace, lane))
            self._lanes[namespace] = lane
            self._queue.add((namespace, ""))
        return self._lanes[namespace]

    def _add(self, namespace: str, added: Iterable[AuditEvent]) -> None:
        with self._lock:
            lane = self._find_lane(namespace)
            lane.pending += added
            if lane.pending and not lane.failures:
                self._queue.add((namespace, ""))

    def _work(self) -> None:
        while (key := self._queue.take()) is not None:
            self._serve(key)

    def _serve(self, key: Key) -> None:
        with self._lock:
            if (lane := self._lanes.get(key[0])) is not None:
                lane.busy_since = self._clock()
        if lane is not None:
            problem, known = "", (len(lane.approvals), lane.trainers.version)
            try:
                self._deliver(key[0], lane)
            except (LedgerError, SluiceError) as error:
                problem = format_message(str(error))
            except Exception as error:  # noqa: BLE001 - the thread must keep running
                _log.exception("%s: unexpected error while writing the audit log", key[0])
                problem = format_message(repr(error))
            if problem:
                lane.sender.close()
            has_news = (len(lane.approvals), lane.trainers.version) != known
            self._finish_round(key[0], lane, problem, has_news=has_news)
        self._queue.done(key)

    def _deliver(self, namespace: str, lane: _Lane) -> None:
        if lane.is_governed and lane.sender.has_lost_mark():  # also checks that the log responds
            with self._lock:
                lane.approvals.clear()
                lane.trainers.rewind()
                lane.problem = NOT_READ
                _start_over(lane)
        if not lane.is_caught_up:
            self._catch_up(namespace, lane)
        with self._lock:
            batch = lane.pending[:MAX_BATCH]
        lane.sender.send(batch)
        if lane.is_governed:  # before the batch's approvals count
            lane.trainers.update(lane.sender.connect())
        with self._lock:
            del lane.pending[: len(batch)]
            for event in batch:
                if event.kind in _DECISIONS:
                    lane.remember_decision(event)
        if lane.is_governed and (batch or lane.sender.mark is None):
            lane.sender.mark_end()

    def _catch_up(self, namespace: str, lane: _Lane) -> None:
        assert self._sources is not None
        store, now = self._sources.store, self._sources.now()
        decisions = lane.sender.read(AuditQuery(kinds=_DECISIONS))
        verdicts = lane.sender.read(AuditQuery(kinds=(AuditKind.VERDICT,)))
        missed = lane.sender.find_missed(self._sources.cluster, store, now)
        clearances = lane.sender.list_last_clearances() if lane.is_governed else ()
        with self._lock:
            for entry in clearances:
                if entry.deployment not in lane.classes:
                    lane.remember_class(entry)
            for entry in decisions:
                lane.remember_decision(entry)
            for entry in verdicts:
                lane.verdicts.add(entry)
            lane.pending += (
                events.build_approval_event(body, now)
                for body in store.all(MODEL_APPROVAL)
                if namespace_of(body) == namespace and body["metadata"]["uid"] not in lane.approvals
            )
            # A deployment that this process has seen since is recorded by its own passes.
            own = {one.deployment for one in lane.pending if one.kind is AuditKind.DEPLOYMENT}
            lane.pending += (
                one for one in missed if one.kind is AuditKind.ACTION or one.deployment not in own
            )
            lane.pending.append(self._describe_policies(namespace, lane))
            lane.is_caught_up = True

    def _finish_round(self, namespace: str, lane: _Lane, problem: str, *, has_news: bool) -> None:
        with self._lock:
            before, lane.problem, lane.busy_since = lane.problem, problem, None
            lane.failures = lane.failures + 1 if problem else 0
            if problem:
                _drop_excess(lane)
                wait = compute_backoff(
                    lane.failures, first=FIRST_RETRY_SECONDS, longest=LONGEST_RETRY_SECONDS
                )
                self._queue.add((namespace, ""), wait)
            elif lane.pending or lane.is_governed:
                self._queue.add((namespace, ""), 0 if lane.pending else PROBE_SECONDS)
            is_changed = has_news or problem != before
            is_awaited = (lane.is_governed and is_changed) or not lane.has_tried
            names, lane.has_tried = tuple(lane.seen) if is_awaited else (), True
            self._lock.notify_all()
        if problem and problem != before:
            _log.warning("%s: cannot write the audit log, will retry: %s", namespace, problem)
        for name in names:
            self.notify((namespace, name))


def _drop_excess(lane: _Lane) -> None:
    """Replace the oldest events with a gap, and derive the current state again."""
    if len(lane.pending) <= MAX_PENDING:
        return
    dropped = lane.pending[: -MAX_PENDING // 2]
    times = [one.time for one in dropped]
    times += (datetime.fromisoformat(e.data["since"]) for e in dropped if e.kind is AuditKind.GAP)
    message = (
        f"The operator dropped {format_count(len(dropped), 'event')} while the log was unavailable"
    )
    gap = events.build_gap_event("", (min(times), max(times)), "EventsDropped", message)
    lane.pending[: len(dropped)] = [gap]
    _start_over(lane)


def _start_over(lane: _Lane) -> None:
    """Compare the log with the stored objects again, as a new process does."""
    lane.seen = {name: _Seen(uid=one.uid) for name, one in lane.seen.items()}
    lane.is_caught_up = False


def _list_states(
    seen: _Seen, body: Object, state: DeploymentState, now: datetime, *, has_author: bool
) -> Iterator[AuditEvent]:
    """Yield the spec and the clearance if they have changed."""
    name, wanted = name_of(body), state.wanted
    governed = state.governed
    settings = governed.settings, governed.status and governed.status.settings
    basis = "deleted" if is_deleted(body) else wanted and (wanted.basis, wanted.is_frozen, settings)
    if basis != seen.spec and wanted is not None:
        seen.spec = basis
        yield (
            events.build_deletion_event(name, seen.uid, now)
            if is_deleted(body)
            else events.build_deployment_event(
                body, wanted.spec, governed, now, has_author=has_author
            )
        )
    governance = state.known.get("governance") or {}
    if governance != seen.governance:
        seen.governance, clearance = governance, events.build_clearance_event(name, governance, now)
        if clearance.id != seen.clearance:
            seen.clearance = clearance.id
            yield clearance


def _list_changes(
    seen: _Seen, body: Object, state: DeploymentState, now: datetime
) -> Iterator[AuditEvent]:
    """Yield the attempts that have ended, and the traffic if it has changed."""
    status = state.status
    if status.history != seen.history:
        ended, seen.history = [a for a in status.history if a not in seen.history], status.history
        yield from (events.build_verdict_event(body, one, status, state.registry) for one in ended)
    earlier, seen.traffic = seen.traffic, events.identify_traffic(status)
    if earlier != seen.traffic and (status.epoch or status.stable) and not status.is_external:
        since = events.estimate_traffic_time(body, status, now) if earlier is None else now
        event = events.build_traffic_event(seen.uid, status, state.registry, since)
        yield replace(event, data={**event.data, "created": events.find_creation_time(body, now)})
