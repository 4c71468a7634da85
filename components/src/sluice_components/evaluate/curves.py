"""The data for the report's plots, reduced to a small number of points."""

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from sluice_components.evaluate.metrics import (
    confusion_table,
    count_above,
    positive_classes,
    rank_rows,
)
from sluice_components.evaluation_report import (
    CalibrationBin,
    ClassReport,
    Points,
    RocCurve,
    ThresholdPoint,
)
from sluice_components.holdout_predictions import Predictions

CURVE_POINTS: Final = 200
"""More points would not visibly change a curve."""
CALIBRATION_BINS: Final = 10
LARGEST_PLOTTED: Final = 20
"""The maximum number of classes that get their own curve."""
PLANE_CELLS: Final = 40
"""The number of grid cells along each axis of a scatter plot."""
PLANE_QUANTILES: Final = (0.005, 0.995)
"""Values beyond these quantiles are drawn at the border, so outliers do not squash the plot."""


def class_reports(predictions: Predictions) -> tuple[ClassReport, ...]:
    """Return the precision and recall of every class."""
    table = confusion_table(predictions)
    hits, said, real = np.diagonal(table), table.sum(axis=0), table.sum(axis=1)
    return tuple(
        ClassReport(
            name=name,
            rows=int(real[position]),
            precision=float(hits[position] / max(said[position], 1)),
            recall=float(hits[position] / max(real[position], 1)),
        )
        for position, name in enumerate(predictions.classes)
    )


def roc_curves(predictions: Predictions) -> tuple[RocCurve, ...]:
    """Return a ROC curve per positive class in the hold-out, or the weakest ones if many."""
    found = (_roc_curve(predictions, p) for p in positive_classes(predictions))
    return select_weakest([curve for curve in found if curve is not None], LARGEST_PLOTTED)


def threshold_curve(predictions: Predictions, positive: str | None) -> tuple[ThresholdPoint, ...]:
    """Return precision and recall by ascending threshold, in most detail at high thresholds."""
    if positive is None or predictions.probability is None:
        return ()
    place = predictions.classes.index(positive)
    rows = rank_rows(predictions.probability[:, place], predictions.truth == place)
    hits, alarms = count_above(rows, None)
    ranks = np.unique(np.geomspace(1, len(rows.scores), CURVE_POINTS).round().astype(int))
    return tuple(
        ThresholdPoint(
            threshold=rows.scores[rank - 1],
            precision=hits[rank] / (hits[rank] + alarms[rank]),
            recall=hits[rank] / max(hits[-1], 1),
        )
        for rank in ranks[::-1]
    )


def select_weakest(curves: Sequence[RocCurve], most: int) -> tuple[RocCurve, ...]:
    """Return the curves with the smallest area under them, in their original order."""
    areas = [np.trapezoid(one.true_positive_rate, one.false_positive_rate) for one in curves]
    return tuple(
        curves[place] for place in sorted(np.argsort(areas, kind="stable")[:most].tolist())
    )


def calibration(predictions: Predictions) -> tuple[CalibrationBin, ...]:
    """Return predicted probabilities and observed frequencies, in equal-frequency bins."""
    if predictions.probability is None or predictions.rows == 0:
        return ()
    if predictions.binary:
        stated, happened = predictions.probability[:, 1], predictions.truth == 1
    else:
        stated = predictions.probability[np.arange(predictions.rows), predictions.predicted]
        happened = predictions.truth == predictions.predicted
    bins = np.array_split(np.argsort(stated, kind="stable"), CALIBRATION_BINS)
    return tuple(_bin(stated[rows], happened[rows]) for rows in bins if len(rows))


def count_points(x: NDArray[np.float64], y: NDArray[np.float64]) -> Points:
    """Count the rows in each cell of a 2D grid, and return the cell centres with the counts."""
    cells = np.stack([_find_cells(x), _find_cells(y)])
    places, rows = np.unique(cells, axis=1, return_counts=True)
    return Points(
        x=tuple(places[0].tolist()), y=tuple(places[1].tolist()), rows=tuple(rows.tolist())
    )


def _find_cells(values: NDArray[np.float64]) -> NDArray[np.float64]:
    low, high = np.quantile(values, PLANE_QUANTILES)
    width = (high - low) / PLANE_CELLS
    if width == 0:
        return np.full(len(values), low)
    return np.asarray(low + (np.clip((values - low) // width, 0, PLANE_CELLS - 1) + 0.5) * width)


def _bin(stated: NDArray[np.float64], happened: NDArray[np.bool_]) -> CalibrationBin:
    return CalibrationBin(
        rows=len(stated), stated=float(stated.mean()), observed=float(happened.mean())
    )


def _roc_curve(predictions: Predictions, position: int) -> RocCurve | None:
    is_positive = predictions.truth == position
    if predictions.ranking is None or is_positive.all() or not is_positive.any():
        return None
    rows = rank_rows(predictions.ranking[:, position], is_positive)
    hits, alarms = count_above(rows, None)
    # the first threshold is above all scores, and finite because JSON has no infinity
    thresholds = np.append(np.nextafter(rows.scores[0], np.inf), rows.scores)
    at = np.unique(np.linspace(0, len(hits) - 1, CURVE_POINTS).round().astype(int))
    return RocCurve(
        name=predictions.classes[position],
        false_positive_rate=tuple((alarms[at] / alarms[-1]).tolist()),
        true_positive_rate=tuple((hits[at] / hits[-1]).tolist()),
        thresholds=tuple(thresholds[at].tolist()),
    )
