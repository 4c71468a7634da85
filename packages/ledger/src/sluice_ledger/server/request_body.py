"""Parses request bodies in Sluice's JSON format, or as single or batched CloudEvents.

Records are parsed incrementally, up to the record limit. An invalid record is rejected
individually, with its position. The other records are accepted.

Source: CloudEvents 1.0.2, JSON event format, sections 3 (envelope) and 4 (batch).
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, fields, replace
from datetime import datetime
from typing import Annotated, Any, Generic, Literal, NamedTuple, TypeVar

from pydantic import AwareDatetime, BaseModel, ConfigDict, Field, TypeAdapter, ValidationError

from sluice_ledger.api_types import (
    CLOUD_EVENT,
    CLOUD_EVENTS,
    COLUMNS,
    EVENTS,
    JSON,
    LABELS,
    MAX_RECORDS,
    PREDICTIONS,
    KpiEventIn,
    LabelIn,
    PredictionIn,
)
from sluice_ledger.batch import (
    MAX_REPORTED,
    BatchResult,
    PredictionColumns,
    RecordBatch,
    can_repeat,
    find_subjects,
    unpack_columns,
)
from sluice_ledger.errors import Refusal
from sluice_ledger.records import KpiEvent, Label, Prediction
from sluice_ledger.server.auth import Scope
from sluice_ledger.server.errors import HttpError
from sluice_ledger.validation import (
    build_refusal,
    can_keep_columns,
    can_keep_predictions,
    format_errors,
)

BODY_BYTES = 8 << 20
"""The default size limit of a body."""
BODY_SECONDS = 30.0
_MAX_VALUES_AT_ONCE = 10 * MAX_RECORDS
_COLUMNS = TypeAdapter(dict[str, Any])
Read = TypeVar("Read", bound=BaseModel)

_MAX_VALUES = 10 * MAX_RECORDS
"""Maximum number of objects and lists in one body, including those inside records."""
_COMMA = re.compile(r"\s*,\s*")
_DECODER = json.JSONDecoder()

LABEL_TYPE, KPI_TYPE = "dev.sluice.label.v1", "dev.sluice.kpi.v1"
NonEmpty = Annotated[str, Field(min_length=1)]


class BodyFormat(NamedTuple):
    """The JSON that surrounds the records in a body."""

    opening: re.Pattern[str]
    closing: re.Pattern[str]
    form: str
    """A description of the format for error messages."""


RECORDS = BodyFormat(
    re.compile(r'\s*\{\s*"records"\s*:\s*\[\s*'),
    re.compile(r"\s*\]\s*\}\s*"),
    'of the form {"records": […]}',
)
EVENT_ITEMS = BodyFormat(
    re.compile(r"\s*\[\s*"), re.compile(r"\s*\]\s*"), "with a list of CloudEvents"
)
EVENT = BodyFormat(
    re.compile(r"\s*(?=\{)"),
    re.compile(r"\s*"),
    f"with one CloudEvent; send a list of them as {CLOUD_EVENTS}",
)


def parse_items(body: bytes, body_format: BodyFormat) -> list[Any]:
    """Return every record in the body as plain Python values.

    Raises:
        HttpError: The body is malformed or has too many records.
    """
    if body.count(b"{") + body.count(b"[") > _MAX_VALUES:
        raise HttpError(
            413, f"body: more than {_MAX_VALUES} objects; {_SIZE_ADVICE}", code="TooManyRecords"
        )
    items: list[Any] = []
    try:
        text = body.decode(json.detect_encoding(body), "surrogatepass")
        for item in _iterate_items(text, body_format):
            items.append(item)
            if len(items) > MAX_RECORDS:
                raise HttpError(
                    413,
                    f"body: more than {MAX_RECORDS} records; {_SIZE_ADVICE}",
                    code="TooManyRecords",
                )
    except (ValueError, RecursionError) as error:
        raise HttpError(
            400, f"body: expected UTF-8 JSON {body_format.form}", code="InvalidBody"
        ) from error
    return items


_SIZE_ADVICE = f"send at most {MAX_RECORDS} records per request"


def _iterate_items(text: str, body_format: BodyFormat) -> Iterator[Any]:
    place = _skip(body_format.opening, text, 0)
    end = body_format.closing.match(text, place)
    if end and end.end() > place:
        _require_end(text, end.end())
        return
    while True:
        item, place = _DECODER.raw_decode(text, place)
        yield item
        if end := body_format.closing.match(text, place):
            _require_end(text, end.end())
            return
        place = _skip(_COMMA, text, place)


def _skip(wanted: re.Pattern[str], text: str, place: int) -> int:
    found = wanted.match(text, place)
    if found is None:
        raise ValueError(f"unexpected text at position {place}")
    return found.end()


def _require_end(text: str, place: int) -> None:
    if place < len(text):
        raise ValueError(f"extra text at position {place}")


class Batch(BaseModel, Generic[Read]):
    """A request body in Sluice's JSON format."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    records: list[Read]


