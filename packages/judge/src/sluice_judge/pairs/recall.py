"""Metrics on the share of a class's rows that each model finds."""

from collections.abc import Iterator
from dataclasses import replace
from math import exp, inf, log, sqrt
from typing import NamedTuple

import numpy as np
from sluice_core.tally import ReviewRows
from sluice_core.text import format_count, to_one_line
from typing_extensions import override

from sluice_judge.e_values import BoolArray, FloatArray, find_limit
from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Effect
from sluice_judge.formatting import format_ratio
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.one_look import log_inverse_p, score_errors
from sluice_judge.pair_evidence import MAX_GROUPS, Concern
from sluice_judge.pairs.losses import Accuracy
from sluice_judge.pairs.measure import Figure, Proof, Sample
from sluice_judge.pairs.rows import PairRows, Values
from sluice_judge.pairs.wealth import (
    bet_on_errors,
    find_highest_ratio,
    find_lowest_ratio,
    gain_over_ratio,
)

_FLAG_ALPHA = 0.2
"""The share of alpha for the bound on flagged rows, which needs no labels."""
HALF, _NEARLY_HALF = 0.5, 0.4
MANY_TIMES = 3.0
_LEAST_FLAG_MARGIN = 0.05
"""Flagged rows may vary by this much even if the gate allows no loss of recall."""
SLACK = 0.05
"""Recall that a class may lose in addition, so that one that stable barely finds cannot decide."""
FOUND_SHARE, _FOUND_RECALL = 0.001, 0.2
"""A class needs a proof of safety if stable finds this share of all labels, and of the class."""


class FlagLimits(NamedTuple):
    """Limits on the candidate's flagged rows, as multiples of stable's."""

    harm: float
    """Above this, a loss of recall is harm."""
    fewer: float
    more: float
    """Beyond these two, a change can be a trade-off."""
    safe: float


def compute_flag_limits(margin: float) -> FlagLimits:
    """Return the limits for a gate's margin of recall."""
    margin = max(margin, _LEAST_FLAG_MARGIN)
    return FlagLimits(1 - 2 * margin, 1 - 1.5 * margin, 1 + margin, 1 + 2 * margin)


