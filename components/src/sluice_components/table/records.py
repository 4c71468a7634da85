"""Read JSON, JSON Lines and Avro records. Nested fields become columns such as `a.b`."""

import json
import math
import re
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any, Final, TextIO

import numpy as np
import pyarrow as pa

from sluice_components.errors import SourceError
from sluice_components.table.avro import explain_avro_errors, measure_avro, read_records
from sluice_components.table.cells import EXACT_FLOAT
from sluice_components.table.declared import JSON_NUMBER, Declared, build_declared, declare_field
from sluice_components.table.duplicates import mark_duplicates, remove_marks
from sluice_components.table.fields import FieldCollector, repair_text
from sluice_components.table.file import (
    LONG_VALUE_FACTOR,
    TableFile,
    decode_stream,
    decode_text,
    explain_encoding,
    iter_lines,
    open_content,
    read_head,
)
from sluice_components.table.json_numbers import (
    LongNumber,
    build_long_numbers,
    mark_value,
    parse_float,
    shorten_floats,
    unquote_numbers,
)
from sluice_components.table.width import require_filled

_INT64: Final = range(-(2**63), 2**63)
_MOST_PARTS: Final = 16
_LONGEST_RECORD: Final = 2**22
"""The maximum record length in characters when a JSON array is streamed."""
_SCAN_BYTES: Final = 2**22
_OBJECT_BYTES: Final = 100
_VALUE_BYTES: Final = 8
"""Lower bounds on the memory of a parsed object or list, and of each value in it."""
_DECODER: Final = json.JSONDecoder(parse_float=parse_float)
_NUMBERS: Final = frozenset({int, float, LongNumber})
_FIRST_RECORD, _NEXT_RECORD = re.compile(r"\s*(?=\{)"), re.compile(r"\s*,\s*(?=\{)")

_Parsed = tuple[list[dict[str, Any]], list[int]]
"""Records, and the line or number of each."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Records:
    """A table, and the line or number of each of its rows in the file."""

    table: pa.Table
    lines: list[int]


def read_json(file: TableFile, encoding: str | None = None) -> Records:
    """Read the records of a JSON document or a JSON Lines file.

    Raises:
        SourceError: A line is not JSON, or the document holds no table.
    """
    records, lines = _load_json(file, encoding or "utf-8")
    return _build_records(file, records, lines)


def _build_records(file: TableFile, records: Sequence[dict[str, Any]], lines: list[int]) -> Records:
    table = build_table(records, file.name)
    fields = [field.with_name(remove_marks(field.name)) for field in table.schema]
    return Records(table=pa.Table.from_arrays(table.columns, schema=pa.schema(fields)), lines=lines)


def _load_json(file: TableFile, encoding: str) -> _Parsed:
    _require_room(file)
    with _explain_text_errors(file, encoding):
        with open_content(file) as stream:
            text = decode_text(file, stream.read(), encoding)
        return _parse_text(file, text if "\n" in text else text.replace("\r", "\n"))


def _require_room(file: TableFile) -> None:
    """Check the size of a JSON file before any of it is held in memory."""
    needed = 0
    with open_content(file) as stream:
        while block := stream.read(_SCAN_BYTES):
            needed += _OBJECT_BYTES * (block.count(b"{") + block.count(b"["))
            needed += _VALUE_BYTES * block.count(b",")
            is_one_value = len(block) == _SCAN_BYTES and b":" not in block and b"[" not in block
            needed += len(block) * (LONG_VALUE_FACTOR if is_one_value else 1)
            file.require_memory(needed)


def _parse_json(text: str) -> Any:
    """Parse JSON, and report an integer that is too long for Python like any other mistake."""
    try:
        return _DECODER.decode(text)
    except json.JSONDecodeError:
        raise
    except ValueError as error:
        most = sys.get_int_max_str_digits()
        found = re.search(rf"(?<![0-9])[0-9]{{{most + 1}}}", text)
        fault = f"A number has more than {most:,} digits"
        raise json.JSONDecodeError(fault, text, found.start() if found else 0) from error


def iter_json(file: TableFile, encoding: str | None = None) -> Iterator[dict[str, Any]]:
    """Yield the records of a JSON or JSON Lines file. A non-array document is loaded whole."""
    return (record for _, record in iter_numbered_json(file, encoding))


def iter_numbered_json(
    file: TableFile, encoding: str | None = None
) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield each record with its line, or with its number if the file is one document."""
    encoding = encoding or "utf-8"
    start = decode_text(file, read_head(file), encoding, is_whole=False).strip()
    first, *others = re.split(r"[\r\n]", start, maxsplit=1)
    with _explain_text_errors(file, encoding):
        if start.startswith("["):
            with open_content(file) as stream:
                yield from enumerate(_iter_list(file, decode_stream(stream, encoding)), 1)
        elif _is_json(first) and (others or not find_records(_parse_json(first))):
            lines = enumerate(iter_lines(file, encoding), 1)
            yield from ((at, _parse_line(file, at, line)) for at, line in lines if line.strip())
        else:
            records, numbers = _load_json(file, encoding)
            yield from zip(numbers, records, strict=True)


