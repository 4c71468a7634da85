"""Reconciles one deployment: resolves its spec, runs `rollout/reconcile.py` and queues records.

A pass observes, decides, persists and acts, in the same order as in a rehearsal. `object_memory.py`
implements persistence.
"""

import logging
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from sluice_base.backoff import compute_backoff
from sluice_core.api.v1alpha1 import Spec
from sluice_core.controller.log import log_fields
from sluice_core.controller.metadata import finalizer_patch, is_deleted, is_from_velero
from sluice_core.errors import SpecError
from sluice_core.governance import LedgerState
from sluice_core.message import Message, get_code
from sluice_core.phase import IDLE_PHASES, Phase
from sluice_core.types import REGISTRY_PREFIX, DesiredTraffic, Observation, ServingStatus
from sluice_kube.errors import (
    ClusterError,
    ConflictError,
    NotFoundError,
    SluiceError,
    UnavailableError,
)
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    FINALIZER,
    MODEL_DEPLOYMENT,
    Object,
    name_of,
    namespace_of,
    status_of,
)

from sluice_operator.backend.kubernetes.routes import LoadedRoutes
from sluice_operator.backend.objects import is_model_server
from sluice_operator.controller.audit.writer import AuditWriter
from sluice_operator.controller.clearance import Clearances, Governed
from sluice_operator.controller.clearance_status import restore_governance
from sluice_operator.controller.desired_spec import resolve_desired_spec, uses_templates
from sluice_operator.controller.explainer import Explainer
from sluice_operator.controller.label_sync import find_maturity
from sluice_operator.controller.monitor_states import MonitorStates
from sluice_operator.controller.namesakes import NAME_TAKEN
from sluice_operator.controller.notifier import Notifier
from sluice_operator.controller.object_memory import (
    TRAFFIC_KINDS,
    ObjectMemory,
    find_corrections,
    write_status,
)
from sluice_operator.controller.pending_actions import PendingActions, parse_action
from sluice_operator.controller.reconcile_result import (
    ReconcileResult,
    ignore_restored_actions,
    is_new,
    journal_entry,
    orphaned_actions,
    pending_writes,
)
from sluice_operator.controller.recording import RecordingSync
from sluice_operator.controller.restore import restore_registry, restore_state
from sluice_operator.controller.server_limits import describe_exposure, describe_limits
from sluice_operator.controller.sign_off import read_sign_off
from sluice_operator.controller.state import DeploymentState, ExternalStatus, PendingWrites
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.controller.workqueue import Key, UrgentPasses
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.notifications.outbox import restore_notifications
from sluice_operator.registry.follow import await_tags, remember_pinned
from sluice_operator.registry.sync import RegistrySync
from sluice_operator.registry.uri import parse_alias
from sluice_operator.rollout.conditions import (
    Condition,
    build_correction_events,
    build_scaling_events,
)
from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.findings import list_trade_offs
from sluice_operator.rollout.interfaces import Clients, build_engine_failure
from sluice_operator.rollout.reconcile import (
    JUDGING_PHASES,
    DesiredState,
    Reconciliation,
    observe_serving,
    reconcile,
)
from sluice_operator.rollout.rules.clearance import find_permitted_traffic
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.timers import shift_times
from sluice_operator.streams.combined import add_stream
from sluice_operator.streams.watch import StreamWatch

