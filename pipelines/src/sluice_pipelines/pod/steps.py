"""Run steps as Pods, with the containers and settings of the compiled Kubeflow pipeline.

A container receives its arguments and returns its outputs as it does in Kubeflow, so the image may
be of another release than this program.

Source: `ExecutorInput` and `ExecutorOutput` in Kubeflow's api/v2alpha1/pipeline_spec.proto
"""

import json
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final
from uuid import uuid4

from sluice_components.artifacts import Artifact
from sluice_components.errors import ProjectError
from sluice_core.yaml_loader import MACHINE_FILE_LIMITS, load_yaml_documents

from sluice_pipelines.errors import StepFailure
from sluice_pipelines.graph import Task
from sluice_pipelines.kubernetes_config import list_pauses
from sluice_pipelines.pod.executor import PodExecutor
from sluice_pipelines.pod.failure_log import find_failure_in_log
from sluice_pipelines.pod.spec import StepAttempt
from sluice_pipelines.settings import ClusterSettings, find_step_of_task
from sluice_pipelines.step_call import StepCall, Values, decode_values, encode_values

_INPUT_PLACEHOLDER: Final = "{{$}}"
_OUTPUT_FILE: Final = "executor_output.json"
_LONGEST_NAME: Final = 63
_TAIL_LINES: Final = 500
"""The number of output lines to keep for a running step in case it fails."""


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
    """An `Executor` that runs each attempt in a new Pod."""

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
