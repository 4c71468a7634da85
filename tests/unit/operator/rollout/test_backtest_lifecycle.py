"""Backtests together with acceptances, edits, undo and later attempts."""

from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest
from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import Outcome
from sluice_core.tally import ModelObjective
from sluice_core.types import ActionVerb
from sluice_judge.pairs.measures import MEASURES
from sluice_ledger.url import open_ledger
from sluice_operator.rollout.backtest import judge_backtest
from support.rollout.backtests import (
    ACCURACY,
    BINARY,
    BacktestRollout,
    build_rows,
    draw_rows,
    to_classes,
)

EQUAL = draw_rows(0, 0)
AMOUNT = ModelObjective(goal="amount", loss="squared", error_cap=5.0)
SQUARED = {"metric": "MeanSquaredError"}


@pytest.fixture
def ledger(tmp_path):
    with closing(open_ledger(f"sqlite:///{tmp_path}/ledger.db")) as opened:
        yield opened


def draw_amounts(noise=0.1, bias=0.0, **fields):
    truth, error, old, new = np.random.default_rng(0).normal(size=(4, 5000))
    shared = 5 + truth + error
    return build_rows(5 + truth, shared + 0.1 * old + bias, shared + noise * new, **fields)


def set_other_gates(rollout, *gates):
    plain = rollout.spec.to_dict()
    others = ({"name": "other", "comparison": "Paired", **ACCURACY, **one} for one in gates)
    rollout.spec = Spec.model_validate(plain | {"gates": [plain["gates"][0], *others]})


def test_live_labels_still_decide_after_accepted_outliers(ledger):
    rollout, past = BacktestRollout(ledger, SQUARED, AMOUNT), draw_amounts()
    past.candidate.predictions[past.candidate.hashes.argsort()[1]] = 1500
    rollout.begin(draw_amounts(), delay=0)
    assert rollout.submit(past).gates[0].concern == "Outliers"
    rollout.act(ActionVerb.ACCEPT)
    assert rollout.status.shown_phase == "Shadowing"
    rollout.advance(6000)
    assert rollout.status.stable.uri == "sim://2"


def draw_large_errors():
    rows = draw_amounts()
    rows.candidate.predictions[::300] += 10
    return rows


def test_large_errors_that_the_limit_hides_pause_a_backtest_until_they_are_accepted(ledger):
    rollout = BacktestRollout(ledger, SQUARED, replace(AMOUNT, error_cap=0.7))
    rollout.begin(draw_amounts(), delay=0)
    assert rollout.submit(draw_large_errors()).gates[0].concern == "LargeErrors"
    assert rollout.status.shown_phase == "Paused"
    rollout.act(ActionVerb.ACCEPT)
    rollout.advance(6000)
    assert rollout.status.stable.uri == "sim://2"


def test_large_errors_that_the_limit_hides_pause_a_shadow(ledger):
    rollout = BacktestRollout(ledger, SQUARED, replace(AMOUNT, error_cap=0.7))
    rollout.begin(draw_large_errors(), delay=0)
    assert rollout.submit(draw_amounts(noise=0.2)).verdict == "Inconclusive"
    rollout.advance(6000)
    assert rollout.status.shown_phase == "Paused"
    assert "very large errors" in rollout.status.message


@pytest.mark.parametrize(("noise", "phase"), [(0.1, "Healthy"), (0.4, "Shadowing")])
def test_pairs_from_before_an_upgrade_confirm_no_backtest(ledger, monkeypatch, noise, phase):
    rollout = BacktestRollout(ledger, SQUARED, AMOUNT, source=None)
    with monkeypatch.context() as old:
        old.setattr(type(MEASURES["MeanSquaredError"]), "compute_values", lambda *_: None)
        old.setattr("sluice_operator.rollout.queries.build_review_queries", lambda *_: {})
        rollout.begin(draw_amounts(noise))
        rollout.advance(4000)
    assert rollout.submit(draw_amounts()).verdict == "Safe"
    assert rollout.status.phase == "Shadowing"
    rollout.advance(1000)
    assert rollout.status.phase == phase


def test_late_labels_contradict_a_total_that_the_backtest_justified(ledger):
    rollout = BacktestRollout(ledger, SQUARED, replace(AMOUNT, has_total=True))
    past = draw_amounts(bias=1)
    rollout.begin(replace(past, labels=past.labels + 1), delay=86_400)
    rollout.submit(past)
    rollout.advance(5000)
    assert rollout.status.gates["total"].rests_on_backtest
    rollout.advance(100_000)
    assert not rollout.status.gates["total"].rests_on_backtest


