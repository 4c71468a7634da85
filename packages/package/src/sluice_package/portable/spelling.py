"""How the training source wrote the values of each column: `sluice/spellings.json`.

Invariant: a cell that training has read gives the same value here.
"""

import json
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields
from datetime import date
from typing import Any

from .number_text import parse_number
from .time_text import parse_written_time

_EXACT_FLOAT = 2**53
_WHOLE = re.compile(r"(0|-?[1-9][0-9]*)(\.0)?")
_FLOAT_FLAG = re.compile(r"[01][.,]0+")


@dataclass(frozen=True, slots=True, kw_only=True)
class Spelling:
    """The spelling of one column. The first five fields are settings of its source."""

    missing: Sequence[str] = ()
    decimal: str | None = None
    dates: str | None = None
    last_year: int | None = None
    timezone: str | None = None
    true: Collection[str] = ()
    false: Collection[str] = ()
    symbols: Sequence[str] = ()
    """The currency and percent signs that the column had."""
    sentinels: Sequence[float] = ()
    """The numbers that meant a missing value, such as -999."""
    booleans: bool = False
    """Whether a numeric column held true and false."""
    lists: bool = False
    """Whether a string column held JSON arrays."""
    padded: bool = False
    """Whether the column had zeros that a number would lose, as in `007` or `1.50`."""
    width: int = 0
    """The length of a padded column's codes, if they all had the same."""
    omitted: bool = False
    """Whether the source had records, in which an absent field is a missing value."""

    def read(self, value: Any, kind: str) -> Any:
        """Return a value in its type's plain JSON form, or unchanged if it cannot be read."""
        if type(value) is bytes:
            with suppress(UnicodeDecodeError):
                value = value.decode()
        if type(value) is str:
            text = value.strip()
            if not text or text in self.missing:
                return None
            found = self._read_text(text, kind)
        elif type(value) is bool:
            found = (
                str(value).lower() if kind == "string" else int(value) if self.booleans else None
            )
        elif type(value) in {int, float}:
            if value != value or value in self.sentinels:  # noqa: PLR0124 - true for NaN
                return None
            found = self._read_number(value, kind)
        else:  # training reads a list as its JSON text
            is_list = type(value) is list and kind == "string" and self.lists
            found = json.dumps(value, ensure_ascii=False, default=str) if is_list else None
        return value if found is None else found

    def read_all(self, values: Sequence[Any], kind: str) -> list[Any]:
        """Apply `read` to each value, and only once to equal texts."""
        texts = {one: self.read(one, kind) for one in {v for v in values if type(v) is str}}
        return [texts[one] if type(one) is str else self.read(one, kind) for one in values]

    def _read_text(self, text: str, kind: str) -> Any:
        if kind == "string":
            return text.zfill(self.width) if text.isdecimal() else text
        if kind == "boolean":
            word = text[0] if _FLOAT_FLAG.fullmatch(text) else text.lower()
            return word in self.true or (False if word in self.false else None)
        if kind == "timestamp":
            time = parse_written_time(text, self.dates, self.last_year, self.timezone)
            return time and time.isoformat()
        number = parse_number(text, self.decimal, self.symbols, is_integer=kind == "integer")
        return None if kind == "integer" and has_lost_digits(number) else number

    def _read_number(self, number: float, kind: str) -> Any:
        # The month 2012.10 would be January as a number.
        is_time = kind == "timestamp" and (number % 1 == 0 or abs(number) > date.max.year)
        if is_time or (kind == "string" and not has_lost_digits(number)):
            return self._read_text(_format_number(number).zfill(self.width), kind)
        return None


def find_spelling(document: Mapping[str, Any] | None, name: str) -> Spelling | None:
    """Return a column's spelling. Without a document, a package accepts only plain values."""
    if not document:
        return None
    keys = {**document["default"], **document["columns"].get(name, {})}
    return Spelling(**{one.name: keys[one.name] for one in fields(Spelling) if one.name in keys})


def has_lost_digits(value: Any) -> bool:
    """Return whether a value is a float that is too large to be an exact ID."""
    return type(value) is float and abs(value) >= _EXACT_FLOAT


class Categories:
    """Matches categories that another tool has written differently, such as `3.0` for `3`.

    pandas parses codes as numbers and `None` as a missing value, and tools differ in how they
    capitalize booleans. Text that is itself a known category is never changed.
    """

    def __init__(self, known: Collection[str], spelling: Spelling, *, nullable: bool) -> None:
        self._known, self._spelling, self._nullable = frozenset(known), spelling, nullable
        self.aliases = {
            other: text
            for text in sorted(known)
            for other in _list_aliases(text)
            if other not in self._known
        }
        numbers = {text: parse_number(text, ".") for text in known if spelling.padded}
        counts = Counter(numbers.values())
        self._codes = {one: text if counts[one] == 1 else one for text, one in numbers.items()}

    def read(self, value: Any) -> Any:
        """Return the text that training would have. A number that fits two codes is unchanged."""
        if type(value) in {int, float} and value in self._codes and not has_lost_digits(value):
            return self._codes[value]
        if type(value) is str and value in self._known:
            return value
        text = self._spelling.read(value, "string")
        if text is None and not self._nullable:
            return "None" if "None" in self._known else value if type(value) is str else None
        return self.aliases.get(text, text) if type(text) is str else text


def _list_aliases(text: str) -> Iterator[str]:
    yield from (text.strip(), f'"{text}"')  # `csv` keeps the quotes that follow a space
    if whole := _WHOLE.fullmatch(text):
        yield from (whole[1], f"{whole[1]}.0")
    elif text.lower() in {"true", "false"}:
        yield from (text.lower(), text.upper(), text.title())


def _format_number(number: float) -> str:
    is_whole = type(number) is float and number.is_integer()
    return str(int(number) if is_whole else number)
