"""Submits the newest version of each staged label, and saves the progress."""

import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby, islice
from operator import itemgetter
from typing import Any, Final, NamedTuple

from sluice_ledger.batch import MAX_REPORTED, BatchResult
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.label_parser import labels_agree
from sluice_ledger.records import Label
from sluice_ledger.scopes import AMBIGUOUS

from sluice.services.labels.file_submission import BATCH, MAX_SHOWN, format_contradictions
from sluice.services.labels.incremental.progress import (
    POSITIONS,
    ImportDocument,
    InFlight,
    Progress,
)
from sluice.services.labels.incremental.staging import SUBMITTED, Entry, StagedRows
from sluice.services.labels.outcome_files import parse_label
from sluice.services.labels.table_file import TableRow

_FATES: Final = ("new", "known", "corrected", "contradicting", "erased", "unsampled")
_NO_PREDICTION: Final = "UnknownRequestId"
_PARTS_PER_BATCH: Final = 500
"""The progress of a table with many files is large, so it is saved less often."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendOptions:
    """How the staged rows are submitted."""

    floor: float
    """A row with a lower rank cannot be recognized, so it replaces no label. It also needs a stored
    prediction, because it may have expired."""
    correct: bool
    deployment: str
    in_flight: InFlight


class _Due(NamedTuple):
    position: int
    rank: float
    key: int
    label: Label
    versions: list[Entry]

    @property
    def hashed(self) -> int:
        return self.versions[0][1]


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
        self.reject(_count_refused(labels, result), *reasons)
        self.contradictions += format_contradictions(result.contradictions, ())
        self.unpredicted += result.unpredicted
        del self.contradictions[MAX_SHOWN:], self.unpredicted[MAX_REPORTED:]
        self.has_ambiguous |= any(one.code == AMBIGUOUS for one in result.refused)
        self.first_id = self.first_id or labels[0].request_id
        self.retention_days = result.retention_days or self.retention_days

    def add_old(self, labels: Sequence[Label], result: BatchResult) -> None:
        """Add the outcome for labels that may since have expired or been corrected."""
        self.counts.update(kept=result.contradicting, unanswered=result.unanswered)
        self.counts.update(new=result.new, known=result.known, erased=result.erased)
        invalid = [one for one in result.refused if one.code != _NO_PREDICTION]
        self.reject(
            len(invalid), *(f"{labels[one.index].request_id}: {one.reason}" for one in invalid)
        )
        self.counts["skipped"] += _count_refused(labels, result) - len(invalid)
        self.first_id = self.first_id or labels[0].request_id
        self.retention_days = result.retention_days or self.retention_days

    def reject(self, count: int, *reasons: str) -> None:
        """Count invalid labels."""
        self.counts["rejected"] += count
        self.rejections += reasons[: MAX_SHOWN - len(self.rejections)]


def send_labels(
    ledger: Ledger,
    staged: StagedRows,
    progress: Progress,
    store: ImportDocument[Progress],
    options: SendOptions,
    *,
    before_save: Callable[[ImportReport], None],
    forget: Callable[[int], None],
    remember: Callable[[Sequence[Entry]], None],
) -> ImportReport:
    """Submit what the ledger lacks. After a crash, it ignores the batch that is sent again.

    Later runs skip the rows before a saved position, so `before_save` must record their problems.
    The caller saves the last position.
    `forget` receives the key of each label that may have been rejected, and `remember` the
    entries of all others, after each batch.

    Raises:
        LedgerError: The ledger is unavailable, or another run has started.
    """
    report, sent = ImportReport(), [one.sent for one in progress.parts]
    report.counts["skipped"] = progress.skipped

    if (start := min(sent, default=POSITIONS)) < POSITIONS:
        ends = {SUBMITTED: POSITIONS, **dict(enumerate(sent))}
        due = _select_due(staged.iterate(start), ends, report, options, forget)
        batches = 0
        while batch := list(islice(due, BATCH)):
            if batches % (len(sent) // _PARTS_PER_BATCH + 1) == 0:
                before_save(report)
                saved = progress.advance(batch[0].position)
                saved.has_rejected |= report.counts["rejected"] > 0
                saved.skipped = report.counts["skipped"]
                store.save(saved)
            rejected = set(_submit(ledger, batch, options, report))
            for key in rejected:
                forget(key)
            before_save(report)
            remember([entry for one in batch if one.key not in rejected for entry in one.versions])
            batches += 1
    before_save(report)
    return report


def _submit(
    ledger: Ledger, batch: list[_Due], options: SendOptions, report: ImportReport
) -> Iterator[int]:
    """Submit a batch, and yield the key of each label that may have been rejected."""
    floor, stored = options.floor, options.in_flight.stored
    listed = [one for one in batch if one.rank >= floor]
    if again := [one for one in listed if stored.get(one.key) == one.hashed]:
        labels = [replace(one.label, correction=False) for one in again]
        result = ledger.take_labels(labels)  # only to learn which ones were rejected
        known = result.known + result.contradicting
        report.add(labels, replace(result, known=known, contradicting=0, contradictions=()))
        yield from _list_refused(again, result)
    if due := [one for one in listed if stored.get(one.key) != one.hashed]:
        labels, rows = [one.label for one in due], {one.key: one.hashed for one in due}
        receipt = options.in_flight.announce(rows) if options.correct else ""
        report.add(labels, result := ledger.take_labels(labels, receipt=receipt))
        yield from _list_refused(due, result)
    if old := [one for one in batch if one.rank < floor]:
        labels = [replace(one.label, correction=False) for one in old]
        report.add_old(labels, result := ledger.take_labels(labels, answered_only=True))
        for refusal in (one for one in result.refused if one.code != _NO_PREDICTION):
            yield old[refusal.index].key


def _list_refused(due: list[_Due], result: BatchResult) -> list[int]:
    is_listed = len(result.refused) == _count_refused(due, result)
    return [due[one.index].key for one in result.refused] if is_listed else [one.key for one in due]


def _count_refused(labels: Sequence[object], result: BatchResult) -> int:
    return len(labels) - sum(int(getattr(result, name)) for name in _FATES)


def _select_due(
    rows: Iterator[tuple[Any, ...]],
    sent: Mapping[int, int],
    report: ImportReport,
    options: SendOptions,
    forget: Callable[[int], None],
) -> Iterator[_Due]:
    now, deployment, correct = time.time(), options.deployment, options.correct
    for (position, request, row, own), versions in groupby(rows, itemgetter(0, 1, 2, 3)):
        rank, part, label, subject, key, rival, entries = _pick_newest(versions, sent)
        if position < sent[part]:
            continue
        if not (request and label):
            report.counts["empty"] += len(entries)
            continue
        found = None
        if rival:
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
            found = _parse(cells, report, deployment, correct=correct)
        else:
            found = Label(
                request_id=request,
                row=0,
                label=label,
                at=now,
                correction=correct,
                deployment=deployment,
            )
        if found:
            yield _Due(position, rank, key, found, entries)
        else:
            forget(key)


def _pick_newest(
    versions: Iterator[tuple[Any, ...]], sent: Mapping[int, int]
) -> tuple[float, int, str, str, int, str, list[Entry]]:
    """Return the rank, part, label, subject and key, a label that ties, and all rows' entries."""
    _, request, _, _, rank, remainder, part, label, subject, key, hashed = next(versions)
    rival, entries = "", [(key, hashed, rank)]
    for *_, other_rank, other_remainder, other_part, other, _, _, other_hash in versions:
        entries.append((key, other_hash, other_rank))
        if (other_rank, other_remainder) == (rank, remainder) or not request:
            part, label = min(part, other_part, key=sent.__getitem__), label or other
            rival = other if other and not labels_agree(label, other, ()) else rival
    return rank, part, label, subject, key, rival, entries


def _parse(
    cells: dict[str, str], report: ImportReport, deployment: str, *, correct: bool
) -> Label | None:
    try:
        return parse_label(
            TableRow(location=cells["request_id"], cells=cells), deployment, correct=correct
        )
    except LedgerError as error:
        report.reject(1, error.problem)
        return None
