"""States in plain words what a gate tests. Harm and safety have different limits."""

from sluice_core.api.gate import OnHarm
from sluice_core.api.metric import METRICS, PAIRED_ONLY, get_baseline
from sluice_core.api.v1alpha1 import Comparison, Gate, MarginUnit, Metric
from sluice_judge.gates import build_hypotheses
from sluice_judge.pairs.recall import HALF, MANY_TIMES, SLACK, compute_flag_limits
from sluice_judge.segment_e_values import THIN_SHARE, compute_limits
from sluice_judge.segment_findings import SegmentFinding, format_figures, format_limit
from sluice_operator.rollout.status import GateState

_EXAMPLE_SHARES = (0.5, 0.1)


def describe_harm(gate: Gate, *, is_brief: bool = False) -> str:
    """Return what a Harm verdict proves, as the predicate of a sentence about the candidate.

    With `is_brief`, the text does not point out that a gate has no tolerance.
    """
    if gate.metric is Metric.DETECTION:
        return _describe_detection_harm(gate)
    if gate.metric is Metric.PREDICTED_TOTAL:
        return describe_trade_off(gate)
    if gate.metric in PAIRED_ONLY:
        return _describe(gate, "more", build_hypotheses(gate).tolerance)
    if gate.comparison is Comparison.ABSOLUTE or gate.metric is Metric.PREDICTION_SHIFT:
        limit = None if gate.metric is Metric.SAMPLE_RATIO else gate.margin
    else:
        limit = gate.tolerance or None
    if limit is None:
        return _describe_any_difference(gate) + ("" if is_brief else " (even slightly)")
    return _describe(gate, "more", limit)


def describe_safety(gate: Gate) -> str:
    """Return what a Safe verdict proves, as the predicate of a sentence about the candidate."""
    within, baseline = _describe(gate, "less", gate.margin), get_baseline(gate.name)
    match gate.metric:
        case Metric.DETECTION:
            recall = within if gate.margin else f"has a higher recall than {baseline}"
            return (
                f"{recall}, and flags less than {compute_flag_limits(gate.margin).safe:g} times as"
                " many rows, or proportionally more with a higher recall"
            )
        case Metric.PREDICTED_TOTAL:
            return f"{within}, or adds less than that to {baseline}'s distance from the true total"
        case Metric.CLASS_RECALL:
            return within
        case _:
            is_strict = gate.comparison is Comparison.PAIRED and not gate.margin
            return f"is better than {baseline} on the same requests" if is_strict else within


def describe_trade_off(gate: Gate) -> str:
    """Return what pauses a rollout without a Harm verdict, or "" if the metric has no such case."""
    if gate.metric is Metric.PREDICTED_TOTAL:
        return f"{_describe(gate, 'more', gate.margin)}, and no labels justify that"
    if gate.metric is not Metric.DETECTION:
        return ""
    limits = compute_flag_limits(gate.margin)
    return (
        f"loses recall and flags less than {max(limits.fewer, 0):g} times as many rows, or flags"
        f" more than {limits.more:g} times as many without a matching gain in recall, or more than"
        f" {MANY_TIMES:g} times as many"
    )


def _describe_detection_harm(gate: Gate) -> str:
    tolerance = build_hypotheses(gate).tolerance
    lost, flags = _describe(gate, "more", tolerance), compute_flag_limits(gate.margin).harm
    if tolerance < HALF and flags > 0:
        lost += f" while it flags over {flags:g} times as many rows, or halves the recall"
    return f"{lost}, or halves the precision without a clear gain in recall"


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
    baseline, known = get_baseline(gate.name), METRICS[gate.metric]
    if gate.positive is not None:
        return f"misses the class {gate.positive!r} more often than {baseline}"
    return (
        known.any_harm.format(baseline=baseline) or f"{known.predicate} more often than {baseline}"
    )


def _describe(gate: Gate, side: str, limit: float) -> str:
    bound, percent = f"{side} than {limit:g}", f"{side} than {100 * limit:g}"
    in_target = gate.error is not None and gate.error.margin_unit is MarginUnit.TARGET
    some, relation = ("some", "above") if side == "more" else ("every", "below")
    of_class = "" if gate.positive is None else f" of the class {gate.positive!r}"
    baseline, known = get_baseline(gate.name), METRICS[gate.metric]
    classes = "some class" if side == "more" else f"every class that {baseline} regularly finds"
    if template := known.limits.get(gate.comparison):
        return template.format(
            bound=bound,
            percent=percent,
            points="point" if percent.endswith(" 1") else "points",
            some=some,
            baseline=baseline,
            of_class=of_class,
            classes=classes if gate.positive is None else f"the class {gate.positive!r}",
            slack=100 * SLACK,
        )
    noun, rows = known.noun, of_class and f" on rows{of_class}"
    if gate.comparison is Comparison.PAIRED and known.is_higher_better:
        return f"loses {percent}% of {baseline}'s {noun}"
    if gate.comparison is Comparison.PAIRED:
        return (
            f"increases the {noun} by {bound if in_target else f'{percent}%'} on the same requests"
        )
    if gate.comparison is Comparison.ABSOLUTE:
        return f"{known.predicate} {percent}% of the time{rows}"
    return f"has a rate of {noun} {relation} {limit:g} times that of stable{rows}"


def describe_verdicts(gate: Gate) -> str:
    """Return each possible finding of a gate with its condition."""
    harm = "Harm, which pauses the rollout," if gate.on_harm is OnHarm.PAUSE else "Harm"
    conditions = {
        harm: "" if gate.metric is Metric.PREDICTED_TOTAL else describe_harm(gate),
        "Safe": describe_safety(gate),
        "a trade-off": describe_trade_off(gate),
    }
    return "; ".join(f"{finding} if it {text}" for finding, text in conditions.items() if text)


def describe_goal(gate: Gate, state: GateState) -> str:
    """Return what Safe proves, which changes when a user accepts a detector's trade-off."""
    if not (state.evidence.paired and state.evidence.paired.tally.matches_flags):
        return describe_safety(gate)
    recall = f"{get_baseline(gate.name)}'s recall"
    return f"loses less than {100 * gate.margin:g}% of {recall} if both flag as many rows"
