"""Predictions as one list per field, which is much cheaper to validate, encode and parse."""

from collections import deque
from collections.abc import Mapping, Sequence
from operator import attrgetter
from typing import Any

from sluice_ledger.records import Prediction

Columns = Mapping[str, list[Any]]
"""The values of each field of `Prediction`, in lists of equal length."""


def to_columns(predictions: Sequence[Prediction]) -> Columns:
    """Return the columns of predictions."""
    return {name: list(map(attrgetter(name), predictions)) for name in Prediction.__slots__}


def from_columns(columns: Columns) -> list[Prediction]:
    """Return the predictions. Filling their slots by column is faster than `__init__`."""
    predictions = [object.__new__(Prediction) for _ in columns["request_id"]]
    for name in Prediction.__slots__:
        deque(map(getattr(Prediction, name).__set__, predictions, columns[name]), maxlen=0)
    return predictions
