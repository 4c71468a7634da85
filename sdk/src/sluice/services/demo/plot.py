"""Plots of one attempt, as inline SVG."""

from collections.abc import Callable, Sequence
from functools import partial

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from sluice_core.api.metric import METRICS
from sluice_core.api.v1alpha1 import Comparison, Gate, MarginUnit, Metric, Spec
from sluice_core.types import Verdict

from sluice.services.demo.time_series import AttemptTimeSeries, GateTimeSeries, compute_error_rates
from sluice.services.svg import CANDIDATE, HARM, SAFE, SEGMENT_HARM, STABLE, to_svg, use_style

SMOOTH_WINDOWS = 10
SHOWN_EVENTS = frozenset({"RollingBack", "RolledBack", "Promoting", "Promoted", "StepStarted"})


@use_style()
def plot_timeline(spec: Spec, series: AttemptTimeSeries) -> str:
    """Plot the weight, error rates, e-values and effects over time, in stacked panels."""
    return to_svg(draw_timeline(spec, series))


def draw_timeline(spec: Spec, series: AttemptTimeSeries) -> Figure:
    """Return the figure of an attempt. Gates that proved harm come first."""
    panels: list[Callable[[Axes], None]] = [partial(_plot_weight, series)]
    gates = [(gate, series.gates[gate.name]) for gate in spec.gates if gate.name in series.gates]
    for gate, seen in sorted(gates, key=lambda pair: pair[1].verdict is not Verdict.HARM):
        arms = (arm for window in seen.windows for arm in (window.stable, window.candidate))
        if METRICS[gate.metric].axis and any(arm and arm.total for arm in arms):
            panels.append(partial(_plot_error_rates, gate, seen))
        panels.append(partial(_plot_evidence, gate, seen))
        if any(bound is not None for bound in (*seen.low, *seen.high)):
            panels.append(partial(_plot_effect, gate, seen))
    figure = Figure(figsize=(9.5, 1.9 * len(panels)), layout="constrained")
    rows = figure.subplots(len(panels), 1, sharex=True, squeeze=False)[:, 0]
    for axes, draw in zip(rows, panels, strict=True):
        draw(axes)
        _plot_events(axes, series)
        axes.spines[["top", "right"]].set_visible(False)
        axes.tick_params(labelbottom=True)
        if axes.get_legend_handles_labels()[0]:
            axes.legend(loc="upper left", bbox_to_anchor=(1.0, 1.0), frameon=False)
    rows[-1].set_xlabel("seconds since the attempt began")
    return figure


def _plot_weight(series: AttemptTimeSeries, axes: Axes) -> None:
    axes.step(series.at, series.wanted, where="post", color="#bbb", lw=3, label="desired")
    axes.step(
        series.at, _none_to_nan(series.observed), where="post", color=CANDIDATE, label="observed"
    )
    axes.step(
        series.at,
        _none_to_nan(series.mirrored),
        where="post",
        color=STABLE,
        ls="--",
        label="mirrored",
    )
    axes.set_ylabel("candidate, %")
    axes.set_ylim(-4, 104)


def _plot_error_rates(gate: Gate, seen: GateTimeSeries, axes: Axes) -> None:
    stable, candidate = compute_error_rates(seen.windows, SMOOTH_WINDOWS)
    axes.plot(seen.at, [_percent(r) for r in stable], color=STABLE, label="stable")
    axes.plot(seen.at, [_percent(r) for r in candidate], color=CANDIDATE, label="candidate")
    axes.set_ylabel(f"{gate.name}:\n{METRICS[gate.metric].axis}, %")
    highest = max((100 * rate for rate in (*stable, *candidate) if rate is not None), default=0)
    axes.set_ylim(-0.02 * max(highest, 1), 1.1 * max(highest, 1))


def _plot_evidence(gate: Gate, seen: GateTimeSeries, axes: Axes) -> None:
    overall = ", overall" if seen.segment_alpha else ""
    axes.plot(seen.at, seen.e_harm, color=HARM, label=f"e-value of harm{overall}")
    axes.plot(seen.at, seen.e_safe, color=SAFE, label=f"e-value of safety{overall}")
    _plot_threshold(axes, seen.alpha or gate.alpha, HARM)
    _plot_threshold(axes, gate.alpha_safe, SAFE)
    highest = max(1e4, *seen.e_harm, *seen.e_safe, *filter(None, seen.segment_e_harm))
    if seen.segment_alpha:
        worst = _none_to_nan(seen.segment_e_harm)
        axes.plot(seen.at, worst, color=SEGMENT_HARM, label="e-value of harm, worst segment")
        _plot_threshold(axes, seen.segment_alpha, SEGMENT_HARM)
        highest = max(highest, 10 / seen.segment_alpha)
    axes.set_yscale("log")
    axes.set_ylim(1e-3, highest)
    axes.set_ylabel(f"{gate.name}:\nevidence")


def _plot_threshold(axes: Axes, alpha: float, color: str) -> None:
    axes.axhline(1 / alpha, color=color, ls=":", lw=1, label=f"proof at {1 / alpha:g}")


def _plot_effect(gate: Gate, seen: GateTimeSeries, axes: Axes) -> None:
    known = [bound for bound in (*seen.low, *seen.high, *seen.estimate) if bound is not None]
    span = max(known) - min(known) or abs(max(known)) or 1.0
    bottom, top = min(known) - 0.15 * span, max(known) + 0.15 * span
    axes.set_ylim(bottom, top)
    least = bottom if gate.comparison is Comparison.PAIRED else 0.0
    low = [least if bound is None else bound for bound in seen.low]
    high = [top if bound is None else bound for bound in seen.high]
    axes.fill_between(seen.at, low, high, color=CANDIDATE, alpha=0.2, label="always-valid bounds")
    axes.plot(seen.at, _none_to_nan(seen.estimate), color=CANDIDATE, label="estimate")
    name, reference = _describe_effect(gate)
    axes.axhline(reference, color="#888", ls=":", lw=1)
    axes.set_ylabel(f"{gate.name}:\n{name}")


def _describe_effect(gate: Gate) -> tuple[str, float]:
    """Return the name of the quantity that a gate estimates, and its reference value."""
    is_ratio = gate.metric in {Metric.SAMPLE_RATIO, Metric.FEATURE_DRIFT}
    if is_ratio or gate.comparison is Comparison.RELATIVE:
        return "ratio", 1.0
    is_error = gate.metric is Metric.MEAN_ABSOLUTE_ERROR
    if gate.comparison is Comparison.ABSOLUTE:
        return "mean error" if is_error else "rate", gate.margin
    if gate.metric is Metric.PREDICTION_SHIFT:
        return "disagreement rate", gate.margin
    if not is_error:
        return "accuracy gain", 0.0
    in_target = gate.error is not None and gate.error.margin_unit is MarginUnit.TARGET
    return "change in error" if in_target else "relative change in error", 0.0


def _plot_events(axes: Axes, series: AttemptTimeSeries) -> None:
    for at, event in series.events:
        if event.reason in SHOWN_EVENTS:
            axes.axvline(at, color=HARM if event.warning else "#999", lw=0.8, ls="-", alpha=0.6)


def _none_to_nan(values: Sequence[float | None]) -> list[float]:
    """Replace None with NaN, which leaves a gap in the line."""
    return [float("nan") if value is None else float(value) for value in values]


def _percent(rate: float | None) -> float:
    return float("nan") if rate is None else 100 * rate
