"""Gates: named checks of a candidate, defined in a ModelDeployment or a template."""

from datetime import timedelta
from enum import StrEnum
from typing import Annotated, Any

from pydantic import Field
from typing_extensions import override

from sluice_core.api.base import ApiModel
from sluice_core.api.metric import (
    Comparison,
    GateRole,
    Metric,
    default_alpha,
    default_comparison,
    default_margin,
    default_role,
)
from sluice_core.api.scalars import Decimal, Duration, LargeDecimal, Name, SignedDecimal
from sluice_core.tally import MAX_LOSS_LENGTH

MAX_GATES = 32
"""Limit per deployment. Each gate adds to the cost of the admission rules."""
MAX_DRIFT_GATES, MAX_SHIFT_GATES = 2, 4
"""Limits for gates that store a table of bins, or of classes with an e-value for each.

The checkpoint of a RolloutRun holds 524,288 characters. As JSON, evidence takes at most 82,000 for
FeatureDrift (`judge.drift` rejects more), 18,300 for PredictionShift and 7,100 for any other gate,
or 422,000 for 32 gates. The rest is for cursors, for a spec with template gates, and for tallies,
which are left out of the checkpoint if they do not fit.

Source: `tools/bench/judge/cost.py`, rows "at worst".
"""


MAX_SEGMENT_COLUMNS, MAX_TOTAL_SEGMENT_COLUMNS = 8, 10
"""Columns by which one gate, and all gates together, are judged. The evidence of a column takes
11,000 characters at most, which must fit into the rest of the checkpoint."""

ClassName = Annotated[str, Field(min_length=1, max_length=512)]
ColumnName = Annotated[str, Field(min_length=1, max_length=128)]


class OnNoData(StrEnum):
    """The action to take when a gate has no data for `noDataLimit`."""

    HOLD = "Hold"
    PAUSE = "Pause"
    ROLLBACK = "Rollback"


class OnHarm(StrEnum):
    """The action to take when an enforced gate proves harm."""

    ROLLBACK = "Rollback"
    PAUSE = "Pause"
    """Pause as a trade-off, which `sluice rollout accept` accepts."""


class AnswerPart(StrEnum):
    """The part of each prediction that a PredictionShift gate counts."""

    CLASS = "Class"
    """The predicted class, by name."""
    NUMBER = "Number"
    """The predicted number (regression), in ten bins."""
    CONFIDENCE = "Confidence"
    """The confidence of the prediction, in ten bins."""


class Labels(ApiModel):
    """How long to wait for labels."""

    maturity: Annotated[Duration, Field(gt=timedelta(0))]
    """Age at which a prediction is counted, with or without a label."""
    min_coverage: Annotated[Decimal, Field(ge=0, le=1)] = 0.8
    """Minimum share of each revision's mature predictions that must have a label. Below it, the
    gate has no data. LabelCoverage, Paired gates and gates with `positive` ignore the limit.
    """
    default: ClassName | None = Field(default=None, repr=False)
    """Paired: the label of a mature prediction that has none, for example "0" if only fraud is
    reported. A label that arrives later replaces it."""
    assume_random: bool | None = Field(default=None, repr=False)
    """Paired: treat the labelled rows as a random sample, even if they measurably are not. The
    verdict then says nothing about the other rows."""


class ErrorCosts(ApiModel):
    """The costs of a classifier's errors, in any one unit."""

    false_positive: Annotated[LargeDecimal, Field(gt=0)]
    """The cost of predicting the class of interest for a row of another class."""
    false_negative: Annotated[LargeDecimal, Field(gt=0)]
    """The cost of missing a row of the class of interest."""


class KeyFigure(ApiModel):
    """A business metric (KPI) computed from events that follow predictions."""

    name: Annotated[str, Field(min_length=1, max_length=120)]
    """Name of the events in the ledger, for example `purchase`."""
    maturity: Annotated[Duration, Field(gt=timedelta(0))]
    """Age at which a prediction is counted, with the events received by then."""
    lowest: SignedDecimal | None = None
    """Lower clipping bound for each prediction's sum of values. Set it together with `highest`.
    With both, the test needs no assumption about the values.
    """
    highest: SignedDecimal | None = None
    """Upper clipping bound for each prediction's sum of values."""


class PerUser(StrEnum):
    """How the events of a user's requests become one value."""

    SUM = "Sum"
    """Their sum, for clicks or revenue. A request adds at least 0, and at most `highest`."""
    MEAN = "Mean"
    """The mean rating of the rated requests. The latest rating of a request counts."""
    MEAN_OF_ALL = "MeanOfAll"
    """The mean rating of all requests. One without a rating counts as `lowest`."""