def _iter_list(file: TableFile, stream: TextIO) -> Iterator[dict[str, Any]]:
    text = stream.read(_LONGEST_RECORD).partition("[")[2]
    at = count = 0
    while found := (_NEXT_RECORD if count else _FIRST_RECORD).match(text, at):
        try:
            record, at = _DECODER.raw_decode(text, found.end())
        except ValueError:  # invalid JSON, or a number with thousands of digits
            break
        count += 1
        yield record
        if len(text) - at < _LONGEST_RECORD and (more := stream.read(_LONGEST_RECORD)):
            text, at = text[at:] + more, 0
    if text[at:].strip() != "]":
        raise SourceError(
            f"{file.name}: record {count + 1} of the list is not a JSON object, or is megabytes"
            " long",
            hint="correct it, or wait until the file is completely written",
            code="InvalidRecord",
        )


@contextmanager
def _explain_text_errors(file: TableFile, encoding: str) -> Iterator[None]:
    try:
        with explain_encoding(file, encoding):
            yield
    except RecursionError:
        raise _refuse_depth(file.name) from None


def _refuse_depth(source: str) -> SourceError:
    return SourceError(
        f"{source}: objects are nested too deeply to become columns",
        hint="write each row as one flat object",
        code="NestingTooDeep",
    )


def _parse_text(file: TableFile, text: str) -> _Parsed:
    lines = [(number, line) for number, line in enumerate(text.split("\n"), 1) if line.strip()]
    has_lines = len(lines) > 1 and all(line.lstrip()[0] == "{" for _, line in lines[:2])
    if has_lines and _is_json(lines[0][1]):
        return _parse_lines(file, lines)
    try:
        document = _parse_json(text)
    except json.JSONDecodeError as error:
        if has_lines:
            return _parse_lines(file, lines)  # reports the first invalid line
        raise SourceError(
            f"{file.name}:{error.lineno}: invalid JSON: {error.msg}",
            hint="correct the line; if it is the last one, the file may be truncated",
            code="InvalidJson",
        ) from error
    records = find_records(document)
    if not records and len(lines) == 1 and document and re.search(r"\.(jsonl|ndjson)\b", file.name):
        return _parse_lines(file, lines)
    if not records:
        raise SourceError(
            f"{file.name}: the document contains no list of records", code="NoRecords"
        )
    return records, list(range(1, len(records) + 1))


def read_avro(file: TableFile) -> Records:
    """Read the records of an Avro file.

    Raises:
        SourceError: The file is corrupt, or exceeds the size limit when decompressed.
    """
    with explain_avro_errors(file):
        found = measure_avro(file)
        file.require_memory(found.records * (_OBJECT_BYTES + _VALUE_BYTES * found.fields))
        records = list(read_records(file, found))
    return _build_records(file, records, list(range(1, len(records) + 1)))


def iter_avro(file: TableFile) -> Iterator[Any]:
    """Yield the records of an Avro file one at a time."""
    with explain_avro_errors(file):
        yield from read_records(file, measure_avro(file))


