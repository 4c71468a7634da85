"""Plots of a rehearsal, as inline SVG."""

from collections.abc import Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter
from sluice_operator.simulation.trial import TrialOutcome

from sluice.services.durations import format_seconds
from sluice.services.rehearse.statistics import TrialStatistics
from sluice.services.svg import CANDIDATE, HARM, REST, SAFE, STABLE, to_svg, use_style

COLOURS = {
    TrialOutcome.ROLLED_BACK: HARM,
    TrialOutcome.PROMOTED: SAFE,
    TrialOutcome.PAUSED: CANDIDATE,
    TrialOutcome.UNFINISHED: REST,
}
_TITLES = {
    TrialOutcome.ROLLED_BACK: "rolled back",
    TrialOutcome.PROMOTED: "promoted",
    TrialOutcome.PAUSED: "paused for manual action",
    TrialOutcome.UNFINISHED: "unfinished after 30 days",
}
_TICKS = (10.0, 60.0, 600.0, 3_600.0, 21_600.0, 86_400.0, 604_800.0, 2_592_000.0)


@use_style()
def plot_outcomes(samples: Sequence[TrialStatistics]) -> str:
    """Plot the share of each outcome for each candidate."""
    figure = Figure(figsize=(9.5, 0.9 + 0.38 * len(samples)), layout="constrained")
    axes = figure.subplots()
    titles = [sample.candidate.title for sample in samples]
    left = np.zeros(len(samples))
    for end in TrialOutcome:
        shares = np.array([100 * sample.proportion(end).share for sample in samples])
        if shares.any():
            axes.barh(titles, shares, left=left, color=COLOURS[end], label=_TITLES[end], height=0.7)
        left += shares
    axes.invert_yaxis()
    axes.set_xlim(0, 100)
    axes.set_xlabel("share of rollouts (%)")
    _remove_frame(axes)
    figure.legend(loc="outside upper left", ncols=4, frameon=False)
    return to_svg(figure)


@use_style()
def plot_times(samples: Sequence[TrialStatistics]) -> str:
    """Plot the time to a decision, with a dot per rollout and a line per median."""
    figure = Figure(figsize=(9.5, 0.9 + 0.45 * len(samples)), layout="constrained")
    axes = figure.subplots()
    rng = np.random.default_rng(1)
    for row, sample in enumerate(samples):
        for end in TrialOutcome:
            times = [max(one.seconds, 1.0) for one in sample.endings if one.end is end]
            if times:
                spread = row + rng.uniform(-0.28, 0.28, len(times))
                axes.scatter(times, spread, s=7, color=COLOURS[end], alpha=0.45, linewidths=0)
                axes.plot(
                    [float(np.median(times))] * 2, [row - 0.36, row + 0.36], color="#1d2733", lw=1.3
                )
    axes.set_yticks(range(len(samples)), [sample.candidate.title for sample in samples])
    axes.invert_yaxis()
    axes.set_xscale("log")
    _time_ticks(axes)
    axes.set_xlabel("time to decision (colours as above)")
    _remove_frame(axes)
    return to_svg(figure)


@use_style()
def plot_lost_answers(samples: Sequence[TrialStatistics]) -> str:
    """Plot the extra bad responses of each worse candidate: median and 5% to 95% range."""
    worse = [sample for sample in samples if sample.candidate.is_worse and sample.runs]
    figure = Figure(figsize=(9.5, 0.9 + 0.38 * len(worse)), layout="constrained")
    axes = figure.subplots()
    for row, sample in enumerate(worse):
        low, middle, high = (max(sample.lost_answers(share), 0.1) for share in (0.05, 0.5, 0.95))
        axes.plot([low, high], [row, row], color=HARM, lw=4, alpha=0.35, solid_capstyle="butt")
        axes.plot([middle], [row], "o", color=HARM)
        axes.annotate(
            f"{sample.lost_answers(0.5):,.0f}", (middle, row), (6, 5), textcoords="offset points"
        )
    axes.set_yticks(range(len(worse)), [sample.candidate.title for sample in worse])
    axes.set_ylim(len(worse) - 0.5, -0.6)
    axes.set_xscale("log")
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,g}"))
    axes.set_xlabel("extra bad responses compared with stable: median, and 5th to 95th percentile")
    axes.grid(axis="x", color="#eef1f4")
    axes.set_axisbelow(True)
    _remove_frame(axes)
    return to_svg(figure)


def _time_ticks(axes: Axes) -> None:
    low, high = axes.get_xlim()
    ticks = [tick for tick in _TICKS if low <= tick <= high]
    axes.set_xticks(ticks, [format_seconds(tick) for tick in ticks])
    axes.set_xticks([], minor=True)
    axes.grid(axis="x", color="#eef1f4")
    axes.set_axisbelow(True)


def _remove_frame(axes: Axes) -> None:
    axes.spines[["top", "right"]].set_visible(False)
    axes.tick_params(axis="y", length=0, labelcolor="#1d2733")
    axes.spines["left"].set_color(STABLE)
