"""The sections of the project file that choose and tune the estimator."""

import json
import re
from enum import StrEnum
from operator import not_
from typing import Annotated, Any, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    SerializationInfo,
    ValidationError,
    field_serializer,
    field_validator,
    model_validator,
)
from pydantic_core import InitErrorDetails
from sluice_base.errors import InvalidValueError

from sluice_components.project.field_types import (
    AS_PARAMETER,
    ColumnName,
    Section,
)
from sluice_components.project.metrics import AnyMetric
from sluice_components.project.own_code import OwnCode


def _require_class_name(value: str) -> str:
    if re.fullmatch(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)+", value):
        return value
    raise InvalidValueError(
        "must be the full name of a class, such as sklearn.linear_model.LogisticRegression or"
        " xgboost.XGBClassifier",
        code="InvalidClassName",
    )


def _parse_json(value: Any) -> Any:
    return json.loads(value) if isinstance(value, str) else value


def _is_none(value: object) -> bool:
    return value is None


class Estimator(Section):
    """A classifier or regressor with the scikit-learn interface, or your own training function."""

    class_: Annotated[str, AfterValidator(_require_class_name)] = Field(
        default="", alias="class", exclude_if=not_
    )
    """Fully qualified name of a class from any installed library.

    For example, `sklearn.linear_model.LogisticRegression` or `lightgbm.LGBMRegressor`.
    """
    function: OwnCode | None = Field(default=None, exclude_if=_is_none)
    """A training function instead of `class`, such as `training.fit`. It does all preprocessing.

    It takes the training rows, or `X` and `y`, and returns a model. Without such parameters, it
    returns a scikit-learn object, which Sluice fits.
    """
    parameters: Annotated[dict[str, Any], BeforeValidator(_parse_json)] = Field(
        default_factory=dict
    )
    """Arguments of the constructor or the function. Omitted arguments keep their defaults."""
    sample_weight: ColumnName | None = Field(default=None, exclude_if=_is_none)
    """With `function`: the column with the weight of each training row."""
    groups: ColumnName | None = Field(default=None, exclude_if=_is_none)
    """With `function`: the column with the groups for a splitter such as `GroupKFold`."""
    dtypes: dict[ColumnName, str | tuple[Any, ...]] = Field(default_factory=dict, exclude_if=not_)
    """With `function`: the pandas type of a feature, such as `category` or `float32`.

    A list stands for ordered categories, and `str[No/Yes]` for the words of a Boolean column.
    """

    @property
    def name(self) -> str:
        """The full name of the class or the function."""
        return self.function.function if self.function else self.class_

    @model_validator(mode="after")
    def _has_one_kind(self) -> Self:
        if not (self.class_ or self.function):
            missing = InitErrorDetails(type="missing", loc=("class",), input={})
            raise ValidationError.from_exception_data("Estimator", [missing])
        if self.class_ and self.function:
            raise InvalidValueError("set only `class` or `function`", code="ConflictingFields")
        if self.class_ and (self.sample_weight or self.groups or self.dtypes):
            raise InvalidValueError(
                "`sample_weight`, `groups` and `dtypes` require `function`",
                code="ConflictingFields",
            )
        return self

    @field_serializer("parameters")
    def _keep_numbers(self, value: dict[str, Any], info: SerializationInfo) -> dict[str, Any] | str:
        # Kubeflow passes every number in a structure as a float, but scikit-learn treats
        # `max_features: 1` and `max_features: 1.0` differently.
        return json.dumps(value) if info.context == AS_PARAMETER else value


class SearchMethod(StrEnum):
    """How the next trial of a search is chosen."""

    GRID = "grid"
    RANDOM = "random"
    BAYESIAN = "bayesian"


def is_range(value: Any) -> bool:
    """Return whether a search parameter is a numeric range."""
    return isinstance(value, dict) and {"low", "high"} <= value.keys() <= {"low", "high", "log"}


def _check_choice(value: Any) -> None:
    if isinstance(value, list) and not value:
        raise InvalidValueError(
            "the list of choices is empty; add at least one value", code="EmptyValue"
        )
    if not isinstance(value, dict):
        return
    numbers: list[Any] = [value.get(end) for end in ("low", "high")]
    if not is_range(value) or not all(type(number) in {int, float} for number in numbers):
        raise InvalidValueError(
            "invalid range; use a range such as {low: 0.01, high: 10, log: true}",
            code="InvalidSearchRange",
        )
    if not numbers[0] < numbers[1]:
        raise InvalidValueError("`low` must be less than `high`", code="InvalidRange")
    if value.get("log") and numbers[0] <= 0:
        raise InvalidValueError("with `log`, `low` must be above 0", code="InvalidLogRange")


class Candidate(Estimator):
    """An estimator and its search space."""

    parameters: Annotated[dict[str, Any], BeforeValidator(_parse_json)] = Field(
        default_factory=dict
    )
    """Constructor arguments, each a fixed value, a list of choices or a range.

    A range looks like `{low: 0.01, high: 10, log: true}`.
    """

    @field_validator("parameters")
    @classmethod
    def _has_choices(cls, value: dict[str, Any]) -> dict[str, Any]:
        for name, choice in value.items():
            try:
                _check_choice(choice)
            except InvalidValueError as error:
                raise InvalidValueError(f"{name}: {error}", code=error.code) from error
        return value


class Tune(Section):
    """Hyperparameter search with cross-validation on the training rows."""

    method: SearchMethod = SearchMethod.BAYESIAN
    """`bayesian` learns from earlier trials, `random` samples, `grid` tries all combinations."""
    estimators: tuple[Candidate, ...] = Field(default=(), min_length=1, exclude_if=not_)
    """Estimators to try in addition to `estimator`.

    Defaults to gradient boosting and a linear model, each with ranges for its main parameters.
    """
    metric: AnyMetric | None = None
    """Metric to optimize. Defaults to `roc_auc`, or `r2` for regression."""
    trials: int = Field(default=50, ge=1, le=1000)
    """Maximum number of trials."""
    minutes: float | None = Field(default=None, gt=0)
    """Time limit after which no new fold starts. If omitted, only `trials` limits the search."""
    folds: int = Field(default=5, ge=2, le=20)
    """Number of cross-validation folds.

    Each fold is predicted by a model trained on the other folds or, with a temporal split, on the
    earlier ones.
    """