def build_table(
    records: Sequence[dict[str, Any]],
    source: str = "the source",
    collector: FieldCollector | None = None,
) -> pa.Table:
    """Build a table with one column per field. A field that a record lacks becomes null.

    Duplicate names are marked. The chunks of one table should share a `collector`.

    Raises:
        SourceError: The records have too many different fields, or are nested too deeply.
    """
    try:
        fields = (collector or FieldCollector()).collect(records, source)
        filled = sum(map(len, fields.values()))
        require_filled(source, len(records), list(fields), filled)
        schema, columns = list[pa.Field](), list[pa.ChunkedArray]()
        for name, cells in fields.items():
            values = list(cells.values())
            points = {f"{name}.{place}": part for place, part in enumerate(_split_points(values))}
            parts = {name: values} | {part: points[part] for part in points if part not in fields}
            for part, found in parts.items():
                column, declared = build_exact(found)
                schema.append(declare_field(part, column.type, declared))
                columns.append(_spread(column, cells, len(records)))
    except RecursionError:
        raise _refuse_depth(source) from None
    return pa.Table.from_arrays(columns, schema=pa.schema(schema))


def build_exact(values: Sequence[Any]) -> Declared:
    """Build a column that keeps every digit and time zone, with its declared type."""
    kinds = set(map(type, values)) - {type(None)}
    if LongNumber in kinds and kinds <= _NUMBERS:
        values = shorten_floats(values)
        if LongNumber in map(type, values):
            return build_long_numbers(values), JSON_NUMBER
    return build_declared(values) or (pa.chunked_array([build_column(values)]), "")


def _spread(values: pa.ChunkedArray, rows: Iterable[int], length: int) -> pa.ChunkedArray:
    """Return a column with the values in the given ascending rows, and null in all others."""
    if len(values) == length:
        return values
    places = np.full(length, -1)
    places[list(rows)] = np.arange(len(values))
    return values.take(pa.array(places, mask=places < 0))


def _split_points(values: Sequence[Any]) -> list[tuple[Any, ...]]:
    """Transpose equal-length numeric lists, such as coordinates, or return nothing."""
    lists = [value for value in values if value is not None]
    sizes = {len(value) if isinstance(value, list) else 0 for value in lists}
    if len(sizes) != 1 or not 1 < min(sizes) <= _MOST_PARTS:
        return []
    if not all(item is None or type(item) in _NUMBERS for value in lists for item in value):
        return []
    nothing = (None,) * min(sizes)
    return list(zip(*(value or nothing for value in values), strict=True))


def build_column(values: Sequence[Any]) -> pa.Array:
    """Build an array of a type that holds all the values. Mixed types become text."""
    kinds = {type(value) for value in values if value is not None}
    if Decimal in kinds:
        values = [_to_number(value) for value in values]
        kinds = {type(value) for value in values if value is not None}
    if kinds == {int} and all(value in _INT64 for value in values if value is not None):
        return pa.array(values, pa.int64())
    if kinds <= {int, float} and float in kinds and _are_exact(values):
        return pa.array(values, pa.float64(), from_pandas=True)
    if kinds == {bool}:
        return pa.array(values, pa.bool_())
    if kinds and kinds <= {datetime, date}:
        return pa.array([_to_moment(value) for value in values], pa.timestamp("us"))
    # pandas writes NaN for a missing string
    texts = [None if type(one) is float and math.isnan(one) else format_cell(one) for one in values]
    try:
        return pa.array(texts, pa.string())
    except UnicodeEncodeError:
        return pa.array([text and repair_text(text) for text in texts], pa.string())


def format_cell(value: Any) -> str | None:
    """Format a value as in a text file. Whole-number floats get no decimals."""
    if value is None or isinstance(value, str):
        return value
    if isinstance(value, float) and value.is_integer() and abs(value) < EXACT_FLOAT:
        return str(int(value))
    if isinstance(value, datetime | date):
        return value.isoformat()
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, list | dict):
        return unquote_numbers(json.dumps(value, ensure_ascii=False, default=mark_value))
    return str(value)


def _are_exact(values: Iterable[Any]) -> bool:
    return all(abs(value) <= EXACT_FLOAT for value in values if isinstance(value, int))


