"""Remembers a model's trainers and verdicts from the audit log, so that a pass needs no I/O."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from sluice_base.masking import hide_passwords
from sluice_core.phase import Outcome
from sluice_core.types import Revision
from sluice_ledger.audit import AuditEntry, AuditQuery
from sluice_ledger.audit.entries import AuditPage
from sluice_ledger.audit.trainers import ORIGIN_KINDS, list_trainers
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger

from sluice_operator.controller.audit.sender import Recorded
from sluice_operator.rollout.rules.rejections import LOAD_FAILURES, is_same_package


class TrainerIndex:
    """The trainers by digest. One thread at a time updates it, and any thread may read it."""

    def __init__(self) -> None:
        self._reports: dict[str, tuple[AuditEntry, ...]] = {}
        self._cursor, self._is_confined = 0, False
        self.version = 0
        """Increases with the first update, and with each one that finds entries."""

    def find(self, digest: str) -> tuple[str, ...] | None:
        """Return the trainers of a package, or None before the first update."""
        return list_trainers(self._reports.get(digest, ())) if self.version else None

    def rewind(self) -> None:
        """Read from the start next time, because a restored log reuses sequence numbers."""
        self._cursor = 0

    def update(self, ledger: Ledger) -> None:
        """Read the new entries of all readable namespaces, or raise `LedgerError`."""
        more, has_news = True, not self.version
        while more:
            page = self._read_page(ledger)
            for entry in page.entries:
                brief = replace(
                    entry, data={key: entry.data.get(key) for key in ("copied", "imported")}
                )
                self._reports[entry.digest] = *self._reports.get(entry.digest, ()), brief
                has_news = True
            self._cursor, more = page.cursor, page.more
        self.version += has_news

    def _read_page(self, ledger: Ledger) -> AuditPage:
        query = AuditQuery(kinds=ORIGIN_KINDS)
        if not self._is_confined:
            try:
                return ledger.in_namespace("").read_audit(query, self._cursor)
            except LedgerError as error:
                if error.code != "NamespaceForbidden":
                    raise
                self._is_confined = True
        return ledger.read_audit(query, self._cursor)


class _Ending(NamedTuple):
    time: datetime
    revision: Revision
    outcome: str


class VerdictIndex:
    """The promotions and rollbacks in one namespace's audit log.

    With it, a recreated deployment knows its rolled-back models.
    """

    def __init__(self) -> None:
        self._endings: defaultdict[str, set[_Ending]] = defaultdict(set)

    def add(self, verdict: Recorded) -> None:
        """Add an entry of the kind `verdict`. Order and repetition do not matter."""
        self._endings[verdict.deployment].update(_list_endings(verdict))

    def find_rejection(self, deployment: str, wanted: Revision) -> str:
        """Return `Observation.rejection`, from the model's latest outcome under this name."""
        shown = Revision(name="", uri=hide_passwords(wanted.uri), digest=wanted.digest)
        endings = self._endings.get(deployment, ())
        same = (one for one in endings if is_same_package(one.revision, shown))
        last = max(same, key=lambda one: one.time, default=None)
        if last is None or last.outcome == Outcome.PROMOTED:
            return ""
        return f"ended as {last.outcome} on {last.time:%Y-%m-%d}, according to the audit log"


def _list_endings(verdict: Recorded) -> Iterator[_Ending]:
    """A redacted entry has no data. Other requirements may fix a model that did not load."""
    data, outcome = verdict.data, verdict.data.get("outcome")
    has_run = data.get("peakWeight") or data.get("code") not in LOAD_FAILURES
    is_counted = has_run and outcome in {Outcome.PROMOTED, Outcome.ROLLED_BACK, Outcome.UNDONE}
    for model, ending in ((is_counted and data, outcome), (data.get("undone"), Outcome.UNDONE)):
        if model:
            revision = Revision(name="", uri=model.get("uri", ""), digest=model.get("digest", ""))
            yield _Ending(verdict.time, revision, str(ending))
