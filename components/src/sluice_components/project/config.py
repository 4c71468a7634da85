"""The data model of the project file: a frozen model with one section per concern."""

import json
import math
import re
from collections.abc import Container, Iterable, Sequence
from datetime import timedelta
from enum import StrEnum
from functools import partial
from typing import Annotated, Any, Final, Literal, Self, TypeAlias

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    SerializationInfo,
    ValidationError,
    ValidatorFunctionWrapHandler,
    WrapValidator,
    field_serializer,
    field_validator,
    model_validator,
)
from pydantic.json_schema import WithJsonSchema
from pydantic_core import PydanticCustomError
from sluice_features.definition import ViewSpec
from sluice_package.objective import (
    Goal,
)
from sluice_package.portable.output_rule import OutputRule
from sluice_package.schema import Column, ColumnType, Schema

from sluice_components.credentials import shows_secret
from sluice_components.errors import InvalidValueError
from sluice_components.plural import format_count
from sluice_components.project.engine import EngineSettings
from sluice_components.project.field_types import (
    ColumnName,
    DnsLabel,
    Duration,
    Moment,
    Section,
    Share,
    describe_duration,
)
from sluice_components.project.source import Source as Source  # noqa: PLC0414 - re-exported
from sluice_components.project.views import KeyColumns, View, pair_keys

REASONS: Final = "reasons"
"""Name of the quarantine column that records why each row was quarantined."""
UNREADABLE: Final = "unreadable:"
"""Prefix of the columns in which ingestion keeps the raw text of cells that fail to parse."""


class Join(Section):
    """A left join with another table. Rows without a match get missing values."""

    source: Source
    """The right table of the join."""
    on: KeyColumns
    """Key columns: `[plan]`, or `{plan: plan_id}` if the right table has other names.

    The key must be unique in the right table.
    """
    columns: tuple[ColumnName, ...] = Field(min_length=1)
    """Columns to add from the right table."""
    rename: dict[ColumnName, ColumnName] = Field(default_factory=dict)
    """New names for the added columns, as `old: new`."""
    subject: ColumnName | None = Field(default=None, exclude_if=lambda value: value is None)
    """The right table's column with subjects. Defaults to one named like the project's."""

    @property
    def keys(self) -> dict[str, str]:
        """The right table's column for each key column of the left table."""
        return pair_keys(self.on)

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the added columns after renaming."""
        return tuple(self.rename.get(column, column) for column in self.columns)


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
    inferred: bool = Field(default=False, exclude_if=lambda value: not value)
    """Whether `sluice.train` chose the goal, so that it does not count as your declaration."""


def find_task(target: Target, columns: Iterable[Column]) -> Task:
    """Return the configured task, or infer it from the target column."""
    if target.task is not None:
        return target.task
    is_float = any(c.name == target.column and c.type is ColumnType.FLOAT for c in columns)
    return Task.REGRESSION if is_float and target.above is None else Task.CLASSIFICATION


class Window(Section):
    """The time range of the rows to use, based on the time column."""

    start: Moment | None = None
    """Start of the range (inclusive)."""
    end: Moment | None = None
    """End of the range (exclusive)."""

    @model_validator(mode="after")
    def _has_room(self) -> Self:
        if self.start is not None and self.end is not None and self.start >= self.end:
            raise InvalidValueError("start must be before end", code="InvalidRange")
        return self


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


def _is_unset(value: Sequence[object] | bool) -> bool:
    return not value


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
    dates: tuple[ColumnName, ...] = Field(default=(), exclude_if=_is_unset)
    """Timestamps, encoded as a day count, year, month, day of the week and, if present, hour."""
    text: tuple[ColumnName, ...] = Field(default=(), exclude_if=_is_unset)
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
    select: bool = Field(default=False, exclude_if=_is_unset)
    """Enables feature selection, which drops uninformative columns based on the training rows."""

    @model_validator(mode="after")
    def _some(self) -> Self:
        if not self.names:
            raise InvalidValueError(
                "list at least one column under `numeric`, `categorical`, `dates` or `text`",
                code="NoFeatures",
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

    def without(self, dropped: Container[str]) -> Self:
        """Return a copy without the dropped features and with selection off. It may be empty."""
        left = {
            use: tuple(name for name in names if name not in dropped)
            for use, names in self.by_use.items()
        }
        return self.model_copy(update={**left, "select": False})


class TemporalSplit(Section):
    """Uses the most recent rows as the hold-out (test set)."""

    method: Literal["temporal"]
    """Split by the time column."""
    holdout: Share | None = None
    """Fraction of rows to hold out. Rows with the same timestamp stay together."""
    after: Moment | None = None
    """Alternative to `holdout`: hold out the rows at or after this time."""
    gap: Duration = Field(default="0s", validate_default=True)
    """Period before the hold-out whose rows are excluded from training, such as `1d`."""

    @model_validator(mode="after")
    def _one_rule(self) -> Self:
        if (self.holdout is None) == (self.after is None):
            raise InvalidValueError(
                "set exactly one of `holdout` (a fraction) and `after` (a date)",
                code="ConflictingFields",
            )
        return self


def _to_list(value: Any) -> Any:
    return [value] if isinstance(value, str) else value


_NAME_OR_NAMES: Final = {
    "anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]
}
ColumnKey = Annotated[
    tuple[ColumnName, ...],
    Field(min_length=1),
    BeforeValidator(_to_list),
    WithJsonSchema(_NAME_OR_NAMES),
]
"""A single column, or several columns that form a composite key."""


class StratifiedSplit(Section):
    """Samples the hold-out at random, preserving class proportions if the target has classes."""

    method: Literal["stratified"]
    """Sample at random with the project's seed."""
    holdout: Share
    """Fraction of rows to hold out."""


