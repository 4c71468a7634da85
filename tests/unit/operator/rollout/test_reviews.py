"""Shadows that are decided from the review queue, or without any labels."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_judge.pairs.review_update import estimate_review_labels
from sluice_judge.verdict import estimate_effect
from sluice_operator.controller.forecast import add_waits
from sluice_operator.controller.status import gate_to_dict
from sluice_operator.rollout.quality import assess_quality
from support.rollout.pairs import (
    ACCURACY,
    AMOUNT,
    CLASSIFY,
    DETECT,
    DETECTION,
    HOUR,
    MANY_CLASSES,
    Rollout,
    amounts,
    binary,
    build_pairs,
    delay,
    shadow_policy,
)
from support.rollout.screens import describe_gate
from support.rollout.shadow import ShadowRollout
from support.rollout.specs import spec

DRAFTED = ACCURACY | {"minSamples": 2_000}
COST = {"metric": "Cost", "costs": {"falsePositive": "1", "falseNegative": "2"}, "margin": "0.2"}


def start(pairs, gate=DRAFTED, objective=CLASSIFY):
    return Rollout(delay(pairs, where=True), gate, objective)


def review(rollout, skips=None, rounds=8):
    """Label what the queue requests, and return the number of rows."""
    labels = 0
    for _ in range(rounds):
        if rollout.status.pause or not (more := rollout.review(2_000, skips)):
            break
        labels += more
        rollout.advance(60)
    return labels


def classes(worse, better, rows=10_000):
    """Rows of the classes a, b and c. The candidate's errors come last, and stable's first."""
    labels, numbers = np.resize(["a", "b", "c"], rows), np.arange(rows)
    is_wrong = np.stack((numbers < better * rows, numbers >= (1 - worse) * rows))
    return build_pairs(np.where(is_wrong, np.resize(["b", "c", "a"], rows), labels), labels)


def describe(rollout):
    """Return the line of each gate, as terminals and the console show it."""
    own, status = rollout.passes[-1].spec, rollout.status
    gates = [gate_to_dict(one, status.gates.get(one.name)) for one in own.gates]
    shown = add_waits(own, status, gates, rollout.passes[-1].seen.now)
    return {one["name"]: describe_gate(one, {"phase": status.phase}).text for one in shown}


def test_an_equal_candidate_passes_on_the_disagreements_of_the_minimum_number_of_pairs():
    rollout = start(classes(0.025, 0.025), objective=MANY_CLASSES)
    assert "label about 101 disagreements with `sluice review`" in rollout.status.message
    assert describe(rollout)["quality"].endswith("or review about 101 disagreements")
    assert estimate_review_labels(rollout.status.gates["quality"].test, 0.05) == 100
    assert (review(rollout), rollout.outcome) == (101, "Healthy")
    assert 2_000 <= rollout.evidence.samples < 2_050
    assert describe(rollout)["quality"].endswith("(101 reviewed disagreements)")


def test_a_sorted_batch_is_judged_on_all_of_its_rows():
    pairs = classes(0.05, 0.01, 100_000)
    rollout = start(replace(pairs, times=0 * pairs.times), objective=MANY_CLASSES)
    assert (review(rollout), rollout.outcome) == (121, "RolledBack")
    effect = estimate_effect(rollout.status.gates["quality"].test, rollout.evidence)
    assert effect.est == pytest.approx(-0.04, abs=0.01)
    assert effect.contains(-0.04)


def test_the_first_rows_of_a_batch_prove_nothing_without_labels():
    pairs = classes(0.05, 0)
    rollout = start(replace(pairs, times=pairs.times // 100 + HOUR - 20), objective=MANY_CLASSES)
    assert rollout.outcome == "Shadowing"
    assert rollout.evidence.pairs.unlabelled > 2_000


@pytest.mark.parametrize(
    ("pairs", "gate", "objective"),
    [
        (classes(0.06, 0.04), DRAFTED, MANY_CLASSES),
        (binary(rare=True, noise=2), DETECTION, DETECT),
        (binary(rare=True, noise=2), COST, DETECT),
        (binary(noise=1), {"metric": "BrierScore"}, CLASSIFY),
    ],
)
def test_skipping_the_candidates_errors_proves_no_safety(pairs, gate, objective):
    rollout, is_wrong = start(pairs, gate, objective), pairs.predictions != pairs.labels
    assert review(rollout, is_wrong[1] & ~is_wrong[0], rounds=2)
    assert rollout.evidence.e_safe_max < 20
    assert rollout.evidence.review.skipped


def test_skipping_stables_errors_proves_no_harm():
    rollout = start(pairs := classes(0.05, 0.04), objective=MANY_CLASSES)
    review(rollout, pairs.predictions[0] != pairs.labels, rounds=2)
    assert rollout.outcome == "Shadowing"
    assert "skipped rows" in rollout.findings


def test_skipping_large_errors_proves_no_safety():
    rollout = start(pairs := amounts(candidate=0.5), {"metric": "MeanSquaredError"}, AMOUNT)
    assert review(rollout, pairs.labels > 40, rounds=3) > 1_000
    assert rollout.evidence.e_safe_max < 20


def test_a_candidate_that_almost_never_disagrees_passes_without_labels_and_pays_the_worst_case():
    rollout = start(pairs := classes(0.006, 0), objective=MANY_CLASSES)
    assert rollout.outcome == "Healthy"
    assert "differ on only 0.60% of 10,000 predictions" in rollout.findings
    judged = assess_quality(rollout.passes[-1].spec, rollout.status)
    assert "without labels" in judged
    assert judged.endswith("outputs are similar: class-recall")
    assert rollout.submit(delay(pairs, where=True)).outcome == "Shadowing"


@pytest.mark.parametrize("names", [["0"], ["a", "b"]])
def test_a_candidate_that_drops_a_rare_class_does_not_pass(names):
    usual = np.resize(names, 10_000)
    labels = np.where(np.arange(10_000) % 131, usual, "1")
    rollout = start(build_pairs([labels, usual], labels), objective=MANY_CLASSES)
    assert "may have lost class '1'" in rollout.status.message
    review(rollout)
    assert rollout.outcome == "TradeOff"


def test_a_ruined_ranking_needs_a_random_sample_which_then_stops_it():
    pairs = binary()
    pairs.predictions[1], pairs.confidences[1] = pairs.predictions[0], 0.9
    rollout = start(pairs)
    assert (rollout.evidence.verdict, rollout.outcome) == ("Safe", "Shadowing")
    assert "random rows" in rollout.status.message
    assert "other gates still need labels" in describe(rollout)["quality"]
    review(rollout)
    assert rollout.outcome == "TradeOff"


@pytest.mark.parametrize(("on_harm", "is_excused"), [("Pause", True), (None, False)])
def test_only_a_class_recall_gate_that_pauses_is_excused(on_harm, is_excused):
    policy = shadow_policy(DRAFTED)
    policy["gates"].append({"name": "classes", "metric": "ClassRecall", "onHarm": on_harm})
    policy["strategy"]["steps"][1]["analysis"]["gates"].append("classes")
    rollout = ShadowRollout(spec(**policy), MANY_CLASSES)
    rollout.start(delay(classes(0.01, 0.01), where=True))
    rollout.advance(HOUR)
    assert (review(rollout) < 50, rollout.status.phase) == (is_excused, "Healthy")
    assert describe(rollout)["classes"].startswith("not judged") == is_excused


def test_harm_in_a_segment_is_found_from_disagreements():
    pairs = classes(0.03, 0.03)
    pairs = replace(pairs, segments={"town": np.where(pairs.times < 0.9 * HOUR, "Ulm", "Bonn")})
    review(rollout := start(pairs, DRAFTED | {"by": ["town"]}, MANY_CLASSES))
    assert rollout.outcome == "RolledBack"
    assert "town=Bonn (10.0% of the predictions)" in rollout.findings


@pytest.mark.parametrize(
    ("gate", "flags", "outcome"),
    [
        (DETECTION, 1, "Healthy"),
        (DETECTION, 0, "RolledBack"),
        (DETECTION, 0.6, "TradeOff"),
        (COST, 1, "Healthy"),
    ],
)
def test_a_detector_is_judged_on_flagged_rows(gate, flags, outcome):
    rollout = start(binary(rare=True, flags=flags), gate, DETECT)
    assert 0 < review(rollout) < 700
    assert rollout.outcome == outcome
    assert "reviewed flagged rows" in rollout.findings
    assert "reviewed flagged rows" in describe(rollout)["quality"]


def test_a_regression_is_judged_on_a_random_sample():
    rollout = start(amounts(), {"metric": "MeanSquaredError", "minSamples": 2_000}, AMOUNT)
    assert (review(rollout), rollout.outcome) == (2_000, "Healthy")
    assert "2,000 reviewed random rows" in rollout.findings


def test_reviews_resume_a_shadow_that_has_timed_out():
    rollout = start(classes(0.01, 0.01), objective=MANY_CLASSES).wait(200 * HOUR)
    assert rollout.outcome == "Inconclusive"
    rollout.review(100)
    assert rollout.wait(60).outcome == "Healthy"
