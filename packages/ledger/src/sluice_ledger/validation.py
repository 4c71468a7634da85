"""Record validation: one set of rules for the service, its clients and PostgreSQL."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from math import isfinite
from typing import Annotated, Any, Literal, TypeVar, cast

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    TypeAdapter,
    ValidationError,
)

from sluice_ledger.batch import OPTIONAL_COLUMN, to_columns
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.errors import LedgerError, Refusal, RefusedError
from sluice_ledger.monitoring import (
    MAX_BODY_BYTES,
    MAX_INPUTS_BYTES,
    DocumentKey,
    DocumentKind,
    ReviewReason,
    ReviewRow,
    SummaryRecord,
)
from sluice_ledger.recorded_inputs import InputBlock
from sluice_ledger.records import KpiEvent, Label, Prediction, Target, canonical_text
from sluice_ledger.segments import MAX_COLUMNS, MAX_KEY_LENGTH, MAX_SEGMENT_LENGTH
from sluice_ledger.served_rows import DIGEST_LENGTH, ServedRow

MAX_NAME_LENGTH = 256
MAX_NAME_BYTES = 512
"""Three names must fit in one PostgreSQL index entry, which is limited to 2,704 bytes."""
MAX_TEXT_LENGTH = 1024
MAX_ROW = 2**31 - 1
MAX_CLASSES = 10_000
"""Maximum classes per revision. The classes of a model with more are not declared to the ledger."""
MAX_TAGS = 2 * MAX_COLUMNS + 1
"""A server tags with its own definitions and with those of a candidate, and marks replacements."""
MAX_ENTITIES = 256
MAX_PROBLEMS = 3
MAX_REASON_LENGTH = 300
NAMESPACE_PATTERN = "^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)?$"
"""The name of a Kubernetes namespace, or nothing."""


def _reject_nul(text: str) -> str:
    if "\x00" in text:
        raise ValueError("contains a NUL character, which cannot be stored")
    return text


def _reject_long(most: int, text: str) -> str:
    if len(text.encode()) > most:
        raise ValueError(f"is longer than {most} bytes in UTF-8")
    return text


def _require_object(text: str) -> str:
    try:
        is_object = isinstance(json.loads(text), dict)
    except (ValueError, RecursionError):
        is_object = False
    if not is_object:
        raise ValueError('is not a JSON object; use one key per column, such as {"age": 41}')
    return text


def _label_to_text(label: Any) -> Any:
    """Convert a number or boolean to the canonical string that a prediction would have."""
    if isinstance(label, float) and not isfinite(label):
        raise ValueError("is not a finite number; omit labels that are not known yet")
    return canonical_text(label) if isinstance(label, int | float) else label


Name = Annotated[
    str,
    Field(min_length=1, max_length=MAX_NAME_LENGTH),
    AfterValidator(_reject_nul),
    AfterValidator(partial(_reject_long, MAX_NAME_BYTES)),
]
Text = Annotated[str, Field(max_length=MAX_TEXT_LENGTH), AfterValidator(_reject_nul)]
Body = Annotated[
    str, AfterValidator(_reject_nul), AfterValidator(partial(_reject_long, MAX_BODY_BYTES))
]
Inputs = Annotated[
    str, AfterValidator(partial(_reject_long, MAX_INPUTS_BYTES)), AfterValidator(_require_object)
]
Subject = Annotated[str, Field(min_length=1, max_length=1024)]
EntityDigest = Annotated[str, Field(pattern=f"^[0-9a-f]{{{DIGEST_LENGTH}}}$")]
_PlainKey = Annotated[str, Field(min_length=1, max_length=MAX_KEY_LENGTH)]
_PlainSegment = Annotated[str, Field(max_length=MAX_SEGMENT_LENGTH)]
SegmentKey = Annotated[_PlainKey, AfterValidator(_reject_nul)]
SegmentName = Annotated[_PlainSegment, AfterValidator(_reject_nul)]
_ShortName = Annotated[str, Field(min_length=1, max_length=MAX_NAME_BYTES // 4)]
"""A character has at most four bytes in UTF-8."""
_Scope = Annotated[str, Field(pattern=r"^(\*|[A-Za-z0-9][-\w.]*)?$", max_length=MAX_NAME_LENGTH)]
Row = Annotated[int, Field(ge=0, le=MAX_ROW)]
Number = Annotated[float, Field(allow_inf_nan=False)]


class _Record(BaseModel):
    model_config = ConfigDict(
        strict=True,
        frozen=True,
        extra="forbid",
        from_attributes=True,
        use_attribute_docstrings=True,
    )


class PredictionRecord(_Record):
    """A prediction, with the rules for its fields."""

    request_id: Name
    row: Row = 0
    deployment: Name
    revision: Name
    prediction: Text
    confidence: Number | None = None
    mirrored: bool = False
    at: Number
    segments: Annotated[Mapping[SegmentKey, SegmentName], Field(max_length=MAX_TAGS)] | None = None
    """The row's segment in each column. A key is `REVISION/COLUMN`, where the revision is the one
    that defines the segments."""
    subject: Subject | None = None
    """Identifies the person that the request is about, for erasure. Only its digest is stored."""
    row_subject: Subject | None = None
    """Identifies the person that only this row is about. Gates do not count it as a user."""


class LabelRecord(_Record):
    """A label, with the rules for its fields."""

    request_id: Name
    row: Row = 0
    label: Annotated[Text, BeforeValidator(_label_to_text)]
    at: Number
    correction: bool = False
    by: Annotated[str, Field(max_length=MAX_NAME_LENGTH), AfterValidator(_reject_nul)] = ""
    subject: Subject | None = None
    """Identifies the person that the request is about, for erasure. Only its digest is stored."""
    deployment: _Scope = ""
    """The deployment that the label judges, or `*` for all. By default, it is the one that
    predicted the row, and the label is rejected if there are several."""


class TargetRecord(_Record):
    """What a revision can predict, with the rules for its fields."""

    deployment: Name
    revision: Name
    classes: Annotated[tuple[Text, ...], Field(strict=False, max_length=MAX_CLASSES)]
    are_texts: bool = False


class KpiEventRecord(_Record):
    """A KPI event, with the rules for its fields."""

    event_id: Name
    request_id: Name
    row: Row = 0
    name: Name
    value: Annotated[Number, Field(ge=-1e100, le=1e100)]
    """The event's value, bounded so that its square does not overflow."""
    at: Number
    subject: Subject | None = None
    """Identifies the person that the request is about, for erasure. Only its digest is stored."""
    deployment: _Scope = ""
    """The only deployment for which the event counts. By default, it counts for all."""


