"""The sections of the project file that decide whether a model is good enough."""

from datetime import timedelta
from enum import StrEnum
from functools import partial
from operator import not_
from typing import Annotated, Any, Final, Self

from pydantic import (
    Field,
    SerializerFunctionWrapHandler,
    WrapValidator,
    field_validator,
    model_serializer,
    model_validator,
)
from sluice_base.errors import InvalidValueError
from sluice_core.text import format_count

from sluice_components.project.field_types import (
    ColumnName,
    Duration,
    Section,
)
from sluice_components.project.metrics import (
    AnyMetric,
    Metric,
    RegressionMetric,
    ServingMetric,
    parse_metric,
)
from sluice_components.project.own_code import OwnCode


class Acceptance(Section):
    """A limit on one metric. A model that violates it is not registered."""

    metric: Annotated[
        Metric | RegressionMetric | ServingMetric,
        WrapValidator(partial(parse_metric, others=ServingMetric)),
    ]
    """The metric to check."""
    minimum: float | None = None
    """Smallest value that passes."""
    maximum: float | None = None
    """Largest value that passes."""

    @model_validator(mode="after")
    def _some_limit(self) -> Self:
        if self.minimum is None and self.maximum is None:
            raise InvalidValueError("set `minimum`, `maximum` or both", code="MissingLimit")
        return self


MAX_TEST_REQUESTS: Final = 200_000
MAX_TEST_ROWS: Final = 10_000_000
"""Bounds memory use, because a serving test keeps all responses until the load ends."""


