"""Rules about one gate: its metric, comparison, margin and error probabilities."""

from collections.abc import Callable

from pydantic.alias_generators import to_camel

from sluice_core.api.gate import KeyFigure, PerUser
from sluice_core.api.metric import (
    ALPHA,
    BURST_METRICS,
    COMPARISONS,
    COVERAGE_METRICS,
    ERROR_METRICS,
    LABEL_METRICS,
    LATE_HARM_METRICS,
    NO_MARGIN,
    NO_RATES,
    PAIRED_ONLY,
    RATIO_BY_CONSTANT,
    SAMPLE_RATIO_ALPHA,
    TALLY_METRICS,
    TOLERANT_METRICS,
)
from sluice_core.api.scalars import format_duration, parse_duration
from sluice_core.api.v1alpha1 import Comparison, Gate, MarginUnit, Metric
from sluice_core.api.validation.rule import WITH_GATES, Rule
from sluice_core.errors import SpecError

LATENCY_EDGES = (
    "5ms",
    "10ms",
    "25ms",
    "50ms",
    "100ms",
    "250ms",
    "500ms",
    "1s",
    "2500ms",
    "5s",
    "10s",
)
"""Latency bucket boundaries shared by Seldon Core 1 and 2, the Sluice runtime and Envoy. A gate
with any other threshold would never get data.

Source: DefBuckets of prometheus/client_golang; HistogramBucketSettings of Envoy.
"""
_CEL_EDGES = ", ".join(f"duration('{edge}')" for edge in LATENCY_EDGES)
_GATE = "spec.gates[]"


def _cel_list(metrics: frozenset[Metric]) -> str:
    """Format the metrics as a CEL list."""
    return "[" + ", ".join(f"'{metric}'" for metric in sorted(metrics)) + "]"


def _name_all(metrics: frozenset[Metric]) -> str:
    *first, last = sorted(metrics)
    return f"{', '.join(first)} and {last}" if first else last


def _comparable_by(comparison: Comparison) -> str:
    """Return a CEL list of the metrics that support the comparison."""
    return _cel_list(frozenset(m for m, known in COMPARISONS.items() if comparison in known))


_ABSOLUTE_ONLY = frozenset(m for m, known in COMPARISONS.items() if known[0] is Comparison.ABSOLUTE)
_COMPARISON = (
    f"(has(self.comparison) ? self.comparison : self.metric in {_cel_list(_ABSOLUTE_ONLY)}"
    f" ? 'Absolute' : self.metric in {_cel_list(PAIRED_ONLY)} ? 'Paired' : 'Relative')"
)
"""CEL for a gate's comparison, including the default, which is not stored in the object."""
_IS_RATE = (
    f"(({_COMPARISON} == 'Absolute' && !(self.metric in {_cel_list(NO_RATES)}))"
    f" || ({_COMPARISON} == 'Paired' && self.metric == 'PredictionShift')"
    " || self.metric == 'RejectionRate')"
)
_IS_RATIO = (
    f"(({_COMPARISON} == 'Relative' && self.metric != 'RejectionRate')"
    f" || self.metric in {_cel_list(RATIO_BY_CONSTANT)})"
)


def cel_role(gate: str) -> str:
    """Return CEL for a gate's role, including the default."""
    observed = f"{gate}.metric == 'FeatureDrift' ? 'Observe' : 'Guardrail'"
    return f"(has({gate}.role) ? {gate}.role : {observed})"


def cel_is_paired(gate: str) -> str:
    """Return CEL for whether a gate is Paired, including by default."""
    default = f"{gate}.metric in {_cel_list(PAIRED_ONLY)}"
    return f"(has({gate}.comparison) ? {gate}.comparison == 'Paired' : {default})"


def cel_alpha(gate: str) -> str:
    """Return CEL for a gate's alpha, including the default."""
    default = f"{gate}.metric == 'SampleRatio' ? {SAMPLE_RATIO_ALPHA} : {ALPHA}"
    return f"(has({gate}.alpha) ? double({gate}.alpha) : {default})"


def _is_paired(gate: Gate) -> bool:
    return gate.comparison is Comparison.PAIRED


def _is_rate(gate: Gate) -> bool:
    by_constant = gate.comparison is Comparison.ABSOLUTE and gate.metric not in NO_RATES
    differing = _is_paired(gate) and gate.metric is Metric.PREDICTION_SHIFT
    return by_constant or differing or gate.metric is Metric.REJECTION_RATE


