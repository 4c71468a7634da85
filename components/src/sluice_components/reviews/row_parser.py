"""Conversion of a reviewed row to a training row, using the current schema."""

import json
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Annotated, Any, Final

import pandas as pd
from pydantic import AfterValidator, Field, FiniteFloat, TypeAdapter, ValidationError
from sluice_ledger.label_parser import LabelParser
from sluice_ledger.monitoring import ReviewRow
from sluice_package.review_policy import HIDDEN
from sluice_package.schema import Column, ColumnType

from sluice_components.model_inputs import class_text
from sluice_components.reviewed_rows import RECORDED, REVIEWED_BY


def _to_utc(moment: datetime) -> datetime:
    return moment.astimezone(UTC).replace(tzinfo=None) if moment.tzinfo else moment


_TYPES: Final[dict[ColumnType, TypeAdapter[Any]]] = {
    ColumnType.INTEGER: TypeAdapter(Annotated[int, Field(ge=-(2**63), lt=2**63)]),
    ColumnType.FLOAT: TypeAdapter(FiniteFloat),
    ColumnType.STRING: TypeAdapter(str),
    ColumnType.BOOLEAN: TypeAdapter(bool),
    ColumnType.TIMESTAMP: TypeAdapter(Annotated[datetime, AfterValidator(_to_utc)]),
}


class UnfitRowError(Exception):
    """The row is unusable for training. The message gives the reason without any row values.

    The messages are stored identifiers: do not reword them. They are the keys of
    `ReviewReport.left_out`, which `sluice verify` compares with a model's lineage.
    """


class RowParser:
    """Parses rows that were served by an earlier model, possibly with a different schema."""

    def __init__(
        self, features: Sequence[Column], truth: "pd.Series[Any]", number: Column | None
    ) -> None:
        """Take the target values as `truth` and, for regression, their schema as `number`."""
        self._features = features
        self._target = str(truth.name)
        self._number = number
        self._classes = {} if number else {class_text(one): one for one in truth.unique()}
        are_texts = not pd.api.types.is_numeric_dtype(truth.dtype)
        self._labels = LabelParser(tuple(self._classes), are_texts=are_texts)

    def parse(self, row: ReviewRow) -> dict[str, Any]:
        """Return the values by column, omitting features that were not recorded.

        Raises:
            UnfitRowError: A value or the label is invalid.
        """
        inputs = json.loads(row.inputs)
        values = {
            one.name: _parse_value(one, inputs[one.name])
            for one in self._features
            if one.name in inputs and not (one.personal and inputs[one.name] == HIDDEN)
        }
        if row.labelled_by == RECORDED and len(values) < len(self._features):
            # So many rows without a feature would change what the model learns from it.
            lacking = next(one.name for one in self._features if one.name not in values)
            raise UnfitRowError(f"{lacking}: not recorded")
        if not values:
            raise UnfitRowError("without any of the features")
        return values | {self._target: self._parse_label(row), REVIEWED_BY: row.labelled_by}

    def _parse_label(self, row: ReviewRow) -> Any:
        text = self._labels.find_class(row.label or "")
        if text is None:
            raise UnfitRowError(
                f"label is no {'number' if self._number else 'class of the source'}"
            )
        return _check_range(self._number, float(text)) if self._number else self._classes[text]


def _parse_value(column: Column, given: Any) -> Any:
    if given is None:
        if not column.nullable:
            raise UnfitRowError(f"{column.name}: missing")
        return None
    try:
        value = _TYPES[column.type].validate_python(given)
    except ValidationError:
        raise UnfitRowError(f"{column.name}: not of type {column.type}") from None
    if column.categories is not None and value not in column.categories:
        raise UnfitRowError(f"{column.name}: not one of the categories")
    return _check_range(column, value)


def _check_range(column: Column, value: Any) -> Any:
    if column.minimum is not None and value < column.minimum:
        raise UnfitRowError(f"{column.name}: below its minimum")
    if column.maximum is not None and value > column.maximum:
        raise UnfitRowError(f"{column.name}: above its maximum")
    return value
