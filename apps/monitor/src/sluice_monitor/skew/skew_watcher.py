"""Schedules the skew checks of one deployment, which run beside the monitor's passes."""

import logging
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final

from sluice_core.api.modelmonitor import Signal, SkewStatus
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.finding import Finding
from sluice_monitor.skew.report import judge_skew
from sluice_monitor.skew.revision_skew import RevisionSkew
from sluice_monitor.watcher import Poll

PAUSE_FACTOR: Final = 9
"""A check is followed by a pause of this many times its duration, so it takes 10% of the time."""
MAX_TRIAL_LOOKUP_SECONDS, MAX_LOOKUP_SECONDS = 20, 300
"""The longest wait before looking again for the views of a candidate, or of another revision."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SkewResources:
    """What the deployments of one monitor share."""

    sources: Sequence[str] | None = None
    """Prefixes of the locations that may be read. None allows all."""
    turn: threading.Lock = field(default_factory=threading.Lock)
    """Held during a check, so that only one uses memory at a time."""


@dataclass(slots=True)
class _Revision:
    skew: RevisionSkew
    first_seen: float
    looked_at: float | None = None


class SkewWatcher:
    """Checks the stable revision and the latest candidate, if they have feature views."""

    def __init__(self, ledger: Ledger, resources: SkewResources) -> None:
        self._ledger, self._resources = ledger, resources
        self._revisions = dict[str, _Revision]()
        self._thread: threading.Thread | None = None
        self._duration, self._started_at, self._error = 0.0, 0.0, ""

    def assess(self, found: Assessment, deployment: Deployment, poll: Poll) -> Assessment:
        """Start a check if one is due, and add the latest results to an assessment."""
        error = poll.error
        try:
            if not error:
                self._follow(deployment, poll)
        except LedgerError as failure:
            error = str(failure)
        statuses = tuple(
            report.to_status(name)
            for name, one in self._revisions.items()
            if (report := one.skew.report) is not None
        )
        statuses = tuple(_show_problem(one, deployment, error or self._error) for one in statuses)
        stable = next((one for one in statuses if one.revision == deployment.stable.name), None)
        if stable is None:
            return replace(found, skew=statuses)
        findings: list[Finding] = [f for f in found.findings if f.signal is not Signal.FEATURE_SKEW]
        report = self._revisions[stable.revision].skew.report
        importances = {one.name: one.importance for one in found.inputs}
        lag = report.assess_lag(importances, found.input_count) if report else None
        findings.append(judge_skew(stable, poll.now, lag))
        return replace(found, skew=statuses, findings=tuple(findings))

    def wait(self, seconds: float) -> None:
        """Wait for a running check to end."""
        if self._thread is not None:
            self._thread.join(seconds)

    def _follow(self, deployment: Deployment, poll: Poll) -> None:
        self._revisions = {
            name: self._revisions.get(name)
            or _Revision(RevisionSkew(self._ledger, deployment.name, name), poll.uptime)
            for name in filter(None, (deployment.stable.name, deployment.challenger))
        }
        for name, one in self._revisions.items():
            is_on_trial = deployment.is_on_trial and name == deployment.challenger
            longest = MAX_TRIAL_LOOKUP_SECONDS if is_on_trial else MAX_LOOKUP_SECONDS
            if one.skew.report is None and _is_lookup_due(one, poll.uptime, longest):
                one.skew.load()
                one.looked_at = poll.uptime
        logging_ones = [one.skew for one in self._revisions.values() if one.skew.report is not None]
        is_running = self._thread is not None and self._thread.is_alive()
        for skew in () if is_running else logging_ones:
            skew.forget_erased()
        is_due = poll.uptime - self._started_at >= (1 + PAUSE_FACTOR) * self._duration
        if logging_ones and is_due and not is_running:
            self._started_at = poll.uptime
            self._thread = threading.Thread(
                target=self._run, args=(logging_ones, poll.now), name="skew", daemon=True
            )
            self._thread.start()

    def _run(self, revisions: Sequence[RevisionSkew], now: datetime) -> None:
        with self._resources.turn:
            began, before = time.monotonic(), self._error
            try:
                self._check(revisions, now)
                self._error = ""
            except LedgerError as error:
                self._error = str(error)
            except Exception as error:  # noqa: BLE001 - its text could contain personal values
                self._error = f"the check failed with an unexpected {type(error).__name__}"
            self._duration = time.monotonic() - began
        if self._error not in {"", before}:
            _log.warning("Feature skew is not checked: %s", self._error)

    def _check(self, revisions: Sequence[RevisionSkew], now: datetime) -> None:
        waiting = [(one, rows) for one in revisions if (rows := one.read_waiting())]
        if not waiting:
            return
        from sluice_monitor.skew.sources import OfflineViews  # noqa: PLC0415 - imports DuckDB

        with ExitStack() as stack:
            offline = OfflineViews(stack, self._resources.sources)
            for revision, rows in waiting:
                revision.check(rows, offline, now)


def _show_problem(status: SkewStatus, deployment: Deployment, error: str) -> SkewStatus:
    """Add the monitor's own error. A revision that no longer serves has no problem to alert on."""
    is_serving = deployment.is_on_trial or status.revision == deployment.stable.name
    problem = (error or status.problem) if is_serving else ""
    return SkewStatus.model_validate(dict(status) | {"problem": problem})


def _is_lookup_due(revision: _Revision, uptime: float, longest: float) -> bool:
    """Look less and less often, because most models have no views."""
    if revision.looked_at is None:
        return True
    return uptime - revision.looked_at >= min((uptime - revision.first_seen) / 4, longest)
