"""Trains in a cluster, either as plain Pods or as a Kubeflow run."""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from sluice_components.cluster import connect
from sluice_components.errors import ProjectError
from sluice_components.ingest.source_file import find_files, join_address, upload_file
from sluice_components.project.config import Project
from sluice_components.project.load import load_project
from sluice_core.user import find_user
from sluice_kube.client import KubernetesClient
from sluice_pipelines.errors import KubeflowAccessError, KubeflowUnavailableError
from sluice_pipelines.git import find_commit
from sluice_pipelines.kubeflow.client import Kubeflow, Schedule
from sluice_pipelines.kubeflow.cron import ZONE, find_next_time, to_kubeflow_cron
from sluice_pipelines.kubeflow.run_status import PollSettings, RunStatus, wait_for_run
from sluice_pipelines.manifest import compile_pipeline
from sluice_pipelines.pod.run import PodRun, require_remote_sources, run_pods
from sluice_pipelines.settings import (
    FILE,
    ClusterSettings,
    load_settings,
    parse_settings,
    read_manifest,
)
from sluice_pipelines.train import ClusterTarget

from sluice.services.installation.cluster.sources import reject_local_tables
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target
from sluice.services.messages.notices import inform, show_steps
from sluice.services.training.summary import summarize

Plain = dict[str, Any]
NO_TARGET = Target()


@dataclass(frozen=True, slots=True, kw_only=True)
class PipelineOptions:
    """The project file, and command-line overrides for its cluster.yaml."""

    file: Path
    """The project file."""
    settings: Path | None
    """The cluster.yaml. If None, the one next to the project file is used, if it exists."""
    project: Project | None = None
    """The project, if it is not in `file`. Its paths are still relative to that folder."""
    host: str = ""
    image: str = ""
    target: Target = NO_TARGET
    """The installation, if the command has one. Its namespace overrides that of cluster.yaml."""
    defaults: Mapping[str, Any] = field(default_factory=dict)
    """The installation's settings, which cluster.yaml overrides."""
    trainer: str = ""
    """The user's name in the cluster, for the audit log."""
    notes: set[str] = field(default_factory=set, compare=False)
    """What has been printed about cluster.yaml. Copies of the options share this set."""

    def load_project(self) -> Project:
        """Return the project.

        Raises:
            ProjectError: The file is invalid.
        """
        return self.project or load_project(self.file)

    def load_cluster(self) -> ClusterTarget:
        """Load the cluster settings and apply the command-line overrides.

        Raises:
            ProjectError: A file is invalid.
        """
        beside = self.file.parent / FILE
        path = self.settings or (beside if beside.exists() else None)
        settings = load_settings(path, self._note_once) if path else ClusterSettings()
        changes = {"host": self.host, "image": self.image, "namespace": self.target.namespace}
        given = {key: value for key, value in changes.items() if value}
        # Validate again, because an image from the command line must also have a fixed tag.
        stated = settings.model_dump(exclude_unset=True)
        if steps := self.defaults.get("steps"):
            stated["steps"] = steps | stated.get("steps", {})
        whole = parse_settings({**self.defaults, **stated, **given}, "the command line")
        return ClusterTarget(
            settings=whole, manifest=read_manifest(whole, path.parent if path else Path())
        )

    def _note_once(self, text: str) -> None:
        if text not in self.notes:
            self.notes.add(text)
            inform(text)


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteMode:
    """How to train in a cluster."""

    pods: bool = False
    """Whether to train in one Pod per step, without Kubeflow."""
    job: bool = False
    """Whether to train in a single Job, even if Kubeflow is installed."""
    kubeflow: bool = False
    """Whether Kubeflow is required."""
    run: str = ""
    """The Kubeflow run or Job to follow, or empty to start a new one."""
    key: str = ""
    """The digest of an idempotency key. A run or Job that has it is followed, unless it failed."""
    wait: bool = True
    workspace: Path = DEFAULT_WORKSPACE


def train_remote(options: PipelineOptions, mode: RemoteMode) -> Plain:
    """Train in a cluster in the given mode, and return a JSON-compatible result."""
    if mode.pods:
        return train_in_pods(options, mode.workspace, connect(options.target.kubeconfig))
    if mode.run:
        return resume_run(options, mode.run, wait=mode.wait)
    return train_in_kubeflow(options, wait=mode.wait)


def train_in_pods(options: PipelineOptions, workspace: Path, api: KubernetesClient) -> Plain:
    """Train with one Pod per step, and return a JSON-compatible result."""
    project, cluster = options.load_project(), options.load_cluster()
    run = PodRun(
        cluster=cluster,
        api=api,
        workspace=workspace,
        claim=cluster.settings.outputs_claim,
        trainer=options.trainer or find_user(unknown=""),
    )
    with show_steps() as on_progress:
        result = run_pods(project, run, folder=options.file.parent, on_progress=on_progress)
    summary = summarize(result, project)
    inform(summary.text)
    return summary.data


def train_in_kubeflow(options: PipelineOptions, *, wait: bool, key: str = "") -> Plain:
    """Start a Kubeflow training run, optionally wait for it, and return its URL and state."""
    project, cluster = options.load_project(), options.load_cluster()
    require_remote_sources(project, cluster.settings.base)
    given = {
        "commit": find_commit(options.file.parent),
        "trainer": options.trainer or find_user(unknown=""),
    }
    text = compile_pipeline(project, cluster)
    parameters = {name: value for name, value in given.items() if value}
    return start_run(
        cluster.settings,
        name_pipeline(project),
        text,
        parameters,
        wait=wait,
        target=options.target,
        key=key,
    )