class SummaryFields(_Record):
    """A summary, with the rules for its fields."""

    summary_id: Name
    deployment: Name
    revision: Name
    body: Body


class ReviewFields(_Record):
    """A row to review, with the rules for its fields."""

    request_id: Name
    row: Row = 0
    deployment: Name
    revision: Name
    inputs: Inputs
    prediction: Text
    confidence: Number | None = None
    reason: Annotated[ReviewReason, Field(strict=False)]
    at: Number
    label: None = None
    """Always null. Labels are submitted separately, with a token that has the `label` scope."""
    labelled_by: Literal[""] = ""


class ServedFields(_Record):
    """The served features of a row, with the rules for its fields."""

    request_id: Name
    row: Row = 0
    deployment: Name
    revision: Name
    body: Annotated[Body, AfterValidator(partial(_reject_long, MAX_INPUTS_BYTES))]
    entities: Annotated[tuple[EntityDigest, ...], Field(strict=False, max_length=MAX_ENTITIES)] = ()


class InputFields(_Record):
    """A block of recorded inputs, with the rules for its fields."""

    model_config = ConfigDict(strict=False)

    deployment: Name
    revision: Name
    requests: Annotated[
        list[tuple[Name, Number, Annotated[list[Row], Field(min_length=1, fail_fast=True)]]],
        Field(fail_fast=True),
    ]
    """The ID, time and recorded rows of each request."""
    types: dict[str, Literal["integer", "float", "boolean", "string", "timestamp"]]
    withheld: Annotated[list[str], Field(fail_fast=True)] = []
    """The personal columns, which are not in `body`."""
    body: Annotated[str, Field(max_length=MAX_BODY_BYTES)]
    """A JSON object with an array for each column in `types`."""
    subjects: Annotated[
        list[Annotated[list[EntityDigest | None], Field(fail_fast=True)]],
        Field(max_length=MAX_ENTITIES),
    ] = []
    """Columns with the digests of the users, subjects and keys of the rows, for erasure."""


