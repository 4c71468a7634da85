"""Gate metrics and comparisons, and the defaults for each combination.

`METRICS` defines each metric once. The types, the admission rules and their CEL, the rollout rules
and the messages derive from it. `sluice_judge.pairs.measures` has the losses, which need NumPy.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from types import MappingProxyType
from typing import Any, Literal


class GateRole(StrEnum):
    """The effect of a gate's verdict."""

    GUARDRAIL = "Guardrail"
    """Proven harm rolls the candidate back at any time."""
    OBJECTIVE = "Objective"
    """Must be proven safe before the candidate gets more than `maxWeightBeforeObjectives`. Proven
    harm rolls the candidate back.
    """
    OBSERVE = "Observe"
    """The verdict is reported but has no effect."""


class Metric(StrEnum):
    """The metric that a gate measures."""

    ERROR_RATE = "ErrorRate"
    """Requests that the revision failed (5xx), out of all that it did not reject as invalid."""
    LATENCY_EXCEEDANCE = "LatencyExceedance"
    """Share of responses slower than `threshold`. Without a threshold, the gate uses stable's p99
    at the start of the rollout and the neighbouring bucket boundaries.
    """
    ACCURACY = "Accuracy"
    """Wrong predictions among those whose label has arrived."""
    MEAN_ABSOLUTE_ERROR = "MeanAbsoluteError"
    """Mean absolute difference between a regression's predictions and their labels."""
    PREDICTION_SHIFT = "PredictionShift"
    """Frequency of each predicted class or score decile (see `answer`). Paired: how often the
    revisions give different predictions for the same request.
    """
    FEATURE_DRIFT = "FeatureDrift"
    """Frequency of inputs in each bin of the package's profile."""
    SAMPLE_RATIO = "SampleRatio"
    """Whether the candidate receives its configured share of requests."""
    LABEL_COVERAGE = "LabelCoverage"
    """Mature predictions without a label. A model can influence which requests get a label."""
    BUSINESS_KPI = "BusinessKPI"
    """Mean value of the events that follow a prediction, such as purchases."""
    COUNTERS = "Counters"
    """The ratio of two custom Prometheus counters."""
    REJECTION_RATE = "RejectionRate"
    """Requests that the revision rejected as invalid (4xx), out of all that it received."""
    FEATURE_SKEW = "FeatureSkew"
    """Sampled rows whose features from the online store are wrong, according to the monitor."""
    DETECTION = "Detection"
    """Recall and precision of the class of interest. It needs only the labels of that class."""
    COST = "Cost"
    """Mean cost of false positives and false negatives."""
    CLASS_RECALL = "ClassRecall"
    """The recall of each class."""
    BRIER_SCORE = "BrierScore"
    """Mean squared error of a binary classifier's probabilities."""
    LOG_LOSS = "LogLoss"
    """Log loss of a binary classifier's probabilities, which are clipped at 0.001 and 0.999."""
    RANKING = "Ranking"
    """ROC AUC of a binary classifier's probabilities."""
    MEAN_SQUARED_ERROR = "MeanSquaredError"
    """Mean squared difference between a regression's predictions and their labels."""
    PREDICTED_TOTAL = "PredictedTotal"
    """The sum of the predicted numbers or probabilities. It may move only towards the true sum."""
    PINBALL_LOSS = "PinballLoss"
    """Mean pinball loss (quantile loss) at the `quantile` of the model's objective."""
    TOP_PRECISION = "TopPrecision"
    """Precision in each model's highest-scoring rows. Their share is the objective's `capacity`."""
    CUSTOM_LOSS = "CustomLoss"
    """The mean of your own `loss`, an expression of each row's label and prediction."""
    WEIGHTED_RECALL = "WeightedRecall"
    """The share of the positives' `weight` that a model finds."""
    WEIGHTED_ACCURACY = "WeightedAccuracy"
    """The share of all rows' `weight` that has the right class."""
    WEIGHTED_LOSS = "WeightedLoss"
    """The objective's error, cost or Brier score, by `weight`."""


class Comparison(StrEnum):
    """What the candidate is compared with."""

    RELATIVE = "Relative"
    """The stable revision over the same period. `margin` is the largest tolerated ratio."""
    ABSOLUTE = "Absolute"
    """A constant: `margin`, the profile for FeatureDrift, or the desired share for SampleRatio."""
    PAIRED = "Paired"
    """The stable revision on the same request. `margin` is the largest tolerated loss or, for
    PredictionShift, the largest tolerated share of differing predictions.
    """


