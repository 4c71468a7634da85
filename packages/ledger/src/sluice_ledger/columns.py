"""Predictions as one list per field, which is much cheaper to validate, encode and parse."""

from collections import deque
from collections.abc import Mapping, Sequence
from itertools import repeat
from operator import attrgetter
from typing import Any

from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.records import Prediction

Columns = Mapping[str, list[Any]]
"""The values of each field of `Prediction`, in lists of equal length."""
OPTIONAL_COLUMN = "row_subject"
"""It is omitted if it has no value, because older services do not accept it."""


def to_columns(predictions: Sequence[Prediction]) -> Columns:
    """Return the columns of predictions."""
    columns = {name: list(map(attrgetter(name), predictions)) for name in Prediction.__slots__}
    if columns[OPTIONAL_COLUMN].count(None) == len(predictions):
        del columns[OPTIONAL_COLUMN]
    return columns


def from_blocks(blocks: Sequence[PredictionBlock]) -> list[Prediction]:
    """Return the rows of blocks like `expand_blocks`, but all at once and faster."""
    owners = [block for block in blocks for _ in block.predictions]
    rows = [(block, place) for block in blocks for place in range(len(block.predictions))]
    shared = ("request_id", "deployment", "revision", "mirrored", "at", "subject")
    columns: dict[str, list[Any]] = {
        **{name: list(map(attrgetter(name), owners)) for name in shared},
        "row": [one.first_row + at for one, at in rows],
        "prediction": [one.predictions[at] for one, at in rows],
        "confidence": [one.confidences[at] if one.confidences else None for one, at in rows],
        "row_subject": [one.row_subjects[at] if one.row_subjects else None for one, at in rows],
        "segments": [
            {key: names[at] for key, names in one.segments.items()} if one.segments else None
            for one, at in rows
        ],
    }
    return from_columns(columns)


def from_columns(columns: Columns) -> list[Prediction]:
    """Return the predictions. Filling their slots by column is faster than `__init__`."""
    predictions = [object.__new__(Prediction) for _ in columns["request_id"]]
    for name in Prediction.__slots__:
        values = columns.get(name, repeat(None))
        deque(map(getattr(Prediction, name).__set__, predictions, values), maxlen=0)
    return predictions
