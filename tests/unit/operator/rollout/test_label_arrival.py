"""Verdicts on labels that are late, selective or corrected."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_core.types import ActionVerb, Verdict
from sluice_operator.rollout.conditions import build_attempt_conditions
from sluice_operator.rollout.quality import assess_quality
from support.rollout.pairs import (
    ACCURACY,
    AMOUNT,
    CLASSIFY,
    DAY,
    DETECTION,
    HOUR,
    MANY_CLASSES,
    Rollout,
    amounts,
    binary,
    build_pairs,
    correct_later,
    delay,
    shadow_policy,
)
from support.rollout.specs import spec

ALL = True
CHARGEBACKS = {"labels": {"maturity": "1440h", "default": "0"}}
REPORT = {"onLateHarm": "Report"}
UNSCORED = {"scoring": {"period": "0s"}}
CANARY = ({"setWeight": 10}, {"pause": {"duration": "240h"}})


def report_positives(pairs, seconds=0):
    return delay(delay(pairs, ALL, seconds), pairs.labels == "0")


@pytest.mark.parametrize("flags", [0.5, 2])
def test_labels_of_one_class_prove_nothing_and_the_status_says_what_to_declare(flags):
    rollout = Rollout(report_positives(binary(flags=flags)), ACCURACY, CLASSIFY)
    assert (rollout.outcome, rollout.evidence.paired.problem) == ("Shadowing", "OneOutcome")
    assert "labels.default" in rollout.status.message
    assert assess_quality(rollout.passes[-1].spec, rollout.status).code == "UnusableLabels"


def test_swapped_classes_do_not_make_a_worse_model_safe():
    pairs = binary(noise=3)
    swapped = replace(pairs, labels=np.where(pairs.labels == "1", "0", "1"))
    rollout = Rollout(swapped, ACCURACY, CLASSIFY)
    assert (rollout.outcome, rollout.evidence.paired.problem) == ("Shadowing", "InvertedLabels")
    assert "swapped" in rollout.status.message


def test_a_candidate_can_replace_a_stable_model_that_swaps_the_classes():
    pairs = binary()
    pairs.predictions[0] = np.where(pairs.predictions[0] == "1", "0", "1")
    assert Rollout(pairs, ACCURACY, CLASSIFY).evidence.verdict is Verdict.SAFE


@pytest.mark.parametrize(("flags", "outcome"), [(1, "Healthy"), (2, "RolledBack")])
def test_chargebacks_count_after_their_maturity_without_a_timeout(flags, outcome):
    pairs = report_positives(binary(flags=flags), 50 * DAY)
    rollout = Rollout(pairs, ACCURACY | CHARGEBACKS, CLASSIFY).wait(59 * DAY)
    assert (rollout.outcome, rollout.evidence.samples) == ("Shadowing", 0)
    assert "once they are 60d old" in rollout.status.message
    assert rollout.wait(2 * DAY).outcome == outcome


def test_a_declaration_during_the_rollout_applies_to_the_earlier_pairs():
    rollout = Rollout(report_positives(binary()), ACCURACY, CLASSIFY).wait(DAY)
    for default in ("mistyped", "0"):
        edited = spec(
            **shadow_policy(ACCURACY | {"labels": {"maturity": "1h", "default": default}})
        )
        rollout.spec = rollout.spec.model_copy(update={"gates": edited.gates})
        rollout.wait(5)
    assert (rollout.outcome, rollout.evidence.samples) == ("Healthy", 8_000)


def test_an_upload_that_is_sorted_by_class_keeps_the_canary_guardrail():
    pairs = binary()
    pairs = delay(pairs, pairs.labels == "1", HOUR + 5 - pairs.times)
    rollout = Rollout(pairs, ACCURACY, CLASSIFY, then=CANARY).wait(10)
    assert (rollout.status.weight, "canary-quality" in rollout.gates) == (10, True)


def test_defaults_alone_prove_nothing_and_labels_after_the_maturity_replace_them():
    pairs = report_positives(binary(flags=0), 62 * DAY)
    rollout = Rollout(pairs, ACCURACY | CHARGEBACKS, CLASSIFY).wait(61 * DAY)
    assert (rollout.outcome, rollout.evidence.paired.problem) == ("Shadowing", "OneOutcome")
    assert rollout.wait(2 * DAY).outcome == "RolledBack"


def test_a_period_in_which_the_label_feed_stopped_is_left_out():
    pairs = report_positives(binary(flags=0.3))
    rollout = Rollout(delay(pairs, pairs.times > 640), ACCURACY | CHARGEBACKS, CLASSIFY)
    assert rollout.wait(61 * DAY).outcome == "RolledBack"


def test_a_default_that_is_not_a_class_is_reported():
    gate = DETECTION | {"labels": {"maturity": "1s", "default": "no"}}
    assert "labels.default is 'no'" in Rollout(binary(), gate).status.message


@pytest.mark.parametrize(("flags", "outcome"), [(1, "Healthy"), (0, "RolledBack")])
def test_detection_needs_only_the_positives(flags, outcome):
    assert Rollout(report_positives(binary(rare=True, flags=flags))).outcome == outcome


def test_detection_waits_if_flagged_positives_are_confirmed_sooner():
    pairs = report_positives(binary(rare=True))
    missed = (pairs.labels == "1") & (pairs.predictions[0] == "0")
    rollout = Rollout(delay(pairs, missed, HOUR / 2))
    assert (rollout.outcome, rollout.evidence.paired.problem) == ("Shadowing", "UnevenDelays")


@pytest.mark.parametrize("gate", [ACCURACY, DETECTION, {"metric": "BrierScore"}], ids=str)
def test_labels_of_approved_rows_cannot_judge_a_candidate_that_approves_more(gate):
    pairs = binary(flags=0.3)
    rollout = Rollout(delay(pairs, pairs.predictions[0] == "1"), gate, CLASSIFY)
    assert (rollout.outcome, rollout.evidence.paired.problem) == ("Shadowing", "SelectiveLabels")
    unknown = ((pairs.predictions[0] == "1") & (pairs.predictions[1] == "0")).sum()
    assert f"differ on {unknown:,} unlabelled rows" in rollout.findings


def test_selective_labels_prove_accuracy_if_no_missing_label_could_change_the_verdict():
    pairs = binary()
    rollout = Rollout(delay(pairs, pairs.predictions[0] == "1"), ACCURACY, CLASSIFY, then=CANARY)
    assert (rollout.outcome, rollout.evidence.verdict) == ("Shadowing", Verdict.SAFE)
    assert "class-recall, probabilities, ranking (the labels are sel" in rollout.status.message
    assert rollout.wait(7 * DAY).outcome == "Inconclusive"


def test_a_step_that_proceeds_without_a_verdict_does_not_wait_for_the_labels_of_guardrails():
    pairs, policy = binary(), shadow_policy(ACCURACY, then=CANARY)
    policy["strategy"]["steps"][1]["analysis"]["onInconclusive"] = "Proceed"
    rollout = Rollout(delay(pairs, ALL), ACCURACY, CLASSIFY)
    rollout.spec = spec(**policy).model_copy(update={"model": rollout.spec.model})
    assert rollout.submit(delay(pairs, pairs.predictions[0] == "1")).status.weight == 10
    assert "canary-quality" not in rollout.gates


@pytest.mark.parametrize(("odds", "outcome"), [(1, "Healthy"), (5, "TradeOff")])
def test_a_worst_case_proof_ends_no_shadow_before_the_guardrails_have_labels(odds, outcome):
    pairs = binary(odds=odds)
    is_late = (pairs.labels == "1") & (np.arange(8_000) % 20 > 0)
    rollout = Rollout(delay(pairs, is_late, 30 * DAY), ACCURACY, CLASSIFY)
    assert (rollout.outcome, rollout.evidence.verdict) == ("Shadowing", Verdict.SAFE)
    assert rollout.wait(20 * DAY).wait(11 * DAY).outcome == outcome


def test_selective_amounts_count_only_if_they_are_declared_random():
    pairs = amounts()
    pairs, gate = delay(pairs, pairs.predictions[0] > 30), {"metric": "MeanSquaredError"}
    assert Rollout(pairs, gate, AMOUNT).evidence.paired.problem == "SelectiveLabels"
    assumed = gate | {"labels": {"maturity": "1s", "assumeRandom": True}}
    assert Rollout(pairs, assumed, AMOUNT).outcome == "Healthy"


def test_a_random_third_of_the_labels_is_enough():
    pairs = delay(binary(), np.random.default_rng(1).random(8_000) > 1 / 3)
    rollout = Rollout(pairs, ACCURACY, CLASSIFY, then=CANARY)
    assert rollout.status.weight == 10
    assert "canary-quality" in rollout.gates


@pytest.mark.parametrize(("late", "flags"), [("0", 2), ("1", 0.3)])
def test_a_late_class_is_judged_on_the_periods_that_are_complete(late, flags):
    pairs = binary(flags=flags)
    rollout = Rollout(delay(pairs, pairs.labels == late, 0.7 * HOUR), ACCURACY, CLASSIFY)
    assert rollout.outcome == "RolledBack"
    assert rollout.evidence.samples <= 0.31 * len(pairs.labels)


def test_provisional_labels_count_once_they_are_older_than_any_correction():
    pairs = binary(flags=0.3)
    provisional = replace(delay(pairs, ALL, 0.35 * HOUR), provisional=np.full(8_000, "0"))
    assert Rollout(provisional, ACCURACY, CLASSIFY).outcome == "RolledBack"


@pytest.mark.parametrize(("flags", "outcome"), [(0.5, "RolledBack"), (1, "Healthy")])
def test_the_first_corrections_do_not_make_the_other_labels_final(flags, outcome):
    pairs = binary(flags=flags)
    delays = np.random.default_rng(0).uniform(15 * DAY, 30 * DAY, len(pairs.labels))
    pairs = replace(delay(pairs, ALL, delays), provisional=np.full(len(delays), "0"))
    rollout = Rollout(pairs, ACCURACY, CLASSIFY)
    rollout.wait(15 * DAY - HOUR)
    for _ in range(8):
        assert rollout.wait(6 * HOUR).wait(600).evidence.samples == 0
    assert rollout.wait(44 * DAY).outcome == outcome


def test_a_guardrail_that_loses_its_proof_needs_no_acceptance():
    pairs = correct_later(binary(), 2 * DAY)
    rollout = Rollout(pairs, ACCURACY | {"minSamples": 10_000}, CLASSIFY)
    assert rollout.status.gates["probabilities"].evidence.verdict is Verdict.SAFE
    assert rollout.wait(2 * DAY).status.gates["probabilities"].evidence.paired.concern
    assert rollout.outcome == "Shadowing"


def test_corrections_withdraw_safe_in_a_later_step():
    pairs = binary(flags=1.3)
    rollout = Rollout(
        correct_later(pairs, DAY), ACCURACY | {"tolerance": "0.02"}, CLASSIFY, then=CANARY
    )
    assert (rollout.status.weight, rollout.evidence.verdict) == (10, Verdict.SAFE)
    rollout.wait(2 * DAY)
    assert (rollout.outcome, rollout.evidence.verdict) == ("Overturned", Verdict.INCONCLUSIVE)


@pytest.mark.parametrize("variant", ["segments", "users", "classes"])
def test_a_correction_withdraws_safe_at_the_next_check(variant):
    pairs, gate, objective, rows = binary(flags=1.3), ACCURACY, CLASSIFY, np.arange(8_000)
    if variant == "segments":
        pairs = replace(pairs, segments={"region": np.where(rows % 2, "north", "south")})
        gate = gate | {"by": ["region"]}
    elif variant == "users":
        pairs = replace(pairs, users=rows // 2 % 32 + 1)
    else:
        kinds = np.array(["1", "2", "3"])[rows % 3]
        split = (np.where(one == "1", kinds, "0") for one in (pairs.predictions, pairs.labels))
        pairs, objective = build_pairs(*split), MANY_CLASSES
    rollout = Rollout(correct_later(pairs, DAY), gate, objective, then=CANARY)
    assert rollout.evidence.verdict is Verdict.SAFE
    assert rollout.wait(DAY).outcome == "Overturned"


def test_a_few_corrections_leave_a_proof_intact():
    pairs = binary()
    first = np.where(np.arange(8_000) % 400, pairs.labels, "0")
    rollout = Rollout(
        replace(delay(pairs, ALL, DAY), provisional=first), ACCURACY, CLASSIFY, then=CANARY
    )
    assert rollout.wait(2 * DAY).evidence.paired.corrections > 0
    assert rollout.outcome == "Progressing"


def test_corrections_that_prove_harm_undo_a_promotion_during_the_bake():
    rollout = Rollout(correct_later(binary(flags=2), DAY), ACCURACY, CLASSIFY, bake="100h")
    assert rollout.outcome == "Baking"
    assert (rollout.wait(2 * DAY).outcome, rollout.status.follow_up) == ("RolledBack", None)


@pytest.mark.parametrize(("verb", "stays"), [(ActionVerb.UNDO, False), (ActionVerb.ACCEPT, True)])
def test_a_finished_promotion_is_reported_as_overturned_until_a_user_acts(verb, stays):
    rollout = Rollout(correct_later(binary(flags=2), 60 * DAY), ACCURACY, CLASSIFY, **UNSCORED)
    promoted = rollout.status
    assert rollout.wait(DAY).status == promoted
    assert "sluice rollout undo model" in rollout.wait(60 * DAY).status.follow_up.overturned
    assert rollout.wait(60 * DAY).reasons.count("VerdictOverturned") == 1
    rollout.act(verb)
    assert (rollout.status.stable == promoted.stable, rollout.status.follow_up) == (stays, None)


def test_lost_evidence_does_not_restore_an_overturned_promotion():
    rollout = Rollout(correct_later(binary(flags=2), DAY), ACCURACY, CLASSIFY, **REPORT)
    rollout.memory.status = replace(rollout.wait(3 * DAY).status, gates={})
    assert rollout.wait(DAY).status.follow_up.overturned


def start_next_attempt(**policy):
    """Promote a model that later corrections prove worse, and start another shadow."""
    pairs = correct_later(binary(flags=2), 10 * DAY)
    rollout = Rollout(pairs, ACCURACY, CLASSIFY, **REPORT, **policy)
    return rollout.wait(5 * DAY), rollout.status.stable.name


@pytest.mark.parametrize("is_aborted", [False, True])
def test_labels_overturn_a_promotion_during_and_after_the_next_attempt(is_aborted):
    rollout, promoted = start_next_attempt()
    rollout.submit(delay(binary(), ALL))
    if is_aborted:
        rollout.act(ActionVerb.ABORT)
    assert not rollout.wait(DAY).status.follow_up.overturned
    assert f"the promotion of {promoted}" in rollout.wait(5 * DAY).status.follow_up.overturned
    assert (rollout.reasons.count("VerdictOverturned"), rollout.evidence.samples) == (1, 0)


@pytest.mark.parametrize(("verb", "stays"), [(ActionVerb.UNDO, False), (ActionVerb.ACCEPT, True)])
def test_an_overturned_promotion_outlasts_an_attempt_that_is_rolled_back(verb, stays):
    rollout, promoted = start_next_attempt()
    assert rollout.wait(6 * DAY).submit(binary(flags=2)).outcome == "RolledBack"
    (judged,) = build_attempt_conditions(rollout.passes[-1].spec, rollout.status, None)
    assert (judged.status, judged.reason) == (False, "VerdictOverturned")
    rollout.act(verb)
    status = rollout.status
    assert (status.stable.name == promoted, bool(status.follow_up)) == (stays, stays)
    assert not status.is_overturned


def test_the_successor_of_an_overturned_model_must_regain_its_loss():
    rollout, _ = start_next_attempt()
    rollout.wait(16 * DAY).submit(binary())
    assert (rollout.outcome, rollout.evidence.paired.concern) == ("TradeOff", "CumulativeLoss")


def test_the_follow_up_resumes_if_the_bake_restores_its_model():
    rollout, promoted = start_next_attempt(bake="1h")
    assert rollout.submit(binary()).outcome == "Baking"
    rollout.act(ActionVerb.UNDO)
    assert f"the promotion of {promoted}" in rollout.wait(6 * DAY).status.follow_up.overturned


def test_a_follow_up_that_loses_its_evidence_ends_with_a_warning():
    rollout, _ = start_next_attempt()
    status = rollout.submit(delay(binary(), ALL)).status
    rollout.memory.status = replace(status, follow_up=status.follow_up.with_gates_of(None))
    assert rollout.wait(1).wait(1).reasons.count("VerdictUnfollowed") == 1
    assert rollout.status.follow_up is None


@pytest.mark.parametrize(("policy", "scored"), [(UNSCORED, 0), ({}, 365 * DAY)])
def test_the_follow_up_ends_90_days_after_the_scoring(policy, scored):
    rollout = Rollout(binary(), ACCURACY, CLASSIFY, **policy)
    assert rollout.wait(scored + 89 * DAY).passes[-1].queries
    assert not rollout.wait(2 * DAY).wait(1).passes[-1].queries


def test_a_stopped_feed_is_noticed_although_each_cohort_expects_few_labels():
    pairs = report_positives(binary(flags=0.3))
    is_kept = (pairs.labels == "0") | (np.arange(8_000) % 20 == 0)
    pairs = replace(pairs, labels=np.where(is_kept, pairs.labels, "0"))
    pairs = delay(pairs, ~is_kept | (pairs.times > 700))
    rollout = Rollout(pairs, ACCURACY | CHARGEBACKS, CLASSIFY).wait(61 * DAY)
    assert rollout.evidence.samples < 2_000
    assert (rollout.outcome, rollout.evidence.paired.problem) == ("Shadowing", "SilentFeed")


def edit_gates(rollout, **policy):
    rollout.spec = spec(**policy).model_copy(update={"model": rollout.spec.model})
    return rollout.wait(600).wait(600)


def test_harm_replaces_a_withdrawn_proof_and_outlasts_an_edit_of_its_gate():
    rollout = Rollout(correct_later(binary(flags=2), DAY), ACCURACY, CLASSIFY, **REPORT)
    assert "no longer Safe" in rollout.wait(DAY).status.follow_up.overturned
    assert "worse by its metric" in rollout.wait(3 * DAY).status.follow_up.overturned
    edit_gates(rollout, **shadow_policy({"metric": "BrierScore"}, **REPORT))
    assert "worse by its metric" in rollout.status.follow_up.overturned


def test_removing_the_shadow_ends_the_follow_up_with_a_warning():
    rollout = Rollout(binary(), ACCURACY, CLASSIFY)
    strategy = {"type": "Canary", "steps": list(CANARY)}
    edit_gates(rollout, gates=[{"name": "errors", "metric": "ErrorRate"}], strategy=strategy)
    assert (rollout.reasons.count("VerdictUnfollowed"), rollout.status.follow_up) == (1, None)


def test_corrections_that_leave_the_proof_intact_open_no_incident():
    pairs, is_wrong = binary(), np.arange(8_000) % 25 == 0
    first = np.where(is_wrong == (pairs.labels == "1"), "0", "1")
    pairs = replace(delay(pairs, is_wrong, 20 * DAY), provisional=first)
    rollout = Rollout(pairs, ACCURACY, CLASSIFY).wait(21 * DAY)
    assert rollout.evidence.paired.problem == "ProvisionalLabels"
    assert rollout.wait(21 * DAY).evidence.verdict is Verdict.SAFE
    assert "VerdictOverturned" not in rollout.reasons


def test_a_detector_without_a_verdict_reports_its_positives_and_the_days_left():
    pairs = binary(rare=True)
    rollout = Rollout(delay(pairs, np.arange(24_000) % 20 > 0))
    positives = (pairs.labels[::20] == "1").sum()
    assert f"after {positives} positives" in assess_quality(rollout.passes[-1].spec, rollout.status)
    assert rollout.status.message.endswith("; 7 days left")
