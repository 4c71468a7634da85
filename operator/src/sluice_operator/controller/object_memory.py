"""Persists a pass in the status of its ModelDeployment before traffic is changed.

Each write is conditional on the version that was read, so an operator that has lost the lease gets
a conflict and changes no traffic. The only exception is a rollback, which proceeds even if the API
server rejects the status write.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime

from sluice_core.api.modelmonitor import MonitorEvent
from sluice_core.controller.metadata import generation
from sluice_core.governance.settings import get_settings_status
from sluice_core.phase import Phase
from sluice_core.types import DesiredTraffic, GateQuery, ServingStatus
from sluice_kube.errors import ClusterError, ConflictError, NotFoundError, SluiceError
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    AUTOSCALER,
    MODEL_DEPLOYMENT,
    SELDON_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    STATEFUL_SET,
    Kind,
    Object,
    name_of,
    namespace_of,
    status_of,
)
from typing_extensions import override

from sluice_operator.backend.kubernetes.render import read_templates
from sluice_operator.backend.objects import is_terminating
from sluice_operator.backend.seldon.server_capacity import read_sizes
from sluice_operator.controller.explainer import Explainer
from sluice_operator.controller.model_names import name_model
from sluice_operator.controller.notifier import Notifier
from sluice_operator.controller.reconcile_result import ReconcileResult
from sluice_operator.controller.state import DeploymentState, PendingWrites, jitter, persistent_part
from sluice_operator.controller.status import observed_weight, phase_shown
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import SERVER_KINDS
from sluice_operator.notifications.events import (
    Transition,
    build_failure_notification,
    build_notifications,
    build_stall_notification,
    convert_monitor_events,
    find_failures,
)
from sluice_operator.notifications.outbox import Outbox
from sluice_operator.rollout.reconcile import Memory, Reconciliation

TRAFFIC_KINDS = (
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    SELDON_DEPLOYMENT,
    AUTOSCALER,
    *SERVER_KINDS,
)

Specs = Mapping[tuple[Kind, str], Plain]
"""The spec of each object, by kind and name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineInputs:
    """All inputs of the engine. While they are unchanged, so are the engine's actions."""

    routing: DesiredTraffic
    preparing_since: datetime | None
    pins: Mapping[str, str]
    serving: ServingStatus
    versions: tuple[str, ...]
    """The resource versions of the deployment's objects."""
    basis: object
    sizes: object
    objects: Mapping[Kind, tuple[Object, ...]] = field(compare=False)

    @property
    def specs(self) -> Specs:
        """The spec of each object."""
        return _collect_specs(self.objects)


