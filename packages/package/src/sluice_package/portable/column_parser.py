"""Parses the values of one tensor into a column and validates them against the contract.

A typical request costs one pass over the value types and a few vector operations. Rows are
inspected individually only to report the invalid ones.
"""

import struct
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields
from functools import partial
from typing import Any, Self, TypeAlias

import numpy as np
from numpy.typing import NDArray

from .problems import RequestProblem, format_names, format_row, format_value
from .spelling import Categories, Spelling
from .times import parse_time

Array: TypeAlias = NDArray[Any]
Parser: TypeAlias = Callable[[list[Any]], Array]
Types: TypeAlias = frozenset[type[Any]]
NUMBERS: Types = frozenset({int, float, type(None)})
TEXTS: Types = frozenset({str, type(None)})
MAX_FLOAT = float(np.finfo(np.float64).max)
BOOLEANS: Types = frozenset({bool, int, float, type(None)})


_ORDERS = (None, "day-first", "month-first")
"""The values of `dates` that leave the meaning of ISO 8601 unchanged."""


class InvalidValueError(Exception):
    """A value is invalid for its column. The message identifies the row."""

    def __init__(self, message: str, *, code: str = "InvalidValue", row: int | None = None) -> None:
        super().__init__(format_row(row) + message)
        self.code, self._text, self._row = code, message, row

    def to_problem(self, field: str) -> RequestProblem:
        """Return the error as the problem of a field."""
        return RequestProblem(field=field, text=self._text, code=self.code, row=self._row)


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnRule:
    """The constraints that a column's contract places on individual values."""

    name: str
    type: str
    nullable: bool = False
    minimum: float | None = None
    maximum: float | None = None
    categories: Sequence[str] | None = None

    @classmethod
    def from_dict(cls, column: Mapping[str, Any]) -> Self:
        """Build the rule from a column of `sluice/schema.json`."""
        return cls(**{one.name: column[one.name] for one in fields(cls) if one.name in column})


def parser_for(
    column: ColumnRule, learned: Collection[str] = (), spelling: Spelling | None = None
) -> Parser:
    """Return a function that converts values to an array or raises InvalidValueError.

    Numbers become int64 or float64, booleans bool or float64, strings object, and timestamps
    datetime64[us] in UTC. Missing values are NaN, so nullable integers and booleans are float64.

    Args:
        column: The constraints on the values.
        learned: The strings seen in training, if known.
        spelling: How the training source wrote the values. Without it, they must be plain.
    """
    if column.type == "string":
        known = learned if column.categories is None else column.categories
        return _build_text_parser(column, frozenset(known), spelling)
    parse = partial(_PARSERS[column.type], column)
    if spelling is None:
        return parse
    is_local = column.type == "timestamp" and (spelling.timezone or spelling.dates not in _ORDERS)
    # A marker such as 9999-12-31 is a valid time, so it must be recognized first.
    is_marked = column.type == "timestamp" and any(one[:1].isdigit() for one in spelling.missing)
    may_be_plain = not (is_local or is_marked or spelling.sentinels)

    def read(values: list[Any]) -> Array:
        if may_be_plain and (column.type == "timestamp" or type(values[0]) is not str):
            with suppress(InvalidValueError):
                return parse(values)
        return parse(spelling.read_all(values, column.type))

    return read


def _parse_integers(column: ColumnRule, values: list[Any]) -> Array:
    if set(map(type, values)) == {int} and not column.nullable:
        return _check_range(column, values, _to_int64(values))
    _check_types(values, NUMBERS, "is not an integer", code="NotAnInteger")
    numbers = _to_float64(values)
    _raise_for_rows(
        values,
        (numbers != np.floor(numbers)) & ~np.isnan(numbers),
        "is not an integer",
        code="NotAnInteger",
    )
    _raise_for_rows(values, np.abs(numbers) > 2.0**63, "does not fit into 64 bits", code="Overflow")
    checked = _check_range(column, values, _require_no_missing(column, values, numbers))
    return checked if column.nullable else _to_int64(values)


def _parse_floats(column: ColumnRule, values: list[Any]) -> Array:
    numbers = _pack_floats(values)
    if numbers is not None:
        return _check_range(column, values, numbers)
    _check_types(values, NUMBERS, "is not a number", code="NotANumber")
    return _check_range(column, values, _require_no_missing(column, values, _to_float64(values)))


def _pack_floats(values: list[Any]) -> Array | None:
    """Convert finite numbers several times faster than numpy, or return None if in doubt."""
    numbers = np.empty(len(values))
    try:
        struct.pack_into(f"{len(values)}d", numbers.data, 0, *values)
    except struct.error:
        return None
    may_be_boolean = ((numbers == 0) | (numbers == 1)).any()
    if may_be_boolean and not NUMBERS.issuperset(map(type, values)):
        return None
    return numbers if np.isfinite(numbers).all() else None


