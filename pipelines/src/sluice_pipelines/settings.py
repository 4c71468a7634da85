"""How a pipeline runs in a cluster: the file `cluster.yaml` beside the project, as a value.

What is trained is the project's business; this says with which image, rights, secrets and
resources, and where data and registry are.
"""

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final

import yaml
from pydantic import AfterValidator, Field, ValidationError, field_validator, model_validator
from sluice_components.credentials import find_passwords, has_password, strip_login
from sluice_components.errors import InvalidValueError, ProjectError
from sluice_components.image import IMAGE, require_fixed_image
from sluice_components.project.field_types import Duration, Section
from sluice_components.project.problem import Problem
from sluice_components.rbac import SERVICE_ACCOUNT
from sluice_package.yaml_loader import load_yaml_documents

FILE: Final = "cluster.yaml"
Cpu = Annotated[str, Field(pattern=r"^[0-9]+(\.[0-9]+)?m?$", examples=["500m", "2"])]
Memory = Annotated[str, Field(pattern=r"^[0-9]+(\.[0-9]+)?(E|Ei|P|Pi|T|Ti|G|Gi|M|Mi|K|Ki)?$")]
Name = Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", max_length=253)]
MountPath = Annotated[str, Field(pattern=r"^/.+")]
MOST_PARALLEL: Final = 8
"""Steps of a search that run side by side: the next ones have so many inputs for what they find."""
_TRIALS: Final = re.compile(r"run-trials(-\d+)?")
"""Tasks that run trials for `tune`."""
_STORE_KEYS: Final = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_ADDRESSES: Final = {
    "base": _STORE_KEYS,
    "tracking_uri": "MLFLOW_TRACKING_USERNAME and MLFLOW_TRACKING_PASSWORD",
    "artifacts": _STORE_KEYS,
}
"""Addresses that a compiled pipeline holds, and the keys of the Secret with the login to each."""


class StepSettings(Section):
    """What one step may use, and how often it is tried."""

    cpu: Cpu = "250m"
    """Processor that is set aside."""
    cpu_limit: Cpu = "2"
    """Processor that it gets at most."""
    memory: Memory = "512Mi"
    """Memory that is set aside."""
    memory_limit: Memory = "4Gi"
    """Memory at which it is killed."""
    retries: int = Field(default=1, ge=0, le=10)
    """Further attempts after the first."""
    backoff: Duration = Field(default="30s", validate_default=True)
    """Pause before the second attempt, doubled before each further one."""
    timeout: Duration = Field(default="1h", validate_default=True)
    """After this time an attempt is stopped."""
    parallel: int = Field(default=4, ge=1, le=MOST_PARALLEL)
    """Of `tune` alone: steps among which the trials of a search are divided, at most."""


class Notification(Section):
    """Who is told how a run ended."""

    event: bool = True
    """Record a Kubernetes Event in the namespace of the run."""
    webhook: bool = True
    """Post to the address in `SLUICE_WEBHOOK_URL` of the Secret, if it has one."""


class Deployment(Section):
    """A ModelDeployment that is applied when the model is registered."""

    manifest: str = Field(min_length=1)
    """Its file, relative to this one; `spec.model.uri` and `digest` are filled in."""
    wait: Duration = Field(default="0s", validate_default=True)
    """Time in which its rollout has to end with the model in charge; `0s` does not wait."""


class ClusterSettings(Section):
    """Everything that a cluster has to know beside the project."""

    image: Annotated[str, AfterValidator(require_fixed_image)] = IMAGE
    """Image of all steps, with a fixed tag or a digest."""
    host: str = ""
    """Address of the Kubeflow Pipelines API; left out, it is reached through the kubeconfig."""
    pages: str = ""
    """Address of Kubeflow's pages, where it is another than that of the API."""
    namespace: Name = "kubeflow"
    """Where runs execute."""
    service_account: Name = SERVICE_ACCOUNT
    """Account of the steps' Pods."""
    base: str = ""
    """Where relative sources lie, for example `s3://bucket/folder`."""
    tracking_uri: str = ""
    """MLflow; left out, `MLFLOW_TRACKING_URI` of the ConfigMap says where it is."""
    artifacts: str = ""
    """Where a new experiment keeps its files; left out, MLflow decides."""
    secret: Name = "sluice-pipeline"  # noqa: S105 - the name of an object
    """Secret with credentials, keyed by the variables that steps read; absent keys are no error."""
    config_map: Name = "sluice-pipeline"
    """ConfigMap with addresses, keyed alike."""
    ledger_secret: Name = "sluice-ledger"  # noqa: S105 - the name of an object
    """Secret of the ledger: `serving-token` for batches, `training-token` for reviews."""
    claims: dict[MountPath, Name] = Field(default_factory=dict)
    """PersistentVolumeClaims by the path at which every step finds them."""
    outputs_claim: str = ""
    """For `sluice train --pods`: claim that is mounted at `outputs` of that command's workspace."""
    pull_secrets: tuple[Name, ...] = ()
    """Secrets with logins to the registry of the image."""
    notify: Notification | None = Notification()
    """Who is told at the end; `null` tells nobody."""
    deploy: Deployment | None = None
    """What is deployed after registration; nothing if left out."""
    steps: dict[str, StepSettings] = Field(default_factory=dict)
    """Resources and patience by step; steps that are left out have the defaults."""

    @model_validator(mode="after")
    def _known_steps(self) -> "ClusterSettings":
        unknown = sorted(set(self.steps) - set(STEPS))
        if unknown:
            raise InvalidValueError(
                f"steps: {unknown[0]!r} is none of {', '.join(STEPS)}", code="UnknownStep"
            )
        for name, step in self.steps.items():
            if name != "tune" and "parallel" in step.model_fields_set:
                raise InvalidValueError(
                    f"steps.{name}.parallel: only `tune` is divided; take it out",
                    code="UnsupportedParallelism",
                )
        return self

    @field_validator(*_ADDRESSES)
    @classmethod
    def _without_login(cls, value: str) -> str:
        """Everybody who sees the pipeline could read it; steps have theirs from the Secret."""
        return strip_login(value)

    def step(self, name: str) -> StepSettings:
        """What holds for a step: what the file says, else its default.

        A key that is left out has the default of any step, as in the first release; only `tune`
        keeps its own, for more trials at a time are no reason to stop after an hour. Without
        settings of its own, `refit` uses those of `train`, because it fits the same model.
        """
        given, default = self.steps.get(name), STEPS[name]
        if given is None and name == "refit":
            return self.step("train")
        if given is None or name != "tune":
            return given or default
        stated = {key: getattr(given, key) for key in given.model_fields_set}
        return default.model_copy(update=stated)


