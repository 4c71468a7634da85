"""Reads a revision's latest labelled predictions, so that gates can check that they fit."""
# ruff: noqa: S608 - all statements are built from constants

from dataclasses import dataclass
from functools import cache
from typing import Final

from sluice_ledger.label_parser import spell_label
from sluice_ledger.snapshot import OF_REVISION, Snapshot, Values
from sluice_ledger.sums import find_parser

MAX_LABELS: Final = 10_000
_MAX_UNDECLARED_CLASSES: Final = 20
_LATEST: Final = f"""
SELECT sequence, prediction, confidence, label FROM labelled_answer WHERE {OF_REVISION}
ORDER BY sequence DESC LIMIT :most
"""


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
    latest = snapshot.select(_LATEST, {**values, "most": 1})
    if not latest or latest[0][0] <= values["cursor"]:
        return LatestLabels(cursor=values["cursor"])
    rows = snapshot.select(_LATEST, {**values, "most": MAX_LABELS})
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