class _WholePredictions(BaseModel):
    model_config = ConfigDict(extra="forbid", strict=True)

    records: Annotated[list[Prediction], Field(max_length=MAX_RECORDS, fail_fast=True)]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordType:
    """One kind of record that clients can submit."""

    name: str
    path: str
    scope: Scope
    event_type: str
    """`type` of a CloudEvent that holds such a record."""
    body_model: type[BaseModel]
    record: TypeAdapter[Any]
    to_batch: Callable[[Sequence[Any]], RecordBatch]


@dataclass(frozen=True, slots=True, kw_only=True)
class ParsedBody:
    """The valid and the rejected records of a request body."""

    batch: RecordBatch
    refused: tuple[Refusal, ...] = ()
    positions: Sequence[int] = ()
    """The position in the body of each record in `batch`."""

    def all_refused(self, later: Iterable[Refusal]) -> list[Refusal]:
        """Return the rejections from parsing and from the ledger, in body order."""
        moved = (replace(one, index=self.positions[one.index]) for one in later)
        return sorted((*self.refused, *moved), key=lambda one: one.index)


def check_length(length: str, most: int) -> int:
    """Return the value of the Content-Length header.

    Raises:
        HttpError: The header is missing, or exceeds `most` bytes.
    """
    if not length.isdecimal():
        raise HttpError(
            411,
            "missing Content-Length header; send the body without chunked encoding",
            code="MissingContentLength",
        )
    if int(length) > most:
        raise HttpError(
            413,
            f"body: too large ({length} bytes); send at most {most} bytes per request",
            code="BodyTooLarge",
        )
    return int(length)


def parse_body(record_type: RecordType, content_type: str, body: bytes) -> ParsedBody:
    """Return the records of a body.

    Raises:
        HttpError: The content type or the body as a whole is invalid.
    """
    media = _parse_media_type(content_type)
    if media not in {*_FORMATS, COLUMNS} and is_json(media):
        media = JSON
    if record_type.path == PREDICTIONS and (whole := _parse_at_once(media, body)) is not None:
        batch = RecordBatch(predictions=whole, subjects=find_subjects(whole))
        return ParsedBody(batch=batch, positions=range(len(whole)))
    body_format = _FORMATS.get(media)
    if body_format is None:
        raise HttpError(
            415,
            f"content-type {media!r} is not supported; use {JSON}, {CLOUD_EVENT} or {CLOUD_EVENTS}",
            code="UnsupportedContentType",
        )

    def parse(item: Any) -> Any:
        values = item if media == JSON else parse_event(item, record_type.event_type)
        return record_type.record.validate_python(values)

    fit, refused = validate_items(parse_items(body, body_format), parse)
    return ParsedBody(
        batch=record_type.to_batch(list(fit.values())), refused=refused, positions=tuple(fit)
    )


def _parse_at_once(media: str, body: bytes) -> Sequence[Prediction] | None:
    """Parse all predictions in one call, or return None if they must be parsed one by one."""
    # The parser builds all values before it checks any, so their number limits its memory.
    most = _MAX_VALUES_AT_ONCE
    is_small = len(body) <= most or sum(map(body.count, (b",", b"[", b"{"))) <= most
    if media == COLUMNS:
        return _parse_columns(body if is_small else b"")
    return _parse_records(body) if media == JSON and is_small else None


def _parse_columns(body: bytes) -> PredictionColumns:
    with suppress(ValidationError):
        columns = _COLUMNS.validate_json(body)
        # Repeating segments or a long text would multiply the size of the body.
        single = [one for one in columns.values() if type(one) is not list]
        is_plain = all(map(can_repeat, single))
        if is_plain and can_keep_columns(columns) and len(columns["request_id"]) <= MAX_RECORDS:
            return PredictionColumns(unpack_columns(columns))
    raise HttpError(
        400,
        f"body: expected one array of valid values per field, with at most {_MAX_VALUES_AT_ONCE}"
        f" values in all; send the records as {JSON} to find the invalid ones",
        code="InvalidBody",
    )


def _parse_records(body: bytes) -> list[Prediction] | None:
    try:
        records = _WholePredictions.model_validate_json(body).records
    except ValidationError:
        return None
    return records if can_keep_predictions(records) else None


def describe_result(result: BatchResult, refused: Sequence[Refusal]) -> dict[str, Any]:
    """Return the `TakenOut` body of the response to a write request."""
    counts = {
        "new": result.new,
        "known": result.known,
        "contradicting": result.contradicting,
        "erased": result.erased,
        "refused": [asdict(one) for one in refused[:MAX_REPORTED]],
    }
    optional = {
        "corrected": result.corrected,
        "unanswered": result.unanswered,
        "unsampled": result.unsampled,
        "contradictions": [asdict(one) for one in result.contradictions],
        "unpredicted": list(result.unpredicted),
        "refused_in_all": len(refused) if len(refused) > MAX_REPORTED else 0,
        "retention_days": result.retention_days,
    }
    return counts | {name: value for name, value in optional.items() if value}


