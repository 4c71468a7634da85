"""Estimates how many labels a paired gate needs to prove an equally good candidate safe.

The estimate runs the gate's own test on the expected counts. Half of all rollouts need fewer. With
segments, the worst sample decides, so each segment gets the median loss of the worst one.
"""

from bisect import bisect_left
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from math import log, sqrt
from statistics import NormalDist
from typing import NamedTuple

from sluice_core.api.metric import (
    FLAG_METRICS,
    NUMBER_METRICS,
    SCORE_METRICS,
    WEIGHTED_METRICS,
)
from sluice_core.api.v1alpha1 import Gate, MarginUnit, Metric
from sluice_core.types import KpiSums, LabelSums, Pairs, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses, can_tally
from sluice_judge.pair_evidence import MAX_GROUPS
from sluice_judge.pairs.table import LOSSES
from sluice_judge.segment_e_values import SegmentTests, compute_limits
from sluice_judge.update import update

from sluice_operator.simulation.population import (
    AUC,
    DISSIMILAR,
    PRECISION,
    PREVALENCE,
    RECALL,
    SIMILAR,
    Classifiers,
    Population,
    Regressors,
    Scorers,
    Similarity,
    describe_class,
    describe_detectors,
)
from sluice_operator.simulation.tallies import get_gate_builder

DISAGREEMENTS = (0.05, 0.15)
"""Shares of the requests on which exactly one of the two models is right."""
ERROR_SPREADS = (SIMILAR.spread, DISSIMILAR.spread)
"""Standard deviations of the difference between both errors, as shares of the mean error."""
SEGMENTS = 5
"""Equally large segments that each column of `by` is assumed to have."""
_NOT_ESTIMATED = WEIGHTED_METRICS | {
    Metric.PREDICTED_TOTAL,
    Metric.PINBALL_LOSS,
    Metric.TOP_PRECISION,
    Metric.CUSTOM_LOSS,
}
_COUNTS = range(100, 10_000_001, 100)


class LabelEstimate(NamedTuple):
    """The number of labels under one assumption about the two models."""

    labels: int | None
    """None if no number up to ten million is enough."""
    assumption: str
    positives: int | None = None
    """How many of the labels have the class of interest, if the metric has one."""


class ClassResult(NamedTuple):
    """A model's results for one class."""

    share: float
    recall: float
    precision: float


@dataclass(frozen=True, slots=True, kw_only=True)
class HoldoutFigures:
    """What is known about a model. Assumptions replace the figures that are missing."""

    classes: Mapping[str, ClassResult] = field(default_factory=dict)
    positive: str | None = None
    auc: float | None = None
    errors: tuple[float, float] | None = None
    """The mean and the standard deviation of a regression's absolute errors."""

    def find_positive(self, gate: Gate) -> ClassResult:
        """Return the results for a gate's class of interest."""
        return self.classes.get(gate.positive or self.positive or "", _ASSUMED_POSITIVE)


_UNKNOWN = HoldoutFigures()
_ASSUMED_POSITIVE = ClassResult(PREVALENCE, RECALL, PRECISION)
_ASSUMED_CLASSES = (_ASSUMED_POSITIVE, ClassResult(1 - PREVALENCE, 0.99, 0.99))


def estimate_labels(gate: Gate, figures: HoldoutFigures = _UNKNOWN) -> tuple[LabelEstimate, ...]:
    """Return estimates for similar and for dissimilar models, or none if they need more data."""
    if not can_tally(gate) or not gate.margin or gate.metric in _NOT_ESTIMATED:
        return ()
    if gate.metric is Metric.ACCURACY:
        return tuple(
            LabelEstimate(
                _find_count(gate, partial(_build_pairs, share), share),
                f"the models disagree on {share:.0%} of the requests",
            )
            for share in DISAGREEMENTS
        )
    if _has_unit(gate) and figures.errors is None:
        return ()
    if _uses_figures(gate):
        return tuple(_estimate_on_rows(gate, figures, one) for one in (SIMILAR, DISSIMILAR))
    return tuple(
        LabelEstimate(
            _find_count(gate, partial(_build_errors, spread), spread**2),
            f"their errors typically differ by {spread:.0%} of the mean error",
        )
        for spread in ERROR_SPREADS
    )


def describe_basis(gate: Gate, figures: HoldoutFigures) -> str:
    """Return a sentence on the model's figures that the estimates use, or "" if they use none."""
    if not _uses_figures(gate):
        return ""
    one = figures.find_positive(gate)
    is_known, text = one is not _ASSUMED_POSITIVE, f"{100 * one.share:.3g}% positives"
    if gate.metric in NUMBER_METRICS:
        mean, deviation = figures.errors or (1.0, 1.0)
        is_known = figures.errors is not None
        text = f"absolute errors that vary by {deviation / mean:.0%} of their mean"
    elif gate.metric in SCORE_METRICS:
        assumed = ", which is assumed" if is_known and figures.auc is None else ""
        text += f" and a ROC AUC of {figures.auc or AUC:.2f}{assumed}"
    elif gate.metric in FLAG_METRICS:
        text += f", {one.recall:.0%} recall and {one.precision:.0%} precision"
    else:
        is_known, one = bool(figures.classes), min(figures.classes.values() or _ASSUMED_CLASSES)
        text = f"{100 * one.share:.3g}% of the rows in the rarest class, at {one.recall:.0%} recall"
    return f"{'The hold-out has' if is_known else 'Without hold-out results, this assumes'} {text}."


