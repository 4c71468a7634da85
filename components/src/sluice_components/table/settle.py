"""How the numbers and dates of columns are written that are converted piece by piece.

The `0,5` that says what `1,234` means may stand a million rows below it.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.schema import ColumnType

from sluice_components.table.cells import DateEvidence, NumberEvidence, clean_text
from sluice_components.table.convert import SettledFormat
from sluice_components.table.format import NumberStyle, TableFormat


@dataclass(slots=True)
class ColumnEvidence:
    """What all cells of a column say about its style."""

    numbers: NumberEvidence
    dates: DateEvidence

    def settle(self, stated: TableFormat) -> SettledFormat:
        """What the column proves, and else what is stated."""
        style = self.numbers.style or stated.number_style
        has_pattern = "%" in (stated.dates or "")
        return SettledFormat.model_validate(
            {
                "decimal": style and style.value,
                "dates": stated.dates if has_pattern else self.dates.order or stated.dates,
                "last_year": stated.last_year,
                "missing": stated.missing,
            }
        )


def count_evidence(
    pieces: Iterable[pa.Table], types: Mapping[str, ColumnType], stated: TableFormat
) -> dict[str, ColumnEvidence]:
    """The evidence of each column; the pieces are read twice, and plain numbers are not counted."""
    found = {name: ColumnEvidence(NumberEvidence(), DateEvidence()) for name in types}
    texts = _iter_texts(pieces, list(types))
    doubtful = {name for name, text in texts if _needs_evidence(text, types[name], stated)}
    for name, text in _iter_texts(pieces if doubtful else (), list(doubtful)):
        counted = clean_text(text, stated.missing).drop_null().value_counts()
        cells, counts = (pa.chunked_array([field]) for field in counted.flatten())
        if types[name] is ColumnType.TIMESTAMP:
            found[name].dates += DateEvidence.count(cells, counts)
        else:
            found[name].numbers += NumberEvidence.count(cells, counts)
    return found


def _iter_texts(
    pieces: Iterable[pa.Table], names: list[str]
) -> Iterator[tuple[str, pa.ChunkedArray]]:
    for piece in pieces:
        texts = {field.name for field in piece.schema if pa.types.is_string(field.type)}
        yield from ((name, piece[name]) for name in names if name in texts)


def _needs_evidence(text: pa.ChunkedArray, wanted: ColumnType, stated: TableFormat) -> bool:
    if wanted not in {ColumnType.INTEGER, ColumnType.FLOAT}:
        return wanted is ColumnType.TIMESTAMP
    is_point_plain = wanted is ColumnType.FLOAT and stated.number_style is not NumberStyle.COMMA
    signs = "," if is_point_plain else ".,"
    return any(pc.any(pc.match_substring(text, sign)).as_py() for sign in signs)
