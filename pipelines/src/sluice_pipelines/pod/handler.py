"""Kubeflow's local orchestrator, told to give its tasks to Pods in place of Docker containers.

`kfp.local` looks its handler for containers up at each task, under a name that is replaced here
while a run lasts. Conditions, loops, retries and its cache stay its own.
"""

import contextlib
import json
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

import yaml
from kfp.local import status, task_dispatcher
from sluice_components.errors import ProjectError

from sluice_pipelines.pod.executor import PodExecutor
from sluice_pipelines.pod.spec import StepAttempt

_INPUT: Final = "--executor_input"
_LONGEST_NAME: Final = 63


@dataclass(frozen=True, slots=True, kw_only=True)
class StepConfigs:
    """What the compiler knows of each step, and Kubeflow does not tell its handlers."""

    pipeline: str
    resources: Mapping[str, Mapping[str, str]]
    platform: Mapping[str, Mapping[str, Any]]

    @classmethod
    def read(cls, text: str) -> "StepConfigs":
        """From the IR YAML with its platform document."""
        running, *others = yaml.safe_load_all(text)
        executors = running["deploymentSpec"]["executors"]
        platforms = others[0]["platforms"]["kubernetes"]["deploymentSpec"] if others else {}
        return cls(
            pipeline=running["pipelineInfo"]["name"],
            resources={
                _strip_label(name): one["container"].get("resources", {})
                for name, one in executors.items()
            },
            platform={
                _strip_label(name): one for name, one in platforms.get("executors", {}).items()
            },
        )


class PodTaskHandler:
    """One task of Kubeflow's local orchestrator; its arguments are what that hands over."""

    def __init__(
        self,
        executor: PodExecutor,
        compiled: StepConfigs,
        *,
        image: str,
        full_command: Sequence[str],
        env_vars: Mapping[str, str] | None = None,
        **_others: Any,
    ) -> None:
        step = find_step(full_command)
        self._executor = executor
        self._attempt = StepAttempt(
            step=step,
            name=make_pod_name(compiled.pipeline, step),
            image=image,
            command=full_command,
            variables=env_vars or {},
            resources=compiled.resources.get(step, {}),
            platform=compiled.platform.get(step, {}),
        )

    def run(self) -> status.Status:
        """Carry the task out; it prints what the step prints.

        Raises:
            ProjectError: The Pods and this machine do not share the outputs.
        """
        done = self._executor.run_step(self._attempt, print)
        folder = _find_folder(self._attempt.command)
        if done and not folder.exists():
            raise ProjectError(
                f"{self._attempt.step}: its Pod has written to {folder}, which is not here; mount"
                " the claim `outputs_claim` of cluster.yaml at `outputs` in the workspace, or run"
                " the command on the node",
                code="OutputsNotMounted",
            )
        return status.Status.SUCCESS if done else status.Status.FAILURE


@contextlib.contextmanager
def run_steps_as_pods(executor: PodExecutor, compiled: StepConfigs) -> Iterator[None]:
    """While this lasts, what Kubeflow would run in Docker runs as Pods."""
    module: Any = task_dispatcher.docker_task_handler
    before: Callable[..., Any] = module.DockerTaskHandler
    module.DockerTaskHandler = partial(PodTaskHandler, executor, compiled)
    try:
        with warnings.catch_warnings():
            # it says that limits are ignored, which here they are not
            warnings.filterwarnings("ignore", message=".* have no effect in the current local")
            yield
    finally:
        module.DockerTaskHandler = before


def find_step(command: Sequence[str]) -> str:
    """The step that a command is for: the folder that it has to leave its output file in."""
    return _find_folder(command).name


def _find_folder(command: Sequence[str]) -> Path:
    given = json.loads(command[list(command).index(_INPUT) + 1])
    return Path(given["outputs"]["outputFile"]).parent


def make_pod_name(pipeline: str, step: str) -> str:
    """A name that no other attempt has."""
    end = f"-{step}-{uuid4().hex[:6]}"
    return f"{pipeline[: _LONGEST_NAME - len(end)]}{end}"


def _strip_label(label: str) -> str:
    return label.removeprefix("exec-")
