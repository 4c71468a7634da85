"""Parse numbers and dates in text cells, and infer their format from the whole column.

1,234 is over a thousand in one locale and just over one in another. A single cell is ambiguous, but
a column is not once it contains 0,5 or 1,234.50 or 1,234,567. Likewise, 25/04/2025 resolves
03/04/2025 in the same column. `NumberEvidence` and `DateEvidence` count such cells.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Any, Final, Self

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.portable.number_text import NOTATION, SPACED, SPACER, STYLES
from sluice_package.portable.time_text import DATE_PARTS, NAMED_UTC, UNIX_UNITS, has_zone_in_pattern

from sluice_components.table.format import NumberStyle
from sluice_components.table.times import (
    ZONE_PATTERN,
    read_day_numbers,
    read_unix_times,
    split_zones,
    to_utc,
)

ANY_NOTATION: Final = "|".join((*(pattern for pattern, _ in NOTATION), SPACED))
_DATE: Final = r"^([0-9]{1,2})([./-])([0-9]{1,2})[./-]([0-9]{4}|[0-9]{2})(?:[ T].*)?$"
_ISO: Final = r"^[0-9]{4}(?:-?[0-9]{1,2}(?:-?[0-9]{1,2}(?:[ T].*)?)?)?$"
_ISO_BASIC: Final = r"^[12][0-9]{3}(?:0[1-9]|1[0-2])[0-3][0-9]T[0-2][0-9][0-5][0-9]"
"""A timestamp without separators, such as 20141013T093000. Without a time, it is a number."""
_YEAR_FIRST: Final = r"^([0-9]{4})[./]([0-9]{1,2})[./]([0-9]{1,2})"
_NAMED: Final = r"(?i)^[0-9a-z ,.-]*(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[ ,.-]"
_CLOCKS: Final = (
    *("", " %H:%M", " %H:%M:%S", " %H:%M:%S.%f", " %I:%M %p", " %I:%M:%S %p"),
    *(" %H.%M", " %H.%M.%S"),
)
_WITH_NAMES: Final = ("%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y", "%d %b %y")
EXACT_FLOAT: Final = 2.0**53
"""Floats represent integers exactly up to this value."""
PIECE: Final = 2**17
"""The number of cells that pandas parses as dates at once. Each takes about 100 bytes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NumberEvidence:
    """Counts of a column's cells by the decimal separator that they imply."""

    whole: int = 0
    """Numbers without a separator."""
    point: int = 0
    """Numbers that are valid only with a decimal point: 0.5, 1,234.50."""
    comma: int = 0
    """Numbers that are valid only with a decimal comma: 0,5, 1.234,50."""
    open_point: int = 0
    """Ambiguous numbers such as 1.234, where the point may separate thousands."""
    open_comma: int = 0
    """Ambiguous numbers such as 1,234, where the comma may be the decimal separator."""

    def __add__(self, other: "NumberEvidence") -> "NumberEvidence":
        """Combine the evidence from two parts of a column."""
        return NumberEvidence(
            **{name: getattr(self, name) + getattr(other, name) for name in self.__slots__}
        )

    @classmethod
    def count(
        cls,
        text: pa.ChunkedArray,
        weights: pa.ChunkedArray | None = None,
        *,
        is_plain: bool = False,
    ) -> Self:
        """Count the cells, which occur `weights` times. `is_plain` says that all match `PLAIN`."""
        plain = text if is_plain else strip_notation(text)
        is_point = plain.is_valid() if is_plain else _matches(plain, STYLES["."])
        is_comma = _matches(plain, STYLES[","])
        both = pc.and_(is_point, is_comma)
        has_point, has_comma = (pc.and_kleene(both, pc.match_substring(plain, one)) for one in ".,")
        return cls(
            whole=_weigh(pc.and_not(both, pc.or_(has_point, has_comma)), weights),
            point=_weigh(pc.and_not(is_point, is_comma), weights),
            comma=_weigh(pc.and_not(is_comma, is_point), weights),
            open_point=_weigh(has_point, weights),
            open_comma=_weigh(has_comma, weights),
        )

    @property
    def numbers(self) -> int:
        """The number of cells that are numbers in either style."""
        return self.whole + self.point + self.comma + self.open_point + self.open_comma

    @property
    def style(self) -> NumberStyle | None:
        """The style that the cells indicate, or None if they are inconclusive."""
        if self.point == self.comma:
            return None
        return NumberStyle.POINT if self.point > self.comma else NumberStyle.COMMA

    @property
    def is_open(self) -> bool:
        """Whether some cells are ambiguous and the column does not determine their style."""
        return self.style is None and self.open_point + self.open_comma > 0

    @property
    def hides_thousands(self) -> bool:
        """Whether `1.400` may be 1400. A program that writes 950 would also write 1.4 or 1.45."""
        return self.is_open and self.whole + self.open_comma > 0


