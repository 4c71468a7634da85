"""The project file as a value: one frozen model with a section per concern."""

import json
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
from sluice_package.portable.output_rule import OutputRule
from sluice_package.schema import Column, ColumnType, Schema

from sluice_components.credentials import find_variables, shows_secret, strip_login
from sluice_components.errors import InvalidValueError
from sluice_components.project.field_types import (
    ByteCount,
    ColumnName,
    DnsLabel,
    Duration,
    Moment,
    Section,
    Share,
    describe_duration,
)
from sluice_components.table.format import TableFormat

REASONS: Final = "reasons"
"""Column of the quarantine that says why a row is there."""
UNREADABLE: Final = "unreadable:"
"""Prefix of the columns in which ingest keeps the text of cells that are not of their type."""
_SECRET_HEADER: Final = re.compile(r"auth|key|token|secret|cookie|password", re.IGNORECASE)


class Pages(Section):
    """How an API parts its rows into pages.

    Without it, a `Link` header is followed, and an address in a field such as `next`.
    """

    next: str | None = Field(default=None, min_length=1)
    """Field of an answer with the address of the next page, or with the cursor that `parameter`
    takes: `meta.next_cursor`."""
    parameter: str | None = Field(default=None, min_length=1)
    """Parameter of the address that takes the cursor; without `next`, the number of the page, which
    begins as `path` says: `?page=1`."""
    step: int = Field(default=1, ge=1)
    """What the number grows by: 1 for pages, the size of a page for an offset."""


class _Located(Section):
    path: str = Field(min_length=1)
    """The file, relative to the folder of the project file, or an object as `s3://bucket/key`; a
    folder or a pattern such as `days/*.csv` is one table. Also a file or an API at `https://…`, and
    a database, `postgresql://reader:$SHOP_PASSWORD@host/shop`: `$SHOP_PASSWORD` is taken from the
    variable of that name, or from the file that `SHOP_PASSWORD_FILE` names."""
    query: str | None = Field(default=None, min_length=1)
    """What is read from a database or an SQLite file: the name of a table, or a select."""
    http_headers: dict[str, str] | None = None
    """Sent to the server of an `https://` address, and to no other: `{Authorization: Bearer
    $SHOP_TOKEN}`."""
    rows: str | None = Field(default=None, min_length=1)
    """Where the rows are in the answers of an API, such as `data.items`; else the only list."""
    pages: Pages | None = None
    """How an API parts its rows into pages."""


class Source(TableFormat, _Located):
    """A table in files, in a database or behind an API; what is not said is found in the data."""

    max_unpacked: ByteCount | None = None
    """Largest size of a compressed source once it is unpacked, or of the rows of a database or an
    API, such as `4GiB`; left out, 1 GiB, or 100 times the size of the file if that is more."""

    @field_validator("path")
    @classmethod
    def _has_no_login(cls, value: str) -> str:
        if not shows_secret(value):
            return value.removeprefix("sqlite:///")  # a file like any other
        if value.startswith("s3://"):
            way_out = "give it by AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        else:
            way_out = (
                "set a variable to the password or key, and write its name there: "
                "postgresql://reader:$SHOP_PASSWORD@host/shop (on a command line in single quotes)"
            )
        raise InvalidValueError(
            "holds a login, which all who see the pipeline or the model card could read; "
            + way_out,
            code="InlineCredentials",
        )

    @field_validator("http_headers")
    @classmethod
    def _has_no_key(cls, value: dict[str, str] | None) -> dict[str, str] | None:
        for name, text in (value or {}).items():
            if _SECRET_HEADER.search(name) and not find_variables(text):
                raise InvalidValueError(
                    f"{name} holds a key, which all who see the pipeline could read; set a "
                    f"variable to it, and write its name there: `{name}: Bearer $SHOP_TOKEN`",
                    code="InlineCredentials",
                )
        return value

    @property
    def variables(self) -> tuple[str, ...]:
        """The variables with passwords and keys that reading needs."""
        return find_variables(" ".join([self.path, *(self.http_headers or {}).values()]))

    @property
    def location(self) -> str | dict[str, Any]:
        """All that says where the rows come from: the path alone, or with what else is asked."""
        keys = {*_Located.model_fields, "max_unpacked"}
        asked = self.model_dump(mode="json", include=keys, exclude_none=True)
        return self.path if asked.keys() <= {"path", "max_unpacked"} else asked

    @property
    def title(self) -> str:
        """The source as people are told of it."""
        address = strip_login(self.path)
        return address if self.query is None else f"{address}: {' '.join(self.query.split())}"


