"""Report and wait for the status of a Kubeflow run, as steps without Kubeflow's auxiliary tasks.

Interrupting a wait is safe: the run continues in the cluster.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from types import MappingProxyType
from typing import Any, Final, Protocol

from sluice_pipelines.errors import KubeflowUnavailableError, RunFailedError
from sluice_pipelines.progress import OnProgress, Step, StepState
from sluice_pipelines.settings import STEPS, find_step_of_task, is_own_task

_ENDS: Final = frozenset({"SUCCEEDED", "FAILED", "SKIPPED", "CANCELED"})
_STATES: Final[Mapping[str, StepState]] = MappingProxyType(
    {
        "RUNNING": StepState.RUNNING,
        "SUCCEEDED": StepState.DONE,
        "SKIPPED": StepState.REUSED,
        "CACHED": StepState.REUSED,
        "FAILED": StepState.FAILED,
        "CANCELED": StepState.FAILED,
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunStatus:
    """The status of a run."""

    id: str
    name: str
    state: str
    """Kubeflow's name for the state: `RUNNING`, `SUCCEEDED`, `FAILED`, …"""
    steps: tuple[Step, ...]
    errors: tuple[str, ...] = ()
    """Kubeflow's error messages, formatted as `step: message`."""
    workflow: str = ""
    """The name of Argo's Workflow, with which the name of each of the run's Pods starts."""

    @property
    def has_ended(self) -> bool:
        """Whether the run has reached a terminal state."""
        return self.state in _ENDS

    @property
    def is_well(self) -> bool:
        """Whether the run succeeded."""
        return self.state == "SUCCEEDED"


def parse_run(run: Any) -> RunStatus:
    """Convert a run from Kubeflow's client to a `RunStatus`."""
    details = (run.run_details.task_details if run.run_details else None) or ()
    names = {task.display_name for task in details}
    ours = [task for task in details if _is_step(task.display_name or "", names)]
    errors = [_format_error(task) for task in ours if _message(task) or task.state == "FAILED"]
    if run.error and run.error.message:
        errors.append(str(run.error.message))
    # Kubeflow 2.17 reports the ID of Argo's node, WORKFLOW-HASH, as the name of a Pod.
    nodes = (one.pod_name for task in details for one in task.child_tasks or () if one.pod_name)
    return RunStatus(
        id=run.run_id,
        name=run.display_name or run.run_id,
        state=run.state or "PENDING",
        steps=_collect_steps(ours),
        errors=tuple(errors),
        workflow=next(nodes, "").rpartition("-")[0],
    )


def _is_step(task: str, names: set[str]) -> bool:
    """Kubeflow adds `TASK-driver` and the attempts `TASK(0)`. An own task can end in `-driver`."""
    is_driver = task.endswith("-driver") and f"{task}-driver" not in names
    return not is_driver and not task.endswith(")") and _find_step(task) in STEPS


def _format_error(task: Any) -> str:
    """Format a task's error. Kubeflow 2.17 has a step's message only in its log, not its API."""
    return f"{task.display_name}: {_message(task) or 'failed; see the log of this step'}"


def _message(task: Any) -> str:
    return str(task.error.message or "") if task.error else ""


def _collect_steps(tasks: Sequence[Any]) -> tuple[Step, ...]:
    """Return one step per name, in order, using the last attempt of each."""
    latest = {task.display_name: task for task in tasks}
    return tuple(_to_step(latest[name]) for name in sorted(latest, key=_find_place))


def _find_step(task: str) -> str:
    """Return the task's step, or the built-in one before which an own task is listed."""
    if is_own_task(task):
        return "validate" if task.startswith("step-") else "refit"
    return find_step_of_task(task)


def _find_place(task: str) -> tuple[int, bool, int]:
    """Return a task's sort key. Trial tasks come before `tune`, in numeric order."""
    number = task.rpartition("-")[2]
    step = _find_step(task)
    return list(STEPS).index(step), step == task, int(number) if number.isdigit() else 1


def _to_step(task: Any) -> Step:
    state = _STATES.get(task.state or "", StepState.WAITING)
    began, ended = task.start_time or task.create_time, task.end_time
    whole = began is not None and ended is not None and ended.year > 1970  # noqa: PLR2004 - unset
    seconds = (_utc(ended) - _utc(began)).total_seconds() if whole else 0.0
    return Step(name=task.display_name, state=state, seconds=max(0.0, seconds))


def _utc(moment: datetime) -> datetime:
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)


class RunStatusSource(Protocol):
    """Provides the status of runs."""

    def get_run_status(self, run: str) -> RunStatus:
        """Return the status of a run."""
        ...

    def find_run_url(self, run: str) -> str:
        """Return the URL of a run's page."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class PollSettings:
    """The polling interval and the longest tolerated outage."""

    poll_seconds: float = 5.0
    outage_seconds: float = 600.0
    clock: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep
    notify: Callable[[str], None] = lambda _: None
    """Called once for each outage, when it begins."""


def wait_for_run(
    runs: RunStatusSource, run: str, on_progress: OnProgress, polling: PollSettings | None = None
) -> RunStatus:
    """Wait until the run ends and return its final status.

    Raises:
        RunFailedError: The run did not succeed.
        KubeflowError: Kubeflow was unavailable for too long, or the run does not exist.
    """
    polling = polling or PollSettings()
    answered, is_away = polling.clock(), False
    while True:
        try:
            seen = runs.get_run_status(run)
        except KubeflowUnavailableError as error:
            if polling.clock() - answered > polling.outage_seconds:
                raise
            if not is_away:
                polling.notify(f"{error}; the run is not affected, and polling continues")
            is_away = True
        else:
            answered, is_away = polling.clock(), False
            on_progress(seen.steps)
            if seen.has_ended:
                return _require_success(seen, runs.find_run_url(run))
        polling.sleep(polling.poll_seconds)


def _require_success(seen: RunStatus, url: str) -> RunStatus:
    if seen.is_well:
        return seen
    why = "; ".join(seen.errors) or "Kubeflow reported no reason"
    failed = [step.name for step in seen.steps if step.state is StepState.FAILED]
    raise RunFailedError(f"{seen.name}: {seen.state.lower()}: {why} (see {url})", steps=failed)