class Family(Enum):
    """What a metric counts, which determines the fields and rules that apply to its gates."""

    FAILURES = auto()
    """Requests that went wrong. They are known at once, and can come in bursts."""
    QUALITY = auto()
    """Differences between predictions and their labels."""
    ASPECT = auto()
    """One property of predictions, which alone does not show that their quality is as good."""
    COVERAGE = auto()
    """Mature predictions, including those without a label."""
    EVENTS = auto()
    """Business events that follow predictions."""
    DISTRIBUTION = auto()
    """Frequencies of classes, bins or revisions."""
    FEATURES = auto()
    """Served features that the monitor has computed again. Rows that share a key fail together."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MetricDefinition:
    """The properties of a metric that do not depend on its data source."""

    family: Family
    margins: Mapping[Comparison, float]
    """The supported comparisons with their default margins. The first comparison is the default."""
    noun: str
    """The name of what is counted, in messages."""
    predicate: str = ""
    """For a rate: what a revision does in a bad event, as in "the candidate is slow"."""
    axis: str = ""
    """For a rate: the name of a bad event in plots."""
    harm: str = ""
    """The cause of a rollback, as in "rolled back, because it was too slow"."""
    reads: Literal["classes", "flags", "scores", "numbers"] | None = None
    """What a Paired gate compares with labels. Flags mark the rows of the positive class."""
    scale: Literal["Change", "Difference", "Ratio", "Value"] = "Change"
    """How a Paired gate's estimate relates to stable. A Change is a share of stable's value."""
    is_higher_better: bool = False
    """Whether a Paired gate's estimate rises with quality. Otherwise it estimates a loss."""
    is_share: bool = False
    """Whether the values of segments are shown as percentages."""
    only_positives: bool = False
    """Whether only the labels of positives count."""
    is_weighted: bool = False
    """Whether each row needs a weight. Tables and shadows can have one, canaries cannot."""
    limits: Mapping[Comparison, str] = field(default_factory=dict)
    """What a candidate does at a limit, if the usual phrase with `noun` or `predicate` does not
    fit. `sluice.services.rollouts.hypotheses` fills in these templates."""
    any_harm: str = ""
    """The template for a gate without a tolerance, if the phrase with `predicate` does not fit."""
    ratio_title: str = ""
    """The title of the plot of a ratio, if "`noun`, relative to stable" does not fit."""


NO_MARGIN = 0.0
"""Placeholder for a missing margin that has no default. Admission rejects it."""

