"""Gate metrics and comparisons, and the defaults for each combination.

These tables are the single source for the types, the admission rules and their CEL.
"""

from collections.abc import Mapping
from enum import StrEnum
from types import MappingProxyType
from typing import Any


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


COMPARISONS: Mapping[Metric, tuple[Comparison, ...]] = MappingProxyType(
    {
        Metric.ERROR_RATE: (Comparison.RELATIVE, Comparison.ABSOLUTE),
        Metric.LATENCY_EXCEEDANCE: (Comparison.RELATIVE, Comparison.ABSOLUTE),
        Metric.ACCURACY: (Comparison.RELATIVE, Comparison.ABSOLUTE, Comparison.PAIRED),
        Metric.MEAN_ABSOLUTE_ERROR: (Comparison.RELATIVE, Comparison.ABSOLUTE, Comparison.PAIRED),
        Metric.PREDICTION_SHIFT: (Comparison.RELATIVE, Comparison.PAIRED),
        Metric.FEATURE_DRIFT: (Comparison.ABSOLUTE,),
        Metric.SAMPLE_RATIO: (Comparison.ABSOLUTE,),
        Metric.LABEL_COVERAGE: (Comparison.RELATIVE,),
        Metric.BUSINESS_KPI: (Comparison.RELATIVE,),
        Metric.COUNTERS: (Comparison.RELATIVE, Comparison.ABSOLUTE),
        Metric.REJECTION_RATE: (Comparison.RELATIVE,),
    }
)
"""The comparisons that each metric supports. The first is the default."""

RATIO_BY_CONSTANT = frozenset({Metric.FEATURE_DRIFT, Metric.SAMPLE_RATIO})
"""Absolute metrics whose reference arrives with the counts. `margin` is a ratio to it."""

NO_RATES = RATIO_BY_CONSTANT | {Metric.MEAN_ABSOLUTE_ERROR}
"""Metrics whose Absolute `margin` is not a share of requests."""

TOLERANT_METRICS: Mapping[Comparison, frozenset[Metric]] = MappingProxyType(
    {
        Comparison.RELATIVE: frozenset(
            {
                Metric.ERROR_RATE,
                Metric.LATENCY_EXCEEDANCE,
                Metric.ACCURACY,
                Metric.MEAN_ABSOLUTE_ERROR,
                Metric.COUNTERS,
                Metric.REJECTION_RATE,
            }
        ),
        Comparison.PAIRED: frozenset({Metric.ACCURACY, Metric.MEAN_ABSOLUTE_ERROR}),
    }
)
"""Gates that accept a `tolerance`. LatencyExceedance also needs a `threshold` for it."""

BURST_METRICS = frozenset(
    {Metric.ERROR_RATE, Metric.LATENCY_EXCEEDANCE, Metric.COUNTERS, Metric.REJECTION_RATE}
)
"""Gates that accept `maxBurst`."""
DEFAULT_MAX_BURST = 10
LATE_HARM_METRICS = BURST_METRICS | {
    Metric.ACCURACY,
    Metric.MEAN_ABSOLUTE_ERROR,
    Metric.BUSINESS_KPI,
}
"""Gates that accept `detectLateHarm`."""

NO_MARGIN = 0.0
"""Placeholder for a missing margin that has no default. Admission rejects it."""

MARGINS: Mapping[tuple[Metric, Comparison], float] = MappingProxyType(
    {
        (Metric.ERROR_RATE, Comparison.RELATIVE): 1.5,
        (Metric.LATENCY_EXCEEDANCE, Comparison.RELATIVE): 1.5,
        (Metric.ACCURACY, Comparison.RELATIVE): 1.2,
        (Metric.ACCURACY, Comparison.PAIRED): 0.02,
        (Metric.MEAN_ABSOLUTE_ERROR, Comparison.RELATIVE): 1.1,
        (Metric.MEAN_ABSOLUTE_ERROR, Comparison.PAIRED): 0.05,
        (Metric.PREDICTION_SHIFT, Comparison.RELATIVE): 2.0,
        (Metric.PREDICTION_SHIFT, Comparison.PAIRED): 0.05,
        (Metric.FEATURE_DRIFT, Comparison.ABSOLUTE): 2.0,
        (Metric.SAMPLE_RATIO, Comparison.ABSOLUTE): 1.25,
        (Metric.LABEL_COVERAGE, Comparison.RELATIVE): 1.25,
        (Metric.BUSINESS_KPI, Comparison.RELATIVE): 1.05,
        (Metric.COUNTERS, Comparison.RELATIVE): 1.5,
        (Metric.REJECTION_RATE, Comparison.RELATIVE): 0.04,
    }
)
"""Default margins. An Absolute rate has no default, because it depends on the service.

Source: 1.5 for ratios of rates is the lowest of the margins (1.5 to 2) whose time to a verdict is
known at 2 to 20 requests/s. Wrong predictions are more frequent than errors, so 1.2 can be proven.
About 1,000 labelled pairs prove two points of accuracy when 5% of predictions differ. As many prove
5% of a mean error, and about 5,000 unpaired predictions prove 10%. A class predicted twice or half
as often is a large effect according to Cohen (w of 0.5 at a share of 20%). 1.25 is the
bioequivalence limit for ratios (EMA, CPMP/EWP/QWP/1401/98 Rev. 1). About 100,000 predictions per
revision resolve 5% of a mean at a conversion rate of 10%.
"""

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
    return MARGINS.get((gate["metric"], gate["comparison"]), NO_MARGIN)


def default_alpha(gate: Mapping[str, Any]) -> float:
    """Return the default false alarm probability of a gate."""
    return SAMPLE_RATIO_ALPHA if gate["metric"] is Metric.SAMPLE_RATIO else ALPHA


def default_role(gate: Mapping[str, Any]) -> GateRole:
    """Return the default role. FeatureDrift only observes, since drift affects both revisions."""
    return GateRole.OBSERVE if gate["metric"] is Metric.FEATURE_DRIFT else GateRole.GUARDRAIL
