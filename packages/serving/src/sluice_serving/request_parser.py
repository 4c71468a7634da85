"""Converts the tensors or rows of a request to a table, or reports all of its problems."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

from sluice_package.contract import Contract
from sluice_package.learned_texts import find_learned_texts
from sluice_package.portable.columns import Columns
from sluice_package.portable.fields import clean_name, match_names
from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.table_parser import NO_ROWS, TableParser
from sluice_package.profile import Profile
from sluice_package.schema import ColumnType

from sluice_serving.column_parser import InvalidValueError
from sluice_serving.errors import RejectedRequestError, RequestProblem
from sluice_serving.flat_records import FlatRecordReader
from sluice_serving.json_rows import JsonRows
from sluice_serving.limits import check_values
from sluice_serving.tensors import PlainTensor, PlainTensors
from sluice_serving.text import format_value

if TYPE_CHECKING:
    import pandas as pd

_INTEGERS = ("INT8", "INT16", "INT32", "INT64", "UINT8", "UINT16", "UINT32", "UINT64")
_FLOATS = ("FP16", "FP32", "FP64")
_DATATYPES = {
    ColumnType.INTEGER: ("INT64", *_INTEGERS, *_FLOATS),
    ColumnType.FLOAT: ("FP64", *_FLOATS, *_INTEGERS),
    ColumnType.STRING: ("BYTES",),
    ColumnType.BOOLEAN: ("BOOL", *_INTEGERS, *_FLOATS),
    ColumnType.TIMESTAMP: ("BYTES",),
}


_ANY_DATATYPE = ("BYTES", "BOOL", *_INTEGERS, *_FLOATS)


class Tensor(Protocol):
    """One input of a V2 request."""

    name: str
    shape: list[int]
    datatype: Any
    data: Any


Tensors: TypeAlias = Sequence[Tensor] | PlainTensors
Inputs: TypeAlias = Tensors | JsonRows


class RequestParser:
    """Parses requests for one contract. `TableParser` validates the values."""

    def __init__(
        self,
        contract: Contract,
        profile: Profile | None = None,
        spellings: Mapping[str, Any] | None = None,
    ) -> None:
        """Create a parser. The profile and spellings describe the values seen in training."""
        columns = contract.input.columns
        learned = {} if profile is None else find_learned_texts(contract, profile)
        self._table = TableParser([column.model_dump() for column in columns], learned, spellings)
        self.flat_records = FlatRecordReader(self._table)
        self.spellings = spellings
        self._types = {column.name: column.type for column in columns}
        self._datatypes = {
            column.name: _ANY_DATATYPE if spellings else _DATATYPES[column.type]
            for column in columns
        }
        self._names, self._cleaned = list(self._types), set(map(clean_name, self._types))
        self._fitting = {(name, one) for name, some in self._datatypes.items() for one in some}

    def parse(self, tensors: Tensors) -> "pd.DataFrame":
        """Return the inputs as a data frame, in contract order.

        Raises:
            RejectedRequestError: The request is invalid. The error lists every problem.
        """
        return to_frame(self.parse_columns(tensors))

    def parse_columns(self, tensors: Inputs) -> Columns:
        """Return the input columns in contract order.

        Raises:
            RejectedRequestError: The request is invalid. The error lists every problem.
        """
        problems: list[RequestProblem] = []
        try:
            if isinstance(tensors, JsonRows):
                return tensors.parse(self._table, self._names)
            values = self._take_plain_values(tensors) or self._collect_values(tensors, problems)
            return self._table.parse_known(values, problems)
        except InvalidInputError as error:
            raise RejectedRequestError(list(error.problems)) from None

    def count_rows(self, tensors: Inputs) -> int:
        """Return the longest column's length, at least 1. The request may be invalid."""
        if isinstance(tensors, PlainTensors) and tensors.rows and tensors.names[0] in self._types:
            return tensors.rows
        if isinstance(tensors, JsonRows):
            return tensors.count_rows(self._names)
        rows = 1
        for tensor in tensors:
            values = getattr(tensor.data, "root", tensor.data)
            if (
                type(values) is list
                and len(values) > rows
                and clean_name(tensor.name) in self._cleaned
            ):
                rows = len(values)
        return rows

    def _take_plain_values(self, tensors: Tensors) -> dict[str, list[Any]] | None:
        """Return the values if the tensors match the contract exactly, otherwise None."""
        if not (isinstance(tensors, PlainTensors) and tensors.rows):
            return None
        if not self._fitting.issuperset(zip(tensors.names, tensors.datatypes, strict=False)):
            return None
        given = dict(zip(tensors.names, tensors.data, strict=False))
        if tensors.names == self._names:
            return given
        is_whole = len(given) == len(tensors) == len(self._names)
        return {name: given[name] for name in self._names} if is_whole else None

    def _collect_values(
        self, tensors: Tensors, problems: list[RequestProblem]
    ) -> dict[str, list[Any]]:
        given: dict[str, Tensor] = {tensor.name: tensor for tensor in tensors}
        if len(given) != len(tensors) or not given.keys() >= self._types.keys():
            meant = {sent: name for name, sent in match_names(given, self._names).items()}
            names = [meant.get(tensor.name, tensor.name) for tensor in tensors]
            given = dict(zip(names, tensors, strict=True))
            omitted = self._table.find_optional(given) - given.keys() if given else set()
            problems += self._table.find_name_problems([*names, *omitted])
            rows = self.count_rows(tensors)
            check_values(rows * len(omitted))
            given |= {name: PlainTensor(name, [rows], "BYTES", [None] * rows) for name in omitted}
        values = {}
        for name, datatypes in self._datatypes.items():
            if (tensor := given.get(name)) is None:
                continue
            data = tensor.data
            is_flat = type(data) is list and data and type(data[0]) is not list
            fits = is_flat and (tensor.shape == [len(data)] or tensor.shape == [len(data), 1])
            if fits and tensor.datatype in datatypes:
                values[name] = data
                continue
            try:
                values[name] = _extract_values(tensor, self._types[name], datatypes)
            except InvalidValueError as error:
                problems.append(error.to_problem(name))
        return values


