"""Convert cells to the contract's types, and keep the text of cells that fail to convert.

Values are never guessed. A cell that is not clearly of the type is kept as text, so validation can
quarantine its row and quote it. The format of numbers and dates is inferred from the whole column,
with the source's settings as the fallback.

Reading a number removes the currency or percent sign, which is the column's unit.
"""

import re
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.labels import FALSE, TRUE
from sluice_package.portable.number_text import AMBIGUOUS, PLAIN, SYMBOLS
from sluice_package.portable.time_text import LAST_SURE_YEAR
from sluice_package.schema import ColumnType

from sluice_components.errors import ContractError
from sluice_components.table.cells import (
    EXACT_FLOAT,
    DateEvidence,
    NumberEvidence,
    has_sign,
    strip_notation,
    to_moments,
    to_plain_numbers,
)
from sluice_components.table.declared import has_text, simplify_type, to_text
from sluice_components.table.format import NumberStyle, TableFormat
from sluice_components.table.times import drop_far_times, to_utc

_TRUE, _FALSE = pa.array(sorted(TRUE)), pa.array(sorted(FALSE))
_BOOLEAN_WORDS = "true/false, t/f, yes/no, y/n, 1/0 or 1.0/0.0"

_WIDE = pa.decimal128(38, 0)
"""A type that holds every 64-bit integer, and also larger ones."""
_LEAST, _MOST = (pa.scalar(bound, _WIDE) for bound in (-(2**63), 2**63 - 1))

