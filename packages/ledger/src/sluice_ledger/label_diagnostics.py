"""Reads what gates need to diagnose labels that do not match the predictions."""

# ruff: noqa: S608 - all statements are built from constants

from collections import Counter, defaultdict
from dataclasses import dataclass
from functools import cache
from typing import Final

from sluice_ledger.label_parser import describe_renamed, spell_label
from sluice_ledger.logs import LATE
from sluice_ledger.namespaces import find_foreign_requests
from sluice_ledger.snapshot import OF_REVISION, OWNED, Snapshot, Values
from sluice_ledger.sums import find_parser, find_spelling

SAMPLED_LABELS = 200
_FIRST_PAIR = f"""
SELECT MIN(sequence) FROM agreed
WHERE {OWNED} AND first = :first AND second = :second AND sequence > :cursor
"""

_LABELS: Final = 10_000
_LATEST_COUNTS: Final = f"""
SELECT prediction, label, COUNT(*) FROM (
    SELECT prediction, label FROM labelled_answer WHERE {OF_REVISION}
    ORDER BY sequence DESC LIMIT {_LABELS}
) AS latest GROUP BY prediction, label
"""

MAX_LABELS: Final = 10_000
_MAX_UNDECLARED_CLASSES: Final = 20
_LATEST_LABELS: Final = f"""
SELECT sequence, prediction, confidence, label FROM labelled_answer WHERE {OF_REVISION}
ORDER BY sequence DESC LIMIT :most
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pairing:
    """Which predictions arrived after a cursor, and the latest labels by what they refer to."""

    has_stable: bool
    has_candidate: bool
    has_pairs: bool
    paired: int = 0
    earlier: int = 0
    """Labels of rows that the deployment predicted before the first pair."""
    single: int = 0
    """Labels of later rows that lack the prediction of one revision."""
    unmatched: int = 0
    """Labels without any prediction. They may be meant for any deployment of the namespace."""
    others: int = 0
    """Labels of the namespace's other deployments."""


def read_pairing(snapshot: Snapshot, values: Values) -> Pairing:
    """Return the result of a `PairingQuery`. Its cost does not grow with the number of records."""
    rows = snapshot.join_latest_labels({**values, "most": SAMPLED_LABELS})
    foreign = find_foreign_requests(snapshot.select, values["deployment"], {one[0] for one in rows})
    labels = defaultdict[tuple[str, int], dict[tuple[str, str], int]](dict)
    for request, row, deployment, revision, sequence in rows:
        if request not in foreign:
            labels[request, row] |= {(deployment, revision): sequence} if deployment else {}
    ((new_pair,),) = snapshot.select(_FIRST_PAIR, values)
    ((first_pair,),) = snapshot.select(_FIRST_PAIR, {**values, "cursor": values["since"]})
    start = first_pair or values["cursor"]
    return Pairing(
        has_stable=snapshot.has_predictions({**values, "revision": values["stable"]}),
        has_candidate=snapshot.has_predictions({**values, "revision": values["candidate"]}),
        has_pairs=new_pair is not None,
        **Counter(_classify(one, values, start) for one in labels.values()),
    )


def _classify(arrivals: dict[tuple[str, str], int], values: Values, start: int) -> str:
    """Return the field of `Pairing` that counts a label, given the predictions of its row."""
    own = {
        by: at for (deployment, by), at in arrivals.items() if deployment == values["deployment"]
    }
    if not own:
        return "others" if arrivals else "unmatched"
    last = max(own.values())
    if {values["stable"], values["candidate"]} <= own.keys() and last > values["since"]:
        return "paired"
    return "earlier" if last <= start else "single"


@dataclass(frozen=True, slots=True, kw_only=True)
class RenamedClass:
    """The result of `describe_renamed` for stable's latest labelled predictions."""

    problem: str


def read_renamed(snapshot: Snapshot, values: Values) -> RenamedClass:
    """Return the result of a `RenamedClassQuery`."""
    spelling, pairs = find_spelling(snapshot, values), Counter[tuple[str, str]]()
    for revision in (values["stable"], f"{values['stable']}{LATE}"):  # requests, and batches
        for said, label, rows in snapshot.select(_LATEST_COUNTS, {**values, "revision": revision}):
            pairs[said, spelling.spell_label(said, said, label) or ""] += rows
    unknown = {label for _, label in pairs if spelling.is_unknown(label)}
    return RenamedClass(problem=describe_renamed(pairs, unknown))


@dataclass(frozen=True, slots=True, kw_only=True)
class LatestLabels:
    """Served predictions as columns, the latest first. They contain no request IDs or inputs."""

    cursor: int
    """The latest labelled prediction. If it is the query's cursor, the columns are empty."""
    is_numeric: bool = False
    predictions: tuple[str, ...] = ()
    confidences: tuple[float | None, ...] = ()
    labels: tuple[str, ...] = ()
    """Spelled like the predictions."""


def read_latest(snapshot: Snapshot, values: Values) -> LatestLabels:
    """Return the result of a `FitQuery`."""
    latest = snapshot.select(_LATEST_LABELS, {**values, "most": 1})
    if not latest or latest[0][0] <= values["cursor"]:
        return LatestLabels(cursor=values["cursor"])
    rows = snapshot.select(_LATEST_LABELS, {**values, "most": MAX_LABELS})
    (cursor, *_), predictions, confidences, labels = zip(*rows, strict=True)
    parser = find_parser(snapshot, values, values["revision"])
    is_numeric = not parser.classes if parser else len(set(predictions)) > _MAX_UNDECLARED_CLASSES
    spell = cache(lambda prediction, label: spell_label(prediction, label, parser))
    return LatestLabels(
        cursor=cursor,
        is_numeric=is_numeric,
        predictions=predictions,
        confidences=confidences,
        labels=labels if is_numeric else tuple(map(spell, predictions, labels)),
    )
