"""Statistics of a backtest: the price of repeats and the check on live pairs."""

from dataclasses import replace
from math import log, sqrt

from sluice_core.api.metric import CLASS_METRICS, Metric
from sluice_core.rules_version import CURRENT_RULES, SIXTH_RULES
from sluice_core.tally import Tally

from sluice_judge.e_values import FloatArray
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs import table
from sluice_judge.pairs.rows import FLAGGED_LEVEL
from sluice_judge.pairs.sample import UsableTally

MAX_SUBMISSIONS = 10
"""Under the first rules, later submissions prove no safety."""
MIN_LIVE_PAIRS = 200
_GAIN_CAUTION = 10
_MIN_CHANGE_PAIRS = 20
_MAX_TAIL_FACTOR = 3
"""How many times its mean size the root mean square of a heavy-tailed difference may be."""
_CLASS_FACTOR, _SCORE_FACTOR = 1.5, 2.0
"""How much further apart the models may be on live pairs than in the backtest."""
_MAX_ODDS_RATIO = 1.5
"""How much more or less often stable may predict a class on live rows."""


def charge_submission(
    test: GateHypotheses, number: int, rules: int = CURRENT_RULES
) -> GateHypotheses:
    """Return the test of one submission. All alphas add up to under 1.65 times the gate's."""
    divisor = number**2 if rules >= SIXTH_RULES else number * (number + 1)
    return replace(test, alpha_safe=test.alpha_safe / divisor)


def proves_change(test: GateHypotheses, evidence: Evidence, *, is_gain: bool) -> bool:
    """Return whether the candidate is proven better, or worse, by any amount."""
    if evidence.paired is None:
        return False
    usable = UsableTally.read(test, evidence.paired)
    measure, sample = usable.measure, usable.sample.effective
    if measure.by_class or not measure.needs_labels or sample.units.lacking:
        return False
    if is_gain:
        # A test for one look uses up its alpha, and each lucky gain would move the anchor.
        alpha = test.alpha_safe / (_GAIN_CAUTION if evidence.looks_once else 1)
        return measure.log_within(test, sample, 0.0) >= -log(alpha)
    return measure.log_harm(test, sample, 0.0) >= -log(test.alpha_harm)


def check_live_pairs(
    test: GateHypotheses, past: Evidence, live: Evidence, *, is_multiclass: bool
) -> bool | None:
    """Return whether the models are about as close on live pairs, or None if that is not known yet.

    Otherwise the traffic or its features differ from the backtest's, which then says little.
    """
    then = _sum_cohorts(past)
    now = _sum_live_pairs(test, then, live)
    pairs = float(now[table.PAIRS])
    if pairs < MIN_LIVE_PAIRS or (live.paired and live.paired.tally.is_partial):
        return None
    on_classes, distance = test.kind in CLASS_METRICS, _measure_distance(test, now)
    limit, has_classes = _find_limit(test, then), live.paired and not live.paired.tally.is_numeric
    level = 0 if is_multiclass else FLAGGED_LEVEL  # the most frequent class, or the positive one
    if distance > limit or (has_classes and _has_other_share(then, now, level)):
        return False
    noise = (2 * sqrt(distance * pairs) + 3) / pairs if on_classes else 0.0
    return True if distance + noise <= limit else None


def _find_limit(test: GateHypotheses, past: FloatArray) -> float:
    factor = _CLASS_FACTOR if test.kind in CLASS_METRICS else _SCORE_FACTOR
    return factor * _measure_distance(test, past) + test.margin / 2 * _find_scale(test, past)


def _has_other_share(past: FloatArray, live: FloatArray, level: int) -> bool:
    """Detect rows that were selected by outcome, which favour a model that predicts it more."""
    low, high = sorted(one[table.STRATA][level] / one[table.PAIRS] for one in (past, live))
    low += 3 / min(past[table.PAIRS], live[table.PAIRS])
    return bool(high * (1 - low) > _MAX_ODDS_RATIO * low * (1 - high))


