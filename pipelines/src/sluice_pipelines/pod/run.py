"""Run a pipeline in a cluster without Kubeflow's backend, using one Pod per step.

Steps write to the workspace's `outputs` folder, which every Pod mounts at the same path. It is
either a folder on the node or a claim that is also mounted on this machine. Steps access data and
the registry over the network.
"""

import contextlib
import hashlib
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from sluice_components.errors import ProjectError
from sluice_components.project.config import Project
from sluice_components.workspace import lock_workspace
from sluice_kube.client import KubernetesClient

from sluice_pipelines.git import find_commit
from sluice_pipelines.graph import Graph
from sluice_pipelines.manifest import format_pipeline
from sluice_pipelines.orchestrator import FinishedRun, run_graph
from sluice_pipelines.pod.executor import PodExecutor, PodTimeouts
from sluice_pipelines.pod.spec import RunConfig
from sluice_pipelines.pod.steps import PodSteps, StepConfigs
from sluice_pipelines.progress import OnProgress
from sluice_pipelines.runner import TrainingResult, build_result
from sluice_pipelines.to_kubeflow import build_pipeline
from sluice_pipelines.train import ClusterTarget, training_graph
from sluice_pipelines.workspace import Workspace


@dataclass(frozen=True, slots=True, kw_only=True)
class PodRun:
    """The cluster and workspace for a run."""

    cluster: ClusterTarget
    api: KubernetesClient
    workspace: Path
    claim: str = ""
    """The PersistentVolumeClaim mounted at `outputs`, or empty for a folder on the node."""
    trainer: str = ""
    """The name for the audit log."""
    timeouts: PodTimeouts = field(default_factory=PodTimeouts)


def run_pods(
    project: Project, run: PodRun, *, folder: Path, on_progress: OnProgress = lambda _: None
) -> TrainingResult:
    """Train, evaluate, package and register; steps whose content is unchanged are reused.

    An interrupted run deletes its Pods. After a killed run, the next run deletes them and resumes
    after the last completed step.

    Args:
        project: What to train.
        run: Where to run it.
        folder: Folder of the project file, used to find its commit.
        on_progress: Called whenever a step changes.

    Raises:
        PipelineFailedError: A step failed; nothing was registered.
        ProjectError: Pods cannot access a source, or another run is in progress.
        ClusterError: The cluster rejects Pods or does not respond.
    """
    require_remote_sources(project, run.cluster.settings.base)
    graph = training_graph(project, cluster=run.cluster)
    parameters = {"commit": find_commit(folder), "trainer": run.trainer}
    finished = run_graph_in_pods(graph, parameters, run, on_progress)
    return build_result(finished, Workspace(root=run.workspace.absolute()).reports)


def run_graph_in_pods(
    graph: Graph, parameters: Mapping[str, str], run: PodRun, on_progress: OnProgress
) -> FinishedRun:
    """Run each task as a Pod. No notification is sent, because the caller sees the result."""
    place, settings = Workspace(root=run.workspace.absolute()), run.cluster.settings
    compiled = StepConfigs.read(format_pipeline(build_pipeline(graph, settings)))
    with lock_workspace(place.root):
        _share_outputs(place)
        pods = PodExecutor(run.api, _build_config(compiled.pipeline, place, run), run.timeouts)
        pods.delete_leftovers()
        return run_graph(graph, parameters, PodSteps(pods, compiled, settings), place, on_progress)


def require_remote_sources(project: Project, base: str) -> None:
    """Fail early if Pods would not be able to find a source.

    Raises:
        ProjectError: A source has a local path, and the settings have no `base`.
    """
    here = [source.path for source in project.sources if source.is_local]
    if here and not base:
        raise ProjectError(
            f"{here[0]}: Pods cannot read a local file",
            hint="copy the source to an object store and set `base: s3://bucket/folder` in"
            " cluster.yaml",
            code="LocalPathInCluster",
        )


def _build_config(pipeline: str, place: Workspace, run: PodRun) -> RunConfig:
    settings = run.cluster.settings
    where = f"{os.uname().nodename}:{place.root}"
    return RunConfig(
        pipeline=pipeline,
        namespace=settings.namespace,
        account=settings.service_account,
        workspace=hashlib.sha256(where.encode()).hexdigest()[:12],
        outputs=str(place.outputs),
        claim=run.claim,
    )


def _share_outputs(place: Workspace) -> None:
    """Create the outputs folder so that the image's user can write to it."""
    with contextlib.suppress(FileExistsError):
        place.outputs.mkdir(parents=True)
        place.outputs.chmod(0o777)
    place.root.chmod(place.root.stat().st_mode | 0o711)  # allow traversal but not listing
