"""Computes project fingerprints through a launcher, in order and with limited concurrency."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from sluice_core.api.retraining import Retraining
from sluice_core.api.server import get_model_uri
from sluice_core.api.trainingrun import TrainingState
from sluice_kube.errors import ClusterError
from sluice_kube.resources import Object, name_of, namespace_of

from sluice_monitor.retraining.launcher import (
    Launcher,
    LaunchError,
    Report,
    Request,
    Task,
    build_task_name,
)

LONGEST_CHECK: Final = timedelta(minutes=30)
RETRY_INTERVAL: Final = timedelta(minutes=5)
"""A failed check is retried after this time, if `checkInterval` is longer."""
_POLL_INTERVAL: Final = timedelta(seconds=1)


@dataclass(slots=True, kw_only=True)
class _Check:
    task: Task
    occasion: object
    report: Report | None = None
    obstacle: str = ""
    """Why the launcher has not started it."""
    read_at: datetime | None = None
    """When the report was first returned."""


class InputChecks:
    """Caches the last check of each deployment. After a restart, checks simply run again."""

    def __init__(self, launcher: Launcher, limit: int) -> None:
        self._launcher = launcher
        self._limit = limit
        self._last: dict[str, _Check] = {}
        self._queue: list[_Check] = []
        self._running: list[_Check] = []
        self._polled_at: datetime | None = None

    def read(
        self, deployment: Object, retraining: Retraining, occasion: object, now: datetime
    ) -> Report | None:
        """Return the report of a recent check, or None while a check is in progress.

        Args:
            deployment: The deployment whose project is checked.
            retraining: The retraining settings from its spec.
            occasion: Identifies the trigger. A check for another occasion is out of date.
            now: The current time.
        """
        self._collect_reports(now)
        key = f"{namespace_of(deployment)}/{name_of(deployment)}"
        check = self._last.get(key)
        if check and check.report and (check.occasion != occasion or _is_old(check, now)):
            self._launcher.release(check.task.request.name)
            check = None
        if check is None:
            name = build_task_name(f"{name_of(deployment)}-check", f"{key} {occasion} {now}")
            uri = get_model_uri(deployment["spec"]["model"])
            task = Task(
                request=Request(name=name, deployment=key, uri=uri, is_check=True),
                retraining=retraining,
                timeout=min(retraining.timeout, LONGEST_CHECK),
                deployment=deployment,
            )
            check = self._last[key] = _Check(task=task, occasion=occasion)
            self._queue.append(check)
        self._start_queued()
        if check.report:
            check.read_at = check.read_at or now
        return check.report

    def describe_wait(self, deployment: Object) -> str:
        """Return the state of the check for which `read` has returned None."""
        check = self._last[f"{namespace_of(deployment)}/{name_of(deployment)}"]
        if check.obstacle:
            return f"Waiting to check for changes: {check.obstacle}"
        return "Checking data, code, packages and parameters for changes"

    def _collect_reports(self, now: datetime) -> None:
        if self._polled_at and abs(now - self._polled_at) < _POLL_INTERVAL:
            return
        self._polled_at = now
        for check in self._running:
            check.report = self._poll(check)
        self._running = [check for check in self._running if check.report is None]

    def _poll(self, check: _Check) -> Report | None:
        task = check.task
        try:
            report = self._launcher.poll(namespace_of(task.deployment), task.request.name)
        except ClusterError as error:
            return _report_failure(str(error))
        if report is None:
            return _report_failure(
                "the check for changed inputs was deleted before its result was read"
            )
        check.obstacle = report.message
        return report if report.has_ended else None

    def _start_queued(self) -> None:
        while self._queue and len(self._running) < self._limit:
            check = self._queue.pop(0)
            try:
                self._launcher.start(check.task)
            except (LaunchError, ClusterError) as error:
                check.report = _report_failure(str(error))
            else:
                self._running.append(check)


def _is_old(check: _Check, now: datetime) -> bool:
    interval = check.task.retraining.check_interval
    if check.report and check.report.state is not TrainingState.SUCCEEDED:
        interval = min(interval, RETRY_INTERVAL)
    return check.read_at is not None and abs(now - check.read_at) >= interval


def _report_failure(message: str) -> Report:
    return Report(state=TrainingState.FAILED, message=message)
