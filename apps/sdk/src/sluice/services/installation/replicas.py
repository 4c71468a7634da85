"""How many replicas a deployment needs to keep serving while a node is drained."""

from collections.abc import Iterable
from typing import Final

from sluice_kube.errors import ForbiddenError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import DEPLOYMENT, Object

GATEWAY_SELECTOR: Final = "app.kubernetes.io/part-of=sluice,app.kubernetes.io/name=seldon"
REDUNDANT: Final = 2


def count_needed_replicas(workloads: Iterable[Object]) -> int:
    """Return 2 if the gateway is replicated, as in production. Otherwise, a drain stops it too."""
    counts = (one["spec"].get("replicas", 1) for one in workloads if _is_gateway(one))
    return REDUNDANT if max(counts, default=1) > 1 else 1


def read_needed_replicas(api: KubernetesApi, namespace: str) -> int:
    """Return `count_needed_replicas` of a namespace, or 1 if the user may not read its gateway."""
    try:
        return count_needed_replicas(api.list(DEPLOYMENT, namespace, selector=GATEWAY_SELECTOR))
    except ForbiddenError:
        return 1


def describe_single_replica(spec: Object) -> str:
    """Return a warning if the spec of a ModelDeployment allows a single replica, or ""."""
    if (spec.get("backend") or {}).get("type") == "External":
        return ""
    field, count = "model.replicas", spec["model"].get("replicas")
    if scaling := spec.get("autoscaling"):
        field, count = "autoscaling.minReplicas", scaling.get("minReplicas")
    if (count or 1) >= REDUNDANT:
        return ""
    return (
        "with one replica, a node drain interrupts the stable revision and rolls back a candidate;"
        f" set spec.{field} to {REDUNDANT}"
    )


def _is_gateway(workload: Object) -> bool:
    labels = workload["spec"]["template"].get("metadata", {}).get("labels", {})
    return bool(labels.get("app.kubernetes.io/component") == "gateway")