class Join(Section):
    """Columns of another table, looked up by key; rows without a match get missing values."""

    source: Source
    """The table on the right side."""
    on: tuple[ColumnName, ...] = Field(min_length=1)
    """Key columns, present on both sides; the right side must be unique on them."""
    columns: tuple[ColumnName, ...] = Field(min_length=1)
    """Columns taken from the right side."""
    rename: dict[ColumnName, ColumnName] = Field(default_factory=dict)
    """New names for taken columns, old name first."""

    @property
    def names(self) -> tuple[str, ...]:
        """The taken columns under their new names."""
        return tuple(self.rename.get(column, column) for column in self.columns)


class Task(StrEnum):
    """What is learned of the target."""

    CLASSIFICATION = "classification"
    REGRESSION = "regression"


DEFAULT_COVERAGE: Final = 0.9
"""Share of the truths that an interval holds unless the project says otherwise."""


def _default_name(values: dict[str, Any]) -> str:
    column = values.get("column", "target")
    return str(column) if values.get("above") is None else f"{column}_above"


def _parse_class(value: Any) -> Any:
    """Return the canonical text of a class that YAML read as an integer or a boolean."""
    return str(int(value)) if isinstance(value, int) else value


class Target(Section):
    """What the model learns: a column as it is, or whether a number is above a limit."""

    column: ColumnName
    """The column of the schema that holds the truth."""
    above: float | None = None
    """Makes the target binary: 1 where the column is above this number, else 0."""
    task: Task | None = None
    """`regression` predicts a number, `classification` one of the values; by default a regression
    for a column of type float without `above`, and a classification for all else."""
    interval: float | None = Field(default=None, ge=0, lt=1)
    """Of a regression: share of the truths that the interval around a prediction holds; by default
    0.9. With 0 there are no intervals."""
    positive: Annotated[
        str | None,
        BeforeValidator(_parse_class),
        WithJsonSchema({"type": ["string", "integer", "boolean"]}),
    ] = None
    """The positive one of two classes, to which `threshold`, precision, recall and fairness rates
    refer. The default is the second in sorted order, such as 1 or `yes`."""
    threshold: float | None = Field(default=None, gt=0, lt=1)
    """Predict the positive class if its probability is at least this value. The default is to
    predict the more likely class."""
    name: ColumnName = Field(default_factory=_default_name)
    """Name of the learned column; by default the column, followed by `_above` if there is a limit.
    """

    @model_validator(mode="after")
    def _one_task(self) -> Self:
        if self.above is not None and self.task is Task.REGRESSION:
            raise InvalidValueError(
                "`above` makes two classes of the number; take it out, or `task`",
                code="ConflictingFields",
            )
        return self


def find_task(target: Target, columns: Iterable[Column]) -> Task:
    """The task that the target states, or else the one that follows from its column."""
    if target.task is not None:
        return target.task
    is_float = any(c.name == target.column and c.type is ColumnType.FLOAT for c in columns)
    return Task.REGRESSION if is_float and target.above is None else Task.CLASSIFICATION


class Window(Section):
    """The rows that are used, by the time column: from `start` up to, but without, `end`."""

    start: Moment | None = None
    """First moment that is used."""
    end: Moment | None = None
    """First moment that is no longer used."""

    @model_validator(mode="after")
    def _has_room(self) -> Self:
        if self.start is not None and self.end is not None and self.start >= self.end:
            raise InvalidValueError("start must be before end", code="InvalidRange")
        return self


class Unseen(StrEnum):
    """What to do with a category that training never saw."""

    IGNORE = "ignore"
    REFUSE = "refuse"


