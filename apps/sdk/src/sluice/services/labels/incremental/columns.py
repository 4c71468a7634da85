"""Converts the rows of any source to one schema."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.text import Text
from sluice_components.predict.batch_revision import BATCH_REQUEST_ID
from sluice_components.table.arrow_types import has_text, to_text
from sluice_components.table.declared import INVALID_TEXT, find_declared
from sluice_components.table.duplicates import remove_marks
from sluice_components.table.layout import fold_name
from sluice_ledger.errors import LedgerError

from sluice.services.labels.incremental.progress import NO_RANK
from sluice.services.labels.thousands import ThousandsReader

_REQUIRED: Final = ("request_id", "label", "watermark")
_TEXTS: Final = (*_REQUIRED, "row", "subject", "deployment")
SCHEMA: Final = pa.schema(
    [*((name, pa.string()) for name in _TEXTS), ("rank", pa.float64()), ("part", pa.int64())]
)
_WATERMARK: Final = r"^(-?[0-9][-+0-9:. TZe]*)?$"
"""A watermark becomes part of the next query, so it cannot be any other text."""


class ColumnMatcher:
    """Finds the columns in each header, and requires the same ones as before."""

    def __init__(self, watermark: str, before: Mapping[str, str]) -> None:
        self._wanted = {name: name for name in _TEXTS} | {"watermark": watermark}
        self.names = dict(before)
        """The source's name for each column of `SCHEMA` that it has."""

    def match(self, title: str, header: Sequence[str]) -> list[str]:
        """Return the columns to read.

        Raises:
            LedgerError: A column is missing, ambiguous, or new.
        """
        names = {}
        for name, wanted in (one for one in self._wanted.items() if one[1]):
            found = [one for one in header if _fold_header(one) == fold_name(wanted)]
            if len(found) > 1:
                raise LedgerError(
                    f"{title}: the column {wanted} appears twice",
                    hint="rename or remove one",
                    code="DuplicateColumn",
                )
            if found:
                names[name] = found[0]
            elif name in _REQUIRED:
                raise LedgerError(
                    f"{title}: there is no column {wanted} (found {', '.join(header)[:200]})",
                    hint=f"add or rename it, in a query with `AS {wanted}`",
                    code="MissingColumn",
                )
        if self.names and ("row" in names) != ("row" in self.names):
            raise LedgerError(
                f"{title}: the column row was {'added' if 'row' in names else 'removed'}, so labels"
                " could be joined to other rows than before",
                hint=Text("if that is intended for the whole table, run once with {--full}"),
                code="LabelColumnsChanged",
            )
        self.names = names
        return list(dict.fromkeys(names.values()))

    def read_labels(self, title: str, table: pa.Table) -> pa.ChunkedArray:
        """Return the labels as they are written."""
        return _read_texts(title, table, self.names["label"])

    def convert(
        self, title: str, table: pa.Table, parts: pa.Array, numbers: ThousandsReader
    ) -> pa.Table:
        """Return rows with the last matched header in `SCHEMA`. A missing value is empty text.

        A row with neither a label nor a watermark still waits for its outcome, and is left out.

        Raises:
            LedgerError: A column has an unusable type, or a number is ambiguous.
        """
        cells = dict.fromkeys(_TEXTS, pa.repeat("", len(table)))
        cells |= {name: _read_texts(title, table, own) for name, own in self.names.items()}
        if not _is_number(table[self.names["label"]].type):
            cells["label"] = numbers.convert(
                cells["label"], lambda at: f"{title}: {cells['request_id'][at]}: label"
            )
        if "row" in self.names:  # in batch output, this column comes from the source table
            is_batch = pc.match_substring_regex(
                cells["request_id"], f"^{BATCH_REQUEST_ID.pattern}$"
            )
            plain = pc.replace_substring_regex(cells["row"], r"^0(\.0*)?$|\.0*$", "")
            cells["row"] = pc.if_else(is_batch, "", plain)
        marks = pc.unique(cells["watermark"])
        if (ranks := _rank_watermarks(marks)) is None:
            raise LedgerError(
                f"{title}: the watermark column {self.names['watermark']} must have only numbers,"
                " or only times such as 2026-03-01 12:00:00",
                hint="choose a column that increases whenever a label is added or changed",
                code="InvalidWatermark",
            )
        rank = ranks.fill_null(NO_RANK).take(pc.index_in(cells["watermark"], value_set=marks))
        rows = pa.table({**cells, "rank": rank, "part": parts}, schema=SCHEMA)
        if (mark := self.names.get("watermark")) and table[mark].null_count:
            return rows.filter(
                pc.or_(table[mark].is_valid(), table[self.names["label"]].is_valid())
            )
        return rows


def _is_number(kind: pa.DataType) -> bool:
    return bool(
        pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind)
    )


def _fold_header(name: str) -> str:
    """SQLite renames the second `label` of a subquery to `label:1`."""
    return fold_name(re.sub(":[0-9]+$", "", remove_marks(name)))


def _read_texts(title: str, table: pa.Table, name: str) -> pa.ChunkedArray:
    column = table[name]
    if not has_text(column.type) or find_declared(table.field(name)) == INVALID_TEXT:
        raise LedgerError(
            f"{title}: the column {name} contains lists, records or bytes",
            hint="use one number or UTF-8 string in each cell",
            code="UnsupportedColumnType",
        )
    # `to_text` chooses the format of a time by the other values in the batch.
    texts = column.cast(pa.string()) if pa.types.is_timestamp(column.type) else to_text(column)
    return pc.utf8_trim_whitespace(texts).fill_null("")


def _rank_watermarks(texts: pa.Array) -> pa.Array | None:
    if not pc.all(pc.match_substring_regex(texts, _WATERMARK)).as_py():
        return None
    texts = pc.if_else(pc.equal(texts, ""), None, texts)
    for kind in (pa.float64(), pa.timestamp("us"), pa.timestamp("us", "UTC")):
        with suppress(pa.ArrowInvalid):
            texts[:2].cast(kind)  # a cast that fails for every value is very slow
            return texts.cast(kind) if kind == pa.float64() else _rank_times(texts.cast(kind))
    with suppress(ValueError):  # slower, but accepts nanoseconds and a mix of formats
        times = pa.array(pd.to_datetime(texts.to_pandas(), format="ISO8601", utc=True))
        return _rank_times(times.cast(pa.timestamp("us", "UTC"), safe=False))
    return None


def _rank_times(times: pa.Array) -> pa.Array:
    return times.cast(pa.int64()).cast(pa.float64(), safe=False)