@dataclass(frozen=True, slots=True, kw_only=True)
class DateEvidence:
    """Counts of a column's cells by the order of day and month that they imply."""

    year_first: int = 0
    named: int = 0
    """Dates with a month name."""
    day_first: int = 0
    """Dates that must be day-first: 25/04/2025, or any date written with dots."""
    month_first: int = 0
    open: int = 0
    """Ambiguous dates such as 03/04/2025."""

    def __add__(self, other: "DateEvidence") -> "DateEvidence":
        """Combine the evidence from two parts of a column."""
        return DateEvidence(
            **{name: getattr(self, name) + getattr(other, name) for name in self.__slots__}
        )

    @classmethod
    def count(cls, text: pa.ChunkedArray, weights: pa.ChunkedArray | None = None) -> Self:
        """Count the cells. `weights` gives the number of occurrences of each."""
        written = _matches(text, _DATE)
        late = r"(?:1[3-9]|2[0-9]|3[01])"
        day = pc.and_(written, _matches(text, rf"^{late}[./-]|^[0-9]{{1,2}}\."))
        month = pc.and_(written, _matches(text, rf"^[0-9]{{1,2}}[/-]{late}[/-]"))
        return cls(
            year_first=_weigh(
                pc.and_(
                    pc.or_(_matches(text, _ISO), _matches(text, _YEAR_FIRST)),
                    _matches(text, rf"^[0-9]{{4}}[-./][0-9]|{_ISO_BASIC}"),
                ),
                weights,
            ),
            named=_weigh(pc.and_(_matches(text, _NAMED), _matches(text, "[0-9]{2}")), weights),
            day_first=_weigh(day, weights),
            month_first=_weigh(month, weights),
            open=_weigh(pc.and_not(written, pc.or_(day, month)), weights),
        )

    @property
    def dates(self) -> int:
        """The number of cells that look like a date."""
        return self.year_first + self.named + self.day_first + self.month_first + self.open

    @property
    def order(self) -> str | None:
        """`day-first` or `month-first`, or None if the cells are inconclusive."""
        if self.day_first == self.month_first:
            return None
        return "day-first" if self.day_first > self.month_first else "month-first"

    @property
    def is_open(self) -> bool:
        """Whether some cells are ambiguous and the column does not determine their order."""
        return self.order is None and self.open > 0