class _DocumentFields(_Record):
    kind: Annotated[DocumentKind, Field(strict=False)]
    deployment: Name
    name: Name
    body: Body


Kept = TypeVar(
    "Kept", Prediction, Label, KpiEvent, Target, SummaryRecord, ReviewRow, ServedRow, InputBlock
)
_VALIDATORS: dict[type, TypeAdapter[BaseModel]] = {
    Prediction: TypeAdapter(PredictionRecord),
    Label: TypeAdapter(LabelRecord),
    KpiEvent: TypeAdapter(KpiEventRecord),
    Target: TypeAdapter(TargetRecord),
    SummaryRecord: TypeAdapter(SummaryFields),
    ReviewRow: TypeAdapter(ReviewFields),
    ServedRow: TypeAdapter(ServedFields),
    InputBlock: TypeAdapter(InputFields),
}
_BLOCK_VALUES = TypeAdapter(
    tuple[set[Name], list[Row], set[Text], list[Number]], config=ConfigDict(strict=True)
)
_NUMBERS: TypeAdapter[list[float] | None] = TypeAdapter(
    list[Number] | None, config=ConfigDict(strict=True)
)
_BLOCK_TAGS = TypeAdapter(
    tuple[set[SegmentKey], set[SegmentName], set[Subject | None]], config=ConfigDict(strict=True)
)


_Value = TypeVar("_Value")
_Column = Annotated[list[_Value], Field(fail_fast=True)]
_PREDICTION_FIELDS: dict[str, Any] = {
    "request_id": _ShortName,
    "row": Row,
    "deployment": _ShortName,
    "revision": _ShortName,
    "prediction": Annotated[str, Field(max_length=MAX_TEXT_LENGTH)],
    "confidence": Number | None,
    "mirrored": bool,
    "at": Number,
    "segments": Annotated[dict[_PlainKey, _PlainSegment], Field(max_length=MAX_TAGS)] | None,
    "subject": Subject | None,
    "row_subject": Subject | None,
}
"""The rules of `PredictionRecord` that need no Python function."""
_PREDICTION_COLUMNS: dict[str, TypeAdapter[Any]] = {
    name: TypeAdapter(cast("Any", _Column)[kind], config=ConfigDict(strict=True))
    for name, kind in _PREDICTION_FIELDS.items()
}


def can_keep_predictions(records: Sequence[Any]) -> bool:
    """Return whether all records are valid predictions, checking one column at a time.

    This is several times faster than `PredictionRecord`, and slightly stricter. After False, the
    caller must validate each record.
    """
    return set(map(type, records)) == {Prediction} and can_keep_columns(to_columns(records))


def can_keep_columns(packed: Mapping[str, Any]) -> bool:
    """Return whether the columns are complete, and pass the rules of `can_keep_predictions`.

    A column may be a single value, as in `pack_columns`.
    """
    if {*packed, OPTIONAL_COLUMN} != _PREDICTION_COLUMNS.keys():
        return False
    lengths = {len(one) for one in packed.values() if type(one) is list}
    if len(lengths) > 1 or type(packed["request_id"]) is not list:
        return False
    columns = {name: one if type(one) is list else [one] for name, one in packed.items()}
    try:
        for name, values in columns.items():
            _PREDICTION_COLUMNS[name].validate_python(values)
    except ValidationError:
        return False
    tags = chain.from_iterable(one.items() for one in columns["segments"] if one)
    texts = [columns[name] for name in ("request_id", "deployment", "revision", "prediction")]
    return not any("\x00" in "".join(column) for column in (*texts, *set(tags)))


