"""Comparison rules in a project file, such as `end >= start` or `price > 0`."""

import operator
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final

from sluice_base.errors import InvalidValueError
from sluice_package.schema import ColumnType

from sluice_components.project.field_types import to_naive_utc

if TYPE_CHECKING:  # validating a project does not require pandas
    import pandas as pd

Types = Mapping[str, ColumnType]

_RULE: Final = re.compile(r"(.+?)\s*(>=|<=|==|!=|>|<)\s*(.+)")
_SIGNS: Final[Mapping[str, Callable[[Any, Any], Any]]] = {
    ">=": operator.ge,
    "<=": operator.le,
    ">": operator.gt,
    "<": operator.lt,
    "==": operator.eq,
    "!=": operator.ne,
}
_NUMBERS: Final = frozenset({ColumnType.INTEGER, ColumnType.FLOAT})
_ORDERED: Final = _NUMBERS | {ColumnType.TIMESTAMP}
_QUOTED: Final = re.compile(r"(['\"])(.*)\1")


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """A comparison of a column with another column or with a value."""

    column: str
    sign: str
    other: str
    """The right operand as written: a column name or a value."""
    value: Any = None
    """The right operand converted to the column's type, or None if it is a column."""

    def find_broken(self, frame: "pd.DataFrame") -> "pd.Series[bool]":
        """Return a mask of the rows that violate the rule. Rows with a missing operand pass."""
        left = frame[self.column]
        right = frame[self.other] if self.value is None else self.value
        known = left.notna() & (right.notna() if self.value is None else True)
        holds = _SIGNS[self.sign](left, right).astype("boolean").fillna(value=True)
        broken: pd.Series[bool] = (known & ~holds).astype(bool)
        return broken


def parse_comparison(text: str, types: Types) -> Comparison:
    """Parse a comparison rule.

    Args:
        text: A column, an operator, and a column or a value. String values must be quoted.
        types: The type of each available column.

    Raises:
        ValueError: The text is not a valid rule, or the operand types are incompatible.
    """
    found = _RULE.fullmatch(text.strip())
    if found is None:
        raise InvalidValueError(
            "must compare a column with another column or a value, such as `end >= start`",
            code="InvalidComparison",
        )
    column, sign, other = found.groups()
    if column not in types:
        raise InvalidValueError(
            f"{column!r} is not a column of the schema{_suggest(column, types)}",
            code="UnknownColumn",
        )
    kind = types[column]
    if sign not in {"==", "!="} and kind not in _ORDERED:
        raise InvalidValueError(
            f"{column!r} has type {kind}, which cannot be ordered; compare with == or !=",
            code="UnorderedType",
        )
    if other not in types:
        return Comparison(
            column=column, sign=sign, other=other, value=_parse_value(other, kind, types)
        )
    if types[other] is not kind and not {kind, types[other]} <= _NUMBERS:
        raise InvalidValueError(
            f"{column!r} has type {kind}, but {other!r} has type {types[other]}; compare columns "
            "of the same type",
            code="ColumnTypeMismatch",
        )
    return Comparison(column=column, sign=sign, other=other)


def _parse_value(text: str, kind: ColumnType, types: Types) -> Any:
    try:
        return _PARSERS[kind](text)
    except (ValueError, KeyError):
        quotes = "; put strings in quotes" if kind is ColumnType.STRING else ""
        raise InvalidValueError(
            f"{text!r} is neither a column of the schema nor a value of type "
            f"{kind}{_suggest(text, types) or quotes}",
            code="InvalidOperand",
        ) from None


def _suggest(name: str, types: Types) -> str:
    near = get_close_matches(name, types, n=1)
    return f"; did you mean {near[0]!r}?" if near else ""


def _parse_number(text: str) -> float:
    return int(text) if re.fullmatch(r"[-+]?\d+", text) else float(text)


def _parse_text(text: str) -> str:
    found = _QUOTED.fullmatch(text)
    if found is None:
        raise ValueError(text)
    return found[2]


_PARSERS: Final[Mapping[ColumnType, Callable[[str], Any]]] = {
    ColumnType.INTEGER: _parse_number,
    ColumnType.FLOAT: _parse_number,
    ColumnType.STRING: _parse_text,
    ColumnType.BOOLEAN: lambda text: {"true": True, "false": False}[text],
    ColumnType.TIMESTAMP: lambda text: to_naive_utc(datetime.fromisoformat(text)),
}
