"""Reads the fields of stream records as training reads them from the same topic.

A client writes a request for the model, but a producer does not write its records for it. They
have nested objects, omit optional fields, and hold decimals as text.
"""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from operator import itemgetter
from typing import Any

from sluice_ledger.label_parser import FALSE, TRUE
from sluice_package.portable.columns import Columns
from sluice_package.portable.table_parser import MAX_EXACT_INTEGER, TableParser
from sluice_package.schema import Column, ColumnType

from sluice_serving.errors import RequestProblem
from sluice_serving.json_rows import RecordRows

_ABSENT: Any = object()
_INTEGER = re.compile(r"[-+]?[0-9]{1,19}")
_FLOAT = re.compile(r"[-+]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][-+]?[0-9]+)?")
_BOOLEANS = dict.fromkeys(TRUE, True) | dict.fromkeys(FALSE, False)


@dataclass(slots=True)
class StreamRows(RecordRows):
    """The records of a micro-batch."""

    columns: Sequence[Column]
    """The inputs of the model."""

    def read_column(self, name: str) -> list[Any]:
        """Return the values of a field, which may be nested, with None where a row lacks it."""
        return [None if one is _ABSENT else one for one in self._find_values(name)]

    def parse(self, table: TableParser, _: Sequence[str]) -> Columns:
        """Validate the inputs. An absent field is a missing value if its column allows one."""
        values, problems = {}, []
        for column in self.columns:
            found = self._find_values(column.name)
            kinds = set(map(type, found))
            if object in kinds:
                if not column.nullable:
                    text, code = "is missing", "MissingField"
                    problems.append(RequestProblem(field=column.name, text=text, code=code))
                    continue
                found = [None if one is _ABSENT else one for one in found]
            if column.nullable and str in kinds:
                found = [None if type(one) is str and not one.strip() else one for one in found]
            sources, convert = _CONVERSIONS.get(column.type, (frozenset(), str))
            if kinds & sources:
                found = [convert(one) if type(one) in sources else one for one in found]
            values[column.name] = found
        return table.parse_known(values, problems)

    def _find_values(self, name: str) -> list[Any]:
        if "." not in name:
            with suppress(KeyError):
                return list(map(itemgetter(name), self.records))
        return [_find_value(record, name) for record in self.records]


def _find_value(outer: Any, name: str) -> Any:
    """Return the field `a.b` or the list item `a.0`. The keys themselves may contain dots."""
    if type(outer) is list:
        is_item = name.isdecimal() and int(name) < len(outer)
        return outer[int(name)] if is_item else _ABSENT
    if type(outer) is not dict:
        return _ABSENT
    found, dot = outer.get(name, _ABSENT), -1
    while (found is _ABSENT or found is None) and (dot := name.find(".", dot + 1)) >= 0:
        inner = _find_value(outer.get(name[:dot]), name[dot + 1 :])
        found = found if inner is _ABSENT else inner
    return found


def _to_number(text: str) -> Any:
    """Convert plain notation. Other text stays, so that validation rejects and quotes it."""
    plain = text.strip()
    if _INTEGER.fullmatch(plain):
        return int(plain)
    return float(plain) if _FLOAT.fullmatch(plain) else text


def _to_boolean(text: str) -> Any:
    return _BOOLEANS.get(text.strip().lower(), text)


def _to_text(value: float) -> Any:
    """Convert a boolean or a whole number, such as the code of a category."""
    if type(value) is float:
        is_whole = value.is_integer() and abs(value) <= MAX_EXACT_INTEGER
        return str(int(value)) if is_whole else value
    return str(value).lower()


_CONVERSIONS: dict[ColumnType, tuple[frozenset[type], Callable[[Any], Any]]] = {
    ColumnType.INTEGER: (frozenset({str}), _to_number),
    ColumnType.FLOAT: (frozenset({str}), _to_number),
    ColumnType.BOOLEAN: (frozenset({str}), _to_boolean),
    ColumnType.STRING: (frozenset({bool, int, float}), _to_text),
}
"""For each type of column, the other types that it accepts and their conversion."""
