"""Verdicts by what a model is for, through the rollout rules."""

from dataclasses import replace

import numpy as np
import pytest
from sklearn import metrics
from sluice_core.api.metric import TALLY_METRICS
from sluice_core.api.rolloutrun import MAX_CHECKPOINT
from sluice_core.errors import SpecError
from sluice_core.types import ActionVerb, ModelComparison, UserTraffic, Verdict
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.verdict import estimate_effect
from sluice_operator.controller.restore import dump_checkpoint, load_checkpoint
from sluice_operator.evidence.comparison import compare_models
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.rollout.users import apply_user_traffic
from support.rollout.pairs import (
    ACCURACY,
    AMOUNT,
    CLASSIFY,
    DAY,
    DETECT,
    DETECTION,
    MANY_CLASSES,
    Rollout,
    amounts,
    binary,
    build_pairs,
    delay,
    shadow_policy,
)
from support.rollout.specs import spec

COST = {"metric": "Cost", "costs": {"falsePositive": "1", "falseNegative": "4"}}
SQUARED = {"metric": "MeanSquaredError"}
ABSOLUTE = {"metric": "MeanAbsoluteError", "comparison": "Paired"}
BINARY_GATES = [DETECTION, COST, *({"metric": one} for one in ("BrierScore", "LogLoss", "Ranking"))]


def test_every_metric_on_pairs_has_a_measure():
    assert MEASURES.keys() == TALLY_METRICS


@pytest.mark.parametrize("gate", BINARY_GATES, ids=lambda gate: gate["metric"])
@pytest.mark.parametrize(("noise", "outcome"), [(0.1, "Healthy"), (3.0, "RolledBack")])
def test_a_gate_promotes_an_equal_classifier_and_rolls_back_a_worse_one(gate, noise, outcome):
    assert Rollout(binary(noise=noise), gate).outcome == outcome


@pytest.mark.parametrize("gate", BINARY_GATES, ids=lambda gate: gate["metric"])
def test_the_estimate_agrees_with_scikit_learn(gate):
    pairs = binary(noise=1.5)
    truth, flags = pairs.labels == "1", pairs.predictions == "1"
    scores = np.where(flags, pairs.confidences, 1 - pairs.confidences)
    score, values = {
        "Detection": (metrics.recall_score, flags),
        "Cost": (lambda *both: metrics.confusion_matrix(*both).ravel() @ (0, 1, 4, 0), flags),
        "BrierScore": (metrics.brier_score_loss, scores),
        "LogLoss": (metrics.log_loss, scores),
        "Ranking": (metrics.roc_auc_score, scores),
    }[gate["metric"]]
    old, new = (score(truth, one) for one in values)
    expected = {"Detection": new / old, "Ranking": new - old}.get(gate["metric"], new / old - 1)
    state = Rollout(pairs, gate).status.gates["quality"]
    error = 0.004 if gate["metric"] == "Ranking" else 1e-9
    assert estimate_effect(state.test, state.evidence).est == pytest.approx(expected, abs=error)


def test_a_detector_that_finds_nothing_is_rolled_back_although_its_accuracy_is_safe():
    rollout = Rollout(binary(rare=True, flags=0), ACCURACY)
    assert (rollout.outcome, rollout.evidence.verdict) == ("RolledBack", Verdict.SAFE)
    assert "recall: candidate 0.0%" in rollout.status.history[-1].cause


@pytest.mark.parametrize("flags", [0.6, 2, 10])
def test_a_moved_threshold_pauses_with_both_figures_until_it_is_accepted(flags):
    rollout = Rollout(binary(rare=True, flags=flags))
    rollout.act(ActionVerb.RESUME)
    assert (rollout.outcome, rollout.reasons[-1]) == ("TradeOff", "ActionIgnored")
    for part in ("recall: candidate", "precision about", "sluice rollout accept model"):
        assert part in rollout.status.pause.message
    rollout.act(ActionVerb.ACCEPT)
    assert (rollout.outcome, rollout.evidence.verdict) == ("Healthy", Verdict.SAFE)


