"""Build the Pod for a step from Kubeflow's compiled settings.

Invariant: the Pod has every setting in the compiled platform document, or the run is rejected.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from sluice_components.errors import ProjectError

from sluice_pipelines.to_kubeflow import USER

Plain = dict[str, Any]

CONTAINER: Final = "main"
PIPELINE_LABEL: Final = "sluice.dev/pipeline"
WORKSPACE_LABEL: Final = "sluice.dev/workspace"
STEP_LABEL: Final = "sluice.dev/step"
STEPS_WITH_TOKEN: Final = frozenset({"deploy", "notify", "predict"})
"""Steps whose Pods get a ServiceAccount token."""
_OUTPUTS: Final = "outputs"
_TRANSLATED: Final = frozenset(
    {
        "activeDeadlineSeconds",
        "configMapAsEnv",
        "emptyDirMounts",
        "imagePullSecret",
        "pvcMount",
        "secretAsEnv",
        "securityContext",
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunConfig:
    """The settings that all Pods of a run share."""

    pipeline: str
    namespace: str
    account: str
    workspace: str
    """A digest of the workspace location, which distinguishes runs of the same pipeline."""
    outputs: str
    """The folder in which steps read and write files, on this machine and in every Pod."""
    claim: str = ""
    """PersistentVolumeClaim with that folder; empty for the file system of the node."""

    @property
    def labels(self) -> dict[str, str]:
        """The labels that select the run's Pods."""
        return {
            "app.kubernetes.io/managed-by": "sluice",
            PIPELINE_LABEL: self.pipeline,
            WORKSPACE_LABEL: self.workspace,
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class StepAttempt:
    """One attempt at a step."""

    step: str
    name: str
    """The name of the Pod."""
    image: str
    command: Sequence[str]
    variables: Mapping[str, str] = field(default_factory=dict)
    resources: Mapping[str, str] = field(default_factory=dict)
    """As in the container of the compiled pipeline: `resourceCpuRequest` and so on."""
    platform: Mapping[str, Any] = field(default_factory=dict)
    """As in the compiled platform document."""


def build_pod(attempt: StepAttempt, config: RunConfig) -> Plain:
    """Return the Pod. It meets the `restricted` Pod Security level if outputs use a claim.

    Raises:
        ProjectError: The platform document has an unsupported setting.
    """
    _require_known_options(attempt)
    platform = attempt.platform
    spec: Plain = {
        "restartPolicy": "Never",
        "serviceAccountName": config.account,
        "automountServiceAccountToken": attempt.step in STEPS_WITH_TOKEN,
        "enableServiceLinks": False,
        "terminationGracePeriodSeconds": 5,
        "securityContext": _security_context(platform.get("securityContext", {})),
        "containers": [_container(attempt, config)],
        "volumes": [_outputs_volume(config), *_volumes(platform)],
    }
    if "activeDeadlineSeconds" in platform:
        spec["activeDeadlineSeconds"] = int(platform["activeDeadlineSeconds"])
    if "imagePullSecret" in platform:
        spec["imagePullSecrets"] = [
            {"name": _find_name(one, "secretName")} for one in platform["imagePullSecret"]
        ]
    labels = config.labels | {STEP_LABEL: attempt.step}
    metadata = {"name": attempt.name, "namespace": config.namespace, "labels": labels}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def _container(attempt: StepAttempt, config: RunConfig) -> Plain:
    return {
        "name": CONTAINER,
        "image": attempt.image,
        "command": [_escape(word) for word in attempt.command],
        "env": [*_literal_variables(attempt.variables), *_referenced_variables(attempt.platform)],
        "resources": _resources(attempt.resources),
        "volumeMounts": [
            {"name": _OUTPUTS, "mountPath": config.outputs},
            *_mounts(attempt.platform),
        ],
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
    }


def _escape(text: str) -> str:
    """Escape `$`, because the kubelet expands `$$` and `$(NAME)` in commands and variables."""
    return text.replace("$", "$$")


def _require_known_options(attempt: StepAttempt) -> None:
    unknown = sorted(set(attempt.platform) - _TRANSLATED)
    if unknown:
        raise ProjectError(
            f"{attempt.step}: the pipeline uses the Kubernetes setting {unknown[0]!r}, which the"
            " Pod runner does not support",
            hint="run it in Kubeflow, or remove the setting",
            code="UnsupportedPodSetting",
        )


def _security_context(asked: Mapping[str, Any]) -> Plain:
    restricted = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    if asked and "runAsUser" not in asked:  # the cluster assigns the IDs
        return restricted
    user = int(asked.get("runAsUser", USER))
    group = int(asked.get("runAsGroup", user))
    return restricted | {"runAsUser": user, "runAsGroup": group, "fsGroup": group}


def _literal_variables(variables: Mapping[str, str]) -> Iterator[Plain]:
    for name, value in variables.items():
        yield {"name": name, "value": _escape(value)}


def _referenced_variables(platform: Mapping[str, Any]) -> Iterator[Plain]:
    """Yield the environment variables that reference Secrets and ConfigMaps."""
    kinds = (
        ("secretAsEnv", "secretKeyRef", "secretName", "secretKey"),
        ("configMapAsEnv", "configMapKeyRef", "configMapName", "configMapKey"),
    )
    for asked, reference, name, key in kinds:
        for source in platform.get(asked, ()):
            for pair in source["keyToEnv"]:
                where = {
                    "name": _find_name(source, name),
                    "key": pair[key],
                    "optional": bool(source.get("optional", False)),
                }
                yield {"name": pair["envVar"], "valueFrom": {reference: where}}


def _resources(asked: Mapping[str, str]) -> Plain:
    places = {
        "requests": {"cpu": "resourceCpuRequest", "memory": "resourceMemoryRequest"},
        "limits": {"cpu": "resourceCpuLimit", "memory": "resourceMemoryLimit"},
    }
    return {
        place: {kind: asked[key] for kind, key in keys.items() if asked.get(key)}
        for place, keys in places.items()
    }


def _outputs_volume(config: RunConfig) -> Plain:
    if config.claim:
        return {"name": _OUTPUTS, "persistentVolumeClaim": {"claimName": config.claim}}
    return {"name": _OUTPUTS, "hostPath": {"path": config.outputs, "type": "Directory"}}


def _volumes(platform: Mapping[str, Any]) -> Iterator[Plain]:
    for one in platform.get("emptyDirMounts", ()):
        yield {"name": one["volumeName"], "emptyDir": {}}
    for number, one in enumerate(platform.get("pvcMount", ())):
        claim = _find_name(one, "constant", parameter="pvcNameParameter")
        yield {"name": f"claim-{number}", "persistentVolumeClaim": {"claimName": claim}}


def _mounts(platform: Mapping[str, Any]) -> Iterator[Plain]:
    for one in platform.get("emptyDirMounts", ()):
        yield {"name": one["volumeName"], "mountPath": one["mountPath"]}
    for number, one in enumerate(platform.get("pvcMount", ())):
        yield {"name": f"claim-{number}", "mountPath": one["mountPath"]}


def _find_name(source: Mapping[str, Any], key: str, parameter: str = "") -> str:
    """Return a name that was a constant when the pipeline was compiled."""
    named = source.get(key)
    if named:
        return str(named)
    held = source[parameter or f"{key}Parameter"]["runtimeValue"]
    return str(held["constant"])
