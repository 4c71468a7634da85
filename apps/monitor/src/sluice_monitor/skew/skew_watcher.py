"""Runs the skew checks of one deployment beside the monitor's passes."""

import logging
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Final

from pydantic import ValidationError
from sluice_core.api.modelmonitor import Signal, SkewStatus
from sluice_core.text import format_message
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.served_rows import SkewVerdict, WaitingRow
from sluice_package.logged_features import LoggedViews

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.finding import Finding
from sluice_monitor.skew.report import PERSISTENT, SkewReport, judge_skew
from sluice_monitor.watcher import Poll

if TYPE_CHECKING:
    from sluice_monitor.skew.check import CheckedRow
    from sluice_monitor.skew.sources import OfflineViews

PAUSE_FACTOR: Final = 9
"""A check is followed by a pause of this many times its duration, so it takes 10% of the time."""
MAX_TRIAL_LOOKUP_SECONDS, MAX_LOOKUP_SECONDS = 20, 300
"""The longest wait before looking again for the views of a candidate, or of another revision."""

_log = logging.getLogger(__name__)

MAX_PAGES: Final = 5
"""The page limit per check, which is 10,000 rows."""
MAX_SOURCE_DELAY: Final = timedelta(minutes=10)
"""How long rows wait for a source that is behind the store, before they are given up."""


class RevisionSkew:
    """The skew of one revision. Any method may raise a `LedgerError`."""

    def __init__(self, ledger: Ledger, deployment: str, revision: str) -> None:
        self._ledger, self._deployment, self._revision = ledger, deployment, revision
        self._views = ""
        self._behind_since: datetime | None = None
        self.report: SkewReport | None = None
        """None until `load` finds that the revision logs features."""

    def load(self) -> None:
        """Look for the revision's views, and resume from its stored report."""
        if views := self._ledger.get_document(self._build_key(DocumentKind.VIEWS)):
            saved = self._ledger.get_document(self._build_key(DocumentKind.SKEW))
            self._views = views.body
            try:
                self.report = SkewReport.model_validate_json(saved.body if saved else "{}")
            except ValidationError:
                self.report = SkewReport()

    def forget_erased(self) -> None:
        """Load a report with examples again, because an erasure deletes them from the ledger."""
        if self.report and any(one.examples for one in self.report.periods):
            self.load()

    def read_waiting(self) -> list[WaitingRow]:
        """Return the oldest rows that have no verdict."""
        rows = list[WaitingRow]()
        for _ in range(MAX_PAGES):
            cursor = rows[-1].sequence if rows else 0
            page = self._ledger.read_served(self._deployment, self._revision, cursor)
            rows += page.rows
            if not page.has_more:
                break
        return rows

    def check(self, rows: Sequence[WaitingRow], offline: "OfflineViews", now: datetime) -> None:
        """Record a verdict on each row. Rows that cannot be checked yet stay in the ledger."""
        from sluice_monitor.skew.check import check_rows, summarize  # noqa: PLC0415 - DuckDB
        from sluice_monitor.skew.sources import UnreadableViewError  # noqa: PLC0415 - DuckDB

        report = self.report or SkewReport()
        try:
            checked = check_rows(rows, LoggedViews.model_validate_json(self._views), offline)
        except UnreadableViewError as error:
            self._save(report, str(error))
            return
        except ValidationError:
            self._save(report, "the monitor cannot read the revision's views; upgrade the monitor")
            return
        self.forget_erased()
        report, final = self.report or report, self._drop_early(checked, now)
        period = summarize(final, now)
        lag = report.add(period).assess_lag({})
        doubt = lag.message if lag and lag.reason == PERSISTENT and not lag.is_minor else ""
        checks = [one.to_check(accept_lag=not doubt) for one in final]
        if self._ledger.record_checks(self._deployment, self._revision, checks):
            report = report.add(period.model_copy(update={"doubt": period.doubt or doubt}))
        elif checks:  # another monitor was faster, and writes the report
            self.load()
            return
        is_decided = any(one.verdict is not SkewVerdict.UNCHECKED for one in checks)
        is_blocked = checked[-1].is_early or not is_decided
        self._save(report, checked[-1].doubt if is_blocked else "")

    def _drop_early(self, rows: list["CheckedRow"], now: datetime) -> list["CheckedRow"]:
        is_behind = any(one.is_early for one in rows)
        self._behind_since = (self._behind_since or now) if is_behind else None
        if self._behind_since is None or now - self._behind_since > MAX_SOURCE_DELAY:
            return rows
        return [one for one in rows if not one.is_early]

    def _save(self, report: SkewReport, problem: str) -> None:
        problem, key = format_message(problem), self._build_key(DocumentKind.SKEW_PROBLEM)
        report = report.model_copy(update={"problem": problem})
        if problem:
            self._ledger.put_document(key, problem)
        elif self.report is None or self.report.problem:
            self._ledger.delete_document(key)
        self.report = report
        self._ledger.put_document(self._build_key(DocumentKind.SKEW), report.model_dump_json())

    def _build_key(self, kind: DocumentKind) -> DocumentKey:
        return DocumentKey(kind=kind, deployment=self._deployment, name=self._revision)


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