def _small_step(**others: Any) -> StepSettings:
    """A step that asks others, and computes little."""
    lean: dict[str, Any] = {"cpu": "100m", "cpu_limit": "1", "memory": "256Mi"}
    patient = {"memory_limit": "1Gi", "retries": 3, "timeout": "10m"}
    return StepSettings(**lean | patient | others)


STEPS: Final = {
    "fingerprint": _small_step(timeout="30m"),
    "ingest": StepSettings(memory="1Gi", retries=3),
    "validate": StepSettings(memory="1Gi"),
    "split": StepSettings(memory="1Gi"),
    "fingerprint-reviews": _small_step(),
    "add-reviews": StepSettings(memory="1Gi", retries=3),
    "train": StepSettings.model_validate(
        {"cpu": "1", "cpu_limit": "4", "memory": "2Gi", "memory_limit": "8Gi", "timeout": "6h"}
    ),
    "tune": StepSettings.model_validate(
        {"cpu": "1", "cpu_limit": "4", "memory": "2Gi", "memory_limit": "8Gi", "timeout": "12h"}
    ),
    "champion": _small_step(),
    "evaluate": StepSettings(cpu="500m", memory="2Gi", memory_limit="8Gi"),
    "refit": StepSettings.model_validate(
        {"cpu": "1", "cpu_limit": "4", "memory": "2Gi", "memory_limit": "8Gi", "timeout": "6h"}
    ),
    "package": StepSettings(),
    "serving-test": StepSettings(cpu="1", memory="1Gi"),
    "register": _small_step(memory="512Mi"),
    "deploy": _small_step(retries=1, timeout="6h"),
    "predict": StepSettings.model_validate({"cpu": "1", "memory": "1Gi", "timeout": "12h"}),
    "notify": _small_step(retries=2, timeout="5m"),
}
"""Every step with its defaults. Those that only compute are tried twice, for the sake of nodes that
die; those that ask a server are tried four times."""


def find_step_of_task(task: str) -> str:
    """The step whose settings hold for a task."""
    return "tune" if _TRIALS.fullmatch(task) else task


def load_settings(path: Path, note: Callable[[str], None] = lambda _: None) -> ClusterSettings:
    """Read `cluster.yaml`; what is left out of it is noted.

    Raises:
        ProjectError: It cannot be read, or a key is wrong; one line for each.
    """
    values = _read_yaml(path) or {}
    settings = parse_settings(values, path.name)
    for key, names in _ADDRESSES.items():
        if has_password(values.get(key, "")):
            note(
                f"{path.name}: {key}: its login is left out of the pipeline, which others see; "
                f"steps log in with {names} of the Secret {settings.secret}"
            )
    return settings


def parse_settings(values: Any, where: str) -> ClusterSettings:
    """The settings of plain values that came from `where`.

    Raises:
        ProjectError: A key is wrong; one line for each.
    """
    try:
        return ClusterSettings.model_validate(values)
    except ValidationError as wrong:
        problems = [_to_problem(error) for error in wrong.errors(include_url=False)]
        lines = (_format_problem(where, problem) for problem in problems)
        raise ProjectError(
            "\n".join(lines), code="InvalidClusterSettings", problems=problems
        ) from wrong


def read_manifest(settings: ClusterSettings, folder: Path) -> dict[str, Any]:
    """The ModelDeployment that the settings name; empty if they name none.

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
            f"{path}: holds no ModelDeployment with a name; write one", code="InvalidManifest"
        )
    for place in find_passwords(found):
        raise ProjectError(
            f"{path}: {place}: holds a login, which everybody who sees the pipeline could read; "
            "keep it in a Secret",
            code="InlineCredentials",
        )
    return {key: found[key] for key in ("metadata", "spec") if key in found} | {
        "spec": found.get("spec") or {}
    }


def _read_yaml(path: Path) -> Any:
    """The one document of a YAML file; None for an empty one."""
    try:
        documents = load_yaml_documents(path.read_text(encoding="utf-8"))
    except OSError as absent:
        raise ProjectError(
            f"{path}: cannot be read: {absent.strerror}", code="UnreadableFile"
        ) from absent
    except UnicodeDecodeError as wrong:
        raise ProjectError(
            f"{path}: not UTF-8 text; save it as UTF-8", code="InvalidEncoding"
        ) from wrong
    except yaml.YAMLError as wrong:
        raise ProjectError(
            f"{path}: not YAML: {' '.join(str(wrong).split())}", code="InvalidYaml"
        ) from wrong
    if len(documents) > 1:
        raise ProjectError(
            f"{path}: holds {len(documents)} documents; keep one", code="MultipleDocuments"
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
