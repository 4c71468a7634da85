"""The sections of the project file that state what the model predicts, and its objective."""

import math
from collections.abc import Iterable
from enum import StrEnum
from operator import not_
from typing import Annotated, Any, Final, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    ValidationError,
    ValidatorFunctionWrapHandler,
    WrapValidator,
    model_validator,
)
from pydantic.json_schema import WithJsonSchema
from sluice_base.errors import InvalidValueError
from sluice_core.errors import SpecError
from sluice_package.objective import (
    Goal,
)
from sluice_package.schema import Column, ColumnType

from sluice_components.project.field_types import (
    ColumnName,
    Section,
)


class Task(StrEnum):
    """The type of prediction task."""

    CLASSIFICATION = "classification"
    REGRESSION = "regression"


DEFAULT_COVERAGE: Final = 0.9
"""Default coverage of prediction intervals."""


def _default_name(values: dict[str, Any]) -> str:
    column = values.get("column", "target")
    return str(column) if values.get("above") is None else f"{column}_above"


def _parse_class(value: Any) -> Any:
    """Return the canonical text of a class that YAML read as an integer or a boolean."""
    return str(int(value)) if isinstance(value, int) else value


AUTO: Final = "auto"
"""The value of `target.threshold` with which training chooses the threshold."""


def _parse_threshold(value: Any, parse: ValidatorFunctionWrapHandler) -> Any:
    try:
        return parse(value)
    except ValidationError:
        raise InvalidValueError(
            "must be a number above 0 and below 1, or `auto`", code="OutOfRange"
        ) from None


class Target(Section):
    """What the model predicts: the value of a column, or whether it is above a limit."""

    column: ColumnName
    """The schema column that contains the ground truth."""
    above: float | None = None
    """Makes the target binary: 1 if the column is above this number, otherwise 0."""
    task: Task | None = None
    """`regression` predicts a number and `classification` predicts a class.

    Defaults to regression for a float column without `above`, and to classification otherwise.
    """
    interval: float | None = Field(default=None, ge=0, lt=1)
    """Coverage of prediction intervals (regression only). Defaults to 0.9, and 0 disables them."""
    floor: float | None = None
    """The lowest prediction (regression only). Defaults to the column's `minimum`.

    Unlike that limit, it quarantines no row.
    """
    positive: Annotated[
        str | None,
        BeforeValidator(_parse_class),
        WithJsonSchema({"type": ["string", "integer", "boolean"]}),
    ] = None
    """The positive class for `threshold`, precision, recall and fairness rates (two classes only).

    Defaults to the second class in sorted order, such as 1 or `yes`.
    """
    threshold: Annotated[
        Annotated[float, Field(gt=0, lt=1)] | Literal["auto"] | None,
        WrapValidator(_parse_threshold),
    ] = None
    """Predict the positive class if its probability is at least this value. The default is to
    predict the more likely class.

    `auto` chooses it by cross-validation: to minimize `objective.costs` if they are set, and
    otherwise to predict the positive class as often as it occurs.
    """
    name: ColumnName = Field(default_factory=_default_name)
    """Name of the target. Defaults to the column name, plus `_above` if `above` is set."""

    @model_validator(mode="after")
    def _one_task(self) -> Self:
        if self.above is not None and self.task is Task.REGRESSION:
            raise InvalidValueError(
                "`above` makes the target binary, which conflicts with `task: regression`; remove "
                "one of them",
                code="ConflictingFields",
            )
        return self


def _require_cost(value: float) -> float:
    if not 0 < value < math.inf:
        raise InvalidValueError(
            f"a cost must be a finite number above 0, but it is {value:g}; only the ratio matters, "
            "so use a small number for a cheap error",
            code="OutOfRange",
        )
    return value


def _require_loss(value: object) -> object:
    from sluice_core.loss import RowLoss  # noqa: PLC0415 - NumPy is slow to import

    if callable(value):
        raise InvalidValueError(
            "the loss must be text, because rollouts run no Python function; write it as an"
            " expression such as `abs(prediction - label) > 0.1 * label`",
            code="InvalidLoss",
        )
    try:
        if isinstance(value, str):
            RowLoss(value).check()
    except SpecError as error:
        raise InvalidValueError(str(error), code="InvalidLoss") from None
    return value


class ErrorCosts(Section):
    """The costs of a binary classifier's errors, in any one unit."""

    false_positive: Annotated[float, AfterValidator(_require_cost)]
    """Cost of a false alarm. It must be above 0."""
    false_negative: Annotated[float, AfterValidator(_require_cost)]
    """Cost of missing a row of the positive class. It must be above 0."""


class StatedObjective(Section):
    """What the model is for. Training, rollouts and monitoring choose their measures from it."""

    goal: Goal
    """`detect` a rare class, `classify`, `score` with a probability, or estimate an `amount`."""
    costs: ErrorCosts | None = None
    """The costs of errors (two classes only). `target.threshold: auto` minimizes them."""
    quantile: float | None = Field(default=None, gt=0, lt=1, exclude_if=not_)
    """For `amount`: the quantile that is forecast, such as 0.9. Defaults to the estimator's."""
    capacity: float | None = Field(default=None, gt=0, lt=1, exclude_if=not_)
    """For `detect` and `score`: the share of top-scoring rows that you act on, such as 0.01."""
    weight: ColumnName | None = Field(default=None, exclude_if=not_)
    """A numeric column by which comparisons weight each row. It does not affect the fit."""
    loss: Annotated[str | None, BeforeValidator(_require_loss)] = Field(
        default=None, exclude_if=not_
    )
    """Your own loss of one row, such as `abs(prediction - label) > 0.1 * label`. Its mean is the
    metric `custom_loss`, which decides tuning, comparisons and rollouts."""
    inferred: bool = Field(default=False, exclude_if=not_)
    """Whether `sluice.train` chose the goal, so that it does not count as your declaration."""

    @model_validator(mode="after")
    def _fit_goal(self) -> Self:
        if self.quantile and self.goal is not Goal.AMOUNT:
            raise InvalidValueError(
                "`quantile` requires the goal `amount`", code="ConflictingFields"
            )
        if self.loss and (self.costs or self.quantile or self.capacity):
            raise InvalidValueError(
                "`loss` replaces `costs`, `quantile` and `capacity`; remove one of them",
                code="ConflictingFields",
            )
        if self.capacity and (self.costs or self.goal not in {Goal.DETECT, Goal.SCORE}):
            raise InvalidValueError(
                "`capacity` requires the goal `detect` or `score`, without `costs`",
                code="ConflictingFields",
            )
        return self


def find_task(target: Target, columns: Iterable[Column]) -> Task:
    """Return the configured task, or infer it from the target column."""
    if target.task is not None:
        return target.task
    is_float = any(c.name == target.column and c.type is ColumnType.FLOAT for c in columns)
    return Task.REGRESSION if is_float and target.above is None else Task.CLASSIFICATION
