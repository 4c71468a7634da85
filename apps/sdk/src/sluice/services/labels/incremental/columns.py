"""Converts the rows of any source to one schema."""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.text import Text
from sluice_components.predict.batch_revision import BATCH_REQUEST_ID
from sluice_components.table.declared import INVALID_TEXT, find_declared, has_text
from sluice_components.table.duplicates import remove_marks
from sluice_components.table.outcomes import OutcomeNumbers
from sluice_ledger.errors import LedgerError
from sluice_package.portable.fields import fold_name

from sluice.services.labels.incremental.progress import NO_RANK, Progress
from sluice.services.labels.table_file import format_cells, to_plain_outcomes

_REQUIRED: Final = ("request_id", "label", "watermark")
_TEXTS: Final = (*_REQUIRED, "row", "subject", "deployment")
SCHEMA: Final = pa.schema(
    [*((name, pa.string()) for name in _TEXTS), ("rank", pa.float64()), ("part", pa.int64())]
)
_WATERMARK: Final = r"^(-?[0-9][-+0-9:. TZe]*)?$"
"""A watermark becomes part of the next query, so it cannot be any other text."""


class ColumnMatcher:
    """Finds the columns in each header, and requires the same ones as before."""

    def __init__(self, watermark: str, before: Progress) -> None:
        self._wanted = {name: name for name in _TEXTS} | {"watermark": watermark}
        self.names = dict(before.columns)
        """The source's name for each column of `SCHEMA` that it has."""
        self.watermark_kind = before.watermark_kind

    def find(self, header: Sequence[str], name: str) -> list[str]:
        """Return the columns of a header that match a column of `SCHEMA`."""
        return [one for one in header if _fold_header(one) == fold_name(self._wanted[name])]

    def list_missing(self, header: Sequence[str], names: Iterable[str]) -> list[str]:
        """Return the expected names of those columns of `SCHEMA` that a header lacks."""
        return [
            self._wanted[one] for one in names if self._wanted[one] and not self.find(header, one)
        ]

    def match(self, title: str, header: Sequence[str]) -> list[str]:
        """Return the columns to read.

        Raises:
            LedgerError: A column is missing, ambiguous, or new.
        """
        names = {}
        for name, wanted in (one for one in self._wanted.items() if one[1]):
            found = self.find(header, name)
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
        self, title: str, table: pa.Table, parts: pa.Array, numbers: OutcomeNumbers
    ) -> pa.Table:
        """Return rows with the last matched header in `SCHEMA`. A missing value is empty text.

        A row with neither a label nor a watermark still waits for its outcome, and is left out.

        Raises:
            LedgerError: A column has an unusable type, or a number is ambiguous.
        """
        cells = dict.fromkeys(_TEXTS, pa.repeat("", len(table)))
        cells |= {name: _read_texts(title, table, own) for name, own in self.names.items()}
        if not _is_number(table[self.names["label"]].type):
            cells["label"] = to_plain_outcomes(
                numbers, cells["label"], lambda at: f"{title}: {cells['request_id'][at]}: label"
            )
        if "row" in self.names:  # in batch output, this column comes from the source table
            is_batch = pc.match_substring_regex(
                cells["request_id"], f"^{BATCH_REQUEST_ID.pattern}$"
            )
            plain = pc.replace_substring_regex(cells["row"], r"^0(\.0*)?$|\.0*$", "")
            cells["row"] = pc.if_else(is_batch, "", plain)
        rank = self._rank_watermarks(title, cells["watermark"])
        rows = pa.table({**cells, "rank": rank, "part": parts}, schema=SCHEMA)
        if (mark := self.names.get("watermark")) and table[mark].null_count:
            return rows.filter(
                pc.or_(table[mark].is_valid(), table[self.names["label"]].is_valid())
            )
        return rows

    def _rank_watermarks(self, title: str, texts: pa.ChunkedArray) -> pa.ChunkedArray:
        unique = pc.unique(texts)
        if (marks := _parse_watermarks(unique)) is None:
            raise LedgerError(
                f"{title}: the watermark column {self.names['watermark']} must have only numbers,"
                " or only times such as 2026-03-01 12:00:00",
                hint="choose a column that increases whenever a label is added or changed",
                code="InvalidWatermark",
            )
        is_time = pa.types.is_timestamp(marks.type)
        if marks.null_count < len(marks):
            kind = "times" if is_time else "numbers"
            if self.watermark_kind not in {"", kind}:
                raise LedgerError(
                    f"{title}: the watermark column {self.names['watermark']} has {kind}, which"
                    f" cannot be compared with the {self.watermark_kind} of other rows",
                    hint=Text("use one type for the whole table, and run once with {--full}"),
                    code="InvalidWatermark",
                )
            self.watermark_kind = kind
        ranks = marks.cast(pa.int64()).cast(pa.float64(), safe=False) if is_time else marks
        return ranks.fill_null(NO_RANK).take(pc.index_in(texts, value_set=unique))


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
    is_time = pa.types.is_timestamp(column.type)  # `format_cells` would vary its format by batch
    texts = column.cast(pa.string()) if is_time else format_cells(name, column)
    return pc.utf8_trim_whitespace(texts).fill_null("")


def _parse_watermarks(texts: pa.Array) -> pa.Array | None:
    if not pc.all(pc.match_substring_regex(texts, _WATERMARK)).as_py():
        return None
    texts = pc.if_else(pc.equal(texts, ""), None, texts)
    for kind in (pa.float64(), pa.timestamp("us"), pa.timestamp("us", "UTC")):
        with suppress(pa.ArrowInvalid):
            texts[:2].cast(kind)  # a cast that fails for every value is very slow
            return texts.cast(kind)
    with suppress(ValueError):  # slower, but accepts nanoseconds and a mix of formats
        times = pa.array(pd.to_datetime(texts.to_pandas(), format="ISO8601", utc=True))
        return times.cast(pa.timestamp("us", "UTC"), safe=False)
    return None
