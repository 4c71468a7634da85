"""The contract for columns: one type for `sluice.yaml`, for validation and for serving."""

from enum import StrEnum
from typing import Self

from pydantic import BaseModel, ConfigDict, Field, model_validator

from sluice_package.errors import ContractError


class ColumnType(StrEnum):
    """The data type of a column."""

    INTEGER = "integer"
    FLOAT = "float"
    STRING = "string"
    BOOLEAN = "boolean"
    TIMESTAMP = "timestamp"


def _is_false(value: bool) -> bool:
    return not value


class Column(BaseModel):
    """The contract for one column."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    name: str = Field(min_length=1)
    type: ColumnType
    nullable: bool = False
    """Whether individual values may be missing."""
    max_missing: float = Field(default=1.0, ge=0, le=1)
    """Maximum share of missing values, 0 to 1. A data set that exceeds it is rejected."""
    minimum: float | None = None
    maximum: float | None = None
    categories: tuple[str, ...] | None = None
    """The allowed values. If omitted, any value is allowed."""
    personal: bool = Field(default=False, exclude_if=_is_false)
    """Whether the values are personal data (PII). Reports, messages and packages hide them."""

    @model_validator(mode="after")
    def _bounds_are_in_order(self) -> Self:
        if self.minimum is not None and self.maximum is not None and self.minimum > self.maximum:
            raise ContractError(
                f"column {self.name!r}: minimum {self.minimum} is above maximum {self.maximum}",
                hint="swap them",
                code="InvalidRange",
            )
        return self


class Schema(BaseModel):
    """An ordered list of columns with unique names."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    columns: tuple[Column, ...] = Field(min_length=1)

    @model_validator(mode="after")
    def _names_are_unique(self) -> Self:
        names = [column.name for column in self.columns]
        twice = [name for name in names if names.count(name) > 1]
        if twice:
            raise ContractError(
                f"column {twice[0]!r} is listed more than once",
                hint="remove the duplicate",
                code="DuplicateColumn",
            )
        return self
