"""Convert the contract to a pandera schema, and pandera's failures to rule violations."""

import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_package.schema import Column, ColumnType, Schema

from sluice_components.dataset import find_dtype

# pandera imports `pyspark.pandas` if Spark's client is installed. That is slow, warns and patches
# pandas, so the module is made unavailable while pandera loads.
_spark_pandas: object = sys.modules.setdefault("pyspark.pandas", None)  # type: ignore[arg-type]
import pandera.pandas as pandera  # noqa: E402
from pandera.errors import SchemaErrorReason, SchemaErrors  # noqa: E402

if _spark_pandas is None:
    del sys.modules["pyspark.pandas"]

# Stored identifier: do not reword. `sluice verify` compares it with a model's lineage.
MISSING = "missing"
"""The rule that an empty cell violates."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RuleViolation:
    """One rule of one column, and the rows that break it."""

    column: str
    rule: str
    """What is wrong with the cells, such as `missing` or `above 200`."""
    rows: NDArray[np.int64]
    """Positions of the rows."""
    cells: NDArray[np.object_]
    """The cells as text; None for missing ones."""

    @property
    def name(self) -> str:
        """The column and rule, under which reports count the violation."""
        # Stored identifier: do not reword. `sluice verify` compares it with a model's lineage.
        return f"{self.column}: {self.rule}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ValidationErrors:
    """All validation errors of a table."""

    violations: tuple[RuleViolation, ...]
    """The rules that individual rows violate."""
    column_errors: tuple[str, ...]
    """One message for each column that is missing or has the wrong type."""


def validate_table(frame: pd.DataFrame, schema: Schema) -> ValidationErrors:
    """Validate every cell. The frame's index must number its rows from 0."""
    try:
        build_pandera_schema(schema).validate(frame, lazy=True)
    except SchemaErrors as error:
        return ValidationErrors(
            violations=tuple(_find_violations(error.failure_cases, frame)),
            column_errors=tuple(_find_column_errors(error)),
        )
    return ValidationErrors(violations=(), column_errors=())


def build_pandera_schema(schema: Schema) -> pandera.DataFrameSchema:
    """Build the contract's pandera schema. Only nullable columns may have missing values."""
    return pandera.DataFrameSchema(
        {
            column.name: pandera.Column(
                find_dtype(column, nullable=True), list(_checks(column)), nullable=column.nullable
            )
            for column in schema.columns
        }
    )


def cast_to_schema(frame: pd.DataFrame, schema: Schema) -> pd.DataFrame:
    """Cast each column of a compatible type to the contract's nullable dtype.

    Other columns are left unchanged, so that `validate_table` reports them.
    """
    types = {
        column.name: find_dtype(column, nullable=True)
        for column in schema.columns
        if column.name in frame and _KINDS[column.type](frame[column.name].dtype)
    }
    return frame.astype(types)


_KINDS: Mapping[ColumnType, Callable[[Any], bool]] = {
    ColumnType.INTEGER: pd.api.types.is_integer_dtype,
    ColumnType.FLOAT: pd.api.types.is_float_dtype,
    ColumnType.STRING: pd.api.types.is_string_dtype,
    ColumnType.BOOLEAN: pd.api.types.is_bool_dtype,
    ColumnType.TIMESTAMP: pd.api.types.is_datetime64_dtype,
}


def _checks(column: Column) -> Iterator[pandera.Check]:
    # Stored identifiers: do not reword. `sluice verify` compares them with a model's lineage.
    if column.minimum is not None:
        yield pandera.Check.ge(column.minimum, error=f"below {column.minimum:.15g}")
    if column.maximum is not None:
        yield pandera.Check.le(column.maximum, error=f"above {column.maximum:.15g}")
    if column.categories is not None:
        yield pandera.Check.isin(column.categories, error="not one of the categories")


def _find_violations(cases: pd.DataFrame, frame: pd.DataFrame) -> Iterator[RuleViolation]:
    single = cases[cases["index"].notna()]
    for (column, check), group in single.groupby(["column", "check"], sort=False):
        missing = check == "not_nullable"
        rows = group["index"].to_numpy(dtype=np.int64)
        # The type of pandera's `failure_case` depends on the failures in other columns.
        cells = frame[str(column)].iloc[rows].astype(str).to_numpy(dtype=object)
        yield RuleViolation(
            column=str(column),
            rule=MISSING if missing else str(check),
            rows=rows,
            cells=np.full(len(group), None, dtype=object) if missing else cells,
        )


def _find_column_errors(errors: SchemaErrors) -> Iterator[str]:
    for error in errors.schema_errors:
        if error.reason_code is SchemaErrorReason.COLUMN_NOT_IN_DATAFRAME:
            yield f"the column {error.failure_cases!r} is not in the table"
        elif error.reason_code is SchemaErrorReason.WRONG_DATATYPE:
            yield f"the column {error.schema.name!r}: {error}"
