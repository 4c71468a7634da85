"""The evaluation results, which every package stores and which registration and reports read.

No number is NaN or infinite. A metric that cannot be measured is omitted, and any rule that
requires it gives the reason.
"""

import math
from collections.abc import Iterator, Mapping
from enum import StrEnum
from operator import not_
from typing import Any, Final, NamedTuple, TypeVar

from pydantic import BaseModel, ConfigDict, Field
from sluice_package.contract import PredictionInterval
from sluice_package.history import History
from sluice_package.holdout import HoldoutPerformance
from sluice_package.objective import (
    Objective,
)
from sluice_package.portable.output_rule import OutputRule
from sluice_package.profile import AnswerProfile
from sluice_package.segments import SegmentColumn

from sluice_components.parameter import pack, unpack
from sluice_components.row_sample import RowSample

NOT_MEASURED: Final = "\N{EN DASH}"
"""The placeholder for a missing value in tables."""
Z95: Final = 1.959963984540054
OUTLIER_CHECK: Final = "outlier"
"""The warning that is also shown with a rejection, because it is the likely cause."""


def _is_absent(value: object) -> bool:
    return value is None


class ReportModel(BaseModel):
    """The base class of evaluation results: frozen, without extra fields, and valid JSON."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False, defer_build=True)


Report = TypeVar("Report", bound=ReportModel)


def pack_report(found: ReportModel) -> dict[str, Any]:
    """Pack one step's results as a parameter for the next step."""
    return pack({"text": found.model_dump_json()})


def unpack_report(kind: type[Report], packed: dict[str, Any] | None) -> Report | None:
    """Reverse `pack_report`. Return None if the step produced no such report."""
    return kind.model_validate_json(unpack(packed)["text"]) if packed else None


class ClassReport(ReportModel):
    """The precision and recall of one class."""

    name: str
    rows: int
    """The number of hold-out rows of this class."""
    precision: float
    """The share of this class's predictions that are correct, or 0 if it was never predicted."""
    recall: float
    """The share of this class's rows that are predicted correctly, or 0 if it has none."""


class RocCurve(ReportModel):
    """A one-vs-rest ROC curve, from the highest threshold to the lowest."""

    name: str
    false_positive_rate: tuple[float, ...]
    true_positive_rate: tuple[float, ...]
    thresholds: tuple[float, ...]
    """The first threshold is just above the highest score, so all are finite."""


class ThresholdPoint(ReportModel):
    """The precision and recall of the class of interest at one threshold."""

    threshold: float
    precision: float
    recall: float


class CalibrationBin(ReportModel):
    """A bin of rows with similar predicted probabilities."""

    rows: int
    stated: float
    """The mean predicted probability."""
    observed: float
    """The observed frequency of the outcome."""


class Importance(ReportModel):
    """The drop in the metric when one feature is shuffled."""

    feature: str
    mean: float
    deviation: float
    """Standard deviation over the repeats."""
    is_measured: bool = Field(default=True, exclude_if=bool)
    """False if the feature is constant in the hold-out or in training, which always gives 0."""


def wilson_interval(right: int, rows: int) -> tuple[float, float]:
    """Return the 95% Wilson interval of a proportion.

    Source: Wilson (1927), Probable inference, the law of succession, and statistical inference.
    """
    share, square = right / rows, Z95**2
    middle = (share + square / (2 * rows)) / (1 + square / rows)
    spread = (
        Z95 * math.sqrt(share * (1 - share) / rows + square / (4 * rows**2)) / (1 + square / rows)
    )
    return max(0.0, middle - spread), min(1.0, middle + spread)


class Score(NamedTuple):
    """The metric by which groups are compared, with its 95% interval."""

    name: str
    value: float
    low: float
    high: float


class Group(ReportModel):
    """Metrics on the rows with one value of a column."""

    value: str
    rows: int
    accuracy: float
    accuracy_low: float
    """The lower bound of the 95% Wilson interval."""
    accuracy_high: float
    """The upper bound of the 95% Wilson interval."""
    metrics: dict[str, float]
    """The other metrics that are defined for these rows."""

    @property
    def score(self) -> Score:
        """The group's accuracy with its interval."""
        return Score("accuracy", self.accuracy, self.accuracy_low, self.accuracy_high)


