"""The section of the project file that turns columns into the inputs of the estimator."""

import re
from collections.abc import Container
from enum import StrEnum
from operator import not_
from typing import Annotated, Any, Final, Literal, Self

from pydantic import (
    BeforeValidator,
    Field,
    model_validator,
)
from pydantic.json_schema import WithJsonSchema
from sluice_base.errors import InvalidValueError

from sluice_components.project.field_types import (
    ColumnName,
    Section,
)


class Unseen(StrEnum):
    """How to handle a category that was not in the training data."""

    IGNORE = "ignore"
    REFUSE = "refuse"


class Scaling(StrEnum):
    """The scaling method for numeric features."""

    STANDARD = "standard"
    MINMAX = "minmax"
    ROBUST = "robust"
    NONE = "none"


def _is_standard(value: Scaling) -> bool:
    return value is Scaling.STANDARD


DEFAULT_WORDS: Final = 1000
"""Default vocabulary size of a text column."""


def _is_usual_number(value: int) -> bool:
    return value == DEFAULT_WORDS


class OwnFunction(Section):
    """A custom feature function in a module next to the project file."""

    name: str
    """Module and function: `my_features.add_ratios`."""
    source: str = ""
    """Source code of the module, read when the project file is loaded."""

    @property
    def module(self) -> str:
        """Name of the module."""
        return self.name.partition(".")[0]

    @property
    def file(self) -> str:
        """File name of the module."""
        return f"{self.module}.py"

    @property
    def function(self) -> str:
        """Name of the function."""
        return self.name.partition(".")[2]


def _parse_function(value: Any) -> Any:
    if isinstance(value, str) and re.fullmatch(r"[A-Za-z_]\w*\.[A-Za-z_]\w*", value, re.ASCII):
        return {"name": value}
    if isinstance(value, OwnFunction | dict | None):
        return value
    raise InvalidValueError(
        "must be a function in a module next to the project file, such as my_features.add_ratios",
        code="InvalidFunctionName",
    )


class Features(Section):
    """The input columns of the model."""

    # Default values are not serialized, so that older projects keep the same parameters.
    numeric: tuple[ColumnName, ...] = ()
    """Columns used as numbers: integer, float or boolean."""
    categorical: tuple[ColumnName, ...] = ()
    """Columns used as categories: string, integer or boolean."""
    dates: tuple[ColumnName, ...] = Field(default=(), exclude_if=not_)
    """Timestamps, encoded as a day count, year, month, day of the week and, if present, hour."""
    calendar: Literal["full", "cyclic", "auto"] = Field(
        default="full", exclude_if=lambda value: value == "full"
    )
    """`cyclic` encodes `dates` only as weekday, hour and, from 18 months of rows on, month.

    With `auto`, the final fit of `refit` uses the encoding that did better in past periods.
    """
    lags: tuple[ColumnName, ...] = Field(default=(), exclude_if=not_)
    """For a forecast: the `numeric` features that are earlier values of the target, or their means.

    The estimator learns the change from their weighted sum, relative to their mean size.
    Prediction intervals then grow with the prediction, and `dates` have no day count or year.
    They have a month only if the rows span over a year.
    """
    text: tuple[ColumnName, ...] = Field(default=(), exclude_if=not_)
    """Free-text columns, encoded by word frequency (TF-IDF)."""
    words: int = Field(default=DEFAULT_WORDS, ge=1, exclude_if=_is_usual_number)
    """Vocabulary size of each text column. The most frequent words are kept."""
    function: Annotated[
        OwnFunction | None, BeforeValidator(_parse_function), WithJsonSchema({"type": "string"})
    ] = None
    """A custom feature function, such as `my_features.add_ratios`.

    Its module, `my_features.py`, must be next to the project file. The function receives a table of
    all features and returns a table with additional columns.
    """
    unseen: Unseen = Unseen.IGNORE
    """Categories not seen in training: `ignore` encodes them as unknown, `refuse` is an error."""
    rare: int | None = Field(default=None, ge=2)
    """Categories with fewer training rows than this are merged into one."""
    many: int | None = Field(default=None, ge=1)
    """Columns with more categories than this use target encoding (the mean target per category)."""
    scaling: Scaling = Field(default=Scaling.STANDARD, exclude_if=_is_standard)
    """Scaling of numeric features, for estimators that need it. Tree models get unscaled values.

    One of `standard` (mean and standard deviation), `minmax` (0 to 1), `robust` (median and
    quartiles) or `none`.
    """
    select: bool = Field(default=False, exclude_if=not_)
    """Enables feature selection, which drops uninformative columns based on the training rows."""

    @model_validator(mode="after")
    def _some(self) -> Self:
        if not self.names:
            raise InvalidValueError(
                "list at least one column under `numeric`, `categorical`, `dates` or `text`",
                code="NoFeatures",
            )
        if others := [name for name in self.lags if name not in self.numeric]:
            raise InvalidValueError(
                f"`lags` has {others[0]!r}, so list it under `numeric` too", code="UnknownColumn"
            )
        if self.many is not None and self.unseen is Unseen.REFUSE:
            raise InvalidValueError(
                "`many` accepts unseen categories, which conflicts with `unseen: refuse`; remove "
                "one of them",
                code="ConflictingFields",
            )
        return self

    @property
    def by_use(self) -> dict[str, tuple[str, ...]]:
        """The feature columns, grouped by their key in `features`."""
        return {
            "numeric": self.numeric,
            "categorical": self.categorical,
            "dates": self.dates,
            "text": self.text,
        }

    @property
    def names(self) -> tuple[str, ...]:
        """All feature names in the model's input order, numeric features first."""
        return tuple(name for names in self.by_use.values() for name in names)

    def resolve_calendar(self, *, has_classes: bool) -> Literal["full", "cyclic"]:
        """Return the encoding of dates that applies until past periods favour the other one.

        With a day count, trees extend their last few days into the future. That tracks the level of
        a number, but it mostly misleads a classifier. A second date may stand for an age.
        """
        if self.calendar != "auto":
            return self.calendar
        return "cyclic" if has_classes and len(self.names) > len(self.dates) == 1 else "full"

    def without(self, dropped: Container[str]) -> Self:
        """Return a copy without the dropped features and with selection off. It may be empty."""
        left = {
            use: tuple(name for name in names if name not in dropped)
            for use, names in (self.by_use | {"lags": self.lags}).items()
        }
        return self.model_copy(update={**left, "select": False})