@dataclass(slots=True, kw_only=True)
class ObjectMemory(Memory):
    """Persists the result of one pass over one deployment."""

    cluster: KubernetesApi
    store: ObjectCache
    intervals: PollIntervals
    state: DeploymentState
    body: Object
    waiting: Sequence[Object]
    """The pending RolloutActions of the deployment."""
    format_query: Callable[[GateQuery], str]
    notifier: Notifier
    explainer: Explainer
    monitor_events: Sequence[MonitorEvent]
    """The latest events of the deployment's monitor, newest first."""
    result: ReconcileResult = field(init=False)
    inputs: EngineInputs = field(init=False)
    """The engine's inputs before it was called."""
    is_due: bool = False
    """Whether the evidence is due to be written too."""
    unwritten: str = ""
    """The error of a failed status write that can be deferred."""

    @override
    def remember(self, result: Reconciliation) -> None:
        """Write the status if it is required or due. Traffic may be changed afterwards.

        Raises:
            ClusterError: A required write failed, so the decision does not take effect.
        """
        state, now = self.state, result.seen.now
        key = namespace_of(self.body), name_of(self.body)
        outbox = self._prepare_result(key, result)
        status, last_event = self.result.after, self.result.external.last_monitor_event
        state.observed_weight = observed_weight(status, result.seen)
        state.phase = phase_shown(status, result.seen.serving)
        headline = self._track_headline()
        since = state.headline_since
        lasts = since is not None and now - since >= self.intervals.passing
        told = headline == state.headline or not lasts
        unread = state.known.get("observedGeneration") != generation(self.body)
        unread |= state.known.get("lastMonitorEvent", "") != last_event
        matters = persistent_part(status) != persistent_part(state.saved)
        self.is_due = self._is_due(self.result, now)
        if matters or unread or self._has_new_settings() or not told or self.is_due:
            shown = self.result.view.to_dict(self.body)
            added = self._add_stall(result, shown), self._add_failures(result, shown)
            if any(added):  # the same write must store the notifications
                outbox = self._prepare_result(key, result)
                headline, shown = self._track_headline(), self.result.view.to_dict(self.body)
            self._write(self.result, shown, headline, matters=matters)
        state.status, state.notifications = status, outbox.entries
        state.last_monitor_event = last_event
        self.explainer.note(key, result.spec, result.before, status)
        self.notifier.commit(key, outbox)
        state.buffer.note(PendingWrites(events=outbox.build_events(now)))

    def _prepare_result(self, key: tuple[str, str], result: Reconciliation) -> Outbox:
        """Set `result`, and return the notifications that it stores."""
        state, outbox = self.state, self._prepare_outbox(key, result)
        last_event = next((one.id for one in self.monitor_events), state.last_monitor_event)
        self.result = ReconcileResult(
            spec=result.spec,
            before=result.before,
            seen=result.seen,
            decision=result.decision,
            waiting=self.waiting,
            queries=result.queries,
            format_query=self.format_query,
            stall=state.find_stall(result.decision.status),
            external=replace(
                state.external,
                conditions=state.external.conditions + outbox.conditions,
                notifications=outbox.entries,
                last_monitor_event=last_event,
            ),
        )
        return outbox

    def _track_headline(self) -> tuple[object, ...]:
        """Return the fields whose change triggers a write, and record when they last changed."""
        state, seen, headline = self.state, self.result.seen, self.result.view.urgent_fields
        if self.intervals.keeps_all:
            headline += (seen.serving,)
        if headline != state.headline_seen:
            state.headline_seen, state.headline_since = headline, seen.now
        return headline

    def _has_new_settings(self) -> bool:
        """Return whether gateways and streams, which read the status, need other settings."""
        governance = self.state.governed.status
        settings = governance.settings.to_dict() if governance and governance.settings else {}
        return settings != get_settings_status({"status": self.state.known})

    def _prepare_outbox(self, key: tuple[str, str], result: Reconciliation) -> Outbox:
        """Add this pass's notifications. Each comes with a change that requires a status write."""
        transition = self._build_transition(result)
        monitored = convert_monitor_events(self.monitor_events, self.state.last_monitor_event)
        entries = *self.state.notifications, *monitored, *build_notifications(transition)
        return self.notifier.prepare(key, result.spec, entries, result.seen.now)

    def _build_transition(self, result: Reconciliation) -> Transition:
        return Transition(
            spec=result.spec,
            before=result.before,
            decision=result.decision,
            name_model=lambda revision: name_model(revision, self.state.external.registry),
        )

    def _add_stall(self, result: Reconciliation, shown: Plain) -> bool:
        """Add a notification if the status shows a new stall, and return whether it does."""
        state, since = self.state, shown.get("notifiedStall")
        stored = status_of(self.body).get("notifiedStall")
        if not since or since in {stored, state.notified_stall}:
            return False
        entry = build_stall_notification(self._build_transition(result), shown, result.seen.now)
        state.notifications, state.notified_stall = (*state.notifications, entry), since
        return True

    def _add_failures(self, result: Reconciliation, shown: Plain) -> bool:
        """Add a notification for each new failure in the status, and return whether it has any."""
        state, failures = self.state, find_failures(shown)
        known = find_failures(status_of(self.body)).keys() | state.notified_failures
        entries = tuple(
            build_failure_notification(self._build_transition(result), one, result.seen.now)
            for key, one in failures.items()
            if key not in known
        )
        state.notifications += entries
        state.notified_failures = frozenset(failures)
        return bool(entries)

    def _write(
        self, done: ReconcileResult, shown: Plain, headline: tuple[object, ...], *, matters: bool
    ) -> None:
        state, status = self.state, done.after
        try:
            write_status(self.cluster, self.store, state, self.body, shown)
        except (ConflictError, NotFoundError):
            raise
        except ClusterError as error:
            if matters and status.phase not in {Phase.ROLLING_BACK, Phase.TERMINATING}:
                raise
            self.unwritten = f"cannot write the status: {error}"
            state.headline = ()  # makes the next pass run soon and retry
        else:
            state.saved, state.headline, state.shown_at = status, headline, done.seen.now
            state.is_pruned = _lacks_fields(state.known, shown)

    def _is_due(self, done: ReconcileResult, now: datetime) -> bool:
        """Return whether the periodic write of counts and messages is due."""
        if done.after == self.state.saved and not self.state.is_pruned:
            return False
        if self.intervals.keeps_all:
            return True
        interval = self.intervals.checkpoint() * jitter(self.state.uid)
        return self.state.shown_at is None or now - self.state.shown_at >= interval

    @override
    def is_settled(self, result: Reconciliation) -> bool:
        """Return whether the inputs are unchanged since the engine last had no pending work."""
        self.inputs = self.read_inputs()
        return self.inputs == self.state.settled

    def read_inputs(self) -> EngineInputs:
        """Return the engine's current inputs."""
        namespace, name = namespace_of(self.body), name_of(self.body)
        objects = {kind: self.store.owned(kind, namespace, name) for kind in TRAFFIC_KINDS}
        watched = (
            *objects.values(),
            self.store.owned(STATEFUL_SET, namespace, name),
            tuple(read_templates(self.store, namespace).values()),
        )
        routing = self.result.decision.routing
        return EngineInputs(
            routing=routing,
            preparing_since=routing.preparing_since,
            pins=routing.pins,
            serving=self.result.seen.serving,
            versions=tuple(
                body["metadata"]["resourceVersion"] for owned in watched for body in owned
            ),
            basis=(self.state.wanted and self.state.wanted.basis, self.state.governed.settings),
            sizes=read_sizes(self.store.all(SELDON_SERVER), namespace),
            objects=objects,
        )


