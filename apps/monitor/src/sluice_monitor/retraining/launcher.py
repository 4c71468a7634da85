"""The contract between the retrainer, its launchers and the worker that they start."""

import hashlib
from dataclasses import dataclass
from datetime import timedelta
from typing import Final, Protocol

from pydantic import ValidationError
from sluice_core.api.base import StatusModel
from sluice_core.api.retraining import Retraining
from sluice_core.api.scalars import format_with_days
from sluice_core.api.status import Line, Text
from sluice_core.api.trainingrun import Fingerprints, TrainingState
from sluice_kube.errors import SluiceError
from sluice_kube.resources import Object

REQUEST_VARIABLE: Final = "SLUICE_RETRAINING_REQUEST"
"""Environment variable in which the worker finds its `Request`."""
TERMINATION_LOG: Final = "/dev/termination-log"
MAX_REPORT_BYTES: Final = 1536
"""The kubelet splits 12 KiB of termination messages among a Pod's containers. This allows 8."""
_ENDS: Final = frozenset(
    {
        TrainingState.SUCCEEDED,
        TrainingState.REFUSED,
        TrainingState.FAILED,
        TrainingState.INTERRUPTED,
    }
)

TRAINER = "sluice-monitor"
"""The name that the audit log shows for a retraining."""


class LaunchError(SluiceError):
    """The task in `spec.retraining` cannot start until a user corrects the configuration."""


class Request(StatusModel):
    """The parameters of a worker's task."""

    name: str = ""
    """The unique name of the task."""
    deployment: str = ""
    """`NAMESPACE/NAME`."""
    uri: str = ""
    """`models:/NAME@ALIAS`."""
    is_check: bool = False
    """Whether to compute fingerprints only, without training."""
    stable: str = ""
    """The stable model, as `models:/NAME/VERSION`."""
    tags: tuple[tuple[str, str], ...] = ()
    """Tags for the MLflow run and model version."""
    backtest: str = ""
    """A ModelDeployment as JSON, whose candidate is backtested instead of the check."""


class Report(StatusModel):
    """The status of a task."""

    state: TrainingState = TrainingState.RUNNING
    message: Text = ""
    model: Line = ""
    rows: Line = ""
    """The row counts of the model, for messages."""
    every_days: int = 0
    fingerprints: Fingerprints | None = None

    @property
    def has_ended(self) -> bool:
        """Whether the task has ended."""
        return self.state in _ENDS


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """One invocation of the worker."""

    request: Request
    retraining: Retraining
    timeout: timedelta
    deployment: Object
    run: Object | None = None
    """The TrainingRun, or None for a check."""


class Launcher(Protocol):
    """Runs tasks in the background. No method waits for a task.

    A task ends at its timeout or when its run or deployment is deleted, even if it is not polled.
    """

    def start(self, task: Task) -> str:
        """Start a task unless one with its name was started, and return its log location.

        Raises:
            LaunchError: The task cannot be started.
        """
        ...

    def poll(self, namespace: str, name: str) -> Report | None:
        """Return the status of a task, or None if it does not exist."""
        ...

    def release(self, name: str) -> None:
        """Clean up after a task that has ended."""
        ...

    def close(self) -> None:
        """Stop the tasks that cannot outlive this process."""
        ...


def build_task_name(prefix: str, identity: str) -> str:
    """Return a name that is valid for both a Job and a file."""
    digest = hashlib.sha256(identity.encode()).hexdigest()[:10]
    return f"{prefix[:52].replace('.', '-').rstrip('-')}-{digest}"


def dump_report(report: Report) -> str:
    """Serialize a report to JSON, truncating its message to fit a termination message."""
    message = report.message[:MAX_REPORT_BYTES].encode(errors="replace").decode()
    while True:
        text = report.model_copy(update={"message": message}).model_dump_json()
        if len(text.encode()) <= MAX_REPORT_BYTES or not message:
            return text
        message = message[:-1]


def parse_report(text: str) -> Report | None:
    """Parse the final report of a worker, or return None if the text is not one."""
    try:
        report = Report.model_validate_json(text)
    except ValidationError:
        return None
    return report if report.has_ended else None


def report_timeout(timeout: timedelta) -> Report:
    """Return the report for a task that timed out."""
    return Report(
        state=TrainingState.FAILED,
        message=(
            f"timed out after {format_with_days(timeout)}; check the run's log, or increase"
            " spec.retraining.timeout"
        ),
    )
