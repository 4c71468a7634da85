"""Chooses between Seldon Core 2 and the Kubernetes backend, and moves a deployment between them.

The gateway sends requests to Seldon unless the Kubernetes backend has routes, so writing or
clearing those routes is the whole switch. A move has no other state, and survives a restart.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import timedelta

from sluice_core.api.backends import BackendType
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import DesiredTraffic, ServingStatus
from sluice_kube.errors import SluiceError
from sluice_kube.resources import DEPLOYMENT, SELDON_MODEL, Object, name_of, status_of

from sluice_operator.backend.interface import Backend
from sluice_operator.backend.kubernetes.engine import KubernetesEngine
from sluice_operator.backend.kubernetes.readiness import get_revision
from sluice_operator.backend.kubernetes.render import MEMORY_ANNOTATION, SECRET_ANNOTATION
from sluice_operator.backend.objects import annotation
from sluice_operator.backend.seldon.v2_autoscaling import count_replicas
from sluice_operator.backend.target import RunningRevision
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.conditions import Condition

BACKEND_READY = "BackendReady"
DRAIN_TIME = timedelta(seconds=20)
"""How long Seldon keeps a moved deployment, for open requests and for stream processes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackendPair:
    """A `Backend` that serves from whichever has the traffic, and moves it to the wanted one."""

    seldon: Backend
    kubernetes: KubernetesEngine
    wanted: BackendType
    has_served: bool
    """Whether the deployment has a stable revision. Without one, there is nothing to move."""

    @property
    def current(self) -> BackendType:
        """The backend that the gateway's requested routes point to."""
        if self.kubernetes.has_traffic:
            return BackendType.KUBERNETES
        return BackendType.SELDON_V2 if self.has_served and self.seldon.has_objects else self.wanted

    @property
    def has_objects(self) -> bool:
        """See `Backend.has_objects`."""
        return self.seldon.has_objects or self.kubernetes.has_objects

    def observe(self, name: str) -> ServingStatus:
        """See `ServingEngine.observe`. Seldon's routes count once the whole gateway uses them."""
        direct = self.kubernetes.observe(name)
        if self.current is BackendType.KUBERNETES:
            return direct
        seen = self.seldon.observe(name)
        return (
            replace(seen, routes=None, route_error=direct.route_error)
            if direct.routes is None
            else seen
        )

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """See `ServingEngine.route`."""
        (serving, other), nothing = self._order(), DesiredTraffic(epoch=routing.epoch)
        serving.route(name, routing)
        if self.current is not self.wanted and _is_at_rest(routing):
            self._move(name, routing, other)
        elif other.has_objects and (other is self.kubernetes or self._has_drained()):
            other.route(name, nothing)

    def pending_work(self, routing: DesiredTraffic) -> str:
        """See `Backend.pending_work`."""
        serving, other = self._order()
        is_moving = other.has_objects or self.current is not self.wanted
        return f"moving to {self.wanted}" if is_moving else serving.pending_work(routing)

    def read_sources(self) -> Mapping[str, str]:
        """See `Backend.read_sources`."""
        serving, other = self._order()
        return {**other.read_sources(), **serving.read_sources()}

    def build_condition(self, name: str, routing: DesiredTraffic) -> Condition:
        """Return `BackendReady`, which is true once only the wanted backend has objects."""
        revoked = self.kubernetes.find_revoked()
        for kept in (routing.stable, routing.previous, routing.standby):
            if kept and kept.name in revoked and self.has_served:
                message = (
                    f"{kept.name} keeps running until it is replaced, but {revoked[kept.name]}"
                )
                return Condition(
                    type=BACKEND_READY, status=False, reason="ServerNotAllowed", message=message
                )
        return self._describe_move(name, routing)

    def _describe_move(self, name: str, routing: DesiredTraffic) -> Condition:
        (_, other), serves = self._order(), f"{self.current} serves the deployment"
        if self.current is self.wanted and not other.has_objects:
            if not (self.has_objects and self.has_served):
                return _build_pending("Pending", f"the deployment is starting on {self.wanted}")
            return Condition(
                type=BACKEND_READY, status=True, reason=self.current.value, message=serves
            )
        if self.current is self.wanted:
            message = f"{serves}; the other backend's objects are removed once they have no traffic"
            return _build_pending("Draining", message)
        if not _is_at_rest(routing):
            message = (
                f"{serves} until its rollout and bake have ended, and then it moves to"
                f" {self.wanted}; wait, or run `sluice rollout abort {name}`"
            )
            return Condition(
                type=BACKEND_READY, status=False, reason="RolloutInProgress", message=message
            )
        seen = other.observe(name)
        causes = (f"{serves} until {self.wanted} is ready", *(seen.failed or seen.waiting).values())
        if seen.failed or seen.limit:
            return Condition(
                type=BACKEND_READY, status=False, reason="MoveBlocked", message="; ".join(causes)
            )
        return _build_pending("Moving", causes[0])

    def _order(self) -> tuple[Backend, Backend]:
        """Return the current backend, and the other one."""
        is_direct = self.current is BackendType.KUBERNETES
        return (self.kubernetes, self.seldon) if is_direct else (self.seldon, self.kubernetes)

    def _move(self, name: str, routing: DesiredTraffic, target: Backend) -> None:
        try:
            target.route(name, routing)
        except SluiceError as error:
            error.revision = ""  # it still runs on the current backend
            raise
        is_ready = target is self.seldon and not target.pending_work(routing)
        if is_ready and target.observe(name).routes == routing.routes:
            self.kubernetes.route(name, DesiredTraffic(epoch=routing.epoch))

    def _has_drained(self) -> bool:
        age = self.kubernetes.routes_age
        return age is not None and age >= DRAIN_TIME


def needs_relay(body: Object, spec: Spec) -> bool:
    """Return whether a deployment has a URL or an image, which only the Kubernetes backend runs.

    A candidate does not count. Moving a stable package for it could break that package's clients.
    """
    status = status_of(body)
    if "stable" not in status:
        return spec.model.is_relayed
    return any("server" in status.get(role, ()) for role in ("stable", "previous", "standby"))


def find_running(store: ObjectCache, namespace: str, name: str) -> dict[str, RunningRevision]:
    """Return `DeploymentTarget.running`."""
    models = {
        name_of(one): RunningRevision(
            replicas=count_replicas(one),
            memory=str(one["spec"].get("memory") or ""),
            secret_name=one["spec"].get("secretName") or "",
        )
        for one in store.owned(SELDON_MODEL, namespace, name)
    }
    return models | {
        get_revision(one): RunningRevision(
            replicas=count_replicas(one),
            memory=annotation(one, MEMORY_ANNOTATION),
            secret_name=annotation(one, SECRET_ANNOTATION),
        )
        for one in store.owned(DEPLOYMENT, namespace, name)
    }


def _is_at_rest(routing: DesiredTraffic) -> bool:
    return routing.stable is not None and routing.candidate is None and routing.previous is None


def _build_pending(reason: str, message: str) -> Condition:
    return Condition(type=BACKEND_READY, status=None, reason=reason, message=message)
