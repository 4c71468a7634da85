"""Derives the monitor's performance baseline from the hold-out predictions."""

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray
from sluice_package.bins import NumberBins
from sluice_package.correlation import PERIODS, count_periods, find_starts, measure_correlation
from sluice_package.holdout import (
    CAP_FACTOR,
    Calibration,
    HoldoutPerformance,
    Kind,
    LabelledRows,
    Measure,
    Places,
    select_classes,
)
from sluice_package.shares import Floats
from sluice_package.sketch import NumberSketch
from sluice_package.summary import CONFIDENCE_BINS
from sluice_package.variation import DAY

from sluice_components.evaluate.metrics import find_custom_losses
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
)

CAP_QUANTILE: Final = 0.999
"""Errors up to this quantile are never capped as outliers."""
MAX_RECALLS: Final = 50
"""The recall of this many of the most common classes is stored."""


class _Scores(NamedTuple):
    cells: Places
    outcomes: Places
    losses: Floats


def measure_performance(
    said: AnyPredictions, times: Floats | None = None, groups: NDArray[np.uint64] | None = None
) -> HoldoutPerformance:
    """Measure losses by prediction, and how they vary.

    Args:
        said: The predictions for the hold-out.
        times: Each row's time in seconds, or NaN.
        groups: Each row's group if the hold-out has only a sample of such groups, or else 0.
    """
    empty, scores = _score_classes(said) if isinstance(said, Predictions) else _score_numbers(said)
    calibration, loss = empty.fit(*scores, np.ones(said.rows)), float(scores.losses.mean())
    if isinstance(said, Predictions):
        found = HoldoutPerformance.from_accuracy(1 - loss, said.rows, calibration)
    else:
        cap = max(CAP_FACTOR * loss, float(np.quantile(scores.losses, CAP_QUANTILE))) or 1
        capped = np.minimum(scores.losses, cap)
        found = HoldoutPerformance(
            rows=said.rows,
            loss=loss,
            cap=cap,
            capped_loss=capped.mean(),
            variance=capped.var(),
            quantile=said.quantile,
            calibration=calibration,
        )
    rows, measures = _define_measures(said, found.cap)
    if (losses := find_custom_losses(said)) is not None:
        cap = max(CAP_FACTOR * losses.mean(), np.quantile(losses, CAP_QUANTILE)) or 1
        rows, measures = (
            rows._replace(losses=losses),
            [*measures, Measure(kind=Kind.CUSTOM, limit=cap)],
        )
    fitted = tuple(_fit_measure(one, rows, times) for one in measures)
    found = found.model_copy(update={"measures": fitted})
    if groups is not None and groups.any():
        shares = _measure_group_shares(_list_values(found, calibration, scores), groups)
        found = found.model_copy(update={"group_shares": tuple(shares.round(8).tolist())})
    if times is None or np.isnan(times).all():
        return found
    return _add_correlations(found, _list_values(found, calibration, scores), times)


def _define_measures(said: AnyPredictions, cap: float) -> tuple[LabelledRows, list[Measure]]:
    confidences = np.full(said.rows, np.nan)
    if isinstance(said, RegressionPredictions):
        limit = float(np.quantile(np.abs(said.predicted), CAP_QUANTILE)) + cap
        total = Measure(kind=Kind.TOTAL, limit=limit)
        return LabelledRows(said.truth, said.predicted, confidences), [total]
    names = np.array(said.classes, dtype=object)
    order = np.argsort(-np.bincount(said.truth, minlength=len(names)), kind="stable")
    measures = [Measure(kind=Kind.RECALL, subject=name) for name in names[order[:MAX_RECALLS]]]
    if said.binary:
        measures += [Measure(kind=Kind.PRECISION, subject=name) for name in names]
    if said.binary and said.probability is not None:
        # a relative change is largest for the smaller class
        subject, limit = names[order[-1]], float(said.probability[:, order[-1]].mean())
        measures += [Measure(kind=k, subject=subject, limit=limit) for k in (Kind.HIGH, Kind.LOW)]
        confidences = said.probability[np.arange(said.rows), said.predicted]
    return LabelledRows(names[said.truth], names[said.predicted], confidences), measures


