"""The settings in `cluster.yaml`, which control how a pipeline runs in a cluster.

The project defines what is trained. These settings define the image, permissions, secrets and
resources, and the locations of the data and the registry.
"""

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final

import yaml
from pydantic import AfterValidator, Field, ValidationError, field_validator, model_validator
from sluice_base.errors import InvalidValueError
from sluice_components.credentials import find_passwords, has_password, strip_login
from sluice_components.errors import Problem, ProjectError
from sluice_components.image import IMAGE, require_fixed_image
from sluice_components.project.field_types import Duration, Section
from sluice_components.rbac import SERVICE_ACCOUNT
from sluice_core.yaml_loader import load_yaml_documents

FILE: Final = "cluster.yaml"
Cpu = Annotated[str, Field(pattern=r"^[0-9]+(\.[0-9]+)?m?$", examples=["500m", "2"])]
Memory = Annotated[str, Field(pattern=r"^[0-9]+(\.[0-9]+)?(E|Ei|P|Pi|T|Ti|G|Gi|M|Mi|K|Ki)?$")]
Name = Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", max_length=253)]
MountPath = Annotated[str, Field(pattern=r"^/.+")]
MOST_PARALLEL: Final = 8
"""The maximum number of parallel search steps. Later steps have this many inputs for results."""
_TRIALS: Final = re.compile(r"run-trials(-\d+)?")
"""Tasks that run trials for `tune`."""
_STORE_KEYS: Final = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_ADDRESSES: Final = {
    "base": _STORE_KEYS,
    "tracking_uri": "MLFLOW_TRACKING_USERNAME and MLFLOW_TRACKING_PASSWORD",
    "artifacts": _STORE_KEYS,
}
"""The addresses stored in a compiled pipeline, each with the Secret keys of its credentials."""


class StepSettings(Section):
    """The resources, timeout and retries of one step."""

    cpu: Cpu = "250m"
    """CPU request."""
    cpu_limit: Cpu = "2"
    """CPU limit."""
    memory: Memory = "512Mi"
    """Memory request."""
    memory_limit: Memory = "4Gi"
    """Memory limit. The step is killed if it exceeds this."""
    retries: int = Field(default=1, ge=0, le=10)
    """Number of retries after the first attempt."""
    backoff: Duration = Field(default="30s", validate_default=True)
    """Delay before the first retry. It doubles for each further retry."""
    timeout: Duration = Field(default="1h", validate_default=True)
    """Time limit for each attempt."""
    parallel: int = Field(default=4, ge=1, le=MOST_PARALLEL)
    """For `tune` only: the maximum number of parallel steps that share a search's trials."""
    image: Annotated[str, AfterValidator(require_fixed_image)] | None = None
    """Image of this step, if it needs other libraries. Build it from Sluice's image."""


class Notification(Section):
    """Notifications to send when a run ends."""

    event: bool = True
    """Record a Kubernetes Event in the namespace of the run."""
    webhook: bool = True
    """Post to the URL in the Secret's `SLUICE_WEBHOOK_URL` key, if it is set."""


class Deployment(Section):
    """A ModelDeployment that is applied when the model is registered."""

    manifest: str = Field(min_length=1)
    """Path of the manifest, relative to this file. `spec.model.uri` and `digest` are filled in."""
    wait: Duration = Field(default="0s", validate_default=True)
    """How long to wait for the rollout to promote the model. `0s` does not wait."""