def test_the_next_attempt_does_not_overturn_a_total_that_the_backtest_justified(ledger):
    rollout = BacktestRollout(ledger, SQUARED, replace(AMOUNT, has_total=True))
    rollout.release(draw_amounts(bias=1))
    assert rollout.status.stable.uri == "sim://2"
    rollout.begin(draw_amounts())
    rollout.advance(60)
    assert not rollout.status.follow_up.overturned


def test_a_backtest_that_does_not_count_does_not_move_the_anchor(ledger):
    rollout = BacktestRollout(ledger)
    rollout.begin(draw_rows(0, -0.005, differ=0.12, count=20_000), delay=0)
    rollout.submit(draw_rows(0, 0.03))
    rollout.advance(20_000)
    assert (rollout.status.stable.uri, rollout.status.anchor.uri) == ("sim://2", "sim://1")


def test_an_undo_restores_the_anchor_of_the_promotion_and_not_of_an_aborted_attempt(ledger):
    rollout = BacktestRollout(ledger)
    rollout.release(EQUAL)
    first, promoted = rollout.status.history
    aborted = replace(promoted, outcome=Outcome.ROLLED_BACK, anchor=None)
    rollout.memory.status = replace(rollout.status, history=(first, aborted, promoted))
    rollout.release(draw_rows(0, 0.03, 0, seed=1))
    rollout.act(ActionVerb.UNDO)
    assert (rollout.status.stable, rollout.status.anchor) == (promoted.revision, first.revision)


@pytest.mark.parametrize("left", [(), ({"role": "Observe", "minSamples": 9000},)], ids=str)
def test_a_backtest_counts_once_its_undecided_gate_is_no_longer_required(ledger, left):
    rollout = BacktestRollout(ledger, onInconclusive="Pause")
    set_other_gates(rollout, {"role": "Objective", "minSamples": 9000})
    rollout.begin(EQUAL)
    assert rollout.submit(EQUAL).verdict == "Inconclusive"
    set_other_gates(rollout, *left)
    rollout.advance(0)
    rollout.advance(5000)
    assert rollout.status.stable.uri == "sim://2"


def test_a_gate_that_becomes_an_objective_is_compared_with_the_anchor(ledger):
    rollout = BacktestRollout(ledger, ACCURACY | {"margin": "0.1"})
    rollout.release(draw_rows(0, 0.001, count=20_000))
    set_other_gates(rollout, {"role": "Observe"})
    rows = draw_rows(-0.03, -0.03, 0, count=20_000, seed=1)
    rollout.begin(rows)
    assert rollout.submit(rows).verdict == "Safe"
    set_other_gates(rollout, {"role": "Objective"})
    rollout.advance(5000)
    assert "of the anchor" in rollout.status.message


@pytest.mark.parametrize(("power", "phase"), [(1, "Healthy"), (6, "Shadowing")])
def test_a_guardrail_needs_labels_if_only_the_live_probabilities_differ(ledger, power, phase):
    def score(power):
        rng = np.random.default_rng(0)
        share = rng.random(5000)
        labels, classes = to_classes(rng.random(5000) < share), to_classes(share > 0.5)
        sure = np.maximum(share, 1 - share)
        sharper = sure**power / (sure**power + (1 - sure) ** power)
        return build_rows(labels, classes, classes, scores=(sure, sharper))

    rollout = BacktestRollout(ledger, objective=replace(BINARY, has_probabilities=True))
    assert rollout.release(score(1), score(power)).verdict == "Safe"
    assert rollout.status.phase == phase


def test_a_backtest_waits_until_the_operator_has_read_all_live_labels(ledger):
    rollout = BacktestRollout(ledger)
    rollout.begin(draw_rows(0, -0.04), delay=0)
    rollout.submit(EQUAL)
    read = rollout.windows
    rollout.windows = lambda *asked: tuple(
        replace(one, tally=replace(one.tally, is_partial=True)) for one in read(*asked)
    )
    rollout.advance(5000)
    rollout.windows = read
    rollout.advance(1)
    assert (rollout.status.phase, rollout.status.peak_weight) == ("RolledBack", 0)


def test_a_backtest_without_sums_by_day_must_be_run_again(ledger):
    rollout = BacktestRollout(ledger, SQUARED, AMOUNT)
    rollout.begin(draw_amounts(), delay=np.inf)
    rollout.submit(draw_amounts())
    done = next(one for one in rollout.passes if one.seen.backtest)
    new = done.seen.backtest
    sums = tuple(replace(one, stable=replace(one.stable, extent=None)) for one in new.sums)
    fresh, old = (
        judge_backtest(done.spec, done.decision.status, one).gates["quality"].backtest
        for one in (new, replace(new, sums=sums))
    )
    assert (fresh.is_safe, old.is_safe) == (True, False)
    assert "run it again" in old.obstacle
