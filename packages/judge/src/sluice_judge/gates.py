"""Derives a gate's test, and the query for its sums, from the gate's fields."""

from collections.abc import Iterator
from functools import lru_cache

from sluice_core.api.metric import (
    BURST_METRICS,
    COVERAGE_METRICS,
    DEFAULT_MAX_BURST,
    LABEL_METRICS,
    LATE_HARM_METRICS,
    PAIRED_ONLY,
    TALLY_METRICS,
)
from sluice_core.api.scalars import format_duration
from sluice_core.api.v1alpha1 import AnswerPart, Comparison, Gate, MarginUnit, Metric
from sluice_core.tally import ModelObjective, TallyQuery

from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.policy import AMOUNT, choose_quality_metric, choose_weighted_metric


def build_gate_query(
    gate: Gate, objective: ModelObjective, *, matches_flags: bool = False
) -> TallyQuery:
    """Return how pairs become the sums of a gate."""
    is_weighted = gate.metric is choose_weighted_metric(objective)
    metric = choose_quality_metric(objective) if is_weighted else gate.metric
    cap = objective.error_cap if metric is Metric.MEAN_SQUARED_ERROR else None
    return TallyQuery(
        is_numeric=objective.goal == AMOUNT,
        is_multiclass=objective.positive is None,
        positive=gate.positive or objective.positive,
        only_positive_class=gate.positive is not None,
        costs=objective.costs if is_weighted else get_costs(gate),
        error_cap=get_error_cap(gate) or cap,
        default_label=gate.labels.default if gate.labels else None,
        matches_flags=matches_flags,
        quantile=objective.quantile if metric is Metric.PINBALL_LOSS else None,
        capacity=objective.capacity if metric is Metric.TOP_PRECISION else None,
        weight=objective.weight if is_weighted else None,
        weighted_metric=metric.value if is_weighted else None,
        custom_loss=objective.custom_loss if is_weighted else gate.loss,
    )


@lru_cache(maxsize=4096)
def fill_gate(gate: Gate) -> Gate:
    """Return the gate with the defaults that its metric supports."""
    defaults: dict[str, int | bool] = {}
    if gate.max_burst is None and gate.metric in BURST_METRICS:
        defaults["max_burst"] = DEFAULT_MAX_BURST
    if gate.confirm_bursts is None and has_constant_limit(gate):
        defaults["confirm_bursts"] = True
    if gate.detect_late_harm is None and gate.metric in LATE_HARM_METRICS:
        defaults["detect_late_harm"] = True
    if gate.hold_on_suspicion is None and gate.metric in LABEL_METRICS:
        defaults["hold_on_suspicion"] = True
    return gate.model_copy(update=defaults)


@lru_cache(maxsize=4096)
def build_hypotheses(gate: Gate) -> GateHypotheses:
    """Return the hypotheses of the sequential test that judges a gate."""
    kpi, labels = gate.kpi, gate.labels if can_tally(gate) else None
    highest_error = MEASURES[gate.metric].find_highest(gate) if gate.metric in MEASURES else None
    tolerance = gate.margin / 2 if gate.metric in PAIRED_ONLY else 0.0
    return GateHypotheses(
        metric=" ".join((gate.metric, *_describe_question(gate))),
        comparison=gate.comparison,
        margin=gate.margin,
        tolerance=tolerance if gate.tolerance is None else gate.tolerance,
        max_burst=gate.max_burst or 0,
        detects_late_harm=bool(gate.detect_late_harm),
        alpha_harm=gate.alpha,
        alpha_safe=gate.alpha_safe,
        min_samples=gate.min_samples,
        min_days=gate.min_days,
        min_coverage=_min_coverage(gate),
        lowest=kpi.lowest if kpi else None if highest_error is None else 0.0,
        highest=kpi.highest if kpi else highest_error,
        per_user=str(gate.per_user or ""),
        in_target_unit=bool(gate.error and gate.error.margin_unit is MarginUnit.TARGET),
        maturity=labels.maturity.total_seconds() if labels else 0.0,
        assumes_random_labels=bool(labels and labels.assume_random),
        source=_describe_source(gate),
    )


def can_tally(gate: Gate) -> bool:
    """Return whether a gate can be judged on the ledger's pair log."""
    return gate.comparison is Comparison.PAIRED and gate.metric in TALLY_METRICS


def can_count_days(gate: Gate) -> bool:
    """Return whether a gate compares two models on labels, in a shadow or on split traffic."""
    return gate.comparison is not Comparison.ABSOLUTE and gate.metric in TALLY_METRICS


def has_constant_limit(gate: Gate) -> bool:
    """Return whether a gate on failures can be Safe before any failure shows their burst size."""
    is_absolute = gate.comparison is Comparison.ABSOLUTE and gate.metric in BURST_METRICS
    return is_absolute or gate.metric is Metric.REJECTION_RATE


def get_costs(gate: Gate) -> tuple[float, float] | None:
    """Return the costs of a false positive and of a false negative, if the gate has them."""
    return (gate.costs.false_positive, gate.costs.false_negative) if gate.costs else None


def get_error_cap(gate: Gate) -> float | None:
    """Return the largest error that the gate counts, if it sets one."""
    return None if gate.error is None else gate.error.highest


def _describe_source(gate: Gate) -> str:
    """Return the rest of the test's identity. Like `_describe_question`, it is a stored key."""
    if counters := gate.counters:
        return f"{counters.bad} of {counters.total} by {counters.label}"
    cap = get_error_cap(gate) if gate.metric in PAIRED_ONLY else None
    parts: tuple[object, ...] = (gate.labels and gate.labels.default, get_costs(gate), cap)
    parts += (gate.loss,) if gate.loss else ()
    return repr(parts) if any(parts) else ""


def _describe_question(gate: Gate) -> Iterator[str]:
    """Yield what else identifies the test: another threshold is another test.

    Checkpoints and digests contain these words as a key. Do not reword them.
    """
    if gate.threshold is not None:
        yield f"over {format_duration(gate.threshold)}"
    if gate.kpi is not None:
        yield f"{gate.kpi.name} after {format_duration(gate.kpi.maturity)}"
    if gate.positive is not None:
        yield f"of class {gate.positive}"
    if gate.labels is not None:
        yield f"after {format_duration(gate.labels.maturity)}"
    if gate.answer is not None and gate.answer is not AnswerPart.CLASS:
        yield f"by {gate.answer.lower()}"


def _min_coverage(gate: Gate) -> float:
    """Return the required label coverage. LabelCoverage itself requires none."""
    labels = (
        None if gate.metric in COVERAGE_METRICS or can_tally(gate) or gate.positive else gate.labels
    )
    return 0.0 if labels is None else labels.min_coverage
