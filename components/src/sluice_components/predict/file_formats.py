"""Writes a stream of table chunks as CSV, Parquet or JSON Lines."""

import json
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import IO, Any, Final
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv as pacsv
import pyarrow.parquet as pq
from sluice_core.text import format_count

from sluice_components.predict.source import fit_json, format_column
from sluice_components.table.arrow_types import has_text
from sluice_components.table.declared import JSON_NUMBER, find_declared
from sluice_components.table.json_numbers import mark_numbers, unquote_numbers
from sluice_components.table.records import format_cell
from sluice_components.table.times import format_times, has_far_times, is_time, to_safe_zone

WriteFile = Callable[[IO[bytes], pa.Schema, Iterable[pa.Table]], list[str]]
"""Writes the chunks to a file and returns warnings."""
_FORMULA_STARTS: Final = pa.array(list("=+-@\t\r"))
"""Source: OWASP, CSV Injection."""
_HARMLESS: Final = r"^[-+][-0-9.,'/ %$€£]*(?:[eE][-+]?[0-9]+)?$|^-(?i:inf|infinity)$"
"""Matches amounts, telephone numbers, dashes and negative infinity, which need no escaping."""
_JSON_ROWS: Final = 2**12
_HELD_AS_TEXT: Final = {"uuid": pa.uuid(), "bytea": pa.binary()}
_TYPED_IN_PARQUET: Final = frozenset({"numeric", JSON_NUMBER, "date", "timestamp", "timestamptz"})


def _write_parquet(file: IO[bytes], schema: pa.Schema, pieces: Iterable[pa.Table]) -> list[str]:
    stored = pa.schema(map(_choose_stored_type, schema))
    with pq.ParquetWriter(file, stored) as writer:
        for piece in pieces:
            columns = list(map(_store_cells, piece.columns, stored))
            writer.write_table(pa.Table.from_arrays(columns, schema=stored))
    return [
        f"{field.name}: written as text, because Parquet's types cannot hold all of its values, "
        "such as infinity"
        for field in stored
        if field.type == pa.string() and find_declared(field).partition("(")[0] in _TYPED_IN_PARQUET
    ]


def _choose_stored_type(field: pa.Field) -> pa.Field:
    if pa.types.is_decimal128(field.type) and find_declared(field) in {"numeric", JSON_NUMBER}:
        # the precision was inferred from the values, and would differ between batches
        return field.with_type(pa.decimal128(38, field.type.scale))
    kind = _HELD_AS_TEXT.get(find_declared(field)) if field.type == pa.string() else None
    return field if kind is None else pa.field(field.name, kind)


def _store_cells(column: pa.ChunkedArray, field: pa.Field) -> pa.ChunkedArray:
    if column.type == field.type or pa.types.is_decimal(field.type):
        return column.cast(field.type)
    parse = (lambda text: UUID(text).bytes) if field.type == pa.uuid() else bytes.fromhex
    cells = [None if text is None else parse(text) for text in column.to_pylist()]
    return pa.chunked_array([pa.array(cells, field.type)])


def _write_csv(file: IO[bytes], schema: pa.Schema, pieces: Iterable[pa.Table]) -> list[str]:
    quoted = Counter[str]()
    header, quoted["the header"] = _quote_formulas(pa.chunked_array([schema.names]))
    for number, piece in enumerate(pieces):
        columns = []
        for name, column in zip(schema.names, piece.columns, strict=True):
            cells, count = _quote_formulas(column if _is_plain(column) else _format_cells(column))
            columns.append(cells)
            quoted[name] += count
        table = pa.Table.from_arrays(columns, names=header.to_pylist())
        pacsv.write_csv(table, file, pacsv.WriteOptions(include_header=not number))
    return [
        f"{name}: added a leading ' to {format_count(count, 'cell')} that a spreadsheet would run "
        "as a formula; use .parquet or .jsonl to keep values unchanged"
        for name, count in (+quoted).items()
    ]


def _is_plain(column: pa.ChunkedArray) -> bool:
    """Return whether Arrow's CSV writer keeps the values and writes them in their usual form."""
    kind = column.type
    if is_time(kind):
        return not has_far_times(column) and to_safe_zone(column).type == kind
    if pa.types.is_decimal(kind):
        return not pc.any(pc.match_substring(column.cast(pa.string()), "E")).as_py()
    # Arrow would write a workbook ID such as 4006381333931 in scientific notation
    return has_text(kind) and not pa.types.is_duration(kind) and not _has_long_floats(column)


def _format_cells(column: pa.ChunkedArray) -> pa.ChunkedArray:
    return format_times(column) if is_time(column.type) else format_column(column)


def _has_long_floats(column: pa.ChunkedArray) -> bool:
    return bool(
        pa.types.is_floating(column.type) and pc.any(pc.greater(pc.abs(column), 1e9)).as_py()
    )


def _quote_formulas(column: pa.ChunkedArray) -> tuple[pa.ChunkedArray, int]:
    if not pa.types.is_string(column.type):
        return column, 0
    is_suspect = pc.is_in(pc.utf8_slice_codeunits(column, 0, 1), value_set=_FORMULA_STARTS)
    harmless = pc.match_substring_regex(column.filter(is_suspect), _HARMLESS)
    if not (count := pc.sum(pc.invert(harmless)).as_py()):
        return column, 0
    is_formula = pc.and_not(is_suspect, pc.match_substring_regex(column, _HARMLESS))
    return pc.if_else(is_formula, pc.binary_join_element_wise("'", column, ""), column), count


def _write_json_lines(file: IO[bytes], schema: pa.Schema, pieces: Iterable[pa.Table]) -> list[str]:
    encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, default=format_cell)
    tables = (
        pa.table(list(map(_fit_column, one.columns, schema)), names=schema.names) for one in pieces
    )
    for batch in (batch for table in tables for batch in table.to_batches(_JSON_ROWS)):
        lines = "".join(f"{_encode(encoder, row)}\n" for row in batch.to_pylist())
        file.write(unquote_numbers(lines).encode())
    return []


def _fit_column(column: pa.ChunkedArray, field: pa.Field) -> pa.ChunkedArray:
    cells = fit_json(column)
    return mark_numbers(cells) if find_declared(field) == JSON_NUMBER else cells


def _encode(encoder: json.JSONEncoder, row: dict[str, Any]) -> str:
    try:
        return encoder.encode(row)
    except ValueError:  # JSON lacks these values: NaN becomes null, infinity a string
        loose = json.dumps(row, default=format_cell)
        return encoder.encode(
            json.loads(loose, parse_constant=lambda word: None if word == "NaN" else word)
        )


FORMATS: Final[Mapping[str, WriteFile]] = {
    ".csv": _write_csv,
    ".parquet": _write_parquet,
    ".jsonl": _write_json_lines,
    ".ndjson": _write_json_lines,
}
"""The writer for each file extension."""
