"""The error rates of Paired gates hold if rows share a day or a group."""

from collections import Counter
from dataclasses import replace

import numpy as np
import pytest
from scipy import signal, stats
from sluice_core.rules_version import CURRENT_RULES
from sluice_core.tally import TallyQuery
from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.one_look import convert_t, score_errors
from sluice_judge.pairs.assessment import assess
from sluice_judge.pairs.units import _SAME_SIDE, Unit, Units
from sluice_judge.pairs.update import update_pairs
from sluice_judge.tables import PairTable

FIRST_RULES = 1
SIXTH_RULES = 6
DAY, MONDAY = 86_400, 19_723
TEST = GateHypotheses(
    metric="MeanAbsoluteError",
    comparison="Paired",
    margin=0.05,
    tolerance=0.025,
    min_samples=1000,
    detects_late_harm=True,
)


def judge(losses, sizes=100, *, by="day", seed=0, noise=0.1, test=TEST, rules=CURRENT_RULES):
    """Judge rows on which stable's error is 10, and the candidate loses this share in each unit."""
    rng, units = np.random.default_rng(seed), np.arange(len(losses)).repeat(sizes)
    errors = 10 * (1 + np.asarray(losses)[units] + noise * rng.normal(size=len(units)))
    table = PairTable(
        labels=np.full(len(units), 100.0),
        predictions=100 + np.stack((np.full(len(units), 10.0), errors)),
        confidences=np.full((2, len(units)), np.nan),
        hashes=rng.integers(2**64, size=len(units), dtype=np.uint64),
        times=(MONDAY + units + 0.5) * DAY if by == "day" else None,
        groups=(units + 1).astype(np.uint64) if by == "group" else None,
    )
    tally = table.tally(test.kind, TallyQuery(is_numeric=True))
    return update_pairs(test, Evidence(), tally, 0.0, rules)


def count_verdicts(loss, kind, by):
    rng, found = np.random.default_rng(1), Counter()
    test = replace(TEST, tolerance=max(loss, TEST.tolerance))  # Harm would hide a false Safe
    for seed in range(100):
        effects, sizes = 0.08 * rng.normal(size=50 if kind == "unequal" else 28), 100
        if kind == "lasting":
            effects = np.convolve(0.03 * rng.normal(size=30), np.ones(3), "valid")
        if kind == "unequal":
            sizes = 5 + rng.lognormal(3.5, 1.2, 50).astype(int)
        found[judge(loss + effects, sizes, by=by, seed=seed, test=test).verdict] += 1
    return found


@pytest.mark.parametrize(
    ("kind", "by"), [("equal", "day"), ("lasting", "day"), ("unequal", "group")]
)
def test_error_rates_hold_only_if_the_units_are_named(kind, by):
    assert count_verdicts(TEST.margin, kind, by)["Safe"] <= 7
    assert count_verdicts(TEST.margin, kind, None)["Safe"] >= 20
    equal = count_verdicts(0.0, kind, by)
    assert equal["Harm"] <= 1
    assert equal["Safe"] >= 25


@pytest.mark.parametrize("by", ["day", "group"])
def test_independent_rows_pay_little_for_their_units(by):
    def find_width(by, seed):
        found = assess(TEST, judge([0.0] * 28, by=by, seed=seed))
        return found.high - found.loss

    assert np.median([find_width(by, one) / find_width(None, one) for one in range(20)]) < 1.15


@pytest.mark.parametrize("by", ["day", "group"])
@pytest.mark.parametrize(
    ("loss", "verdict"), [(-0.2, "Inconclusive"), (0.2, "Inconclusive"), (0.6, "Harm")]
)
def test_one_unit_proves_only_gross_harm(by, loss, verdict):
    evidence = judge([loss], 3000, by=by)
    assert evidence.verdict == verdict
    assert (f"more {by}s" in assess(TEST, evidence).need) == (verdict == "Inconclusive")


@pytest.mark.parametrize(("others", "verdict"), [(0.6, "Harm"), (0.0, "Inconclusive")])
def test_a_dominant_group_proves_gross_harm_only_with_the_others(others, verdict):
    assert judge([2.0] + [others] * 9, [3000] + [20] * 9, by="group").verdict == verdict


@pytest.mark.parametrize(
    ("min_days", "days", "by", "need"),
    [(0, 1, "day", ""), (14, 14, "day", ""), (14, 10, "day", "4 more days"), (7, 14, None, "time")],
)
def test_min_days_applies_to_tables(min_days, days, by, need):
    test = replace(TEST, min_days=min_days)
    evidence = judge([0.0] * days, 500, by=by, test=test)
    assert evidence.verdict == ("Inconclusive" if need else "Safe")
    assert need in assess(test, evidence).need


def test_a_group_for_each_row_changes_nothing():
    assert judge([0.04] * 1500, 1, by="group") == judge([0.04] * 1500, 1, by=None)


