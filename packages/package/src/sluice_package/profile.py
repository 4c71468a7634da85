"""The profile of a data set and of its predictions: one mergeable sketch per column."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Self, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.errors import ProfileError
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.sketch import CategorySketch, NumberSketch, Sketch, merge_sketches

if TYPE_CHECKING:
    import pandas as pd

Values: TypeAlias = "pd.Series[Any]"


class AnswerProfile(BaseModel):
    """Mergeable sketches of one model's predictions on a set of rows."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    rows: int = Field(ge=0)
    prediction: Sketch
    """Predicted classes as canonical strings, as in the ledger, or a regression's predictions."""
    confidence: NumberSketch | None = None
    """Probabilities of the predicted classes, or None if the model provides none."""

    @classmethod
    def from_classes(
        cls, predictions: Sequence[str], confidence: NDArray[np.float64] | None = None
    ) -> Self:
        """Build the profile of a classifier's predictions.

        Shapes: confidence: (rows,) float64, one per prediction.
        """
        if confidence is not None and len(confidence) != len(predictions):
            raise ProfileError(
                f"The numbers of predictions ({len(predictions)}) and confidences"
                f" ({len(confidence)}) differ",
                hint="pass one confidence per prediction",
                code="LengthMismatch",
            )
        return cls(
            rows=len(predictions),
            prediction=CategorySketch.from_counts(Counter(predictions), missing=0),
            confidence=None if confidence is None else NumberSketch.from_values(confidence),
        )

    @classmethod
    def from_numbers(cls, predictions: NDArray[np.float64]) -> Self:
        """Build the profile of a regression model's predictions.

        Shapes: predictions: (rows,) float64.
        """
        return cls(rows=len(predictions), prediction=NumberSketch.from_values(predictions))

    def merge(self, other: "AnswerProfile") -> "AnswerProfile":
        """Return the combined profile of both sets of rows. All counts are exact.

        Raises:
            ProfileError: Only one profile has confidences, or the predictions differ in kind.
        """
        if (self.confidence is None) != (other.confidence is None):
            raise ProfileError(
                "Only one profile has confidences",
                hint="merge profiles of the same model",
                code="IncompatibleProfiles",
            )
        confidence = None
        if self.confidence is not None and other.confidence is not None:
            confidence = self.confidence.merge(other.confidence)
        return AnswerProfile(
            rows=self.rows + other.rows,
            prediction=merge_sketches("Prediction", self.prediction, other.prediction),
            confidence=confidence,
        )


class Profile(BaseModel):
    """Sketches of the columns of one data set, or of several merged."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    rows: int = Field(ge=0)
    columns: dict[str, Sketch]
    """Sketches by column name, in schema order."""
    answers: AnswerProfile | None = None
    """The packaged model's hold-out predictions, which are the baseline for prediction drift. None
    in a data-only profile and in packages that predate this field.
    """

    def merge(self, other: "Profile") -> "Profile":
        """Return the profile of both data sets together; every count is exact.

        Raises:
            ProfileError: The profiles do not have the same columns with the same kinds, or only one
                of them has `answers`.
        """
        if self.columns.keys() != other.columns.keys():
            odd = sorted(self.columns.keys() ^ other.columns.keys())
            raise ProfileError(
                f"Column {odd[0]} is in only one of the profiles",
                hint="merge profiles with the same columns",
                code="IncompatibleProfiles",
            )
        both = {
            n: merge_sketches(f"Column {n}", s, other.columns[n]) for n, s in self.columns.items()
        }
        answers = _merge_answers(self.answers, other.answers)
        return Profile(rows=self.rows + other.rows, columns=both, answers=answers)


def _merge_answers(left: AnswerProfile | None, right: AnswerProfile | None) -> AnswerProfile | None:
    if left is not None and right is not None:
        return left.merge(right)
    if left is not right:
        raise ProfileError(
            "Only one of the profiles includes predictions",
            hint="merge profiles of the same kind",
            code="IncompatibleProfiles",
        )
    return None


def profile_frame(frame: "pd.DataFrame", schema: Schema) -> Profile:
    """Profile the columns in the schema, ignoring the frame's other columns.

    Raises:
        ProfileError: A column is absent, or holds values that are not of its type.
    """
    absent = [column.name for column in schema.columns if column.name not in frame.columns]
    if absent:
        raise ProfileError(
            f"Column {absent[0]} is in the schema but missing from the data", code="MissingColumn"
        )
    sketches = {c.name: _sketch_column(frame[c.name], c) for c in schema.columns}
    return Profile(rows=len(frame), columns=sketches)


def _sketch_column(values: Values, column: Column) -> NumberSketch | CategorySketch:
    try:
        sketch = _SKETCH_BY_TYPE[column.type](values)
    except (TypeError, ValueError) as error:
        raise ProfileError(
            f"Column {column.name}: {error}; its type is {column.type}, so fix the values or the"
            " type in the schema",
            code="TypeMismatch",
        ) from error
    return _hide_values(sketch, column) if column.personal else sketch


def _hide_values(
    sketch: NumberSketch | CategorySketch, column: Column
) -> NumberSketch | CategorySketch:
    """Blur numbers, and keep only the category names that the contract lists."""
    if isinstance(sketch, NumberSketch):
        return sketch.blur()
    allowed = (
        {"true", "false"} if column.type is ColumnType.BOOLEAN else {*(column.categories or ())}
    )
    named = {name: count for name, count in sketch.categories.items() if name in allowed}
    return CategorySketch(count=sketch.count, missing=sketch.missing, categories=named)


def _sketch_numbers(values: Values) -> NumberSketch:
    import pandas as pd  # noqa: PLC0415 - compiled models are served without it

    numbers = pd.to_numeric(values)
    array: NDArray[np.float64] = numbers.to_numpy(dtype=np.float64, na_value=np.nan)
    return NumberSketch.from_values(array)


def _sketch_texts(values: Values) -> CategorySketch:
    return _sketch_categories(values, _format_value)


def _sketch_booleans(values: Values) -> CategorySketch:
    return _sketch_categories(values, _format_boolean)


def _sketch_days(values: Values) -> CategorySketch:
    import pandas as pd  # noqa: PLC0415 - compiled models are served without it

    return _sketch_categories(pd.to_datetime(values, utc=True).dt.floor("D"), _format_day)


def _sketch_categories(values: Values, text: Callable[[object], str]) -> CategorySketch:
    counts: dict[str, int] = {}
    for value, count in values.value_counts(sort=False).items():
        if count:
            counts[text(value)] = counts.get(text(value), 0) + int(count)
    return CategorySketch.from_counts(counts, missing=int(values.isna().sum()))


def _format_value(value: object) -> str:
    """Return a canonical string: `1` for 1 and 1.0, as missing values turn integers into floats."""
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return str(value)


def _format_day(value: Any) -> str:
    import pandas as pd  # noqa: PLC0415 - compiled models are served without it

    return str(pd.Timestamp(value).date())


def _format_boolean(value: object) -> str:
    if value not in {0, 1}:
        raise ValueError(f"{value!r} is neither true nor false")
    return "true" if value else "false"


_SKETCH_BY_TYPE: Mapping[ColumnType, Callable[[Values], NumberSketch | CategorySketch]] = {
    ColumnType.INTEGER: _sketch_numbers,
    ColumnType.FLOAT: _sketch_numbers,
    ColumnType.STRING: _sketch_texts,
    ColumnType.BOOLEAN: _sketch_booleans,
    ColumnType.TIMESTAMP: _sketch_days,
}
