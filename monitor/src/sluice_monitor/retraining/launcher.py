"""The contract between the retrainer, its launchers and the worker that they start."""

import hashlib
from dataclasses import dataclass
from datetime import timedelta
from typing import Final, Protocol

from pydantic import ValidationError
from sluice_kube.errors import SluiceError
from sluice_kube.resources import Object
from sluice_operator.api.base import StatusModel
from sluice_operator.api.retraining import Retraining
from sluice_operator.api.scalars import format_duration
from sluice_operator.api.status import Line, Text
from sluice_operator.api.trainingrun import Fingerprints, TrainingState

REQUEST_VARIABLE: Final = "SLUICE_RETRAINING_REQUEST"
"""Environment variable in which the worker finds its `Request`."""
TERMINATION_LOG: Final = "/dev/termination-log"
MAX_REPORT_BYTES: Final = 1536
"""The kubelet divides 12 KiB of termination messages among a Pod's containers; this allows 8."""
_ENDS: Final = frozenset(
    {
        TrainingState.SUCCEEDED,
        TrainingState.REFUSED,
        TrainingState.FAILED,
        TrainingState.INTERRUPTED,
    }
)


class LaunchError(SluiceError):
    """What `spec.retraining` names cannot be started until a person corrects it."""


class Request(StatusModel):
    """What the worker is asked to do."""

    name: str = ""
    """Of the task; no other has it."""
    deployment: str = ""
    """`NAMESPACE/NAME`."""
    uri: str = ""
    """`models:/NAME@ALIAS`."""
    is_check: bool = False
    """Takes fingerprints, and trains nothing."""
    stable: str = ""
    """The model in charge, as `models:/NAME/VERSION`."""
    tags: tuple[tuple[str, str], ...] = ()
    """For the MLflow run and version."""


class Report(StatusModel):
    """Where a task stands."""

    state: TrainingState = TrainingState.RUNNING
    message: Text = ""
    model: Line = ""
    fingerprints: Fingerprints | None = None

    @property
    def has_ended(self) -> bool:
        """Whether nothing of the task runs any more."""
        return self.state in _ENDS


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """One start of the worker."""

    request: Request
    retraining: Retraining
    timeout: timedelta
    deployment: Object
    run: Object | None = None
    """The TrainingRun; None for a check."""


class Launcher(Protocol):
    """Runs tasks; no method waits for one.

    A task ends at its timeout, and when its run or deployment is deleted, also if it is not polled.
    """

    def start(self, task: Task) -> str:
        """Start a task unless one of that name was started; where its log is.

        Raises:
            LaunchError: It cannot be started.
        """
        ...

    def poll(self, namespace: str, name: str) -> Report | None:
        """Where a task stands; None if there is no trace of it."""
        ...

    def release(self, name: str) -> None:
        """Let go of what an ended task has left."""
        ...

    def close(self) -> None:
        """End the tasks that cannot outlive this process."""
        ...


def build_task_name(prefix: str, identity: str) -> str:
    """A name that fits a Job and a file."""
    digest = hashlib.sha256(identity.encode()).hexdigest()[:10]
    return f"{prefix[:52].replace('.', '-').rstrip('-')}-{digest}"


def dump_report(report: Report) -> str:
    """JSON that fits a termination message, with as much of the message as there is room for."""
    message = report.message[:MAX_REPORT_BYTES].encode(errors="replace").decode()
    while True:
        text = report.model_copy(update={"message": message}).model_dump_json()
        if len(text.encode()) <= MAX_REPORT_BYTES or not message:
            return text
        message = message[:-1]


def parse_report(text: str) -> Report | None:
    """The last report of a worker; None if the text is something else."""
    try:
        report = Report.model_validate_json(text)
    except ValidationError:
        return None
    return report if report.has_ended else None


def report_timeout(timeout: timedelta) -> Report:
    """The end of a task that took too long."""
    return Report(
        state=TrainingState.FAILED,
        message=f"stopped after {format_duration(timeout)}; see in its log where it hung, or raise"
        " spec.retraining.timeout",
    )
