"""Harm that is proven after the bake restores the previous model, or the status says why not."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.compatibility import Compatibility
from sluice_core.types import ActionVerb, Difference
from sluice_operator.notifications.events import Transition, build_notifications
from sluice_operator.rollout.conditions import build_attempt_conditions
from sluice_operator.rollout.decide import decide
from sluice_operator.simulation.behaviour import Behaviour
from support.rollout.pairs import (
    ACCURACY,
    CLASSIFY,
    DAY,
    HOUR,
    Rollout,
    binary,
    correct_later,
    delay,
)
from support.rollout.shadow import SimulatedPairLog

SIXTH_RULES = 6


def promote_harmful(**policy):
    """Promote a model whose labels prove harm after ten days. Also return both revisions."""
    rollout = Rollout(correct_later(binary(flags=2), 10 * DAY), ACCURACY, CLASSIFY, **policy)
    status = rollout.wait(DAY).status
    return rollout, status.undo_target, status.stable


def list_stables(rollout):
    return [
        one.decision.status.stable
        for one in rollout.passes
        if one.decision.status.stable != one.before.stable
    ]


def list_notifications(rollout, since):
    transitions = (
        Transition(spec=one.spec, before=one.before, decision=one.decision, name_model=str)
        for one in rollout.passes[since:]
    )
    return [found for one in transitions for found in build_notifications(one)]


def assert_kept(rollout, harmful, *words):
    """The model still serves, and both the condition and a notification give the reason."""
    attempt = rollout.status.attempt
    status = rollout.wait(DAY).wait(DAY).status
    assert (status.stable, status.attempt, status.candidate) == (harmful, attempt, None)
    (judged,) = build_attempt_conditions(rollout.passes[-1].spec, status, None)
    last = list_notifications(rollout, 0)[-1]
    assert (last.type, last.reason, last.revision) == ("waiting", judged.reason, harmful.name)
    for word in ("still serves", *words):
        assert word in judged.message
        assert word in last.message


def test_late_harm_restores_the_previous_model_once():
    rollout, old, harmful = promote_harmful(bake="1h")
    since = len(rollout.passes)
    status = rollout.wait(20 * DAY).wait(100 * DAY).status  # the spec still names the model
    assert list_stables(rollout) == [old, harmful, old]
    assert (status.phase, status.rejected) == ("RolledBack", (harmful.name,))
    assert status.routing.revisions == (old,)
    assert "sluice rollout retry model" in status.message
    assert "gate quality" in status.history[-1].cause
    assert [
        (one.type, one.reason, one.outcome, one.revision)
        for one in list_notifications(rollout, since)
    ] == [("started", "Undo", "", old.name), ("rolled_back", "LateHarm", "Undone", harmful.name)]


def test_earlier_rules_only_report_late_harm():
    rollout, _, _ = promote_harmful()
    done = next(one for one in rollout.wait(20 * DAY).passes if one.decision.status.going_back)
    status = decide(done.spec, done.before, replace(done.seen, rules=SIXTH_RULES)).status
    assert (status.phase, status.follow_up.harm_proven) == ("Healthy", True)


def test_an_undone_model_is_judged_from_scratch_after_a_retry():
    rollout, old, harmful = promote_harmful()
    rollout.wait(20 * DAY).act(ActionVerb.RETRY, harmful)
    status = rollout.status
    assert (status.phase, status.stable, status.candidate) == ("Shadowing", old, harmful)
    assert rollout.evidence.samples == 0


def test_a_withdrawn_proof_is_not_undone():
    rollout, _, harmful = promote_harmful()
    assert "sluice rollout undo model" in rollout.wait(9 * DAY).status.follow_up.overturned
    assert rollout.status.stable == harmful


def test_the_next_rollout_starts_again_against_the_restored_model():
    rollout, old, _ = promote_harmful()
    candidate = rollout.submit(delay(binary(), where=True)).status.candidate
    status = rollout.wait(20 * DAY).status
    assert (status.phase, status.stable, status.candidate) == ("Shadowing", old, candidate)
    assert [one.outcome for one in status.history[-2:]] == ["Withdrawn", "Promoted"]


def test_the_spec_can_keep_a_harmful_model_until_it_is_edited():
    rollout, old, harmful = promote_harmful(onLateHarm="Report")
    assert_kept(rollout.wait(20 * DAY), harmful, "rollback.onLateHarm")
    rollback = rollout.spec.rollback.model_copy(update={"on_late_harm": None})
    rollout.spec = rollout.spec.model_copy(update={"rollback": rollback})
    assert rollout.wait(1).status.stable == old


def test_a_previous_model_that_cannot_load_is_tried_once():
    rollout, old, harmful = promote_harmful()
    rollout.world.behaviours[old.uri] = Behaviour(broken="the package is gone")
    assert_kept(rollout.wait(20 * DAY).wait(60), harmful, "the package is gone")


@pytest.mark.parametrize("is_known", [True, False])
def test_a_previous_model_that_could_break_clients_gets_no_traffic(is_known):
    rollout, old, harmful = promote_harmful()
    found = {"differences": (Difference(name="input/age", detail="it requires 'age'"),)}
    rollout.comparison = replace(rollout.comparison, **found if is_known else {"unknown": "'age'"})
    rollout.spec = rollout.spec.model_copy(
        update={"compatibility": Compatibility(accept=("input/*",))}
    )
    assert_kept(rollout.wait(20 * DAY), harmful, "'age'")
    rollout.act(ActionVerb.UNDO)
    assert rollout.status.stable == old


def test_a_revoked_model_is_not_restored_until_it_is_approved_again():
    rollout, old, harmful = promote_harmful()
    rollout.barred = (old.name,)
    assert_kept(rollout.wait(20 * DAY), harmful, "GovernancePolicy")
    rollout.barred = ()
    assert rollout.wait(1).status.stable == old


def test_a_model_that_was_rolled_back_is_not_restored():
    rollout, old, harmful = promote_harmful()
    rollout.memory.status = replace(rollout.status, rejected=(old.name,))
    assert_kept(rollout.wait(20 * DAY), harmful, "rolled back earlier")


def test_an_undone_model_stays_undone_whatever_a_gitops_tool_applies():
    rollout, old, harmful = promote_harmful()
    undone = rollout.wait(20 * DAY).spec
    reverted = undone.model_copy(update={"model": undone.model.model_copy(update={"uri": old.uri})})
    for applied, phase in 3 * ((reverted, "Healthy"), (undone, "RolledBack")):
        rollout.spec = applied
        status = rollout.wait(DAY).status
        assert (status.phase, status.routing.revisions) == (phase, (old,))
    assert list_stables(rollout) == [old, harmful, old]
    assert f"{harmful.name} was rolled back earlier" in status.message


def test_labels_that_are_corrected_after_an_undo_move_no_traffic_until_a_retry():
    rollout, old, promoted = promote_harmful()
    assert rollout.wait(20 * DAY).status.stable == old
    pairs = binary(flags=2)
    good = replace(pairs, labels=pairs.predictions[1])
    rollout.logs[promoted.name] = SimulatedPairLog(good), rollout.world.now
    assert "correct them and run `sluice rollout retry model`" in rollout.wait(DAY).status.message
    assert list_stables(rollout) == [old, promoted, old]
    rollout.act(ActionVerb.RETRY, promoted)
    rollout.logs[promoted.name] = SimulatedPairLog(good), rollout.world.now
    assert rollout.wait(HOUR).status.stable == promoted


def test_harm_during_a_ledger_outage_is_undone_once_the_ledger_is_back():
    rollout, old, harmful = promote_harmful()
    log = rollout.logs.pop(harmful.name)
    assert rollout.wait(20 * DAY).status.stable == harmful
    rollout.logs[harmful.name] = log
    rollout.wait(60)
    assert list_stables(rollout) == [old, harmful, old]


def name_model(rollout, **model):
    model = rollout.spec.model.model_copy(update=model)
    rollout.spec = rollout.spec.model_copy(update={"model": model})
    return rollout.wait(0)


def test_a_model_that_is_revoked_while_it_loads_is_not_restored():
    rollout, old, harmful = promote_harmful(scoring={"period": "0s"})
    rollout.world.behaviours[old.uri] = Behaviour(startup=timedelta(minutes=1))
    assert rollout.wait(20 * DAY).status.is_undoing_harm
    rollout.barred = (old.name,)
    assert_kept(rollout.wait(60), harmful, "GovernancePolicy")


def test_an_undone_package_does_not_return_as_the_candidate_that_the_undo_withdrew():
    rollout, old, _ = promote_harmful()
    assert name_model(rollout, requirements=("numpy",)).status.candidate
    status = rollout.wait(20 * DAY).wait(1).status
    assert (status.phase, status.routing.revisions) == ("RolledBack", (old,))


def test_a_model_that_is_accepted_after_a_failed_undo_is_no_longer_rejected():
    rollout, old, harmful = promote_harmful()
    rollout.world.behaviours[old.uri] = Behaviour(broken="the package is gone")
    rollout.wait(20 * DAY).wait(60).act(ActionVerb.ACCEPT)
    assert harmful.name not in rollout.status.rejected