class RandomSplit(Section):
    """Samples the hold-out at random."""

    method: Literal["random"]
    """Sample at random with the project's seed."""
    holdout: Share
    """Fraction of rows to hold out."""


class GroupedSplit(Section):
    """Holds out whole groups, such as patients, so that none of their rows are used in training."""

    method: Literal["grouped"]
    """Sample groups at random with the project's seed."""
    by: ColumnKey
    """Column or columns that identify a group, such as `patient` or `[school, pupil]`.

    A row with a missing value forms its own group.
    """
    holdout: Share
    """Fraction of groups to hold out."""


Split = Annotated[
    TemporalSplit | StratifiedSplit | RandomSplit | GroupedSplit, Field(discriminator="method")
]
"""How the data is split into training rows and a hold-out (test set)."""


AS_PARAMETER = {"sluice": "parameter"}
"""Serialization context that preserves numeric types in a Kubeflow parameter."""


class Metric(StrEnum):
    """Classification metrics, computed on the hold-out."""

    ACCURACY = "accuracy"
    BALANCED_ACCURACY = "balanced_accuracy"
    PRECISION = "precision"
    RECALL = "recall"
    F1 = "f1"
    ROC_AUC = "roc_auc"
    AVERAGE_PRECISION = "average_precision"
    BRIER = "brier"
    LOG_LOSS = "log_loss"


class RegressionMetric(StrEnum):
    """Regression metrics, computed on the hold-out."""

    MEAN_ABSOLUTE_ERROR = "mean_absolute_error"
    ROOT_MEAN_SQUARED_ERROR = "root_mean_squared_error"
    MEDIAN_ABSOLUTE_ERROR = "median_absolute_error"
    MEAN_ABSOLUTE_PERCENTAGE_ERROR = "mean_absolute_percentage_error"
    R2 = "r2"
    RANK_CORRELATION = "rank_correlation"
    INTERVAL_COVERAGE = "interval_coverage"


class ServingMetric(StrEnum):
    """Serving metrics, measured under the load defined in `serving_test`."""

    LATENCY_P50_MS = "latency_p50_ms"
    LATENCY_P95_MS = "latency_p95_ms"
    LATENCY_P99_MS = "latency_p99_ms"
    REQUEST_ERROR_RATE = "request_error_rate"


PERCENTILES: Final = {
    ServingMetric.LATENCY_P50_MS: 50,
    ServingMetric.LATENCY_P95_MS: 95,
    ServingMetric.LATENCY_P99_MS: 99,
}


def _parse_metric(
    value: Any, parse: ValidatorFunctionWrapHandler, *, others: Iterable[StrEnum] = ()
) -> Any:
    """Parse a metric name, raising one error for all metric types instead of one per type."""
    try:
        return parse(value)
    except ValidationError:
        *names, last = (repr(metric.value) for metric in (*Metric, *RegressionMetric, *others))
        expected = {"expected": f"{', '.join(names)} or {last}"}
        raise PydanticCustomError("enum", "Input should be {expected}", expected) from None


AnyMetric: TypeAlias = Annotated[Metric | RegressionMetric, WrapValidator(_parse_metric)]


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


