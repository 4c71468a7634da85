"""A routine refit passes on its recipe's proof, and late harm undoes it and withdraws the proof."""

from dataclasses import replace
from datetime import timedelta

import numpy as np
import pytest
from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import Backtest, RefitCheck, RefitResult
from sluice_core.clearance import Clearance
from sluice_core.tally import ModelObjective
from sluice_core.types import ActionVerb, Arm, Window
from sluice_operator.controller.restore import dump_checkpoint, load_checkpoint
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.quality import assess_quality
from support.rollout.backtests import ACCURACY, BINARY, to_classes
from support.rollout.shadow import ShadowRollout, SimulatedPairs

HOUR, DAY = 3600, 86_400
PROOF = "was no worse than an older fit in 11 of 12 periods"
SLO = {"name": "slo", "role": "Objective", "metric": "ErrorRate", "comparison": "Absolute"}
AMOUNTS = {"metric": "MeanAbsoluteError", "margin": "0.1"}


def draw_pairs(loss=0.0, *, per_day=24, days=70, late=30):
    rng, count = np.random.default_rng(0), per_day * days
    truth = rng.random(count) < 0.5
    wrong = rng.random((2, count)) < 0.05 + np.maximum([[-loss], [loss]], 0)
    return SimulatedPairs(
        times=np.arange(count) * DAY // per_day,
        predictions=to_classes(truth ^ wrong),
        confidences=np.full((2, count), np.nan),
        labels=to_classes(truth),
        delays=np.full(count, late * DAY),
    )


