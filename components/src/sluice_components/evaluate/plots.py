"""Renders the report's plots as SVG. The output is deterministic and needs no display."""

import io
from collections.abc import Callable, Sequence
from typing import Any, Final

import matplotlib as mpl
import numpy as np
from matplotlib.backends.backend_svg import FigureCanvasSVG
from matplotlib.figure import Figure
from matplotlib.layout_engine import ConstrainedLayoutEngine

from sluice_components.evaluate.curves import select_weakest
from sluice_components.evaluation_report import (
    CalibrationBin,
    Evaluation,
    Importance,
    Points,
    RocCurve,
    Slice,
)

INK: Final = "#1f2937"
FAINT: Final = "#9ca3af"
COLOURS: Final = ("#2563eb", "#d97706", "#059669", "#dc2626", "#7c3aed", "#0891b2")
MOST_BARS: Final = 20
MOST_CLASSES_IN_CELLS: Final = 12
LONGEST_LABEL: Final = 32
"""The maximum label length in characters. Longer labels would crowd out the plot."""
LETTER_INCHES: Final = 0.08
LINE_INCHES: Final = 0.17
LARGEST_POINT: Final = 60.0
"""Area in square points."""
SVG_DPI: Final = 72
"""The resolution at which the SVG backend measures text."""
STYLE: Final = {
    "svg.fonttype": "none",  # text stays text: small, sharp and searchable
    "svg.hashsalt": "sluice",
    "text.parse_math": False,  # do not render a class named $a$ as a formula
    "font.family": "sans-serif",
    "font.size": 10,
    "axes.edgecolor": FAINT,
    "axes.labelcolor": INK,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "text.color": INK,
    "xtick.color": INK,
    "ytick.color": INK,
}


def confusion_plot(classes: Sequence[str], table: Sequence[Sequence[int]]) -> str:
    """Plot the confusion matrix, coloured by the share of each true class."""
    counts = np.asarray(table, dtype=float)
    shares = counts / np.maximum(counts.sum(axis=1, keepdims=True), 1)
    labels = [_shorten(name) for name in classes]
    label_inches = LETTER_INCHES * max(map(len, labels))
    side = max(3.4, LINE_INCHES * len(classes))
    upright = label_inches > side / len(classes)

    def draw(axes: Any) -> None:
        axes.imshow(shares, cmap="Blues", vmin=0, vmax=1)
        places = range(len(classes))
        axes.set_xticks(places, labels, rotation=90 if upright else 0)
        axes.set_yticks(places, labels)
        axes.set(xlabel="predicted", ylabel="actual")
        if len(classes) <= MOST_CLASSES_IN_CELLS:
            _write_cells(axes, counts, shares)

    height = side + 0.6 + (label_inches if upright else 0)
    return _render_svg(draw, width=side + 0.6 + label_inches, height=height)


def roc_plot(curves: Sequence[RocCurve]) -> str:
    """Plot ROC curves, with the diagonal of a random classifier."""
    shown = select_weakest(curves, len(COLOURS))
    title = "class" if len(shown) == len(curves) else f"the {len(shown)} weakest classes"

    def draw(axes: Any) -> None:
        axes.plot([0, 1], [0, 1], color=FAINT, linestyle=":", label="random")
        for colour, curve in zip(COLOURS, shown, strict=False):
            axes.plot(
                curve.false_positive_rate,
                curve.true_positive_rate,
                color=colour,
                label=_shorten(curve.name),
            )
        axes.set(xlabel="false positive rate", ylabel="true positive rate", aspect="equal")
        axes.legend(frameon=False, loc="lower right", title=title, fontsize=8)

    return _render_svg(draw, width=4.4, height=4.0)


def calibration_plot(bins: Sequence[CalibrationBin]) -> str:
    """Plot observed frequency against predicted probability. The diagonal is ideal."""

    def draw(axes: Any) -> None:
        highest = max(1e-3, *(max(one.stated, one.observed) for one in bins)) * 1.05
        axes.plot([0, highest], [0, highest], color=FAINT, linestyle=":", label="ideal")
        axes.plot(
            [one.stated for one in bins],
            [one.observed for one in bins],
            color=COLOURS[0],
            marker="o",
            label="10% of the rows per point",
        )
        axes.set(xlabel="predicted probability", ylabel="observed share", aspect="equal")
        axes.legend(frameon=False, loc="upper left", fontsize=8)

    return _render_svg(draw, width=4.4, height=4.0)


def actual_plot(points: Points) -> str:
    """Plot actual against predicted values. The diagonal is ideal."""

    def draw(axes: Any) -> None:
        ends = [max(min(points.x), min(points.y)), min(max(points.x), max(points.y))]
        axes.plot(ends, ends, color=FAINT, linestyle=":", label="ideal")
        _scatter(axes, points)
        axes.set(xlabel="predicted", ylabel="actual")
        axes.legend(frameon=False, loc="upper left", fontsize=8)

    return _render_svg(draw, width=4.4, height=4.0)


