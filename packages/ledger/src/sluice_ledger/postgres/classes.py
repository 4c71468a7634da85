"""Counts a commit's predictions by class, so that queries never read the `prediction` table."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pydantic import TypeAdapter
from sqlalchemy import Connection

from sluice_ledger.aggregate.commit_rows import LedgerPosition
from sluice_ledger.postgres.engine import run_statement
from sluice_ledger.records import Prediction
from sluice_ledger.score import parse_score
from sluice_ledger.snapshot import Rows
from sluice_ledger.ticks import MAX_NAMED_CLASSES

MAX_CLASS_BYTES = 2048
"""Maximum size of a prediction that is counted by name. With its deployment, it must fit in one
index entry of 2,704 bytes. Source: BTMaxItemSize in access/nbtree.h of PostgreSQL 15
"""
_CLASSES = "SELECT deployment, prediction FROM class WHERE deployment = ANY(:deployments)"
_NUMBERS = TypeAdapter(list[float]).serializer


class _Scores(NamedTuple):
    """The scores of the predictions that one row of `said` counts."""

    numbers: list[float | None]
    confidences: list[float | None]


def count_classes(
    connection: Connection, predictions: Sequence[Prediction], now: LedgerPosition
) -> tuple[Rows, Rows]:
    """Return the new rows of `class`, and the rows of `said` without their sequence number."""
    if not predictions:
        return (), ()
    equal = defaultdict[tuple[str, str, str], list[float | None]](list)
    for one in predictions:
        equal[one.deployment, one.revision, one.prediction].append(one.confidence)
    known = _load_classes(connection, {(deployment, name) for deployment, _, name in equal}, now)
    named = []
    groups = defaultdict[tuple[str, str, str | None], _Scores](lambda: _Scores([], []))
    for (deployment, revision, name), confidences in equal.items():
        classes = known[deployment]
        has_room = name not in classes and len(classes) < MAX_NAMED_CLASSES
        if has_room and len(name.encode()) <= MAX_CLASS_BYTES:
            classes.add(name)
            named.append((deployment, name))
        group = groups[deployment, revision, name if name in classes else None]
        group.numbers.extend([parse_score(name)] * len(confidences))
        group.confidences.extend(confidences)
    counts = [
        (*key, len(group.numbers), *map(_format_array, group)) for key, group in groups.items()
    ]
    return named, counts


def _load_classes(
    connection: Connection, wanted: set[tuple[str, str]], now: LedgerPosition
) -> dict[str, set[str]]:
    """Return the named classes by deployment. Those that were read in this tick still count."""
    moment, stored = connection.info.get(_CLASSES, (None, set()))
    if moment != (now.day, now.tick):
        stored = set()
    known: dict[str, set[str]] = {deployment: set() for deployment, _ in wanted}
    if not wanted <= stored:
        wanted = {*map(tuple, run_statement(connection, _CLASSES, {"deployments": list(known)}))}
        connection.info[_CLASSES] = (now.day, now.tick), stored | wanted
    for deployment, name in wanted:
        known[deployment].add(name)
    return known


def _format_array(scores: Iterable[float | None]) -> str:
    """Return the array literal of the scores that exist. The driver is much slower at this."""
    listed = _NUMBERS.to_json([float(one) for one in scores if one is not None]).decode()
    return f"{{{listed[1:-1]}}}"