class ClusterSettings(Section):
    """The settings that a pipeline needs to run in a cluster, in addition to the project."""

    image: Annotated[str, AfterValidator(require_fixed_image)] = IMAGE
    """Image of all steps, with a fixed tag or a digest."""
    host: str = ""
    """Address of the Kubeflow Pipelines API. If omitted, it is reached through the kubeconfig."""
    pages: str = ""
    """Address of the Kubeflow UI, if it differs from that of the API."""
    namespace: Name = "kubeflow"
    """Namespace in which runs execute."""
    service_account: Name = SERVICE_ACCOUNT
    """ServiceAccount of the steps' Pods."""
    base: str = ""
    """Base location for relative source paths, for example `s3://bucket/folder`."""
    tracking_uri: str = ""
    """MLflow server for both runs and versions. Defaults to the addresses in the ConfigMap."""
    artifacts: str = ""
    """Artifact location for a new experiment. If omitted, MLflow chooses it."""
    secret: Name = "sluice-pipeline"  # noqa: S105 - the name of an object
    """Secret with credentials, keyed by environment variable name. Missing keys are allowed."""
    config_map: Name = "sluice-pipeline"
    """ConfigMap with addresses, keyed by environment variable name."""
    ledger_secret: Name = "sluice-ledger"  # noqa: S105 - the name of an object
    """Secret of the ledger: `serving-token` for batches, `training-token` for reviews."""
    feature_store_secret: Name = "sluice-valkey"  # noqa: S105 - the name of an object
    """Secret whose key `url` has the online store that `fill` writes to before a deployment."""
    signing_secret: Name = "sluice-signing"  # noqa: S105 - the name of an object
    """Secret whose key `key` has the private key with which `register` signs, if it exists."""
    claims: dict[MountPath, Name] = Field(default_factory=dict)
    """PersistentVolumeClaims to mount in every step, keyed by mount path."""
    outputs_claim: str = ""
    """For `sluice train --pods`: claim that is mounted at `outputs` of that command's workspace."""
    pull_secrets: tuple[Name, ...] = ()
    """Image pull secrets for the registry of the image."""
    omit_user_ids: bool = False
    """Let the cluster assign the user and group IDs of the Pods, as OpenShift does."""
    notify: Notification | None = Notification()
    """Notifications to send when a run ends. `null` disables them."""
    deploy: Deployment | None = None
    """What to deploy after registration. If omitted, nothing is deployed."""
    steps: dict[str, StepSettings] = Field(default_factory=dict)
    """Resources, timeouts and retries by step. Omitted steps use their defaults.

    Your own steps and checks have names such as `step-drop-returns` and `check-margin`.
    """

    @model_validator(mode="after")
    def _known_steps(self) -> "ClusterSettings":
        unknown = sorted(name for name in self.steps if name not in STEPS and not is_own_task(name))
        if unknown:
            raise InvalidValueError(
                f"steps: {unknown[0]!r} is not one of {', '.join(STEPS)}", code="UnknownStep"
            )
        for name, step in self.steps.items():
            if name != "tune" and "parallel" in step.model_fields_set:
                raise InvalidValueError(
                    f"steps.{name}.parallel: only `tune` supports this setting; remove it",
                    code="UnsupportedParallelism",
                )
        return self

    @field_validator(*_ADDRESSES)
    @classmethod
    def _without_login(cls, value: str) -> str:
        """Strip credentials, which any pipeline viewer could read. Steps use the Secret."""
        return strip_login(value)

    def step(self, name: str) -> StepSettings:
        """Return a step's settings from the file, or its defaults.

        An omitted key gets the generic default, as in the first release. Only `tune` keeps its own
        defaults, so that raising `parallel` does not cut its timeout to an hour. Without settings
        of its own, `refit` uses those of `train`, because it fits the same model, and
        `predict-holdout` uses those of `evaluate`.
        """
        given, default = self.steps.get(name), STEPS["validate" if is_own_task(name) else name]
        if given is None and (like := {"refit": "train", "predict-holdout": "evaluate"}.get(name)):
            return self.step(like)
        if given is None or name != "tune":
            return given or default
        stated = {key: getattr(given, key) for key in given.model_fields_set}
        return default.model_copy(update=stated)


def _small_step(**others: Any) -> StepSettings:
    """Return the settings for a step that mostly calls other services."""
    lean: dict[str, Any] = {"cpu": "100m", "cpu_limit": "1", "memory": "256Mi"}
    patient = {"memory_limit": "1Gi", "retries": 3, "timeout": "10m"}
    return StepSettings(**lean | patient | others)


STEPS: Final = {
    "fingerprint": _small_step(timeout="30m"),
    "ingest": StepSettings(memory="1Gi", retries=3),
    "validate": StepSettings(memory="1Gi"),
    "split": StepSettings(memory="1Gi"),
    "fingerprint-reviews": _small_step(),
    "fingerprint-privacy": _small_step(),
    "index-subjects": _small_step(),
    "add-reviews": StepSettings(memory="1Gi", retries=3),
    "train": StepSettings.model_validate(
        {"cpu": "1", "cpu_limit": "4", "memory": "2Gi", "memory_limit": "8Gi", "timeout": "6h"}
    ),
    "tune": StepSettings.model_validate(
        {"cpu": "1", "cpu_limit": "4", "memory": "2Gi", "memory_limit": "8Gi", "timeout": "12h"}
    ),
    "champion": _small_step(),
    "evaluate": StepSettings.model_validate(
        {"cpu": "500m", "memory": "2Gi", "memory_limit": "8Gi", "timeout": "6h"}
    ),
    "predict-holdout": StepSettings.model_validate(
        {"cpu": "500m", "memory": "2Gi", "memory_limit": "8Gi", "timeout": "6h"}
    ),
    "refit": StepSettings.model_validate(
        {"cpu": "1", "cpu_limit": "4", "memory": "2Gi", "memory_limit": "8Gi", "timeout": "6h"}
    ),
    "package": StepSettings(),
    "serving-test": StepSettings(cpu="1", memory="1Gi"),
    "register": _small_step(memory="512Mi"),
    "fill": StepSettings(memory="1Gi", retries=3),
    "deploy": _small_step(retries=1, timeout="6h"),
    "predict": StepSettings.model_validate({"cpu": "1", "memory": "1Gi", "timeout": "12h"}),
    "notify": _small_step(retries=2, timeout="5m"),
}
"""The defaults of every step. Steps that only compute get two attempts, to survive node failures.
Steps that call a server get four."""


