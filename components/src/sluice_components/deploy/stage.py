"""Applies a ModelDeployment that names the new version, and waits for its rollout if told to."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from sluice_kube.errors import UnavailableError
from sluice_kube.interface import KubernetesApi
from sluice_kube.login import own_namespace
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of, namespace_of

from sluice_components.cluster import connect
from sluice_components.errors import DeployError
from sluice_components.parameter import unpack

Plain = dict[str, Any]

SETTLED: Final = frozenset({"Healthy", "RolledBack", "Failed"})
"""Phases that last until the spec changes."""
_POLL_SECONDS: Final = 2.0
_OF_A_COPY: Final = frozenset({"managedFields", "resourceVersion", "uid"})
"""Metadata by which `kubectl get` binds a manifest to the copy that it has read."""
UNKNOWN_PHASE = "unknown: does the operator run?"


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelVersion:
    """A registered version of a model."""

    name: str
    number: str
    digest: str

    @property
    def uri(self) -> str:
        """As a ModelDeployment names it."""
        return f"models:/{self.name}/{self.number}"


def build_deployment(manifest: Plain, version: ModelVersion, namespace: str) -> Plain:
    """The ModelDeployment with the version in it; the rest is as the project wrote it."""
    spec = manifest["spec"]
    model = {**spec.get("model", {}), "uri": version.uri, "digest": version.digest}
    given = manifest["metadata"]
    metadata = {key: given[key] for key in given if key not in _OF_A_COPY}
    return {
        "apiVersion": MODEL_DEPLOYMENT.api_version,
        "kind": MODEL_DEPLOYMENT.kind,
        "metadata": {**metadata, "namespace": metadata.get("namespace") or namespace},
        "spec": {**spec, "model": model},
    }


def deploy(
    cluster: KubernetesApi,
    deployment: Object,
    *,
    wait_seconds: float,
    clock: Callable[[], float] = time.monotonic,
) -> Object:
    """Apply the object; after waiting, its status as it came to rest. Zero seconds: no waiting.

    Raises:
        ClusterError: The API server refused or did not answer.
        DeployError: The rollout ended without the model in charge, or took too long.
    """
    applied = cluster.apply(MODEL_DEPLOYMENT, deployment)
    end = clock() + wait_seconds
    while wait_seconds:
        seen = _get_present(cluster, deployment)
        if seen is not None and _is_settled(seen, applied["metadata"]["generation"]):
            return _require_healthy(seen, deployment["spec"]["model"]["uri"])
        if clock() > end:
            raise DeployError(
                f"{_format_name(deployment)}: no end within {wait_seconds:g} s; "
                f"{_describe_status(seen)}",
                code="RolloutTimeout",
            )
        time.sleep(_POLL_SECONDS)
    return applied


def deploy_plain(manifest: Plain, version: dict[str, str], wait_seconds: float) -> Plain:
    """`deploy` with its arguments as a pipeline hands them over; namespace, name, phase."""
    found = ModelVersion(name=version["name"], number=version["version"], digest=version["digest"])
    deployment = build_deployment(unpack(manifest), found, own_namespace() or "default")
    seen = deploy(connect(), deployment, wait_seconds=wait_seconds)
    return {
        "namespace": deployment["metadata"]["namespace"],
        "name": deployment["metadata"]["name"],
        "uri": found.uri,
        "phase": seen.get("status", {}).get("phase", ""),
    }


def _get_present(cluster: KubernetesApi, deployment: Object) -> Object | None:
    try:
        return cluster.get(MODEL_DEPLOYMENT, namespace_of(deployment), name_of(deployment))
    except UnavailableError:
        return None  # an upgrade of the control plane is no reason to give a rollout up


def _is_settled(seen: Object, generation: int) -> bool:
    status = seen.get("status", {})
    return status.get("observedGeneration", 0) >= generation and status.get("phase") in SETTLED


def _require_healthy(seen: Object, uri: str) -> Object:
    status = seen["status"]
    if status["phase"] == "Healthy" and status.get("stable", {}).get("uri") == uri:
        return seen
    raise DeployError(
        f"{_format_name(seen)}: {uri} is not in charge; {_describe_status(seen)}",
        code="ModelNotPromoted",
    )


def _format_name(seen: Object) -> str:
    return f"{seen['metadata']['namespace']}/{seen['metadata']['name']}"


def _describe_status(seen: Object | None) -> str:
    if seen is None:
        return "the object was not seen; `kubectl get modeldeployments` shows what is there"
    status = seen.get("status", {})
    return (
        f"phase {status.get('phase') or UNKNOWN_PHASE}, "
        f"{status.get('message') or 'no message'}; `sluice rollout get` and `kubectl describe` "
        "tell more"
    )