def can_keep_blocks(blocks: Sequence[PredictionBlock]) -> bool:
    """Return whether every row is a valid `PredictionRecord`, checking equal strings once."""
    names = {name for one in blocks for name in (one.request_id, one.deployment, one.revision)}
    rows = [row for one in blocks for row in (one.first_row, one.rows.stop)]
    texts = set[str]().union(*(one.predictions for one in blocks))
    times = [one.at for one in blocks]
    tagged = [one.segments for one in blocks if one.segments]
    keys = set(chain.from_iterable(tagged))
    segments = set(chain.from_iterable(column for one in tagged for column in one.values()))
    subjects = {one.subject for one in blocks}.union(*(one.row_subjects or () for one in blocks))
    try:
        _BLOCK_VALUES.validate_python((names, rows, texts, times))
        for one in blocks:  # one block at a time, which is faster than joining them
            _NUMBERS.validate_python(one.confidences)
        _BLOCK_TAGS.validate_python((keys, segments, subjects))
    except ValidationError:
        return False
    return all(len(one) <= MAX_TAGS for one in tagged)


def validate_records(records: Iterable[Kept]) -> tuple[list[Kept], tuple[Refusal, ...]]:
    """Return the valid records, and the reasons for rejecting the others."""
    records = records if isinstance(records, Sequence) else list(records)
    if can_keep_predictions(records):
        return list(records), ()
    fit: list[Kept] = []
    refusals = []
    for index, record in enumerate(records):
        try:
            _VALIDATORS[type(record)].validate_python(record, from_attributes=True)
        except ValidationError as error:
            refusals.append(build_refusal(index, error))
        else:
            fit.append(_normalize_label(record))
    return fit, tuple(refusals)


def check_document(place: str, key: DocumentKey, body: str) -> None:
    """Validate a document for the ledger at `place`.

    Raises:
        RefusedError: The key or the body is invalid.
    """
    try:
        _DocumentFields.model_validate({**key.to_dict(), "body": body})
    except ValidationError as error:
        refusal = build_refusal(0, error, prefix=f"{key.kind} document: ")
        raise RefusedError(place, (refusal,)) from None


def check_namespace(namespace: str) -> None:
    """Validate the name of a namespace. The empty string stands for none.

    Raises:
        LedgerError: It is not the name of a Kubernetes namespace.
    """
    if not re.fullmatch(NAMESPACE_PATTERN, namespace):
        raise LedgerError(
            f"invalid ledger namespace {namespace!r}",
            hint="use the name of a Kubernetes namespace: at most 63 lowercase letters, digits and"
            " hyphens",
            code="InvalidNamespace",
        )


def _normalize_label(record: Kept) -> Kept:
    """Convert a non-string label, such as a number from pandas, to its canonical string."""
    if isinstance(record, Label):
        label: object = record.label
        return record if isinstance(label, str) else replace(record, label=canonical_text(label))
    return record


def build_refusal(index: int, wrong: ValidationError, prefix: str = "") -> Refusal:
    """Return the refusal of a record that failed validation."""
    first = wrong.errors(include_url=False, include_input=False, include_context=False)[0]
    field = ".".join(map(str, first["loc"]))[:MAX_REASON_LENGTH]
    return Refusal(
        index=index, reason=prefix + format_errors(wrong), code="InvalidRecord", field=field
    )


def format_errors(wrong: ValidationError, skip: int = 0) -> str:
    """Format the first validation errors as one line of fields and their problems."""
    errors = wrong.errors(include_url=False, include_input=False, include_context=False)
    said = "; ".join(
        f"{_path(error['loc'][skip:])}{error['msg'].removeprefix('Value error, ')}"
        for error in errors[:MAX_PROBLEMS]
    )
    return f"{said[:MAX_REASON_LENGTH]}…" if len(said) > MAX_REASON_LENGTH else said


def _path(location: Sequence[int | str]) -> str:
    return ".".join(map(str, location)) + ": " if location else ""