@pytest.mark.parametrize("shift", range(7))
def test_a_weekly_loss_of_a_better_model_is_reported_wherever_the_table_ends(shift):
    evidence = judge(np.roll([-0.3] * 5 + [0.4] * 2, shift).tolist() * 2)
    assert (evidence.verdict, evidence.paired.concern) == ("Safe", None)
    assert ("Sundays" in assess(TEST, evidence).period) == (shift in {0, 1})


def test_a_lasting_loss_at_the_end_is_a_concern_with_its_dates():
    evidence = judge([-0.3] * 24 + [0.1] * 4)
    assert (evidence.verdict, evidence.paired.concern) == ("Inconclusive", "PeriodLoss")
    assert assess(TEST, evidence).period.endswith("from 2024-01-25 to 2024-01-28")


def test_a_long_table_is_summed_in_blocks():
    evidence = judge([0.0] * 1000, 3)
    assert (evidence.verdict, len(evidence.paired.tally.days)) == ("Safe", 72)
    assert "1,000 days" in assess(TEST, evidence).coverage


@pytest.mark.parametrize(
    ("sizes", "rules", "is_stated"),
    [
        ([100] * 28, SIXTH_RULES, True),
        ([100] * 28, FIRST_RULES, False),
        ([100] * 14 + [0] * 330 + [100] * 14, SIXTH_RULES, True),
        ([10] * 365, SIXTH_RULES, False),
    ],
    ids=["a month", "earlier rules", "two winters", "a year"],
)
def test_safe_verdict_on_alike_days_states_that_seasons_are_missing(sizes, rules, is_stated):
    evidence = judge([0.0] * len(sizes), sizes)
    evidence = replace(evidence, paired=replace(evidence.paired, rules=rules))

    assert (evidence.verdict, evidence.paired.varies_by_day) == ("Safe", False)
    assert ("other seasons may differ" in assess(TEST, evidence).coverage) == is_stated


def test_the_upper_bound_is_the_smallest_margin_that_is_safe():
    losses = 0.2 * np.random.default_rng(3).normal(size=28)
    found = assess(TEST, judge(losses - losses.mean()))
    assert found.more_days > 0
    assert found.coverage.endswith("other seasons may differ")
    verdicts = [
        judge(losses - losses.mean(), test=replace(TEST, margin=found.high * one)).verdict
        for one in (0.98, 1.02)
    ]
    assert verdicts == ["Inconclusive", "Safe"]


@pytest.mark.parametrize(("loss", "verdict"), [(-0.1, "Safe"), (0.038, "Inconclusive")])
def test_only_overwhelming_evidence_replaces_the_minimum(loss, verdict):
    evidence = judge([loss], 300, by=None)
    assert evidence.e_safe * TEST.alpha_safe > 1
    assert evidence.verdict == verdict


@pytest.mark.parametrize("rows", [150, 500, 1000])
@pytest.mark.parametrize("better", [0.0, 0.01, 0.05])
def test_the_exact_error_rate_of_one_look_at_accuracy_is_near_alpha(rows, better):
    rate = 0.0
    for wins in range(int(2 * better * rows) + 10):
        losses = 0
        while True:
            moments = np.array((rows, wins, losses, wins, losses, 0.0))
            if score_errors(moments, Gain(1.0, -1.0, 0.02)) < stats.norm.isf(0.05):
                break
            losses += 1
        rest = stats.binom.cdf(losses - 1, rows - wins, (better + 0.02) / (1 - better))
        rate += stats.binom.pmf(wins, rows, better) * rest
    assert rate < 0.055


@pytest.mark.parametrize("freedom", [3, 6, 27])
def test_t_is_converted_as_by_scipy(freedom):
    assert convert_t(stats.t.isf(0.01, freedom), freedom) == pytest.approx(2.326, abs=0.025)


def test_the_price_of_daily_looks_holds_for_a_year():
    days, scores = np.arange(7, 366), np.linspace(1, 5, 201)
    limits = [
        next(z for z in scores if Units(days=day).weigh(Unit.DAY, z) >= np.log(20)) for day in days
    ]
    sums = np.random.default_rng(0).normal(size=(10_000, 365)).cumsum(axis=1)[:, days - 1]
    assert (sums / np.sqrt(days) >= limits).any(axis=1).mean() <= 0.055


def test_a_gain_on_every_day_is_safe_although_its_size_follows_the_season():
    seasonal = np.where(np.arange(30) < 22, -0.02, -0.9)
    evidence = judge(seasonal, noise=0.01)
    assert evidence.verdict == "Safe"
    assert assess(TEST, evidence).high == pytest.approx(-0.02, abs=0.005)
    assert judge(seasonal[2:], noise=0.01).verdict == "Inconclusive"
    assert judge([0.1, *seasonal], noise=0.01).verdict == "Inconclusive"


def test_lasting_effects_rarely_keep_their_sign_for_29_periods():
    noise = np.random.default_rng(0).normal(size=(20_000, 129))
    effects = signal.lfilter([1.0], [1.0, -0.9], noise)[:, -29:]
    assert (effects > 0).all(axis=1).mean() < _SAME_SIDE**29 < 0.05