def is_date_like(text: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return a mask of the cells that start like a date or contain a month name."""
    return pc.or_(_matches(text, rf"^[0-9]{{1,4}}[-./]|{_ISO_BASIC}"), _matches(text, _NAMED))


def has_sign(text: pa.ChunkedArray, pattern: str) -> bool:
    """Return whether a cell matches a pattern that no number with only separators can match."""
    rest = pc.ascii_ltrim(pc.ascii_ltrim(text, "+-"), "0123456789.,")  # quicker than a pattern
    return bool(pc.max(pc.binary_length(rest)).as_py() and pc.any(_matches(text, pattern)).as_py())


def strip_notation(text: pa.ChunkedArray) -> pa.ChunkedArray:
    """Remove currencies, percent signs and grouping spaces, and write negatives with a minus."""
    if not has_sign(text, ANY_NOTATION):
        return text
    for pattern, plain in NOTATION:
        text = pc.replace_substring_regex(text, pattern, plain)
    spaced = _matches(text, SPACED)
    joined = pc.replace_substring_regex(text, SPACER, "")
    return pc.if_else(spaced, joined, text)


def to_plain_numbers(text: pa.ChunkedArray, style: NumberStyle) -> pa.ChunkedArray:
    """Rewrite numbers in Python syntax, and leave cells that do not match the style as is."""
    plain = strip_notation(text)
    if style is NumberStyle.COMMA:
        swapped = pc.replace_substring(pc.replace_substring(plain, ".", ""), ",", ".")
    else:
        swapped = pc.replace_substring(plain, ",", "")
    return pc.if_else(_matches(plain, STYLES[style]), swapped, text)


def to_moments(
    text: pa.ChunkedArray,
    dates: str | None,
    last_year: int | None = None,
    timezone: str | None = None,
) -> pa.ChunkedArray:
    """Parse cells as UTC timestamps. Invalid or ambiguous dates become null.

    Args:
        text: Cells without surrounding whitespace.
        dates: `day-first`, `month-first`, a strptime pattern, a unit of Unix time, or None.
        last_year: The latest year that two digits can mean, or None for strptime's 2068.
        timezone: The zone of the times that state none. Defaults to UTC.
    """
    found = _read_written(text, dates, last_year, timezone)
    if found.null_count == text.null_count:
        return found
    rest = pc.if_else(found.is_null(), text, None)
    for zone, local in () if "%" in (dates or "") else split_zones(rest):
        found = pc.coalesce(found, _read_written(local, dates, last_year, zone))
    if dates in UNIX_UNITS:
        return found
    days = read_day_numbers(rest)
    return pc.coalesce(found, to_utc(days, timezone) if timezone else days)


def _read_written(
    text: pa.ChunkedArray, dates: str | None, last_year: int | None, timezone: str | None
) -> pa.ChunkedArray:
    unit = UNIX_UNITS.get(dates or "")
    if unit is None and "%" in (dates or ""):  # a pattern can have only digits too
        found = _read_calendar(text, dates, last_year, timezone)
        return pc.coalesce(found, read_unix_times(pc.if_else(found.is_null(), text, None), None))
    found = read_unix_times(text, unit)
    if found.null_count == text.null_count:
        return found
    rest = text if found.null_count == len(found) else pc.if_else(found.is_null(), text, None)
    return pc.coalesce(found, _read_calendar(rest, None if unit else dates, last_year, timezone))


def _read_calendar(
    text: pa.ChunkedArray, dates: str | None, last_year: int | None, timezone: str | None
) -> pa.ChunkedArray:
    has_pattern = "%" in (dates or "")  # it may require the time zone name
    bare = text if has_pattern else pc.replace_substring_regex(text, NAMED_UTC, r"\1")
    starts = range(0, max(1, len(text)), PIECE)
    found = pa.chunked_array(
        [_read_moments(bare.slice(start, PIECE), dates, last_year) for start in starts]
    )
    if timezone is None:
        return found
    has_zone = _matches(text, f"^[0-9]{{4}}.*{ZONE_PATTERN}|{NAMED_UTC}")
    if has_zone_in_pattern(dates or ""):
        has_zone = pc.or_(has_zone, pc.invert(_matches(text, r"^[0-9]{4}[-0-9 T:.]*$")))
    return pc.if_else(has_zone, found, to_utc(found, timezone))


def _read_moments(text: pa.ChunkedArray, dates: str | None, last_year: int | None) -> pa.Array:
    texts: pd.Series[str] = text.to_pandas()
    # pandas would parse the words `now` and `today` as the current time.
    texts = texts.where(texts.str.contains(r"[0-9]", na=False))
    moments = _parse(texts, "ISO8601")
    if dates and "%" in dates:  # `%y%m%d%H` reads 14100512, which is also a day in the year 1410
        stated = _parse(texts[moments.notna()], dates).dropna()
        other = stated[stated != moments[stated.index]]
        moments[other.index[other.dt.strftime(dates) == texts[other.index]]] = None
    for pattern in _patterns(dates):
        left = moments.isna() & texts.notna()
        if not left.any():
            break
        rest = texts[left] if pattern == dates else _with_blanks(texts[left])
        found = _parse(rest, pattern)
        if last_year is not None and "%y" in pattern:
            found = _move_centuries(found, last_year)
        moments = moments.where(~left, found.reindex(moments.index))
    return pa.array(moments, type=pa.timestamp("us"), from_pandas=True)


def _parse(texts: "pd.Series[str]", pattern: str) -> "pd.Series[pd.Timestamp]":
    moments = pd.to_datetime(texts, format=pattern, utc=True, errors="coerce")
    return moments.dt.tz_localize(None).astype("datetime64[us]")


def _move_centuries(
    moments: "pd.Series[pd.Timestamp]", last_year: int
) -> "pd.Series[pd.Timestamp]":
    """Shift dates by whole centuries into the 100 years that end with `last_year`."""
    shifts = (last_year - moments.dt.year) // 100 * 100
    for years in shifts.dropna().unique():
        moments = moments.where(shifts != years, moments + pd.DateOffset(years=int(years)))
    return moments


def _with_blanks(texts: "pd.Series[str]") -> "pd.Series[str]":
    """Normalize both `3/4/2024T10:00` and `3-4-2024 10:00` to `3 4 2024 10:00`."""
    head = texts.str.replace(DATE_PARTS, r"\1 \2 \3 ", regex=True)
    return head.str.strip()


def _patterns(dates: str | None) -> Iterator[str]:
    if dates is not None and "%" in dates:
        yield dates
        return
    orders = {"day-first": ("%d %m %Y", "%d %m %y"), "month-first": ("%m %d %Y", "%m %d %y")}
    for day in ("%Y %m %d", *orders.get(dates or "", ()), *_WITH_NAMES):
        yield from (f"{day}{clock}" for clock in _CLOCKS)


def _matches(text: pa.ChunkedArray, pattern: str) -> pa.ChunkedArray:
    found = pc.match_substring_regex(text, pattern)
    return found.fill_null(fill_value=False) if found.null_count else found


def _weigh(mask: Any, weights: Any) -> int:
    flags = mask.to_numpy(zero_copy_only=False)
    return int(flags.sum() if weights is None else weights.to_numpy() @ flags)


def clean_text(column: pa.ChunkedArray, missing: Collection[str]) -> pa.ChunkedArray:
    """Trim whitespace, and replace empty cells and missing-value markers with null."""
    if not pa.types.is_string(column.type):
        return column
    trimmed = pc.utf8_trim_whitespace(column)
    words = pa.array({"", *(word.strip() for word in missing)}, pa.string())
    is_missing = pc.is_in(trimmed, value_set=words)
    if pc.any(is_missing).as_py():
        return pc.if_else(is_missing, None, trimmed)
    return column if trimmed.equals(column) else trimmed  # a copy would double the memory