def _is_ratio(gate: Gate) -> bool:
    relative = gate.comparison is Comparison.RELATIVE and gate.metric is not Metric.REJECTION_RATE
    return relative or gate.metric in RATIO_BY_CONSTANT


def _metric_knows_the_comparison(gate: Gate) -> str:
    known = COMPARISONS[gate.metric]
    if gate.comparison in known:
        return ""
    return (
        f".comparison: {gate.metric} does not support {gate.comparison}; use {' or '.join(known)}"
    )


def _has_target_unit(gate: Gate) -> bool:
    return gate.error is not None and gate.error.margin_unit is MarginUnit.TARGET


def _is_in_target_unit(gate: Gate) -> bool:
    """Return whether the margin is in the unit of the target, rather than a share or ratio."""
    has_unit = gate.comparison is Comparison.ABSOLUTE or _has_target_unit(gate)
    return gate.metric is Metric.MEAN_ABSOLUTE_ERROR and has_unit


def _highest_error_is_over_the_margin(gate: Gate) -> str:
    if gate.error is None or gate.error.highest is None:
        return ""
    least = gate.margin if _is_in_target_unit(gate) else 0
    if gate.error.highest > least:
        return ""
    return (
        f".error.highest: {gate.error.highest:g} is too low; use a value above {least:g}, or remove"
        " it"
    )


def _counts_labels(gate: Gate) -> bool:
    if gate.metric in LABEL_METRICS:
        return not _is_paired(gate)
    return gate.metric in COVERAGE_METRICS


def _error_is_not_needed(gate: Gate) -> str:
    if gate.error is None or gate.metric is Metric.MEAN_ABSOLUTE_ERROR:
        return ""
    if gate.metric not in ERROR_METRICS:
        return (
            f".error: not supported for {gate.metric}; remove it, or set metric: MeanAbsoluteError"
        )
    has_unit = gate.error.margin_unit is not None
    return f".error.marginUnit: not supported for {gate.metric}; remove it" if has_unit else ""


KPI_SPAN = (
    "has(self.lowest) == has(self.highest) && (!has(self.lowest) || !has(self.highest)"
    " || (double(self.lowest) < double(self.highest) && double(self.highest) > 0.0))"
)
"""`has_valid_span` in CEL."""


def has_valid_span(kpi: KeyFigure) -> bool:
    """Return whether the KPI has no bounds, or two ordered bounds that allow positive values."""
    if kpi.lowest is None or kpi.highest is None:
        return kpi.lowest is None and kpi.highest is None
    return max(kpi.lowest, 0) < kpi.highest


def _threshold_is_an_edge(gate: Gate) -> str:
    if gate.threshold is None or gate.threshold in map(parse_duration, LATENCY_EDGES):
        return ""
    return (
        f".threshold: {format_duration(gate.threshold)} is not a latency histogram bucket boundary;"
        f" use one of {', '.join(LATENCY_EDGES)}"
    )


def _tolerance_is_supported(gate: Gate) -> str:
    has_edges = gate.metric is Metric.LATENCY_EXCEEDANCE and gate.threshold is None
    is_supported = gate.metric in TOLERANT_METRICS.get(gate.comparison, ()) and not has_edges
    if gate.tolerance is None or is_supported:
        return ""
    without = " and no threshold" if has_edges else ""
    return (
        f".tolerance: not supported for {gate.metric} with comparison {gate.comparison}{without};"
        " remove it"
    )


def _tolerance_is_within_the_margin(gate: Gate) -> str:
    if gate.tolerance is None:
        return ""
    if "margin" not in gate.model_fields_set:
        return f".tolerance: requires an explicit margin; add margin: '{gate.margin:g}'"
    least = 1 if _is_ratio(gate) else 0
    if least <= gate.tolerance <= gate.margin:
        return ""
    return (
        f".tolerance: {gate.tolerance:g} is out of range; use a value from {least} to"
        f" {gate.margin:g}"
    )


def _loss_is_valid(gate: Gate) -> str:
    if gate.loss is None:
        return ""
    from sluice_core.loss import RowLoss  # noqa: PLC0415 - NumPy is slow to import

    try:
        RowLoss(gate.loss).check()
    except SpecError as error:
        return f".loss: {error.problem.removeprefix('the loss ')}; {error.hint}"
    return ""


