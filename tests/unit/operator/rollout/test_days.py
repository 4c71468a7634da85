"""A shadow counts days once they are known or found to differ."""

from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest
from sluice_core.types import ActionVerb
from sluice_ledger.url import open_ledger
from sluice_operator.controller.forecast import add_waits
from sluice_operator.rollout.quality import assess_quality
from support.rollout.backtests import BINARY, BacktestRollout, build_rows, draw_rows
from support.rollout.pairs import ACCURACY, DAY, HOUR, Rollout, build_pairs, delay


def draw_periods(gains, seconds=DAY, count=2000, differ=0.15):
    """Return pairs with this gain in accuracy in each period."""
    parts = [draw_rows(0, g, count=count, differ=differ, seed=k) for k, g in enumerate(gains)]
    predictions = np.hstack([(one.stable.predictions, one.candidate.predictions) for one in parts])
    pairs = build_pairs(predictions, np.concatenate([one.labels for one in parts]))
    return replace(pairs, times=np.arange(len(pairs.labels)) * seconds // count)


def start(pairs, **gate):
    return Rollout(pairs, ACCURACY | {"minSamples": 2000} | gate, BINARY)


@pytest.fixture
def backtested(tmp_path):
    with closing(open_ledger(f"sqlite:///{tmp_path}/ledger.db")) as ledger:
        yield BacktestRollout(ledger)


def test_a_short_shadow_reports_what_it_covers():
    rollout = start(draw_periods([0.02], 3 * HOUR)).wait(2 * HOUR)
    assert rollout.outcome == "Healthy"
    assert "cover 3 hours of one day" in assess_quality(rollout.passes[-1].spec, rollout.status)


def test_independent_rows_do_not_wait_for_days():
    assert start(draw_periods([0.01] * 2)).wait(2 * DAY).outcome == "Healthy"


@pytest.mark.parametrize(
    ("gain", "least", "outcome"),
    [(0.14, 2000, "Healthy"), (0.02, 2000, "Shadowing"), (0.14, 2001, "Shadowing")],
)
def test_a_clear_gain_needs_only_half_of_the_default_minimum(gain, least, outcome):
    pairs = draw_periods([gain], HOUR, count=1000)
    assert start(pairs, minSamples=least).wait(HOUR).outcome == outcome


def test_days_that_may_differ_by_chance_need_only_labels():
    rollout = start(draw_periods([0.03, 0.04], count=4000), minSamples=7000).wait(2 * DAY)
    assert rollout.outcome == "Healthy"
    assert rollout.evidence.design_effect > 2


def test_days_that_differ_need_a_week():
    rollout = start(draw_periods([0.12, 0.04] * 7)).wait(2 * DAY - 2 * HOUR)
    assert "needs at least 5 more days" in rollout.status.message
    last = rollout.passes[-1]
    (shown,) = add_waits(last.spec, rollout.status, [{"name": "quality"}], last.seen.now)
    assert (shown["wait"]["days"], shown["wait"].get("progress")) == (5, None)
    assert rollout.wait(12 * DAY).outcome == "Healthy"


def test_zero_min_days_ignores_time():
    assert start(draw_periods([0.12, 0.04]), minDays=0).wait(2 * DAY).outcome == "Healthy"


def test_one_bad_day_is_only_suspected_but_several_are_harm():
    rollout = start(draw_periods([-0.07] * 10)).wait(DAY)
    assert (rollout.outcome, rollout.evidence.paired.concern) == ("Shadowing", "Suspected")
    assert rollout.wait(9 * DAY).outcome == "RolledBack"


def test_gross_harm_does_not_wait_for_min_days():
    assert start(draw_periods([-0.25], HOUR, differ=0.3), minDays=7).outcome == "RolledBack"


@pytest.mark.parametrize("is_unlabelled", [False, True])
def test_min_days_holds_every_proof_of_safety(is_unlabelled):
    pairs = delay(draw_periods([0.0] * 8, differ=0.002), is_unlabelled)
    rollout = start(pairs, minDays=7).wait(3 * DAY)
    assert (rollout.outcome, rollout.gates["class-recall"].min_days) == ("Shadowing", 7)
    assert rollout.wait(5 * DAY).outcome == "Healthy"


def test_a_late_loss_of_a_better_model_pauses_until_it_is_accepted():
    rollout = start(draw_periods([0.08] * 7 + [-0.13], HOUR // 8))
    assert rollout.outcome == "TradeOff"
    assert "minutes into the shadow" in rollout.status.message
    rollout.act(ActionVerb.ACCEPT)
    assert rollout.wait(60).outcome == "Healthy"


def test_a_model_that_breaks_on_its_last_day_is_not_promoted():
    rollout = start(draw_periods([0.1] * 27 + [-0.5], count=500, differ=0.5))
    assert rollout.wait(28 * DAY).outcome == "TradeOff"


def test_a_small_segment_that_is_worse_for_hours_holds_the_rollout():
    pairs = draw_periods([0.02], 5 * HOUR, count=40_000)
    is_small = np.arange(40_000) % 40 == 0
    pairs.predictions[1, is_small & (np.arange(40_000) % 400 < 240)] = "0"
    pairs = replace(pairs, segments={"shop": np.where(is_small, "small", "large")})
    rollout = start(delay(pairs, where=True, seconds=DAY), by=["shop"]).wait(2 * DAY)
    assert rollout.outcome == "Shadowing"
    assert "worse for shop=small" in rollout.status.message


def test_an_early_proof_is_repeated_without_a_pause_once_days_differ():
    pairs = draw_periods([0.06, 0.01, 0.1, 0.02, 0.12, 0.0, 0.01] * 4, count=1000)
    wait = {"analysis": {"gates": ["quality"], "minDuration": "144h", "maxDuration": "840h"}}
    rollout = Rollout(pairs, ACCURACY, BINARY, then=[wait, {"setWeight": 10}])
    assert rollout.wait(DAY - 2 * HOUR).evidence.verdict == "Safe"
    assert (rollout.wait(6 * DAY).outcome, rollout.evidence.verdict) == (
        "Shadowing",
        "Inconclusive",
    )
    assert rollout.wait(21 * DAY).outcome == "Healthy"


def test_an_undecided_backtest_whose_days_differ_makes_the_shadow_count_days(backtested):
    past = draw_periods([0.08, -0.08] * 4)
    backtested.begin(draw_rows(0, 0.03), delay=0)
    rows = build_rows(past.labels, *past.predictions, times=past.times.astype(float))
    assert backtested.submit(rows).verdict == "Inconclusive"
    backtested.advance(5000)
    assert "needs at least 6 more days" in backtested.status.message


@pytest.mark.parametrize("has_successor", [False, True])
@pytest.mark.parametrize("gains", [[-0.07], [-0.13, -0.02] * 4], ids=len)
def test_late_labels_of_too_few_days_still_contradict_a_promotion(backtested, gains, has_successor):
    backtested.start(delay(draw_periods(gains), where=True, seconds=10 * DAY))
    backtested.submit(draw_rows(0, 0.01, differ=0.15))
    backtested.advance(len(gains) * DAY)
    backtested.advance(1)
    if has_successor:
        backtested.begin(draw_rows(0, 0))
    backtested.advance(20 * DAY)
    follow_up = backtested.status.follow_up
    assert ("latest period" in follow_up.overturned, follow_up.harm_proven) == (True, False)
