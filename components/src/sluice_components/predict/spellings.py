"""Reads the cells of a batch that another tool has parsed or rewritten, as a model server does."""

from collections.abc import Collection

import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.portable.spelling import Categories, Spelling
from sluice_package.schema import Column, ColumnType

from sluice_components.table.cells import clean_text
from sluice_components.table.declared import has_text, simplify_type, to_text


class CellRestorer:
    """Restores the cells of one column to the spelling of the training source."""

    def __init__(self, column: Column, known: Collection[str], spelling: Spelling | None) -> None:
        self._type, self._spelling = column.type, spelling or Spelling()
        is_text = column.type is ColumnType.STRING
        self._categories = Categories(
            known if is_text else (), self._spelling, nullable=column.nullable or spelling is None
        )

    def restore(self, cells: pa.ChunkedArray, missing: Collection[str]) -> pa.ChunkedArray:
        """Return trimmed cells, with null for missing values."""
        cells, spelling = simplify_type(cells), self._spelling
        if pa.types.is_integer(cells.type) or pa.types.is_floating(cells.type):
            if spelling.sentinels:
                marks = pa.array(map(float, spelling.sentinels), pa.float64())
                cells = pc.if_else(
                    pc.is_in(cells.cast(pa.float64(), safe=False), marks), None, cells
                )
            if spelling.padded and self._type is not ColumnType.BOOLEAN:
                numbers = cells.unique()
                codes = map(self._categories.read, numbers.to_pylist())
                texts = pa.array([one if type(one) is str else None for one in codes], pa.string())
                cells = pc.coalesce(pc.take(texts, pc.index_in(cells, numbers)), to_text(cells))
        if self._type is not ColumnType.STRING or not has_text(cells.type):
            return clean_text(cells, missing)
        texts = to_text(clean_text(cells, missing))
        if spelling.width:
            texts = pc.if_else(
                pc.ascii_is_decimal(texts), pc.utf8_lpad(texts, spelling.width, "0"), texts
            )
        if word := self._categories.read(None):
            texts = texts.fill_null(word)
        return self.match(texts)

    def match(self, texts: pa.ChunkedArray) -> pa.ChunkedArray:
        """Return the texts with each category spelled as in training."""
        if not (aliases := self._categories.aliases):
            return texts
        places = pc.index_in(texts, pa.array(list(aliases)))
        return pc.coalesce(pc.take(pa.array(list(aliases.values())), places), texts)