def _build_rule(
    name: str,
    cel: str,
    message: str,
    holds: Callable[[Gate], bool] | None = None,
    detail: str = "",
    *,
    check: Callable[[Gate], str] | None = None,
    at: str = _GATE,
) -> Rule:
    """Return a rule about one gate.

    Args:
        name: The rule's identifier.
        cel: The condition for the API server.
        message: The API server's message, which cannot include the gate's values.
        holds: The same condition in Python, unless the field's type enforces it.
        detail: A template with the variable `gate` that replaces `message` in Python.
        check: Replaces `holds` and `detail` if the message needs more than a template.
        at: The path of CEL's `self`.
    """

    def check_holds(gate: Gate) -> str:
        return "" if not holds or holds(gate) else f".{detail.format(gate=gate) or message}"

    check = check_holds if holds else check
    return Rule(name=name, at=at, cel=cel, message=message, check_gate=check, kinds=WITH_GATES)


def _allow_field(name: str, field: str, metrics: frozenset[Metric]) -> Rule:
    """Return the rule that only these metrics accept the field."""
    key = to_camel(field)
    return _build_rule(
        name,
        f"!has(self.{key}) || self.metric in {_cel_list(metrics)}",
        f"{key}: not supported for this metric; remove it",
        lambda gate: getattr(gate, field) is None or gate.metric in metrics,
        f"{key}: not supported for {{gate.metric}}; remove it",
    )


def _reserve_field(name: str, field: str, metric: Metric, prefix: str = "") -> Rule:
    """Return the rule that only this metric accepts the field."""
    return _build_rule(
        name,
        f"self.metric == '{metric}' || !has(self.{field})",
        f"{field}: only supported for {prefix}{metric}; remove it, or change the metric",
        lambda gate: gate.metric is metric or getattr(gate, field) is None,
        f"{field}: not supported for {{gate.metric}}; remove it, or set metric: {metric}",
    )


def _require_field(name: str, field: str, metric: Metric, example: str) -> Rule:
    """Return the rule that this metric needs the field."""
    return _build_rule(
        name,
        f"self.metric != '{metric}' || has(self.{field})",
        f"{field}: missing; {metric} requires it, for example {example}",
        lambda gate: gate.metric is not metric or getattr(gate, field) is not None,
    )


