"""Infer the number and date formats of columns that are converted in chunks.

The `0,5` that resolves the meaning of `1,234` may be a million rows further down.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.schema import ColumnType

from sluice_components.table.cells import DateEvidence, NumberEvidence, clean_text
from sluice_components.table.convert import ANY_UNIT, SettledFormat, choose_unit, count_units
from sluice_components.table.format import NumberStyle, TableFormat


@dataclass(slots=True)
class ColumnEvidence:
    """The evidence about a column's number and date formats from all of its cells."""

    numbers: NumberEvidence = field(default_factory=NumberEvidence)
    dates: DateEvidence = field(default_factory=DateEvidence)
    units: Counter[str] = field(default_factory=Counter)

    def __add__(self, other: "ColumnEvidence") -> "ColumnEvidence":
        """Combine the evidence from two parts of a column."""
        return ColumnEvidence(
            self.numbers + other.numbers, self.dates + other.dates, self.units + other.units
        )

    def settle(self, stated: TableFormat) -> SettledFormat:
        """Return the format that the cells indicate, falling back to the specified one."""
        style = self.numbers.style or stated.number_style

        return SettledFormat.model_validate(
            {
                "decimal": style and style.value,
                "dates": stated.dates
                if stated.has_fixed_dates
                else self.dates.order or stated.dates,
                "last_year": stated.last_year,
                "timezone": stated.timezone,
                "missing": stated.missing,
                "unit": choose_unit(self.units),
            }
        )


def count_evidence(
    pieces: Iterable[pa.Table], types: Mapping[str, ColumnType], stated: TableFormat
) -> dict[str, ColumnEvidence]:
    """Return each column's evidence. This reads the chunks twice and skips plain numbers."""
    return collect_evidence(lambda function: map(function, pieces), types, stated)


def collect_evidence(
    map_pieces: Callable[[Callable[[pa.Table], Any]], Iterable[Any]],
    types: Mapping[str, ColumnType],
    stated: TableFormat,
) -> dict[str, ColumnEvidence]:
    """Like `count_evidence`, with a function that calls a picklable one for each chunk."""
    found = {name: ColumnEvidence() for name in types}
    doubts = map_pieces(partial(find_doubtful, types=types, stated=stated))
    if doubtful := {name: types[name] for names in doubts for name in names}:
        for counted in map_pieces(partial(count_piece, types=doubtful, stated=stated)):
            found |= {name: found[name] + more for name, more in counted.items()}
    return found


def find_doubtful(
    piece: pa.Table, types: Mapping[str, ColumnType], stated: TableFormat
) -> set[str]:
    """Return the columns with a cell whose meaning may depend on the rest of its column."""
    texts = _iter_texts(piece, types)
    return {name for name, text in texts if _needs_evidence(text, types[name], stated)}


def count_piece(
    piece: pa.Table, types: Mapping[str, ColumnType], stated: TableFormat
) -> dict[str, ColumnEvidence]:
    """Return the evidence of one chunk about the columns in `types` that hold text."""
    found = {}
    for name, text in _iter_texts(piece, types):
        counted = clean_text(text, stated.missing).drop_null().value_counts()
        cells, counts = (pa.chunked_array([values]) for values in counted.flatten())
        if types[name] is ColumnType.TIMESTAMP:
            found[name] = ColumnEvidence(dates=DateEvidence.count(cells, counts))
        else:
            found[name] = ColumnEvidence(
                numbers=NumberEvidence.count(cells, counts), units=count_units(cells, counts)
            )
    return found


def _iter_texts(piece: pa.Table, names: Iterable[str]) -> Iterator[tuple[str, pa.ChunkedArray]]:
    texts = {column.name for column in piece.schema if pa.types.is_string(column.type)}
    return ((name, piece[name]) for name in names if name in texts)


def _needs_evidence(text: pa.ChunkedArray, wanted: ColumnType, stated: TableFormat) -> bool:
    if wanted is ColumnType.TIMESTAMP:
        return bool(pc.any(pc.match_substring_regex(text, r"^[^0-9]*[0-9]{1,2}[./-]")).as_py())
    if wanted not in {ColumnType.INTEGER, ColumnType.FLOAT}:
        return False
    is_point_plain = wanted is ColumnType.FLOAT and stated.number_style is not NumberStyle.COMMA
    signs = "," if is_point_plain else ".,"
    return bool(pc.any(pc.match_substring_regex(text, f"[{signs}]|{ANY_UNIT}")).as_py())