def validate_items(
    items: Iterable[Any], parse: Callable[[Any], Any]
) -> tuple[dict[int, Any], tuple[Refusal, ...]]:
    """Return the valid records by position, and the reasons for rejecting the others."""
    fit = {}
    refused: list[Refusal] = []
    for index, one in enumerate(items):
        try:
            fit[index] = parse(one)
        except ValidationError as error:
            # Formatting a reason costs more than parsing, so skip it for unreported records.
            is_reported = len(refused) < MAX_REPORTED
            refused.append(
                build_refusal(index, error) if is_reported else Refusal(index=index, reason="")
            )
        except ValueError as error:
            refused.append(Refusal(index=index, reason=str(error), code="InvalidCloudEvent"))
    return fit, tuple(refused)


def _record_factory(kept: type) -> Callable[[Any], Any]:
    names = tuple(field.name for field in fields(kept))
    return lambda read: kept(**{name: getattr(read, name) for name in names})


def _batch_factory(field: str, kept: type) -> Callable[[Sequence[Any]], RecordBatch]:
    make = _record_factory(kept)

    def build(records: Sequence[Any]) -> RecordBatch:
        made: Mapping[str, Any] = {field: tuple(make(one) for one in records)}
        return RecordBatch(**made, subjects=find_subjects(records))

    return build


_FORMATS = {
    JSON: RECORDS,
    CLOUD_EVENT: EVENT,
    CLOUD_EVENTS: EVENT_ITEMS,
}
RECORD_TYPES = (
    RecordType(
        name="prediction",
        path=PREDICTIONS,
        scope=Scope.WRITE,
        event_type="dev.sluice.prediction.v1",
        body_model=Batch[PredictionIn],
        record=TypeAdapter(PredictionIn),
        to_batch=_batch_factory("predictions", Prediction),
    ),
    RecordType(
        name="label",
        path=LABELS,
        scope=Scope.LABEL,
        event_type=LABEL_TYPE,
        body_model=Batch[LabelIn],
        record=TypeAdapter(LabelIn),
        to_batch=_batch_factory("labels", Label),
    ),
    RecordType(
        name="event",
        path=EVENTS,
        scope=Scope.LABEL,
        event_type=KPI_TYPE,
        body_model=Batch[KpiEventIn],
        record=TypeAdapter(KpiEventIn),
        to_batch=_batch_factory("events", KpiEvent),
    ),
)


class CloudEvent(BaseModel):
    """The CloudEvents envelope. Extension attributes are allowed and ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore", strict=True)

    specversion: Literal["1.0"]
    type: NonEmpty
    source: NonEmpty
    id: NonEmpty
    time: Annotated[AwareDatetime, Field(strict=False)] | None = None
    datacontenttype: str | None = None
    data: dict[str, Any]


def parse_event(item: object, event_type: str) -> dict[str, Any]:
    """Return the fields of the record that an event carries.

    `time` is the default for `at`. `source` and `id` together are the default for `event_id`,
    because the specification defines them as an event's identity.

    Source: CloudEvents 1.0.2, section "Context Attributes".

    Raises:
        ValueError: The item is not a valid event of this type. The message names the attribute.
    """
    try:
        event = CloudEvent.model_validate(item)
    except ValidationError as error:
        raise ValueError(f"CloudEvent: {format_errors(error)}") from None
    if event.datacontenttype is not None and not is_json(event.datacontenttype):
        raise ValueError("CloudEvent: datacontenttype: use a JSON type, such as application/json")
    if event.type != event_type:
        raise ValueError(
            f"CloudEvent: type: this endpoint expects {event_type!r}, not {event.type!r}"
        )
    return {**_defaults(event, event_type), **event.data}


def _defaults(event: CloudEvent, event_type: str) -> dict[str, Any]:
    told: dict[str, Any] = {}
    if event.time is not None:
        told["at"] = _seconds(event.time)
    if event_type == KPI_TYPE:
        told["event_id"] = f"{event.source}#{event.id}"
    return told


def _seconds(time: datetime) -> float:
    return time.timestamp()


def _parse_media_type(content_type: str) -> str:
    """Return the type and subtype in lower case."""
    return content_type.partition(";")[0].strip().lower()


def is_json(content_type: str) -> bool:
    """Return whether the subtype is `json`, or ends in `+json`."""
    return re.fullmatch(r"[^/]+/([^/]+\+)?json", _parse_media_type(content_type)) is not None
