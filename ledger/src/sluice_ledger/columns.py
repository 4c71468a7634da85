"""Predictions as one list per field, which is much cheaper to validate, encode and parse."""

from collections import deque
from collections.abc import Mapping, Sequence
from itertools import repeat
from operator import attrgetter
from typing import Any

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


def from_columns(columns: Columns) -> list[Prediction]:
    """Return the predictions. Filling their slots by column is faster than `__init__`."""
    predictions = [object.__new__(Prediction) for _ in columns["request_id"]]
    for name in Prediction.__slots__:
        values = columns.get(name, repeat(None))
        deque(map(getattr(Prediction, name).__set__, predictions, values), maxlen=0)
    return predictions
