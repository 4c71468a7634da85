"""Reads rows from plain JSON: records, and the request formats of MLflow and KServe V1.

The format depends only on the body, never on a contract, so all revisions read a request the same
way. A column named `inputs` is not an envelope if its value is a scalar.
gateway/fallback.lua in the operator counts rows by the same rules.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import chain, islice
from operator import itemgetter
from typing import Any, TypeAlias

from sluice_package.portable.columns import Columns
from sluice_package.portable.fields import (
    ABSENT,
    fill_absent,
    find_column,
    find_value,
    list_keys,
    match_names,
)
from sluice_package.portable.problems import MAX_PROBLEMS, format_names
from sluice_package.portable.table_parser import NO_ROWS, TableParser

from sluice_serving.errors import RejectedRequestError, RequestProblem
from sluice_serving.limits import check_rows, check_values
from sluice_serving.text import format_value

MAX_INPUTS = 25_000
_SPLIT_KEYS = frozenset({"columns", "data", "index"})
_TENSOR_KEYS = frozenset({"name", "shape", "datatype", "data", "parameters"})


class BodyFormat(StrEnum):
    """The format of a request body. The value of an envelope is its key."""

    V2 = "v2"
    RECORD = "record"
    RECORDS = "records"
    DATAFRAME_RECORDS = "dataframe_records"
    DATAFRAME_SPLIT = "dataframe_split"
    INSTANCES = "instances"
    INPUTS = "inputs"


ENVELOPES = (
    BodyFormat.DATAFRAME_RECORDS,
    BodyFormat.DATAFRAME_SPLIT,
    BodyFormat.INSTANCES,
    BodyFormat.INPUTS,
)


_ENVELOPE_KEYS = tuple((one.value, one) for one in ENVELOPES)


@dataclass(slots=True)
class RecordRows:
    """One object per row."""

    records: list[dict[str, Any]]

    def __len__(self) -> int:
        """Return the number of fields in the first row."""
        return len(self.records[0])

    def count_rows(self, _: Collection[str]) -> int:
        """Return the number of rows."""
        return len(self.records)

    def read_column(self, name: str) -> list[Any]:
        """Return the values of a field, which may be nested, with None where a row lacks it."""
        return fill_absent(self.find_values([name])[name])

    def find_values(self, names: Collection[str]) -> dict[str, list[Any]]:
        """Return the values of each field, with `ABSENT` where a row lacks it."""
        return {
            name: self._find_values(key)
            for name, key in match_names(self.records[0], names).items()
        }

    def _find_values(self, name: str) -> list[Any]:
        if "." not in name:
            return [record.get(name, ABSENT) for record in self.records]
        return [find_value(record, name) for record in self.records]

    def parse(self, table: TableParser, names: Sequence[str]) -> Columns:
        """Validate the columns `names`. An absent field may be misspelt, so it is rarely null."""
        records = self.records
        if (columns := table.parse_records(records)) is not None:
            return columns
        try:
            if len(records) == 1:
                values = {name: [records[0][name]] for name in names}
            else:
                values = {name: list(map(itemgetter(name), records)) for name in names}
        except KeyError:
            return self._parse_irregular(table, names)
        return table.parse_known(values, ())

    def _parse_irregular(self, table: TableParser, names: Sequence[str]) -> Columns:
        values, row = dict[str, list[Any]](), len(self.records)
        optional = table.find_optional(chain.from_iterable(self.records))
        keys = match_names(self.records[0], names)
        for name, key in keys.items():
            if name not in optional and (gap := self._find_gap(key)) is not None:
                row = min(row, gap)
            else:
                check_values(len(self.records) * (len(values) + 1))
                values[name] = fill_absent(self._find_values(key))
        is_whole = len(values) == len(names)
        return table.parse_known(
            values, () if is_whole else self._find_name_problems(table, keys, optional, row)
        )

    def _find_gap(self, name: str) -> int | None:
        return next(
            (row for row, one in enumerate(self.records) if find_value(one, name) is ABSENT), None
        )

    def _find_name_problems(
        self, table: TableParser, keys: dict[str, str], optional: set[str], row: int
    ) -> list[RequestProblem]:
        record = self.records[row]
        present = (
            one for one in keys if one in optional or find_value(record, keys[one]) is not ABSENT
        )
        used = {*keys, *keys.values(), *(name.partition(".")[0] for name in keys)}
        unknown = islice((name for name in record if name not in used), MAX_PROBLEMS)
        problems = table.find_name_problems([*present, *unknown])
        if len(self.records) == 1:
            return problems
        return [replace(one, row=row) for one in problems]


@dataclass(slots=True)
class NamedColumns:
    """One list per field."""

    columns: dict[str, list[Any]]

    def __len__(self) -> int:
        """Return the number of fields."""
        return len(self.columns)

    def count_rows(self, names: Collection[str]) -> int:
        """Return the length of the longest of these columns, at least 1."""
        if all(name in self.columns for name in names):
            return max([1, *(len(self.columns[name]) for name in names)])
        return max([1, *(len(self.columns.get(key, ())) for key in list_keys(self.columns, names))])

    def read_column(self, name: str) -> list[Any]:
        """Return the values of a field, or none if it is absent."""
        return fill_absent(find_column(self.columns, match_names(self.columns, [name])[name]) or ())

    def parse(self, table: TableParser, names: Sequence[str]) -> Columns:
        """Validate the columns of the contract."""
        if not all(name in self.columns for name in names):  # the others may be filled in
            check_values(max(map(len, self.columns.values())) * len(names))
        return table.parse(self.columns)


@dataclass(slots=True)
class UnnamedColumns:
    """Columns in the order of the contract."""

    field: str
    columns: list[list[Any]]

    def __len__(self) -> int:
        """Return the number of columns."""
        return len(self.columns)

    def count_rows(self, _: Collection[str]) -> int:
        """Return the number of rows."""
        return len(self.columns[0])

    def read_column(self, _: str) -> list[Any]:
        """Return no values, because rows without names cannot have extra fields."""
        return []

    def parse(self, table: TableParser, names: Sequence[str]) -> Columns:
        """Validate the columns as `names`, in that order."""
        if len(self.columns) != len(names):
            text = (
                f"each row has {_format_count(len(self.columns))}; send one list per row with"
                f" {format_names(names)} in this order, or send objects with field names"
            )
            raise _reject(self.field, text, "ShapeMismatch")
        return table.parse_known(dict(zip(names, self.columns, strict=True)), ())


JsonRows: TypeAlias = RecordRows | NamedColumns | UnnamedColumns


def detect_format(document: Any) -> BodyFormat:
    """Return the format of a body. Every valid V2 request is detected as V2."""
    if type(document) is not dict:
        return BodyFormat.RECORDS if type(document) is list else BodyFormat.RECORD
    if _looks_like_tensors(document.get("inputs")):
        return BodyFormat.V2
    return next(iter(_list_envelopes(document)), BodyFormat.RECORD)


def read_json_rows(document: Any, body_format: BodyFormat) -> JsonRows:
    """Return the rows of a body that is not V2.

    Raises:
        RejectedRequestError: The body does not have the structure of its format.
    """
    if body_format is BodyFormat.RECORDS:
        return _read_rows("body", document)
    if type(document) is not dict:
        text = f"is {format_value(document)}; send an object or a list of objects"
        raise _reject("body", text, "InvalidBody")
    if body_format is BodyFormat.RECORD:
        return RecordRows([document])
    if len(document) > 1 and len(found := _list_envelopes(document)) > 1:
        raise _reject("body", f"has {' and '.join(found)}; send only one of them", "InvalidBody")
    if document.get("params"):
        raise _reject("params", "the model takes no parameters; remove them", "InvalidField")
    content = document[body_format]
    if body_format is BodyFormat.DATAFRAME_SPLIT:
        return _read_split(content)
    if type(content) is list:
        has_tables = bool(content) and _is_table(content[0])
        return _read_rows(
            body_format, _join_tables(body_format, content) if has_tables else content
        )
    _check_width(body_format, len(content))
    return NamedColumns({name: v if type(v) is list else [v] for name, v in content.items()})


def _list_envelopes(document: dict[str, Any]) -> list[BodyFormat]:
    return [
        one
        for key, one in _ENVELOPE_KEYS
        if key in document and type(document[key]) in {list, dict}
    ]


def _looks_like_tensors(inputs: Any) -> bool:
    """Recognize malformed tensors too, so that their error describes the V2 protocol."""
    if type(inputs) is dict:
        return inputs.keys() >= {"name", "shape", "datatype"}
    if type(inputs) is not list or not inputs:
        return type(inputs) is list
    first = inputs[0]
    return type(first) is dict and (
        type(first.get("shape")) is list
        or type(first.get("data")) is list
        or (first.keys() <= _TENSOR_KEYS and ("name" in first or "datatype" in first))
    )


def _is_table(item: Any) -> bool:
    """Recognize a list of records, or an object whose values are all lists or all objects.

    KServe reads such an instance with `pandas.DataFrame`. Source: `get_predict_input` of KServe.
    """
    if type(item) is list:
        return bool(item) and type(item[0]) is dict
    if type(item) is not dict or type(next(iter(item.values()), None)) not in {list, dict}:
        return False
    return len(set(map(type, item.values()))) == 1


def _join_tables(field: str, tables: list[Any]) -> list[Any]:
    """Return the records of all tables, in order."""
    records: list[Any] = []
    for place, table in enumerate(tables):
        if not _is_table(table):
            text = f"item {place} is not a table like item 0; send an object for each row"
            raise _reject(field, text, "InvalidShape")
        records += (
            table
            if type(table) is list
            else _list_records(f"{field}[{place}]", table, len(records))
        )
    return records


def _list_records(field: str, columns: dict[str, Any], before: int) -> list[dict[str, Any]]:
    """Transpose columns that are lists, or objects with a value for each row label."""
    labels = [one.keys() if type(one) is dict else range(len(one)) for one in columns.values()]
    if any(one != labels[0] for one in labels):
        text = "its columns have different rows; send one value per row in each column"
        raise _reject(field, text, "ShapeMismatch")
    check_rows(before + len(labels[0]))
    return [{name: one[row] for name, one in columns.items()} for row in labels[0]]


def _read_rows(field: str, rows: list[Any]) -> JsonRows:
    if not rows:
        raise _reject(field, NO_ROWS, "NoRows")
    check_rows(len(rows))
    kinds = set(map(type, rows))
    if kinds == {dict}:
        return RecordRows(rows)
    if kinds == {list}:
        return UnnamedColumns(field, _transpose(field, rows, len(rows[0]), "row 0"))
    if kinds.isdisjoint({dict, list}):
        return UnnamedColumns(field, [rows])
    row = next(row for row, one in enumerate(rows) if type(one) is not type(rows[0]))
    text = f"row {row}: {format_value(rows[row])} differs from row 0; send an object for each row"
    raise _reject(field, text, "InvalidShape")


def _read_split(content: Any) -> JsonRows:
    field = "dataframe_split.data"
    rows = content.get("data") if type(content) is dict else None
    if type(rows) is not list or not set(map(type, rows)) <= {list}:
        raise _reject(field, "is missing or invalid; send one list per row", "InvalidField")
    names = content.get("columns")
    if names is None and (unknown := sorted(content.keys() - _SPLIT_KEYS)):
        # Reading the values by position could assign them to the wrong inputs.
        text = f"has the unknown key {format_value(unknown[0])}; send the names in `columns`"
        raise _reject("dataframe_split", text, "InvalidField")
    if names is None or not rows:
        return _read_rows(field, rows)
    if type(names) is not list or not set(map(type, names)) <= {str, int}:
        raise _reject("dataframe_split.columns", "is not a list of names", "InvalidField")
    values = _transpose(field, rows, len(names), "columns")
    columns = dict(zip(map(str, names), values, strict=True))
    if len(columns) < len(names):
        ((name, _),) = Counter(map(str, names)).most_common(1)
        raise _reject(name, "is given more than once", "DuplicateField")
    return NamedColumns(columns)


def _transpose(field: str, rows: list[list[Any]], width: int, source: str) -> list[list[Any]]:
    _check_width(field, width)
    if set(map(len, rows)) != {width}:
        row = next(row for row, one in enumerate(rows) if len(one) != width)
        text = f"row {row} has {_format_count(len(rows[row]))}, but {source} has {width}"
        raise _reject(field, text, "ShapeMismatch")
    return [list(map(itemgetter(place), rows)) for place in range(width)]


def _check_width(field: str, width: int) -> None:
    if not 0 < width <= MAX_INPUTS:
        raise _reject(field, f"has {width} columns; send 1 to {MAX_INPUTS}", "InvalidShape")


def _format_count(values: int) -> str:
    return f"{values} value{'s' * (values != 1)}"


def _reject(field: str, text: str, code: str) -> RejectedRequestError:
    return RejectedRequestError([RequestProblem(field=str(field), text=text, code=code)])