class MarginUnit(StrEnum):
    """The unit of the margin of a Paired MeanAbsoluteError gate."""

    SHARE = "Share"
    """A share of stable's mean error: 0.05 tolerates 5% more."""
    TARGET = "Target"
    """The unit of the target column."""


class ErrorScale(ApiModel):
    """How the errors of a regression are measured."""

    highest: LargeDecimal | None = None
    """Larger errors are clipped to this value, in the unit of the target column. The test then
    needs no assumption about errors, and outliers cannot dominate. MeanSquaredError instead clips
    each label to this distance from the nearer prediction, and defaults to the 99th percentile of
    stable's hold-out errors.
    """
    margin_unit: MarginUnit | None = None
    """Paired: the unit of `margin`. Default: Share."""


class CounterPair(ApiModel):
    """Two Prometheus counters, given as selectors without a matcher for the revision."""

    bad: Annotated[str, Field(min_length=1, max_length=1024)]
    """Counter of bad events, for example `checkout_failures_total{shop="north"}`."""
    total: Annotated[str, Field(min_length=1, max_length=1024)]
    """Counter of all events."""
    label: Annotated[str, Field(min_length=1, max_length=120)] = "revision"
    """Label that holds the revision name in both counters."""


class Gate(ApiModel):
    """A named statistical check of the candidate."""

    name: Name
    """Name of the gate in analysis steps, status and events."""
    metric: Metric
    """The metric to measure."""
    comparison: Comparison = Field(default_factory=default_comparison)
    """What the candidate is compared with. Default: Relative. FeatureDrift, FeatureSkew and
    SampleRatio are always Absolute. The metrics from Detection to WeightedLoss are always Paired.
    """
    role: GateRole = Field(default_factory=default_role)
    """The effect of a verdict. Default: Guardrail, or Observe for FeatureDrift, because drift
    affects both revisions.
    """
    threshold: Duration | None = None
    """LatencyExceedance: latency above which a response is slow. Must be a histogram bucket
    boundary: 5, 10, 25, 50, 100, 250 or 500 ms, or 1, 2.5, 5 or 10 s. Default: the boundary nearest
    to stable's p99 at the start of the rollout, and its neighbours.
    """
    labels: Labels | None = None
    """How long to wait for labels. Required for Accuracy and MeanAbsoluteError on split traffic,
    and for LabelCoverage. Optional for Paired gates on labels, which default to the `labels` of the
    first Paired gate that has them.
    """
    positive: ClassName | None = None
    """Detection and Cost: the class of interest. Default: that of the model's objective. Accuracy
    on split traffic, and ClassRecall: judge only the recall of this class."""
    costs: ErrorCosts | None = None
    """Cost: the costs of the two kinds of error."""
    loss: Annotated[str, Field(min_length=1, max_length=MAX_LOSS_LENGTH)] | None = None
    """CustomLoss: the loss of one row, which is at least 0 and lower for a better prediction. It is
    an expression of `label`, and of `prediction` or the positive class's `probability`, such as
    `abs(prediction - label) > 0.1 * label`."""
    kpi: KeyFigure | None = None
    """BusinessKPI: the business metric."""
    per_user: PerUser | None = None
    """BusinessKPI: judge one value for each user, from all their requests within `kpi.maturity` of
    the first. Default: only the first request counts."""
    counters: CounterPair | None = None
    """Counters: the Prometheus series."""
    answer: AnswerPart | None = None
    """Relative PredictionShift: the part of each prediction to count. Default: Class. Number and
    Confidence use ten bins, split at the deciles of stable's scores when the gate is first
    evaluated.
    """
    error: ErrorScale | None = None
    """MeanAbsoluteError and MeanSquaredError: how errors are measured."""
    by: Annotated[tuple[ColumnName, ...], Field(max_length=MAX_SEGMENT_COLUMNS)] | None = None
    """Paired and Relative Accuracy and MeanAbsoluteError, Detection, Cost, BrierScore, LogLoss,
    MeanSquaredError, PinballLoss, TopPrecision and CustomLoss: columns whose segments are judged
    separately. Each is a model input, or one of the project's `slices` or `protected` columns. The
    gate is never Safe while one of them cannot be judged. Default: the candidate's `slices` and
    `protected` columns, which delay Safe until the step's `maxDuration` at most. `[]` turns
    segments off. All gates together can name 10 columns."""
    margin: Annotated[LargeDecimal, Field(ge=0)] = Field(default_factory=default_margin)
    """The largest tolerated difference. Relative: a ratio above 1. Default: 1.5, or 1.2 for
    Accuracy, 1.1 for MeanAbsoluteError, 1.25 for LabelCoverage, 2 for PredictionShift (each class
    between half and twice as frequent) and 1.05 for BusinessKPI (a mean of at least 1/1.05 of
    stable's). Absolute: a rate, with no default except 0.001 for FeatureSkew. For
    MeanAbsoluteError it is a mean in the unit of the target column.
    For FeatureDrift (default 2) and SampleRatio (1.25) it is a ratio to the
    profile or the desired share. Paired: a loss of accuracy (default 0.02) or an increase in mean
    error (0.05 of stable's), where 0 requires proof that the candidate is better. For
    PredictionShift it is the share of differing predictions (0.05). RejectionRate: the share of
    requests that the candidate rejects in addition to stable's (0.04). Detection (0.1) and
    ClassRecall (0.5): the share of stable's recall that is lost. Ranking: a loss of ROC AUC (0.02).
    Cost, BrierScore, LogLoss, MeanSquaredError, PinballLoss, CustomLoss and WeightedLoss (0.05),
    PredictedTotal, TopPrecision and WeightedRecall (0.1), and WeightedAccuracy (0.02): a share of
    stable's value.
    """
    tolerance: LargeDecimal | None = None
    """Largest difference from stable that is not harm, in the unit of `margin` and at most
    `margin`. Without it, any proven difference is harm, however small. Available for Paired
    Accuracy and MeanAbsoluteError, and for Relative ErrorRate, Accuracy, MeanAbsoluteError,
    Counters, RejectionRate and LatencyExceedance with a `threshold`. Metrics that are always Paired
    accept it too, and default to half of the margin."""
    alpha: Annotated[Decimal, Field(gt=0, le=0.05)] = Field(default_factory=default_alpha)
    """Probability, over the whole rollout, of a Harm verdict for a healthy candidate. Default:
    0.01, or 0.001 for SampleRatio, where Harm indicates a router fault.
    """
    alpha_safe: Annotated[Decimal, Field(gt=0, le=0.1)] = 0.05
    """Probability of a Safe verdict for a candidate at the margin."""
    min_samples: int = Field(default=100, ge=1, le=1_000_000_000)
    """Minimum number of candidate samples for a Safe verdict. Harm has no minimum."""
    min_days: Annotated[int, Field(ge=0, le=365)] | None = None
    """Paired and Relative gates on labels: the days of rows that Safe needs, and so does any harm
    that is not gross. Set it if the models' errors differ from day to day. 0 ignores the time of
    the rows. Default: that of the first Paired gate that has it, or else 7 once the rows or a
    backtest show such differences."""
    max_burst: Annotated[int, Field(ge=1, le=10_000)] | None = None
    """ErrorRate, LatencyExceedance, Counters and RejectionRate: the most failures on one revision
    that may have one cause, such as a request and its retries. Default: 10. A larger value makes
    the gate slower; 1 assumes that failures are independent."""
    confirm_bursts: bool | None = None
    """RejectionRate, and Absolute gates that accept `maxBurst`: whether the promotion also needs a
    proof, over the whole attempt, that holds for bursts of that size. Default: true."""
    detect_late_harm: bool | None = None
    """Whether half of `alpha` is reserved for harm that begins during the rollout. Default: true.
    Available for the metrics of `maxBurst`, for those of `by`, and for BusinessKPI and
    FeatureSkew."""
    hold_on_suspicion: bool | None = None
    """Whether analysis steps and timed pauses wait while the gate suspects harm: its e-value has
    exceeded 10, and is still above 2. Default: true for the metrics of `by`, and for ErrorRate
    unless the last analysis or pause waits for such a gate. False for others."""
    on_harm: OnHarm | None = None
    """Action when the gate proves harm. Default: Rollback."""
    on_no_data: OnNoData = OnNoData.HOLD
    """Action when the gate has no data for `noDataLimit`. Missing data is never a verdict."""

    @override
    def __repr_args__(self) -> Any:
        """Omit newer fields that are unset, because saved rehearsals are keyed by the `repr`."""
        given = super().__repr_args__()
        newer = {"by", "error", "tolerance", "max_burst", "detect_late_harm", "min_days", "loss"}
        newer |= {"positive", "costs", "confirm_bursts", "hold_on_suspicion", "on_harm", "per_user"}
        return [(name, value) for name, value in given if name not in newer or value is not None]


class TemplateSpec(ApiModel):
    """A reusable set of gates."""

    gates: tuple[Gate, ...] = Field(
        min_length=1,
        max_length=MAX_GATES,
        json_schema_extra={"x-kubernetes-list-map-keys": ["name"]},
    )
    """Gates for every ModelDeployment that references this template. Names must be unique."""
