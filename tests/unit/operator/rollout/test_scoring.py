"""The previous model keeps scoring requests after a promotion, and proven harm restores it."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
from sluice_core.api.v1alpha1 import Rollback
from sluice_core.tally import Unpaired
from sluice_core.types import Action, ActionVerb
from sluice_operator.controller.assessor import track_trade_off
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.findings import lacks_approval
from sluice_operator.simulation.behaviour import Behaviour
from support.rollout.pairs import (
    ACCURACY,
    CLASSIFY,
    DAY,
    HOUR,
    Rollout,
    binary,
    build_pairs,
    delay,
    shadow_policy,
)
from support.rollout.specs import spec

OVERTURNED = "VerdictOverturned"
SIXTH_RULES = 6
SHADOW_ROWS, WEEK = 4_000, 7 * DAY


def promote(losses=(0.0,) * 4, rows=700, corrected=0, **policy):
    """Promote an equal model, which then loses this much accuracy in each week."""
    rng = np.random.default_rng(3)
    loss = np.append(np.zeros(SHADOW_ROWS), np.repeat(losses, rows))
    labels, draws = rng.random(len(loss)) < 0.5, rng.random((2, len(loss)))
    is_wrong = draws < (0.02 + np.maximum([-loss, loss], 0))
    later = 2 * HOUR + np.arange(len(loss) - SHADOW_ROWS) * WEEK // rows
    pairs = build_pairs(np.where(labels ^ is_wrong, "1", "0"), np.where(labels, "1", "0"))
    pairs = replace(pairs, times=np.append(np.arange(SHADOW_ROWS) * HOUR // SHADOW_ROWS, later))
    if corrected:  # after a day, so many labels of the shadow turn against the model
        predictions, is_early = pairs.predictions.copy(), np.arange(len(loss)) < SHADOW_ROWS
        is_moved = is_early & (np.arange(len(loss)) % (SHADOW_ROWS // corrected) == 0)
        predictions[1, is_moved] = np.where(labels[is_moved], "0", "1")
        provisional = np.where(is_moved, predictions[1], pairs.labels)
        pairs = replace(
            delay(pairs, is_moved, DAY), predictions=predictions, provisional=provisional
        )
    rollout = Rollout(pairs, ACCURACY | {"margin": "0.02", "tolerance": "0.01"}, CLASSIFY, **policy)
    rollout.has_later_pairs = True
    assert rollout.status.candidate is None
    return rollout.wait(0), rollout.status.undo_target, rollout.status.stable


def serve(rollout, weeks):
    for _ in range(weeks):
        rollout.wait(WEEK)
    return rollout.status


def test_the_previous_model_scores_requests_after_the_bake_until_the_period_ends():
    rollout, old, new = promote(bake="1h", scoring={"period": "21d"})
    assert (rollout.outcome, rollout.world.routes.mirror) == ("Baking", {})
    assert rollout.wait(HOUR).world.routes.mirror == {old.name: 100}
    assert rollout.world.routes.weights == {new.name: 100}
    status = serve(rollout, 4)
    assert (status.phase, status.routing.revisions) == ("Healthy", (new,))
    assert (rollout.world.routes.mirror, status.scoring.labels) == ({}, 2_800)


def test_the_verdict_of_the_shadow_ignores_later_requests():
    rollout, _, _ = promote([0.01] * 3)
    status = serve(rollout, 3)
    assert (rollout.evidence.verdict, rollout.evidence.samples) == ("Safe", SHADOW_ROWS)
    assert status.follow_up.overturned == ""


@pytest.mark.parametrize(
    ("losses", "weeks"),
    [([0.3], 1), ([0] * 26 + [0.3] * 4, 30), ([0] * 26 + [0.09] * 13 + [0] * 13, 52)],
    ids=["at once", "gross in one season", "moderate in one season"],
)
def test_a_model_that_loses_after_its_promotion_is_undone(losses, weeks):
    rollout, old, new = promote(losses)
    status = serve(rollout, weeks)
    assert (status.stable, status.rejected, status.routing.revisions) == (old, (new.name,), (old,))
    assert "of later requests (it loses" in status.message


def test_a_model_that_gains_in_one_season_what_it_loses_in_another_stays():
    rollout, _, new = promote(0.04 * np.sin(np.arange(52) * np.pi / 26 - np.pi / 4))
    assert serve(rollout, 52).stable == new
    assert "VerdictOverturned" not in rollout.reasons


@pytest.mark.parametrize(
    ("rows", "scoring", "percent"),
    [(700, {}, 100), (80_000, {}, 10), (80_000, {"percent": 30}, 30)],
)
def test_the_sample_shrinks_with_the_traffic_unless_the_spec_sets_it(rows, scoring, percent):
    rollout, old, _ = promote([0], rows, scoring=scoring)
    assert rollout.wait(3 * DAY).world.routes.mirror == {old.name: percent}


def test_scoring_can_be_turned_off_before_or_after_the_promotion():
    rollout, _, new = promote(scoring={"period": "0s"})
    assert (rollout.status.scoring, rollout.status.routing.revisions) == (None, (new,))
    rollout, _, new = promote()
    off = Rollback.model_validate({"bake": "0s", "scoring": {"period": "0s"}})
    rollout.spec = rollout.spec.model_copy(update={"rollback": off})
    assert rollout.wait(1).status.routing.revisions == (new,)


def test_earlier_rules_score_nothing():
    rollout, _, _ = promote()
    done = next(one for one in rollout.passes if one.decision.status.scoring)
    status = decide(done.spec, done.before, replace(done.seen, rules=SIXTH_RULES)).status
    assert (status.scoring, status.standby) == (None, None)


def test_the_next_rollout_suspends_the_scoring_until_it_is_rolled_back():
    rollout, old, new = promote()
    labels = serve(rollout, 1).scoring.labels
    candidate = rollout.submit(delay(binary(), where=True)).status.candidate
    assert rollout.status.routing.revisions == (new, candidate)
    rollout.act(ActionVerb.ABORT)
    assert rollout.wait(1).world.routes.mirror == {old.name: 100}
    assert rollout.status.scoring.labels >= labels > 0


def test_a_previous_model_that_fails_is_unloaded_and_tried_again_a_day_later():
    rollout, old, new = promote()
    rollout.world.behaviours[old.uri] = Behaviour(broken="out of memory")
    status = rollout.wait(1).wait(HOUR).wait(1).status
    assert (status.phase, status.routing.revisions) == ("Healthy", (new,))
    assert (rollout.world.routes, status.drift_since) == (status.routing.routes, None)
    assert "out of memory" in status.scoring.problem
    del rollout.world.behaviours[old.uri]
    status = rollout.wait(DAY).wait(60).status
    assert (status.routing.routes.mirror, status.scoring.problem) == ({old.name: 100}, "")


def test_a_revoked_model_gets_no_requests():
    rollout, old, new = promote()
    rollout.barred = (old.name,)
    assert rollout.wait(1).status.routing.revisions == (new,)
    assert "GovernancePolicy" in rollout.status.scoring.problem


def test_a_ledger_outage_is_reported_and_loses_no_label():
    rollout, _, new = promote()
    log, epoch = rollout.logs.pop(new.name), rollout.status.epoch
    assert "labels cannot be read" in serve(rollout, 2).scoring.problem
    rollout.logs[new.name] = log
    status = serve(rollout, 3)
    assert (status.scoring.problem, status.scoring.labels, status.epoch) == ("", 2_800, epoch)


def test_an_idle_deployment_saves_its_evidence_rarely():
    rollout, _, _ = promote()
    serve(rollout, 3)
    start = len(rollout.passes)
    for _ in range(48):
        rollout.wait(HOUR)
    assert sum(one.before != one.decision.status for one in rollout.passes[start:]) == 2


@pytest.mark.parametrize(
    "policy",
    [
        {"strategy": {"type": "Immediate"}, "gates": [], "rollback": {"bake": "0s"}},
        shadow_policy(ACCURACY | {"margin": "0.002", "tolerance": "0.001"}),
    ],
    ids=["no gates", "stricter gate"],
)
def test_the_gates_of_the_next_release_do_not_judge_the_last_promotion(policy, monkeypatch):
    rollout, old, new = promote([0.01] * 3)
    test = serve(rollout, 3).scoring.gates["quality"].state.test
    monkeypatch.setattr("shadow_rollout._READY_AT_ONCE", Behaviour(broken="out of memory"))
    rollout.spec = spec(model={"uri": "sim://broken"}, **policy)
    status = rollout.wait(1).wait(60).wait(60).status
    assert (status.phase, status.stable, status.standby) == ("RolledBack", new, old)
    assert status.scoring.gates["quality"].state.test == test
    assert all(one.state.test.margin != 0.002 for one in status.follow_up.gates.values())


def accept_mild_finding(*, is_detached=False):
    """Corrections withdraw the shadow's Safe. The model loses grossly from the third week."""
    rollout, old, new = promote([0, 0, 0.3, 0.3], corrected=70)
    assert "no longer Safe" in rollout.wait(2 * DAY).status.follow_up.overturned
    if is_detached:
        rollout.submit(delay(binary(), where=True)).act(ActionVerb.ABORT)
    before = rollout.status
    rollout.act(ActionVerb.ACCEPT, new)
    return rollout, old, before


