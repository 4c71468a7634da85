"""Late labels of a canary without a shadow, from a real ledger through the rules to an undo."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_core.types import SPLIT_PARTS, ActionVerb, Arm, Cohort, Window
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.follow_up import add_split_windows, build_split_queries
from support.ledger.rows import answered, truth
from support.ledger.world import sqlite_world
from support.rollout.pairs import AMOUNT, CLASSIFY, DAY, HOUR, Rollout, build_pairs
from support.rollout.shadow import ShadowRollout
from support.rollout.specs import NOW, sight, spec

SIXTH_RULES = 6
OWN = {"name": "own", "metric": "Accuracy", "margin": "1.2", "labels": {"maturity": "1h"}}
NO_PAIRS = build_pairs([["0"], ["0"]], np.array(["0"]))


class Canary(Rollout):
    """Serves 10% and then 50% for an hour each. Labels arrive only when a test submits them."""

    def __init__(self, store, objective=CLASSIFY, gates=()):
        self.store, self.ledger = store, store.open()
        self.source = LedgerEvidence(lambda: self.ledger)
        self.labels, self.rows, self.rng = [], 0, np.random.default_rng(1)
        pause = {"pause": {"duration": "1h"}}
        steps = [{"setWeight": 10}, pause, {"setWeight": 50}, pause]
        errors = {"name": "errors", "metric": "ErrorRate"}
        policy = spec(gates=[errors, *gates], strategy={"type": "Canary", "steps": steps})
        ShadowRollout.__init__(self, policy, objective)
        self.old = self.status.stable
        self.start(NO_PAIRS)
        self.new = self.status.candidate

    def windows(self, name, questions):
        labelled = (one for one in questions if one.metric != "ErrorRate")
        return self.source.windows("churn", tuple(labelled))

    def wait(self, seconds):
        self.store.clock.turn(seconds)
        return super().wait(seconds)

    def serve(self, stable, candidate, rows=200):
        """Serve one hour, in which the two models have these error rates."""
        for _ in range(6):
            self.wait(300)
            weights, made = self.world.routes.weights, []
            for name, rate in ((self.old.name, stable), (self.new.name, candidate)):
                for draw in self.rng.random(rows * weights.get(name, 0) // 100):
                    self.rows += 1
                    label = self.rows % 2
                    made.append(answered(f"r{self.rows}", name, str(label ^ (draw < rate))))
                    self.labels.append(truth(f"r{self.rows}", str(label)))
            self.ledger.append_predictions(made)
            self.wait(300)
        return self

    def promote(self, stable, candidate):
        self.serve(stable, candidate).serve(stable, candidate).wait(HOUR).wait(DAY)
        assert (self.outcome, self.status.stable) == ("Healthy", self.new)
        return self

    def label(self, which=slice(None)):
        self.ledger.append_labels(self.labels[which])
        return self.wait(DAY)


@pytest.fixture
def start(tmp_path):
    started = []
    with sqlite_world(tmp_path) as store:
        yield lambda **options: started.append(Canary(store, **options)) or started[-1]
        started[0].ledger.close()


@pytest.mark.parametrize("gates", [[], [OWN]], ids=["built-in", "own"])
def test_late_labels_that_prove_harm_restore_the_previous_model_once(start, gates):
    canary = start(gates=gates).promote(0.1, 0.3).label().wait(100 * DAY)
    status = canary.status
    assert (status.stable, status.rejected) == (canary.old, (canary.new.name,))
    assert (status.attempt, status.routing.revisions) == (3, (canary.old,))
    assert "was undone" in status.message
    assert all(decide(one.spec, one.before, one.seen) == one.decision for one in canary.passes)


def test_late_errors_of_a_regression_restore_the_previous_model(start):
    canary = start(objective=AMOUNT).promote(0.1, 0.5)
    assert canary.label().status.stable == canary.old


def test_labels_that_arrive_in_several_batches_all_count(start):
    canary = start().promote(0.1, 0.22)
    assert canary.label(slice(0, None, 7)).status.stable == canary.new
    assert canary.label().status.stable == canary.old


def test_requests_after_the_promotion_are_neither_counted_nor_mirrored(start):
    canary = start().serve(0.1, 0.1).serve(0.1, 0.1).serve(0.9, 0.9, rows=600)
    promoted = canary.wait(HOUR).status
    assert canary.label().status == promoted
    assert (promoted.follow_up.baseline, promoted.routing.revisions) == (
        canary.old.name,
        (canary.new,),
    )
    assert canary.wait(90 * DAY).status.follow_up is None


def test_an_hour_that_is_harder_for_both_models_is_no_harm(start):
    canary = start().serve(0.02, 0.02, rows=500).serve(0.4, 0.4, rows=500).wait(HOUR)
    assert canary.label().status.stable == canary.new


def test_the_labels_of_only_one_class_prove_no_harm(start):
    canary = start().promote(0.1, 0.5)
    assert canary.label(slice(0, None, 2)).status.stable == canary.new


def test_late_labels_count_during_the_next_rollout(start):
    canary = start().promote(0.1, 0.3)
    canary.start(NO_PAIRS)
    canary.act(ActionVerb.PAUSE)
    status = canary.label().status
    assert (status.stable, status.rejected) == (canary.old, (canary.new.name,))


def test_earlier_rules_follow_no_canary(start):
    done = next(one for one in start().promote(0.1, 0.1).passes if one.decision.status.follow_up)
    status = decide(done.spec, done.before, replace(done.seen, rules=SIXTH_RULES)).status
    assert status.follow_up is None


def count_undone(status, ratio, runs, rng):
    """The weight rises, both error rates change tenfold, and the labels arrive in five batches."""
    names = [one.gate for one in build_split_queries(status, NOW)]
    weights, undone = np.repeat([0.05, 0.25, 0.5], SPLIT_PARTS // 3), 0
    for _ in range(runs):
        rates = np.geomspace(0.03, 0.3, SPLIT_PARTS)[:: rng.choice([-1, 1]), None] * [1, ratio]
        rows = rng.poisson(400 * np.stack((1 - weights, weights), 1), (5, SPLIT_PARTS, 2))
        for batch in np.stack((rows, rng.binomial(rows, rates)), -1).cumsum(0).tolist():
            seen = sight(*map(build_window, names, batch))
            gates = add_split_windows(status.follow_up, seen).gates.values()
            if any(one.state.evidence.verdict == "Harm" for one in gates):
                undone += 1
                break
    return undone


def build_window(name, counts):
    stable, candidate = (Arm(total=total, bad=bad) for total, bad in counts)
    coverage = tuple(Cohort(matured=total, labelled=total, wrong=bad) for total, bad in counts)
    return Window(gate=name, stable=stable, candidate=candidate, coverage=coverage)


@pytest.mark.slow
def test_at_most_5_percent_of_equal_models_are_undone(start):
    status, rng = start().wait(HOUR).promote(0, 0).status, np.random.default_rng(1)
    assert count_undone(status, 1, 100, rng) <= 5
    assert count_undone(status, 1.5, 10, rng) == 10
