"""Runs stream processes in a cluster: one Deployment for each ModelDeployment.

The chart puts the image, ServiceAccount, ledger and resources into a PodTemplate in each namespace
that may have streams. The operator adds the name of the deployment and a reference to its Kafka
Secret, which it never reads.
"""

import time
from collections.abc import Callable
from copy import deepcopy

from sluice_core.api.serving import Stream
from sluice_core.controller.metadata import is_deleted
from sluice_core.errors import SpecError
from sluice_kube.errors import ForbiddenError
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    DEPLOYMENT,
    DEPLOYMENT_LABEL,
    MANAGED_BY,
    MODEL_DEPLOYMENT,
    POD,
    Object,
    format_selector,
    has_condition,
    labels_of,
    name_of,
    namespace_of,
    status_of,
)

from sluice_operator.backend.local.free_ports import format_url
from sluice_operator.backend.observed import find_pod_problems
from sluice_operator.kube.cache import Key
from sluice_operator.kube.rbac import POD_TEMPLATE, STREAM_TEMPLATE
from sluice_operator.streams.watch import Replica, Replicas

SYNC_SECONDS = 30.0
"""The interval at which a changed PodTemplate is applied, and a manual edit is reverted."""
NAME_LABEL = {"app.kubernetes.io/name": STREAM_TEMPLATE}
CONTAINER = "streams"
"""The name of the chart's container. A service mesh may put its proxy before it in a Pod."""


def name_workload(deployment: str) -> str:
    """Return the name of a ModelDeployment's Deployment."""
    return f"{deployment}-stream"


def render_workload(body: Object, stream: Stream, template: Object) -> Plain:
    """Return the Deployment for a ModelDeployment, given the `template` of the PodTemplate."""
    namespace, name = namespace_of(body), name_of(body)
    selector, pod = _build_selector(name), deepcopy(dict(template))
    metadata = pod.get("metadata") or {}
    pod["metadata"] = {
        "labels": {**metadata.get("labels", {}), **MANAGED_BY, **selector},
        "annotations": metadata.get("annotations", {}),
    }
    container = pod["spec"]["containers"][0]
    own = {"SLUICE_STREAM_DEPLOYMENT": name, "SLUICE_STREAM_NAMESPACE": namespace}
    container["env"] = [
        *container.get("env", ()),
        *({"name": variable, "value": value} for variable, value in own.items()),
    ]
    if stream.secret_name:
        container["envFrom"] = [{"secretRef": {"name": stream.secret_name}}]
    owner = {
        "apiVersion": MODEL_DEPLOYMENT.api_version,
        "kind": MODEL_DEPLOYMENT.kind,
        "name": name,
        "uid": body["metadata"]["uid"],
        "controller": True,
    }
    return {
        "apiVersion": DEPLOYMENT.api_version,
        "kind": DEPLOYMENT.kind,
        "metadata": {
            "name": name_workload(name),
            "namespace": namespace,
            "labels": {**MANAGED_BY, **selector},
            "ownerReferences": [owner],
        },
        "spec": {
            "replicas": stream.replicas,
            "selector": {"matchLabels": selector},
            "template": pod,
        },
    }


class ClusterStreams:
    """A `StreamRunner` that uses the API server."""

    def __init__(self, cluster: KubernetesApi, clock: Callable[[], float] = time.monotonic) -> None:
        self._cluster, self._clock = cluster, clock
        self._applied: dict[Key, tuple[object, float, Object]] = {}
        """What each Deployment was built from, when it was applied, and the result."""

    def ensure(self, body: Object, stream: Stream) -> Replicas:
        """See `StreamRunner.ensure`."""
        key = namespace, name = namespace_of(body), name_of(body)
        basis = body["metadata"]["uid"], stream.replicas, stream.secret_name
        known = self._applied.get(key)
        if known is None or known[0] != basis or self._clock() - known[1] >= SYNC_SECONDS:
            known = self._applied[key] = basis, self._clock(), self._apply(body, stream)
        selector = format_selector(_build_selector(name))
        pods = self._cluster.list(POD, namespace, selector=selector)
        return Replicas(
            running=tuple(filter(None, map(_find_replica, pods))),
            problem=next(find_pod_problems(known[2], pods), ""),
        )

    def remove(self, key: Key) -> None:
        """See `StreamRunner.remove`."""
        self._applied.pop(key, None)
        namespace, name = key[0], name_workload(key[1])
        try:
            present = self._cluster.get(DEPLOYMENT, namespace, name)
        except ForbiddenError:  # streams are not enabled in this namespace
            return
        if present is not None and _is_ours(present, key[1]):
            self._cluster.delete(DEPLOYMENT, namespace, name, uid=present["metadata"]["uid"])

    def _apply(self, body: Object, stream: Stream) -> Object:
        namespace, name = namespace_of(body), name_workload(name_of(body))
        try:
            template = self._cluster.get(POD_TEMPLATE, namespace, STREAM_TEMPLATE)
        except ForbiddenError:
            template = None
        if template is None:
            raise SpecError(
                f"streams are not enabled in the namespace {namespace}; add it to"
                " `streams.namespaces` in the operator chart",
                code="StreamsNotEnabled",
            )
        present = self._cluster.get(DEPLOYMENT, namespace, name)
        if present is not None and not _is_ours(present, name_of(body)):
            raise SpecError(
                f"the Deployment {name} belongs to another application; rename it or the"
                " ModelDeployment",
                code="NameTaken",
            )
        return self._cluster.apply(DEPLOYMENT, render_workload(body, stream, template["template"]))


def _build_selector(deployment: str) -> dict[str, str]:
    return {**NAME_LABEL, DEPLOYMENT_LABEL: deployment}


def _is_ours(workload: Object, deployment: str) -> bool:
    return bool(_build_selector(deployment).items() <= labels_of(workload).items())


def _find_replica(pod: Object) -> Replica | None:
    status = status_of(pod)
    if status.get("phase") != "Running" or not status.get("podIP"):
        return None
    container = next((c for c in pod["spec"]["containers"] if c["name"] == CONTAINER), None)
    if container is None:
        return None
    is_ready = has_condition(pod, "Ready")
    return Replica(
        name=name_of(pod),
        url=format_url(status["podIP"], container["ports"][0]["containerPort"]),
        is_expected=is_ready and not is_deleted(pod),
    )
