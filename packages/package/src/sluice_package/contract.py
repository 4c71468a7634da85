"""The inputs and output of a packaged model: `sluice/schema.json`."""

from operator import not_
from typing import Any, Self

from pydantic import BaseModel, ConfigDict, Field, FiniteFloat, model_validator

from sluice_package.errors import ContractError
from sluice_package.portable.columns import Array
from sluice_package.portable.output_rule import OutputRule, scale_margin
from sluice_package.schema import Column, ColumnType, Schema


def _is_absent(value: Any) -> bool:
    return value is None


class PredictionInterval(BaseModel):
    """The range around a prediction that contains the true value with the stated coverage."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    coverage: float = Field(gt=0, lt=1)
    """Share of true values that fall within their interval."""
    margin: float = Field(ge=0, allow_inf_nan=False)
    """Distance from the prediction to each bound, in the unit of the target."""
    rows: int = Field(ge=1)
    """Number of rows used to calibrate the margin, with a model that was not trained on them."""
    power: float = Field(default=0.0, ge=0, le=1, exclude_if=not_)
    """The margin is multiplied by this power of the prediction's size."""
    least: float = Field(default=0.0, ge=0, allow_inf_nan=False, exclude_if=not_)
    """A smaller prediction counts as having this size."""

    def find_margins(self, predictions: Array) -> Array:
        """Return the distance from each prediction to its bounds."""
        return scale_margin(predictions, self.margin, self.power, self.least)


class Contract(BaseModel):
    """The input columns of a model in order, and the meaning of its output."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    input: Schema
    """The feature columns, in the order in which the model was fitted."""
    target: str = Field(min_length=1)
    """Name of the predicted column. It also names the output in the profile."""
    classes: tuple[str, ...] = ()
    """The classes as canonical strings, in the model's order. Empty for a regression."""
    interval: PredictionInterval | None = Field(default=None, exclude_if=_is_absent)
    """A regression's prediction interval. Omitted if absent, to match the older file format."""
    minimum: FiniteFloat | None = Field(default=None, exclude_if=_is_absent)
    """Lower limit of a regression's predictions and intervals."""
    maximum: FiniteFloat | None = Field(default=None, exclude_if=_is_absent)
    """Upper limit of a regression's predictions and intervals."""
    positive: str | None = Field(default=None, exclude_if=_is_absent)
    """The positive class of a binary classifier. The default is the second class."""
    threshold: float | None = Field(default=None, gt=0, lt=1, exclude_if=_is_absent)
    """The positive class is predicted if its probability is at least this value."""
    example: dict[str, Any] | None = Field(default=None, exclude_if=_is_absent)
    """Input values for the first example request, if the model fails on generated ones."""

    @model_validator(mode="after")
    def _target_is_no_input(self) -> Self:
        if any(column.name == self.target for column in self.input.columns):
            raise ContractError(
                f"target {self.target!r} is also an input column, which leaks it to the model",
                hint="remove it from the inputs",
                code="TargetAmongInputs",
            )
        return self

    @model_validator(mode="after")
    def _interval_is_around_a_number(self) -> Self:
        if self.classes and self.interval is not None:
            raise ContractError(
                "a classifier cannot have a prediction interval",
                hint="remove `interval` or `classes`",
                code="IntervalWithClasses",
            )
        return self

    @model_validator(mode="after")
    def _rule_fits_the_task(self) -> Self:
        limits = [limit for limit in (self.minimum, self.maximum) if limit is not None]
        if (limits and self.classes) or limits != sorted(limits):
            raise ContractError(
                "`minimum` and `maximum` require a regression and must be in ascending order",
                code="InvalidRange",
            )
        is_binary = len(self.classes) == 2  # noqa: PLR2004 - binary means two classes
        is_stated = self.positive is not None or self.threshold is not None
        if is_stated and not (is_binary and self.positive in {None, *self.classes}):
            raise ContractError(
                "`positive` and `threshold` require two classes, one of which is `positive`",
                code="InvalidPositiveClass",
            )
        return self

    @property
    def rule(self) -> OutputRule:
        """The limits, positive class and threshold."""
        return OutputRule.from_contract(dict(self))

    @property
    def output(self) -> Column:
        """The output as a column: one of the classes, or a number."""
        if self.classes:
            return Column(name=self.target, type=ColumnType.STRING, categories=self.classes)
        return Column(name=self.target, type=ColumnType.FLOAT)

    @property
    def profiled(self) -> Schema:
        """The columns that the profile of a package covers: every input, then the output."""
        return Schema(columns=(*self.input.columns, self.output))
