"""Parses labels and business events from messages, and submits them to the ledger.

Messages are parsed with the rules of the ledger's HTTP API.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from confluent_kafka import Message
from pydantic import BaseModel, ValidationError
from sluice_ledger.api_types import KpiEventIn, LabelIn
from sluice_ledger.batch import MAX_REPORTED, BatchResult
from sluice_ledger.interface import Ledger
from sluice_ledger.records import KpiEvent, Label
from sluice_ledger.server.request_body import KPI_TYPE, LABEL_TYPE, parse_event
from sluice_ledger.validation import MAX_NAME_LENGTH, format_errors
from sluice_topics.formats import BadRecord, Decoder

from sluice_streams.reader import read_fields
from sluice_streams.scoring.records import Rejection

ACCEPTED = ("new", "known", "corrected", "erased")
"""The counts of `BatchResult` for the records that are not rejected."""
CONFLICT = "ConflictingRecord"
Submit = Callable[[Sequence[Any]], BatchResult]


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


class Submitted(NamedTuple):
    """What the ledger has done with a batch."""

    accepted: Counter[str]
    rejections: list[Rejection]


def submit_outcomes(kind: OutcomeKind, outcomes: Iterable[Outcome], submit: Submit) -> Submitted:
    """Store the records. Those with the same key are applied in their order.

    The ledger lists only the first rejections of a request, and names a conflict by its request ID
    and row. If that is not enough, smaller parts are submitted again. This changes nothing and
    gives the same conflicts, because no two records of one submission have the same key.
    """
    total = Submitted(Counter(), [])
    for distinct in _split_repeats(kind, outcomes):
        result = submit([one.record for one in distinct])
        total.accepted.update({name: getattr(result, name) for name in ACCEPTED})
        total.rejections.extend(_find_rejections(kind, distinct, result, submit))
    return total


def _split_repeats(kind: OutcomeKind, outcomes: Iterable[Outcome]) -> Iterable[list[Outcome]]:
    """Return the first record of each key, then the second ones, and so on."""
    seen, rounds = Counter[object](), defaultdict[int, list[Outcome]](list)
    for one in outcomes:
        key = kind.identify(one.record)
        rounds[seen[key]].append(one)
        seen[key] += 1
    return rounds.values()


def _find_rejections(
    kind: OutcomeKind, outcomes: Sequence[Outcome], result: BatchResult, submit: Submit
) -> list[Rejection]:
    listed = _list_rejections(kind, outcomes, result)
    accepted = sum(getattr(result, name) for name in ACCEPTED)
    if accepted + len(listed) == len(outcomes) or len(outcomes) == 1:
        return listed
    size = min(MAX_REPORTED, (len(outcomes) + 1) // 2)
    parts = [outcomes[start : start + size] for start in range(0, len(outcomes), size)]
    return [
        rejection
        for part in parts
        for rejection in _find_rejections(kind, part, submit([one.record for one in part]), submit)
    ]


def _list_rejections(
    kind: OutcomeKind, outcomes: Sequence[Outcome], result: BatchResult
) -> list[Rejection]:
    """Return the rejections that the result attributes to exactly one record."""
    listed = [outcomes[one.index].reject(one.code, one.reason) for one in result.refused]
    by_row = defaultdict[tuple[str, int], list[Outcome]](list)
    for one in outcomes if result.contradictions else ():
        by_row[one.record.request_id, one.record.row].append(one)
    for conflict in result.contradictions:
        if len(found := by_row[conflict.request_id, conflict.row]) == 1:
            reason = (
                f"The ledger keeps the earlier {kind.name} {conflict.kept!r}, and ignores"
                f" {conflict.refused!r}. {kind.conflict_advice}"
            )
            listed.append(found[0].reject(code="ConflictingRecord", reason=reason))
    return listed
