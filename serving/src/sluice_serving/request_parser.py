"""From the tensors of a request to one table, or to every problem that the request has."""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any, Protocol

import pandas as pd
from sluice_package.category_sketch import CategorySketch
from sluice_package.contract import Contract
from sluice_package.profile import Profile
from sluice_package.schema import Column, ColumnType

from sluice_serving.column_parser import Array, InvalidValueError, Parser, parser_for
from sluice_serving.errors import MAX_PROBLEMS, RejectedRequestError, RequestProblem, format_names
from sluice_serving.text import MAX_VALUE_LENGTH, format_value

_INTEGERS = ("INT8", "INT16", "INT32", "INT64", "UINT8", "UINT16", "UINT32", "UINT64")
_FLOATS = ("FP16", "FP32", "FP64")
_DATATYPES = {
    ColumnType.INTEGER: ("INT64", *_INTEGERS, *_FLOATS),
    ColumnType.FLOAT: ("FP64", *_FLOATS, *_INTEGERS),
    ColumnType.STRING: ("BYTES",),
    ColumnType.BOOLEAN: ("BOOL", *_INTEGERS, *_FLOATS),
    ColumnType.TIMESTAMP: ("BYTES",),
}


class Tensor(Protocol):
    """One input of a V2 request."""

    name: str
    shape: list[int]
    datatype: Any
    data: Any


@dataclass(frozen=True, slots=True, kw_only=True)
class _Field:
    """What is expected of one input."""

    column: Column
    datatypes: frozenset[str]
    parse: Parser


class RequestParser:
    """Reads requests of one contract; the order of the inputs does not matter.

    Inputs that the contract does not know are left out: one request goes to all revisions, and a
    candidate may need inputs that stable does not. Where one is missing, they are named, because
    one of them may be it, misspelt.
    """

    def __init__(self, contract: Contract, profile: Profile | None = None) -> None:
        """`profile` says which texts the model has learned."""
        self._names = [column.name for column in contract.input.columns]
        self._fields = {
            column.name: _Field(
                column=column,
                datatypes=frozenset(_DATATYPES[column.type]),
                parse=parser_for(column, _find_learned_texts(column, profile)),
            )
            for column in contract.input.columns
        }

    def parse(self, tensors: Sequence[Tensor]) -> pd.DataFrame:
        """The columns in the order of the contract, as a table.

        Raises:
            RejectedRequestError: With every problem that the request has.
        """
        return to_frame(self.parse_columns(tensors))

    def parse_columns(self, tensors: Sequence[Tensor]) -> dict[str, Array]:
        """The columns in the order of the contract.

        Raises:
            RejectedRequestError: With every problem that the request has.
        """
        problems: list[RequestProblem] = []
        given = {tensor.name: tensor for tensor in tensors}
        if len(given) != len(tensors) or given.keys() != self._fields.keys():
            problems += self._find_name_problems(tensors)
        values = self._collect_values(given, problems)
        problems += _find_length_problems(values)
        columns = self._parse_values(values, problems)
        if problems:
            raise RejectedRequestError(problems)
        return {name: columns[name] for name in self._names}

    def count_rows(self, tensors: Sequence[Tensor]) -> int:
        """The rows of a request that may not fit: those of its longest column, at least one."""
        given = (getattr(t.data, "root", t.data) for t in tensors if t.name in self._fields)
        return max([1, *(len(values) for values in given if isinstance(values, list))])

    def _find_name_problems(self, tensors: Sequence[Tensor]) -> list[RequestProblem]:
        """Takes time in step with the inputs; a guess costs more, and is made for few of them."""
        given = Counter(tensor.name for tensor in tensors)
        twice = [name for name, count in given.items() if count > 1]
        missing = [name for name in self._names if name not in given]
        unknown = [name for name in given if missing and name not in self._fields]
        room = max(0, MAX_PROBLEMS - len(twice) - len(missing))
        return [
            *(RequestProblem(field=name, text="is given more than once") for name in twice),
            *(RequestProblem(field=name, text="is missing") for name in missing),
            *(RequestProblem(field=name, text=self._suggest_name(name)) for name in unknown[:room]),
            *(
                RequestProblem(field=name, text="is not a field of this model")
                for name in unknown[room:]
            ),
        ]

    def _suggest_name(self, name: str) -> str:
        meant = get_close_matches(name[:MAX_VALUE_LENGTH], self._names, n=1)
        way_out = f"did you mean {meant[0]}?" if meant else f"known are {format_names(self._names)}"
        return f"is not a field of this model; {way_out}"

    def _collect_values(
        self, given: dict[str, Tensor], problems: list[RequestProblem]
    ) -> dict[str, list[Any]]:
        values = {}
        for name, field in self._fields.items():
            if name in given:
                try:
                    values[name] = _extract_values(given[name], field)
                except InvalidValueError as unfit:
                    problems.append(RequestProblem(field=name, text=str(unfit)))
        return values

    def _parse_values(
        self, values: dict[str, list[Any]], problems: list[RequestProblem]
    ) -> dict[str, Array]:
        columns = {}
        for name, column in values.items():
            try:
                columns[name] = self._fields[name].parse(column)
            except InvalidValueError as unfit:
                problems.append(RequestProblem(field=name, text=str(unfit)))
        return columns


def _find_learned_texts(column: Column, profile: Profile | None) -> Collection[str]:
    sketch = None if profile is None else profile.columns.get(column.name)
    return sketch.categories if isinstance(sketch, CategorySketch) else ()


def to_frame(columns: dict[str, Array]) -> pd.DataFrame:
    """Columns as the table that models are asked about; nothing is copied."""
    return pd.DataFrame(columns, copy=False)


def _extract_values(tensor: Tensor, field: _Field) -> list[Any]:
    """The values of a tensor, row by row."""
    datatype = str(getattr(tensor.datatype, "value", tensor.datatype))
    if datatype not in field.datatypes:
        wanted = _DATATYPES[field.column.type][0]
        raise InvalidValueError(
            f"datatype {format_value(datatype)} is not for a column of type {field.column.type}; "
            f"send {wanted}"
        )
    values = getattr(tensor.data, "root", tensor.data)
    if not isinstance(values, list):
        raise InvalidValueError(f"data is {format_value(values)}, not a list of values")
    if values and isinstance(values[0], list):
        values = _flatten(values)
    return _check_shape(values, tensor.shape)


def _flatten(values: list[Any]) -> list[Any]:
    bad = [row for row, v in enumerate(values) if not (isinstance(v, list) and len(v) == 1)]
    if bad:
        raise InvalidValueError(
            f"row {bad[0]}: {format_value(values[bad[0]])} is not one value in a list"
        )
    return [value for (value,) in values]


def _check_shape(values: list[Any], shape: list[int]) -> list[Any]:
    if len(shape) not in {1, 2} or shape[1:] not in ([], [1]):
        raise InvalidValueError(f"shape is {format_value(shape)}; send [rows] or [rows, 1]")
    if shape[0] != len(values):
        raise InvalidValueError(f"shape says {shape[0]} rows, data has {len(values)}")
    if not values:
        raise InvalidValueError("has no rows; send at least one")
    return values


def _find_length_problems(values: dict[str, list[Any]]) -> list[RequestProblem]:
    lengths = {name: len(listed) for name, listed in values.items()}
    if not lengths:
        return []
    first, rows = next(iter(lengths.items()))
    return [
        RequestProblem(field=name, text=f"has {count} rows, but {first} has {rows}")
        for name, count in lengths.items()
        if count != rows
    ]
