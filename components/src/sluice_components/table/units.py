"""Find the currency or percent sign of a column. Reading a number removes it."""

import re
from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.portable.number_text import SYMBOLS

PERCENT: Final = "%"
ANY_UNIT: Final = "|".join(map(re.escape, SYMBOLS))
_CODES: Final = {"USD": "$", "EUR": "€", "GBP": "£"}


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