def test_accepting_a_trade_off_does_not_promote_a_worse_model_behind_it():
    rollout = Rollout(binary(rare=True, flags=2, noise=2))
    assert rollout.outcome == "TradeOff"
    rollout.act(ActionVerb.ACCEPT)
    assert rollout.outcome == "RolledBack"


def test_accepting_a_suspicion_does_not_change_what_the_gate_tests():
    pairs = binary(rare=True, flags=0.25)
    rollout = Rollout(delay(pairs, pairs.times >= 0, DAY))
    rollout.act(ActionVerb.ACCEPT)
    assert (rollout.status.accepted, rollout.wait(2 * DAY).outcome) == (
        ("quality/Suspected",),
        "RolledBack",
    )


def test_a_stable_model_without_probabilities_is_matched_by_a_share_of_its_flags():
    pairs = binary(rare=True, flags=0.6)
    plain = replace(DETECT, has_probabilities=False)
    rollout = Rollout(build_pairs(pairs.predictions, pairs.labels), objective=plain)
    rollout.act(ActionVerb.ACCEPT)
    stable, candidate = (pairs.predictions == "1")[:, pairs.labels == "1"].mean(axis=1)
    assert 1 - rollout.evidence.paired.loss == pytest.approx(candidate / (0.6 * stable), rel=0.05)


def test_an_acceptance_does_not_apply_to_the_next_candidate():
    rollout = Rollout(binary(rare=True, flags=2))
    rollout.act(ActionVerb.ACCEPT)
    assert rollout.submit(binary(rare=True, flags=2)).outcome == "TradeOff"


def test_finding_something_is_a_trade_off_if_stable_finds_nothing():
    pairs = binary(rare=True, flags=0)
    swapped = replace(
        pairs, predictions=pairs.predictions[::-1], confidences=pairs.confidences[::-1]
    )
    assert Rollout(swapped).outcome == "TradeOff"


def test_inflated_probabilities_hold_the_rollout_also_while_the_interfaces_are_unreadable():
    rollout = Rollout(binary(odds=4), ACCURACY, CLASSIFY)
    rollout.comparison = ModelComparison(unknown="not scraped")
    assert (rollout.wait(60).outcome, rollout.evidence.verdict) == ("TradeOff", Verdict.SAFE)
    assert "Brier score" in rollout.status.message
    rollout.act(ActionVerb.PROMOTE)
    assert (rollout.outcome, rollout.status.accepted) == ("Healthy", ("probabilities/Harm",))