def start_run(
    settings: ClusterSettings,
    name: str,
    text: str,
    parameters: dict[str, str],
    *,
    wait: bool,
    target: Target = NO_TARGET,
    key: str = "",
) -> Plain:
    """Upload and start a compiled pipeline, optionally wait, and return the run's URL and state."""
    kubeflow = _connect(settings)
    for earlier in kubeflow.list_runs(name) if key else ():
        if earlier.name.endswith(key) and earlier.state not in {"FAILED", "CANCELING", "CANCELED"}:
            inform(f"following run {earlier.id}, which an earlier try started")
            return _follow_run(kubeflow, earlier.id, target, wait=wait)
    uploaded, account = kubeflow.upload(name, text), settings.service_account
    title = f"{name}-{key}" if key else ""
    run = kubeflow.start(uploaded, parameters, experiment=name, account=account, name=title)
    inform(f"{uploaded.name}: run {run}")
    return _follow_run(kubeflow, run, target, wait=wait)


def resume_run(options: PipelineOptions, run: str, *, wait: bool) -> Plain:
    """Return the URL and state of an existing run, optionally after waiting for it."""
    kubeflow = _connect(options.load_cluster().settings)
    return _follow_run(kubeflow, run, options.target, wait=wait)


def upload_sources(options: PipelineOptions) -> list[str]:
    """Upload the project's local sources to where the steps read them, and return their URIs."""
    project, base = options.load_project(), options.load_cluster().settings.base
    if not base.startswith("s3://"):
        raise ProjectError(
            "cluster.yaml: base: uploading requires an S3 location",
            hint="set it to s3://bucket/folder",
            code="InvalidStorageBase",
        )
    folder = options.file.parent
    reject_local_tables(project, folder)
    copied = []
    for path in (source.path for source in project.sources if source.is_local):
        for file in find_files(join_address(folder, path)):
            there = join_address(base, os.path.relpath(file.name, folder))
            upload_file(file, there)
            copied.append(there)
    return copied


def parse_times(cron: str) -> str:
    """Convert a cron expression to Kubeflow's format.

    Raises:
        ProjectError: The expression is invalid or never fires.
    """
    times = to_kubeflow_cron(cron)
    if find_next_time(times, datetime.now(UTC)) is None:
        raise ProjectError(
            f"{cron!r}: this date never occurs",
            hint="check the day and month fields",
            code="InvalidSchedule",
        )
    return times


def schedule_runs(settings: ClusterSettings, name: str, text: str, times: str) -> Plain:
    """Schedule a compiled pipeline, replacing any schedule with the same name."""
    kubeflow = _connect(settings)
    uploaded = kubeflow.upload(name, text)
    made = kubeflow.schedule(uploaded, times, experiment=name, account=settings.service_account)
    return _schedule_to_dict(made) | {"version": uploaded.name}


def _schedule_to_dict(schedule: Schedule) -> Plain:
    """Return a schedule with its time zone and, if known, its next run time."""
    following = None
    with suppress(ProjectError):  # a schedule from the Kubeflow UI may use other syntax
        following = find_next_time(schedule.cron, datetime.now(UTC)) if schedule.enabled else None
    return asdict(schedule) | {
        "timezone": ZONE,
        "next": None if following is None else following.isoformat(),
    }


def find_schedules(settings: ClusterSettings, name: str) -> list[Plain]:
    """Return the schedules of a pipeline."""
    return [_schedule_to_dict(one) for one in _connect(settings).schedules(name)]


def delete_schedules(settings: ClusterSettings, name: str) -> tuple[int, int]:
    """Delete the schedules, and return how many were deleted and how many only disabled."""
    kubeflow = _connect(settings)
    gone = [kubeflow.unschedule(one.id) for one in kubeflow.schedules(name)]
    return gone.count(True), gone.count(False)


def find_workflow(settings: ClusterSettings, run: str) -> str:
    """Return `RunStatus.workflow`, which outlasts the run's Pods."""
    return _connect(settings).get_run_status(run).workflow


def _connect(settings: ClusterSettings) -> Kubeflow:
    return Kubeflow(settings.host, namespace=settings.namespace, pages=settings.pages)


def name_pipeline(project: Project) -> str:
    """Return the name of a project's training pipeline in Kubeflow."""
    return f"train-{project.name}"


def _follow_run(kubeflow: Kubeflow, run: str, target: Target, *, wait: bool) -> Plain:
    inform(kubeflow.find_run_url(run))
    if not wait:
        return _run_to_dict(kubeflow, kubeflow.get_run_status(run))
    with _detached_hint(run, target), show_steps() as on_progress:
        return _run_to_dict(
            kubeflow, wait_for_run(kubeflow, run, on_progress, PollSettings(notify=inform))
        )


@contextmanager
def _detached_hint(run: str, target: Target) -> Iterator[None]:
    try:
        yield
    except (KeyboardInterrupt, KubeflowAccessError, KubeflowUnavailableError):
        command = target.format_command("train", "--cluster", "--run", run)
        inform(f"the run continues in Kubeflow; to follow it again, run `{command}`")
        raise


def _run_to_dict(kubeflow: Kubeflow, run: RunStatus) -> Plain:
    return {
        "run": run.id,
        "address": kubeflow.find_run_url(run.id),
        "name": run.name,
        "state": run.state,
        "steps": {step.name: str(step.state) for step in run.steps},
        "seconds": {step.name: step.seconds for step in run.steps},
        "errors": list(run.errors),
    }


def format_schedule(one: dict[str, Any]) -> str:
    """Format a schedule as one line."""
    times = f"{one['name']}: {one['cron']} (seconds first, {one['timezone']})"
    if not one["enabled"]:
        return f"{times}, disabled"
    if one["next"] is None:
        return times
    return f"{times}, next at {one['next'][:16].replace('T', ' ')} {one['timezone']}"