UNSETTLED_SECONDS = 3.0
"""The interval between passes while the engine is cleaning up after a rollout."""
FIRST_BACKOFF_SECONDS = 0.05
WAITING_FOR_GATEWAY = Message("WaitingForGateway", "Waiting until a gateway enforces spec.access")
WAITING_FOR_NAME = Message("WaitingForName", "Waiting until no other namespace uses its name")
WAITING_FOR_STATUS = Message("WaitingForStatus", "Waiting until its status is restored")
_WAITING_CODES = frozenset(
    one.code for one in (WAITING_FOR_GATEWAY, WAITING_FOR_NAME, WAITING_FOR_STATUS)
)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependencies:
    """The dependencies of the reconciler."""

    cluster: KubernetesApi
    store: ObjectCache
    pending_actions: PendingActions
    clients: Callable[[Object, Spec], Clients]
    """Returns the clients of one deployment."""
    clock: Callable[[], datetime]
    last_heartbeat: datetime | None = None
    """When the previous process was last active, if known."""
    failing_revisions: Callable[[], Sequence[str]] = tuple
    """Returns the revisions with unusually many failures since the last call."""
    outage_changes: Callable[[], Sequence[str]] = tuple
    """Revisions whose outage has begun or ended since their last pass."""
    registry: RegistrySync = field(default_factory=RegistrySync)
    registries: Mapping[str, RegistrySync] = field(default_factory=dict)
    """The registry of each namespace that has its own."""
    namesakes: Callable[[Key], tuple[Condition, ...]] = lambda _key: ()
    """Returns the condition of a deployment whose names another namespace also uses."""
    monitors: MonitorStates = field(default_factory=MonitorStates)
    notifier: Notifier = field(default_factory=Notifier)
    audit: AuditWriter = field(default_factory=AuditWriter)
    recording: RecordingSync = field(default_factory=RecordingSync)
    explainer: Explainer = field(default_factory=Explainer)
    gateway: Callable[[Object, Spec], tuple[Condition, ...]] = lambda _body, _spec: ()
    """Returns the access and fallback conditions. Called in each pass before any routing."""
    is_unguarded: Callable[[Object], bool] = lambda _body: False
    """Returns whether a model started now would serve callers that its spec does not allow."""
    backend: Callable[[Object, Spec, DesiredTraffic], tuple[str | None, tuple[Condition, ...]]] = (
        lambda *_: (None, ())
    )
    """Returns `status.backend` and the backend's conditions."""
    loaded_routes: LoadedRoutes = field(default_factory=LoadedRoutes)
    streams: StreamWatch | None = None
    read_retention: Callable[[str], timedelta | None] | None = None
    """Reads a namespace's retention period from its ledger. Unset if records are never deleted."""
    ledger_state: Callable[[Key], LedgerState] = lambda _key: LedgerState()
    """Returns the last result of `read_retention`, without blocking."""
    find_rejection: Callable[[Key, Spec, Status], str | None] = lambda *_: ""
    """Returns `Observation.rejection` from outside the registry, or None while that is read."""

    def registry_of(self, key: Key) -> RegistrySync:
        """Return the registry of one deployment."""
        return self.registries.get(key[0], self.registry)

    @property
    def all_registries(self) -> set[RegistrySync]:
        """All distinct registries."""
        return {self.registry, *self.registries.values()}


