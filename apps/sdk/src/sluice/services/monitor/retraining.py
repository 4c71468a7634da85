"""Requests, lists and follows the TrainingRuns of a local installation or a cluster."""

import math
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from pydantic import ValidationError
from sluice_base.text import Text
from sluice_core.api.trainingrun import TrainingRunSpec, TrainingState
from sluice_core.errors import SpecError
from sluice_kube.errors import AlreadyExistsError, UnavailableError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import MODEL_DEPLOYMENT, TRAINING_RUN, Object, namespace_of, status_of
from sluice_monitor.retraining.runs import Run, create_run, list_runs

from sluice.services.installation.access import Right
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.durations import parse_option
from sluice.services.messages.notices import warn
from sluice.services.monitor.objects import StaleRequestError
from sluice.services.monitor.view import is_down
from sluice.services.rollouts.status import (
    open_rollouts,
)

__all__ = [
    "RETRAIN",
    "InvalidReasonError",
    "Run",
    "RunList",
    "explain_stop",
    "follow_run",
    "format_cause",
    "format_detail",
    "list_news",
    "parse_timeout",
    "read_run",
    "read_run_list",
    "read_runs",
    "request_run",
    "warn_if_stalled",
]

RETRAIN: Final = Right(verb="create", kind=TRAINING_RUN, role="sluice-releaser")
_CREATE_ATTEMPTS: Final = 3


