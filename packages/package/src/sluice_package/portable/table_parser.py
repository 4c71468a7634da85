"""Parses values by column into validated arrays, or reports all of their problems."""

import struct
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from difflib import get_close_matches
from itertools import chain, compress, starmap
from operator import itemgetter, le
from typing import Any, TypeAlias

import numpy as np

from .column_parser import MAX_FLOAT, NUMBERS, Array, ColumnRule, InvalidValueError, parser_for
from .columns import Columns, MatrixColumns, MatrixLayout
from .fields import fill_absent, find_column, fold_name, match_names
from .problems import (
    MAX_PROBLEMS,
    MAX_VALUE_LENGTH,
    InvalidInputError,
    RequestProblem,
    format_names,
)
from .spelling import find_spelling

MAX_BLOCK_ROWS = 256
"""Up to this many rows, the overhead of a numpy call exceeds the cost of processing the values."""
_FEW_ROWS = 16
_PRESENT_NUMBERS = frozenset({int, float})
MAX_EXACT_INTEGER = 2**53 - 1
NO_ROWS = "has no rows; send at least one"
Values: TypeAlias = Mapping[str, list[Any]]


class TableParser:
    """Parses the inputs of one contract, in any order.

    Unknown inputs are ignored, because the same request goes to all revisions and a candidate may
    need inputs that the stable revision does not. If a required input is missing, unknown inputs
    are reported too, because one of them may be a misspelling of it.
    """

    def __init__(
        self,
        columns: Iterable[Mapping[str, Any]],
        learned: Mapping[str, Collection[str]] | None = None,
        spellings: Mapping[str, Any] | None = None,
    ) -> None:
        """Create a parser.

        Args:
            columns: The inputs, as in `sluice/schema.json`.
            learned: The strings seen in training, by column.
            spellings: The content of `sluice/spellings.json`, if the package has it.
        """
        rules = [ColumnRule.from_dict(column) for column in columns]
        texts = learned or {}
        written = {one.name: find_spelling(spellings, one.name) for one in rules}
        self.has_spellings = bool(spellings)
        self._parsers = {
            one.name: parser_for(one, texts.get(one.name, ()), written[one.name]) for one in rules
        }
        self._optional = {
            r.name for r in rules if r.nullable and (s := written[r.name]) and s.omitted
        }

        marked = {name for name, one in written.items() if one and one.sentinels}
        numbers = [
            one for one in rules if one.type in {"float", "integer"} and one.name not in marked
        ]
        int64 = [one.name for one in numbers if one.type == "integer" and not one.nullable]
        self._numbers = _NumberBlock(numbers)
        self._layout = MatrixLayout(list(self._parsers), [one.name for one in numbers], int64)
        self.tuple_names = (*self._layout.numbers, *self._layout.others)
        """The order of the values for `parse_tuples`."""
        self.tuple_numbers = len(numbers)
        """How many of them, at the start, must be an `int`, a `float` or None."""

    def parse(self, values: Values) -> Columns:
        """Validate the values and return the columns in contract order.

        Raises:
            InvalidInputError: The values are invalid. The error lists every problem.
        """
        if not values.keys() >= self._parsers.keys():
            values = self.complete(values)
        known = {name: values[name] for name in self._parsers if name in values}
        problems = self.find_name_problems(list(values)) if len(known) < len(self._parsers) else []
        problems += [
            RequestProblem(field=name, text=NO_ROWS, code="NoRows")
            for name in known
            if not known[name]
        ]
        return self.parse_known({name: rows for name, rows in known.items() if rows}, problems)

    def complete(self, values: Values) -> Values:
        """Add the inputs that are nested, have an untrimmed name, or may be omitted."""
        given = match_names(values, self._parsers)
        found = {name: find_column(values, key) for name, key in given.items()}
        rows = max((len(one) for one in found.values() if one), default=0)
        optional, added = self.find_optional(values), {}
        for name, one in found.items():
            if name in optional and rows:
                added[name] = fill_absent(one) if one else [None] * rows
            elif one and object not in set(map(type, one)):
                added[name] = one
        return {**values, **added}

    def find_optional(self, given: Iterable[str]) -> set[str]:
        """Return the inputs that may be omitted, unless a given name looks like a misspelling."""
        unknown = (
            {fold_name(name) for name in given if name not in self._parsers}
            if self._optional
            else ()
        )
        return {name for name in self._optional if fold_name(name) not in unknown}

    def parse_known(self, values: Values, found: Sequence[RequestProblem]) -> Columns:
        """Parse columns already in contract order. `found` explains any absent columns.

        Raises:
            InvalidInputError: `found` is not empty or the values are invalid. It lists all
                problems.
        """
        problems = [*found, *_find_length_problems(values)]
        matrix = None if problems else self._numbers.parse(values)
        columns = {}
        for name in values if matrix is None else self._layout.others:
            try:
                columns[name] = self._parsers[name](values[name])
            except InvalidValueError as error:
                problems.append(error.to_problem(name))
        if problems:
            raise InvalidInputError(problems)
        return columns if matrix is None else MatrixColumns(self._layout, matrix, columns)

    def parse_records(self, records: Sequence[Mapping[str, Any]]) -> Columns | None:
        """Return the columns of valid records, or None if `parse_known` must check them.

        This visits each record once for all of its numbers, instead of once per column.
        """
        try:
            if (matrix := self._numbers.parse_records(records)) is None:
                return None
            others = {
                name: self._parsers[name](list(map(itemgetter(name), records)))
                for name in self._layout.others
            }
        except (KeyError, InvalidValueError):
            return None
        return self._join(matrix, others)

    def parse_tuples(self, rows: Sequence[tuple[Any, ...]]) -> Columns | None:
        """Like `parse_records`, for rows in the order of `tuple_names`.

        The caller has checked the types of the numbers.
        """
        count, names = self.tuple_numbers, self._layout.others
        numbers = list(map(itemgetter(slice(count)), rows)) if names else rows
        matrix = self._numbers.parse_tuples(numbers) if count else None
        if count and matrix is None:
            return None
        try:
            others = {
                name: self._parsers[name](list(map(itemgetter(place), rows)))
                for place, name in enumerate(names, count)
            }
        except InvalidValueError:
            return None
        return others if matrix is None else self._join(matrix, others)

    def _join(self, matrix: Array, others: Columns) -> Columns:
        columns = MatrixColumns(self._layout, matrix, others)
        return columns if matrix.shape[1] <= MAX_BLOCK_ROWS else dict(columns)

    def find_name_problems(self, names: Sequence[str]) -> list[RequestProblem]:
        """Check the input names in linear time. Only a few get a costly spelling suggestion."""
        given = Counter(names)
        twice = [name for name, count in given.items() if count > 1]
        missing = [name for name in self._parsers if name not in given]
        unknown = [name for name in given if missing and name not in self._parsers]
        room = max(0, MAX_PROBLEMS - len(twice) - len(missing))
        return [
            *(
                RequestProblem(field=name, text="is given more than once", code="DuplicateField")
                for name in twice
            ),
            *(
                RequestProblem(field=name, text="is missing", code="MissingField")
                for name in missing
            ),
            *(
                RequestProblem(field=name, text=self._suggest_name(name), code="UnknownField")
                for name in unknown[:room]
            ),
            *(
                RequestProblem(field=name, text="is not a field of this model", code="UnknownField")
                for name in unknown[room:]
            ),
        ]

    def _suggest_name(self, name: str) -> str:
        known = list(self._parsers)
        meant = get_close_matches(name[:MAX_VALUE_LENGTH], known, n=1)
        advice = f"did you mean {meant[0]}?" if meant else f"its fields are {format_names(known)}"
        return f"is not a field of this model; {advice}"


