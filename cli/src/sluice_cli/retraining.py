"""`sluice retrain`: request and list the TrainingRuns of a local installation or a cluster."""

import math
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import typer
from pydantic import ValidationError
from rich.table import Table
from rich.text import Text
from sluice.services.rollout_actions import ANSWER_SECONDS
from sluice.services.rollouts import (
    CLUSTER_REFRESH_SECONDS,
    REFRESH_SECONDS,
    open_cluster,
    open_rollouts,
)
from sluice.services.target import Target
from sluice_core.api.scalars import parse_duration
from sluice_core.api.trainingrun import TrainingRunSpec, TrainingState
from sluice_core.errors import SpecError
from sluice_kube.errors import AlreadyExistsError, UnavailableError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import MODEL_DEPLOYMENT, TRAINING_RUN, Object, namespace_of
from sluice_monitor.retraining.runs import Run, create_run, list_runs
from sluice_operator.laptop.home import Home
from sluice_operator.laptop.lock import lock_owner_pid

from sluice_cli.commands.options import Output
from sluice_cli.incidents import find_user
from sluice_cli.output import console, err_console, print_json, print_warning
from sluice_cli.rollouts import PROMOTED, ROLLED_BACK, UNDECIDED

_CREATE_ATTEMPTS: Final = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class RetrainOptions:
    """The options of `sluice retrain`."""

    reason: str
    force: bool
    wait: bool
    timeout: str


def request_run(target: Target, name: str, options: RetrainOptions, output: Output) -> int:
    """Request a run, show its first update (or all with `wait`), and return the exit code.

    Raises:
        SpecError: The deployment cannot be retrained.
        typer.BadParameter: An option is invalid.
    """
    seconds = _parse_timeout(options.timeout) if options.wait else ANSWER_SECONDS
    if target.is_cluster:
        cluster, rollouts = open_cluster(target)
        by = cluster.whoami()
    else:
        rollouts, by = open_rollouts(target), find_user()
    deployment = rollouts.find(name)
    if not deployment["spec"].get("retraining"):
        example = "cronJob: NAME" if target.is_cluster else "project: sluice.yaml"
        raise SpecError(
            f"{name}: retraining is not configured for this deployment; add `retraining:"
            f" {{{example}}}` to its spec, and apply it again",
            code="RetrainingNotConfigured",
        )
    try:
        spec = TrainingRunSpec(deployment=name, by=by, reason=options.reason, force=options.force)
    except ValidationError as error:
        raise typer.BadParameter(error.errors()[0]["msg"], param_hint="--reason") from error
    run, shown = _create(rollouts.cluster, deployment, spec), ""
    deadline = time.monotonic() + seconds
    progress = err_console if output is Output.JSON else console
    while True:
        for line in _list_news(target, run, shown):
            progress.print(shown := line, markup=False, soft_wrap=True)
        is_answered = run.settled_at if options.wait else run.status.message or run.status.log
        if is_answered or not _keep_waiting(target, run, deadline):
            break
        run = _read_again(rollouts.cluster, run)
    if output is Output.JSON:
        print_json(_to_dict(run))
    return _find_exit_code(run) if options.wait else 0


def _parse_timeout(text: str) -> float:
    try:
        return parse_duration(text).total_seconds() if text else math.inf
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--timeout") from error


def _create(api: KubernetesApi, deployment: Object, spec: TrainingRunSpec) -> Run:
    for _ in range(_CREATE_ATTEMPTS - 1):
        with suppress(AlreadyExistsError):
            return create_run(api, deployment, spec, list_runs(api, deployment))
    return create_run(api, deployment, spec, list_runs(api, deployment))


def _is_down(target: Target) -> bool:
    return not target.is_cluster and lock_owner_pid(Home(root=target.home)) is None


def _keep_waiting(target: Target, run: Run, deadline: float) -> bool:
    """Sleep until the next poll and return True, or print why polling stops and return False."""
    if _is_down(target):
        print_warning(
            "Sluice is not running; the training run continues after"
            f" `{target.format_command('up')}`"
        )
        return False
    if time.monotonic() >= deadline:
        command = target.format_command("retrain", run.spec.deployment, "--list")
        print_warning(
            f"stopped waiting, but the training run continues; check its status with `{command}`"
        )
        return False
    time.sleep(CLUSTER_REFRESH_SECONDS if target.is_cluster else REFRESH_SECONDS)
    return True


def _read_again(api: KubernetesApi, run: Run) -> Run:
    try:
        body = api.get(TRAINING_RUN, namespace_of(run.body), run.name)
        deployment = api.get(MODEL_DEPLOYMENT, namespace_of(run.body), run.spec.deployment)
    except UnavailableError as error:
        print_warning(f"{error}; trying again")
        return run
    if body is None or deployment is None:
        raise SpecError(
            f"{run.name}: the run or its deployment was deleted", code="TrainingRunDeleted"
        )
    return Run.parse(body)


def _find_exit_code(run: Run) -> int:
    if run.settled_at is None:
        return UNDECIDED
    return PROMOTED if run.is_in_charge else ROLLED_BACK


def _list_news(target: Target, run: Run, shown: str) -> Iterator[str]:
    if run.status.verdict and run.status.message not in shown:  # both arrived since the last poll
        yield f"{run.name}: {run.status.state}: {run.status.message}"
    if (line := _format_progress(target, run)) != shown:
        yield line


def _format_progress(target: Target, run: Run) -> str:
    line = ": ".join(filter(None, (run.name, run.outcome, _format_detail(run))))
    if run.outcome == TrainingState.SUCCEEDED:
        command = target.format_command("rollout", "watch", run.spec.deployment)
        return f"{line}; `{command}` shows its rollout"
    return line


def _format_detail(run: Run) -> str:
    status = run.status
    return status.verdict_message or status.message or (status.log and f"log: {status.log}")


def show_runs(target: Target, name: str, output: Output) -> None:
    """Print one line per training run of a deployment, oldest first."""
    rollouts = open_rollouts(target)
    runs = list_runs(rollouts.cluster, rollouts.find(name))
    if any(run.settled_at is None for run in runs) and _is_down(target):
        up = target.format_command("up")
        print_warning(
            f"Sluice is not running, so training runs make no progress; run `{up}` to update them"
        )
    if output is Output.JSON:
        print_json([_to_dict(run) for run in runs])
        return
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("run", "started (UTC)", "cause", "outcome", "model", "message"):
        table.add_column(column, overflow="fold")
    for run in runs:
        spec, status = run.spec, run.status
        started = f"{status.started_at:%Y-%m-%d %H:%M}" if status.started_at else ""
        cause = f"{spec.cause} by {spec.by}" if spec.by else spec.cause
        cause = f"{cause}: {spec.reason}" if spec.reason else cause
        cells = (run.name, started, cause, run.outcome, status.model, _format_detail(run))
        table.add_row(*map(Text, cells))
    none = f"{name} has no training runs; start one with `{target.format_command('retrain', name)}`"
    console.print(table if runs else Text(none))


def _to_dict(run: Run) -> dict[str, Any]:
    return {"name": run.name, "spec": run.spec.to_dict(), "status": run.status.to_dict()}