class Refits(ShadowRollout):
    """The drafted steps, with one request for each poll of the gate on errors."""

    def __init__(self, gate=ACCURACY, objective=BINARY, late="30d", bake="0s", **step):
        steps = [
            {"backtest": {"source": "past.csv"} | step},
            {"mirror": {"percent": 100}},
            {"analysis": {"gates": ["quality", "slo"], "maxDuration": "168h"}},
            {"setWeight": 10},
            {"analysis": {"gates": ["slo"], "maxDuration": "24h"}},
        ]
        quality = {"name": "quality", "comparison": "Paired", "role": "Objective", **gate}
        plain = {
            "model": {"uri": "sim://1"},
            "strategy": {"type": "Canary", "steps": steps},
            "rollback": {"bake": bake},
            "gates": [quality | {"labels": {"maturity": late}}, SLO | {"margin": "0.02"}],
        }
        self.failures, self._served = 0, None
        super().__init__(Spec.model_validate(plain), objective)

    def windows(self, name, questions):
        arm, self.failures = Arm(total=1, bad=min(self.failures, 1)), 0
        errors = (Window(gate="slo", cursor="1", candidate=arm) for q in questions if not q.tally)
        return (*super().windows(name, questions), *errors)

    def begin(self, pairs, result=RefitResult.ROUTINE, max_change=1.0, **facts):
        if self._served:
            self._served.stop(self.seconds)
        self.start(pairs)
        self._served, self._log = self._log, None  # its pairs continue after the shadow
        check = RefitCheck(
            result=result, reason=PROOF, trained_until=self.world.now, max_change=max_change
        )
        self.backtest = Backtest(at=self.world.now, refit=check, **facts)
        self.advance(0)
        return self.status.candidate

    def run(self, hours, step=3):
        for _ in range(hours // step):
            self.advance(step * HOUR)
        return self.status

    def refit(self, loss=0.0, **options):
        """Roll out a refit, and let it serve until a week has passed."""
        candidate = self.begin(draw_pairs(loss, **options))
        self.run(24)
        self.run(6 * 24, 72)
        return candidate

    @property
    def reasons(self):
        return [event.reason for one in self.passes for event in one.decision.events]


def test_a_routine_refit_is_promoted_within_a_day_without_labels_or_much_traffic():
    rollout = Refits()
    candidate = rollout.begin(draw_pairs())
    assert rollout.run(6).phase == "Shadowing"
    status = rollout.run(15)
    assert (status.stable, status.anchor, status.waivers) == (candidate, None, ())
    assert status.history[-1].cause == f"promoted as a refit of a recipe that {PROOF}"
    assert status.gates["quality"].evidence.verdict == "Inconclusive"
    assert assess_quality(rollout.passes[-1].spec, status).code == "RoutineRefit"
    assert "Paused" not in rollout.reasons


def test_enough_live_pairs_replace_the_wait_of_the_quality_gate():
    rollout = Refits()
    rollout.begin(draw_pairs(per_day=4800, days=1))
    assert rollout.run(3).holds[0].subjects == ("slo",)


@pytest.mark.parametrize("result", [one for one in RefitResult if one is not RefitResult.ROUTINE])
def test_any_other_run_waits_for_its_own_proof(result):
    rollout = Refits()
    rollout.begin(draw_pairs(), result)
    assert any("quality" in one.subjects for one in rollout.run(48).holds[:1])


@pytest.mark.parametrize(
    "options",
    [{"ownProof": True}, {"gate": ACCURACY | {"margin": "0", "tolerance": "0"}}],
    ids=["ownProof", "required gain"],
)
def test_a_deployment_can_require_a_proof_for_each_model(options):
    rollout = Refits(**options)
    rollout.begin(draw_pairs())
    assert rollout.run(48).phase == "Shadowing"


@pytest.mark.parametrize(
    ("needs_own_proof", "is_untrusted", "phase"),
    [(False, False, "Progressing"), (True, False, "Shadowing"), (False, True, "Shadowing")],
)
def test_a_policy_can_require_a_proof_and_always_requires_a_trusted_author(
    needs_own_proof, is_untrusted, phase
):
    rollout = Refits()
    rollout.begin(draw_pairs(), is_untrusted=is_untrusted)
    rollout.run(12)
    last = next(one for one in rollout.passes if one.decision.status.weight)
    names = dict.fromkeys(("policy", "risk_class", "digest", "policy_digest"), "any")
    seen = replace(last.seen, clearance=Clearance(**names, needs_own_proof=needs_own_proof))
    assert decide(last.spec, last.before, seen).status.phase == phase


def test_a_refit_that_has_failed_a_request_waits_for_the_verdict_on_errors():
    rollout = Refits()
    rollout.begin(draw_pairs())
    rollout.failures = 1
    assert rollout.run(24).holds[0].subjects == ("slo",)


def test_a_refit_that_predicts_unlike_the_earlier_ones_keeps_its_shadow():
    rollout = Refits()
    rollout.begin(draw_pairs(0.4, per_day=200), max_change=0.15)
    status = rollout.run(48)
    assert (status.phase, status.gates["quality"].backtest.refit.result) == ("Shadowing", "Unusual")


@pytest.mark.parametrize(("max_change", "is_promoted"), [(30.0, True), (5.0, False)])
def test_a_refit_may_move_the_predicted_total_as_far_as_the_earlier_ones(max_change, is_promoted):
    amounts = np.random.default_rng(0).normal(100, 10, 2000)
    pairs = draw_pairs(per_day=2000, days=1)
    pairs = replace(pairs, predictions=np.stack((amounts, amounts + 20)), labels=amounts)
    rollout = Refits(AMOUNTS, ModelObjective(goal="amount"))
    candidate = rollout.begin(pairs, max_change=max_change)
    assert (rollout.run(24).stable == candidate) == is_promoted


def test_a_harmful_refit_is_undone_and_withdraws_the_proof_for_four_weeks():
    rollout = Refits(late="1d")
    first = rollout.status.stable
    rollout.refit(0.4, per_day=100, late=1)
    assert (rollout.status.stable, rollout.reasons.count("RecipeProofWithdrawn")) == (first, 1)
    rollout.refit(late=1)
    assert rollout.status.gates["quality"].backtest.refit.result == "Unproven"
    rollout.run(21 * 24, 7 * 24)
    assert rollout.refit(late=1) == rollout.status.stable
    assert rollout.status.refits_withdrawn_at is None


@pytest.mark.parametrize("repair", [0.0, 0.4], ids=["passed on", "repaired"])
def test_harm_of_a_replaced_refit_is_undone_unless_the_next_one_has_repaired_it(repair):
    rollout = Refits()
    good = rollout.refit(per_day=100)
    for loss in (0.4, -repair, 0.0):
        last = rollout.refit(loss, per_day=100)
    assert (rollout.status.stable, rollout.status.refits_withdrawn_at) == (last, None)
    status = rollout.run(36 * 24, 72)
    assert status.stable == (last if repair else good)
    assert status.refits_withdrawn_at is not None


@pytest.mark.parametrize("bake", ["0s", "48h"])
def test_the_refit_after_a_manual_undo_needs_its_own_proof(bake):
    rollout = Refits(bake=bake)
    first = rollout.status.stable
    rollout.begin(draw_pairs(0.4))
    rollout.run(24)
    rollout.act(ActionVerb.UNDO)
    rollout.refit(0.4)
    assert (rollout.status.stable, rollout.reasons.count("RecipeProofWithdrawn")) == (first, 1)


def test_harm_in_the_shadow_of_a_routine_refit_withdraws_the_proof():
    rollout = Refits(late="1h")
    rollout.begin(draw_pairs(0.4, per_day=2000, days=1, late=0))
    status = rollout.run(12)
    assert (status.phase, status.refits_withdrawn_at is None) == ("RolledBack", False)


def test_harm_of_a_replaced_refit_is_undone_during_the_shadow_of_another_candidate():
    rollout = Refits()
    good = rollout.status.stable
    for loss in (0.4, 0.0):
        rollout.refit(loss, per_day=100)
    candidate = rollout.begin(draw_pairs(), RefitResult.UNUSUAL)
    status = rollout.run(39 * 24, 72)
    assert (status.stable, status.candidate) == (good, candidate)


def test_harmless_refits_are_followed_until_their_labels_have_arrived():
    rollout = Refits()
    for _ in range(3):
        last = rollout.refit()
    status = rollout.status
    bare = replace(status, follow_up=status.follow_up.with_gates_of(None))
    assert load_checkpoint(bare, dump_checkpoint(status)).follow_up == status.follow_up
    assert len(status.follow_up.earlier) == 2
    status = rollout.run(int(timedelta(days=48) / timedelta(hours=1)), 4 * 24)
    assert (status.stable, status.follow_up.earlier, status.refits_withdrawn_at) == (last, (), None)
    assert not {"Paused", "VerdictOverturned"} & set(rollout.reasons)
