"""Counts a commit's predictions by class, so that queries never read the `prediction` table."""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from sqlalchemy import Connection, text

from sluice_ledger.records import Prediction
from sluice_ledger.score import parse_score
from sluice_ledger.snapshot import Rows
from sluice_ledger.ticks import MAX_NAMED_CLASSES

MAX_CLASS_BYTES = 2048
"""Maximum size of a prediction that is counted by name. With its deployment, it must fit in one
index entry of 2,704 bytes. Source: BTMaxItemSize in access/nbtree.h of PostgreSQL 15
"""
_CLASSES = "SELECT deployment, prediction FROM class WHERE deployment = ANY(:deployments)"


def count_classes(connection: Connection, predictions: Sequence[Prediction]) -> tuple[Rows, Rows]:
    """Return the new rows of `class`, and the rows of `said` without their sequence number."""
    if not predictions:
        return (), ()
    known: dict[str, set[str]] = {one.deployment: set() for one in predictions}
    for deployment, name in connection.execute(text(_CLASSES), {"deployments": list(known)}):
        known[deployment].add(name)
    named = []
    groups = defaultdict[tuple[str, str, str | None], list[Prediction]](list)
    for one in predictions:
        classes, name = known[one.deployment], one.prediction
        has_room = name not in classes and len(classes) < MAX_NAMED_CLASSES
        if has_room and len(name.encode()) <= MAX_CLASS_BYTES:
            classes.add(name)
            named.append((one.deployment, name))
        groups[one.deployment, one.revision, name if name in classes else None].append(one)
    counts = [
        (
            *(*key, len(group), _parse_scores(one.prediction for one in group)),
            _parse_scores(one.confidence for one in group),
        )
        for key, group in groups.items()
    ]
    return named, counts


def _parse_scores(values: Iterable[str | float | None]) -> list[float]:
    return [score for score in map(parse_score, values) if score is not None]