def _fit_measure(measure: Measure, rows: LabelledRows, times: Floats | None) -> Measure:
    scores = measure.score(rows)
    measure = measure.fit(scores)
    if times is None:
        return measure
    order = np.flatnonzero((scores[0] > 0) & ~np.isnan(times))
    order = order[np.argsort(times[order], kind="stable")]
    counts, above, below = scores[:, order]
    apart = (above - measure.value * below)[:, None]
    found = (measure_correlation(one, times[order], counts, apart, apart**2) for one in PERIODS)
    return measure.model_copy(update={"correlations": tuple(round(c.item(), 8) for c in found)})


def _score_classes(said: Predictions) -> tuple[Calibration, _Scores]:
    common = select_classes(said.classes, np.bincount(said.truth, minlength=len(said.classes)))
    empty = Calibration(classes=common, levels=1 if said.probability is None else CONFIDENCE_BINS)
    places = empty.place_classes(said.classes)
    cells = places[said.predicted]
    if said.probability is not None:
        confidences = said.probability[np.arange(said.rows), said.predicted]
        cells = empty.place_confidences(cells, confidences)
    return empty, _Scores(cells, places[said.truth], 1.0 * (said.truth != said.predicted))


def _score_numbers(said: RegressionPredictions) -> tuple[Calibration, _Scores]:
    bins = NumberBins.from_sketch(NumberSketch.from_values(said.predicted))
    empty, errors = Calibration(edges=bins.edges), said.truth - said.predicted
    cells = empty.place_numbers(said.predicted)
    return empty, _Scores(cells, (errors > 0).astype(np.intp), said.losses)


def _list_values(found: HoldoutPerformance, calibration: Calibration, scores: _Scores) -> Floats:
    """Return each row's scores, in the order of `HoldoutPerformance.correlations`."""
    expected, (cells, outcomes, losses) = calibration.compute_expectation(), scores
    surprises = np.eye(calibration.shape[1])[outcomes] - expected.outcomes[cells]
    return np.column_stack(
        [np.minimum(losses, found.cap), losses - expected.losses[cells], surprises]
    )


def _measure_group_shares(values: Floats, groups: NDArray[np.uint64]) -> Floats:
    """Return what groups add to the variance of each mean, by the cluster jackknife."""
    _, places, sizes = np.unique(groups[groups > 0], return_inverse=True, return_counts=True)
    apart, others = (values - values.mean(axis=0))[groups > 0], np.maximum(len(values) - sizes, 1)
    excess = [
        np.sum((np.bincount(places, one) ** 2 - np.bincount(places, one**2)) / others**2)
        for one in apart.T
    ]
    variances = values.var(axis=0)
    return np.asarray(np.clip(excess / np.where(variances > 0, variances, np.inf), 0, 1))


def _add_correlations(
    found: HoldoutPerformance, values: Floats, times: Floats
) -> HoldoutPerformance:
    order = np.argsort(times, kind="stable")[: np.count_nonzero(~np.isnan(times))]
    times, values, rows = times[order], values[order], np.ones(len(order))
    correlations = [measure_correlation(one, times, rows, values, values**2) for one in PERIODS]
    return found.model_copy(
        update={
            "correlations": tuple(tuple(one.round(8).tolist()) for one in correlations),
            "periods": tuple(count_periods(times, rows, 0 * rows)[-1].round(2).tolist()),
            "worst_days": tuple(_measure_worst_days(times, values).round(8).tolist()),
        }
    )


def _measure_worst_days(times: Floats, values: Floats) -> Floats:
    """Return the largest daily deviations, ignoring noisy days with under half the usual rows."""
    starts = find_starts(times // DAY)
    rows = np.diff(starts, append=len(times))
    apart = np.abs(np.add.reduceat(values, starts) / rows[:, None] - values.mean(axis=0))
    return np.asarray(apart[2 * rows >= np.median(rows)].max(axis=0))