def _build_text_parser(
    column: ColumnRule, known: frozenset[str], spelling: Spelling | None
) -> Parser:
    written = spelling and Categories(known, spelling, nullable=column.nullable)
    categories = None if column.categories is None else frozenset(column.categories)
    shared = {text: text for text in known}  # interning strings speeds up all later steps

    def read(values: list[Any]) -> Array:
        with suppress(KeyError, TypeError):
            return np.fromiter(map(shared.__getitem__, values), object, len(values))
        if written:
            values = list(map(written.read, map(_decode_text, values)))
        texts = _decode_texts(values, "is not a UTF-8 string", code="NotAString")
        if known and not known.issuperset(texts):
            texts = [_strip_unknown(text, known) for text in texts]
        array = np.array(texts, dtype=object)
        if None in texts:
            gaps = np.array([text is None for text in texts])
            _check_missing(column, values, gaps)
            array[gaps] = np.nan
        if categories is not None and not categories.issuperset(texts):
            strange = np.array([text not in categories and text is not None for text in texts])
            _raise_for_rows(
                texts,
                strange,
                f"is not one of {format_names(column.categories or ())}",
                code="UnknownCategory",
            )
        return array

    return read


def _strip_unknown(text: str | None, known: frozenset[str]) -> str | None:
    """Strip whitespace as training does, because clients may send the raw values from a file."""
    if text is None or text in known:
        return text
    plain = text.strip()
    return plain if plain in known else text


def _parse_booleans(column: ColumnRule, values: list[Any]) -> Array:
    _check_types(values, BOOLEANS, "is neither true nor false", code="NotABoolean")
    if set(map(type, values)) == {bool} and not column.nullable:
        return np.array(values, dtype=np.bool_)
    numbers = _require_no_missing(column, values, _to_float64(values))
    _raise_for_rows(
        values,
        ~(np.isnan(numbers) | np.isin(numbers, (0, 1))),
        "is neither true nor false",
        code="NotABoolean",
    )
    return numbers if column.nullable else numbers.astype(np.bool_)


def _parse_times(column: ColumnRule, values: list[Any]) -> Array:
    texts = _decode_texts(values, "is not an ISO 8601 timestamp", code="NotATimestamp")
    distinct = {text: parse_time(text) for text in set(texts)}
    times = np.array([distinct[text] for text in texts], dtype="datetime64[us]")
    gaps = np.array([text is None for text in texts])
    _raise_for_rows(
        texts, np.isnat(times) & ~gaps, "is not an ISO 8601 timestamp", code="NotATimestamp"
    )
    _check_missing(column, values, gaps)
    return times


def _decode_texts(values: list[Any], what: str, *, code: str) -> list[Any]:
    if TEXTS.issuperset(map(type, values)):
        return values
    texts = [_decode_text(value) for value in values]
    _check_types(texts, TEXTS, what, code=code)
    return texts


def _decode_text(value: Any) -> Any:
    """Decode bytes, as sent over gRPC. Other values are left for the type check."""
    if not isinstance(value, bytes):
        return value
    try:
        return value.decode()
    except UnicodeDecodeError:
        return value


def _to_int64(values: list[Any]) -> Array:
    try:
        return np.array(values, dtype=np.int64)
    except OverflowError:
        bad = [row for row, value in enumerate(values) if not -(2**63) <= value < 2**63]
        raise _reject_rows(bad, values, "does not fit into 64 bits", code="Overflow") from None


def _to_float64(values: list[Any]) -> NDArray[np.float64]:
    try:
        numbers = np.fromiter(values, np.float64, len(values))
    except OverflowError:
        bad = [
            row for row, value in enumerate(values) if value is not None and abs(value) > MAX_FLOAT
        ]
        raise _reject_rows(bad, values, "does not fit into 64 bits", code="Overflow") from None
    _raise_for_rows(values, np.isinf(numbers), "is not finite", code="NotFinite")
    return numbers


def _require_no_missing(column: ColumnRule, values: list[Any], numbers: Array) -> Array:
    _check_missing(column, values, np.isnan(numbers))
    return numbers


def _check_missing(column: ColumnRule, values: list[Any], gaps: Array) -> None:
    if not column.nullable:
        _raise_for_rows(
            values,
            gaps,
            "is missing, but the column does not allow missing values",
            code="MissingValue",
        )


def _check_range(column: ColumnRule, values: list[Any], numbers: Array) -> Array:
    # NaN compares as false, so missing values pass
    if column.minimum is not None:
        _raise_for_rows(
            values,
            numbers < column.minimum,
            f"is below the minimum {column.minimum:.15g}",
            code="BelowMinimum",
        )
    if column.maximum is not None:
        _raise_for_rows(
            values,
            numbers > column.maximum,
            f"is above the maximum {column.maximum:.15g}",
            code="AboveMaximum",
        )
    return numbers


def _check_types(values: list[Any], allowed: Types, what: str, *, code: str) -> None:
    if not allowed.issuperset(map(type, values)):
        bad = [row for row, value in enumerate(values) if type(value) not in allowed]
        raise _reject_rows(bad, values, what, code=code)


def _raise_for_rows(values: list[Any], bad: Array, what: str, *, code: str) -> None:
    if bad.any():
        raise _reject_rows(np.flatnonzero(bad).tolist(), values, what, code=code)


def _reject_rows(bad: list[int], values: list[Any], what: str, *, code: str) -> InvalidValueError:
    """Describe the first invalid row and count the remaining ones."""
    others = len(bad) - 1
    more = f" (and {others} more row{'s' * (others > 1)})" if others else ""
    return InvalidValueError(f"{format_value(values[bad[0]])} {what}{more}", code=code, row=bad[0])


_PARSERS: dict[str, Callable[[ColumnRule, list[Any]], Array]] = {
    "integer": _parse_integers,
    "float": _parse_floats,
    "boolean": _parse_booleans,
    "timestamp": _parse_times,
}
