"""Build Arrow columns from the rows of a query, keeping each value and its declared type."""

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from importlib import import_module
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa

from sluice_components.errors import SourceError
from sluice_components.table.declared import (
    CATEGORY,
    INVALID_TEXT,
    Declared,
    build_decimal_type,
    build_decimals,
    build_declared,
    declare_field,
    find_declared,
)
from sluice_components.table.duplicates import mark_duplicate, mark_duplicates
from sluice_components.table.json_numbers import parse_float
from sluice_components.table.records import build_exact, build_table, format_cell
from sluice_components.table.times import drop_far_times, format_times

_PLAIN: Final = {
    16: ("boolean", pa.bool_()),
    20: ("bigint", pa.int64()),
    21: ("smallint", pa.int64()),
    23: ("integer", pa.int64()),
    700: ("real", pa.float64()),
    701: ("double precision", pa.float64()),
}
"""This and the following tables are keyed by the OIDs of PostgreSQL's built-in types."""
_TIMES: Final = {
    1082: ("date", pa.date32()),
    1114: ("timestamp", pa.timestamp("us")),
    1184: ("timestamptz", pa.timestamp("us", "UTC")),
}
_TEXTS: Final = {
    650: "cidr",
    829: "macaddr",
    869: "inet",
    1083: "time",
    1186: "interval",
    1266: "timetz",
    2950: "uuid",
    3904: "int4range",
    3906: "numrange",
    3908: "tsrange",
    3910: "tstzrange",
    3912: "daterange",
    3926: "int8range",
}
_TIME_ARRAYS: Final = (1115, 1182, 1183, 1185, 1187, 1270)
_JSON: Final = (114, 3802)
_DECODER: Final = json.JSONDecoder(parse_float=parse_float)
_BYTEA, _NUMERIC, _FIRST_USER_TYPE = 17, 1700, 16_384
_TIME: Final = re.compile(
    r"(?P<year>[0-9]+)(?P<rest>-[0-9]{2}-[0-9]{2}(?: [0-9:.]+)?)"
    r"(?:(?P<sign>[-+])(?P<offset>[0-9:]+))?(?P<era> BC)?"
)
_LAST_YEAR: Final = 294_246
"""The last whole year that 64 bits of microseconds can hold."""

Description = Sequence[Any]
"""A column's entry in the `description` of a DB-API cursor."""


class _InvalidText(str):
    """Text in which U+FFFD has replaced bytes that are not UTF-8."""

    __slots__ = ()


def _decode_text(content: bytes) -> str:
    try:
        return content.decode()
    except UnicodeDecodeError:
        return _InvalidText(content.decode(errors="replace"))


def _parse_json(text: str | bytes) -> Any:
    return _DECODER.decode(text if isinstance(text, str) else text.decode())


def keep_server_texts(connection: sa.Connection) -> bool:
    """Make a PostgreSQL driver return times and similar types as the server's text.

    Python's types cannot hold `infinity`, the year 10000, `24:00` or an interval of one month. The
    drivers fail on such values or change them, and they round long numbers in JSON. SQLite's driver
    fails on text that is not UTF-8.

    Returns:
        Whether the driver is a known one for PostgreSQL.
    """
    dialect = connection.dialect
    raw: Any = connection.connection.dbapi_connection
    if dialect.name == "sqlite":
        raw.text_factory = _decode_text
    if dialect.name != "postgresql":
        return False
    if not _register_texts(dialect.driver, dialect.dbapi, raw):
        return False
    if not str(connection.exec_driver_sql("show datestyle").scalar()).startswith("ISO"):
        connection.exec_driver_sql("set local datestyle to ISO")
    return True


def _register_texts(driver: str, module: Any, raw: Any) -> bool:
    oids = (*_TIMES, *_TEXTS)
    if driver == "psycopg":
        loader = raw.adapters.get_loader(module.adapters.types["text"].oid, module.pq.Format.TEXT)
        for oid in oids:
            raw.adapters.register_loader(oid, loader)
        import_module("psycopg.types.json").set_json_loads(_parse_json, raw)
    elif driver == "psycopg2":
        caster = module.extensions.new_type(oids, "TEXT", lambda text, _: text)
        arrays = module.extensions.new_array_type(_TIME_ARRAYS, "TEXTS", caster)
        module.extensions.register_type(caster, raw)
        module.extensions.register_type(arrays, raw)
        extras = import_module("psycopg2.extras")
        extras.register_default_json(raw, loads=_parse_json)
        extras.register_default_jsonb(raw, loads=_parse_json)
    elif driver == "pg8000":
        for oid in (*oids, *_JSON):
            raw.register_in_adapter(oid, _parse_json if oid in _JSON else str)
    else:
        return False
    return True


