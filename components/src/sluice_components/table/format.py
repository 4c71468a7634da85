"""How a table is written in its file: the keys that stand under a source in `sluice.yaml`."""

import codecs
from enum import StrEnum
from typing import Annotated, Final, Literal, Self

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, field_validator, model_validator

from sluice_components.errors import InvalidValueError

MISSING_WORDS: Final = ("", "NA", "N/A", "NaN", "nan", "NULL", "null")
"""Texts that stand for a missing value unless a source states others."""


class FileType(StrEnum):
    """How a file is written."""

    CSV = "csv"
    PARQUET = "parquet"
    EXCEL = "excel"
    JSON = "json"
    AVRO = "avro"


class NumberStyle(StrEnum):
    """Which sign stands before the decimals; the other one parts thousands."""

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
            "is no encoding; write utf-8, utf-16, cp1252 or latin-1", code="UnknownEncoding"
        ) from None
    return value


def _known_dates(value: str) -> str:
    if value in {"day-first", "month-first"} or "%" in value:
        return value
    raise InvalidValueError(
        "must be day-first, month-first or a pattern such as '%d.%m.%Y'", code="InvalidDateFormat"
    )


class TableFormat(BaseModel):
    """How a table is written in its file; what is left out is found in the file."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    format: FileType | None = None
    """`csv` (also tabs and the like), `parquet`, `excel`, `json` (also JSON Lines) or `avro`; left
    out, the first bytes of the file decide."""
    encoding: Annotated[str, AfterValidator(_known_encoding)] | None = None
    """Encoding of a text file, such as `utf-8`, `utf-16` or `cp1252`."""
    separator: str | None = Field(default=None, min_length=1, max_length=1)
    """What stands between the fields of a text file; a blank stands for any number of blanks."""
    skip: int | None = Field(default=None, ge=0)
    """Lines above the header, or above the first row where there is no header."""
    header: tuple[str, ...] | None = Field(default=None, min_length=1)
    """Names of all columns, for a file without a header."""
    sheet: str | None = None
    """The sheet of a workbook; left out, the first one that holds a table."""
    decimal: Literal[".", ","] | None = None
    """The sign before decimals: `,` reads 0,5 as a half and 1.234 as 1234."""
    thousands: Literal[".", ","] | None = None
    """The sign between thousands: `.` reads 40.000 as 40000."""
    dates: Annotated[str, AfterValidator(_known_dates)] | None = None
    """How dates are written that do not begin with the year: `day-first`, `month-first`, or a
    pattern such as `%d.%m.%Y %H:%M`."""
    last_year: int | None = Field(default=None, ge=1800, le=2200)
    """The latest year that two digits may stand for: with 2030, `30` is 2030 and `31` is 1931."""
    missing: tuple[str, ...] = MISSING_WORDS
    """Words that stand for a missing value, in columns of every type; an empty cell always does."""

    @field_validator("separator")
    @classmethod
    def _is_plain(cls, value: str | None) -> str | None:
        if value is not None and not value.isascii():
            raise InvalidValueError(
                f"{value!r} parts no fields; save the file with `;`, a tab or `|`",
                code="InvalidSeparator",
            )
        return value

    @model_validator(mode="after")
    def _signs_differ(self) -> Self:
        if self.decimal is not None and self.decimal == self.thousands:
            raise InvalidValueError(
                "decimal and thousands must be different signs", code="ConflictingFields"
            )
        return self

    @property
    def number_style(self) -> NumberStyle | None:
        """The style of numbers, if either of its signs is stated."""
        if self.decimal is not None:
            return NumberStyle(self.decimal)
        return None if self.thousands is None else NumberStyle(self.thousands).other
