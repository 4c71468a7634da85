"""Applies a ModelDeployment with the new version, and optionally waits for its rollout."""

import logging
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Self

from sluice_base.masking import hide_passwords
from sluice_core.api.server import get_model_uri
from sluice_core.phase import Outcome, Phase
from sluice_kube.errors import ConflictError, UnavailableError
from sluice_kube.interface import KubernetesApi
from sluice_kube.login import own_namespace
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of, namespace_of

from sluice_components.cluster import connect
from sluice_components.errors import DeployError
from sluice_components.parameter import unpack
from sluice_components.retry import retry
from sluice_components.step_failure import report_permanent_failure

Plain = dict[str, Any]

SETTLED: Final = frozenset({"Healthy", "RolledBack", "Failed"})
"""Phases that last until the spec changes."""
_POLL_SECONDS: Final = 2.0
_OF_A_COPY: Final = frozenset({"managedFields", "resourceVersion", "uid"})
"""Server-set metadata in `kubectl get` output that ties a manifest to one stored object."""
UNKNOWN_PHASE = "unknown (check that the operator is running)"
PRECONDITIONS: Final = ("uid", "resourceVersion")
"""Metadata that makes an apply fail if the object has changed since it was read."""
CONFLICT_PAUSES: Final = (0.2,) * 10
"""Seconds between attempts to write a spec. The operator's status updates also cause conflicts."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelVersion:
    """A registered version of a model."""

    name: str
    number: str
    digest: str
    newest: str = ""
    """The highest version when the run registered, which is higher if it reused an earlier one."""

    @classmethod
    def parse(cls, registered: Mapping[str, Any]) -> Self:
        """Return the version that the metadata of the `register` step describes."""
        return cls(
            name=registered["name"],
            number=registered["version"],
            digest=registered["digest"],
            newest=registered.get("newest", ""),
        )

    @property
    def uri(self) -> str:
        """The model URI used in a ModelDeployment."""
        return f"models:/{self.name}/{self.number}"


def describe_later_version(body: Object, version: ModelVersion) -> str:
    """Explain why a run must not replace the deployment's model, or return "" if it may."""
    uri = get_model_uri(body["spec"]["model"])
    number = uri.removeprefix(f"models:/{version.name}/")
    if not number.isdecimal() or int(number) <= int(version.newest or version.number):
        return ""
    return (
        f"{version.uri} was not deployed, because the ModelDeployment {name_of(body)} specifies"
        f" {uri}, which was registered later."
    )


def describe_ended_rollout(body: Object, uri: str) -> str:
    """Describe the rollout that a change of the deployment's model ends, or return ""."""
    status = body.get("status") or {}
    is_baking = status.get("phase") == Phase.BAKING
    running = (status.get("stable" if is_baking else "candidate") or {}).get("uri", uri)
    if running == uri or status.get("phase") in {Phase.ROLLING_BACK, Phase.FAILED}:
        return ""
    what = "the bake period" if is_baking else "the rollout"
    return f"This ends {what} of {hide_passwords(running)} early."


def build_deployment(manifest: Plain, version: ModelVersion, namespace: str) -> Plain:
    """Return the project's manifest as a ModelDeployment that references the version."""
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
    note: str = "",
    clock: Callable[[], float] = time.monotonic,
) -> Object:
    """Apply the object and return it once its rollout ends, or at once if `wait_seconds` is 0.

    `note` is logged once the object is applied.

    Raises:
        ClusterError: The API server rejected the request or did not respond.
        DeployError: The rollout ended without promoting the model, or timed out.
    """
    applied = cluster.apply(MODEL_DEPLOYMENT, deployment)
    if note:
        log.warning("%s", note)
    end = clock() + wait_seconds
    while wait_seconds:
        seen = _get_present(cluster, deployment)
        if seen is not None and _is_settled(seen, applied["metadata"]["generation"]):
            return _require_healthy(seen, deployment["spec"]["model"]["uri"])
        if clock() > end:
            raise DeployError(
                f"{_format_name(deployment)}: the rollout did not finish within "
                f"{wait_seconds:g} s; {_describe_status(seen)}",
                code="RolloutTimeout",
            )
        time.sleep(_POLL_SECONDS)
    return applied


def deploy_version(
    cluster: KubernetesApi,
    manifest: Plain,
    version: ModelVersion,
    namespace: str,
    *,
    wait_seconds: float,
) -> Plain:
    """Run `deploy`, unless the deployment has a later version.

    Returns:
        The namespace, name, URI and phase, and a note about the version that stays or ends.
    """
    deployment = build_deployment(manifest, version, namespace)
    result = {"namespace": namespace_of(deployment), "name": name_of(deployment)}

    def write() -> Plain:
        note = ""
        if existing := cluster.get(MODEL_DEPLOYMENT, result["namespace"], result["name"]):
            if kept := describe_later_version(existing, version):
                if wait_seconds:
                    raise DeployError(kept.removesuffix("."), code="ModelNotPromoted")
                log.warning("%s", kept)
                return {"phase": Outcome.SUPERSEDED.value, "note": kept}
            deployment["metadata"] |= {key: existing["metadata"][key] for key in PRECONDITIONS}
            note = describe_ended_rollout(existing, version.uri)
        seen = deploy(cluster, deployment, wait_seconds=wait_seconds, note=note)
        return {"phase": seen.get("status", {}).get("phase", ""), "note": note}

    return result | {"uri": version.uri} | retry(write, ConflictError, CONFLICT_PAUSES)


@report_permanent_failure()
def deploy_plain(manifest: Plain, version: dict[str, str], wait_seconds: float) -> Plain:
    """Run `deploy_version` with plain pipeline arguments."""
    found, namespace = ModelVersion.parse(version), own_namespace() or "default"
    return deploy_version(connect(), unpack(manifest), found, namespace, wait_seconds=wait_seconds)


def _get_present(cluster: KubernetesApi, deployment: Object) -> Object | None:
    try:
        return cluster.get(MODEL_DEPLOYMENT, namespace_of(deployment), name_of(deployment))
    except UnavailableError:
        return None  # keep waiting, for example during a control plane upgrade


def _is_settled(seen: Object, generation: int) -> bool:
    status = seen.get("status", {})
    return status.get("observedGeneration", 0) >= generation and status.get("phase") in SETTLED


def _require_healthy(seen: Object, uri: str) -> Object:
    status = seen["status"]
    if status["phase"] == "Healthy" and status.get("stable", {}).get("uri") == uri:
        return seen
    raise DeployError(
        f"{_format_name(seen)}: {uri} was not promoted; {_describe_status(seen)}",
        code="ModelNotPromoted",
    )


def _format_name(seen: Object) -> str:
    return f"{seen['metadata']['namespace']}/{seen['metadata']['name']}"


def _describe_status(seen: Object | None) -> str:
    if seen is None:
        return "the ModelDeployment could not be read; check `kubectl get modeldeployments`"
    status = seen.get("status", {})
    return (
        f"phase {status.get('phase') or UNKNOWN_PHASE}, {status.get('message') or 'no message'}; "
        "run `sluice rollout get` or `kubectl describe` for details"
    )