def build_chunk(
    names: Sequence[str], rows: Sequence[Sequence[Any]], described: Sequence[Description] | None
) -> pa.Table:
    """Build a table from rows. `described` is PostgreSQL's description of the columns."""
    fields, columns = dict[str, pa.Field](), dict[str, pa.ChunkedArray]()
    names = mark_duplicates(names)
    taken = set(names)
    for place, (name, values) in enumerate(zip(names, zip(*rows, strict=True), strict=True)):
        found = _build_described(values, described[place]) if described else build_declared(values)
        parts = {name: found} if found else _build_undeclared(name, values)
        for part, (column, declared) in parts.items():
            is_taken = part != name and (part in taken or part in fields)
            unique = mark_duplicate(part, place + 1) if is_taken else part
            fields[unique], columns[unique] = declare_field(unique, column.type, declared), column
    return pa.Table.from_arrays(list(columns.values()), schema=pa.schema(fields.values()))


def _build_undeclared(name: str, values: Sequence[Any]) -> dict[str, Declared]:
    """Infer a column's type from its values. The fields of JSON objects become columns."""
    if _InvalidText in set(map(type, values)):
        return {name: (_build_texts(values), INVALID_TEXT)}
    if not any(isinstance(value, dict) for value in values):
        return {name: build_exact(values)}
    try:
        table = build_table([{} if value is None else {name: value} for value in values])
    except SourceError:  # too many or too deeply nested fields
        return {name: (_build_texts(values), "")}
    return {field.name: (table[field.name], find_declared(field)) for field in table.schema}


def _build_described(values: Sequence[Any], described: Description) -> Declared | None:
    oid = described[1]
    if oid in _PLAIN:
        return pa.chunked_array([values], _PLAIN[oid][1]), _PLAIN[oid][0]
    if oid in _TIMES:
        return _parse_times(_build_texts(values), _TIMES[oid][1]), _TIMES[oid][0]
    if oid in _TEXTS:
        return _build_texts(values), _TEXTS[oid]
    if oid == _BYTEA:
        return _build_texts([None if one is None else bytes(one) for one in values]), "bytea"
    if oid == _NUMERIC:
        return _build_numeric(values, *described[4:6])
    is_label = oid >= _FIRST_USER_TYPE and all(isinstance(value, str | None) for value in values)
    return (_build_texts(values), CATEGORY) if is_label else None


def _build_texts(values: Sequence[Any]) -> pa.ChunkedArray:
    return pa.chunked_array([list(map(format_cell, values))], pa.string())


def _build_numeric(values: Sequence[Any], precision: int | None, scale: int | None) -> Declared:
    column = build_decimals(values)
    kind = build_decimal_type(precision, scale) if precision and scale is not None else None
    if kind is None:
        return column, "numeric"
    declared = f"numeric({precision},{scale})"
    return (column if column.type == pa.string() else column.cast(kind)), declared


def _parse_times(texts: pa.ChunkedArray, kind: pa.DataType) -> pa.ChunkedArray:
    """Parse the server's text. A column with an infinite or far value stays text."""
    with suppress(pa.ArrowInvalid):
        return texts.cast(kind)
    distinct = texts.drop_null().unique()
    parsed = np.array(list(map(_parse_time, distinct.to_pylist())), "datetime64[us]")
    times = pa.chunked_array([pa.array(parsed, from_pandas=True).cast(kind)])
    times = times.take(pc.index_in(texts, value_set=distinct))
    if drop_far_times(times).null_count == texts.null_count:
        return times
    return pc.coalesce(format_times(times), texts)


def _parse_time(text: str) -> np.datetime64 | None:
    """Parse a time to UTC, including what Arrow rejects: far years, and seconds in an offset."""
    parts = _TIME.fullmatch(text)
    if parts is None or int(parts["year"]) > _LAST_YEAR:
        return None
    year = 1 - int(parts["year"]) if parts["era"] else int(parts["year"])
    offset = map(int, (parts["offset"] or "0").split(":"))
    seconds = sum(count * unit for count, unit in zip(offset, (3600, 60, 1), strict=False))
    ahead = np.timedelta64(-seconds if parts["sign"] == "-" else seconds, "s")
    return np.datetime64(f"{year:04}{parts['rest']}", "us") - ahead