_RELATIVE, _ABSOLUTE, _PAIRED = Comparison.RELATIVE, Comparison.ABSOLUTE, Comparison.PAIRED
METRICS: Mapping[Metric, MetricDefinition] = MappingProxyType(
    {
        Metric.ERROR_RATE: MetricDefinition(
            family=Family.FAILURES,
            margins={_RELATIVE: 1.5, _ABSOLUTE: NO_MARGIN},
            noun="errors",
            predicate="fails requests",
            axis="failed",
            harm="it failed too many requests",
        ),
        Metric.LATENCY_EXCEEDANCE: MetricDefinition(
            family=Family.FAILURES,
            margins={_RELATIVE: 1.5, _ABSOLUTE: NO_MARGIN},
            noun="slow responses",
            predicate="is slow",
            axis="slow",
            harm="it was too slow",
        ),
        Metric.ACCURACY: MetricDefinition(
            family=Family.QUALITY,
            margins={_RELATIVE: 1.2, _ABSOLUTE: NO_MARGIN, _PAIRED: 0.02},
            noun="incorrect predictions",
            predicate="is wrong",
            axis="wrong",
            harm="it was less accurate",
            reads="classes",
            scale="Difference",
            is_higher_better=True,
            is_share=True,
            limits={
                _PAIRED: (
                    "loses {percent} {points} of accuracy against {baseline} on the same requests"
                )
            },
        ),
        Metric.MEAN_ABSOLUTE_ERROR: MetricDefinition(
            family=Family.QUALITY,
            margins={_RELATIVE: 1.1, _ABSOLUTE: NO_MARGIN, _PAIRED: 0.05},
            noun="mean error",
            harm="its prediction errors were larger",
            reads="numbers",
            limits={
                _RELATIVE: "has {bound} times stable's mean error",
                _ABSOLUTE: "has a mean error of {bound}",
            },
            any_harm="has a higher mean error than {baseline}",
        ),
        Metric.PREDICTION_SHIFT: MetricDefinition(
            family=Family.DISTRIBUTION,
            margins={_RELATIVE: 2.0, _PAIRED: 0.05},
            noun="predictions",
            harm="its predictions differed too much",
            scale="Value",
            limits={
                _RELATIVE: (
                    "differs from stable by a factor of {bound} in the share of {some} class or bin"
                ),
                _PAIRED: "disagrees with stable on {percent}% of the same requests",
            },
            ratio_title="Share of the most shifted class or bin, relative to stable",
        ),
        Metric.FEATURE_DRIFT: MetricDefinition(
            family=Family.DISTRIBUTION,
            margins={_ABSOLUTE: 2.0},
            noun="inputs",
            harm="its inputs differed from those in training",
            limits={
                _ABSOLUTE: (
                    "gets inputs that differ from training by a factor of {bound} in {some} bin"
                )
            },
            ratio_title="Share of the most drifted bin, relative to training",
        ),
        Metric.SAMPLE_RATIO: MetricDefinition(
            family=Family.DISTRIBUTION,
            margins={_ABSOLUTE: 1.25},
            noun="requests",
            harm="it did not get its share of the requests",
            limits={_ABSOLUTE: "gets a share whose odds are off by a factor of {bound}"},
            any_harm="does not receive its configured share of requests",
            ratio_title="Odds of receiving a request, relative to the desired odds",
        ),
        Metric.LABEL_COVERAGE: MetricDefinition(
            family=Family.COVERAGE,
            margins={_RELATIVE: 1.25},
            noun="unlabelled predictions",
            axis="unlabelled",
            harm="it got labels more or less often than stable",
            limits={
                _RELATIVE: (
                    "differs from stable by a factor of {bound} in predictions without a label"
                )
            },
            any_harm="gets labels more or less often than stable",
        ),
        Metric.BUSINESS_KPI: MetricDefinition(
            family=Family.EVENTS,
            margins={_RELATIVE: 1.05},
            noun="business metric",
            harm="it harmed a business metric",
            limits={_RELATIVE: "lowers the business metric by a factor of {bound}"},
            any_harm="has a lower business metric than stable",
        ),
        Metric.COUNTERS: MetricDefinition(
            family=Family.FAILURES,
            margins={_RELATIVE: 1.5, _ABSOLUTE: NO_MARGIN},
            noun="bad events",
            predicate="causes bad events",
            axis="bad events",
            harm="it caused too many bad events",
        ),
        Metric.REJECTION_RATE: MetricDefinition(
            family=Family.FAILURES,
            margins={_RELATIVE: 0.04},
            noun="rejected requests",
            axis="rejected",
            harm="it rejected too many requests",
            limits={_RELATIVE: "raises the rejection rate by {percent} percentage {points}"},
            any_harm="rejects more requests than stable",
        ),
        Metric.FEATURE_SKEW: MetricDefinition(
            family=Family.FEATURES,
            margins={_ABSOLUTE: 0.001},
            noun="rows with wrong features",
            predicate="receives wrong features",
            axis="wrong features",
            harm="its features differed from those in training",
        ),
        Metric.DETECTION: MetricDefinition(
            family=Family.QUALITY,
            margins={_PAIRED: 0.1},
            noun="recall",
            harm="its recall or precision was lower",
            reads="flags",
            scale="Ratio",
            is_higher_better=True,
            is_share=True,
            only_positives=True,
            limits={_PAIRED: "loses {percent}% of {baseline}'s recall{of_class}"},
            ratio_title="Recall, relative to {baseline}",
        ),
        Metric.COST: MetricDefinition(
            family=Family.QUALITY,
            margins={_PAIRED: 0.05},
            noun="mean cost",
            harm="its errors cost more",
            reads="flags",
        ),
        Metric.CLASS_RECALL: MetricDefinition(
            family=Family.ASPECT,
            margins={_PAIRED: 0.5},
            noun="recall by class",
            harm="it missed more rows of a class",
            reads="classes",
            scale="Ratio",
            is_higher_better=True,
            limits={
                _PAIRED: (
                    "loses {percent}% of {baseline}'s recall, plus {slack:g} points, in {classes}"
                )
            },
            ratio_title="Recall of the class nearest to harm, relative to {baseline}",
        ),
        Metric.BRIER_SCORE: MetricDefinition(
            family=Family.QUALITY,
            margins={_PAIRED: 0.05},
            noun="Brier score",
            harm="its probabilities were less accurate",
            reads="scores",
        ),
        Metric.LOG_LOSS: MetricDefinition(
            family=Family.QUALITY,
            margins={_PAIRED: 0.05},
            noun="log loss",
            harm="its probabilities were less accurate",
            reads="scores",
        ),
        Metric.RANKING: MetricDefinition(
            family=Family.ASPECT,
            margins={_PAIRED: 0.02},
            noun="ROC AUC",
            harm="its ROC AUC was lower",
            reads="scores",
            scale="Difference",
            is_higher_better=True,
            only_positives=True,
            limits={_PAIRED: "loses {bound} of ROC AUC against {baseline} on the same requests"},
        ),
        Metric.MEAN_SQUARED_ERROR: MetricDefinition(
            family=Family.QUALITY,
            margins={_PAIRED: 0.05},
            noun="mean squared error",
            harm="its prediction errors were larger",
            reads="numbers",
        ),
        Metric.PREDICTED_TOTAL: MetricDefinition(
            family=Family.ASPECT,
            margins={_PAIRED: 0.1},
            noun="predicted total",
            reads="numbers",
            limits={_PAIRED: "moves the predicted total by {percent}%"},
        ),
        Metric.PINBALL_LOSS: MetricDefinition(
            family=Family.QUALITY,
            margins={_PAIRED: 0.05},
            noun="pinball loss",
            harm="its quantile forecasts were less accurate",
            reads="numbers",
        ),
        Metric.TOP_PRECISION: MetricDefinition(
            family=Family.QUALITY,
            margins={_PAIRED: 0.1},
            noun="recall at capacity",
            harm="its top rows had fewer positives",
            reads="scores",
            is_higher_better=True,
            is_share=True,
            only_positives=True,
        ),
        Metric.CUSTOM_LOSS: MetricDefinition(
            family=Family.QUALITY,
            margins={_PAIRED: 0.05},
            noun="custom loss",
            harm="its custom loss was higher",
        ),
        Metric.WEIGHTED_RECALL: MetricDefinition(
            family=Family.ASPECT,
            margins={_PAIRED: 0.1},
            noun="weighted recall",
            harm="its weighted recall was lower",
            is_higher_better=True,
            only_positives=True,
            is_weighted=True,
        ),
        Metric.WEIGHTED_ACCURACY: MetricDefinition(
            family=Family.ASPECT,
            margins={_PAIRED: 0.02},
            noun="weighted accuracy",
            harm="its weighted accuracy was lower",
            is_higher_better=True,
            is_weighted=True,
        ),
        Metric.WEIGHTED_LOSS: MetricDefinition(
            family=Family.ASPECT,
            margins={_PAIRED: 0.05},
            noun="weighted loss",
            harm="its weighted loss was higher",
            is_weighted=True,
        ),
    }
)
"""Every metric. An Absolute rate that depends on the service has no default margin.

Source: 1.5 for ratios of rates is the lowest of the margins (1.5 to 2) whose time to a verdict is
known at 2 to 20 requests/s. Wrong predictions are more frequent than errors, so 1.2 can be proven.
About 1,000 labelled pairs prove two points of accuracy when 5% of predictions differ. As many prove
5% of a mean error, and about 5,000 unpaired predictions prove 10%. A class predicted twice or half
as often is a large effect according to Cohen (w of 0.5 at a share of 20%). 1.25 is the
bioequivalence limit for ratios (EMA, CPMP/EWP/QWP/1401/98 Rev. 1). About 100,000 predictions per
revision resolve 5% of a mean at a conversion rate of 10%. Correct features are never wrong, and
about 5,000 rows prove less than 0.1%. About 400 positives prove a tenth of a recall of 50%.
"""