class RegressionGroup(ReportModel):
    """Metrics of a regression on the rows with one value of a column."""

    value: str
    rows: int
    mean_absolute_error: float
    mean_absolute_error_low: float
    """The lower bound of the mean's 95% interval. For a single row, this is its error."""
    mean_absolute_error_high: float
    metrics: dict[str, float]
    """Other metrics. `mean_error` is positive if the model overestimates."""

    @property
    def score(self) -> Score:
        """The group's mean absolute error with its interval."""
        low, high = self.mean_absolute_error_low, self.mean_absolute_error_high
        return Score("mean_absolute_error", self.mean_absolute_error, low, high)


class Points(ReportModel):
    """Scatter plot points that aggregate nearby rows, so that no exact value is exposed."""

    x: tuple[float, ...]
    y: tuple[float, ...]
    rows: tuple[int, ...]


class Slice(ReportModel):
    """The model's performance for each value of one column."""

    column: str
    groups: tuple[Group | RegressionGroup, ...]
    """The most frequent values by row count, with the rest combined as `(other)`."""
    gaps: dict[str, float]
    """Largest difference between two groups, per metric."""


class RuleResult(ReportModel):
    """One acceptance rule, and whether it is met."""

    rule: str
    """The rule for display, such as `roc_auc >= 0.6`."""
    value: float | None
    """None if the metric cannot be measured, in which case the rule fails."""
    passed: bool
    reason: str
    """Why the rule failed. Empty if it passed."""


class ChampionResult(StrEnum):
    """The outcome of comparing the new model with the champion."""

    NOT_ASKED = "not asked"
    """The project does not configure a champion comparison."""
    NO_CHAMPION = "no champion yet"
    """The model has no champion yet, so the comparison passes."""
    NOT_WORSE = "not worse"
    """The whole paired interval lies within the margin."""
    NOT_PROVEN = "not proven"
    """The interval extends beyond the margin, so a larger loss cannot be ruled out."""
    NOT_COMPARABLE = "not comparable"
    """The champion cannot predict this hold-out, or lacks the metric."""
    WORSE = "worse"
    """The gates prove harm, or with `reject: worse`, the whole interval is beyond the margin."""
    INCONCLUSIVE = "inconclusive"
    """The comparison proves nothing, and does not keep the model from being registered."""


class Loss(ReportModel):
    """One respect in which a model is clearly behind the champion."""

    reason: str
    is_harm: bool = False
    """Whether it rejects the model. Other losses may be trade-offs, which a rollout decides."""


class Comparison(ReportModel):
    """The paired comparison with the champion on the same rows."""

    standing: ChampionResult
    reason: str
    """A one-sentence explanation."""
    champion: str = ""
    """Digest of the champion's package."""
    metric: str = ""
    value: float | None = None
    champion_value: float | None = None
    difference: float | None = None
    """New minus champion, with the sign chosen so that higher is better."""
    low: float | None = None
    """Lower end of the paired interval of the difference."""
    high: float | None = None
    margin: float | None = None
    confidence: float | None = None
    method: str = ""
    """How the interval was computed."""
    basis: str | None = Field(default=None, exclude_if=_is_absent)
    """How the comparison was kept fair, if the champion may have seen rows of the hold-out."""
    verdict: str | None = Field(default=None, exclude_if=_is_absent)
    """`Safe`, `Harm`, `TradeOff` or `Inconclusive`, by the gates of a drafted rollout policy."""
    losses: tuple[Loss, ...] = Field(default=(), exclude=True)
    """The losses by the champion's objective. An evaluation stores them as a check."""

    def describe(self) -> str:
        """Return both figures, the outcome and the basis of the comparison."""
        if self.value is None or self.champion_value is None:
            return self.reason
        basis = f" ({self.basis})" if self.basis else ""
        return (
            f"{self.metric} is {format_value(self.value)} for the new model and"
            f" {format_value(self.champion_value)} for the champion{basis}; {self.reason}"
        )

    @property
    def passed(self) -> bool:
        """Whether the comparison allows the model to be registered."""
        return self.standing in {
            ChampionResult.NOT_ASKED,
            ChampionResult.NO_CHAMPION,
            ChampionResult.NOT_WORSE,
            ChampionResult.INCONCLUSIVE,
        }


class Baseline(ReportModel):
    """The scores of the best constant prediction on the same rows."""

    answer: str
    """A description of the constant, for reports."""
    metrics: dict[str, float]
    """The same metrics as the model's, where they are defined for a constant."""
    column: str | None = Field(default=None, exclude_if=_is_absent)
    """The column that predicts instead of a constant."""


class CheckState(StrEnum):
    """The outcome of a check."""

    PASSED = "passed"
    WARNING = "warning"
    """A warning is shown, but the model may be registered."""
    FAILED = "failed"
    """The model is not registered."""


