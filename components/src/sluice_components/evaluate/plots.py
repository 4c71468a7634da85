"""The charts of the evaluation report."""

import math
from collections.abc import Sequence
from datetime import UTC, datetime, time
from typing import Final

import numpy as np
from sluice_package.history import History
from sluice_ui.charts import Band, Bars, BarSeries, Chart, Colour, Intervals, Line, Matrix, Rule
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

MOST_CLASSES_IN_MATRIX: Final = 12
LONGEST_LABEL: Final = 32
"""The maximum label length in characters. Longer labels would crowd out a matrix."""
MOST_BARS: Final = 20
_COLOURS: Final[tuple[Colour, ...]] = ("candidate", "warn", "stable")
"""Each is used for one solid and one dashed curve."""


def chart_confusion(classes: Sequence[str], table: Sequence[Sequence[int]]) -> Matrix | Bars:
    """Return the confusion matrix, or its most frequent errors if it has too many classes."""
    counts, labels = np.array(table), [_shorten(name) for name in classes]
    correct = f"{counts.trace():,} of {counts.sum():,} rows are correct"
    if len(classes) <= MOST_CLASSES_IN_MATRIX:
        heading = "Actual \N{DOWNWARDS ARROW} Predicted \N{RIGHTWARDS ARROW}"
        title = f"Confusion matrix: {correct}"
        return Matrix(title=title, heading=heading, labels=labels, counts=table)
    np.fill_diagonal(counts, 0)
    cells = sorted(map(tuple, np.argwhere(counts)), key=lambda cell: -counts[cell])[:MOST_BARS]
    return Bars(
        title=f"Most frequent errors: {correct}",
        heading="Actual \N{RIGHTWARDS ARROW} predicted",
        labels=[f"{labels[row]} \N{RIGHTWARDS ARROW} {labels[column]}" for row, column in cells],
        series=[BarSeries(label="Rows", values=[int(counts[cell]) for cell in cells])],
    )


def chart_actual(points: Points) -> Chart:
    """Return actual against predicted values. The diagonal is ideal."""
    ends = (max(min(points.x), min(points.y)), min(max(points.x), max(points.y)))
    ideal = Line(label="Ideal", points=[(at, at) for at in ends], colour="muted", is_dashed=True)
    lines = [_scatter("Actual", points), ideal]
    return Chart(
        title="Predicted and actual", lines=lines, format_x=format_number, x_label="Predicted"
    )


def chart_residuals(points: Points, margin: float | None) -> Chart:
    """Return the residuals, with the margin of the prediction interval if there is one."""
    ends = [(at, -margin, margin) for at in (min(points.x), max(points.x)) if margin is not None]
    return Chart(
        title="Residuals",
        lines=[_scatter("Actual \N{MINUS SIGN} predicted", points)],
        bands=[Band(label="Prediction interval", points=ends, colour="warn")] if ends else [],
        levels=[Rule(label="No error", at=0)],
        format_x=format_number,
        x_label="Predicted",
    )


def _scatter(label: str, points: Points) -> Line:
    """Return the points, with an area that grows with their row counts."""
    most = max(10, *points.rows)
    radii = [round(math.sqrt(3 + 27 * (rows - 1) / most), 1) for rows in points.rows]
    return Line(label=label, points=list(zip(points.x, points.y, strict=True)), radii=radii)


def chart_slice(part: Slice, overall: float) -> Intervals:
    """Return each group's score with its 95% interval, next to the overall score."""
    return Intervals(
        title=part.column,
        heading=f"{capitalize(part.groups[0].score.name.replace('_', ' '))} with 95% interval",
        rows=[(one.value, one.score.value, one.score.low, one.score.high) for one in part.groups],
        mark=Rule(label="All rows", at=overall, colour="warn"),
    )


def _shorten(name: str) -> str:
    """Shorten a long name in the middle, because names often differ at only one end."""
    half = LONGEST_LABEL // 2
    return name if len(name) <= LONGEST_LABEL else f"{name[: half - 1]}…{name[-half:]}"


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


def list_charts(found: Evaluation) -> list[Chart | Bars | Matrix]:
    """Return every chart that applies to an evaluation, except those of slices."""
    margin = found.interval.margin if found.interval and not found.interval.power else None
    return [
        *([chart_actual(found.actual)] if found.actual else []),
        *([chart_residuals(found.residuals, margin)] if found.residuals else []),
        *([chart_confusion(found.classes, found.confusion)] if found.classes else []),
        *([chart_thresholds(found)] if found.thresholds else []),
        *([chart_roc(found.roc)] if found.roc else []),
        *([chart_calibration(found.calibration)] if found.calibration else []),
        chart_importances(found.importances, found.importance_metric),
    ]


def _draw_diagonal(label: str, end: float) -> Line:
    return Line(label=label, points=[(0.0, 0.0), (end, end)], colour="muted", is_dashed=True)
