"""Batches of records submitted to the ledger, and their outcomes."""

import hashlib
import re
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain, compress, repeat
from operator import attrgetter
from typing import Any, overload

from typing_extensions import override

from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.errors import Refusal
from sluice_ledger.label_parser import LabelParser, may_be_predicted, refusal_reason
from sluice_ledger.records import KpiEvent, Label, Prediction

MAX_REPORTED = 100
"""Maximum conflicts and rejections listed individually per request. All of them are counted."""
ALL_ROWS = -1
"""The row that stands for a whole request."""
_TWO_DIGESTS = re.compile("[0-9a-f]{64} [0-9a-f]{64}")

Columns = Mapping[str, list[Any]]
"""The values of each field of `Prediction`, in lists of equal length."""
OPTIONAL_COLUMN = "row_subject"
"""It is omitted if it has no value."""
_MAX_REPEATED = 128


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestSubject:
    """The person that a request, or one of its rows, is about."""

    request_id: str
    subject: bytes
    """The SHA-256 digest of the subject. A ledger stores only a keyed digest of it."""
    row: int = ALL_ROWS


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordBatch:
    """Records that were submitted together and are stored atomically."""

    predictions: Sequence[Prediction] = ()
    labels: tuple[Label, ...] = ()
    events: tuple[KpiEvent, ...] = ()
    subjects: tuple[RequestSubject, ...] = ()
    answered_only: bool = False
    """Whether to reject labels that have no matching prediction yet."""
    receipt: str = ""
    """`NAME.TOKEN`, each of 32 hexadecimal digits. The commit sets the label import's document
    `NAME-receipt` to `TOKEN COUNT`, so that a sender who gets no response can look it up."""
    namespace: str = ""

    @property
    def records(self) -> tuple[Prediction | Label | KpiEvent, ...]:
        """The predictions, labels and events."""
        return (*self.predictions, *self.labels, *self.events)


@dataclass(frozen=True, slots=True, kw_only=True)
class Contradiction:
    """A record that was not applied because it conflicts with a stored one."""

    request_id: str
    row: int
    kept: str
    """The value that was stored first and remains in effect."""
    refused: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchResult:
    """The outcome of one `RecordBatch`. Subjects are not counted."""

    new: int = 0
    known: int = 0
    """Duplicates of stored records."""
    contradicting: int = 0
    """Records that conflict with stored ones. They are stored separately and never used."""
    erased: int = 0
    """Records that were discarded because their request has been erased."""
    corrected: int = 0
    """Labels that replaced an earlier label."""
    unanswered: int = 0
    """New labels and events that have no matching prediction yet."""
    unsampled: int = 0
    """Labels and events whose prediction is not in the ledger's sample. They are not `new`."""
    contradictions: tuple[Contradiction, ...] = ()
    """The first conflicting records."""
    unpredicted: tuple[str, ...] = ()
    """The first new labels that match no revision that predicted their row. This happens if a
    revision lacks the class, or has not declared its classes and has not predicted the value
    recently. These labels count as errors.
    """
    refused: tuple[Refusal, ...] = ()
    """Rejected labels: they are of the wrong type, or a required prediction is missing."""
    retention_days: int = 0
    """The retention period, if unmatched records may refer to predictions that have expired."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnpredictedLabels:
    """Collects the labels of a batch that match no revision that predicted their row."""

    parsers: Mapping[tuple[str, str], LabelParser]
    """Label parsers by deployment and revision, for revisions that declared their classes."""
    find_words: Callable[[tuple[str, str]], Collection[str | None]]
    """Returns the recent predictions of a revision without a parser. See `may_be_predicted`."""
    found: dict[str, None] = field(default_factory=dict)
    """The first unmatched labels, in order."""
    _matched: set[tuple[object, ...]] = field(default_factory=set)

    def check(self, label: str, answered_by: Collection[tuple[str, str]]) -> None:
        """Check a new label. A label without a prediction is skipped, as it may still match."""
        key = label, *answered_by
        if key in self._matched or label in self.found or len(self.found) == MAX_REPORTED:
            return
        if answered_by and not any(self._may_predict(by, label) for by in answered_by):
            self.found[label] = None
        else:
            self._matched.add(key)

    def _may_predict(self, by: tuple[str, str], label: str) -> bool:
        if by in self.parsers:
            return self.parsers[by].find_class(label) is not None
        return may_be_predicted(label, self.find_words(by))


@dataclass(frozen=True, slots=True, kw_only=True)
class ErasureResult:
    """Counts of the records that an erasure deleted."""

    requests: int
    predictions: int
    labels: int
    events: int
    reviews: int = 0
    served_rows: int = 0
    recorded_inputs: int = 0
    archived_predictions: int = 0


def sha256_digest(text: str) -> bytes:
    """Return the SHA-256 digest that identifies a subject or an erased request."""
    return hashlib.sha256(text.encode()).digest()


def digest_user(user: str) -> str:
    """Return the subject under which a model server records a user's requests."""
    return hashlib.sha256(user.encode(errors="replace")).hexdigest()