@pytest.mark.parametrize(("rare_rows", "outcome"), [(4, "Shadowing"), (50, "TradeOff")])
def test_a_lost_rare_class_keeps_the_candidate_in_the_shadow(rare_rows, outcome):
    labels = np.random.default_rng(1).choice(["ant", "bee", "cat"], 9_000)
    labels[:: len(labels) // rare_rows] = "elk"
    pairs = build_pairs([labels, np.where(labels == "elk", "ant", labels)], labels)
    rollout = Rollout(pairs, ACCURACY, MANY_CLASSES)
    assert (rollout.outcome, rollout.evidence.verdict) == (outcome, Verdict.SAFE)
    assert "class 'elk'" in rollout.status.message


@pytest.mark.parametrize(("minority", "outcome"), [("1", "Healthy"), ("0", "TradeOff")])
def test_of_two_classes_only_the_smaller_one_must_keep_its_recall(minority, outcome):
    labels = np.tile(["1", "1", "1", "0"], 200)
    pairs = build_pairs([np.full(800, "0"), np.full(800, "1")], labels)
    shares = {"0": 0.8, "1": 0.8} | {minority: 0.2}
    model = ModelInterface(
        inputs=(), classes=shares, objective={"goal": "classify", "positive": "1"}
    )
    objective = compare_models(lambda _: model, spec(), "a", "b").objective
    assert Rollout(pairs, ACCURACY, objective).outcome == outcome


def test_the_first_labels_of_a_rare_class_overturn_nothing():
    labels = np.random.default_rng(1).choice(["ant", "bee", "cat"], 3_000)
    labels[-5:] = "elk"
    pairs = build_pairs([labels, labels], labels)
    pairs.predictions[1, -3:] = "ant"
    rollout = Rollout(
        replace(pairs, times=2 * pairs.times), ACCURACY | {"minSamples": 9_000}, MANY_CLASSES
    )
    assert rollout.status.gates["class-recall"].evidence.verdict is Verdict.SAFE
    assert rollout.wait(DAY).outcome == "Shadowing"
    assert rollout.status.gates["class-recall"].evidence.paired.concern == "Suspected"


def test_a_moved_total_pauses_at_the_time_limit_of_a_shadow_without_labels():
    pairs = amounts(candidate=0.43)
    rollout = Rollout(delay(pairs, pairs.times >= 0), SQUARED, AMOUNT)
    assert (rollout.outcome, rollout.wait(8 * DAY).outcome) == ("Shadowing", "TradeOff")
    assert rollout.reasons.count("Paused") == 1


def test_the_pairs_of_a_dominant_user_prove_no_safety_later():
    pairs = binary()
    rollout = Rollout(delay(pairs, pairs.times >= 0, DAY), ACCURACY, CLASSIFY)
    seen = replace(rollout.passes[-1].seen, users=UserTraffic(has_dominant_user=True))
    status = apply_user_traffic(rollout.status, rollout.status, seen)
    rollout.memory.status = apply_user_traffic(status, status, replace(seen, users=UserTraffic()))
    assert (rollout.wait(2 * DAY).outcome, rollout.evidence.samples) == ("Shadowing", 8_000)


def test_tallies_that_exceed_the_checkpoint_are_counted_again_after_a_restart():
    rollout = Rollout(amounts(), SQUARED | {"minSamples": 9_000}, AMOUNT)
    many = dict.fromkeys(map(str, range(70)), rollout.status.gates["quality"])
    text = dump_checkpoint(replace(rollout.status, gates=rollout.status.gates | many))
    before, rollout.memory.status = rollout.evidence, load_checkpoint(rollout.status, text)
    assert (len(text) < MAX_CHECKPOINT, rollout.evidence.paired.tally.cohorts) == (True, {})
    assert rollout.wait(1).evidence.paired.tally.cohorts == before.paired.tally.cohorts


def test_the_evidence_stays_small_with_a_thousand_classes():
    labels = np.random.default_rng(1).integers(1000, size=5_000).astype(str)
    rollout = Rollout(build_pairs([labels, labels], labels), ACCURACY, MANY_CLASSES)
    assert rollout.outcome == "Healthy"
    assert len(str(rollout.status.gates["class-recall"].evidence.to_json())) < 50_000


@pytest.mark.parametrize(
    ("gate", "stable", "candidate", "outcome"),
    [
        (SQUARED, 1, 1, "Healthy"),
        (SQUARED, 1, 0, "RolledBack"),
        (SQUARED, 1, 0.8, "TradeOff"),
        (ABSOLUTE, 1, 0.45, "TradeOff"),
        (SQUARED, 0.6, 1, "Healthy"),
    ],
)
def test_a_total_may_move_only_towards_the_truth(gate, stable, candidate, outcome):
    assert Rollout(amounts(stable=stable, candidate=candidate), gate, AMOUNT).outcome == outcome


@pytest.mark.parametrize(("candidate", "outcome"), [(1, "Healthy"), (0.2, "RolledBack")])
def test_one_huge_label_does_not_change_the_verdict(candidate, outcome):
    pairs = amounts(candidate=candidate)
    pairs.labels[10] = 1e200
    assert Rollout(pairs, SQUARED, AMOUNT).outcome == outcome


def test_predictions_that_are_not_numbers_count_as_large_errors():
    pairs = amounts()
    pairs.predictions[1, ::20] = np.nan
    assert Rollout(pairs, SQUARED, AMOUNT).outcome == "RolledBack"


def test_recall_that_is_lost_in_one_segment_is_harm():
    pairs = binary(noise=0.1)
    region = np.where(np.arange(len(pairs.labels)) % 16, "north", "south")
    pairs.predictions[1, region == "south"] = "0"
    rollout = Rollout(replace(pairs, segments={"region": region}), DETECTION | {"by": ["region"]})
    assert rollout.outcome == "RolledBack"
    assert "in segment region=south" in rollout.findings


@pytest.mark.parametrize(
    ("metric", "objective", "cause"),
    [
        ("BrierScore", replace(CLASSIFY, has_probabilities=False), "needs the probabilities"),
        ("MeanSquaredError", CLASSIFY, "the models predict classes"),
        ("Detection", MANY_CLASSES, "needs a class of interest"),
    ],
)
def test_a_metric_that_does_not_fit_the_models_says_so(metric, objective, cause):
    pairs = binary()
    rollout = Rollout(build_pairs(pairs.predictions, pairs.labels), {"metric": metric}, objective)
    assert rollout.outcome == "Shadowing"
    assert cause in rollout.status.message


@pytest.mark.parametrize("cost", ["0", "-1"])
def test_costs_must_be_positive(cost):
    with pytest.raises(SpecError, match=r"costs\.falsePositive"):
        spec(**shadow_policy(COST | {"costs": {"falsePositive": cost, "falseNegative": "1"}}))


def lose_accuracy(every):
    labels = np.tile(["0", "1", "1"], 7_000)
    is_lost = np.arange(len(labels)) % abs(every) == 0
    both = [labels, np.where(is_lost, np.where(labels == "1", "0", "1"), labels)]
    return build_pairs(both if every > 0 else both[::-1], labels)


def test_small_losses_pause_once_they_add_up_to_the_margin():
    rollout = Rollout(lose_accuracy(125), ACCURACY, MANY_CLASSES)
    assert rollout.submit(lose_accuracy(125)).outcome == "Healthy"
    assert rollout.submit(lose_accuracy(125)).outcome == "TradeOff"
    assert "0.016 before and 0.008 now" in rollout.status.message
    rollout.act(ActionVerb.ACCEPT)
    assert (rollout.outcome, rollout.status.history[-1].losses) == ("Healthy", ())


def test_a_rollback_keeps_earlier_losses_and_a_gain_pays_them_off():
    rollout = Rollout(lose_accuracy(125), ACCURACY, MANY_CLASSES).submit(lose_accuracy(10))
    assert rollout.status.history[-1].losses == (("Accuracy", 0.008),)
    assert rollout.submit(lose_accuracy(-100)).status.history[-1].losses == ()


@pytest.mark.parametrize(
    ("is_declared", "accept", "differences", "goal"),
    [
        (False, [], [], "detect"),
        (True, [], ["objective/classify"], "detect"),
        (True, ["objective/classify"], ["objective/classify"], "classify"),
    ],
)
def test_a_candidate_is_judged_by_its_own_objective_only_if_that_is_accepted(
    is_declared, accept, differences, goal
):
    def read(goal):
        objective = {"goal": goal, "positive": "1", "is_declared": is_declared}
        return ModelInterface(inputs=(), classes={"0": 0.9, "1": 0.1}, objective=objective)

    found = compare_models(read, spec(compatibility={"accept": accept}), "detect", "classify")
    assert ([one.name for one in found.differences], found.objective.goal) == (differences, goal)


@pytest.mark.parametrize("row", [5, 5_000])
@pytest.mark.parametrize(("model", "outcome"), [(0, "Healthy"), (1, "TradeOff")])
def test_one_huge_prediction_pauses_only_if_the_candidate_made_it(row, model, outcome):
    pairs = amounts()
    pairs = build_pairs(np.tile(pairs.predictions, 25), np.tile(pairs.labels, 25))
    pairs.predictions[model, row] = 1e12
    rollout = Rollout(pairs, {"metric": "MeanSquaredError"}, AMOUNT)
    assert rollout.outcome == outcome
    if model:
        assert "(1 of the candidate and 0 of stable;" in rollout.status.message
        rollout.act(ActionVerb.ACCEPT)
        assert rollout.outcome == "Healthy"