def _to_number(value: Any) -> Any:
    """Convert a `Decimal` to a float, or to an integer of any size if it has no decimals."""
    if not isinstance(value, Decimal):
        return value
    exponent = value.as_tuple().exponent
    if not isinstance(exponent, int):
        return None  # databases can store NaN and infinity, as files can
    return int(value) if exponent >= 0 else float(value)


def _to_moment(value: date | None) -> datetime | None:
    if value is None:
        return None
    if not isinstance(value, datetime):
        return datetime(value.year, value.month, value.day)  # noqa: DTZ001 - times are UTC here
    return value if value.tzinfo is None else value.astimezone(UTC).replace(tzinfo=None)


def _is_json(text: str) -> bool:
    try:
        _parse_json(text)
    except json.JSONDecodeError:
        return False
    return True


def _parse_lines(file: TableFile, lines: Sequence[tuple[int, str]]) -> _Parsed:
    records = [_parse_line(file, number, line) for number, line in lines]
    return records, [number for number, _ in lines]


def _parse_line(file: TableFile, number: int, line: str) -> dict[str, Any]:
    try:
        record = _parse_json(line)
    except json.JSONDecodeError as error:
        raise SourceError(
            f"{file.name}:{number}: invalid JSON: {error.msg}",
            hint="correct the line, or wait until the file is completely written",
            code="InvalidJson",
        ) from error
    if not isinstance(record, dict):
        raise SourceError(
            f"{file.name}:{number}: a record must be a JSON object", code="InvalidRecord"
        )
    return record


def find_records(document: Any) -> list[dict[str, Any]]:
    """Return a document's records, from a top-level list, its only list, or its columns."""
    if isinstance(document, list):
        return document if all(isinstance(item, dict) for item in document) else []
    if not isinstance(document, dict):
        return []
    if _has_rows_as_lists(document):
        names = mark_duplicates(list(map(str, document["columns"])))
        return [dict(zip(names, row, strict=False)) for row in document["data"]]
    lists = [found for value in document.values() if (found := _find_list(value))]
    if len(lists) == 1:
        return lists[0]
    if document and all(isinstance(value, dict) for value in document.values()):
        return _list_keyed(document) if _is_keyed_by_row(document) else _transpose(document)
    return []


def _is_keyed_by_row(document: dict[str, dict[str, Any]]) -> bool:
    """Return whether an object of objects maps IDs to rows, instead of names to columns."""
    kinds = defaultdict[str, set[bool]](set)
    is_mixed = False
    for inner in document.values():
        texts = {key: isinstance(cell, str) for key, cell in inner.items() if cell is not None}
        is_mixed |= len(set(texts.values())) > 1
        for key, is_text in texts.items():
            kinds[key].add(is_text)
    if all(map(str.isdecimal, kinds)):
        return False
    has_typed_fields = is_mixed and all(len(found) == 1 for found in kinds.values())
    return len(document) > len(kinds) and (has_typed_fields or all(map(str.isdecimal, document)))


def _list_keyed(rows: dict[str, dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the rows, with each key in a column `index`, as pandas would name it."""
    name, taken = "index", {field for row in rows.values() for field in row}
    while name in taken:
        name += "_"
    return [{name: key, **row} for key, row in rows.items()]


def _transpose(columns: dict[str, dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the rows of columns that map row labels to values, as pandas writes them."""
    rows = dict[str, dict[str, Any]]()
    for name, column in columns.items():
        for label, value in column.items():
            if label not in rows:  # the first row sets the order of the columns
                rows[label] = {} if rows else dict.fromkeys(columns)
            rows[label][name] = value
    return list(rows.values())


def _has_rows_as_lists(document: dict[str, Any]) -> bool:
    """Return whether `columns` has the names and `data` the rows, as pandas writes them."""
    names, rows = document.get("columns"), document.get("data")
    if not isinstance(names, list) or not isinstance(rows, list):
        return False
    are_names = all(isinstance(name, str | int) for name in names)
    return are_names and all(isinstance(row, list) and len(row) <= len(names) for row in rows)


def _find_list(value: Any) -> list[dict[str, Any]]:
    is_table = isinstance(value, list) and value and all(isinstance(item, dict) for item in value)
    return value if is_table else []