def join_subjects(first: str | None, second: str | None) -> str | None:
    """Return the `row_subject` of a row that is about up to two people, given their digests."""
    return f"{first} {second}" if first and second and first != second else first or second


def split_subject(text: str) -> list[str]:
    """Return the digests that `join_subjects` has joined. Any other text is one subject."""
    return text.split() if _TWO_DIGESTS.fullmatch(text) else [text]


def find_subjects(records: Sequence[Any]) -> tuple[RequestSubject, ...]:
    """Return the subjects of requests and rows that some records of one type name."""
    if isinstance(records, PredictionColumns):
        columns = records.columns
        requests, users, others = (
            columns["request_id"],
            columns["subject"],
            columns.get(OPTIONAL_COLUMN, ()),
        )
        of_requests = compress(zip(requests, repeat(ALL_ROWS), users), users) if any(users) else ()
        of_rows = compress(zip(requests, columns["row"], others, strict=False), others)
        return _link(chain(of_requests, of_rows))
    named = [(one.request_id, ALL_ROWS, one.subject) for one in records if one.subject]
    if records and hasattr(records[0], "row_subject"):
        named += [(one.request_id, one.row, one.row_subject) for one in records if one.row_subject]
    return _link(named)


def find_block_subjects(blocks: Sequence[PredictionBlock]) -> tuple[RequestSubject, ...]:
    """Return the result of `find_subjects` for the rows of blocks."""
    named = [(one.request_id, ALL_ROWS, one.subject) for one in blocks if one.subject]
    for one in blocks:
        rows = enumerate(one.row_subjects or (), one.first_row)
        named += [(one.request_id, row, subject) for row, subject in rows if subject]
    return _link(named)


def _link(named: Iterable[tuple[str, int, str]]) -> tuple[RequestSubject, ...]:
    return tuple(
        RequestSubject(request_id=request_id, subject=sha256_digest(subject), row=row)
        for request_id, row, text in dict.fromkeys(named)
        for subject in split_subject(text)
    )


def find_refusal(
    one: Label, index: int, parsers: Sequence[LabelParser | None], *, answered_only: bool
) -> Refusal | None:
    """Return why a label is rejected, or None if it is accepted.

    Args:
        one: The label.
        index: Its position among the submitted records.
        parsers: The parser of each revision that predicted the row, or None if it has no target.
        answered_only: Whether the row must already have a prediction.
    """
    if answered_only and not parsers:
        reason = f"request_id {one.request_id!r} does not match any recorded prediction"
        return Refusal(index=index, reason=reason, code="UnknownRequestId", field="request_id")
    if reason := refusal_reason(one.label, parsers):
        return Refusal(index=index, reason=reason, code="InvalidLabel", field="label")
    return None


def explain_expiry(what: str, days: int) -> str:
    """Return the warning for `BatchResult.retention_days`. `what` is `labels` or `events`."""
    return (
        f"the ledger deletes predictions after {days} day{'s' * (days != 1)}, so {what} that arrive"
        f" later match nothing and never count; if your {what} take longer, raise the chart value"
        " ledger.settings.retentionDays, or run `sluice ledger retention DAYS` in local mode"
    )


def add_refusals(taken: BatchResult, refusals: Sequence[Refusal]) -> BatchResult:
    """Add the records that were rejected before the rest of the batch was processed.

    Indexes in `taken` refer to the remaining records and are mapped back to the original batch.
    """
    if not refusals:
        return taken
    gone = sorted(one.index for one in refusals)
    moved = [replace(one, index=_original_index(one.index, gone)) for one in taken.refused]
    every = sorted((*refusals, *moved), key=lambda one: one.index)
    return replace(taken, refused=tuple(every))