class Scaling(StrEnum):
    """How numbers are brought to one scale."""

    STANDARD = "standard"
    MINMAX = "minmax"
    ROBUST = "robust"
    NONE = "none"


def _is_unset(value: Sequence[object] | bool) -> bool:
    return not value


def _is_standard(value: Scaling) -> bool:
    return value is Scaling.STANDARD


DEFAULT_WORDS: Final = 1000
"""Words of a text column that count unless the project says otherwise."""


def _is_usual_number(value: int) -> bool:
    return value == DEFAULT_WORDS


class OwnFunction(Section):
    """A function of a module beside the project file."""

    name: str
    """Module and function: `my_features.add_ratios`."""
    source: str = ""
    """Text of the module; read when the project file is."""

    @property
    def module(self) -> str:
        """Name of the module."""
        return self.name.partition(".")[0]

    @property
    def file(self) -> str:
        """Name of its file."""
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
        "must name a module beside the project file and a function of it, such as"
        " my_features.add_ratios",
        code="InvalidFunctionName",
    )


class Features(Section):
    """The columns that the model sees."""

    # what is at its default is not written out, so that older projects keep their parameters
    numeric: tuple[ColumnName, ...] = ()
    """Columns used as numbers: integer, float or boolean."""
    categorical: tuple[ColumnName, ...] = ()
    """Columns used as categories: string, integer or boolean."""
    dates: tuple[ColumnName, ...] = Field(default=(), exclude_if=_is_unset)
    """Timestamps: the model sees days, year, month, day of the week, and the hour if there is one.
    """
    text: tuple[ColumnName, ...] = Field(default=(), exclude_if=_is_unset)
    """Free text: the model sees which words occur, and how often."""
    words: int = Field(default=DEFAULT_WORDS, ge=1, exclude_if=_is_usual_number)
    """How many words of each text column count, the commonest ones."""
    function: Annotated[
        OwnFunction | None, BeforeValidator(_parse_function), WithJsonSchema({"type": "string"})
    ] = None
    """A function of your own, `my_features.add_ratios` of `my_features.py` beside the project file:
    it gets the table of all features, and returns one with further columns."""
    unseen: Unseen = Unseen.IGNORE
    """A category never seen in training: `ignore` encodes it as none, `refuse` is an error."""
    rare: int | None = Field(default=None, ge=2)
    """Categories with fewer training rows than this count as one."""
    many: int | None = Field(default=None, ge=1)
    """Columns with more categories than this: a category becomes the mean of its targets."""
    scaling: Scaling = Field(default=Scaling.STANDARD, exclude_if=_is_standard)
    """Of numbers, for estimators that need it: by mean and deviation (`standard`), to 0 to 1
    (`minmax`), by median and quartiles (`robust`), or `none`. Trees get numbers as they are."""
    select: bool = Field(default=False, exclude_if=_is_unset)
    """Whether training drops the columns that do not help, judged on the training rows."""

    @model_validator(mode="after")
    def _some(self) -> Self:
        if not self.names:
            raise InvalidValueError(
                "name at least one numeric or categorical column, date or text", code="NoFeatures"
            )
        if self.many is not None and self.unseen is Unseen.REFUSE:
            raise InvalidValueError(
                "`many` has a mean for unseen categories; take it or `refuse` out",
                code="ConflictingFields",
            )
        return self

    @property
    def by_use(self) -> dict[str, tuple[str, ...]]:
        """The columns by the key under which they are named."""
        return {
            "numeric": self.numeric,
            "categorical": self.categorical,
            "dates": self.dates,
            "text": self.text,
        }

    @property
    def names(self) -> tuple[str, ...]:
        """All features, the numeric ones first: the order of the model's input."""
        return tuple(name for names in self.by_use.values() for name in names)

    def without(self, dropped: Container[str]) -> Self:
        """The others, which are not selected from again; there may be none."""
        left = {
            use: tuple(name for name in names if name not in dropped)
            for use, names in self.by_use.items()
        }
        return self.model_copy(update={**left, "select": False})