class CheckResult(ReportModel):
    """The result of a model check that goes beyond metrics."""

    name: str
    state: CheckState
    reason: str
    """A one-sentence explanation."""
    code: str = Field(default="", exclude=True, repr=False)
    """Identifies the finding within one run. It is not stored, because readers reject new keys."""


class Trial(ReportModel):
    """One estimator of a search."""

    estimator: str
    parameters: dict[str, Any]
    value: float | None
    """The mean of the metric over the folds, or None if the trial failed immediately."""
    folds: int
    """The number of folds scored. A trial that can no longer win stops early."""
    seconds: float
    error: str = ""


class Search(ReportModel):
    """How the estimator was found, by cross-validation on the training rows."""

    metric: str
    folds: int
    trials: tuple[Trial, ...]
    """The trials, best first."""
    warnings: tuple[str, ...] = ()
    """Warnings, for example that the budget ran out before the grid was complete."""


class FeatureChoice(ReportModel):
    """One feature, and whether the model learns from it."""

    column: str
    kept: bool
    reason: str
    """The reason, including the deciding value."""


class FeatureSelection(ReportModel):
    """Which features help, judged on the training rows alone."""

    columns: tuple[FeatureChoice, ...]

    @property
    def dropped(self) -> tuple[str, ...]:
        """The names of the dropped features."""
        return tuple(one.column for one in self.columns if not one.kept)


class TunedThreshold(ReportModel):
    """The result of `target.threshold: auto` for one fit."""

    rule: OutputRule | None = None
    """The positive class and its threshold. None if the model has no probabilities."""
    warning: str = ""


class Refit(ReportModel):
    """Records that the packaged model is a second fit, which includes the hold-out."""

    evaluated_rows: int
    """The training rows of the fit that was evaluated."""
    mean_predictions: tuple[float, ...] = ()
    """That fit's mean prediction on the hold-out, or its mean probability of each class."""
    has_reserve: bool = Field(default=False, exclude_if=not_)

    def describe(self, days: int | None = None, *, may_be_sampled: bool = False) -> str:
        """Return a note that explains which fit the metrics describe."""
        rows = "all unreserved rows" if self.has_reserve else "all rows"
        rows = f"the newest {days} days of {rows}" if days else rows
        sample = ", or on a sample if they exceed the limit" if may_be_sampled else ""
        return (
            f"All metrics are those of the evaluated fit on {self.evaluated_rows:,} training "
            f"rows. The packaged model was refitted on {rows}, including the hold-out{sample}."
        )