_COSTS = "{falsePositive: '1', falseNegative: '20'}"
_WITH_POSITIVE = frozenset({Metric.DETECTION, Metric.COST, Metric.CLASS_RECALL})
_IS_COVERAGE = " || ".join(f"self.metric == '{one}'" for one in sorted(COVERAGE_METRICS))
_COUNTS_LABELS = (
    f"({_IS_COVERAGE} || (self.metric in {_cel_list(LABEL_METRICS)} && {_COMPARISON} != 'Paired'))"
)
_IN_TARGET = "(has(self.error) && has(self.error.marginUnit) && self.error.marginUnit == 'Target')"
_IS_IN_TARGET_UNIT = (
    f"(self.metric == 'MeanAbsoluteError' && ({_COMPARISON} == 'Absolute' || {_IN_TARGET}))"
)
MARGIN = (
    _build_rule(
        "metric-knows-the-comparison",
        f"{_COMPARISON} == 'Relative' ? self.metric in {_comparable_by(Comparison.RELATIVE)}"
        f" : {_COMPARISON} == 'Absolute' ? self.metric in {_comparable_by(Comparison.ABSOLUTE)}"
        f" : self.metric in {_comparable_by(Comparison.PAIRED)}",
        "comparison: not supported for this metric; remove it to use the default, or see the table"
        " of metrics in the ModelDeployment documentation",
        check=_metric_knows_the_comparison,
    ),
    _build_rule(
        "rate-needs-a-margin",
        f"!{_IS_RATE} || (has(self.margin) ? double(self.margin) > 0.0"
        " : self.metric in ['PredictionShift', 'RejectionRate', 'FeatureSkew'])",
        "margin: missing or 0; set the highest acceptable rate, for example '0.01'",
        lambda gate: not _is_rate(gate) or gate.margin != NO_MARGIN,
        "margin: missing or 0; set the highest acceptable rate, for example 0.01",
    ),
    _build_rule(
        "margin-is-a-ratio",
        f"!{_IS_RATIO} || !has(self.margin) || double(self.margin) > 1.0",
        "margin: must be a ratio above 1 for this gate; use a value such as '1.5'",
        lambda gate: not _is_ratio(gate) or gate.margin > 1,
        "margin: {gate.margin:g} is not a ratio above 1; use a value such as 1.5",
    ),
    _build_rule(
        "margin-is-a-rate",
        f"!{_IS_RATE} || !has(self.margin) || double(self.margin) < 1.0",
        "margin: must be a rate between 0 and 1 for this gate; use a value such as '0.01'",
        lambda gate: not _is_rate(gate) or gate.margin < 1,
        "margin: {gate.margin:g} is not a rate between 0 and 1; use a value such as 0.01",
    ),
    _build_rule(
        "margin-is-a-loss",
        f"{_COMPARISON} != 'Paired' || self.metric != 'Accuracy' || !has(self.margin)"
        " || double(self.margin) < 1.0",
        "margin: must be an accuracy loss below 1 for a Paired gate; use a value such as '0.02'",
        lambda gate: not _is_paired(gate) or gate.metric is not Metric.ACCURACY or gate.margin < 1,
        "margin: {gate.margin:g} is not an accuracy loss below 1; use a value such as 0.02",
    ),
    _build_rule(
        "margin-is-a-share",
        f"!(self.metric in {_cel_list(PAIRED_ONLY)}) || !has(self.margin)"
        " || double(self.margin) < 1.0",
        "margin: must be a share below 1 for this metric; use a value such as '0.05'",
        lambda gate: gate.metric not in PAIRED_ONLY or gate.margin < 1,
        "margin: {gate.margin:g} is not a share below 1; use a value such as 0.05",
    ),
    _build_rule(
        "error-needs-a-margin",
        f"!{_IS_IN_TARGET_UNIT} || (has(self.margin) && double(self.margin) > 0.0)",
        "margin: missing or 0; set the acceptable mean error in the unit of the target column, for"
        " example '2.5'",
        lambda gate: not _is_in_target_unit(gate) or gate.margin != NO_MARGIN,
        "margin: missing or 0; set the acceptable mean error in the unit of the target column, for"
        " example 2.5",
    ),
    _build_rule(
        "tolerance-is-supported",
        f"!has(self.tolerance) || ({_COMPARISON} == 'Paired'"
        f" ? self.metric in {_cel_list(TOLERANT_METRICS[Comparison.PAIRED])}"
        f" : {_COMPARISON} == 'Relative'"
        f" && self.metric in {_cel_list(TOLERANT_METRICS[Comparison.RELATIVE])}"
        " && (self.metric != 'LatencyExceedance' || has(self.threshold)))",
        "tolerance: not supported for this metric and comparison, or for LatencyExceedance without"
        " a threshold; remove it",
        check=_tolerance_is_supported,
    ),
    _build_rule(
        "tolerance-is-within-the-margin",
        "!has(self.tolerance) || (has(self.margin) && double(self.tolerance) <= double(self.margin)"
        f" && (!{_IS_RATIO} || double(self.tolerance) >= 1.0))",
        "tolerance: requires an explicit margin, must not exceed it, and must be at least 1 if it"
        " is a ratio; correct it, or remove it",
        check=_tolerance_is_within_the_margin,
    ),
    _allow_field("max-burst-is-supported", "max_burst", BURST_METRICS),
    _allow_field("confirm-bursts-is-supported", "confirm_bursts", BURST_METRICS),
    _allow_field("late-harm-is-supported", "detect_late_harm", LATE_HARM_METRICS),
    _build_rule(
        "days-are-supported",
        "!has(self.minDays) || (self.metric in ['Accuracy', 'MeanAbsoluteError']"
        f" ? {_COMPARISON} != 'Absolute'"
        f" : self.metric != 'PredictionShift' && {_COMPARISON} == 'Paired')",
        "minDays: only gates that compare models on labels count days; use minDuration",
        lambda gate: (
            gate.min_days is None
            or (gate.metric in TALLY_METRICS and gate.comparison is not Comparison.ABSOLUTE)
        ),
    ),
)
FIELD = (
    _build_rule(
        "labels-are-needed",
        f"!{_COUNTS_LABELS} || has(self.labels)",
        "labels: missing; set how long to wait for labels, for example {maturity: 24h}",
        lambda gate: not _counts_labels(gate) or gate.labels is not None,
    ),
    _build_rule(
        "labels-are-not-needed",
        f"self.metric in {_cel_list(TALLY_METRICS | COVERAGE_METRICS)} || !has(self.labels)",
        "labels: this metric does not use labels; remove it",
        lambda gate: gate.metric in TALLY_METRICS | COVERAGE_METRICS or gate.labels is None,
        "labels: a {gate.metric} gate with comparison {gate.comparison} does not use this field;"
        " remove it",
    ),
    _build_rule(
        "label-options-need-pairs",
        f"!has(self.labels) || {cel_is_paired('self')}"
        " || !(has(self.labels.default) || has(self.labels.assumeRandom))",
        "labels: only Paired gates support default and assumeRandom; remove them",
        lambda gate: (
            gate.labels is None
            or _is_paired(gate)
            or (gate.labels.default is None and gate.labels.assume_random is None)
        ),
    ),
    _build_rule(
        "positive-is-supported",
        f"!has(self.positive) || self.metric in {_cel_list(_WITH_POSITIVE)}"
        " || (self.metric == 'Accuracy'"
        f" && !{cel_is_paired('self')} && (!has(self.by) || self.by.size() == 0))",
        "positive: only supported for Detection, Cost, ClassRecall, and Accuracy on split traffic"
        " without `by`; remove it",
        lambda gate: (
            gate.positive is None
            or gate.metric in _WITH_POSITIVE
            or (gate.metric is Metric.ACCURACY and not _is_paired(gate) and not gate.by)
        ),
    ),
    _require_field("costs-are-needed", "costs", Metric.COST, _COSTS),
    _reserve_field("costs-are-not-needed", "costs", Metric.COST),
    _build_rule(
        "costs-are-positive",
        "double(self.falsePositive) > 0.0 && double(self.falseNegative) > 0.0",
        f"both costs must be greater than 0; use values such as {_COSTS}",
        at=f"{_GATE}.costs",
    ),
    _require_field("loss-is-needed", "loss", Metric.CUSTOM_LOSS, "'abs(prediction - label)'"),
    _reserve_field("loss-is-not-needed", "loss", Metric.CUSTOM_LOSS),
    _build_rule(
        "loss-is-valid",
        "!has(self.loss) || (self.loss.contains('label')"
        " && (self.loss.contains('prediction') || self.loss.contains('probability')))",
        "loss: must be an expression of label, and of prediction or probability; use one such as"
        " 'abs(prediction - label)'",
        check=_loss_is_valid,
    ),
    _require_field("kpi-is-needed", "kpi", Metric.BUSINESS_KPI, "{name: purchase, maturity: 24h}"),
    _reserve_field("kpi-is-not-needed", "kpi", Metric.BUSINESS_KPI),
    _build_rule(
        "kpi-has-a-span",
        KPI_SPAN,
        "highest must be greater than lowest and than 0; set both, or neither",
        lambda gate: gate.kpi is None or has_valid_span(gate.kpi),
        "kpi: highest must be greater than lowest and than 0; set both, or neither",
        at=f"{_GATE}.kpi",
    ),
    _build_rule(
        "per-user-fits-the-kpi",
        "!has(self.perUser) || (has(self.kpi) && (self.perUser == 'Sum' || has(self.kpi.highest)))",
        "perUser: needs a kpi, with lowest and highest for a mean; add them, or remove it",
        lambda gate: (
            gate.per_user is None
            or (
                gate.kpi is not None
                and (gate.per_user is PerUser.SUM or gate.kpi.highest is not None)
            )
        ),
    ),
    _build_rule(
        "error-is-not-needed",
        "self.metric == 'MeanAbsoluteError' || !has(self.error)"
        " || (self.metric == 'MeanSquaredError' && !has(self.error.marginUnit))",
        "error: only supported for MeanAbsoluteError, and without marginUnit for MeanSquaredError;"
        " remove it, or change the metric",
        check=_error_is_not_needed,
    ),
    _build_rule(
        "highest-error-is-over-the-margin",
        "!has(self.error) || !has(self.error.highest) || double(self.error.highest)"
        f" > ({_IS_IN_TARGET_UNIT} && has(self.margin) ? double(self.margin) : 0.0)",
        "error.highest: must be greater than 0, and than a margin in the same unit; raise it, or"
        " remove it",
        check=_highest_error_is_over_the_margin,
    ),
    _build_rule(
        "target-unit-needs-pairs",
        f"!{_IN_TARGET} || {_COMPARISON} != 'Relative'",
        "error.marginUnit: the margin of a Relative gate is a ratio and has no unit; remove it, or"
        " set comparison: Paired",
        lambda gate: not _has_target_unit(gate) or gate.comparison is not Comparison.RELATIVE,
    ),
    _build_rule(
        "segments-are-supported",
        f"!has(self.by) || (self.metric in {_cel_list(LABEL_METRICS)}"
        f" && {_COMPARISON} != 'Absolute')",
        f"by: segments are only supported for Paired and Relative {_name_all(LABEL_METRICS)};"
        " remove it",
        lambda gate: (
            gate.by is None
            or (gate.metric in LABEL_METRICS and gate.comparison is not Comparison.ABSOLUTE)
        ),
        "by: segments are not supported for {gate.metric} with comparison {gate.comparison};"
        " remove it",
    ),
    _require_field(
        "counters-are-needed",
        "counters",
        Metric.COUNTERS,
        "{bad: failures_total, total: attempts_total}",
    ),
    _reserve_field("counters-are-not-needed", "counters", Metric.COUNTERS, "the metric "),
    _build_rule(
        "answer-is-not-needed",
        f"!has(self.answer) || (self.metric == 'PredictionShift' && {_COMPARISON} == 'Relative')",
        "answer: only supported for PredictionShift with comparison Relative; remove it, or change"
        " the metric and comparison",
        lambda gate: (
            gate.answer is None
            or (gate.metric is Metric.PREDICTION_SHIFT and gate.comparison is Comparison.RELATIVE)
        ),
        "answer: not supported for {gate.metric} with comparison {gate.comparison}; remove it, or"
        " set metric: PredictionShift and comparison: Relative",
    ),
    _build_rule(
        "constant-latency-needs-a-threshold",
        f"self.metric != 'LatencyExceedance' || {_COMPARISON} != 'Absolute' || has(self.threshold)",
        "threshold: missing; set the latency above which an Absolute gate counts a response as"
        " slow, for example 250ms",
        lambda gate: (
            gate.metric is not Metric.LATENCY_EXCEEDANCE
            or gate.comparison is not Comparison.ABSOLUTE
            or gate.threshold is not None
        ),
    ),
    _reserve_field("threshold-is-not-needed", "threshold", Metric.LATENCY_EXCEEDANCE),
    _build_rule(
        "threshold-is-an-edge",
        f"!has(self.threshold) || duration(self.threshold) in [{_CEL_EDGES}]",
        "threshold: must be a latency histogram bucket boundary; use one of "
        + ", ".join(LATENCY_EDGES),
        check=_threshold_is_an_edge,
    ),
)
CHANCE = (
    _build_rule(
        "alpha-is-a-small-chance",
        "!has(self.alpha) || (double(self.alpha) > 0.0 && double(self.alpha) <= 0.05)",
        "alpha: the false rollback probability must be above 0 and at most 0.05; use a value such"
        " as '0.01'",
    ),
    _build_rule(
        "alpha-safe-is-a-small-chance",
        "double(self.alphaSafe) > 0.0 && double(self.alphaSafe) <= 0.1",
        "alphaSafe: the probability of a false Safe verdict must be above 0 and at most 0.1; use a"
        " value such as '0.05'",
    ),
)
COVERAGE = (
    Rule(
        name="coverage-is-a-share",
        at=f"{_GATE}.labels.minCoverage",
        cel="double(self) <= 1.0",
        message="the share of labelled predictions must be at most 1; use a value such as '0.8'",
        kinds=WITH_GATES,
    ),
    Rule(
        name="maturity-takes-time",
        at=f"{_GATE}.labels.maturity",
        cel="duration(self) > duration('0s')",
        message="0s leaves no time for labels to arrive; use a value such as 24h",
        kinds=WITH_GATES,
    ),
    Rule(
        name="figure-takes-time",
        at=f"{_GATE}.kpi.maturity",
        cel="duration(self) > duration('0s')",
        message="0s leaves no time for events to arrive; use a value such as 24h",
        kinds=WITH_GATES,
    ),
)
GATE = (*MARGIN, *FIELD, *CHANCE, *COVERAGE)