@pytest.mark.parametrize("is_detached", [False, True])
def test_accepting_a_mild_finding_waives_only_that_finding(is_detached):
    rollout, old, _ = accept_mild_finding(is_detached=is_detached)
    status = rollout.wait(DAY).status
    assert (status.follow_up.overturned, rollout.world.routes.mirror) == ("", {old.name: 100})
    assert "VerdictRestored" not in rollout.reasons
    if not is_detached:  # the next candidate has ended the simulated pairs
        assert serve(rollout, 4).stable == old


def test_accepting_a_mild_finding_needs_an_approval_that_no_later_finding_can_use():
    rollout, _, before = accept_mild_finding()
    action = Action(id="1", verb=ActionVerb.ACCEPT, revision=before.stable.name)
    unapproved = SimpleNamespace(approved_trade_offs=())
    assert lacks_approval(before, rollout.status, action, unapproved)
    harmful = replace(before, follow_up=replace(before.follow_up, overturned="It is worse"))
    first, second = (track_trade_off(None, one, (OVERTURNED,)) for one in (before, harmful))
    assert first.policy_digest != second.policy_digest


def test_a_previous_model_without_predictions_for_its_copies_is_reported(monkeypatch):
    rollout, old, _ = promote()
    read = rollout.windows

    def lack_pairs(name, queries):
        assert {one.mirror_percent for one in queries if one.mirrors_stable} == {100}
        return tuple(replace(one, unpaired=Unpaired.NO_SHADOW) for one in read(name, queries))

    with monkeypatch.context() as patch:
        patch.setattr(rollout, "windows", lack_pairs)
        assert f"{old.name} has no prediction for most" in rollout.wait(60).status.scoring.problem
    scoring = rollout.wait(60).status.scoring
    assert (scoring.problem, scoring.mirror) == ("", 100)
