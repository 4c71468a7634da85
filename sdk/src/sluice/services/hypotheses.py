"""States in plain words what a gate tests. Harm and safety have different limits."""

from sluice_core.api.metric import METRICS
from sluice_core.api.v1alpha1 import Comparison, Gate, MarginUnit, Metric
from sluice_operator.judge.segment_e_values import THIN_SHARE, compute_limits
from sluice_operator.judge.segment_findings import SegmentFinding, format_figures, format_limit
from sluice_operator.rollout.gates import build_hypotheses

ANY_AMOUNT = " (even slightly)"
"""Qualifies a hypothesis of harm that has no tolerance."""
_EXAMPLE_SHARES = (0.5, 0.1)


def describe_harm(gate: Gate) -> str:
    """Return what a Harm verdict proves, as the predicate of a sentence about the candidate."""
    if gate.comparison is Comparison.ABSOLUTE or gate.metric is Metric.PREDICTION_SHIFT:
        limit = None if gate.metric is Metric.SAMPLE_RATIO else gate.margin
    else:
        limit = gate.tolerance or None
    return _describe_any_difference(gate) if limit is None else _describe(gate, "more", limit)


def describe_safety(gate: Gate) -> str:
    """Return what a Safe verdict proves, as the predicate of a sentence about the candidate."""
    if gate.comparison is Comparison.PAIRED and not gate.margin:
        return "is better than stable on the same requests"
    return _describe(gate, "less", gate.margin)


def describe_segment_harm(gate: Gate, segment: SegmentFinding) -> str:
    """Return what Harm in a segment proves about the candidate, with the segment's figures."""
    harm = _describe(gate, "more", float(f"{segment.tolerance:.3g}"))
    return f"{harm} in segment {segment.name}: {format_figures(build_hypotheses(gate), segment)}"


def describe_segment_limits(gate: Gate) -> str:
    """Return both hypotheses of a gate's segments, with the limits for some shares."""
    test = build_hypotheses(gate)
    limits = {share: compute_limits(test, share) for share in _EXAMPLE_SHARES}
    harm, safe = (
        ", ".join(
            f"{format_limit(test, pair[side])} at {share:.0%}" for share, pair in limits.items()
        )
        for side in (0, 1)
    )
    return (
        f"Harm if one segment exceeds the tolerance for its share of the predictions ({harm});"
        f" Safe only if every segment with a share of at least {THIN_SHARE:.0%} is within its"
        f" margin ({safe})"
    )


def _describe_any_difference(gate: Gate) -> str:
    other = {
        Metric.SAMPLE_RATIO: "does not receive its configured share of requests",
        Metric.LABEL_COVERAGE: "gets labels more or less often than stable",
        Metric.BUSINESS_KPI: "has a lower business metric than stable",
        Metric.MEAN_ABSOLUTE_ERROR: "has a higher mean error than stable",
        Metric.REJECTION_RATE: "rejects more requests than stable",
    }
    worse = other.get(gate.metric) or f"{METRICS[gate.metric].predicate} more often than stable"
    return worse + ANY_AMOUNT


def _describe(gate: Gate, side: str, limit: float) -> str:
    bound, percent = f"{side} than {limit:g}", f"{side} than {100 * limit:g}"
    in_target = gate.error is not None and gate.error.margin_unit is MarginUnit.TARGET
    points = "point" if percent.endswith(" 1") else "points"
    some, relation = ("some", "above") if side == "more" else ("every", "below")
    own: dict[tuple[Metric, Comparison | None], str] = {
        (Metric.ACCURACY, Comparison.PAIRED): (
            f"loses {percent} {points} of accuracy against stable on the same requests"
        ),
        (Metric.MEAN_ABSOLUTE_ERROR, Comparison.PAIRED): (
            f"increases the mean error by {bound if in_target else f'{percent}%'} on the same"
            " requests"
        ),
        (Metric.MEAN_ABSOLUTE_ERROR, Comparison.RELATIVE): f"has {bound} times stable's mean error",
        (Metric.MEAN_ABSOLUTE_ERROR, Comparison.ABSOLUTE): f"has a mean error of {bound}",
        (Metric.PREDICTION_SHIFT, Comparison.PAIRED): (
            f"disagrees with stable on {percent}% of the same requests"
        ),
        (Metric.PREDICTION_SHIFT, Comparison.RELATIVE): (
            f"differs from stable by a factor of {bound} in the share of {some} class or bin"
        ),
        (Metric.FEATURE_DRIFT, None): (
            f"gets inputs that differ from training by a factor of {bound} in {some} bin"
        ),
        (Metric.SAMPLE_RATIO, None): f"gets a share whose odds are off by a factor of {bound}",
        (Metric.LABEL_COVERAGE, None): (
            f"differs from stable by a factor of {bound} in predictions without a label"
        ),
        (Metric.BUSINESS_KPI, None): f"lowers the business metric by a factor of {bound}",
        (Metric.REJECTION_RATE, None): (
            f"raises the rejection rate by {percent} percentage {points}"
        ),
    }
    if text := own.get((gate.metric, gate.comparison)) or own.get((gate.metric, None)):
        return text
    if gate.comparison is Comparison.ABSOLUTE:
        return f"{METRICS[gate.metric].predicate} {percent}% of the time"
    return f"has a rate of {METRICS[gate.metric].noun} {relation} {limit:g} times that of stable"
