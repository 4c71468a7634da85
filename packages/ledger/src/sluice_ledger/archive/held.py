"""Stores the labels and events that wait for a prediction, each of them once."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import Final

from pydantic_core import from_json, to_json

from sluice_ledger.batch import Contradiction, RecordBatch
from sluice_ledger.label_parser import labels_agree
from sluice_ledger.records import KpiEvent, Label
from sluice_ledger.scopes import covers
from sluice_ledger.subject_index import SubjectIndex

HOLD_SECONDS: Final = 6 * 3600
_HOLD: Final = """
INSERT INTO held_outcome (request_id, row_index, body, namespace, arrived)
SELECT {first}, CAST({second} AS integer), {third}, :namespace, :now FROM {rows}
"""
_OWN: Final = """
SELECT sequence, request_id, row_index, body FROM held_outcome
WHERE request_id {texts} AND row_index BETWEEN :low AND :high AND namespace = :namespace
ORDER BY sequence
"""
_HELD: Final = """
SELECT sequence, namespace, body FROM held_outcome
WHERE request_id {texts} AND (namespace IN (:namespace, '') OR :namespace = '') ORDER BY sequence
"""
_DELETE: Final = """
DELETE FROM held_outcome WHERE sequence IN (SELECT CAST(value AS bigint) FROM {elements})
"""
Outcome = Label | KpiEvent
Predicted = Mapping[str, set[str]]
"""The requests that each deployment has new predictions or inputs of."""


@dataclass(slots=True)
class HoldResult:
    """The fate of the records that were to be held."""

    new: list[Outcome] = field(default_factory=list)
    corrections: list[Outcome] = field(default_factory=list)
    known: int = 0
    contradictions: list[Contradiction] = field(default_factory=list)


def hold_outcomes(
    index: SubjectIndex, namespace: str, records: Sequence[Outcome], now: float
) -> HoldResult:
    """Hold records. Like a stored label, a held one is replaced only by a correction."""
    stored = _load_held(index, namespace, records)
    result, changed = HoldResult(), dict[tuple[object, ...], Outcome]()
    for one in records:
        key = _identify(one)
        kept = changed.get(key) or stored.get(key, (0, None))[1]
        is_correction = isinstance(one, Label) and one.correction
        if kept is None:
            result.new.append(one)
        elif not (conflict := _find_contradiction(kept, one)):
            result.known += 1
        elif is_correction:
            result.corrections.append(one)
        else:
            result.contradictions.append(conflict)
        # Even an equal correction moves to the end, where it overrides those of other scopes.
        if kept is None or is_correction:
            changed.pop(key, None)
            changed[key] = one
    index.run(_DELETE, [stored[key][0] for key in changed if key in stored])
    rows = [(one.request_id, one.row, _format_outcome(one)) for one in changed.values()]
    index.run(_HOLD, rows, namespace=namespace, now=now)
    return result


def release_outcomes(
    index: SubjectIndex, namespace: str, predicted: Predicted
) -> list[RecordBatch]:
    """Remove and return the held records of some requests, in the order of their arrival."""
    requests, held = set[str]().union(*predicted.values()), []
    for sequence, sender, body in index.run(_HELD, requests, namespace=namespace):
        record = _parse_outcome(body)
        scope, request = record.deployment, record.request_id
        if any(request in own and covers(scope, name) for name, own in predicted.items()):
            held.append((sequence, sender, record))
    index.run(_DELETE, [one[0] for one in held])
    batches = []
    for sender, rows in groupby(held, lambda one: one[1]):
        records = [record for _, _, record in rows]
        labels = tuple(one for one in records if isinstance(one, Label))
        events = tuple(one for one in records if isinstance(one, KpiEvent))
        batches.append(RecordBatch(labels=labels, events=events, namespace=sender))
    return batches


def _load_held(
    index: SubjectIndex, namespace: str, records: Sequence[Outcome]
) -> dict[tuple[object, ...], tuple[int, Outcome]]:
    """Return the number and the record of what is held for the same rows, by identity."""
    places, numbers = {(one.request_id, one.row) for one in records}, [one.row for one in records]
    span = {"low": min(numbers), "high": max(numbers)}
    rows = index.run(_OWN, {request for request, _ in places}, namespace=namespace, **span)
    held = ((one[0], _parse_outcome(one[3])) for one in rows if (one[1], one[2]) in places)
    return {_identify(record): (sequence, record) for sequence, record in held}


def _identify(record: Outcome) -> tuple[object, ...]:
    """A row can have many events. One that conflicts is recorded as such when it is released."""
    event = (record.event_id, record.name, record.value) if isinstance(record, KpiEvent) else ()
    return record.request_id, record.row, record.deployment, *event


def _find_contradiction(kept: Outcome, new: Outcome) -> Contradiction | None:
    if isinstance(kept, KpiEvent) or isinstance(new, KpiEvent):
        return None
    if labels_agree(kept.label, new.label, ()):
        return None
    return Contradiction(request_id=new.request_id, row=new.row, kept=kept.label, refused=new.label)


def _format_outcome(record: Outcome) -> str:
    values = {name: getattr(record, name) for name in record.__slots__ if name != "subject"}
    return to_json(values, fallback=float).decode()


def _parse_outcome(body: str) -> Outcome:
    values = from_json(body)
    return Label(**values) if "label" in values else KpiEvent(**values)