class ServingTest(Section):
    """A load test that sends hold-out rows to one model server before the package is registered."""

    requests_per_second: float = Field(default=20, gt=0, le=1000)
    """Request rate. Requests are sent without waiting for earlier responses."""
    rows_per_request: int = Field(default=1, ge=1, le=10_000)
    """Rows in each request."""
    duration: Duration = Field(default="10s", validate_default=True)
    """How long requests are sent."""
    timeout: Duration = Field(default="10s", validate_default=True)
    """A request with no response within this time counts as an error."""

    @property
    def requests(self) -> int:
        """The total number of requests."""
        return max(1, round(self.requests_per_second * self.duration.total_seconds()))

    def describe(self) -> str:
        """Return a human-readable description of the load."""
        rows = "1 row" if self.rows_per_request == 1 else f"{self.rows_per_request:,} rows"
        return (
            f"{format_count(self.requests, 'request')} of {rows}, {self.requests_per_second:g} "
            "per second"
        )

    @field_validator("duration", "timeout")
    @classmethod
    def _is_in_seconds(cls, value: timedelta) -> timedelta:
        if value.microseconds or not timedelta(0) < value <= timedelta(minutes=20):
            raise InvalidValueError("must be whole seconds from 1s to 20m", code="OutOfRange")
        return value

    @model_validator(mode="after")
    def _fits_in_memory(self) -> Self:
        if self.requests > min(MAX_TEST_REQUESTS, MAX_TEST_ROWS // self.rows_per_request):
            raise InvalidValueError(
                f"{self.describe()}: a serving test is limited to {MAX_TEST_REQUESTS:,} requests "
                f"and {MAX_TEST_ROWS:,} rows; shorten `duration`",
                code="ServingTestTooLarge",
            )
        return self


class Rejection(StrEnum):
    """Which models the comparison with the champion rejects."""

    UNPROVEN = "unproven"
    WORSE = "worse"


def _is_strict(value: Rejection) -> bool:
    return value is Rejection.UNPROVEN


class Champion(Section):
    """Comparison with the champion (the current registered model) on the same hold-out."""

    metric: AnyMetric | None = None
    """A metric to compare. By default, the gates of a drafted rollout policy judge the hold-out."""
    margin: float = Field(default=0.0, ge=0)
    """How much worse the new model may be. Without `metric`, the default is that of the gate."""
    relative: bool = Field(default=False, exclude_if=not_)
    """Whether `margin` is a fraction of the champion's value, so that 0.02 means 2%."""
    reject: Rejection = Field(default=Rejection.UNPROVEN, exclude_if=_is_strict)
    """When to reject the new model.

    `unproven` rejects it unless the whole paired interval is within the margin. `worse` rejects it
    only if it is proven worse, and is the default without `metric`.
    """
    confidence: float = Field(default=0.95, gt=0.5, lt=1)
    """Confidence level of the paired interval."""
    group: ColumnName | None = Field(default=None, exclude_if=not_)
    """The column that is equal for dependent rows, such as a customer. Backtests use it too.

    Defaults to the columns of a grouped split, or else to `subject` or `entity`. Training drops
    personal columns that it does not use, so name such a column here.
    """

    @property
    def gate_margin(self) -> float | None:
        """The margin of the quality gate, or None for its default."""
        return self.margin if self.metric is None and "margin" in self.model_fields_set else None

    @model_validator(mode="before")
    @classmethod
    def _reject_only_harm(cls, given: Any) -> Any:
        is_judged = isinstance(given, dict) and given.get("metric") is None
        return {"reject": Rejection.WORSE} | given if is_judged else given

    @model_validator(mode="after")
    def _require_metric(self) -> Self:
        if not self.metric and (
            self.relative or "confidence" in self.model_fields_set or self.margin >= 1
        ):
            raise InvalidValueError(
                "`relative`, `confidence` and a `margin` of 1 or more require `metric`",
                code="ConflictingFields",
            )
        return self

    @model_serializer(mode="wrap")
    def _omit_metric_defaults(self, dump: SerializerFunctionWrapHandler) -> dict[str, Any]:
        found: dict[str, Any] = dump(self)
        if self.metric:
            return found
        given = {key: value for key, value in found.items() if key in self.model_fields_set}
        return given | {"reject": self.reject.value}


class BaselineCheck(Section):
    """Requires the model to beat the best constant prediction, or a column."""

    metric: AnyMetric
    """The metric to compare."""
    column: ColumnName | None = Field(default=None, exclude_if=not_)
    """A numeric column with the baseline's predictions, such as last week's value.

    A row in which it is missing counts as a tie.
    """
    margin: float = Field(default=0.0, ge=0)
    """Required improvement. The whole paired interval must be above this value."""
    confidence: float = Field(default=0.95, ge=0, lt=1)
    """Confidence level of the paired interval. With 0, the measured improvement decides."""


class StabilityCheck(Section):
    """Requires predictions to stay stable when a little noise is added to numeric features."""

    noise: float = Field(default=0.01, gt=0, le=1)
    """Standard deviation of the noise, as a fraction of the feature's standard deviation."""
    maximum: float = Field(default=0.05, ge=0, le=1)
    """Maximum fraction of predictions that may change class.

    For regression, the maximum mean change as a fraction of the target's standard deviation.
    """


class FairnessCheck(Section):
    """Limits on the gaps between the groups of a `protected` column.

    The positive class is `target.positive`, by default the second class.
    """

    selection_rate: float | None = Field(default=None, ge=0, le=1)
    """Maximum gap in the fraction of rows predicted as positive."""
    true_positive_rate: float | None = Field(default=None, ge=0, le=1)
    """Maximum gap in the fraction of positive rows predicted as positive."""
    false_positive_rate: float | None = Field(default=None, ge=0, le=1)
    """Maximum gap in the fraction of negative rows predicted as positive."""
    accuracy: float | None = Field(default=None, ge=0, le=1)
    """Maximum gap in accuracy, for any number of classes."""
    mean_error: float | None = Field(default=None, ge=0)
    """Maximum gap in mean error (predicted minus actual), in target units. Regression only."""
    minimum_rows: int = Field(default=50, ge=2)
    """Groups with fewer rows are skipped.

    `true_positive_rate` counts only positive rows, and `false_positive_rate` only negative rows.
    """

    @property
    def limits(self) -> dict[str, float]:
        """The configured limits, by gap name."""
        return self.model_dump(exclude={"minimum_rows"}, exclude_none=True)

    @model_validator(mode="after")
    def _some_limit(self) -> Self:
        if not self.limits:
            raise InvalidValueError(
                "set at least one maximum gap, such as `true_positive_rate: 0.1`",
                code="MissingLimit",
            )
        return self


class LeakageCheck(Section):
    """Detects target leakage: features that are known only after the outcome."""

    score: float = Field(default=0.999, ge=0, le=1)
    """`roc_auc`, `r2` or (without scores) accuracy at or above this value indicates leakage."""
    share: float = Field(default=0.95, gt=0, le=1)
    """Maximum fraction of a good model's predictive power that one feature may provide alone."""


class Checks(Section):
    """Model checks in addition to metric limits. A disabled check produces at most a warning."""

    constant: bool = False
    """Reject a model that is constant, or worse than a constant on its objective.

    `sluice init` enables this. It does not apply to `sklearn.dummy` models.
    """
    detection: bool = Field(default=True, exclude_if=bool)
    """Reject a model that never predicts the class of interest, except `sklearn.dummy` models."""
    objective: bool = Field(default=True, exclude_if=bool)
    """With `champion`, reject a model that clearly fails at the champion's objective."""
    baseline: BaselineCheck | None = None
    """Require the model to beat a constant prediction, or a column."""
    stability: StabilityCheck | None = None
    """Require predictions to be robust to a little noise."""
    fairness: FairnessCheck | None = None
    """Limit the gaps between the groups of `protected` columns."""
    leakage: LeakageCheck | None = None
    """Reject a model whose features leak the target."""
    own: tuple[OwnCode, ...] = Field(default=(), exclude_if=not_)
    """Your own functions, which get the hold-out with its predictions and can reject the model."""