def describe_distances(test: GateHypotheses, past: Evidence, live: Evidence) -> str:
    """Explain why `check_live_pairs` has failed."""
    sums = _sum_cohorts(past)
    then, now = (_measure_distance(test, one) for one in (sums, _sum_live_pairs(test, sums, live)))
    if now <= _find_limit(test, sums):
        return (
            "its rows do not represent the traffic: stable predicts the classes in other"
            " proportions on live rows"
        )
    if test.kind in CLASS_METRICS:
        return f"the models disagree on {now:.2%} of the live rows and {then:.2%} of the backtest's"
    return f"the models differ by {sqrt(now):.3g} on live rows and {sqrt(then):.3g} in the backtest"


def bound_change(evidence: Evidence) -> float:
    """Estimate from below the share of differing classes, or the mean difference of the numbers."""
    total = _sum_cohorts(evidence)
    pairs, stable, candidate, *squares, products = total[table.VALUES]
    if evidence.paired is None or pairs < _MIN_CHANGE_PAIRS:
        return 0.0
    if not evidence.paired.tally.is_numeric:
        share = total[table.STRATA][table.LOWER :].sum() / pairs
        return float(share - 2 * sqrt(share * (1 - share) / pairs))
    spread = sqrt(max(sum(squares) - 2 * products, 0.0) / pairs)
    return float(max(abs(candidate - stable) / pairs, spread / _MAX_TAIL_FACTOR))


def count_pairs(evidence: Evidence) -> int:
    """Return the number of pairs, with or without a label."""
    return round(float(_sum_cohorts(evidence)[table.PAIRS]))


def count_labels(evidence: Evidence) -> int:
    """Return the number of labelled pairs."""
    return round(float(_sum_cohorts(evidence)[table.LABELLED]))


def _sum_live_pairs(test: GateHypotheses, past: FloatArray, live: Evidence) -> FloatArray:
    """Leave out the cohorts that began before an upgrade, which lack the differences in score."""
    tally = live.paired.tally if live.paired else Tally()
    if tally.review is None and test.kind not in CLASS_METRICS and _measure_distance(test, past):
        scored = [key for key, one in tally.cohorts.items() if any(one[table.VALUES][1:])]
        if tally.cohorts and min(tally.cohorts) not in scored:
            first = min(scored, default=max(tally.cohorts))
            later = {key: one for key, one in tally.cohorts.items() if key > first}
            tally = replace(tally, cohorts=later)
    total: FloatArray = table.to_matrix(tally.cohorts, table.MAX_COHORTS).sum(axis=0)
    return total


def _sum_cohorts(evidence: Evidence) -> FloatArray:
    cohorts = evidence.paired.tally.cohorts if evidence.paired else {}
    return table.sum_cohorts(cohorts)


def _measure_distance(test: GateHypotheses, total: FloatArray) -> float:
    """Return the share of differing classes, or the mean squared difference of the scores."""
    pairs, _, _, stable, candidate, products = total[table.VALUES]
    changes = total[table.STRATA][table.LOWER :].sum()
    summed = changes if test.kind in CLASS_METRICS else max(stable + candidate - 2 * products, 0.0)
    return float(summed / max(pairs, 1.0))


def _find_scale(test: GateHypotheses, total: FloatArray) -> float:
    """Return the distance that can cost about one unit of the margin."""
    losses, pairs = total[table.LOSSES], max(total[table.PAIRS], 1.0)
    _, mean, _, squared, *_ = losses / max(losses[0], 1.0)
    flagged = total[table.STRATA][FLAGGED_LEVEL] / pairs
    selected = 1 - total[table.VALUES][1] / pairs
    scales: dict[str, float] = {
        Metric.DETECTION: flagged,
        Metric.COST: flagged,
        Metric.TOP_PRECISION: selected,
        Metric.WEIGHTED_RECALL: selected,
        Metric.WEIGHTED_ACCURACY: 1.0,
        Metric.RANKING: 1.0,
        Metric.PINBALL_LOSS: squared,
        Metric.BRIER_SCORE: mean,
        Metric.LOG_LOSS: mean / 4,
        Metric.MEAN_SQUARED_ERROR: mean,
        Metric.MEAN_ABSOLUTE_ERROR: mean if test.in_target_unit else squared,
        Metric.PREDICTED_TOTAL: test.margin * (total[table.VALUES][1] / pairs) ** 2,
    }
    # A loss in an unknown unit, such as WeightedLoss, allows no extra distance.
    return float(scales.get(test.kind, test.kind in CLASS_METRICS))