def is_own_task(task: str) -> bool:
    """Return whether a task runs one of the project's own steps or checks."""
    return task.startswith(("step-", "check-"))


def find_step_of_task(task: str) -> str:
    """Return the step whose settings apply to a task."""
    return "tune" if _TRIALS.fullmatch(task) else task


def load_settings(path: Path, note: Callable[[str], None] = lambda _: None) -> ClusterSettings:
    """Read `cluster.yaml`, and call `note` for each address whose credentials are stripped.

    Raises:
        ProjectError: The file is unreadable or invalid. The message has one line per problem.
    """
    values = _read_yaml(path) or {}
    settings = parse_settings(values, path.name)
    for key, names in _ADDRESSES.items():
        if has_password(values.get(key, "")):
            note(
                f"{path.name}: {key}: the credentials are omitted from the pipeline, because other"
                f" users can read it; steps authenticate with {names} from the Secret"
                f" {settings.secret}"
            )
    return settings


def parse_settings(values: Any, where: str) -> ClusterSettings:
    """Validate plain values as settings. `where` names their origin in error messages.

    Raises:
        ProjectError: A key is invalid. The message has one line per problem.
    """
    try:
        return ClusterSettings.model_validate(values)
    except ValidationError as error:
        problems = [_to_problem(detail) for detail in error.errors(include_url=False)]
        lines = (_format_problem(where, problem) for problem in problems)
        raise ProjectError(
            "\n".join(lines), code="InvalidClusterSettings", problems=problems
        ) from error


def read_manifest(settings: ClusterSettings, folder: Path) -> dict[str, Any]:
    """Return the ModelDeployment that the settings name, or an empty dict if there is none.

    Raises:
        ProjectError: The file cannot be read, or holds something else.
    """
    if settings.deploy is None:
        return {}
    path = folder / settings.deploy.manifest
    manifest = _read_yaml(path)
    found = manifest if isinstance(manifest, dict) else {}
    if found.get("kind") != "ModelDeployment" or "name" not in found.get("metadata", {}):
        raise ProjectError(
            f"{path}: expected a ModelDeployment with metadata.name", code="InvalidManifest"
        )
    for place in find_passwords(found):
        raise ProjectError(
            f"{path}: {place}: contains credentials, which anyone with access to the pipeline"
            " could read",
            hint="move them to a Secret",
            code="InlineCredentials",
        )
    return {key: found[key] for key in ("metadata", "spec") if key in found} | {
        "spec": found.get("spec") or {}
    }


def _read_yaml(path: Path) -> Any:
    """Return the single document of a YAML file, or None if the file is empty."""
    try:
        documents = load_yaml_documents(path.read_text(encoding="utf-8"))
    except OSError as error:
        raise ProjectError(
            f"{path}: cannot read the file: {error.strerror}", code="UnreadableFile"
        ) from error
    except UnicodeDecodeError as error:
        raise ProjectError(
            f"{path}: not UTF-8 text", hint="save it as UTF-8", code="InvalidEncoding"
        ) from error
    except yaml.YAMLError as error:
        raise ProjectError(
            f"{path}: invalid YAML: {' '.join(str(error).split())}", code="InvalidYaml"
        ) from error
    if len(documents) > 1:
        raise ProjectError(
            f"{path}: contains {len(documents)} YAML documents",
            hint="keep only one",
            code="MultipleDocuments",
        )
    return documents[0] if documents else None


def _to_problem(error: Any) -> Problem:
    problem = partial(Problem, path=error["loc"], message=error["msg"])
    cause = error.get("ctx", {}).get("error")
    if isinstance(cause, InvalidValueError):
        return problem(code=cause.code)
    if error["type"] == "missing":
        return problem(code="MissingField")
    if error["type"] == "extra_forbidden":
        return problem(code="UnknownField")
    if error["type"].startswith(("greater_than", "less_than")):
        return problem(code="OutOfRange")
    return problem(code="InvalidValue")


def _format_problem(where: str, problem: Problem) -> str:
    place = ".".join(str(step) for step in problem.path)
    return f"{where}: {place or 'file'}: {problem.message}"