def _original_index(index: int, gone: Sequence[int]) -> int:
    """Return a record's index before the records at the `gone` indexes were removed."""
    for one in gone:
        if one > index:
            break
        index += 1
    return index


class PredictionColumns(Sequence[Prediction]):
    """Predictions that become objects only when they are read. Most are only archived.

    One list per field is much cheaper to validate, encode and parse.
    """

    def __init__(self, columns: Columns) -> None:
        self.columns = columns

    @override
    def __len__(self) -> int:
        return len(self.columns["request_id"])

    @overload
    def __getitem__(self, index: int) -> Prediction: ...
    @overload
    def __getitem__(self, index: slice) -> "PredictionColumns": ...
    @override
    def __getitem__(self, index: int | slice) -> "Prediction | PredictionColumns":
        if isinstance(index, slice):
            return PredictionColumns({name: one[index] for name, one in self.columns.items()})
        return self._rows[index]

    @override
    def __iter__(self) -> Iterator[Prediction]:
        return iter(self._rows)

    def take(self, positions: Iterable[int]) -> "PredictionColumns":
        """Return the predictions at some ascending positions."""
        if len(places := list(positions)) == len(self):
            return self
        columns = self.columns.items()
        return PredictionColumns({name: [one[at] for at in places] for name, one in columns})

    @cached_property
    def _rows(self) -> list[Prediction]:
        """The objects. Filling their slots by column is faster than `__init__`."""
        rows = [object.__new__(Prediction) for _ in range(len(self))]
        for name in Prediction.__slots__:
            values = self.columns.get(name, repeat(None))
            deque(map(getattr(Prediction, name).__set__, rows, values), maxlen=0)
        return rows


def to_columns(predictions: Sequence[Prediction]) -> Columns:
    """Return the columns of predictions."""
    if isinstance(predictions, PredictionColumns):
        columns = dict(predictions.columns)
    else:
        columns = {name: [*map(attrgetter(name), predictions)] for name in Prediction.__slots__}
    if columns.get(OPTIONAL_COLUMN, []).count(None) == len(predictions):
        columns.pop(OPTIONAL_COLUMN, None)
    return columns


def pack_columns(columns: Columns) -> dict[str, Any]:
    """Replace each column of equal values with that value, except for the request IDs."""
    return {
        name: one[0] if name != "request_id" and _is_constant(one) else one
        for name, one in columns.items()
    }


def unpack_columns(packed: Mapping[str, Any]) -> Columns:
    """Return the columns that `pack_columns` was given."""
    count = len(packed["request_id"])
    return {name: one if type(one) is list else [one] * count for name, one in packed.items()}


def can_repeat(value: object) -> bool:
    """Return whether a value is small enough to stand for a whole column."""
    if type(value) is str:
        return len(value) <= _MAX_REPEATED
    return value is None or type(value) in {int, float, bool}


def _is_constant(values: list[Any]) -> bool:
    """Compare types too, so that an invalid value such as 0.0 is not mistaken for a valid 0."""
    first, kind = values[0], type(values[0])
    return (
        can_repeat(first)
        and type(values[-1]) is kind
        and first == values[-1]
        and len(set(map(type, values))) == 1
        and values.count(first) == len(values)
    )


def from_blocks(blocks: Sequence[PredictionBlock]) -> PredictionColumns:
    """Return the rows of blocks like `expand_blocks`, but all at once and faster."""
    owners = [block for block in blocks for _ in block.predictions]
    rows = [(block, place) for block in blocks for place in range(len(block.predictions))]
    shared = ("request_id", "deployment", "revision", "mirrored", "at", "subject")
    columns: dict[str, list[Any]] = {
        **{name: list(map(attrgetter(name), owners)) for name in shared},
        "row": [one.first_row + at for one, at in rows],
        "prediction": [one.predictions[at] for one, at in rows],
        "confidence": [one.confidences[at] if one.confidences else None for one, at in rows],
        "row_subject": [one.row_subjects[at] if one.row_subjects else None for one, at in rows],
        "segments": [
            {key: names[at] for key, names in one.segments.items()} if one.segments else None
            for one, at in rows
        ],
    }
    return PredictionColumns(columns)