class Reconciler:
    """Runs reconcile passes. Only one worker at a time may reconcile a given deployment."""

    def __init__(self, dependencies: Dependencies, intervals: PollIntervals) -> None:
        self._deps = dependencies
        self._intervals = intervals
        self._states: dict[Key, DeploymentState] = {}
        self._problems: dict[Key, tuple[str, ...]] = {}
        """The last logged problems of each deployment."""
        self._urgent = UrgentPasses()
        self._clearances = Clearances(
            dependencies.store, dependencies.audit, dependencies.ledger_state
        )

    def state(self, key: Key) -> DeploymentState | None:
        """Return the state of a deployment, or None before its first pass."""
        return self._states.get(key)

    @property
    def states(self) -> tuple[DeploymentState, ...]:
        """The states of all deployments."""
        return tuple(self._states.values())

    @property
    def states_by_key(self) -> dict[Key, DeploymentState]:
        """The states of all deployments, by key."""
        return dict(self._states)

    def forget_all(self) -> None:
        """Discard all state on a change of leader. It is reloaded when this replica leads."""
        for key in tuple(self._states):
            self._deps.registry_of(key).forget(key)
        self._deps.notifier.forget_all()
        self._deps.audit.forget_all()
        self._deps.recording.forget_all()
        self._states.clear()

    def urgent_keys(self) -> tuple[Key, ...]:
        """Return deployments to reconcile immediately because their candidates are failing."""
        if names := self._deps.failing_revisions():
            keys = defaultdict(list)  # deployments of one name in two namespaces share revisions
            for key, state in tuple(self._states.items()):
                if state.status.candidate and state.status.phase in JUDGING_PHASES:
                    keys[state.status.candidate.name].append(key)
            self._urgent.suspect(key for name in names for key in keys.get(name, ()))
        return self._urgent.take()

    def find_outage_changes(self) -> list[Key]:
        """Return the deployments whose stable revision has begun or stopped failing requests."""
        names = set(self._deps.outage_changes())
        states = tuple(self._states.items()) if names else ()
        return [key for key, one in states if one.status.stable and one.status.stable.name in names]

    def reconcile(self, key: Key) -> float | None:
        """Run one pass. Return the seconds until the next, or None if the deployment is gone."""
        body = self._deps.store.get(MODEL_DEPLOYMENT, *key)
        if body is None:
            self._states.pop(key, None)
            self._problems.pop(key, None)
            self._deps.registry_of(key).forget(key)
            self._deps.notifier.forget(key)
            self._deps.audit.forget(key)
            self._deps.recording.forget(key)
            self._deps.explainer.forget(key)
            return None
        problems: list[str] = []
        try:
            wait = self._reconcile_object(key, body, problems)
        except (ConflictError, NotFoundError) as error:
            _log.info("%s/%s: retrying: %s", *key, error, extra=log_fields(key))
            self._refresh(key)
            return self._failed(key)
        except SluiceError as error:
            self._report(key, [*problems, str(error)])
            return self._failed(key)
        self._report(key, problems)
        state = self._states.get(key)
        if wait is not None and state is not None:  # losing the lease clears all states
            state.next_pass = self._deps.clock() + timedelta(seconds=wait)
        return wait

    def _report(self, key: Key, problems: Sequence[str]) -> None:
        """Log problems when they start, change or end, instead of in every pass."""
        before, now = self._problems.get(key, ()), tuple(dict.fromkeys(problems))
        if now == before:
            return
        self._problems[key] = now
        if now:
            _log.warning("%s/%s: %s", *key, "; ".join(now), extra=log_fields(key))
        else:
            _log.info("%s/%s: reconciliation recovered", *key, extra=log_fields(key))

    def _reconcile_object(self, key: Key, body: Object, problems: list[str]) -> float | None:
        state = self._load_state(key, body)
        self._wake(state)
        state.wanted = resolve_desired_spec(
            body, self._deps.store, state.status, state.wanted, state.kept
        )
        spec = self._read_external(key, state, body, state.wanted.spec, problems)
        self._deps.audit.observe(body, state)
        if state.external.is_status_lost:
            return self._wait(state, body, state.wanted.spec, WAITING_FOR_STATUS)
        if not is_deleted(body) and _is_name_taken(state):
            return self._wait(state, body, state.wanted.spec, WAITING_FOR_NAME)
        if spec is None and not is_deleted(body):
            uri = state.wanted.spec.model.uri
            text = f"Waiting for the registry to resolve {uri} to a version"
            text = text if parse_alias(uri) else f"Checking whether {uri} was rolled back"
            message = Message("WaitingForVersion", text, uri=uri)
            return self._wait(state, body, state.wanted.spec, message)
        is_routed = not (is_deleted(body) or state.wanted.spec.is_external)
        if is_routed and self._deps.is_unguarded(body):
            return self._wait(state, body, state.wanted.spec, WAITING_FOR_GATEWAY)
        if get_code(state.status.message) in _WAITING_CODES:
            state.status = replace(state.status, message="")
        return self._run_pass(key, state, body, spec or state.wanted.spec, problems)

    def _read_external(
        self, key: Key, state: DeploymentState, body: Object, spec: Spec, problems: list[str]
    ) -> Spec | None:
        """Read the registry and monitor state. Return the spec, or None if it has no model yet."""
        deps, registry = self._deps, self._deps.registry_of(key)
        known = remember_pinned(
            state.registry, state.status, lambda: deps.clients(body, spec).read_sources()
        )
        resolved = registry.resolve(key, spec, state.status, known)
        rejection = deps.find_rejection(key, resolved.spec or spec, state.status)
        if rejection is None and resolved.spec:
            resolved = await_tags(spec, state.status, resolved.known, None)
        resolved = registry.report(key, spec, state.saved, resolved)
        known = state.registry = resolved.known
        is_reported = registry.writes_back and _uses_registry(spec, state.status)
        governed = state.governed = self._clearances.observe(
            key, resolved.spec or spec, state.status, state.governed, deps.clock()
        )
        spec, body = governed.enforce(resolved.spec or spec), _show_settings(body, governed)
        backend, moving = deps.backend(body, spec, state.status.routing)
        guarded = () if spec.is_external else deps.gateway(body, spec)
        conditions = resolved.conditions + moving + guarded + deps.namesakes(key)
        lagging, stream = deps.streams.describe(body) if deps.streams else ((), None)
        reports = deps.monitors.build_conditions(key) + lagging + governed.conditions
        reports += deps.recording.observe(key, spec.recording, find_maturity(spec))
        reports += describe_limits(spec)
        reports += describe_exposure(spec, state.status)
        state.external = ExternalStatus(
            conditions=conditions + reports,
            governance=governed.status,
            explanations=deps.explainer.observe(key, state.uid, state.known),
            stream=stream,
            backend=backend,
            registry=known if known.alias or known.pinned or is_reported else None,
            is_resolving=resolved.is_resolving,
            alias_error=resolved.error,
            rejection=rejection or resolved.rejection,
            is_status_lost=_is_status_lost(body, state.status),
        )
        problems += (one.message for one in conditions if one.status is False)
        return spec if resolved.spec else None

    def _wait(self, state: DeploymentState, body: Object, spec: Spec, message: str) -> float:
        """Report why the deployment is waiting, and return the seconds until the next pass.

        The engine is not called, because it would delete objects from a backup.
        """
        key = namespace_of(body), name_of(body)
        memory = self._create_memory(key, state, body, self._deps.clients(body, spec))
        self._publish(memory, spec, replace(state.status, message=message), ServingStatus())
        return self._requeue_delay(memory)

    def _publish(
        self, memory: ObjectMemory, spec: Spec, status: Status, serving: ServingStatus
    ) -> None:
        """Write a status without applying the rules."""
        seen = Observation(now=self._deps.clock(), serving=serving)
        decision = Decision(status=status)
        memory.remember(
            Reconciliation(
                spec=spec, before=memory.status, queries=(), seen=seen, decision=decision
            )
        )

    def _run_pass(
        self, key: Key, state: DeploymentState, body: Object, spec: Spec, problems: list[str]
    ) -> float | None:
        if not state.sure:
            body = self._fence_old_writes(state, body, spec)
            self._deps.audit.observe(body, state)
        deleted = is_deleted(body) or state.status.phase is Phase.TERMINATING
        body = body if deleted else self._ensure_finalizer(body)
        clients = self._deps.clients(body, spec)
        if self._deps.streams is not None:
            clients = add_stream(self._deps.streams, clients, body, spec)
        memory = self._create_memory(key, state, body, clients)
        actions = (action for action in memory.waiting if is_new(action, state))
        desired = DesiredState(
            spec=spec,
            actions=tuple(map(parse_action, actions)),
            deleted=deleted,
            clearance=state.governed.clearance,
            barred=state.governed.barred,
            rejection=state.external.rejection,
            sign_off=read_sign_off(self._clearances, key, spec, state, self._deps.clock()),
        )
        refused = reconcile(desired, memory, clients).refused
        if memory.result.after.phase is Phase.ROLLING_BACK is not memory.result.before.phase:
            self._urgent.confirm(key)
        _note_findings(state, memory.result)
        if memory.unwritten:
            problems.append(memory.unwritten)
        if memory.inputs == state.settled:
            _queue_records(memory, self._deps.audit)
            return self._requeue_delay(memory)
        _note_answer(memory, refused)
        if state.failure.text:
            problems.append(f"cannot update the model servers or routes: {state.failure.text}")
        _queue_records(memory, self._deps.audit)
        if self._is_gone(key, memory.result):
            self._remove_finalizer(body)
            return None
        return self._backoff(key) if refused else self._settle(memory, clients, deleted=deleted)

    def _create_memory(
        self, key: Key, state: DeploymentState, body: Object, clients: Clients
    ) -> ObjectMemory:
        waiting = self._deps.pending_actions.waiting(key)
        state.buffer.note(ignore_restored_actions(state, waiting, self._deps.clock()))
        return ObjectMemory(
            status=state.status,
            failure=state.failure,
            cluster=self._deps.cluster,
            store=self._deps.store,
            intervals=self._intervals,
            state=state,
            body=body,
            waiting=tuple(one for one in waiting if not is_from_velero(one)),
            format_query=clients.evidence.format_query,
            notifier=self._deps.notifier,
            explainer=self._deps.explainer,
            monitor_events=self._deps.monitors.get_events(key),
        )

    def _settle(self, memory: ObjectMemory, clients: Clients, *, deleted: bool) -> float:
        """Return the seconds until the next pass, which skips the engine if nothing changes."""
        pending = clients.pending_work(memory.result.decision.routing)
        is_settled = not pending and not deleted and memory.read_inputs() == memory.inputs
        memory.state.settled = memory.inputs if is_settled else None
        wait = self._requeue_delay(memory)
        return min(wait, UNSETTLED_SECONDS) if pending else wait

    def _wake(self, state: DeploymentState) -> None:
        """Exclude from all timers the time that the machine was asleep or overloaded."""
        due, now = state.next_pass, self._deps.clock()
        if due is not None and is_active(state) and now - due > self._intervals.late:
            state.status = shift_times(state.status, now - due - self._intervals.late)

    def _load_state(self, key: Key, body: Object) -> DeploymentState:
        """Return the state, reloading it if the status changed externally or the UID is new."""
        state = self._states.get(key)
        known = status_of(body)
        uid = body["metadata"]["uid"]
        if state is not None and state.uid == uid and state.known == known:
            return state
        recall = restore_state(self._deps.cluster, body)
        status = recall.status
        buffer = state.buffer if state is not None and state.uid == uid else None
        due = state.next_pass if state is not None else self._deps.last_heartbeat
        state = DeploymentState(uid=uid, status=status, saved=status, known=known, next_pass=due)
        state.kept = recall.spec if uses_templates(body) else None
        state.registry = restore_registry(body, status)
        state.notifications = restore_notifications(body)
        state.last_monitor_event = str(known.get("lastMonitorEvent", ""))
        state.governed = Governed(status=restore_governance(body))
        state.sure = status.phase is Phase.PENDING or not is_active(state)
        state.buffer = buffer or state.buffer
        self._states[key] = state
        return state

    def _fence_old_writes(self, state: DeploymentState, body: Object, spec: Spec) -> Object:
        """Prevent earlier traffic writes from taking effect, before a new decision is made.

        The current traffic is rewritten with the next epoch. Any write still in flight is based on
        an older version of the traffic object and will conflict.

        Raises:
            ClusterError: Fencing failed, so no decision may be made yet.
        """
        status = replace(state.status, epoch=state.status.epoch + 1)
        shown = dict(status_of(body))
        shown["traffic"] = {**shown.get("traffic", {}), "epoch": status.epoch}
        written = write_status(self._deps.cluster, self._deps.store, state, body, shown)
        state.status, state.saved = status, replace(state.saved, epoch=status.epoch)
        clients, key = self._deps.clients(written, spec), (namespace_of(body), name_of(body))
        engine, governed = clients.serving, state.governed
        seen = Observation(
            now=self._deps.clock(),
            serving=engine.observe(status.deployment) if governed.clearance else ServingStatus(),
            clearance=governed.clearance,
            barred=governed.barred,
        )
        try:
            engine.route(status.deployment, find_permitted_traffic(spec, status, seen))
        except SpecError as error:  # the routing is invalid, so no write is in flight
            _log.info(
                "%s/%s: not reapplying the previous traffic split: %s",
                *key,
                error,
                extra=log_fields(key),
            )
        except SluiceError as error:
            if (failure := build_engine_failure(error)).needs_user:  # so it may last for hours
                state.failure, state.settled = failure, None
                memory = self._create_memory(key, state, written, clients)
                self._publish(memory, spec, status, observe_serving(memory, clients))
            raise
        state.sure = True
        return written

    def _ensure_finalizer(self, body: Object) -> Object:
        """Add the finalizer if it is missing, so that no route outlives its deployment."""
        if FINALIZER in body["metadata"].get("finalizers", ()):
            return body
        claimed = self._deps.cluster.apply(MODEL_DEPLOYMENT, finalizer_patch(body))
        self._deps.store.put(MODEL_DEPLOYMENT, claimed)
        return claimed

    def _is_gone(self, key: Key, done: ReconcileResult) -> bool:
        """Return whether a deleted deployment has no routes and no objects that could add one."""
        status, routes = done.after, done.seen.serving.routes
        if status.phase is not Phase.TERMINATING:
            return False
        left = [body for kind in TRAFFIC_KINDS for body in self._deps.store.owned(kind, *key)]
        waited = done.seen.now - (status.since or done.seen.now)
        if waited > done.spec.progress_deadline:  # Seldon is down: its finalizers hold the rest
            # The gateway drops the routes of a missing deployment, and Kubernetes its objects.
            return all(is_deleted(body) or is_model_server(body) for body in left)
        return not left and routes is not None and not routes.weights

    def _remove_finalizer(self, body: Object) -> None:
        newest = self._deps.store.get(
            MODEL_DEPLOYMENT, body["metadata"]["namespace"], body["metadata"]["name"]
        )
        present = newest["metadata"].get("finalizers", ()) if newest else ()
        if newest is not None and FINALIZER in present:
            left = [finalizer for finalizer in present if finalizer != FINALIZER]
            self._deps.cluster.set_finalizers(MODEL_DEPLOYMENT, newest, left)

    def _refresh(self, key: Key) -> None:
        """Read the object from the API server after a conflict, because the watch may lag."""
        try:
            body = self._deps.cluster.get(MODEL_DEPLOYMENT, *key)
        except ClusterError as error:
            _log.info(
                "%s/%s: cannot read the ModelDeployment: %s", *key, error, extra=log_fields(key)
            )
            return
        held = self._deps.store.get(MODEL_DEPLOYMENT, *key)
        if body is not None:
            self._deps.store.put(MODEL_DEPLOYMENT, body)
        elif held is not None:
            self._deps.store.remove(MODEL_DEPLOYMENT, held)

    def _requeue_delay(self, memory: ObjectMemory) -> float:
        wait = self._intervals.until_next_pass(memory.result.decision)
        if memory.state.headline != memory.state.headline_seen:
            wait = min(wait, self._intervals.waiting)
        if (due := memory.state.governed.due) is not None:
            wait = min(wait, max(due - memory.result.seen.now, timedelta(0)))
        return wait.total_seconds()

    def _backoff(self, key: Key) -> float:
        state = self._states.get(key)
        failures = state.failures if state is not None else 5
        longest = self._intervals.longest_backoff_seconds
        return compute_backoff(failures + 1, first=FIRST_BACKOFF_SECONDS, longest=longest)

    def _failed(self, key: Key) -> float:
        """Count a failed pass and return the seconds until the retry."""
        if (state := self._states.get(key)) is not None:
            state.failures += 1
        return self._backoff(key)