def to_frame(columns: Columns) -> "pd.DataFrame":
    """Wrap the columns in a data frame without copying them."""
    import pandas as pd  # noqa: PLC0415 - compiled models are served without it

    return pd.DataFrame(dict(columns), copy=False)


def read_extra_input(tensors: Inputs, name: str) -> Sequence[Any]:
    """Return the values of an input that the model does not use; none if it is malformed."""
    if isinstance(tensors, JsonRows):
        return tensors.read_column(name)
    name = match_names([tensor.name for tensor in tensors], [name])[name]
    data = next((tensor.data for tensor in tensors if tensor.name == name), None)
    values = getattr(data, "root", data)
    if not isinstance(values, list):
        return ()
    if values and isinstance(values[0], list):
        return [row[0] for row in values if isinstance(row, list) and len(row) == 1]
    return values


def _extract_values(tensor: Tensor, kind: ColumnType, allowed: Sequence[str]) -> list[Any]:
    """Validate a tensor's datatype and shape, and return one value per row."""
    datatype = str(getattr(tensor.datatype, "value", tensor.datatype))
    if datatype not in allowed:
        wanted = _DATATYPES[kind][0]
        raise InvalidValueError(
            f"datatype {format_value(datatype)} does not match the column type {kind}; send"
            f" {wanted}",
            code="InvalidDatatype",
        )
    values = getattr(tensor.data, "root", tensor.data)
    if not isinstance(values, list):
        raise InvalidValueError(
            f"data is {format_value(values)}, not a list of values", code="NotAList"
        )
    if values and isinstance(values[0], list):
        values = _flatten(values)
    return _check_shape(values, tensor.shape)


def _flatten(values: list[Any]) -> list[Any]:
    bad = [row for row, v in enumerate(values) if not (isinstance(v, list) and len(v) == 1)]
    if bad:
        raise InvalidValueError(
            f"row {bad[0]}: {format_value(values[bad[0]])} is not a list with exactly one value",
            code="InvalidShape",
        )
    return [value for (value,) in values]


def _check_shape(values: list[Any], shape: list[int]) -> list[Any]:
    if len(shape) not in {1, 2} or shape[1:] not in ([], [1]):
        raise InvalidValueError(
            f"shape is {format_value(shape)}; send [rows] or [rows, 1]", code="InvalidShape"
        )
    if shape[0] != len(values):
        raise InvalidValueError(
            f"shape specifies {shape[0]} row{'s' * (shape[0] != 1)}, but data has {len(values)}",
            code="ShapeMismatch",
        )
    if not values:
        raise InvalidValueError(NO_ROWS, code="NoRows")
    return values