class Detection(Accuracy):
    """Bounds two ratios of the candidate to stable: recall R, and flagged rows F.

    Precision changes by R/F. With the default margin of 0.1 and tolerance of 0.05:

    - Safe: R > 0.9 and F < 1.2 max(1, R).
    - Harm: R < 0.95 with F > 0.8, or R < 0.5, or R/F < 0.5 with R < 1.1.
    - A trade-off: R < 0.95 with F < 0.85, or F > 1.1 max(1, R), or F > 3.
    """

    needs_positive = only_positives = True
    deciding_rows = ReviewRows.FLAGGED

    @override
    def compute_values(self, rows: PairRows) -> FloatArray | BoolArray:
        if rows.reference.cut is None:
            return ~rows.flags
        # A tie counts as the mean of a random choice, which can only lower the wealth (Jensen).
        stable, (score, share) = rows.scores[0], rows.reference.cut
        return 1.0 - np.stack((np.where(stable == score, share, stable > score), rows.flags[1]))

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray | BoolArray:
        return self.compute_values(rows)

    @override
    def build_gain(self, test: GateHypotheses, sample: Sample, limit: float) -> Gain:
        return gain_over_ratio(1.0 - limit)

    @override
    def prove(self, test: GateHypotheses, sample: Sample) -> Proof:
        if sample.matches_flags:
            return super().prove(test, sample)
        limits = compute_flag_limits(test.margin)
        least_flags = _bound_ratio(sample, -1, _FLAG_ALPHA * test.alpha_harm, of_values=True)
        least_recall = _bound_ratio(sample, -1, test.alpha_safe)
        harmful = max(
            1 - (test.tolerance if least_flags > limits.harm else max(test.tolerance, HALF)),
            min(HALF * least_flags, limits.more),
        )
        proof = super().prove(replace(test, tolerance=1 - harmful), sample)
        return Proof(
            proof.log_harm + log(1 - _FLAG_ALPHA),
            min(proof.log_safe, _weigh_flags(test, sample, least_recall)),
            _compare_flags(test, sample, least_flags, least_recall) or proof.concern,
        )

    @override
    def list_conditions(self, test: GateHypotheses, sample: Sample) -> Iterator[str]:
        log_few = _weigh_flags(test, sample, _bound_ratio(sample, -1, test.alpha_safe))
        if not sample.matches_flags and log_few < -log(test.alpha_safe):
            more = compute_flag_limits(test.margin).safe - 1
            yield f"Safe also needs a proof that the candidate flags under {more:.0%} more rows"

    @override
    def find_effect(self, test: GateHypotheses, sample: Sample) -> Effect:
        sample = sample.effective
        stable, candidate = _count_hits(sample.losses).tolist()
        if sample.units.lacking:
            return Effect(est=candidate / stable if stable else None)
        highest = _bound_ratio(sample, 1, test.alpha_harm)
        return Effect(
            est=candidate / stable if stable else None,
            lo=_bound_ratio(sample, -1, test.alpha_safe) or None,
            hi=highest if highest < inf else None,
        )

    @override
    def list_figures(self, test: GateHypotheses, sample: Sample) -> list[Figure]:
        count, hits = sample.losses[0], _count_hits(sample.losses)
        flagged = _count_hits(sample.values) / sample.values[0]
        precision = np.minimum(hits / np.maximum(flagged * sample.rows, 1.0), 1.0)
        return [
            Figure("recall", hits[0] / count, hits[1] / count, 1, is_share=True),
            Figure("precision", precision[0], precision[1], 1, is_share=True),
            Figure("flagged rows", flagged[0], flagged[1], is_share=True),
        ]

    @override
    def describe(self, test: GateHypotheses, sample: Sample) -> str:
        recall, precision, _ = self.list_figures(test, sample)
        cut = f", with {test.baseline}'s threshold moved to match" if sample.matches_flags else ""
        return (
            f"recall: candidate {recall.candidate:.1%} vs {test.baseline} {recall.stable:.1%} on"
            f" {format_count(round(sample.losses[0]), 'positive')}, ratio"
            f" {format_ratio(self.find_effect(test, sample))}; precision about"
            f" {precision.candidate:.1%} vs {precision.stable:.1%};"
            f" {self.describe_values(test, sample)}{cut}"
        )

    @override
    def describe_values(self, test: GateHypotheses, sample: Sample) -> str:
        stable, candidate = _count_hits(sample.values) / sample.values[0]
        return f"the candidate flags {candidate:.2%} of the rows and {test.baseline} {stable:.2%}"


def _weigh_flags(test: GateHypotheses, sample: Sample, least_recall: float) -> float:
    """Return the log evidence against "the candidate flags too many rows for its recall"."""
    few = gain_over_ratio(compute_flag_limits(test.margin).safe * max(1.0, least_recall)).opposite
    return sample.weigh(few, bet_on_errors, score_errors, of_values=True)


def _count_hits(moments: FloatArray) -> FloatArray:
    return moments[..., :1] - moments[..., 1:3]


def _bound_ratio(sample: Sample, side: int, alpha: float, *, of_values: bool = False) -> float:
    """Return the lower (-1) or upper (1) bound on the candidate's hits divided by stable's."""
    moments = sample.values if of_values else sample.losses
    if sample.bets_on_rows:
        return (find_highest_ratio if side > 0 else find_lowest_ratio)(moments, alpha)

    def is_rejected(log_ratio: float) -> bool:
        gain = gain_over_ratio(exp(log_ratio))
        gain = gain.opposite if side > 0 else gain
        return sample.weigh(gain, bet_on_errors, score_errors, of_values=of_values) >= -log(alpha)

    stable, candidate = (_count_hits(moments) + HALF).tolist()
    found = find_limit(is_rejected, log(candidate / stable), side / 8)
    return exp(side * inf if found is None else found)