class TemporalSplit(Section):
    """The hold-out is what came last."""

    method: Literal["temporal"]
    """Split by the time column."""
    holdout: Share | None = None
    """Share of rows held out, the latest ones; rows of one moment stay together."""
    after: Moment | None = None
    """In place of `holdout`: rows from this moment on are held out."""
    gap: Duration = Field(default="0s", validate_default=True)
    """Time before the hold-out whose rows are left out of training, e.g. `1d`."""

    @model_validator(mode="after")
    def _one_rule(self) -> Self:
        if (self.holdout is None) == (self.after is None):
            raise InvalidValueError(
                "state either `holdout` (a share) or `after` (a date), and only one",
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
"""One column, or several that are a key together."""


class StratifiedSplit(Section):
    """The hold-out is drawn at random, each class in its share; numbers simply at random."""

    method: Literal["stratified"]
    """Draw at random with the project's seed."""
    holdout: Share
    """Share of rows held out."""


class RandomSplit(Section):
    """The hold-out is drawn at random."""

    method: Literal["random"]
    """Draw at random with the project's seed."""
    holdout: Share
    """Share of rows held out."""


class GroupedSplit(Section):
    """The hold-out is all rows of some owners, such as patients, whom training then never sees."""

    method: Literal["grouped"]
    """Draw owners at random with the project's seed."""
    by: ColumnKey
    """Column that says whose row it is, or several that say so together: `patient`, `[school,
    pupil]`. A row without a value there stands alone."""
    holdout: Share
    """Share of owners held out."""


Split = Annotated[
    TemporalSplit | StratifiedSplit | RandomSplit | GroupedSplit, Field(discriminator="method")
]
"""How the hold-out is set apart."""


AS_PARAMETER = {"sluice": "parameter"}
"""Serialization context under which numbers survive a Kubeflow parameter."""


class Metric(StrEnum):
    """The metrics of a classifier on the hold-out."""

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
    """The metrics of a regression on the hold-out."""

    MEAN_ABSOLUTE_ERROR = "mean_absolute_error"
    ROOT_MEAN_SQUARED_ERROR = "root_mean_squared_error"
    MEDIAN_ABSOLUTE_ERROR = "median_absolute_error"
    MEAN_ABSOLUTE_PERCENTAGE_ERROR = "mean_absolute_percentage_error"
    R2 = "r2"
    RANK_CORRELATION = "rank_correlation"
    INTERVAL_COVERAGE = "interval_coverage"


class ServingMetric(StrEnum):
    """The metrics of the served package under the load of `serving_test`."""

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
    """One message for all kinds, in place of one for each."""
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
    """The learner, a classifier or a regressor with the interface of scikit-learn."""

    class_: Annotated[str, AfterValidator(_require_class_name)] = Field(alias="class")
    """Full name of the class in any installed library, e.g.
    `sklearn.linear_model.LogisticRegression` or `lightgbm.LGBMRegressor`."""
    parameters: Annotated[dict[str, Any], BeforeValidator(_parse_json)] = Field(
        default_factory=dict
    )
    """Arguments of the class; those left out keep its defaults."""

    @field_serializer("parameters")
    def _keep_numbers(self, value: dict[str, Any], info: SerializationInfo) -> dict[str, Any] | str:
        # Kubeflow hands every number in a structure over as a float, and to scikit-learn
        # `max_features: 1` and `max_features: 1.0` mean different things.
        return json.dumps(value) if info.context == AS_PARAMETER else value


class SearchMethod(StrEnum):
    """How the next trial of a search is chosen."""

    GRID = "grid"
    RANDOM = "random"
    BAYESIAN = "bayesian"


def is_range(value: Any) -> bool:
    """Whether a parameter of a search is a range of numbers."""
    return isinstance(value, dict) and {"low", "high"} <= value.keys() <= {"low", "high", "log"}


def _check_choice(value: Any) -> None:
    if isinstance(value, list) and not value:
        raise InvalidValueError(
            "an empty list leaves nothing to choose; name a value", code="EmptyValue"
        )
    if not isinstance(value, dict):
        return
    numbers: list[Any] = [value.get(end) for end in ("low", "high")]
    if not is_range(value) or not all(type(number) in {int, float} for number in numbers):
        raise InvalidValueError(
            "a range looks like {low: 0.01, high: 10, log: true}", code="InvalidSearchRange"
        )
    if not numbers[0] < numbers[1]:
        raise InvalidValueError("`low` must be less than `high`", code="InvalidRange")
    if value.get("log") and numbers[0] <= 0:
        raise InvalidValueError("with `log`, `low` must be above 0", code="InvalidLogRange")


class Candidate(Estimator):
    """An estimator that a search tries."""

    parameters: Annotated[dict[str, Any], BeforeValidator(_parse_json)] = Field(
        default_factory=dict
    )
    """Arguments of the class: a value, a list of values to choose from, or a range such as
    `{low: 0.01, high: 10, log: true}`."""

    @field_validator("parameters")
    @classmethod
    def _has_choices(cls, value: dict[str, Any]) -> dict[str, Any]:
        for name, choice in value.items():
            try:
                _check_choice(choice)
            except InvalidValueError as wrong:
                raise InvalidValueError(f"{name}: {wrong}", code=wrong.code) from wrong
        return value


class Tune(Section):
    """A search for the best estimator, by cross-validation on the training rows."""

    method: SearchMethod = SearchMethod.BAYESIAN
    """`bayesian` learns from earlier trials, `random` draws, `grid` tries all combinations."""
    estimators: tuple[Candidate, ...] = Field(default=(), min_length=1, exclude_if=_is_unset)
    """What is tried in addition to `estimator`. The default is gradient boosting and a linear
    model, each with a range for its main parameters."""
    metric: AnyMetric | None = None
    """What is compared; by default `roc_auc`, or `r2` of a regression."""
    trials: int = Field(default=50, ge=1, le=1000)
    """Most trials."""
    minutes: float | None = Field(default=None, gt=0)
    """Time after which no further fold is begun; without it only `trials` ends the search."""
    folds: int = Field(default=5, ge=2, le=20)
    """Parts of the training rows, each predicted by a model of the others; with a temporal split,
    of those before it."""


class Acceptance(Section):
    """A demand on one metric; a model that fails it is not registered."""

    metric: Annotated[
        Metric | RegressionMetric | ServingMetric,
        WrapValidator(partial(_parse_metric, others=ServingMetric)),
    ]
    """What is measured."""
    minimum: float | None = None
    """Smallest value that passes."""
    maximum: float | None = None
    """Largest value that passes."""

    @model_validator(mode="after")
    def _some_limit(self) -> Self:
        if self.minimum is None and self.maximum is None:
            raise InvalidValueError("state `minimum`, `maximum` or both", code="MissingLimit")
        return self


MAX_TEST_REQUESTS: Final = 200_000
MAX_TEST_ROWS: Final = 10_000_000
"""The answers of a serving test stay in memory until its load has ended."""


class ServingTest(Section):
    """The load of hold-out rows that one model server takes before the package is registered."""

    requests_per_second: float = Field(default=20, gt=0, le=1000)
    """Requests are sent at this rate, whether earlier ones were answered or not."""
    rows_per_request: int = Field(default=1, ge=1, le=10_000)
    """Rows in each request."""
    duration: Duration = Field(default="10s", validate_default=True)
    """How long requests are sent."""
    timeout: Duration = Field(default="10s", validate_default=True)
    """A request without an answer after this time is an error."""

    @property
    def requests(self) -> int:
        """How many are sent."""
        return max(1, round(self.requests_per_second * self.duration.total_seconds()))

    def describe(self) -> str:
        """The load in words."""
        rows = "1 row" if self.rows_per_request == 1 else f"{self.rows_per_request:,} rows"
        return f"{self.requests:,} requests of {rows}, {self.requests_per_second:g} a second"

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
                f"{self.describe()}: a test has at most {MAX_TEST_REQUESTS:,} requests and"
                f" {MAX_TEST_ROWS:,} rows; shorten `duration`",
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
    """Comparison with the registered model that is in charge, on the same hold-out."""

    metric: AnyMetric
    """What is compared."""
    margin: float = Field(default=0.0, ge=0)
    """How much worse the new model may be."""
    relative: bool = Field(default=False, exclude_if=_is_unset)
    """Whether `margin` is a share of the champion's value, so that 0.02 means 2%."""
    reject: Rejection = Field(default=Rejection.UNPROVEN, exclude_if=_is_strict)
    """`unproven` rejects a model unless the whole paired interval is within the margin. `worse`
    rejects it only if the whole interval is beyond the margin."""
    confidence: float = Field(default=0.95, gt=0.5, lt=1)
    """Confidence of the paired interval."""


class BaselineCheck(Section):
    """The model must be better than the best constant answer."""

    metric: AnyMetric
    """What is compared."""
    margin: float = Field(default=0.0, ge=0)
    """How much better it must be; the whole paired interval must lie above it."""
    confidence: float = Field(default=0.95, gt=0.5, lt=1)
    """Confidence of the paired interval."""


class StabilityCheck(Section):
    """Answers must stay when the numbers among the features change by a little."""

    noise: float = Field(default=0.01, gt=0, le=1)
    """How little: standard deviation of the change, as a share of that of the feature."""
    maximum: float = Field(default=0.05, ge=0, le=1)
    """Largest share of the answers that may become another class; of a regression, largest mean
    change, as a share of the standard deviation of the truth."""


class FairnessCheck(Section):
    """How far the groups of a `protected` column may be apart; `1` is the second class."""

    selection_rate: float | None = Field(default=None, ge=0, le=1)
    """Largest gap in the share of rows that are answered with 1."""
    true_positive_rate: float | None = Field(default=None, ge=0, le=1)
    """The same among rows that are 1."""
    false_positive_rate: float | None = Field(default=None, ge=0, le=1)
    """The same among rows that are 0."""
    accuracy: float | None = Field(default=None, ge=0, le=1)
    """Largest gap in accuracy, for any number of classes."""
    mean_error: float | None = Field(default=None, ge=0)
    """Of a regression: largest gap in the mean of prediction less truth, in units of the target."""
    minimum_rows: int = Field(default=50, ge=2)
    """Groups with fewer rows, or rows that are 1 or 0 where those count, are left out."""

    @property
    def limits(self) -> dict[str, float]:
        """The gaps that are limited, by name."""
        return self.model_dump(exclude={"minimum_rows"}, exclude_none=True)

    @model_validator(mode="after")
    def _some_limit(self) -> Self:
        if not self.limits:
            raise InvalidValueError(
                "state a largest gap, such as `true_positive_rate: 0.1`", code="MissingLimit"
            )
        return self


class LeakageCheck(Section):
    """Signs that a feature is known only after what the model is to predict."""

    score: float = Field(default=0.999, ge=0, le=1)
    """From here on `roc_auc`, `r2` or, without scores, accuracy is too good to be true."""
    share: float = Field(default=0.95, gt=0, le=1)
    """Largest part of what a good model knows that a single feature may tell alone."""


class Checks(Section):
    """What must hold beyond metrics; a check that is left out warns at most."""

    constant: bool = False
    """Refuse a model that gives every row the same answer; one of `sklearn.dummy` is let pass."""
    baseline: BaselineCheck | None = None
    """The model must be better than a constant answer."""
    stability: StabilityCheck | None = None
    """Answers must withstand a little noise."""
    fairness: FairnessCheck | None = None
    """Groups of `protected` columns must be treated alike."""
    leakage: LeakageCheck | None = None
    """No feature may tell the target already."""


def _require_free_alias(value: str) -> str:
    if value == "latest" or re.fullmatch(r"v\d+", value):
        raise InvalidValueError(
            "MLflow keeps `latest` and `v` with a number for itself; choose another",
            code="ReservedName",
        )
    return value


class Registration(Section):
    """Where the model is registered."""

    name: DnsLabel | None = None
    """Registered name; by default the name of the project."""
    alias: Annotated[DnsLabel, AfterValidator(_require_free_alias)] = "challenger"
    """Alias that is moved to the new version."""


def _require_range(value: tuple[float, ...]) -> tuple[float, ...]:
    if len(value) != 2 or value[0] > value[1]:  # noqa: PLR2004 - both ends
        raise InvalidValueError(
            "must be the least and the greatest value allowed, such as [30, 50]",
            code="InvalidRange",
        )
    return value


ValueRange = Annotated[tuple[float, ...], AfterValidator(_require_range)]
"""The least and the greatest value allowed."""


class Frequency(StrEnum):
    """How often there must be a row."""

    HOUR = "hour"
    DAY = "day"
    WEEK = "week"
    MONTH = "month"


class Quality(Section):
    """Rules of data quality that no cell can break alone.

    Rows that break `unique` or `compare` go to quarantine. The other rules are of all rows that are
    kept: if one is broken, nothing is trained.
    """

    unique: tuple[ColumnKey, ...] = ()
    """Keys that no two rows share, a column or several together: `[email, [shop, receipt]]`; the
    first row of a key stays."""
    compare: tuple[str, ...] = ()
    """What holds in each row, between two columns or a column and a value: `[end >= start, price >
    0]`."""
    mean: dict[ColumnName, ValueRange] = Field(default_factory=dict)
    """The least and the greatest mean of a column: `{age: [30, 50]}`."""
    std: dict[ColumnName, ValueRange] = Field(default_factory=dict)
    """The same for its standard deviation."""
    shares: dict[ColumnName, dict[str, ValueRange]] = Field(default_factory=dict)
    """The least and the greatest share of a group, 0 to 1: `{plan: {basic: [0.4, 0.6]}}`."""
    freshness: Duration | None = None
    """How old the newest row may be, by the time column: `7d`."""
    frequency: Frequency | None = None
    """Every `hour`, `day`, `week` or `month` from the first row to the last must have one."""

    @property
    def texts(self) -> tuple[str, ...]:
        """Each rule as people read it."""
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
    """Both ends with all of their digits."""
    return " to ".join(f"{end:.15g}" for end in allowed)


class TableRules(Section):
    """What `validate` is told beside the columns."""

    quality: Quality = Quality()
    time: ColumnName | None = None
    unused: tuple[ColumnName, ...] = ()
    """Personal columns that no later step needs, and so none gets."""
    now: Moment | None = None
    """The time that `freshness` goes by; by default that of the clock."""


class Reviewed(Section):
    """Where the rows are that people have labelled with `sluice review`."""

    deployment: DnsLabel | None = None
    """The deployment that answered them; by default the name of the registered model."""
    ledger: str | None = Field(default=None, min_length=1)
    """URL of its ledger; by default that of the variable `SLUICE_LEDGER_URL`, else the ledger in
    `SLUICE_HOME` or in `.sluice` beside the project file."""

    @field_validator("ledger")
    @classmethod
    def _has_no_login(cls, value: str | None) -> str | None:
        if value is not None and shows_secret(value):
            raise InvalidValueError(
                "holds a login, which all who see the pipeline could read; put the token into"
                " SLUICE_LEDGER_TOKEN, or the whole URL into SLUICE_LEDGER_URL",
                code="InlineCredentials",
            )
        return value


class Project(Section):
    """One model and all that leads to it."""

    name: DnsLabel
    """Name of the project; also the default name of the registered model and of its deployment."""
    source: Source
    """The main table; each of its rows is one example."""
    joins: tuple[Join, ...] = ()
    """Tables that add columns to the main one, in this order."""
    columns: tuple[Column, ...] = Field(alias="schema", min_length=1)
    """The contract: every column that is kept, and what its values must be like."""
    max_quarantined: float = Field(default=0.5, ge=0, le=1)
    """Largest share of rows that may break the schema, 0 to 1; above it nothing is trained."""
    quality: Quality | None = None
    """Rules between columns, between rows and of the table as a whole."""
    target: Target
    """What the model learns."""
    entity: tuple[ColumnName, ...] = ()
    """Columns that identify a row for people and for lineage."""
    time: ColumnName | None = None
    """The timestamp column; needed for a temporal split and for a window."""
    window: Window | None = None
    """The rows that are used, by time; all rows if left out."""
    features: Features
    """The columns that the model sees."""
    split: Split
    """How the hold-out is set apart."""
    reviewed: Reviewed | None = None
    """Adds the rows that people have labelled to the training rows; `{}` for the defaults."""
    estimator: Estimator
    """The learner."""
    tune: Tune | None = None
    """Search for a better one; none if left out."""
    refit: bool = Field(default=False, exclude_if=_is_unset)
    """Fit the model again on all rows, including the hold-out, and register that fit. The reported
    metrics are those of the evaluated fit."""
    acceptance: tuple[Acceptance, ...] = ()
    """Demands on the hold-out and on serving; all must be met before a model is registered."""
    serving_test: ServingTest | None = None
    """Serves the package under this load before it is registered; `acceptance` may then limit
    `latency_p50_ms`, `latency_p95_ms`, `latency_p99_ms` and `request_error_rate`."""
    champion: Champion | None = None
    """Comparison with the model in charge; none if left out."""
    checks: Checks | None = None
    """What must hold beyond metrics before a model is registered."""
    slices: tuple[ColumnName, ...] = ()
    """Columns whose values get metrics of their own."""
    protected: tuple[ColumnName, ...] = ()
    """Columns that name groups of people or alike; evaluation reports each group."""
    registration: Registration = Field(alias="register", default_factory=Registration)
    """Where the model is registered."""
    seed: int = Field(default=0, ge=0, lt=2**32)
    """Seed of everything that draws at random."""

    @property
    def contract(self) -> Schema:
        """The schema as the shared type."""
        return Schema(columns=self.columns)

    @property
    def task(self) -> Task:
        """What is learned of the target."""
        return find_task(self.target, self.columns)

    @property
    def owner(self) -> tuple[str, ...]:
        """Columns that say whose row it is; empty where rows are not held out by owner."""
        return self.split.by if isinstance(self.split, GroupedSplit) else ()

    @property
    def interval(self) -> float | None:
        """Share of the truths that prediction intervals hold; None where there are none."""
        if self.task is Task.CLASSIFICATION:
            return None
        stated = self.target.interval
        return DEFAULT_COVERAGE if stated is None else stated or None

    @property
    def output_rule(self) -> OutputRule:
        """The limits of a numeric target, or the positive class and threshold."""
        if self.task is Task.CLASSIFICATION:
            return OutputRule(positive=self.target.positive, threshold=self.target.threshold)
        column = next(column for column in self.columns if column.name == self.target.column)
        return OutputRule(minimum=column.minimum, maximum=column.maximum)

    @property
    def table_rules(self) -> TableRules | None:
        """What `validate` is told beside the columns; None if there is nothing to tell."""
        used = {
            *self.features.names,
            self.target.column,
            self.time,
            *self.slices,
            *self.protected,
            *self.owner,
        }
        unused = tuple(c.name for c in self.columns if c.personal and c.name not in used)
        if self.quality is None and not unused:
            return None
        return TableRules(quality=self.quality or Quality(), time=self.time, unused=unused)

    @property
    def sources(self) -> tuple[Source, ...]:
        """Every table that is read: the main one, and those that are joined."""
        return (self.source, *(join.source for join in self.joins))

    @property
    def variables(self) -> tuple[str, ...]:
        """The variables with passwords and keys that reading the sources needs."""
        return tuple(dict.fromkeys(name for source in self.sources for name in source.variables))

    @property
    def review_source(self) -> Reviewed | None:
        """The section `reviewed`, with its deployment named."""
        if self.reviewed is None or self.reviewed.deployment:
            return self.reviewed
        return self.reviewed.model_copy(update={"deployment": self.registered_name})

    @property
    def registered_name(self) -> str:
        """The name in the registry."""
        return self.registration.name or self.name


def as_parameter(section: Section | Column) -> dict[str, Any]:
    """A section as a Kubeflow parameter; `type(section).model_validate` reads it back unchanged."""
    return section.model_dump(mode="json", by_alias=True, exclude_none=True, context=AS_PARAMETER)
