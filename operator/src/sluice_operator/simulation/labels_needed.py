"""Estimates how many labels a paired gate needs to prove an equally good candidate safe.

The estimate runs the gate's own test on the expected counts. Half of all rollouts need fewer. With
segments, the worst sample decides, so each segment gets the median loss of the worst one.
"""

from bisect import bisect_left
from collections.abc import Callable
from functools import partial
from math import log, sqrt
from statistics import NormalDist
from typing import NamedTuple

from sluice_core.api.v1alpha1 import Comparison, Gate, MarginUnit, Metric
from sluice_core.types import KpiSums, LabelSums, Pairs, Verdict, Window

from sluice_operator.judge.evidence import Evidence
from sluice_operator.judge.segment_e_values import SegmentTests, compute_limits
from sluice_operator.judge.update import update
from sluice_operator.rollout.gates import build_hypotheses

DISAGREEMENTS = (0.05, 0.15)
"""Shares of the requests on which exactly one of the two models is right."""
ERROR_SPREADS = (0.25, 0.75)
"""Standard deviations of the difference between both errors, as shares of the mean error."""
SEGMENTS = 5
"""Equally large segments that each column of `by` is assumed to have."""
_COUNTS = range(100, 10_000_001, 100)


class LabelEstimate(NamedTuple):
    """The number of labels under one assumption about the two models."""

    labels: int | None
    """None if no number up to ten million is enough."""
    assumption: str


def estimate_labels(gate: Gate) -> tuple[LabelEstimate, ...]:
    """Return estimates for similar and for dissimilar models, or none if they need more data."""
    if gate.comparison is not Comparison.PAIRED or not gate.margin:
        return ()
    if gate.metric is Metric.ACCURACY:
        return tuple(
            LabelEstimate(
                _find_count(gate, partial(_build_pairs, share), share),
                f"the models disagree on {share:.0%} of the requests",
            )
            for share in DISAGREEMENTS
        )
    error = gate.error
    has_unit = error and (error.highest is not None or error.margin_unit is MarginUnit.TARGET)
    if gate.metric is not Metric.MEAN_ABSOLUTE_ERROR or has_unit:
        return ()
    return tuple(
        LabelEstimate(
            _find_count(gate, partial(_build_errors, spread), spread**2),
            f"their errors typically differ by {spread:.0%} of the mean error",
        )
        for spread in ERROR_SPREADS
    )


def _find_count(gate: Gate, build_window: Callable[[int], Window], variance: float) -> int | None:
    test = build_hypotheses(gate)

    def is_safe(count: int) -> bool:
        if gate.by and not _are_segments_safe(gate, count / SEGMENTS, variance):
            return False
        return update(test, Evidence(), build_window(count)).verdict is Verdict.SAFE

    place = bisect_left(_COUNTS, 1, key=is_safe)
    return _COUNTS[place] if place < len(_COUNTS) else None


def _are_segments_safe(gate: Gate, labels: float, variance: float) -> bool:
    """Return whether segments prove safe, given the variance of the paired error difference."""
    test, segments = build_hypotheses(gate), SEGMENTS * len(gate.by or ())
    loss = NormalDist().inv_cdf(0.5 ** (1 / segments)) * sqrt(variance * labels)
    if gate.metric is Metric.ACCURACY:
        better, worse = (variance * labels - loss) / 2, (variance * labels + loss) / 2
        sums = LabelSums(labels, better, better, labels, worse, worse)
    else:
        squares, products = 2 * labels, (2 - variance / 2) * labels
        sums = LabelSums(labels, labels, squares, labels, labels + loss, squares, products)
    _, margin = compute_limits(test, 1 / SEGMENTS)
    return bool(SegmentTests(test, [sums]).log_safe([sums], [margin])[0] >= -log(test.alpha_safe))


def _build_pairs(disagreement: float, count: int) -> Window:
    each = round(count * disagreement / 2)
    return Window(gate="", pairs=Pairs(worse=each, same=count - 2 * each, better=each))


def _build_errors(spread: float, count: int) -> Window:
    """Build a window in which both errors have mean 1 and variance 1."""
    sums = KpiSums(count=count, total=count, squares=2.0 * count)
    return Window(gate="", worth=(sums, sums), products=(2 - spread**2 / 2) * count)