def select_metrics(matches: Callable[[MetricDefinition], bool]) -> frozenset[Metric]:
    """Return the metrics whose definition matches."""
    return frozenset(metric for metric, one in METRICS.items() if matches(one))


def _select(*families: Family) -> frozenset[Metric]:
    return select_metrics(lambda one: one.family in families)


COMPARISONS: Mapping[Metric, tuple[Comparison, ...]] = MappingProxyType(
    {metric: tuple(one.margins) for metric, one in METRICS.items()}
)
"""The comparisons that each metric supports. The first is the default."""

RATIO_BY_CONSTANT = frozenset({Metric.FEATURE_DRIFT, Metric.SAMPLE_RATIO})
"""Absolute metrics whose reference arrives with the counts. `margin` is a ratio to it."""
NO_RATES = RATIO_BY_CONSTANT | {Metric.MEAN_ABSOLUTE_ERROR}
"""Metrics whose Absolute `margin` is not a share of requests."""
LABEL_METRICS = _select(Family.QUALITY)
"""Metrics that compare predictions with labels. Their gates accept `by`."""
TALLY_METRICS = _select(Family.QUALITY, Family.ASPECT)
"""Metrics whose Paired gates are judged on the ledger's pair log, and accept `labels`."""
PAIRED_ONLY = select_metrics(lambda one: one.margins.keys() == {_PAIRED})
"""Metrics that need both predictions for a row. Their tolerance defaults to half of the margin."""
ERROR_METRICS = frozenset({Metric.MEAN_ABSOLUTE_ERROR, Metric.MEAN_SQUARED_ERROR})
"""Metrics of a regression's errors. Their gates accept `error`."""
FLAG_METRICS = select_metrics(lambda one: one.reads == "flags")
CLASS_METRICS = select_metrics(lambda one: one.reads == "classes") | FLAG_METRICS
SCORE_METRICS = select_metrics(lambda one: one.reads == "scores")
NUMBER_METRICS = select_metrics(lambda one: one.reads == "numbers")
REGRESSION_METRICS = NUMBER_METRICS & LABEL_METRICS
"""Metrics of prediction quality that apply only to regressions."""
WEIGHTED_METRICS = select_metrics(lambda one: one.is_weighted)
POSITIVE_METRICS = select_metrics(lambda one: one.only_positives)
VS_ANCHOR = "-vs-anchor"
"""Ends the name of a built-in gate that compares with the anchor; see `rollout.anchor`."""
COVERAGE_METRICS = _select(Family.COVERAGE)
"""Metrics that always wait for labels, and require no minimum share of them."""
DELAYED_METRICS = _select(Family.QUALITY, Family.ASPECT, Family.COVERAGE, Family.EVENTS)
"""Metrics that wait for labels or events."""
BURST_METRICS = _select(Family.FAILURES)
"""Gates that accept `maxBurst`."""
DEFAULT_MAX_BURST = 10
LATE_HARM_METRICS = _select(Family.FAILURES, Family.QUALITY, Family.EVENTS, Family.FEATURES)
"""Gates that accept `detectLateHarm`."""
TOLERANT_METRICS: Mapping[Comparison, frozenset[Metric]] = MappingProxyType(
    {_RELATIVE: BURST_METRICS | LABEL_METRICS, _PAIRED: TALLY_METRICS}
)
"""Gates that accept a `tolerance`. LatencyExceedance also needs a `threshold` for it."""

