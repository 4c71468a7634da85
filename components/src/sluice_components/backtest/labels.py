"""Reads the labels of a backtest as the classes or numbers that the models predict."""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.labels import are_codes
from sluice_judge.pairs.rows import UNKNOWN_CLASS, is_comparable
from sluice_ledger.label_parser import LabelParser, describe_renamed
from sluice_package.portable.problems import format_names
from sluice_package.schema import Column, ColumnType

from sluice_components.backtest.scored_rows import Values
from sluice_components.cell_hashes import Mask
from sluice_components.predict.model_rows import ModelRows
from sluice_components.table.convert import Converted

_BINARY = 2
"""A third label beside two classes may mean "undecided", so it counts as missing."""
ReadColumn = Callable[[str, ColumnType], Converted]


class Labels(NamedTuple):
    """The label of every row. An invalid one is missing in `values`."""

    values: Values
    known: Mask
    invalid: Mask
    expected: str
    """What a valid label is, with an invalid example unless the column is personal."""
    texts: Values | None = None
    """The labels as they are written, if messages may show them."""

    @property
    def unknown(self) -> Mask:
        """The labels of a class that none of the models has."""
        return self.known & ~is_comparable(self.values)

    def describe_renamed(self, predictions: Values, kept: Mask) -> str:
        """Describe an unknown class of the kept rows that seems to mean a known one."""
        names = (
            self.values if self.texts is None else np.where(self.unknown, self.texts, self.values)
        )
        pairs = Counter(zip(predictions.tolist(), names[kept], strict=True))
        return describe_renamed(pairs, set(names[self.unknown]))


def list_label_columns(models: Sequence[ModelRows]) -> list[str]:
    """Return the columns that may hold the labels, in order of preference."""
    names = list[str]()
    for model in models:
        names += [model.project.target.column] if model.project else []
        names.append(model.package.contract.target)
    return names


def read_labels(name: str, models: Sequence[ModelRows], read: ReadColumn) -> Labels:
    """Read a column that holds the target, or the number from which the target is derived.

    An empty name stands for the labels in the ledger, which are never derived.
    """
    classes = list(dict.fromkeys(c for model in models for c in model.package.contract.classes))
    project = next((model.project for model in models if model.project), None)
    target = project.target if project else None
    stated = (c for c in project.columns if c.name == project.target.column) if project else ()
    column = next(iter(stated), Column(name="label", type=ColumnType.FLOAT))
    if not classes:
        return _read_numbers(read(name, ColumnType.FLOAT), column)
    if not name or target is None or target.above is None:
        return _read_classes(read(name, ColumnType.STRING), classes, column)
    if name != target.column:
        labels = _read_classes(read(name, ColumnType.STRING), classes, column)
        if name == target.name or not (labels.invalid | labels.unknown).any():
            return labels
    numbers, known, invalid, expected, _ = _read_numbers(read(name, ColumnType.FLOAT), column)
    texts = np.array(["0", "1", ""], dtype=object)[np.where(known, numbers > target.above, 2)]
    return Labels(texts, known, invalid, expected)


def _read_numbers(cells: Converted, column: Column) -> Labels:
    numbers = np.asarray(cells.values, dtype=np.float64)
    low = -np.inf if column.minimum is None else column.minimum
    high = np.inf if column.maximum is None else column.maximum
    known = np.isfinite(numbers) & (numbers >= low) & (numbers <= high)
    invalid = np.asarray(cells.unreadable.is_valid()) | (~known & ~np.isnan(numbers))
    expected = "a number in the target's range" + _quote(cells.unreadable.drop_null(), column)
    return Labels(np.where(known, numbers, np.nan), known, invalid, expected)


def _read_classes(cells: Converted, classes: Sequence[str], column: Column) -> Labels:
    def spell(text: str) -> str:
        is_class = len(classes) > _BINARY and parser.may_be_class(text)
        return parser.find_class(text) or UNKNOWN_CLASS * is_class

    texts = pc.coalesce(cells.values, cells.unreadable, "")
    spellings, parser = texts.unique(), LabelParser(tuple(classes), are_texts=are_codes(classes))
    names, places = spellings.to_pylist(), np.asarray(pc.index_in(texts, spellings))
    values = np.array(list(map(spell, names)), dtype=object)[places]
    known = values != ""
    invalid = ~known & np.asarray(pc.not_equal(texts, ""))
    is_odd = invalid if invalid.any() else values == UNKNOWN_CLASS
    expected = f"one of {format_names(classes)}" + _quote(texts.filter(is_odd), column)
    written = None if column.personal else np.array(names, dtype=object)[places]
    return Labels(values, known, invalid, expected, written)


def _quote(invalid: pa.ChunkedArray, column: Column) -> str:
    return f" (found {invalid[0].as_py()[:40]!r})" if len(invalid) and not column.personal else ""
