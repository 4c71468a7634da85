"""Batches compare a candidate with the anchor, and cannot satisfy gates on requests."""

from dataclasses import replace

import numpy as np
from pydantic import TypeAdapter
from sluice.services.rollouts.gate_line import describe_gate
from sluice.services.rollouts.hypotheses import describe_harm
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import ActionVerb, Window
from sluice_operator.controller.status import gate_to_dict
from sluice_operator.judge.update import problem_of
from sluice_operator.rollout.batches import describe_missing_requests
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.gates import with_baseline
from sluice_operator.rollout.status import GateState
from sluice_operator.simulation.shadow import ShadowRollout
from support.rollout.pairs import ACCURACY, HOUR, MANY_CLASSES, build_pairs, delay, shadow_policy
from support.rollout.specs import spec

SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.02"}


def losing(points, rows=6_000):
    place = np.arange(rows) // 2 % 1_000
    truth = np.arange(rows) % 2 == 0
    wrong = np.stack((place < 50, place < 50 + 10 * points))
    return build_pairs(np.where(truth ^ wrong, "1", "0"), np.where(truth, "1", "0"))


def release(rollout, pairs, anchor=None):
    rollout.start(pairs, anchor)
    rollout.advance(HOUR)
    return rollout.status


def build_spec(*more):
    policy = shadow_policy(ACCURACY)
    policy["gates"] += more
    policy["strategy"]["steps"][1]["analysis"]["gates"] += [one["name"] for one in more]
    policy["strategy"]["steps"].insert(0, {"backtest": {}})
    return spec(**policy)


def with_anchor():
    rollout = ShadowRollout(build_spec(), MANY_CLASSES)
    first = rollout.status.stable
    assert release(rollout, losing(0.5)).anchor == first
    return rollout, first


def test_a_loss_to_the_anchor_pauses_until_an_acceptance_moves_the_anchor():
    rollout, _ = with_anchor()
    status = release(rollout, losing(0), losing(4))
    assert (status.pause.reason, status.peak_weight) == ("TradeOff", 0)
    assert "quality-vs-anchor" in status.message
    rollout.act(ActionVerb.ACCEPT)
    assert (rollout.status.phase, rollout.status.anchor) == ("Healthy", None)
    for one in rollout.passes:
        assert decide(Spec.model_validate(one.spec.to_dict()), one.before, one.seen) == one.decision


def test_a_message_about_the_anchor_keeps_names_that_contain_stable():
    rollout, _ = with_anchor()
    rollout.spec = build_spec({"name": "stable-recall", "metric": "ClassRecall", "margin": "0.02"})
    pairs = [losing(points) for points in (0, 20)]
    names = [
        [np.where(one == "1", "stable", "unstable") for one in (rows.predictions, rows.labels)]
        for rows in pairs
    ]
    status = release(rollout, *(build_pairs(*one) for one in names))
    gate = rollout.passes[-1].spec.gate("stable-recall-vs-anchor")
    for text in (status.message, gate_to_dict(gate, status.gates[gate.name])["message"]):
        assert "stable', which is nearest to harm: candidate 75.0% vs the anchor 95.0%" in text
    harm = describe_harm(gate.model_copy(update={"positive": "stable"}))
    assert "the anchor's recall" in harm
    assert "the class 'stable'" in harm


def test_a_gate_line_about_the_anchor_keeps_a_segment_that_contains_stable():
    segment = {"column": "stable_id", "value": "unstable", "verdict": "Harm"}
    gate = {"name": "quality-vs-anchor", "metric": "Accuracy", "verdict": "Harm"}
    line = describe_gate(gate | {"segments": [segment | {"candidate": 0.8, "stable": 0.9}]})
    assert line.text.endswith("for stable_id=unstable: 80.0% vs 90.0% for the anchor")


def test_the_name_of_the_baseline_is_not_stored():
    rollout, _ = with_anchor()
    state = release(rollout, losing(0), losing(4)).gates["quality-vs-anchor"]
    dump = TypeAdapter(GateState).dump_json
    assert dump(with_baseline("quality-vs-anchor", state)) == dump(state)


def test_only_a_gain_over_the_anchor_moves_it():
    rollout, first = with_anchor()
    status = release(rollout, losing(-1), losing(0.5))
    assert (status.phase, status.anchor) == ("Healthy", first)
    assert status.history[-1].losses == (("Accuracy", 0.005),)
    assert release(rollout, losing(0), losing(2)).phase == "Shadowing"
    assert release(rollout, losing(-2), losing(-1.5)).anchor is None


def test_an_online_shadow_has_no_gate_on_the_anchor():
    rollout, first = with_anchor()
    status = release(rollout, losing(0))
    assert (status.phase, status.anchor) == ("Healthy", first)
    assert "quality-vs-anchor" not in status.gates


def test_unlabelled_batches_do_not_hold_an_online_shadow():
    rollout, _ = with_anchor()
    rollout.spec = build_spec(SLO)
    status = release(rollout, losing(0), delay(losing(0), where=True))
    assert status.message.startswith("Waiting for a verdict from slo;")


def test_pairs_without_requests_are_reported_with_the_batch_policy():
    rollout = ShadowRollout(build_spec(SLO), MANY_CLASSES)
    rollout.start(losing(0))

    def describe(status):
        return describe_missing_requests(rollout.spec, status, rollout.passes[-1].seen.now)

    assert not describe(rollout.status)
    rollout.advance(30)
    status = rollout.status
    assert "rollout init model --batch" in describe(status)
    slo = status.gates["slo"]
    for is_idle in (True, False):
        error = problem_of(slo.test, Window(gate="slo", error="no series", idle=is_idle))
        gates = {**status.gates, "slo": replace(slo, error=error)}
        assert bool(describe(replace(status, gates=gates))) == is_idle
    slo = replace(slo, evidence=replace(slo.evidence, samples=1))
    assert not describe(replace(status, gates={**status.gates, "slo": slo}))


def test_the_review_queue_also_requests_disagreements_with_the_anchor():
    rollout, _ = with_anchor()
    release(rollout, delay(losing(0), where=True), delay(losing(4), where=True))
    rollout.advance(60)
    (query,) = (one for one in rollout.passes[-1].queries if one.review and one.review.needed)
    assert query.stable.endswith(".anchor")
    while not rollout.status.pause and rollout.review(100):
        rollout.advance(60)
    assert "quality-vs-anchor proved" in rollout.status.message