ALPHA, SAMPLE_RATIO_ALPHA = 0.01, 0.001
"""SampleRatio has a lower alpha because it is checked throughout every rollout and fails only if
the router does. A false alarm makes users search for a fault that does not exist.

Source: Fabijan et al., Diagnosing Sample Ratio Mismatch (KDD 2019), with a threshold of 0.0005.
"""


def default_comparison(gate: Mapping[str, Any]) -> Comparison:
    """Return the default comparison for a gate's metric."""
    return COMPARISONS[gate["metric"]][0]


def default_margin(gate: Mapping[str, Any]) -> float:
    """Return the default margin of a gate, or `NO_MARGIN` if it has none."""
    error = gate.get("error")
    if error is not None and error.margin_unit == "Target":
        return NO_MARGIN
    return METRICS[gate["metric"]].margins.get(gate["comparison"], NO_MARGIN)


def default_alpha(gate: Mapping[str, Any]) -> float:
    """Return the default false alarm probability of a gate."""
    return SAMPLE_RATIO_ALPHA if gate["metric"] is Metric.SAMPLE_RATIO else ALPHA


def default_role(gate: Mapping[str, Any]) -> GateRole:
    """Return the default role. FeatureDrift only observes, since drift affects both revisions."""
    return GateRole.OBSERVE if gate["metric"] is Metric.FEATURE_DRIFT else GateRole.GUARDRAIL


def get_baseline(gate: str) -> str:
    """Return the name in messages of the model that a gate compares the candidate with."""
    return "the anchor" if gate.endswith(VS_ANCHOR) else "stable"
