"""The metrics that a project file can name. `evaluate` has their formulas, which need NumPy."""

from collections.abc import Iterable
from enum import StrEnum
from typing import Annotated, Any, Final, Self, TypeAlias

from pydantic import (
    ValidationError,
    ValidatorFunctionWrapHandler,
    WrapValidator,
)
from pydantic_core import PydanticCustomError

_NO_PROBABILITIES: Final = "the model has no probabilities; choose another metric or estimator"
_NO_RANKING: Final = (
    "the model has no probabilities or scores, or the hold-out has only one class; choose another "
    "metric or estimator"
)
_NO_LOSS: Final = "`objective.loss` is not set, or is invalid for some rows; set or correct it"


class _DefinedMetric(StrEnum):
    """A metric's name, followed by the attributes that differ from the defaults."""

    sign: int
    """1 if a higher value is better, and -1 if a lower one is."""
    why_missing: str
    """Why a model can lack the metric, and the remedy."""

    def __new__(
        cls,
        value: str,
        sign: int = 1,
        why_missing: str = "it is undefined for this model; choose another metric",
    ) -> Self:
        member = str.__new__(cls, value)
        member._value_, member.sign, member.why_missing = value, sign, why_missing
        return member


class Metric(_DefinedMetric):
    """Classification metrics, computed on the hold-out."""

    ACCURACY = "accuracy"
    BALANCED_ACCURACY = "balanced_accuracy"
    PRECISION = "precision"
    RECALL = "recall"
    F1 = "f1"
    ROC_AUC = "roc_auc", 1, _NO_RANKING
    AVERAGE_PRECISION = "average_precision", 1, _NO_RANKING
    BRIER = "brier", -1, _NO_PROBABILITIES
    LOG_LOSS = "log_loss", -1, _NO_PROBABILITIES
    CUSTOM_LOSS = "custom_loss", -1, _NO_LOSS


class RegressionMetric(_DefinedMetric):
    """Regression metrics, computed on the hold-out."""

    MEAN_ABSOLUTE_ERROR = "mean_absolute_error", -1
    ROOT_MEAN_SQUARED_ERROR = "root_mean_squared_error", -1
    MEDIAN_ABSOLUTE_ERROR = "median_absolute_error", -1
    MEAN_ABSOLUTE_PERCENTAGE_ERROR = (
        "mean_absolute_percentage_error",
        -1,
        "the hold-out has a target value of 0; choose another metric, such as mean_absolute_error",
    )
    R2 = "r2", 1, "the hold-out has fewer than two rows; hold out more rows"
    RANK_CORRELATION = "rank_correlation"
    INTERVAL_COVERAGE = (
        "interval_coverage",
        1,
        "the model has no prediction intervals; check `target.interval`, or choose another metric",
    )
    PINBALL_LOSS = "pinball_loss", -1, "the model forecasts no quantile; set `objective.quantile`"
    CUSTOM_LOSS = "custom_loss", -1, _NO_LOSS


class ServingMetric(_DefinedMetric):
    """Serving metrics, measured under the load defined in `serving_test`."""

    LATENCY_P50_MS = "latency_p50_ms", -1
    LATENCY_P95_MS = "latency_p95_ms", -1
    LATENCY_P99_MS = "latency_p99_ms", -1
    REQUEST_ERROR_RATE = "request_error_rate", -1


PERCENTILES: Final = {
    ServingMetric.LATENCY_P50_MS: 50,
    ServingMetric.LATENCY_P95_MS: 95,
    ServingMetric.LATENCY_P99_MS: 99,
}


def parse_metric(
    value: Any, parse: ValidatorFunctionWrapHandler, *, others: Iterable[StrEnum] = ()
) -> Any:
    """Parse a metric name, raising one error for all metric types instead of one per type."""
    try:
        return parse(value)
    except ValidationError:
        *names, last = dict.fromkeys(repr(m.value) for m in (*Metric, *RegressionMetric, *others))
        expected = {"expected": f"{', '.join(names)} or {last}"}
        raise PydanticCustomError("enum", "Input should be {expected}", expected) from None


AnyMetric: TypeAlias = Annotated[Metric | RegressionMetric, WrapValidator(parse_metric)]
