"""The plots of the evaluation report, as SVG. The output is deterministic."""

import base64
import io
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, time
from typing import Any, Final

import matplotlib as mpl
import numpy as np
from matplotlib.backends.backend_svg import FigureCanvasSVG
from matplotlib.figure import Figure
from matplotlib.layout_engine import ConstrainedLayoutEngine
from sluice_package.history import History
from sluice_ui.charts import Bars, BarSeries, Chart, Colour, Line, Rule
from sluice_ui.formats import capitalize, format_number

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
COLOURS: Final = ("#2563eb", "#d97706")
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

MOST_BARS: Final = 20
_COLOURS: Final[tuple[Colour, ...]] = ("candidate", "warn", "stable")
"""Each is used for one solid and one dashed curve."""


@dataclass(frozen=True, slots=True)
class Picture:
    """A plot that the report shows as an image, on white in both colour schemes."""

    title: str
    description: str
    svg: str

    @property
    def address(self) -> str:
        """The image as a data URL, which keeps its styles and IDs apart from those of the page."""
        return f"data:image/svg+xml;base64,{base64.b64encode(self.svg.encode()).decode()}"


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


def draw_pictures(found: Evaluation) -> list[Picture]:
    """Return every plot that applies to this evaluation, except those of slices."""
    pictures = []
    if found.actual:
        text = "Actual against predicted values"
        pictures.append(Picture("Predicted and actual", text, actual_plot(found.actual)))
    if found.residuals:
        margin = found.interval.margin if found.interval and not found.interval.power else None
        svg = residual_plot(found.residuals, margin)
        pictures.append(Picture("Residuals", "Errors against predicted values", svg))
    if found.classes:
        correct = sum(row[index] for index, row in enumerate(found.confusion))
        text = f"Actual against predicted classes: {correct:,} of {found.rows:,} rows are correct"
        svg = confusion_plot(found.classes, found.confusion)
        pictures.append(Picture("Confusion matrix", text, svg))
    return pictures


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


def chart_roc(curves: Sequence[RocCurve]) -> Chart:
    """Return ROC curves, with the diagonal of a random classifier."""
    shown = select_weakest(curves, 2 * len(_COLOURS))
    which = "" if len(shown) == len(curves) else f" of the {len(shown)} weakest classes"
    lines = [
        Line(
            label=f"Class {curve.name}",
            points=list(zip(curve.false_positive_rate, curve.true_positive_rate, strict=True)),
            colour=_COLOURS[index % len(_COLOURS)],
            is_dashed=index >= len(_COLOURS),
        )
        for index, curve in enumerate(shown)
    ]
    return Chart(
        title=f"ROC: true positive rate{which}",
        lines=[*lines, _draw_diagonal("Random", 1.0)],
        format_x=format_number,
        x_label="False positive rate",
    )


def chart_calibration(bins: Sequence[CalibrationBin]) -> Chart:
    """Return observed frequency against predicted probability. The diagonal is ideal."""
    highest = max(1e-3, *(max(one.stated, one.observed) for one in bins))
    points = [(one.stated, one.observed) for one in bins]
    return Chart(
        title="Calibration: observed share",
        lines=[
            Line(label="10% of the rows per point", points=points, has_dots=True),
            _draw_diagonal("Ideal", highest),
        ],
        format_x=format_number,
        x_label="Predicted probability",
    )


def chart_thresholds(found: Evaluation) -> Chart:
    """Return precision and recall against the threshold, with a mark at the model's threshold."""
    positive, rule = found.objective and found.objective.positive, found.output_rule
    used = rule.threshold if rule and rule.threshold else 0.5
    used = used if positive == found.classes[1] else 1 - used  # the rule is about the second class
    precision = [(one.threshold, one.precision) for one in found.thresholds]
    recall = [(one.threshold, one.recall) for one in found.thresholds]
    if used > recall[-1][0]:  # extend the axis to the mark
        recall += [(recall[-1][0], 0.0), (used, 0.0)]
    return Chart(
        title=f"Precision and recall of class {positive}",
        lines=[
            Line(label="Precision", points=precision),
            Line(label="Recall", points=recall, colour="warn", is_dashed=True),
        ],
        marks=[Rule(label=f"Threshold {used:.3g}", at=used)],
        format_x=format_number,
        x_label="Threshold",
    )


def chart_importances(importances: Sequence[Importance], metric: str) -> Bars:
    """Return the largest permutation importances with their standard deviations."""
    shown = importances[:MOST_BARS]
    means = [one.mean if one.is_measured else None for one in shown]
    deviations = [one.deviation if one.is_measured else None for one in shown]
    return Bars(
        title=f"Permutation importance ({metric})",
        heading="Feature",
        labels=[one.feature for one in shown],
        series=[
            BarSeries(label="Drop when shuffled", values=means),
            BarSeries(label="Standard deviation", values=deviations, colour="muted"),
        ],
        format_value=lambda value: format_number(round(value, 4), 2),
    )


def chart_history(history: History) -> Chart:
    """Return the loss at each origin, beside those of an older fit and of a naive baseline."""
    origins = history.origins
    naive = origins[-1].naive_column or "a constant from the last 4 weeks"
    times = [datetime.combine(one.start, time(), UTC).timestamp() for one in origins]
    series: dict[str, tuple[Colour, list[float | None]]] = {
        "Refit": ("candidate", [one.loss for one in origins]),
        "Older fit": ("stable", [one.older_loss for one in origins]),
        f"Naive: {naive}": ("muted", [one.naive_loss for one in origins]),
    }
    lines = [
        Line(
            label=label, points=list(zip(times, losses, strict=True)), colour=colour, has_dots=True
        )
        for label, (colour, losses) in series.items()
    ]
    return Chart(title=f"{capitalize(history.metric)} after each origin", lines=lines)


def list_charts(found: Evaluation) -> list[Chart | Bars]:
    """Return every chart that applies to an evaluation."""
    return [
        *([chart_thresholds(found)] if found.thresholds else []),
        *([chart_roc(found.roc)] if found.roc else []),
        *([chart_calibration(found.calibration)] if found.calibration else []),
        chart_importances(found.importances, found.importance_metric),
    ]


def _draw_diagonal(label: str, end: float) -> Line:
    return Line(label=label, points=[(0.0, 0.0), (end, end)], colour="muted", is_dashed=True)