class Estimator(Section):
    """A classifier or regressor with the scikit-learn interface."""

    class_: Annotated[str, AfterValidator(_require_class_name)] = Field(alias="class")
    """Fully qualified name of a class from any installed library.

    For example, `sklearn.linear_model.LogisticRegression` or `lightgbm.LGBMRegressor`.
    """
    parameters: Annotated[dict[str, Any], BeforeValidator(_parse_json)] = Field(
        default_factory=dict
    )
    """Constructor arguments. Omitted arguments keep their defaults."""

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
    estimators: tuple[Candidate, ...] = Field(default=(), min_length=1, exclude_if=_is_unset)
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


class Acceptance(Section):
    """A limit on one metric. A model that violates it is not registered."""

    metric: Annotated[
        Metric | RegressionMetric | ServingMetric,
        WrapValidator(partial(_parse_metric, others=ServingMetric)),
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

    metric: AnyMetric
    """The metric to compare."""
    margin: float = Field(default=0.0, ge=0)
    """How much worse the new model may be."""
    relative: bool = Field(default=False, exclude_if=_is_unset)
    """Whether `margin` is a fraction of the champion's value, so that 0.02 means 2%."""
    reject: Rejection = Field(default=Rejection.UNPROVEN, exclude_if=_is_strict)
    """When to reject the new model.

    `unproven` rejects it unless the whole paired interval is within the margin. `worse` rejects it
    only if the whole interval is beyond the margin.
    """
    confidence: float = Field(default=0.95, gt=0.5, lt=1)
    """Confidence level of the paired interval."""


class BaselineCheck(Section):
    """Requires the model to beat the best constant prediction."""

    metric: AnyMetric
    """The metric to compare."""
    margin: float = Field(default=0.0, ge=0)
    """Required improvement. The whole paired interval must be above this value."""
    confidence: float = Field(default=0.95, gt=0.5, lt=1)
    """Confidence level of the paired interval."""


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
    """Reject a model that predicts the same value for every row, except `sklearn.dummy` models."""
    detection: bool = Field(default=True, exclude_if=bool)
    """Reject a model that never predicts the class of interest, except `sklearn.dummy` models."""
    objective: bool = Field(default=True, exclude_if=bool)
    """With `champion`, reject a model that clearly fails at the champion's objective."""
    baseline: BaselineCheck | None = None
    """Require the model to beat a constant prediction."""
    stability: StabilityCheck | None = None
    """Require predictions to be robust to a little noise."""
    fairness: FairnessCheck | None = None
    """Limit the gaps between the groups of `protected` columns."""
    leakage: LeakageCheck | None = None
    """Reject a model whose features leak the target."""


def _require_free_alias(value: str) -> str:
    if value == "latest" or re.fullmatch(r"v\d+", value):
        raise InvalidValueError(
            "MLflow reserves `latest` and aliases such as `v1`; choose another alias",
            code="ReservedName",
        )
    return value


class Registration(Section):
    """Settings for the model registry."""

    name: DnsLabel | None = None
    """Name of the registered model. Defaults to the project name."""
    alias: Annotated[DnsLabel, AfterValidator(_require_free_alias)] = "challenger"
    """Alias that is moved to the new version."""


def _require_range(value: tuple[float, ...]) -> tuple[float, ...]:
    if len(value) != 2 or value[0] > value[1]:  # noqa: PLR2004 - both ends
        raise InvalidValueError(
            "must be [minimum, maximum], such as [30, 50]",
            code="InvalidRange",
        )
    return value


ValueRange = Annotated[tuple[float, ...], AfterValidator(_require_range)]
"""The allowed range, as `[minimum, maximum]`."""


class Frequency(StrEnum):
    """The period in which at least one row is required."""

    HOUR = "hour"
    DAY = "day"
    WEEK = "week"
    MONTH = "month"


class Quality(Section):
    """Data quality rules that involve more than one cell.

    Rows that violate `unique` or `compare` are quarantined. The other rules apply to the remaining
    rows as a whole, and a violation prevents training.
    """

    unique: tuple[ColumnKey, ...] = ()
    """Unique keys, each one or more columns: `[email, [shop, receipt]]`.

    The first row with each key is kept.
    """
    compare: tuple[str, ...] = ()
    """Per-row comparisons with another column or with a value: `[end >= start, price > 0]`."""
    mean: dict[ColumnName, ValueRange] = Field(default_factory=dict)
    """Allowed range of a column's mean: `{age: [30, 50]}`."""
    std: dict[ColumnName, ValueRange] = Field(default_factory=dict)
    """Allowed range of a column's standard deviation."""
    shares: dict[ColumnName, dict[str, ValueRange]] = Field(default_factory=dict)
    """Allowed range of the fraction of rows with a value, 0 to 1: `{plan: {basic: [0.4, 0.6]}}`."""
    freshness: Duration | None = None
    """Maximum age of the newest row, based on the time column: `7d`."""
    frequency: Frequency | None = None
    """Require a row in every `hour`, `day`, `week` or `month` between the first and last rows."""

    @property
    def texts(self) -> tuple[str, ...]:
        """A human-readable description of each rule."""
        figures = {"mean": self.mean, "standard deviation": self.std}
        return (
            *(f"{', '.join(key)} unique" for key in self.unique),
            *self.compare,
            *(
                f"{figure} of {name} {format_range(allowed)}"
                for figure, columns in figures.items()
                for name, allowed in columns.items()
            ),
            *(
                f"share of {group} in {name} {format_range(allowed)}"
                for name, groups in self.shares.items()
                for group, allowed in groups.items()
            ),
            *(
                f"newest row at most {describe_duration(limit)} old"
                for limit in (self.freshness,)
                if limit is not None
            ),
            *([f"a row in each {self.frequency}"] if self.frequency is not None else []),
        )


def format_range(allowed: Sequence[float]) -> str:
    """Format a range with up to 15 significant digits for each bound."""
    return " to ".join(f"{end:.15g}" for end in allowed)


class TableRules(Section):
    """The settings that `validate` receives in addition to the columns."""

    quality: Quality = Quality()
    time: ColumnName | None = None
    unused: tuple[ColumnName, ...] = ()
    """Personal columns that no later step needs. They are not passed on."""
    now: Moment | None = None
    """The reference time for `freshness`. Defaults to the current time."""


class Reviewed(Section):
    """The source of the rows labelled with `sluice review`."""

    deployment: DnsLabel | None = None
    """The deployment that served the predictions. Defaults to the registered model's name."""
    ledger: str | None = Field(default=None, min_length=1)
    """URL of the deployment's ledger.

    Defaults to `SLUICE_LEDGER_URL`, then to the ledger in `SLUICE_HOME` or in `.sluice` next to the
    project file.
    """

    @field_validator("ledger")
    @classmethod
    def _has_no_login(cls, value: str | None) -> str | None:
        if value is not None and shows_secret(value):
            raise InvalidValueError(
                "contains credentials, which would be visible in the pipeline; put the token in "
                "SLUICE_LEDGER_TOKEN, or the whole URL in SLUICE_LEDGER_URL",
                code="InlineCredentials",
            )
        return value


class Project(Section):
    """The configuration of one model, from data source to registration."""

    name: DnsLabel
    """Name of the project; also the default name of the registered model and of its deployment."""
    source: Source
    """The main table. Each row is one example."""
    joins: tuple[Join, ...] = ()
    """Tables that add columns to the main table, joined in this order."""
    views: tuple[View, ...] = Field(default=(), exclude_if=_is_unset)
    """Feature views: latest values and window aggregates from other tables, point in time."""
    columns: tuple[Column, ...] = Field(alias="schema", min_length=1)
    """The data contract: the columns to keep and the constraints on their values."""
    max_quarantined: float = Field(default=0.5, ge=0, le=1)
    """Maximum fraction of rows that may violate the schema, 0 to 1. Above it, the run fails."""
    quality: Quality | None = None
    """Data quality rules across columns, across rows and for the whole table."""
    target: Target
    """What the model predicts."""
    objective: StatedObjective | None = Field(default=None, exclude_if=lambda value: value is None)
    """What the model is for. Inferred from the training data if omitted."""
    entity: tuple[ColumnName, ...] = ()
    """Columns that identify a row, for display and lineage."""
    subject: ColumnName | None = Field(default=None, exclude_if=lambda value: value is None)
    """The personal column that identifies a person. Training leaves out erased subjects."""
    mask: tuple[ColumnName, ...] = Field(default=(), exclude_if=_is_unset)
    """Personal columns whose values are replaced with a constant before anything is stored."""
    pseudonymize: tuple[ColumnName, ...] = Field(default=(), exclude_if=_is_unset)
    """Personal columns whose values are replaced with pseudonyms, using `SLUICE_PSEUDONYM_KEY`."""
    time: ColumnName | None = None
    """The timestamp column. Required for a temporal split and for `window`."""
    window: Window | None = None
    """The time range of the rows to use. Defaults to all rows."""
    features: Features
    """The input columns of the model."""
    split: Split
    """How the data is split into training rows and a hold-out (test set)."""
    reviewed: Reviewed | None = None
    """Adds rows labelled with `sluice review` to the training rows. Use `{}` for the defaults."""
    estimator: Estimator
    """The estimator to train."""
    tune: Tune | None = None
    """Hyperparameter search for a better estimator. Disabled if omitted."""
    refit: bool = Field(default=False, exclude_if=_is_unset)
    """Fit the model again on all rows, including the hold-out, and register that fit.

    The reported metrics are those of the evaluated fit.
    """
    acceptance: tuple[Acceptance, ...] = ()
    """Limits on hold-out and serving metrics. A model must meet all of them to be registered."""
    serving_test: ServingTest | None = None
    """Load test of the package before it is registered.

    `acceptance` can then limit `latency_p50_ms`, `latency_p95_ms`, `latency_p99_ms` and
    `request_error_rate`.
    """
    champion: Champion | None = None
    """Comparison with the champion (the current registered model). Disabled if omitted."""
    checks: Checks | None = None
    """Additional checks that a model must pass before it is registered."""
    slices: tuple[ColumnName, ...] = ()
    """Columns for which metrics are also reported per value."""
    protected: tuple[ColumnName, ...] = ()
    """Protected attributes, such as demographic groups. Evaluation reports each group."""
    registration: Registration = Field(alias="register", default_factory=Registration)
    """Settings for the model registry."""
    seed: int = Field(default=0, ge=0, lt=2**32)
    """Random seed for all steps."""
    engine: EngineSettings | None = None
    """The engine for large tables. By default, DuckDB is used if the table exceeds the memory."""

    @property
    def contract(self) -> Schema:
        """The columns as a `Schema`."""
        return Schema(columns=self.columns)

    @property
    def task(self) -> Task:
        """The prediction task, configured or inferred."""
        return find_task(self.target, self.columns)

    @property
    def owner(self) -> tuple[str, ...]:
        """The group columns of a grouped split. Empty for other splits."""
        return self.split.by if isinstance(self.split, GroupedSplit) else ()

    @property
    def interval(self) -> float | None:
        """The coverage of prediction intervals, or None if the model has no intervals."""
        if self.task is Task.CLASSIFICATION:
            return None
        stated = self.target.interval
        return DEFAULT_COVERAGE if stated is None else stated or None

    @property
    def output_rule(self) -> OutputRule:
        """The limits of a numeric target, or the positive class and threshold."""
        if self.task is Task.CLASSIFICATION:
            fixed = None if isinstance(self.target.threshold, str) else self.target.threshold
            return OutputRule(positive=self.target.positive, threshold=fixed)
        column = next(column for column in self.columns if column.name == self.target.column)
        return OutputRule(minimum=column.minimum, maximum=column.maximum)

    @property
    def table_rules(self) -> TableRules | None:
        """The settings for `validate` in addition to the columns, or None if there are none."""
        used = {
            *self.features.names,
            self.target.column,
            self.time,
            *self.slices,
            *self.protected,
            *self.owner,
        }
        if self.serving_test or (self.champion and self.subject):  # both look features up by key
            used.update(key for view in self.views for key in view.keys)
        unused = tuple(c.name for c in self.columns if c.personal and c.name not in used)
        if self.quality is None and not unused:
            return None
        return TableRules(quality=self.quality or Quality(), time=self.time, unused=unused)

    @property
    def sources(self) -> tuple[Source, ...]:
        """The main source, then the sources of the joins, then those of the views."""
        others: tuple[Join | View, ...] = (*self.joins, *self.views)
        return (self.source, *(other.source for other in others))

    @property
    def has_subjects(self) -> bool:
        """Whether the project, a join or a view names a subject column."""
        others: tuple[Join | View, ...] = (*self.joins, *self.views)
        return bool(self.subject) or any(other.subject for other in others)

    @property
    def view_specs(self) -> tuple[ViewSpec, ...]:
        """The resolved definition of each view."""
        types = {column.name: column.type for column in self.columns}
        return tuple(view.build_spec(types) for view in self.views)

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables that hold the credentials for all sources and the engine."""
        engine = self.engine.variables if self.engine else ()
        sources = (name for source in self.sources for name in source.variables)
        return tuple(dict.fromkeys([*sources, *engine]))

    @property
    def review_source(self) -> Reviewed | None:
        """The `reviewed` section with the default deployment name filled in."""
        if self.reviewed is None or self.reviewed.deployment:
            return self.reviewed
        return self.reviewed.model_copy(update={"deployment": self.registered_name})

    @property
    def registered_name(self) -> str:
        """The name of the model in the registry."""
        return self.registration.name or self.name


def as_parameter(section: Section | Column) -> dict[str, Any]:
    """Serialize a section as a Kubeflow parameter that `model_validate` restores unchanged."""
    return section.model_dump(mode="json", by_alias=True, exclude_none=True, context=AS_PARAMETER)
