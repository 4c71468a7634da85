"""Moves the logged rows of one revision from the ledger to verdicts and a report."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Final

from pydantic import ValidationError
from sluice_core.text import format_message
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.served_rows import SkewVerdict, WaitingRow
from sluice_package.logged_features import LoggedViews

from sluice_monitor.skew.lag import PERSISTENT
from sluice_monitor.skew.report import SkewReport

if TYPE_CHECKING:
    from sluice_monitor.skew.check import CheckedRow
    from sluice_monitor.skew.sources import OfflineViews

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