class _NumberBlock:
    """Validates the numeric columns as one matrix. Column parsers handle unclear cases."""

    def __init__(self, rules: Sequence[ColumnRule]) -> None:
        self._names = [one.name for one in rules]
        self._pick = itemgetter(*self._names) if len(rules) > 1 else None
        self._pack = struct.Struct(f"{len(rules)}d").pack
        bounds = np.array([_find_bounds(one) for one in rules], dtype=np.float64).reshape(-1, 2)
        self._lowest, self._highest = bounds[:, :1].copy(), bounds[:, 1:].copy()
        self._lowest_row, self._highest_row = bounds.T.tolist()
        self._nullable = np.array([[one.nullable] for one in rules])
        self._is_whole = [one.type == "integer" for one in rules]
        self._whole = np.flatnonzero(self._is_whole)

    def parse(self, values: Values) -> Array | None:
        """Return one float64 row per numeric column, or None to defer to the column parsers."""
        if not self._names or len(values[self._names[0]]) > MAX_BLOCK_ROWS:
            return None
        flat = list(chain.from_iterable(map(values.__getitem__, self._names)))
        if not NUMBERS.issuperset(map(type, flat)):
            return None
        try:
            matrix = np.fromiter(flat, np.float64, len(flat)).reshape(len(self._names), -1)
        except OverflowError:
            return None
        return matrix if self._fits(matrix) else None

    def parse_records(self, records: Sequence[Mapping[str, Any]]) -> Array | None:
        """Like `parse`, for one mapping per row. An absent field raises KeyError."""
        if (pick := self._pick) is None:
            return None
        if len(records) == 1 and self._is_plain_row(row := pick(records[0])):
            return np.ndarray((len(row), 1), buffer=bytearray(self._pack(*row)))
        try:
            packed = bytearray().join(starmap(self._pack, map(pick, records)))
        except (struct.error, OverflowError):  # null, or not a number
            return None
        rows = np.frombuffer(packed).reshape(len(records), -1)
        doubtful: Iterable[Mapping[str, Any]] = records
        if len(records) > _FEW_ROWS:  # a boolean is packed as 0 or 1
            doubtful = compress(records, ((rows == 0) | (rows == 1)).any(axis=1).tolist())
        if not NUMBERS.issuperset(map(type, chain.from_iterable(map(pick, doubtful)))):
            return None
        matrix = np.ascontiguousarray(rows.T)
        return matrix if self._fits(matrix) else None

    def parse_tuples(self, rows: Sequence[tuple[Any, ...]]) -> Array | None:
        """Like `parse`, for one tuple of numbers or None per row."""
        try:
            values = np.frombuffer(bytearray().join(starmap(self._pack, rows)))
        except struct.error:  # null
            values = np.array(rows, np.float64)
        matrix = np.ascontiguousarray(values.reshape(len(rows), -1).T)
        return matrix if self._fits(matrix) else None

    def _is_plain_row(self, row: Sequence[Any]) -> bool:
        """Check one row without numpy, whose calls cost more than these comparisons."""
        return (
            _PRESENT_NUMBERS.issuperset(map(type, row))
            and all(map(le, self._lowest_row, row))
            and all(map(le, row, self._highest_row))
            and float not in map(type, compress(row, self._is_whole))
        )

    def _fits(self, matrix: Array) -> bool:
        within = (matrix >= self._lowest) & (matrix <= self._highest)
        is_within = np.count_nonzero(within) == within.size  # several times faster than `all`
        if not (is_within or (within | (np.isnan(matrix) & self._nullable)).all()):
            return False
        return not (self._whole.size and (matrix[self._whole] % 1 > 0).any())


def _find_bounds(rule: ColumnRule) -> tuple[float, float]:
    limit = MAX_EXACT_INTEGER if rule.type == "integer" else MAX_FLOAT
    return (
        -limit if rule.minimum is None else max(rule.minimum, -limit),
        limit if rule.maximum is None else min(rule.maximum, limit),
    )


def _find_length_problems(values: Values) -> list[RequestProblem]:
    if len(set(map(len, values.values()))) <= 1:
        return []
    first = next(iter(values))
    rows = len(values[first])
    return [
        RequestProblem(
            field=name,
            text=f"has {len(column)} row{'s' * (len(column) != 1)}, but {first} has {rows}",
            code="LengthMismatch",
        )
        for name, column in values.items()
        if len(column) != rows
    ]