def residual_plot(points: Points, margin: float | None) -> str:
    """Plot the residuals, with the margin of the prediction interval if there is one."""

    def draw(axes: Any) -> None:
        axes.axhline(0, color=FAINT, linestyle=":")
        if margin is not None:
            axes.axhspan(-margin, margin, color=COLOURS[1], alpha=0.12, label="prediction interval")
            axes.legend(frameon=False, loc="upper left", fontsize=8)
        _scatter(axes, points)
        axes.set(xlabel="predicted", ylabel="actual \N{MINUS SIGN} predicted")

    return _render_svg(draw, width=4.4, height=4.0)


def _scatter(axes: Any, points: Points) -> None:
    """Draw the points, sized by their row counts."""
    rows = np.asarray(points.rows, dtype=float)
    size = 6 + LARGEST_POINT * (rows - 1) / max(rows.max(), 10)
    axes.scatter(points.x, points.y, s=size, color=COLOURS[0], alpha=0.6, linewidths=0)


def importance_plot(importances: Sequence[Importance], metric: str) -> str:
    """Plot the permutation importances with their standard deviations."""
    shown = list(importances[:MOST_BARS])[::-1]

    def draw(axes: Any) -> None:
        axes.barh(
            range(len(shown)),
            [one.mean for one in shown],
            xerr=[one.deviation for one in shown],
            color=COLOURS[0],
            ecolor=INK,
            height=0.65,
            tick_label=[_shorten(one.feature) for one in shown],
        )
        axes.axvline(0, color=FAINT, linewidth=0.8)
        axes.set(xlabel=f"drop in {metric} when shuffled")

    return _render_svg(draw, width=5.6, height=1.1 + 0.28 * len(shown))


def slice_plot(part: Slice, overall: float) -> str:
    """Plot each group's score with its 95% interval, next to the overall score."""
    groups = part.groups[::-1]
    scores = [group.score for group in groups]

    def draw(axes: Any) -> None:
        values = np.asarray([score.value for score in scores])
        low = values - [score.low for score in scores]
        high = [score.high for score in scores] - values
        names = [f"{_shorten(group.value)}  ({group.rows})" for group in groups]
        spread = np.maximum([low, high], 0)
        places = range(len(groups))
        axes.errorbar(values, places, xerr=spread, fmt="o", color=COLOURS[0], ecolor=FAINT)
        axes.set_yticks(places, names)
        axes.axvline(overall, color=COLOURS[1], linestyle=":")
        what = scores[0].name.replace("_", " ")
        axes.set(xlabel=f"{what} with 95% interval; dotted line: all rows")
        axes.margins(y=0.5 / max(len(groups), 1))

    return _render_svg(draw, width=5.6, height=1.1 + 0.28 * len(groups))


def draw_plots(found: Evaluation) -> tuple[tuple[str, str], ...]:
    """Return the title and SVG of every plot that applies to this evaluation."""
    plots = []
    if found.actual:
        plots.append(("Predicted and actual", actual_plot(found.actual)))
    if found.residuals:
        margin = found.interval.margin if found.interval else None
        plots.append(("Residuals", residual_plot(found.residuals, margin)))
    if found.classes:
        plots.append(("Confusion matrix", confusion_plot(found.classes, found.confusion)))
    if found.roc:
        plots.append(("ROC", roc_plot(found.roc)))
    if found.calibration:
        plots.append(("Calibration", calibration_plot(found.calibration)))
    title = f"Permutation importance ({found.importance_metric})"
    plots.append((title, importance_plot(found.importances, found.importance_metric)))
    return tuple(plots)


def _shorten(name: str) -> str:
    """Shorten a long name in the middle, because names often differ at only one end."""
    half = LONGEST_LABEL // 2
    return name if len(name) <= LONGEST_LABEL else f"{name[: half - 1]}…{name[-half:]}"


def _write_cells(axes: Any, counts: Any, shares: Any) -> None:
    for (row, column), count in np.ndenumerate(counts):
        share = shares[row, column]
        colour = "white" if share > 0.5 else INK  # noqa: PLR2004 - half of the colour scale
        text = (
            f"{int(count):,}\n{share:.0%}"
            if len(counts) <= MOST_CLASSES_IN_CELLS / 2
            else int(count)
        )
        axes.text(column, row, text, ha="center", va="center", color=colour, fontsize=9)


def _render_svg(draw: Callable[[Any], None], *, width: float, height: float) -> str:
    with mpl.rc_context(STYLE):
        figure = Figure(figsize=(width, height), dpi=SVG_DPI)
        FigureCanvasSVG(figure)
        draw(figure.add_subplot())
        # With a layout engine on the figure, `savefig` would draw everything twice.
        ConstrainedLayoutEngine().execute(figure)
        text = io.StringIO()
        figure.savefig(text, format="svg", metadata={"Date": None}, transparent=True)
    svg = text.getvalue()
    return svg[svg.index("<svg") :]