class InvalidReasonError(ValueError):
    """The reason for a run cannot be stored."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunList:
    """The training runs of a deployment, oldest first, and whether a user can request one."""

    runs: list[Run]
    is_configured: bool
    seen: str
    """Identifies the deployment, its stable revision and its runs, for `request_run`."""
    is_server: bool = False
    """Whether the model runs in a server of its own, which Sluice cannot retrain."""


def request_run(
    target: Target, name: str, reason: str, *, force: bool, seen: str | None = None
) -> Run:
    """Create a TrainingRun, which the monitor then starts.

    With `seen` from a `RunList`, repeating the request returns the same run.

    Raises:
        StaleRequestError: The deployment or its runs have changed since `seen`.
        SpecError: The deployment cannot be retrained.
        InvalidReasonError: The reason is invalid.
    """
    rollouts = open_rollouts(target)
    by = choose_installation(target).find_user(rollouts)
    api, deployment = rollouts.cluster, rollouts.find(name)
    if _is_server(deployment):
        raise SpecError(
            f"{name}: Sluice cannot retrain a model that runs in your own server",
            hint="train it with your own code, and apply it as a new model.version",
            code="PackageRequired",
        )
    if not deployment["spec"].get("retraining"):
        example = choose_installation(target).retraining_example
        raise SpecError(
            f"{name}: retraining is not configured for this deployment",
            hint=f"add `retraining: {{{example}}}` to its spec, and apply it again",
            code="RetrainingNotConfigured",
        )
    try:
        spec = TrainingRunSpec(deployment=name, by=by, reason=reason, force=force)
    except ValidationError as error:
        raise InvalidReasonError(error.errors()[0]["msg"]) from error
    for _ in range(_CREATE_ATTEMPTS - 1):
        with suppress(AlreadyExistsError):
            return _create_once(api, deployment, spec, seen)
    return _create_once(api, deployment, spec, seen)


def _is_server(deployment: Object) -> bool:
    return bool(deployment["spec"].get("model", {}).get("version"))


def _create_once(
    api: KubernetesApi, deployment: Object, spec: TrainingRunSpec, seen: str | None
) -> Run:
    runs = list_runs(api, deployment)
    if seen is None or seen == _format_seen(deployment, runs):
        return create_run(api, deployment, spec, runs)
    latest = max(runs, key=_read_number, default=None)
    earlier = [run for run in runs if run is not latest]
    if latest and latest.spec == spec and seen == _format_seen(deployment, earlier):
        return latest
    raise StaleRequestError(
        "The stable model or its training runs have changed since you opened this page, so nothing"
        " was changed. Check the current state, and try again."
    )


def _format_seen(deployment: Object, runs: Iterable[Run]) -> str:
    stable = (status_of(deployment).get("stable") or {}).get("name", "")
    return f"{deployment['metadata']['uid']}/{stable}/{max(map(_read_number, runs), default=0)}"


def _read_number(run: Run) -> int:
    ending = run.name.removeprefix(f"{run.spec.deployment}-")
    return int(ending) if ending.isdecimal() else 0


def read_run_list(target: Target, name: str) -> RunList:
    """Return the training runs of a deployment, with what a page needs to request another."""
    rollouts = open_rollouts(target)
    deployment = rollouts.find(name)
    runs = list_runs(rollouts.cluster, deployment)
    is_configured = bool(deployment["spec"].get("retraining"))
    return RunList(
        runs=runs,
        is_configured=is_configured,
        seen=_format_seen(deployment, runs),
        is_server=_is_server(deployment),
    )


def read_runs(target: Target, name: str) -> list[Run]:
    """Return the training runs of a deployment, oldest first."""
    rollouts = open_rollouts(target)
    runs = list_runs(rollouts.cluster, rollouts.find(name))
    warn_if_stalled(target, runs)
    return runs


def warn_if_stalled(target: Target, runs: Iterable[Run]) -> None:
    """Warn if a run is unfinished while Sluice is not running."""
    if any(run.settled_at is None for run in runs) and is_down(target):
        up = target.name_command("up")
        warn(
            Text(
                "Sluice is not running, so training runs make no progress; run {} to update them",
                up,
            )
        )


def read_run(target: Target, run: Run) -> Run:
    """Return the current state of a run.

    Raises:
        SpecError: The run or its deployment was deleted.
    """
    return _read_again(open_rollouts(target).cluster, run)


def parse_timeout(text: str) -> float:
    """Return the seconds of a duration such as `30m`. An empty text means no limit.

    Raises:
        ValueError: The text is not a duration.
    """
    return parse_option(text).total_seconds() if text else math.inf


def follow_run(target: Target, run: Run, seconds: float) -> Iterator[Run]:
    """Yield the run's current state repeatedly, until the time is up or Sluice is not running.

    Raises:
        SpecError: The run or its deployment was deleted.
    """
    api, deadline = open_rollouts(target).cluster, time.monotonic() + seconds
    while True:
        try:
            run = _read_again(api, run)
        except UnavailableError as error:
            warn(f"{error}; trying again")
        yield run
        if is_down(target) or time.monotonic() >= deadline:
            return
        time.sleep(choose_installation(target).refresh_seconds)


def explain_stop(target: Target, run: Run) -> str:
    """Explain why `follow_run` ended before the run did."""
    if is_down(target):
        up = target.name_command("up")
        return "Sluice is not running; the training run continues after " + up
    command = target.name_command("retrain", run.spec.deployment, "--list")
    return "stopped waiting, but the training run continues; check its status with " + command


def format_cause(run: Run) -> str:
    """Describe what requested a run, with the user and the reason if there are any."""
    spec = run.spec
    cause = f"{spec.cause} by {spec.by}" if spec.by else spec.cause.value
    return f"{cause}: {spec.reason}" if spec.reason else cause


def list_news(target: Target, run: Run, shown: str) -> Iterator[str]:
    """Yield the progress lines that follow the line that was shown last."""
    if run.status.verdict and run.status.message not in shown:  # both arrived since the last poll
        yield f"{run.name}: {run.status.state}: {run.status.message}"
    if (line := _format_progress(target, run)) != shown:
        yield line


def _format_progress(target: Target, run: Run) -> str:
    line = ": ".join(filter(None, (run.name, run.outcome, format_detail(run))))
    if run.outcome == TrainingState.SUCCEEDED:
        command = target.format_command("rollout", "watch", run.spec.deployment)
        return f"{line}; `{command}` shows its rollout"
    return line


def format_detail(run: Run) -> str:
    """Return the latest message about a run, or else the location of its log."""
    status = run.status
    return status.verdict_message or status.message or (status.log and f"log: {status.log}")


def _read_again(api: KubernetesApi, run: Run) -> Run:
    body = api.get(TRAINING_RUN, namespace_of(run.body), run.name)
    deployment = api.get(MODEL_DEPLOYMENT, namespace_of(run.body), run.spec.deployment)
    if body is None or deployment is None:
        raise SpecError(
            f"{run.name}: the run or its deployment was deleted", code="TrainingRunDeleted"
        )
    return Run.parse(body)