def _compare_flags(
    test: GateHypotheses, sample: Sample, least_flags: float, least_recall: float
) -> Concern | None:
    """Return whether the number of flagged rows has moved, and whether that is a trade-off."""
    limits = compute_flag_limits(test.margin)
    has_fewer = _bound_ratio(sample, 1, test.alpha_safe, of_values=True) < limits.fewer
    if not has_fewer and least_flags <= limits.more:
        return None
    most_recall = _bound_ratio(sample, 1, test.alpha_harm)
    trades_recall = has_fewer and most_recall < 1 - test.tolerance
    trades_precision = least_flags > min(limits.more * max(1.0, most_recall), MANY_TIMES)
    if least_recall > _NEARLY_HALF and (trades_recall or trades_precision):
        return Concern.FLAGS_MOVED
    return Concern.SUSPECTED if has_fewer or least_flags > limits.safe else None


class ClassRecall(Accuracy):
    """Compares the recall of each class. Harm to any class is harm."""

    by_class = True

    @override
    def build_gain(self, test: GateHypotheses, sample: Sample, limit: float) -> Gain:
        gain = gain_over_ratio(1.0 - limit)
        return gain._replace(constant=gain.constant + SLACK)

    @override
    def estimate_loss(self, test: GateHypotheses, sample: Sample) -> float:
        return 0.0  # losses in different classes do not add up

    @override
    def prove(self, test: GateHypotheses, sample: Sample) -> Proof:
        if not sample.classes:
            return Proof(0.0, 0.0)
        moments, within = _stack(sample), self.build_gain(test, sample, test.margin)
        log_harm = float(np.logaddexp.reduce(self._log_harms(test, sample))) - log(MAX_GROUPS)
        counts, found = moments[:, 0], _count_hits(moments)[:, 0]
        is_found = found >= _FOUND_RECALL * counts
        is_suspected = is_found & (found > 1) & (within.sums(moments)[0] < 0)
        needed = is_suspected | (is_found & (found >= FOUND_SHARE * counts.sum()))
        log_safe = min(
            _weigh_classes(sample, within, sample.units.effect)[needed].tolist(), default=0.0
        )
        return Proof(log_harm, log_safe, Concern.SUSPECTED if is_suspected.any() else None)

    def _log_harms(self, test: GateHypotheses, sample: Sample) -> FloatArray:
        """The days of all rows overstate the variance of a rare class, and would hide its loss."""
        gain = self.build_gain(test, sample, test.tolerance).opposite
        return _weigh_classes(sample, gain, sample.units.effect / sample.units.day_effect)

    def _find_weakest(self, test: GateHypotheses, sample: Sample) -> tuple[str, FloatArray]:
        return list(sample.classes.items())[int(self._log_harms(test, sample).argmax())]

    @override
    def find_effect(self, test: GateHypotheses, sample: Sample) -> Effect:
        if not sample.classes:
            return Effect()
        stable, candidate = _count_hits(self._find_weakest(test, sample)[1]).tolist()
        return Effect(est=candidate / stable if stable else None)

    @override
    def list_figures(self, test: GateHypotheses, sample: Sample) -> list[Figure]:
        recalls = {
            name: _count_hits(one) / one[0] for name, one in sample.classes.items() if one[0]
        }
        figures = (
            Figure(f"recall of class {to_one_line(name)}", stable, candidate, 1, is_share=True)
            for name, (stable, candidate) in recalls.items()
        )
        return sorted(figures, key=lambda one: one.candidate - one.stable)

    @override
    def describe(self, test: GateHypotheses, sample: Sample) -> str:
        if not sample.classes:
            return "recall by class: too few labels can be used yet"
        name, moments = self._find_weakest(test, sample)
        stable, candidate = _count_hits(moments) / moments[0]
        return (
            f"recall of class {to_one_line(name)!r}, which is nearest to harm: candidate"
            f" {candidate:.1%} vs {test.baseline} {stable:.1%} on"
            f" {format_count(round(moments[0]), 'label')}"
        )


def _weigh_classes(sample: Sample, gain: Gain, effect: float) -> FloatArray:
    moments = _stack(sample)
    if not sample.units.looks_once:
        return bet_on_errors(moments / effect, gain)
    return np.array([log_inverse_p(score_errors(one, gain) / sqrt(effect)) for one in moments])


def _stack(sample: Sample) -> FloatArray:
    return np.array(list(sample.classes.values()))
