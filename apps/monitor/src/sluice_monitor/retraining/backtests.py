"""Starts the backtests for which rollouts wait, and reports to the operator those that fail."""

import json
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from sluice_core.api.retraining import Retraining
from sluice_core.api.trainingrun import TrainingState
from sluice_core.api.v1alpha1 import BacktestStep, Spec
from sluice_core.backtest import BACKTEST, Backtest, name_failure
from sluice_core.governance.settings import read_serving_spec
from sluice_kube.errors import SluiceError
from sluice_kube.resources import Object, name_of, namespace_of, status_of
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind

from sluice_monitor.retraining.launcher import Launcher, LaunchError, Request, Task, build_task_name

PICK_UP: Final = timedelta(minutes=2)
"""How long the operator may take to judge a stored result."""
_UNUSED: Final = (
    "the operator cannot find its result; check that the model servers and the CronJob use current"
    " images and the same ledger"
)


@dataclass(slots=True)
class _Run:
    name: str
    ended_at: datetime | None = None
    is_reported: bool = False


class BacktestRunner:
    """Runs at most one backtest for each attempt of one deployment."""

    def __init__(self, launcher: Launcher, ledger: Ledger) -> None:
        self._launcher, self._ledger = launcher, ledger
        self._run: _Run | None = None

    def reconcile(self, body: Object, now: datetime) -> None:
        """Take the next step without waiting. The next pass retries after an outage."""
        with suppress(SluiceError, LedgerError):
            if status_of(body).get("backtestGates"):
                self._follow(body, now)
            elif self._run and not self._run.is_reported:  # the status names a failed run's log
                report = self._launcher.poll(namespace_of(body), self._run.name)
                if report is None or report.has_ended:
                    self._launcher.release(self._run.name)
                    self._run = None

    def _follow(self, body: Object, now: datetime) -> None:
        task, status = _build_task(body), body["status"]
        if self._run is None or self._run.name != task.request.name:
            if self._run and self._run.is_reported:
                self._launcher.release(self._run.name)
            self._run = _Run(task.request.name)
        if not self._run.is_reported and (problem := self._find_problem(task, self._run, now)):
            name = name_failure(status["candidate"]["name"], status["attempt"])
            failure = Backtest(at=now, against_safe=(problem,))
            for kind in (DocumentKind.BACKTEST, DocumentKind.TRUSTED_BACKTEST):
                key = DocumentKey(kind=kind, deployment=name_of(body), name=name)
                self._ledger.put_document(key, BACKTEST.dump_json(failure).decode())
            self._run.is_reported = True

    def _find_problem(self, task: Task, run: _Run, now: datetime) -> str:
        try:
            self._launcher.start(task)
        except LaunchError as error:
            return str(error)
        report = self._launcher.poll(namespace_of(task.deployment), run.name)
        if report is None:
            return "it ended without a report; check for a full disk"
        if report.state is TrainingState.INTERRUPTED:
            return f"it was interrupted: {report.message}"
        if report.state is not TrainingState.SUCCEEDED:
            return report.message if report.has_ended else ""
        run.ended_at = run.ended_at or now
        return _UNUSED if now - run.ended_at > PICK_UP else ""


def _build_task(body: Object) -> Task:
    """Describe the backtest, with all that its worker would otherwise read from the API server."""
    status = body["status"]
    plain = {**read_serving_spec(body), "gates": json.loads(status["backtestGates"])}
    spec, name = Spec.model_validate(plain), name_of(body)
    step, retraining = spec.strategy.backtest or BacktestStep(), spec.retraining or Retraining()
    kept = {key: status[key] for key in ("phase", "stable", "candidate")}
    shown = {
        "metadata": {"name": name, "namespace": namespace_of(body)},
        "spec": plain,
        "status": kept | {"history": [one | {"cause": ""} for one in status.get("history", ())]},
    }
    identity = f"{body['metadata']['uid']}/{status['attempt']}"
    return Task(
        request=Request(
            name=build_task_name(f"backtest-{name}", identity),
            is_check=True,
            backtest=json.dumps(shown),
        ),
        retraining=retraining.model_copy(update={"cron_job": step.cron_job or retraining.cron_job}),
        timeout=step.max_duration,
        deployment=body,
    )
