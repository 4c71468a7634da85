"""Predictions as one list per field, which is much cheaper to validate, encode and parse."""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import repeat
from operator import attrgetter
from typing import Any, overload

from typing_extensions import override

from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.records import Prediction

Columns = Mapping[str, list[Any]]
"""The values of each field of `Prediction`, in lists of equal length."""
OPTIONAL_COLUMN = "row_subject"
"""It is omitted if it has no value."""
_MAX_REPEATED = 128


class PredictionColumns(Sequence[Prediction]):
    """Predictions that become objects only when they are read. Most are only archived."""

    def __init__(self, columns: Columns) -> None:
        self.columns = columns

    @override
    def __len__(self) -> int:
        return len(self.columns["request_id"])

    @overload
    def __getitem__(self, index: int) -> Prediction: ...
    @overload
    def __getitem__(self, index: slice) -> "PredictionColumns": ...
    @override
    def __getitem__(self, index: int | slice) -> "Prediction | PredictionColumns":
        if isinstance(index, slice):
            return PredictionColumns({name: one[index] for name, one in self.columns.items()})
        return self._rows[index]

    @override
    def __iter__(self) -> Iterator[Prediction]:
        return iter(self._rows)

    def take(self, positions: Iterable[int]) -> "PredictionColumns":
        """Return the predictions at some ascending positions."""
        if len(places := list(positions)) == len(self):
            return self
        columns = self.columns.items()
        return PredictionColumns({name: [one[at] for at in places] for name, one in columns})

    @cached_property
    def _rows(self) -> list[Prediction]:
        """The objects. Filling their slots by column is faster than `__init__`."""
        rows = [object.__new__(Prediction) for _ in range(len(self))]
        for name in Prediction.__slots__:
            values = self.columns.get(name, repeat(None))
            deque(map(getattr(Prediction, name).__set__, rows, values), maxlen=0)
        return rows


def to_columns(predictions: Sequence[Prediction]) -> Columns:
    """Return the columns of predictions."""
    if isinstance(predictions, PredictionColumns):
        columns = dict(predictions.columns)
    else:
        columns = {name: [*map(attrgetter(name), predictions)] for name in Prediction.__slots__}
    if columns.get(OPTIONAL_COLUMN, []).count(None) == len(predictions):
        columns.pop(OPTIONAL_COLUMN, None)
    return columns


def pack_columns(columns: Columns) -> dict[str, Any]:
    """Replace each column of equal values with that value, except for the request IDs."""
    return {
        name: one[0] if name != "request_id" and _is_constant(one) else one
        for name, one in columns.items()
    }


def unpack_columns(packed: Mapping[str, Any]) -> Columns:
    """Return the columns that `pack_columns` was given."""
    count = len(packed["request_id"])
    return {name: one if type(one) is list else [one] * count for name, one in packed.items()}


def can_repeat(value: object) -> bool:
    """Return whether a value is small enough to stand for a whole column."""
    if type(value) is str:
        return len(value) <= _MAX_REPEATED
    return value is None or type(value) in {int, float, bool}


def _is_constant(values: list[Any]) -> bool:
    """Compare types too, so that an invalid value such as 0.0 is not mistaken for a valid 0."""
    first, kind = values[0], type(values[0])
    return (
        can_repeat(first)
        and type(values[-1]) is kind
        and first == values[-1]
        and len(set(map(type, values))) == 1
        and values.count(first) == len(values)
    )


def from_blocks(blocks: Sequence[PredictionBlock]) -> PredictionColumns:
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
    return PredictionColumns(columns)
