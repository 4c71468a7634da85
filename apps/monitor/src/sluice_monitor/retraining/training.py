"""Runs one check or one training of a project in the worker, directly or through Kubeflow.

Fingerprints are digests of all inputs of a training run, and are computed where the data is
readable.
"""

import errno
import fcntl
import logging
import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from rich.console import Console
from sluice_base.errors import CodedError
from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.erasures import load_training_erasures
from sluice_components.errors import (
    AcceptanceError,
    ComponentError,
    ProjectError,
    RegistrationError,
    RegistryUnavailableError,
    StoreUnavailableError,
)
from sluice_components.ingest.open_source import open_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.materialize.views import is_open_topic
from sluice_components.privacy.ledgers import list_ledgers
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.load import load_project
from sluice_components.project.own_code import find_own_code, get_section
from sluice_components.project.source import Source
from sluice_components.register.cause import read_row_counts, tag_refused_run, tag_version
from sluice_components.registry import connect, version_by_alias
from sluice_components.registry_address import TRACKING_URI, find_default_uri
from sluice_components.retry import PAUSES, retry
from sluice_components.reviews.ledger import digest_reviews
from sluice_core.api.trainingrun import Fingerprints, TrainingState
from sluice_pipelines.errors import (
    KubeflowAccessError,
    KubeflowUnavailableError,
    PipelineError,
    PipelineFailedError,
    RunFailedError,
)
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.progress import OnProgress, show_progress
from sluice_pipelines.settings import FILE, ClusterSettings, load_settings
from sluice_topics.address import Topic

from sluice_monitor.retraining.launcher import TRAINER, Report, Request

_OUTAGES: Final = (
    StoreUnavailableError,
    RegistryUnavailableError,
    KubeflowUnavailableError,
    KubeflowAccessError,
)
_OUTAGE_CODES: Final = frozenset(
    {"StoreUnavailable", "RegistryUnavailable", "DiskFull", "WorkspaceLocked", "RunNotTerminated"}
)
"""Error codes of outages. A step runs in another process, so its exception class is lost."""
_SQLITE_FULL: Final = "database or disk is full"
"""SQLite's error message, which registry errors quote."""
_NO_SPACE: Final = frozenset({errno.ENOSPC, errno.EDQUOT})
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingOptions:
    """The command-line options of the worker."""

    file: Path
    workspace: Path
    is_in_pod: bool = False
    """Whether the workspace is temporary, and cluster.yaml locates the data and the registry."""
    uses_kubeflow: bool = False
    runner: ModuleRunner | None = None


def carry_out(request: Request, options: TrainingOptions) -> Report:
    """Compute fingerprints, and train unless this is a check. Report known failures too."""
    inputs, report = (
        None,
        Report(state=TrainingState.SUCCEEDED, message="computed the fingerprints of the inputs"),
    )
    try:
        if not request.is_check:
            _wait_for_workspace(options.workspace)
        project, settings = _load_project(options.file, request.uri), _load_settings(options)
        with keep_snapshots():
            image = settings.image if options.uses_kubeflow else ""
            folder = options.file.parent
            ledgers = list_ledgers(folder, options.workspace) if project.has_subjects else ()
            inputs = take_fingerprints(project, settings.base or folder, image, ledgers)
            if not request.is_check:
                report = _Training(request, options, project, settings).run()
    except (ComponentError, PipelineError, OSError) as error:
        message = _format_error(error, options.workspace)
        return Report(state=_classify(error), message=message, fingerprints=inputs)
    return report.model_copy(update={"fingerprints": inputs})


def _format_error(error: Exception, workspace: Path) -> str:
    if isinstance(error, OSError) and error.errno in _NO_SPACE:
        return f"{error.filename or workspace}: the disk is full; free up disk space"
    return str(error)


