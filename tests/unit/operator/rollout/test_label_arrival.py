"""Verdicts on labels that are late, selective or corrected."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_core.types import ActionVerb, Verdict
from sluice_operator.rollout.quality import assess_quality
from support.rollout.pairs import (
    ACCURACY,
    AMOUNT,
    CLASSIFY,
    DAY,
    DETECTION,
    HOUR,
    Rollout,
    amounts,
    binary,
    delay,
    shadow_policy,
)
from support.rollout.specs import spec

ALL = True
CHARGEBACKS = {"labels": {"maturity": "1440h", "default": "0"}}
CANARY = ({"setWeight": 10}, {"pause": {"duration": "240h"}})


def report_positives(pairs, seconds=0):
    return delay(delay(pairs, ALL, seconds), pairs.labels == "0")


def correct_later(pairs, seconds):
    """Label each row as the candidate predicted it, and correct that later."""
    return replace(delay(pairs, ALL, seconds), provisional=pairs.predictions[1])


@pytest.mark.parametrize("flags", [0.5, 2])
def test_labels_of_one_class_prove_nothing_and_the_status_says_what_to_declare(flags):
    rollout = Rollout(report_positives(binary(flags=flags)), ACCURACY, CLASSIFY)
    assert (rollout.outcome, rollout.evidence.paired.problem) == ("Shadowing", "OneOutcome")
    assert "labels.default" in rollout.status.message
    assert assess_quality(rollout.passes[-1].spec, rollout.status).code == "UnusableLabels"


@pytest.mark.parametrize(("flags", "outcome"), [(1, "Healthy"), (2, "RolledBack")])
def test_chargebacks_count_after_their_maturity_without_a_timeout(flags, outcome):
    pairs = report_positives(binary(flags=flags), 50 * DAY)
    rollout = Rollout(pairs, ACCURACY | CHARGEBACKS, CLASSIFY).wait(59 * DAY)
    assert (rollout.outcome, rollout.evidence.samples) == ("Shadowing", 0)
    assert "once they are 1440h old" in rollout.status.message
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


def test_selective_labels_suffice_if_no_missing_label_could_change_the_verdict():
    pairs = binary()
    rollout = Rollout(delay(pairs, pairs.predictions[0] == "1"), ACCURACY, CLASSIFY, then=CANARY)
    assert rollout.status.weight == 10
    assert "canary-quality" not in rollout.gates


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
    provisional = replace(delay(pairs, ALL, 0.7 * HOUR), provisional=np.full(8_000, "0"))
    assert Rollout(provisional, ACCURACY, CLASSIFY).outcome == "RolledBack"


def test_corrections_withdraw_safe_in_a_later_step():
    pairs = binary(flags=1.3)
    rollout = Rollout(
        correct_later(pairs, DAY), ACCURACY | {"tolerance": "0.02"}, CLASSIFY, then=CANARY
    )
    assert (rollout.status.weight, rollout.evidence.verdict) == (10, Verdict.SAFE)
    rollout.wait(2 * DAY)
    assert (rollout.outcome, rollout.evidence.verdict) == ("Overturned", Verdict.INCONCLUSIVE)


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
    rollout = Rollout(correct_later(binary(flags=2), 60 * DAY), ACCURACY, CLASSIFY)
    promoted = rollout.status
    assert rollout.wait(DAY).status == promoted
    assert "sluice rollout undo model" in rollout.wait(60 * DAY).status.follow_up.overturned
    assert rollout.wait(60 * DAY).reasons.count("VerdictOverturned") == 1
    rollout.act(verb)
    assert (rollout.status.stable == promoted.stable, rollout.status.follow_up) == (stays, None)


def test_lost_evidence_does_not_restore_an_overturned_promotion():
    rollout = Rollout(correct_later(binary(flags=2), DAY), ACCURACY, CLASSIFY).wait(3 * DAY)
    rollout.memory.status = replace(rollout.status, gates={})
    assert rollout.wait(DAY).status.follow_up.overturned


def test_the_follow_up_ends_after_90_days():
    rollout = Rollout(binary(), ACCURACY, CLASSIFY)
    assert rollout.wait(89 * DAY).passes[-1].queries
    assert not rollout.wait(2 * DAY).wait(1).passes[-1].queries
