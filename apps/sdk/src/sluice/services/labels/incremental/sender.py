"""Submits the newest version of each staged label, and saves the progress."""

import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby, islice
from operator import itemgetter
from typing import Any, Final

from sluice_ledger.batch import MAX_REPORTED, BatchResult
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.label_parser import labels_agree
from sluice_ledger.records import Label
from sluice_ledger.scopes import AMBIGUOUS

from sluice.services.labels.file_submission import BATCH, MAX_SHOWN, format_contradictions
from sluice.services.labels.incremental.progress import NO_RANK, POSITIONS, ImportDocument, Progress
from sluice.services.labels.incremental.staging import SUBMITTED, StagedRows
from sluice.services.labels.outcome_files import parse_label
from sluice.services.labels.table_file import TableRow

_FATES: Final = ("new", "known", "corrected", "contradicting", "erased", "unsampled")
_PARTS_PER_BATCH: Final = 500
"""The progress of a table with many files is large, so it is saved less often."""


@dataclass(slots=True, kw_only=True)
class ImportReport:
    """The counts of a run, and the first examples of each problem."""

    counts: Counter[str] = field(default_factory=Counter)
    rejections: list[str] = field(default_factory=list)
    contradictions: list[str] = field(default_factory=list)
    unpredicted: list[str] = field(default_factory=list)
    first_id: str = ""
    retention_days: int = 0
    has_ambiguous: bool = False

    def add(self, labels: Sequence[Label], result: BatchResult) -> None:
        """Add the outcome of a submission. The service lists only the first rejections."""
        fates = {name: getattr(result, name) for name in _FATES}
        self.counts.update(fates, unanswered=result.unanswered)
        reasons = [f"{labels[one.index].request_id}: {one.reason}" for one in result.refused]
        self.reject(len(labels) - sum(fates.values()), *reasons)
        self.contradictions += format_contradictions(result.contradictions, ())
        self.unpredicted += result.unpredicted
        del self.contradictions[MAX_SHOWN:], self.unpredicted[MAX_REPORTED:]
        self.has_ambiguous |= any(one.code == AMBIGUOUS for one in result.refused)
        self.first_id = self.first_id or labels[0].request_id
        self.retention_days = result.retention_days or self.retention_days

    def add_repeated(self, labels: Sequence[Label], result: BatchResult) -> None:
        """Add the outcome for labels that may since have expired or been corrected."""
        self.counts.update(
            new=result.new, known=result.known, erased=result.erased, kept=result.contradicting
        )
        for one in result.refused:
            if one.code != "UnknownRequestId":
                self.reject(1, f"{labels[one.index].request_id}: {one.reason}")

    def reject(self, count: int, *reasons: str) -> None:
        """Count invalid labels."""
        self.counts["rejected"] += count
        self.rejections += reasons[: MAX_SHOWN - len(self.rejections)]


def send_labels(
    ledger: Ledger,
    staged: StagedRows,
    progress: Progress,
    store: ImportDocument[Progress],
    *,
    floor: float,
    correct: bool,
    deployment: str,
    before_save: Callable[[ImportReport], None],
) -> ImportReport:
    """Submit what the ledger lacks. After a crash, it ignores the batch that is sent again.

    Later runs skip the rows before a saved position, so `before_save` must record their problems.
    The caller saves the last position. A repeated row below the rank `floor` cannot be recognized,
    so it can only add a missing label to a stored prediction.

    Raises:
        LedgerError: The ledger is unavailable, or another run has started.
    """
    report, sent = ImportReport(), [one.sent for one in progress.parts]
    floor = floor if progress.may_repeat else NO_RANK

    if (start := min(sent, default=POSITIONS)) < POSITIONS:
        ends = {SUBMITTED: POSITIONS, **dict(enumerate(sent))}
        due = _select_due(staged.iterate(start), ends, report, deployment, correct=correct)
        batches = 0
        while batch := list(islice(due, BATCH)):
            if batches % (len(sent) // _PARTS_PER_BATCH + 1) == 0:
                before_save(report)
                store.save(progress.advance(batch[0][0]))
            if labels := [one for _, rank, one in batch if rank >= floor]:
                report.add(labels, ledger.take_labels(labels))
            if labels := [replace(one, correction=False) for _, rank, one in batch if rank < floor]:
                report.add_repeated(labels, ledger.take_labels(labels, answered_only=True))
            batches += 1
    before_save(report)
    return report


def _select_due(
    rows: Iterator[tuple[Any, ...]],
    sent: Mapping[int, int],
    report: ImportReport,
    deployment: str,
    *,
    correct: bool,
) -> Iterator[tuple[int, float, Label]]:
    now = time.time()
    for (position, request, row, own), versions in groupby(rows, itemgetter(0, 1, 2, 3)):
        rank, remainder, part, label, subject = next(versions)[4:]
        is_due, rival, count = position >= sent[part], "", 1
        for *_, other_rank, other_remainder, other_part, other, _ in versions:  # noqa: B031
            count += 1
            if (other_rank, other_remainder) == (rank, remainder) or not request:
                is_due, label = is_due or position >= sent[other_part], label or other
                rival = other if other and not labels_agree(label, other, ()) else rival
        if not is_due:
            continue
        if not (request and label):
            report.counts["empty"] += count
        elif rival:
            report.reject(
                1, f"{request}: it has the labels {label!r} and {rival!r}, and neither is newer"
            )
        elif row or subject or own or "+" in request:  # other rows have nothing to parse
            cells = {
                "request_id": request,
                "row": row,
                "label": label,
                "subject": subject,
                "deployment": own,
            }
            yield from (
                (position, rank, one) for one in _parse(cells, report, deployment, correct=correct)
            )
        else:
            yield (
                position,
                rank,
                Label(
                    request_id=request,
                    row=0,
                    label=label,
                    at=now,
                    correction=correct,
                    deployment=deployment,
                ),
            )


def _parse(
    cells: dict[str, str], report: ImportReport, deployment: str, *, correct: bool
) -> Iterator[Label]:
    try:
        yield parse_label(
            TableRow(location=cells["request_id"], cells=cells), deployment, correct=correct
        )
    except LedgerError as error:
        report.reject(1, error.problem)