def is_active(state: DeploymentState) -> bool:
    """Return whether a deployment has a rollout or other change in progress."""
    return state.status.phase not in IDLE_PHASES


def _show_settings(body: Object, governed: Governed) -> Object:
    """Return the object with the settings of this pass, which are not stored yet."""
    settings = governed.status and governed.status.settings
    governance = {"settings": settings.to_dict()} if settings else {}
    return {**body, "status": {**status_of(body), "governance": governance}}


def _is_status_lost(body: Object, status: Status) -> bool:
    return is_from_velero(body) and status.phase is Phase.PENDING and not is_deleted(body)


def _is_name_taken(state: DeploymentState) -> bool:
    return any(one.reason == NAME_TAKEN for one in state.external.conditions)


def _uses_registry(spec: Spec, status: Status) -> bool:
    revisions = *status.routing.revisions, *(attempt.revision for attempt in status.history)
    uris = spec.model.uri, *(revision.uri for revision in revisions)
    return any(uri.startswith(REGISTRY_PREFIX) for uri in uris)


def _note_findings(state: DeploymentState, done: ReconcileResult) -> None:
    """Remember the open trade-offs. After a change, the next pass assesses them at once."""
    if (governed := state.governed).clearance:
        findings = list_trade_offs(done.spec, done.after)
        due = governed.due if findings == (governed.findings or ()) else done.seen.now
        state.governed = replace(governed, findings=findings, due=due)