def _has_unit(gate: Gate) -> bool:
    error = gate.error
    return bool(error and (error.highest is not None or error.margin_unit is MarginUnit.TARGET))


def _uses_figures(gate: Gate) -> bool:
    return _has_unit(gate) or gate.metric not in {Metric.ACCURACY, Metric.MEAN_ABSOLUTE_ERROR}


def _choose_population(
    gate: Gate, figures: HoldoutFigures, alike: Similarity
) -> tuple[Population, str]:
    """Return two equally good models, and how they differ in words."""
    share, recall, precision = figures.find_positive(gate)
    if gate.metric in NUMBER_METRICS:
        mean, deviation = figures.errors or (1.0, 1.0)
        text = f"their errors typically differ by {alike.spread:.0%} of the mean error"
        return Regressors((mean, mean), alike.spread, deviation / mean), text
    if gate.metric in SCORE_METRICS:
        auc, text = figures.auc or AUC, f"their scores have a correlation of {alike.correlation:g}"
        return Scorers(share, (auc, auc), alike.correlation), text
    if gate.metric in FLAG_METRICS:
        models = describe_detectors(share, recall, precision or PRECISION, alike)
        return models, f"the models disagree on {2 * models.classes[0].worse:.0%} of the positives"
    common = sorted(figures.classes.values() or _ASSUMED_CLASSES, reverse=True)[: MAX_GROUPS - 1]
    classes = tuple(describe_class(one.share, one.recall, alike) for one in common)
    return Classifiers(classes), f"their mistakes have a correlation of {1 - alike.independence:g}"


def _estimate_on_rows(gate: Gate, figures: HoldoutFigures, alike: Similarity) -> LabelEstimate:
    population, assumption = _choose_population(gate, figures, alike)
    test, builder = build_hypotheses(gate), get_gate_builder(gate, population)

    def is_safe(count: int) -> bool:
        tally = builder.build(count * builder.shares)
        if gate.by and not _is_segment_safe(gate, _sum_worst(gate, tally.cohorts[0][LOSSES])):
            return False
        return update(test, Evidence(), Window(gate="", tally=tally)).verdict is Verdict.SAFE

    labels = _find_first(is_safe)
    if labels is None or gate.metric not in FLAG_METRICS | SCORE_METRICS:
        return LabelEstimate(labels, assumption)
    return LabelEstimate(labels, assumption, round(labels * figures.find_positive(gate).share))


def _sum_worst(gate: Gate, moments: tuple[float, ...]) -> LabelSums:
    """Return the sums of the worst segment, given the moments of all losses."""
    count, stable, candidate, stable_squares, squares, both = (one / SEGMENTS for one in moments)
    half = _find_worst_loss(gate, max(stable_squares + squares - 2 * both, 0.0)) / 2
    return LabelSums(count, stable - half, stable_squares, count, candidate + half, squares, both)


def _find_worst_loss(gate: Gate, variance: float) -> float:
    return NormalDist().inv_cdf(0.5 ** (1 / (SEGMENTS * len(gate.by or ())))) * sqrt(variance)


def _find_count(gate: Gate, build_window: Callable[[int], Window], variance: float) -> int | None:
    test = build_hypotheses(gate)

    def is_safe(count: int) -> bool:
        if gate.by and not _are_segments_safe(gate, count / SEGMENTS, variance):
            return False
        return update(test, Evidence(), build_window(count)).verdict is Verdict.SAFE

    return _find_first(is_safe)


def _find_first(is_safe: Callable[[int], bool]) -> int | None:
    place = bisect_left(_COUNTS, 1, key=is_safe)
    return _COUNTS[place] if place < len(_COUNTS) else None


def _are_segments_safe(gate: Gate, labels: float, variance: float) -> bool:
    """Return whether segments prove safe, given the variance of the paired error difference."""
    loss = _find_worst_loss(gate, variance * labels)
    if gate.metric is Metric.ACCURACY:
        better, worse = (variance * labels - loss) / 2, (variance * labels + loss) / 2
        sums = LabelSums(labels, better, better, labels, worse, worse)
    else:
        squares, products = 2 * labels, (2 - variance / 2) * labels
        sums = LabelSums(labels, labels, squares, labels, labels + loss, squares, products)
    return _is_segment_safe(gate, sums)


def _is_segment_safe(gate: Gate, sums: LabelSums) -> bool:
    test = build_hypotheses(gate)
    _, margin = compute_limits(test, 1 / SEGMENTS)
    return bool(SegmentTests(test, [sums]).log_safe([sums], [margin])[0] >= -log(test.alpha_safe))


def _build_pairs(disagreement: float, count: int) -> Window:
    each = round(count * disagreement / 2)
    return Window(gate="", pairs=Pairs(worse=each, same=count - 2 * each, better=each))


def _build_errors(spread: float, count: int) -> Window:
    """Build a window in which both errors have mean 1 and variance 1."""
    sums = KpiSums(count=count, total=count, squares=2.0 * count)
    return Window(gate="", worth=(sums, sums), products=(2 - spread**2 / 2) * count)
