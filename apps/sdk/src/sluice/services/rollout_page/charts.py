"""The charts of an attempt: traffic, and each gate's estimate, evidence and segments."""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from sluice_core.api.metric import (
    METRICS,
    PAIRED_ONLY,
    RATIO_BY_CONSTANT,
    Family,
    get_baseline,
)
from sluice_core.api.v1alpha1 import Comparison, Gate, MarginUnit, Metric
from sluice_judge.gates import build_hypotheses
from sluice_ui.charts import Band, Chart, Line, Rule
from sluice_ui.formats import capitalize, format_evidence, format_number, format_percent

from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.series import GatePoint
from sluice.services.rollouts.gate_line import SHARE_METRICS

Points = Sequence[tuple[float, GatePoint]]
MAX_DOTS: Final = 12
"""A line with more points than this has no dots."""
_MARKS: Final = {"Promoting": "Promotion", "RollingBack": "Rollback"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Unit:
    """What a gate estimates, and the reference lines on that scale."""

    title: str
    format: Callable[[float], str]
    no_change: float | None = None
    margins: tuple[float, ...]
    tolerance: float | None = None


def find_unit(gate: Gate) -> Unit:
    """Return the quantity that a gate estimates."""
    noun, margin, tolerance = METRICS[gate.metric].noun.capitalize(), gate.margin, gate.tolerance
    if gate.metric in PAIRED_ONLY:
        return _find_paired_unit(gate)
    if gate.metric is Metric.REJECTION_RATE:
        title = "Rejected requests, candidate minus stable"
        return Unit(
            title=title, format=_format_change, no_change=0, margins=(margin,), tolerance=tolerance
        )
    if gate.metric in RATIO_BY_CONSTANT or gate.comparison is Comparison.RELATIVE:
        return _find_ratio_unit(gate)
    is_error = gate.metric is Metric.MEAN_ABSOLUTE_ERROR
    if gate.comparison is Comparison.ABSOLUTE:
        style = format_number if is_error else format_percent
        return Unit(title=f"{noun} of the candidate", format=style, margins=(margin,))
    if gate.metric is Metric.PREDICTION_SHIFT:
        title = "Predictions that differ from stable's"
        return Unit(title=title, format=format_percent, no_change=0, margins=(margin,))
    in_target = gate.error is not None and gate.error.margin_unit is MarginUnit.TARGET
    sign, change = (1, "Change in mean error from") if is_error else (-1, "Accuracy gain over")
    return Unit(
        title=f"{change} {get_baseline(gate.name)}",
        format="{:+.3g}".format if in_target else _format_change,
        no_change=0,
        margins=(sign * margin,),
        tolerance=sign * tolerance if tolerance else None,
    )


def _find_paired_unit(gate: Gate) -> Unit:
    known, baseline = METRICS[gate.metric], get_baseline(gate.name)
    margin, tolerance = gate.margin, build_hypotheses(gate).tolerance
    if known.scale == "Ratio":
        return Unit(
            title=known.ratio_title.format(baseline=baseline),
            format=_format_ratio,
            no_change=1,
            margins=(1 - margin,),
            tolerance=1 - tolerance if tolerance else None,
        )
    sign, is_total = -1 if known.is_higher_better else 1, gate.metric is Metric.PREDICTED_TOTAL
    return Unit(
        title=f"Change in {known.noun} from {baseline}",
        format="{:+.3f}".format if known.scale == "Difference" else _format_change,
        no_change=0,
        margins=(margin, -margin) if is_total else (sign * margin,),
        tolerance=None if is_total else sign * tolerance,
    )


def _find_ratio_unit(gate: Gate) -> Unit:
    known = METRICS[gate.metric]
    title = known.ratio_title or f"{known.noun.capitalize()}, relative to stable"
    margins: tuple[float, ...] = (gate.margin,)
    if gate.metric is Metric.BUSINESS_KPI:
        margins = (1 / gate.margin,)
        if gate.kpi and (gate.kpi.lowest or 0) < 0:  # the judge's estimate is then shifted
            title = "Business metric above its lowest value, relative to stable"
            margins = ()  # the margin applies to the ratio of the unshifted means
    elif known.family in {Family.DISTRIBUTION, Family.COVERAGE}:  # both directions harm
        margins = (gate.margin, 1 / gate.margin)
    return Unit(
        title=title,
        format=_format_ratio,
        no_change=1,
        margins=margins,
        tolerance=gate.tolerance if gate.tolerance != 1 else None,
    )


def _format_ratio(value: float) -> str:
    return f"{format_number(value)}\N{MULTIPLICATION SIGN}"


def _format_change(fraction: float) -> str:
    return f"{'+' if fraction > 0 else ''}{format_percent(fraction)}"


def list_marks(record: AttemptRecord) -> list[Rule]:
    """Return a mark for the start of each step, of the promotion and of a rollback."""
    labels = dict.fromkeys(_MARKS, "Result") if record.is_log_only else _MARKS
    marks = {
        one.at.timestamp(): labels.get(one.reason, f"Step {one.step + 1}")
        for one in record.decisions
        if one.reason in {*_MARKS, "StepStarted"}
    }
    return [
        Rule(label=label, at=at, colour="bad" if label == "Rollback" else "muted")
        for at, label in marks.items()
    ]


def draw_traffic(record: AttemptRecord) -> Chart:
    """Chart the candidate's desired and observed share of the requests."""
    decisions, series = record.active_decisions, record.series
    desired: dict[float, float | None] = {
        one.at.timestamp(): 100 if _is_stable(record, one.phase) else one.weight
        for one in decisions
    }
    is_over = bool(decisions) and decisions[-1].phase in {"Healthy", "RolledBack"}
    end = max(desired, default=0.0) if is_over else max([*desired, *series.routes], default=0.0)
    if desired:
        desired.setdefault(end, desired[max(desired)])
    routes = {at: one for at, one in series.routes.items() if at <= end}
    for start, stop in series.gaps:
        if earlier := [at for at in routes if at <= start]:
            routes.setdefault(start, routes[max(earlier)])
        routes[(start + stop) / 2] = None
    shown = sorted(routes.items())
    observed = [(at, one.weights.get(record.candidate, 0) if one else None) for at, one in shown]
    mirrored = [(at, one.mirror.get(record.candidate, 0) if one else None) for at, one in shown]
    lines = [
        Line(label="Observed", points=observed, is_stepped=True),
        Line(
            label="Desired",
            points=sorted(desired.items()),
            colour="muted",
            is_stepped=True,
            is_dashed=True,
        ),
    ]
    if any(share for _, share in mirrored):
        lines.append(Line(label="Mirrored", points=mirrored, colour="stable", is_stepped=True))
    return Chart(
        title="The candidate's share of the requests",
        lines=lines,
        marks=list_marks(record),
        format_y="{:g}%".format,
        y_range=(0, 100),
    )


def _is_stable(record: AttemptRecord, phase: str) -> bool:
    return phase == "Baking" or (phase == "Healthy" and record.ending.get("outcome") == "Promoted")


def draw_estimate(unit: Unit, points: Points, marks: Sequence[Rule]) -> Chart:
    """Chart a gate's estimate with its bounds. A bound that does not exist yet is drawn open."""
    levels = list(_list_levels(unit))
    bounds = [(at, *_open_bounds(point)) for at, point in points]
    has_bounds = any(point.lower is not None or point.upper is not None for _, point in points)
    estimates = [(at, point.estimate) for at, point in points]
    return Chart(
        title=unit.title,
        lines=[Line(label="Estimate", points=estimates, has_dots=len(points) <= MAX_DOTS)],
        bands=[Band(label="Bounds", points=bounds)] if has_bounds else [],
        levels=levels,
        marks=marks,
        format_y=unit.format,
        y_range=_choose_range(unit, [one.at for one in levels], points),
    )


def _list_levels(unit: Unit) -> Iterator[Rule]:
    if unit.no_change is not None:
        yield Rule(label="No change", at=unit.no_change)
    if unit.tolerance:
        yield Rule(
            label=f"Tolerance {unit.format(unit.tolerance)}", at=unit.tolerance, colour="warn"
        )
    for margin in unit.margins:
        yield Rule(label=f"Margin {unit.format(margin)}", at=margin, colour="bad")


def _open_bounds(point: GatePoint) -> tuple[float | None, float | None]:
    if point.estimate is None and point.lower is None and point.upper is None:
        return None, None
    lower = -math.inf if point.lower is None else point.lower
    return lower, math.inf if point.upper is None else point.upper


def _choose_range(unit: Unit, levels: Sequence[float], points: Points) -> tuple[float, float]:
    """Fit the reference lines and the later estimates, because the first ones scatter widely."""
    known = [point for _, point in points if point != GatePoint()]
    later = [one.estimate for one in known[len(known) // 4 :] if one.estimate is not None]
    values = [*levels, *later, *([0.0] if unit.no_change is None else [])]
    low, high = min(values), max(values)
    span = high - low or abs(high) or 1.0
    for last in known[-1:]:
        low = min(low, max(low if last.lower is None else last.lower, low - 2 * span))
        high = max(high, min(high if last.upper is None else last.upper, high + 2 * span))
        high = max(high, last.lower or high)  # a ratio has no estimate while stable never fails
    extra = (high - low) / 4 or span
    return low - extra if unit.no_change == 0 else max(low - extra, 0.0), high + extra


def draw_evidence(
    points: Points, marks: Sequence[Rule], harm: float, safety: float, segment: float | None
) -> Chart:
    """Chart the e-values on a log scale, with the thresholds of harm, safety and segments."""
    lines = [
        Line(label="Harm", points=[(at, _log(one.e_harm)) for at, one in points], colour="bad"),
        Line(label="Safety", points=[(at, _log(p.e_safe)) for at, p in points], colour="stable"),
    ]
    levels = [
        Rule(label=f"Harm at {format_number(harm)}", at=math.log10(harm), colour="bad"),
        Rule(label=f"Safety at {format_number(safety)}", at=math.log10(safety), colour="stable"),
    ]
    if segment:
        worst = [
            (at, _log(max((one.e_harm for one in point.segments), default=None)))
            for at, point in points
            if point.segments is not None
        ]
        lines.append(Line(label="Harm in the worst segment", points=worst, colour="warn"))
        label = f"Segment harm at {format_number(segment)}"
        levels.append(Rule(label=label, at=math.log10(segment), colour="warn"))
    return Chart(
        title="E-values, on a log scale",
        lines=lines,
        levels=levels,
        marks=marks,
        format_y=lambda power: format_evidence(10 ** min(power, 300)),
        y_range=(-2, max(one.at for one in levels) + 1),
    )


def _log(e_value: float | None) -> float | None:
    return None if e_value is None else math.log10(max(e_value, 1e-300))


def draw_rates(gate: Gate, points: Points, marks: Sequence[Rule]) -> Chart | None:
    """Chart the share of bad events of both revisions, if the gate counts any."""
    stable = [(at, point.stable_rate) for at, point in points]
    candidate = [(at, point.candidate_rate) for at, point in points]
    if not METRICS[gate.metric].axis or all(rate is None for _, rate in (*stable, *candidate)):
        return None
    return Chart(
        title=f"{METRICS[gate.metric].axis.capitalize()}, since the start of the attempt",
        lines=_pair_lines(stable, candidate),
        marks=marks,
        format_y=format_percent,
    )


def draw_segment(gate: Gate, name: str, points: Points, marks: Sequence[Rule]) -> Chart:
    """Chart the metric of both revisions in one segment. Segments have no bounds."""
    found = [
        (at, next((one for one in point.segments if one.name == name), None))
        for at, point in points
        if point.segments is not None
    ]
    is_accuracy = gate.metric is Metric.ACCURACY
    return Chart(
        title="Accuracy" if is_accuracy else capitalize(METRICS[gate.metric].noun),
        lines=_pair_lines(
            [(at, one.stable if one else None) for at, one in found],
            [(at, one.candidate if one else None) for at, one in found],
        ),
        marks=marks,
        format_y=format_percent if gate.metric in SHARE_METRICS else format_number,
    )


def _pair_lines(
    stable: Sequence[tuple[float, float | None]], candidate: Sequence[tuple[float, float | None]]
) -> list[Line]:
    return [
        Line(label="Stable", points=stable, colour="stable", is_dashed=True),
        Line(label="Candidate", points=candidate),
    ]