def _lacks_fields(stored: object, sent: object) -> bool:
    """Return whether the API server has pruned a field, which it does without an error."""
    if isinstance(stored, dict) and isinstance(sent, dict):
        fields = ((key, one) for key, one in sent.items() if one is not None)
        return any(key not in stored or _lacks_fields(stored[key], one) for key, one in fields)
    if isinstance(stored, list) and isinstance(sent, list):
        return any(map(_lacks_fields, stored, sent))
    return False


def write_status(
    cluster: KubernetesApi, store: ObjectCache, state: DeploymentState, body: Object, shown: Plain
) -> Object:
    """Replace the status, conditional on the version that was read.

    Raises:
        ClusterError: The write failed. It is a conflict if the object has changed since.
    """
    written = cluster.replace_status(MODEL_DEPLOYMENT, {**body, "status": shown})
    store.put(MODEL_DEPLOYMENT, written)
    state.known = dict(status_of(written))
    return written


def _collect_specs(owned: Mapping[Kind, tuple[Object, ...]]) -> Specs:
    """Return the spec of each object that is not being deleted."""
    return {
        (kind, name_of(body)): body.get("spec") or body.get("data") or {}
        for kind, bodies in owned.items()
        for body in bodies
        if not is_terminating(body)
    }


def find_corrections(
    state: DeploymentState, found: Specs, now: Specs, refused: SluiceError | None
) -> tuple[str, ...]:
    """Describe the external edits reverted since the last pass, and store the current specs.

    The engine compares each object with its desired state, so it cannot distinguish an external
    edit from its own next step. Comparing with the objects after the last pass can.
    """
    edits = tuple(_format_corrections(state.written, found, now))
    if not isinstance(refused, ConflictError):  # after a conflict, the copy is another writer's
        state.written = now
    return edits


def _format_corrections(before: Specs, found: Specs, now: Specs) -> Iterator[str]:
    for key, spec in before.items():
        kind, name = key
        if key not in now:
            continue
        if key not in found:
            yield f"{kind.kind} {name} was deleted outside of Sluice and has been recreated"
            continue
        fields = sorted(
            field
            for field in spec.keys() | found[key].keys()
            if found[key].get(field) != spec.get(field) == now[key].get(field)
        )
        if fields:
            yield (
                f"{kind.kind} {name} was changed outside of Sluice ({', '.join(fields)}) and has"
                " been restored"
            )
