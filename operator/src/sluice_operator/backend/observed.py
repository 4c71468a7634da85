"""The observed state of a deployment's objects, from which the desired objects are rendered."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from sluice_core.types import Routes
from sluice_kube.resources import Kind, Object, list_conditions, name_of, status_of

Objects = Mapping[Kind, tuple[Object, ...]]
"""The cached objects of a deployment, by kind."""

_NORMAL_WAITS = frozenset({"ContainerCreating", "PodInitializing"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Readiness:
    """Which revisions are ready, which have failed, and what the others are waiting for."""

    ready: frozenset[str] = frozenset()
    failed: Mapping[str, str] = field(default_factory=dict)
    waiting: Mapping[str, str] = field(default_factory=dict)
    failed_at: Mapping[str, datetime] = field(default_factory=dict)
    """When each possibly transient failure was first reported."""
    tried_at: Mapping[str, datetime] = field(default_factory=dict)
    """When each failed revision was retried."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScalingLimit:
    """Why fewer replicas run than requested, as a condition's reason and message."""

    reason: str = "TooFewServers"
    message: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ObservedObjects:
    """The readiness of the revisions, and the requested and reported traffic."""

    readiness: Readiness = field(default_factory=Readiness)
    requested_routes: Routes | None = None
    """The traffic in the current traffic object, or None if there is no such object."""
    routes: Routes | None = None
    """The traffic that the router reports, or None if it is unknown."""
    uris: Mapping[str, str] = field(default_factory=dict)
    """The model URI of each revision, where known."""
    failed_now: frozenset[str] = frozenset()
    """The revisions reported as failed in this pass, before the routing was decided."""
    servers: tuple[Object, ...] = ()
    """Every Server in the namespace, managed or not."""
    stateful_sets: tuple[Object, ...] = ()
    """The StatefulSets that Seldon created for the deployment's own Servers."""

    @property
    def ready(self) -> frozenset[str]:
        """The names of the ready revisions."""
        return self.readiness.ready

    def count_ready_pods(self, server: str) -> int | None:
        """Return the ready Pods of a dedicated Server, or None if it has no StatefulSet."""
        workload = next((one for one in self.stateful_sets if name_of(one) == server), None)
        if workload is None:
            return None
        return int(status_of(workload).get("readyReplicas") or 0)


def find_pod_problems(workload: Object, pods: Sequence[Object]) -> Iterator[str]:
    """Yield what Kubernetes reports about Pods that do not run, such as a missing Secret."""
    for pod in pods:
        for container in list_containers(pod):
            waiting = container.get("state", {}).get("waiting")
            if waiting and (reason := waiting.get("reason")) not in _NORMAL_WAITS:
                detail = waiting.get("message", "see its log")
                yield f"the Pod {name_of(pod)} is in {reason}: {detail}"
        for condition in list_conditions(pod):
            if condition.get("reason") == "Unschedulable":
                yield f"the Pod {name_of(pod)} cannot be scheduled: {condition.get('message')}"
    for condition in list_conditions(workload):
        if condition["type"] == "ReplicaFailure":
            yield f"the Deployment {name_of(workload)} has no Pods: {condition.get('message')}"


def list_containers(pod: Object) -> list[Object]:
    """Return the status of each container, starting with the init containers."""
    status = status_of(pod)
    return [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