def _note_answer(memory: ObjectMemory, refused: SluiceError | None) -> None:
    """Record the engine's result and the external edits that it corrected."""
    state, now = memory.state, memory.result.seen.now
    state.sure = not isinstance(refused, UnavailableError)
    state.failure = memory.failure
    state.failures = state.failures + 1 if refused else 0
    edits = find_corrections(state, memory.inputs.specs, memory.read_inputs().specs, refused)
    state.buffer.note(PendingWrites(events=list(build_correction_events(edits, now))))


def _queue_records(memory: ObjectMemory, audit: AuditWriter) -> None:
    """Buffer everything that the pass must write other than the status."""
    state, done = memory.state, memory.result
    writes = pending_writes(done)
    state.answered |= {action["metadata"]["uid"] for action, _ in writes.actions}
    state.buffer.note(replace(writes, journal=journal_entry(state, done, writes).journal))
    has_evidence = bool(done.after.gates or done.after.follow_up)
    state.buffer.note(PendingWrites(checkpoint=memory.is_due and has_evidence))
    warnings = build_scaling_events(state.limit, done.seen.serving, done.seen.now)
    state.limit = done.seen.serving.limit
    state.buffer.note(PendingWrites(events=list(warnings)))
    orphaned = orphaned_actions(state, done)
    state.buffer.note(orphaned)
    audit.observe(memory.body, state, actions=(*orphaned.actions, *writes.actions))