class Evaluation(ReportModel):
    """All results on the hold-out. Fields that do not apply to the task are empty."""

    rows: int
    """Rows of the hold-out."""
    holdout_digest: str
    training_digest: str
    metrics: dict[str, float]
    """The metrics, starting with those that the acceptance rules use."""
    baseline: Baseline | None = None
    """None in records that predate baselines."""
    classes: tuple[str, ...] = ()
    """Empty for regression."""
    per_class: tuple[ClassReport, ...] = ()
    confusion: tuple[tuple[int, ...], ...] = ()
    """The confusion matrix. Rows are true classes and columns predictions, ordered as `classes`."""
    roc: tuple[RocCurve, ...] = ()
    calibration: tuple[CalibrationBin, ...] = ()
    """The calibration of the positive class if there are two, otherwise of the predicted one."""
    actual: Points | None = None
    """For regression, the actual values (y) against the predictions (x)."""
    residuals: Points | None = None
    """For regression, the residuals, actual minus predicted (y), against the predictions (x)."""
    interval: PredictionInterval | None = None
    """For regression, the prediction interval. `interval_coverage` is its hold-out coverage."""
    widened: PredictionInterval | None = Field(default=None, exclude_if=_is_absent)
    """The interval that the package has instead, if the hold-out proves `interval` too narrow."""
    importances: tuple[Importance, ...]
    importance_metric: str
    slices: tuple[Slice, ...]
    protected: tuple[Slice, ...]
    acceptance: tuple[RuleResult, ...]
    champion: Comparison
    checks: tuple[CheckResult, ...] = ()
    answers: AnswerProfile | None = None
    """The distribution of the hold-out predictions, for the package's profile."""
    performance: HoldoutPerformance | None = None
    """The monitor's baseline for delayed labels. None in records that predate it."""
    search: Search | None = None
    """None if the estimator was not chosen by a search."""
    selection: FeatureSelection | None = None
    """None if the model uses all features without selection."""
    output_rule: OutputRule | None = Field(default=None, exclude_if=_is_absent)
    """The limits or threshold under which every figure was measured."""
    refit: Refit | None = Field(default=None, exclude_if=_is_absent)
    """None if the evaluated model is the one that is packaged."""
    sample: RowSample | None = Field(default=None, exclude_if=_is_absent)
    """The rows of the evaluated fit. None if the table was split in memory."""
    segments: tuple[SegmentColumn, ...] = Field(default=(), exclude_if=not_)
    """The groups of `slices` and `protected`, in the form in which servers assign rows to them."""
    objective: Objective | None = Field(default=None, exclude_if=_is_absent)
    """What the model is for. A package stores it in a separate file."""
    thresholds: tuple[ThresholdPoint, ...] = Field(default=(), exclude_if=not_)
    """The report's curve for a binary classifier with probabilities. A package omits it."""
    history: History | None = Field(default=None, exclude_if=_is_absent)
    """The validation at rolling origins. A package stores it in a separate file."""

    @property
    def notes(self) -> tuple[str, ...]:
        """Sentences that are needed to interpret the figures."""
        days = self.history.choice.window_days if self.history else None
        refit = [self.refit.describe(days, may_be_sampled=bool(self.sample))] if self.refit else []
        sample = [self.sample.explain(self.rows)] if self.sample and self.sample.is_partial else []
        goal = [f"The objective is to {self.objective.describe()}."] if self.objective else []
        if self.baseline and self.baseline.column:
            goal.append(f"The baseline predicts {self.baseline.answer}.")
        return (*sample, *refit, *_describe_rule(self.output_rule, self.classes), *goal)

    @property
    def accepted(self) -> bool:
        """Whether all rules, checks and the champion comparison allow registration."""
        return not self.refusals

    @property
    def refusals(self) -> tuple[str, ...]:
        """One line for each reason why the model cannot be registered."""
        failed = [f"{o.rule}: {o.reason}" for o in self.acceptance if not o.passed]
        if not self.champion.passed:
            failed.append(f"champion: {self.champion.describe()}")
        failed += [f"{c.name}: {c.reason}" for c in self.checks if c.state is CheckState.FAILED]
        return tuple(failed)

    @property
    def warnings(self) -> tuple[str, ...]:
        """Warnings that do not prevent registration."""
        checked = (c.reason for c in self.checks if c.state is CheckState.WARNING)
        return (*checked, *(self.search.warnings if self.search else ()))


def _describe_rule(rule: OutputRule | None, classes: tuple[str, ...]) -> Iterator[str]:
    if rule is None:
        return
    if not classes:
        ends = {"at least": rule.minimum, "at most": rule.maximum}
        limits = " and ".join(f"{word} {end:.15g}" for word, end in ends.items() if end is not None)
        yield f"Predictions and intervals are clipped to {limits}."
        return
    yield f"The positive class is {classes[1]!r}."
    if rule.threshold is not None:
        yield f"The positive class is predicted at a probability of {rule.threshold:.15g} or more."


def round_metrics(metrics: Mapping[str, float], digits: int = 6) -> dict[str, float]:
    """Round the metrics for display."""
    return {name: round(value, digits) for name, value in metrics.items()}


def format_value(value: float) -> str:
    """Format a value with four significant digits, and large values without an exponent."""
    return f"{value:,.0f}" if abs(value) >= 10_000 else f"{value:.4g}"  # noqa: PLR2004 - 4 digits


def format_metric(value: float | None) -> str:
    """Format a metric for a table, with a dash if it could not be measured."""
    if value is None:
        return NOT_MEASURED
    return f"{value:.4f}" if abs(value) < 1 else format_value(value)


def format_margin(interval: PredictionInterval) -> str:
    """Return the distance from a prediction to its bounds, as a number or a formula."""
    scale = f" times max({format_value(interval.least)}, abs(prediction))^{interval.power:g}"
    return format_value(interval.margin) + (scale if interval.power else "")


def tabulate_metrics(found: Evaluation) -> tuple[tuple[str, ...], list[tuple[str, ...]]]:
    """Return the header and rows of a table of each metric and its constant baseline."""
    rows: list[tuple[str, ...]] = [
        (name, format_metric(value)) for name, value in found.metrics.items()
    ]
    if found.baseline is None:
        return ("metric", "value"), rows
    constant = found.baseline.metrics
    return ("metric", "value", "baseline"), [
        (*row, format_metric(constant.get(row[0]))) for row in rows
    ]