def _classify(error: ComponentError | PipelineError | OSError) -> TrainingState:
    if isinstance(error, AcceptanceError):
        return TrainingState.REFUSED
    if isinstance(error, OSError):
        is_outage = error.errno in _NO_SPACE
    else:
        is_outage = (
            isinstance(error, _OUTAGES) or error.code in _OUTAGE_CODES or _SQLITE_FULL in str(error)
        )
    return TrainingState.INTERRUPTED if is_outage else TrainingState.FAILED


def _wait_for_workspace(root: Path) -> None:
    """Wait until a user's `sluice train` has released the workspace."""
    with suppress(FileNotFoundError), (root / "run.lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)


def _load_project(file: Path, uri: str) -> Project:
    """Load the project, and verify that it moves the alias that the deployment follows."""
    project = load_project(file)
    name, _, alias = uri.removeprefix("models:/").partition("@")
    if name != project.registered_name:
        raise ProjectError(
            f"{file}: registers the model {project.registered_name}, but the deployment follows"
            f" {uri}; use another project, or correct spec.model.uri",
            code="ModelNameMismatch",
        )
    if alias != project.registration.alias:
        raise ProjectError(
            f"{file}: moves the alias {project.registration.alias}, but the deployment follows"
            f" {uri}; use the same alias in both",
            code="AliasMismatch",
        )
    return project


def _load_settings(options: TrainingOptions) -> ClusterSettings:
    if not options.is_in_pod:
        return ClusterSettings()
    file = options.file.parent / FILE
    settings = load_settings(file, log.warning) if file.exists() else ClusterSettings()
    uri = settings.tracking_uri or find_default_uri()
    if not uri:
        raise ProjectError(
            f"no model registry is configured; set tracking_uri in {file}, or set {TRACKING_URI}"
            " in the CronJob",
            code="RegistryNotConfigured",
        )
    # the variable may contain credentials, which must not end up in an uploaded pipeline
    return settings if options.uses_kubeflow else settings.model_copy(update={"tracking_uri": uri})


@dataclass(frozen=True, slots=True)
class _Training:
    """One training run. It imports kfp lazily, because a check does not need it."""

    request: Request
    options: TrainingOptions
    project: Project
    settings: ClusterSettings

    def run(self) -> Report:
        """Train the model, and report the registered version and its row counts."""
        name, tags = self.project.registered_name, dict(self.request.tags)
        train = self._train_in_kubeflow if self.options.uses_kubeflow else self._train_here
        began = datetime.now(UTC)
        try:
            with show_progress(Console(stderr=True)) as on_progress:
                version = train(on_progress)
        except (PipelineFailedError, RunFailedError) as error:
            steps = error.steps if isinstance(error, RunFailedError) else (error.step,)
            # Kubeflow's API does not report why a step failed, but the registry records it
            if "register" in steps and (
                refusals := tag_refused_run(self._find_registry(), name, began, tags)
            ):
                raise AcceptanceError(
                    f"the model failed its acceptance checks: {refusals}", code="AcceptanceFailed"
                ) from error
            raise
        model = f"models:/{name}/{version}"
        if model != self.request.stable:
            tag_version(self._find_registry(), name, version, tags)
        rows = read_row_counts(self._find_registry(), name, version)
        message = f"registered {model}" + (f" ({rows})" if rows else "")
        report = Report(state=TrainingState.SUCCEEDED, message=message, model=model, rows=rows)
        return report.model_copy(update={"every_days": self._read_interval(model)})

    def _read_interval(self, model: str) -> int:
        from sluice_components.predict.job import ModelChoice  # noqa: PLC0415
        from sluice_components.predict.model import open_model  # noqa: PLC0415
        from sluice_package.history import read_history  # noqa: PLC0415

        if self.project.time is None:
            return 0
        with (
            suppress(CodedError),  # the version is registered, so the run has succeeded
            open_model(ModelChoice(uri=model), self._find_registry()) as (_, package),
        ):
            return history.choice.every_days if (history := read_history(package)) else 0
        return 0

    def _find_registry(self) -> str:
        from sluice_pipelines.workspace import Workspace  # noqa: PLC0415

        if self.options.is_in_pod:
            return self.settings.tracking_uri
        return Workspace(root=self.options.workspace.absolute()).tracking_uri

    def _train_here(self, on_progress: OnProgress) -> str:
        from sluice_pipelines import result_text  # noqa: PLC0415
        from sluice_pipelines.runner import run_local  # noqa: PLC0415

        try:
            result = run_local(
                self.project,
                base=self.options.file.parent,
                workspace=self.options.workspace,
                on_progress=on_progress,
                runner=self.options.runner,
                settings=self.settings,
                trainer=TRAINER,
                pauses=() if self.options.is_in_pod else PAUSES,  # in a Pod, steps retry requests
            )
        except PipelineFailedError as error:
            if self.options.is_in_pod:  # the file is deleted with the Pod
                log.warning("%s", Path(error.log).read_text(encoding="utf-8", errors="replace"))
            raise
        for warning in result_text.list_warnings(result, self.project):
            log.warning("warning: %s", warning)
        reviewed = result_text.read_reviewed(result)
        log.warning("%s", result_text.format_rows(result, self.project, reviewed))
        if result.champion:
            log.warning("champion: %s", result.champion.describe())
        if result.serving:
            log.warning("%s", result_text.format_serving(result.serving))
        return result.version

    def _train_in_kubeflow(self, on_progress: OnProgress) -> str:
        from sluice_monitor.retraining.kubeflow import train_in_kubeflow  # noqa: PLC0415

        train_in_kubeflow(self.project, self.settings, self.request, on_progress)
        client = retry(lambda: connect(self._find_registry()), RegistryUnavailableError)
        project = self.project
        found = version_by_alias(client, project.registered_name, project.registration.alias)
        if found is None:
            raise RegistrationError(
                f"the run has ended, but the registry has no {self.request.uri}; configure the"
                " CronJob with the same registry as the pipeline steps",
                code="ModelVersionNotFound",
            )
        return found.version


def take_fingerprints(
    project: Project, base: Path | str, image: str = "", ledgers: Sequence[str] = ()
) -> Fingerprints:
    """Return the current fingerprints of a project. Call this inside `keep_snapshots`.

    Args:
        project: The project to train.
        base: The directory against which relative sources are resolved.
        image: The image of the pipeline steps, if it differs from that of this process.
        ledgers: The local ledgers whose erasure lists apply in addition to the default one.

    Raises:
        SourceError: A source or an erasure list cannot be read.
    """
    data = [[file.digest() for file in open_files(base, source)] for source in project.sources]
    ends = {}
    for place, source in enumerate(project.sources):
        if is_open_topic(source):  # retention also changes its digest, but adds nothing to learn
            topic_id, ends[place] = _describe_topic(source)
            data[place] = [topic_id]
    if project.review_source is not None:
        data.append([digest_reviews(base, project.review_source)])
    if project.has_subjects and (erasures := load_training_erasures(base, ledgers)):
        data.append([erasures.version])
    parameters = as_parameter(project)
    function = parameters["features"].pop("function", None)
    digests = []
    for path, _ in find_own_code(project):
        section = get_section(parameters, path)
        del section["files"]
        digests.append(section.pop("digest"))
    return Fingerprints(
        data=digest_json(data),
        code=digest_json([function, source_digest(), *digests]),
        packages=digest_json([environment()["digest"], image]),
        parameters=digest_json(parameters),
        # The events of a view are often far more numerous than the rows of the main source.
        records=ends.get(0, sum(ends.values())) if ends else None,
    )


def _describe_topic(source: Source) -> tuple[str, int]:
    """Return a topic's id and the sum of its end offsets, without reading records."""
    from sluice_components.ingest.kinds.kafka import convert_topic_errors  # noqa: PLC0415
    from sluice_topics.cluster import Cluster  # noqa: PLC0415 - both import the Kafka client

    topic = Topic.parse(source.path)
    with convert_topic_errors():
        state = Cluster(topic.brokers, os.environ).describe(topic.name)
    return state.id, sum(end for _, end in state.offsets.values())