PERCENT: Final = "%"
ANY_UNIT: Final = "|".join(map(re.escape, SYMBOLS))
_CODES: Final = {"USD": "$", "EUR": "€", "GBP": "£"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Converted:
    """A converted column, and the cells that could not be converted."""

    values: pa.ChunkedArray
    """The converted values. Null where the source cell is missing or unreadable."""
    unreadable: pa.ChunkedArray
    """The text of the cells that could not be converted. Null everywhere else."""


class SettledFormat(TableFormat):
    """A format inferred from a whole column, which individual chunks must not override."""

    unit: str | None = None
    """The result of `choose_unit`. Cells in another unit are unreadable."""


def convert_column(
    column: pa.ChunkedArray, wanted: ColumnType, where: str, written: TableFormat | None = None
) -> Converted:
    """Convert a column of a source to a type of the contract.

    Args:
        column: Text, or values of another type.
        wanted: The type of the contract.
        where: File and column, for messages.
        written: The source's settings for number and date formats.

    Raises:
        ContractError: No value has the type, so the column or the contract is wrong.
    """
    column = simplify_type(column)
    if not has_text(column.type):
        remedy = "; its cells are bytes, or text that is not UTF-8; convert them to UTF-8 text"
        raise ContractError(
            f"{where} has the unsupported type {column.type}"
            + (remedy if pa.types.is_binary(column.type) else ""),
            code="UnsupportedColumnType",
        )
    column = _without_nan(column)
    values = _values(column, wanted, written or TableFormat())
    unreadable = _unreadable(column, values, wanted)
    if not isinstance(written, SettledFormat):
        _require_some_of_type(values, unreadable, wanted, where)
    return Converted(values=values, unreadable=unreadable)


def convert_without_doubt(
    column: pa.ChunkedArray, wanted: ColumnType, where: str, written: TableFormat
) -> Converted:
    """Convert a column for model input like `convert_column`, but reject ambiguous years.

    Raises:
        ContractError: No value has the type, or a two-digit year could be in either century.
    """
    found = convert_column(column, wanted, where, written)
    if wanted is not ColumnType.TIMESTAMP or written.last_year is not None:
        return found
    if not pc.any(pc.greater(pc.year(found.values), LAST_SURE_YEAR)).as_py():
        return found
    earlier = written.model_copy(update={"last_year": LAST_SURE_YEAR})
    differs = pc.not_equal(found.values, convert_column(column, wanted, where, earlier).values)
    if not pc.any(differs).as_py():
        return found
    cell = pc.filter(column, differs)[0].as_py()
    year = pc.filter(found.values, differs)[0].as_py().year
    fault = f"{where} has two-digit years that could be in either century"
    remedy = (
        "use four-digit years, or set the latest possible year under the source, such as "
        f"`last_year: {LAST_SURE_YEAR}`"
    )
    raise ContractError(
        f"{fault} ({cell!r}: {year - 100} or {year}); {remedy}",
        without_data=f"{fault}; {remedy}",
        code="AmbiguousYear",
    )


def _without_nan(column: pa.ChunkedArray) -> pa.ChunkedArray:
    if not pa.types.is_floating(column.type):
        return column
    is_nan = pc.is_nan(column)
    return pc.if_else(is_nan, None, column) if pc.any(is_nan).as_py() else column


def _values(column: pa.ChunkedArray, wanted: ColumnType, written: TableFormat) -> pa.ChunkedArray:
    direct = _DIRECT.get((_kind(column.type), wanted))
    if direct is not None:
        is_local = wanted is ColumnType.TIMESTAMP and not getattr(column.type, "tz", None)
        zone = written.timezone if is_local else None
        return to_utc(direct(column), zone) if zone else direct(column)
    text = _without_blanks(to_text(column), wanted)
    is_number = wanted in {ColumnType.INTEGER, ColumnType.FLOAT}
    return _FROM_TEXT[wanted](_drop_other_units(text, written) if is_number else text, written)


def _drop_other_units(text: pa.ChunkedArray, written: TableFormat) -> pa.ChunkedArray:
    if isinstance(written, SettledFormat):
        unit = written.unit
    else:
        unit = choose_unit(count_units(text)) if has_sign(text, ANY_UNIT) else None
    return text if unit is None else pc.if_else(find_other_units(text, unit), None, text)


def _kind(given: pa.DataType) -> str:
    types = pa.types
    kinds = {
        "integer": types.is_integer(given),
        "float": types.is_floating(given),
        "decimal": types.is_decimal(given),
        "boolean": types.is_boolean(given),
        "timestamp": types.is_timestamp(given) or types.is_date(given),
    }
    return next((kind for kind, holds in kinds.items() if holds), "text")


def _unreadable(
    column: pa.ChunkedArray, values: pa.ChunkedArray, wanted: ColumnType
) -> pa.ChunkedArray:
    if values.null_count > column.null_count:  # otherwise, avoid formatting a million valid cells
        lost = pc.and_(pc.is_valid(_without_blanks(column, wanted)), pc.is_null(values))
        if pc.any(lost).as_py():
            return pc.if_else(lost, to_text(column), None)
    return _chunked(pa.nulls(len(column), pa.string()))


def _without_blanks(column: pa.ChunkedArray, wanted: ColumnType) -> pa.ChunkedArray:
    """Trim text and treat blank cells as missing, unless the target type is string."""
    if wanted is ColumnType.STRING or not pa.types.is_string(column.type):
        return column
    trimmed = pc.utf8_trim_whitespace(column)
    return pc.if_else(pc.equal(trimmed, ""), None, trimmed)


def _require_some_of_type(
    values: pa.ChunkedArray, unreadable: pa.ChunkedArray, wanted: ColumnType, where: str
) -> None:
    count = len(unreadable) - unreadable.null_count
    if count and values.null_count == len(values):
        raise refuse_type(count, unreadable.drop_null()[0].as_py(), wanted, where)


def refuse_type(count: int, first: str, wanted: ColumnType, where: str) -> ContractError:
    """Return the error for a column whose `count` cells are all unreadable."""
    fault = f"{where} is not of type {wanted}: no value could be parsed ({count:,} tried)"
    remedy = "correct the file, or the type in the schema"
    if wanted is ColumnType.BOOLEAN:
        remedy = f"write booleans as {_BOOLEAN_WORDS}, or correct the type in the schema"
    return ContractError(
        f"{fault}, for example {first!r}; {find_deciding_key(first, wanted) or remedy}",
        without_data=f"{fault}; {remedy}",
        code="ColumnTypeMismatch",
    )


def find_deciding_key(cell: str, wanted: ColumnType) -> str:
    """Return advice on the setting that resolves an ambiguous cell, or an empty string."""
    number = strip_notation(_chunked(pa.array([cell])))[0].as_py()
    if wanted in {ColumnType.INTEGER, ColumnType.FLOAT} and AMBIGUOUS.match(number):
        sign = "," if "," in number else "."
        whole, decimal = number.replace(sign, ""), float(number.replace(sign, "."))
        return (
            f'set `thousands: "{sign}"` under the source if that means {whole}, or `decimal: '
            f'"{sign}"` if it means {decimal:g}'
        )
    if wanted is ColumnType.TIMESTAMP and cell.removeprefix("-").isdigit():
        return (
            "set the date format under the source: `dates: unix-s`, `unix-ms`, `unix-us`, "
            '`unix-ns`, or a pattern such as `"%y%m%d"`'
        )
    if wanted is ColumnType.TIMESTAMP and cell[:1].isdigit():
        return (
            "set the date format under the source: `dates: day-first`, `month-first`, or a "
            'pattern such as `"%d.%m.%Y"`'
        )
    return ""


def _whole(floats: pa.ChunkedArray) -> pa.ChunkedArray:
    whole = pc.and_(pc.equal(pc.floor(floats), floats), pc.less(pc.abs(floats), EXACT_FLOAT))
    return pc.if_else(whole, floats, None).cast(pa.int64())


def _within_64_bits(numbers: pa.ChunkedArray) -> pa.ChunkedArray:
    """Cast integers of any size to int64, with null for those that do not fit."""
    wide = numbers.cast(_WIDE)
    fits = pc.and_(pc.greater_equal(wide, _LEAST), pc.less_equal(wide, _MOST))
    return pc.if_else(fits, wide, None).cast(pa.int64())


def _whole_decimals(decimals: pa.ChunkedArray) -> pa.ChunkedArray:
    whole = pc.equal(pc.floor(decimals), decimals)
    return _within_64_bits(pc.if_else(whole, decimals, None))


def _finite(column: pa.ChunkedArray) -> pa.ChunkedArray:
    if pa.types.is_decimal(column.type):  # Arrow's direct cast can miss the nearest float
        column = column.cast(pa.string())
    floats = column.cast(pa.float64(), safe=False)  # round long numbers to the nearest float
    is_finite = pc.is_finite(floats)
    return floats if pc.all(is_finite).as_py() else pc.if_else(is_finite, floats, None)


def _integers(text: pa.ChunkedArray, written: TableFormat) -> pa.ChunkedArray:
    digits = pc.match_substring_regex(text, r"^[-+]?[0-9]{1,18}$")
    plain = pc.if_else(digits, pc.utf8_ltrim(text, "+"), None).cast(pa.int64())
    if pc.all(digits).as_py() is not False:
        return plain
    others = _plain_numbers(pc.if_else(digits, None, text), written, open_sign=r"[.,]")
    many = pc.match_substring_regex(others, r"^[-+]?[0-9]{1,38}$")
    return pc.coalesce(
        plain,
        _within_64_bits(pc.utf8_ltrim(pc.if_else(many, others, None), "+")),
        _whole(_to_floats(pc.if_else(many, None, others))),
    )


def _floats(text: pa.ChunkedArray, written: TableFormat) -> pa.ChunkedArray:
    if written.number_style is not NumberStyle.COMMA:
        try:
            return _finite(text.cast(pa.float64()))
        except pa.ArrowInvalid:
            pass  # some cells are not plain numbers
    return _to_floats(_plain_numbers(text, written, open_sign=","))


def _plain_numbers(text: pa.ChunkedArray, written: TableFormat, open_sign: str) -> pa.ChunkedArray:
    """Rewrite numbers in Python syntax, with null for ambiguous ones.

    The style comes from the column if possible, and otherwise from the source's settings. Without
    either, `1,234` is rejected, and so is `40.000` in an integer column.
    """
    proven = None if isinstance(written, SettledFormat) else NumberEvidence.count(text).style
    style = proven or written.number_style
    if style is None:
        open_cells = pc.match_substring_regex(
            strip_notation(text), rf"^[-+]?[1-9][0-9]{{0,2}}{open_sign}[0-9]{{3}}$"
        )
        text = pc.if_else(open_cells, None, text)
    return to_plain_numbers(text, style or NumberStyle.POINT)


def _to_floats(text: pa.ChunkedArray) -> pa.ChunkedArray:
    return _finite(pc.if_else(pc.match_substring_regex(text, PLAIN), text, None))


def _booleans(text: pa.ChunkedArray, _: TableFormat) -> pa.ChunkedArray:
    # pandas writes 1.0 and 0.0 once a column has a missing value
    lower = pc.replace_substring_regex(pc.utf8_lower(text), r"^([01])[.,]0+$", r"\1")
    is_true = pc.is_in(lower, value_set=_TRUE)
    return pc.if_else(pc.or_(is_true, pc.is_in(lower, value_set=_FALSE)), is_true, None)


def _timestamps(text: pa.ChunkedArray, written: TableFormat) -> pa.ChunkedArray:
    dates = written.dates
    if not (isinstance(written, SettledFormat) or written.has_fixed_dates):
        dates = DateEvidence.count(text).order or dates
    return to_moments(text, dates, written.last_year, written.timezone)


def _chunked(array: pa.Array) -> pa.ChunkedArray:
    return pa.chunked_array([array])


_FROM_TEXT: Mapping[ColumnType, Callable[[pa.ChunkedArray, TableFormat], pa.ChunkedArray]] = {
    ColumnType.INTEGER: _integers,
    ColumnType.FLOAT: _floats,
    ColumnType.STRING: lambda text, _: text,
    ColumnType.BOOLEAN: _booleans,
    ColumnType.TIMESTAMP: _timestamps,
}
_DIRECT: Mapping[tuple[str, ColumnType], Callable[[pa.ChunkedArray], pa.ChunkedArray]] = {
    ("integer", ColumnType.INTEGER): lambda column: (
        _within_64_bits(column) if column.type == pa.uint64() else column.cast(pa.int64())
    ),
    ("decimal", ColumnType.INTEGER): _whole_decimals,
    ("decimal", ColumnType.FLOAT): _finite,
    ("float", ColumnType.INTEGER): lambda column: _whole(_finite(column)),
    ("integer", ColumnType.FLOAT): _finite,
    ("float", ColumnType.FLOAT): _finite,
    ("boolean", ColumnType.INTEGER): lambda column: column.cast(pa.int64()),
    ("boolean", ColumnType.FLOAT): lambda column: column.cast(pa.float64()),
    ("boolean", ColumnType.BOOLEAN): lambda column: column,
    ("timestamp", ColumnType.TIMESTAMP): lambda column: drop_far_times(column).cast(
        pa.timestamp("us"), safe=False
    ),
}


def count_units(text: pa.ChunkedArray, weights: pa.ChunkedArray | None = None) -> Counter[str]:
    """Count the cells by their unit. `weights` gives the number of occurrences of each."""
    units = _read_units(text)
    weights = pa.chunked_array([pa.repeat(1, len(text))]) if weights is None else weights
    names = units.drop_null().unique().to_pylist()
    return Counter({one: pc.sum(weights.filter(pc.equal(units, one))).as_py() for one in names})


def choose_unit(counts: Mapping[str, int]) -> str | None:
    """Return a column's unit: a symbol, "" for plain numbers, or None if no cell has a symbol."""
    if not (symbols := sorted(filter(None, counts))):
        return None
    unit = max(symbols, key=counts.__getitem__)
    return "" if unit == PERCENT and counts.get("", 0) > counts[unit] else unit


def keep_trained_unit(unit: str | None, symbols: Collection[str]) -> str | None:
    """Return the unit that a model expects of a column which had these symbols in training."""
    trained = {_CODES.get(one, one) for one in symbols}
    is_other = unit and unit not in trained and (trained or unit == PERCENT)
    return min(trained, default="") if is_other else unit


def find_other_units(text: pa.ChunkedArray, unit: str) -> pa.ChunkedArray:
    """Return a mask of the cells in another unit. Only a currency may be omitted."""
    units = _read_units(text)
    accepted = pa.array([unit] if unit == PERCENT else [unit, ""])
    return pc.and_not(units.is_valid(), pc.is_in(units, value_set=accepted))


def _read_units(text: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return each cell's symbol or "". Zero is the same in every unit, and is null like a word."""
    (units,) = pc.extract_regex(text, f"(?P<unit>{ANY_UNIT})").flatten()
    for code, symbol in _CODES.items():
        units = pc.replace_substring(units, code, symbol)
    return pc.if_else(pc.match_substring_regex(text, "[1-9]"), units.fill_null(""), None)
