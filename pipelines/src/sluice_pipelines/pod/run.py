"""Run a pipeline in a cluster without Kubeflow's backend, using one Pod per step.

Steps write to the workspace's `outputs` folder, which every Pod mounts at the same path. It is
either a folder on the node or a claim that is also mounted on this machine. Steps access data and
the registry over the network.
"""

import contextlib
import hashlib
import json
import os
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from sluice_components.artifacts import Artifact
from sluice_components.errors import ProjectError
from sluice_components.project.config import Project
from sluice_components.workspace import lock_workspace
from sluice_core.yaml_loader import MACHINE_FILE_LIMITS, load_yaml_documents
from sluice_kube.client import KubernetesClient

from sluice_pipelines.errors import StepFailure
from sluice_pipelines.git import find_commit
from sluice_pipelines.graph import Graph, Task
from sluice_pipelines.manifest import format_pipeline
from sluice_pipelines.orchestrator import FinishedRun, run_graph
from sluice_pipelines.pod.executor import PodExecutor, PodTimeouts
from sluice_pipelines.pod.failure_reason import find_failure_in_log
from sluice_pipelines.pod.spec import RunConfig, StepAttempt
from sluice_pipelines.progress import OnProgress
from sluice_pipelines.runner import TrainingResult, build_result
from sluice_pipelines.settings import ClusterSettings, find_step_of_task
from sluice_pipelines.step_call import StepCall, Values, decode_values, encode_values
from sluice_pipelines.to_kubeflow import build_pipeline, list_pauses
from sluice_pipelines.train import ClusterTarget, training_graph
from sluice_pipelines.workspace import Workspace

_INPUT_PLACEHOLDER: Final = "{{$}}"
_OUTPUT_FILE: Final = "executor_output.json"
_LONGEST_NAME: Final = 63
_TAIL_LINES: Final = 500
"""The number of output lines to keep for a running step in case it fails."""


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


@dataclass(frozen=True, slots=True, kw_only=True)
class StepConfigs:
    """The compiled container and Kubernetes settings of each task."""

    pipeline: str
    containers: Mapping[str, Mapping[str, Any]]
    platform: Mapping[str, Mapping[str, Any]]

    @classmethod
    def read(cls, text: str) -> "StepConfigs":
        """Parse the settings from the IR YAML and its platform document."""
        running, *others = load_yaml_documents(text, MACHINE_FILE_LIMITS)
        executors = running["deploymentSpec"]["executors"]
        platforms = others[0]["platforms"]["kubernetes"]["deploymentSpec"] if others else {}
        return cls(
            pipeline=running["pipelineInfo"]["name"],
            containers={_strip_label(name): one["container"] for name, one in executors.items()},
            platform={
                _strip_label(name): one for name, one in platforms.get("executors", {}).items()
            },
        )

    def build_attempt(self, task: str, executor_input: str = "") -> StepAttempt:
        """Return a new attempt at a task."""
        container = self.containers[task]
        words = [*container["command"], *container["args"]]
        return StepAttempt(
            step=task,
            name=make_pod_name(self.pipeline, task),
            image=container["image"],
            command=[executor_input if word == _INPUT_PLACEHOLDER else word for word in words],
            variables={one["name"]: one.get("value", "") for one in container.get("env", ())},
            resources=container.get("resources", {}),
            platform=self.platform.get(task, {}),
        )


class PodSteps:
    """An `Executor` that runs each attempt in a new Pod.

    A container receives its arguments and returns its outputs as it does in Kubeflow, so the image
    may be of another release than this program.

    Source: `ExecutorInput` and `ExecutorOutput` in Kubeflow's api/v2alpha1/pipeline_spec.proto
    """

    def __init__(self, pods: PodExecutor, compiled: StepConfigs, settings: ClusterSettings) -> None:
        self._pods = pods
        self._compiled = compiled
        self._settings = settings

    def describe(self, task: Task) -> Any:
        """See `Executor`. Resources do not affect the outputs."""
        attempt = self._compiled.build_attempt(task.name)
        return [attempt.image, attempt.command, attempt.variables]

    def list_pauses(self, task: Task) -> Sequence[float]:
        """See `Executor`."""
        return list_pauses(self._settings.step(find_step_of_task(task.name)))

    def stop(self) -> None:
        """See `Executor`."""
        self._pods.stop()

    def run(self, task: Task, call: StepCall, show: Callable[[str], None]) -> Values | StepFailure:
        """See `Executor`.

        Raises:
            ProjectError: The Pods and this machine do not share the outputs.
        """
        tail: deque[str] = deque(maxlen=_TAIL_LINES)

        def watch(line: str) -> None:
            tail.append(line)
            show(line)

        attempt = self._compiled.build_attempt(task.name, _format_input(call))
        if not self._pods.run_step(attempt, watch):
            return find_failure_in_log([*tail])
        if not (call.folder / _OUTPUT_FILE).exists():
            raise ProjectError(
                f"{task.name}: the Pod wrote to {call.folder}, which does not exist on this"
                " machine",
                hint="mount the `outputs_claim` from cluster.yaml at `outputs` in the workspace,"
                " or run the command on the node",
                code="OutputsNotMounted",
            )
        return _read_output(call)


def _format_input(call: StepCall) -> str:
    given = decode_values(encode_values(call.arguments))
    values = {name: one for name, one in given.items() if not isinstance(one, Artifact)}
    inputs = {"parameterValues": values, "artifacts": _format_artifacts(given)}
    outputs = {
        "artifacts": _format_artifacts(call.plan_outputs()),
        "outputFile": str(call.folder / _OUTPUT_FILE),
    }
    return json.dumps({"inputs": inputs, "outputs": outputs})


def _format_artifacts(values: Values) -> dict[str, Any]:
    return {
        name: {
            "artifacts": [
                {
                    "name": name,
                    "type": {"schemaTitle": f"system.{type(one).__name__}"},
                    "uri": one.path,
                    "metadata": one.metadata,
                }
            ]
        }
        for name, one in values.items()
        if isinstance(one, Artifact)
    }


def _read_output(call: StepCall) -> Values:
    written = json.loads((call.folder / _OUTPUT_FILE).read_bytes())
    artifacts = {
        name: replace(one, metadata=written["artifacts"][name]["artifacts"][0]["metadata"])
        for name, one in call.plan_outputs().items()
    }
    return decode_values(encode_values({**written.get("parameterValues", {}), **artifacts}))


def make_pod_name(pipeline: str, step: str) -> str:
    """Return a unique Pod name for one attempt."""
    end = f"-{step}-{uuid4().hex[:6]}"
    return f"{pipeline[: _LONGEST_NAME - len(end)]}{end}"


def _strip_label(label: str) -> str:
    return label.removeprefix("exec-")
