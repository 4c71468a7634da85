"""Explains why the Pods of a Deployment do not run. No I/O."""

from collections.abc import Iterator, Sequence

from sluice_kube.resources import Object, name_of

_NORMAL_WAITS = frozenset({"ContainerCreating", "PodInitializing"})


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


def list_conditions(body: Object) -> Sequence[Object]:
    """Return the status conditions of an object."""
    return (body.get("status") or {}).get("conditions") or ()


def list_containers(pod: Object) -> list[Object]:
    """Return the status of each container, starting with the init containers."""
    status = pod.get("status") or {}
    return [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
