"""Parses labels and business events from messages, with the rules of the ledger's HTTP API."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from confluent_kafka import Message
from pydantic import BaseModel, ValidationError
from sluice_ledger.api_types import KpiEventIn, LabelIn
from sluice_ledger.batch import BatchResult
from sluice_ledger.interface import Ledger
from sluice_ledger.records import KpiEvent, Label
from sluice_ledger.server.cloudevents import KPI_TYPE, LABEL_TYPE, parse_event
from sluice_ledger.validation import MAX_NAME_LENGTH, format_errors
from sluice_topics.formats import BadRecord, Decoder

from sluice_streams.scoring.records import Rejection
from sluice_streams.values import read_fields


@dataclass(frozen=True, slots=True, kw_only=True)
class OutcomeKind:
    """What differs between labels and events."""

    name: str
    event_type: str
    """The `type` of a CloudEvent that holds such a record."""
    model: type[BaseModel]
    record: type[Label] | type[KpiEvent]
    identify: Callable[[Any], object]
    """Returns the key under which the ledger stores a record."""
    submit: Callable[[Ledger, Sequence[Any]], BatchResult]
    conflict_advice: str


LABELS = OutcomeKind(
    name="label",
    event_type=LABEL_TYPE,
    model=LabelIn,
    record=Label,
    identify=lambda label: (label.request_id, label.row),
    submit=lambda ledger, labels: ledger.take_labels(labels),
    conflict_advice='To replace it, send the label with "correction": true',
)
EVENTS = OutcomeKind(
    name="event",
    event_type=KPI_TYPE,
    model=KpiEventIn,
    record=KpiEvent,
    identify=lambda event: event.event_id,
    submit=lambda ledger, events: ledger.take_events(events),
    conflict_advice="Give each event its own event_id",
)


class Outcome(NamedTuple):
    """A valid label or event, with its origin."""

    record: Label | KpiEvent
    message: Message
    place: str
    """The prefix for a reason, if the message has a list of records."""

    def reject(self, code: str, reason: str) -> Rejection:
        """Return the rejection of this record."""
        return _reject(self.message, code, self.place + reason, self.record.request_id)


def parse_outcomes(
    kind: OutcomeKind, messages: Iterable[Message], decoder: Decoder
) -> Iterator[Outcome | Rejection]:
    """Yield each record of the messages, or the reason why it is invalid.

    Raises:
        TopicError: The schema registry is unavailable.
    """
    for message in messages:
        fields = read_fields(message, decoder)
        if isinstance(fields, BadRecord):
            yield _reject(message, fields.code, fields.reason)
        elif fields.keys() == {"records"} and isinstance(fields["records"], list):
            for index, item in enumerate(fields["records"]):
                yield _parse_record(kind, item, message, f"records.{index}: ")
        else:
            yield _parse_record(kind, fields, message, "")


def _parse_record(
    kind: OutcomeKind, item: Any, message: Message, place: str
) -> Outcome | Rejection:
    if not isinstance(item, dict):
        return _reject(message, "InvalidRecord", f"{place}expected an object with named fields")
    try:
        fields = parse_event(item, kind.event_type) if "specversion" in item else item
    except ValueError as error:
        return _reject(message, "InvalidCloudEvent", f"{place}{error}")
    try:
        valid = kind.model.model_validate(_fill_defaults(fields, message))
    except ValidationError as error:
        reason = place + format_errors(error)
        return _reject(message, "InvalidRecord", reason, fields.get("request_id"))
    return Outcome(kind.record(**valid.__dict__), message, place)


def _fill_defaults(fields: dict[str, Any], message: Message) -> dict[str, Any]:
    """Treat null as absent, as Avro has no absent fields, and default `at` to the timestamp."""
    given = {name: value for name, value in fields.items() if value is not None}
    at = given.get("at", max(message.timestamp()[1], 0) / 1000)
    if isinstance(at, datetime):
        at = at.replace(tzinfo=at.tzinfo or UTC).timestamp()
    return given | {"at": at}


def _reject(message: Message, code: str, reason: str, request_id: object = None) -> Rejection:
    known = request_id[:MAX_NAME_LENGTH] if isinstance(request_id, str) else ""
    return Rejection(message=message, code=code, reason=reason, request_id=known)
