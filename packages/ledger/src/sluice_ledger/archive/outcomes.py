"""Separates the labels and events of the sample from all others.

A label need not name its deployment or its user, so only a lookup shows that it is in the sample.
One without a match may be early. It is *held* for some hours, and released by its prediction.
If it names a deployment, only that deployment's sample and predictions matter.

It may also be late, or have a wrong request ID. Recording every unsampled ID would cost as much as
sampling saves, so `unsampled` records only the *probes*: a fixed share of the IDs, at any sample
rate. A probe that is in neither place is unmatched.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby
from typing import Final

from pydantic_core import from_json, to_json

from sluice_ledger.batch import MAX_REPORTED, BatchResult, Contradiction, RecordBatch
from sluice_ledger.label_parser import labels_agree
from sluice_ledger.namespaces import qualify
from sluice_ledger.records import SHARED, KpiEvent, Label
from sluice_ledger.sampling import MIN_PROBES, select_probes
from sluice_ledger.scopes import covers, strip_namespace
from sluice_ledger.subject_index import SubjectIndex

_ADD_PROBES: Final = """
INSERT INTO unsampled (request_id, arrived) SELECT value, :now FROM {elements}
WHERE NOT EXISTS (SELECT 1 FROM unsampled WHERE request_id = value AND subject IS NULL)
RETURNING request_id
"""
_PROBES: Final = "SELECT request_id FROM unsampled WHERE request_id {texts} AND subject IS NULL"
_LINK: Final = """
INSERT INTO unsampled (request_id, subject, arrived)
SELECT {first}, decode({second}, 'hex'), :now FROM {rows}
"""
_LINKED: Final = "SELECT request_id, subject FROM unsampled WHERE request_id {texts}"
_WITH_INPUTS: Final = """
SELECT request_id, deployment FROM review WHERE request_id {texts}
UNION ALL SELECT request_id, deployment FROM input_request WHERE request_id {texts}
"""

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


@dataclass(frozen=True, slots=True)
class Selection:
    """The part of a batch that goes into the database, and the fate of the rest."""

    batch: RecordBatch
    rest: BatchResult
    positions: Sequence[int] = ()
    """The original position of each remaining label or event, if any was left out."""
    held: tuple[Label, ...] = ()
    """The labels that are held for the first time."""

    def report(self, result: BatchResult) -> BatchResult:
        """Return the outcome of the whole batch, given that of the part."""
        fates = ("new", "known", "contradicting", "erased", "unanswered", "unsampled")
        counts = {one: getattr(result, one) + getattr(self.rest, one) for one in fates}
        refused = result.refused
        if self.positions:
            refused = tuple(replace(one, index=self.positions[one.index]) for one in refused)
        contradictions = (*result.contradictions, *self.rest.contradictions)[:MAX_REPORTED]
        return replace(result, **counts, refused=refused, contradictions=contradictions)


def add_probes(
    index: SubjectIndex, unsampled: Collection[str], now: float
) -> list[tuple[str, str]]:
    """Record the probes among unsampled requests. Return the request and scope of their labels."""
    if not (probes := select_probes(unsampled)):
        return []
    new = {one for (one,) in index.run(_ADD_PROBES, probes, now=now)}
    return [(request, scope) for request, *_, scope in index.load_outcomes(new)[0]]


def select_outcomes(
    index: SubjectIndex,
    selection: Selection,
    predicted: Predicted,
    is_sampled: Callable[[str], bool],
    now: float,
) -> Selection:
    """Hold the labels and events that match neither a stored request nor one in `predicted`."""
    batch = selection.batch
    records: tuple[Label | KpiEvent, ...] = (*batch.labels, *batch.events)
    missing, fate = dict[str, set[str]](), dict[str, str]()
    for scope in {one.deployment for one in records}:
        if scope in {"", SHARED} or is_sampled(scope):
            own = {one.request_id for one in records if one.deployment == scope}
            missing[scope], fate[scope] = _find_missing(index, batch, scope, own, predicted)

    def is_kept(one: Label | KpiEvent) -> bool:
        return one.request_id not in missing.get(one.deployment, ())

    if not (held := [one for one in records if not is_kept(one)]):
        return selection
    result = _hold_outcomes(index, batch.namespace, held, now)
    fates = Counter(fate[one.deployment] for one in (*result.new, *result.corrections))
    _link_subjects(index, batch, {one.request_id for one in held}, now)
    labels, events = tuple(filter(is_kept, batch.labels)), tuple(filter(is_kept, batch.events))
    kept = replace(batch, labels=labels, events=events)
    requests, rest = {one.request_id for one in kept.records}, selection.rest
    return Selection(
        replace(kept, subjects=tuple(one for one in batch.subjects if one.request_id in requests)),
        replace(
            rest,
            new=rest.new + fates["unanswered"],
            known=rest.known + result.known,
            contradicting=len(result.contradictions),
            contradictions=tuple(result.contradictions),
            unanswered=fates["unanswered"],
            unsampled=fates["unsampled"],
        ),
        [place for place, one in enumerate(records) if is_kept(one)],
        tuple(one for one in result.new if isinstance(one, Label)),
    )


def spell_requests(namespace: str, requests: Collection[str]) -> dict[str, str]:
    """Return the request IDs by each key under which they may be stored."""
    qualified = {qualify(namespace, one): one for one in requests} if namespace else {}
    return {one: one for one in requests} | qualified


def _find_missing(
    index: SubjectIndex, batch: RecordBatch, scope: str, requests: set[str], predicted: Predicted
) -> tuple[set[str], str]:
    """Return the requests whose records with this scope are held, and the fate of these."""
    missing = requests.difference(
        _find_known(index, batch, scope, requests),
        *(own for name, own in predicted.items() if covers(scope, name)),
    )
    probes = select_probes(missing)
    unmatched = probes - {one for (one,) in index.run(_PROBES, probes)}
    if missing == requests and unmatched == probes and len(probes) >= MIN_PROBES:
        return set() if batch.answered_only else missing - unmatched, "unanswered"
    return missing - unmatched, "unsampled"


def _find_known(
    index: SubjectIndex, batch: RecordBatch, scope: str, requests: set[str]
) -> set[str]:
    """Return the requests that have stored records in a scope, or that are erased."""
    keys = spell_requests(batch.namespace if index.resolver.is_shared() else "", requests)
    if scope in {"", SHARED}:
        found = index.find_stored(keys)
    else:
        found = {one for one, owner in index.list_scopes(keys) if strip_namespace(owner) == scope}
    found.update(index.find_erased(keys))
    found.update(one for one, owner in index.run(_WITH_INPUTS, keys) if covers(scope, owner))
    listed = index.find_listed({one.subject for one in batch.subjects})
    found.update(one.request_id for one in batch.subjects if one.subject in listed)
    return {keys.get(one, one) for one in found}


def _link_subjects(index: SubjectIndex, batch: RecordBatch, held: set[str], now: float) -> None:
    """Keep whom a request is about, which its archived prediction may not specify."""
    links = [one for one in batch.subjects if one.request_id in held]
    keys = index.resolver.resolve_requests(batch.namespace, {one.request_id for one in links})
    wanted = {(keys[one.request_id], index.keys.digest(one.subject)) for one in links}
    index.run(_LINK, wanted.difference(map(tuple, index.run(_LINKED, keys.values()))), now=now)


@dataclass(slots=True)
class HoldResult:
    """The fate of the records that were to be held."""

    new: list[Outcome] = field(default_factory=list)
    corrections: list[Outcome] = field(default_factory=list)
    known: int = 0
    contradictions: list[Contradiction] = field(default_factory=list)


def _hold_outcomes(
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
