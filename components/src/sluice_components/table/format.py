"""File format settings: the keys under a source in `sluice.yaml`."""

import codecs
import re
from difflib import get_close_matches
from enum import StrEnum
from typing import Annotated, Final, Literal, Self
from zoneinfo import ZoneInfo, available_timezones

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, field_validator, model_validator
from sluice_base.errors import InvalidValueError
from sluice_package.portable.time_text import UNIX_UNITS

MISSING_WORDS: Final = ("", "NA", "N/A", "NaN", "nan", "NULL", "null")
"""The default missing-value markers, used unless a source specifies others."""


class FileType(StrEnum):
    """The format of a table file."""

    CSV = "csv"
    PARQUET = "parquet"
    EXCEL = "excel"
    JSON = "json"
    AVRO = "avro"


class NumberStyle(StrEnum):
    """The decimal separator. The other character separates thousands."""

    POINT = "."
    COMMA = ","

    @property
    def other(self) -> "NumberStyle":
        """The opposite style."""
        return NumberStyle.COMMA if self is NumberStyle.POINT else NumberStyle.POINT


def _known_encoding(value: str) -> str:
    try:
        codecs.lookup(value)
    except LookupError:
        raise InvalidValueError(
            "is not a known encoding; use utf-8, utf-16, cp1252 or latin-1", code="UnknownEncoding"
        ) from None
    return value


def _known_dates(value: str) -> str:
    is_pattern = "%" in value and not set(re.findall("%(.?)", value)) - set(
        "aAbBcdfGHIjmMpSuUVwWxXyYzZ%"
    )
    if value in {"day-first", "month-first", *UNIX_UNITS} or is_pattern:
        return value
    raise InvalidValueError(
        "must be day-first, month-first, unix-s, unix-ms, unix-us, unix-ns, or a pattern such as"
        " '%d.%m.%Y'",
        code="InvalidDateFormat",
    )


def _known_zone(value: str) -> str:
    try:
        ZoneInfo(value)
    except (KeyError, ValueError, OSError):
        names = sorted(available_timezones())
        near = [name for name in names if name.lower().endswith(value.lower().replace(" ", "_"))]
        example = [*near, *get_close_matches(value, names, n=1, cutoff=0.8), "Asia/Tokyo"][0]
        raise InvalidValueError(
            f"is not a known time zone; use an IANA name, such as {example}", code="InvalidValue"
        ) from None
    return value


class TableFormat(BaseModel):
    """The file format of a table. Omitted settings are detected from the file."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    format: FileType | None = None
    """`csv` (any delimiter), `parquet`, `excel`, `json` (including JSON Lines) or `avro`. If
    omitted, it is detected from the first bytes of the file."""
    encoding: Annotated[str, AfterValidator(_known_encoding)] | None = None
    """Encoding of a text file, such as `utf-16` or `cp1252`. Defaults to UTF-8."""
    separator: str | None = Field(default=None, min_length=1, max_length=1)
    """Field delimiter of a text file. A space matches any number of spaces."""
    skip: int | None = Field(default=None, ge=0)
    """Number of lines to skip before the header, or before the first row if there is no header."""
    header: tuple[str, ...] | None = Field(default=None, min_length=1)
    """Names of all columns, for a file without a header."""
    sheet: str | None = None
    """Workbook sheet to read. Defaults to the first sheet that contains a table."""
    decimal: Literal[".", ","] | None = None
    """Decimal separator. `,` reads 0,5 as 0.5 and 1.234 as 1234."""
    thousands: Literal[".", ","] | None = None
    """Thousands separator. `.` reads 40.000 as 40000."""
    dates: Annotated[str, AfterValidator(_known_dates)] | None = None
    """Format of dates that do not start with the year: `day-first`, `month-first`, or a pattern
    such as `%d.%m.%Y %H:%M`. Unix times from 1980 to 2099 are detected. For others, use `unix-s`,
    `unix-ms`, `unix-us` or `unix-ns`."""
    timezone: Annotated[str, AfterValidator(_known_zone)] | None = Field(
        default=None, exclude_if=lambda value: value is None
    )
    """Time zone of the times that state none, such as `Asia/Tokyo`. Defaults to UTC."""
    last_year: int | None = Field(default=None, ge=1800, le=2200)
    """Latest year that a two-digit year can mean. With 2030, `30` is 2030 and `31` is 1931."""
    missing: tuple[str, ...] = MISSING_WORDS
    """Strings that mean a missing value in any column. An empty cell is always missing."""

    @field_validator("separator")
    @classmethod
    def _is_plain(cls, value: str | None) -> str | None:
        if value is not None and not value.isascii():
            raise InvalidValueError(
                f"{value!r} is not supported as a separator; save the file with `;`, a tab or `|`",
                code="InvalidSeparator",
            )
        return value

    @model_validator(mode="after")
    def _signs_differ(self) -> Self:
        if self.decimal is not None and self.decimal == self.thousands:
            raise InvalidValueError(
                "decimal and thousands must be different characters", code="ConflictingFields"
            )
        return self

    @property
    def has_fixed_dates(self) -> bool:
        """Whether `dates` is a pattern or a unit, which the cells of a column cannot override."""
        return "%" in (self.dates or "") or self.dates in UNIX_UNITS

    @property
    def number_style(self) -> NumberStyle | None:
        """The number style, or None if neither separator is specified."""
        if self.decimal is not None:
            return NumberStyle(self.decimal)
        return None if self.thousands is None else NumberStyle(self.thousands).other
