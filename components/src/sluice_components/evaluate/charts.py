"""The plots of the report that the shared charts can draw. The others are in `plots`."""

from collections.abc import Sequence
from datetime import UTC, datetime, time
from typing import Final

from sluice_package.history import History
from sluice_ui.charts import Bars, BarSeries, Chart, Colour, Line, Rule
from sluice_ui.formats import capitalize, format_number

from sluice_components.evaluate.curves import select_weakest
from sluice_components.evaluation_report import CalibrationBin, Evaluation, Importance, RocCurve

MOST_BARS: Final = 20
_COLOURS: Final[tuple[Colour, ...]] = ("candidate", "warn", "stable")
"""Each is used for one solid and one dashed curve."""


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
