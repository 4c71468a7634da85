"""Batches compare a candidate with the anchor, and cannot satisfy gates on requests."""

import json
from dataclasses import replace

import numpy as np
import pytest
from pydantic import TypeAdapter
from sluice.services.history.explain import explain_decision, format_decision, select_decisions
from sluice.services.history.outcome import describe_proven_safety
from sluice.services.history.source import ReplayedAttempt
from sluice.services.rollout_page.charts import find_unit
from sluice.services.rollouts.hypotheses import describe_harm, describe_verdicts
from sluice_core.api.metric import TALLY_METRICS
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.tally import Unpaired
from sluice_core.types import ActionVerb, Window
from sluice_judge.update import problem_of
from sluice_operator.controller.status import gate_to_dict
from sluice_operator.rollout.batches import describe_missing_requests
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.gates import format_unproven, with_baseline
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.status import GateState
from support.rollout.pairs import ACCURACY, HOUR, MANY_CLASSES, build_pairs, delay, shadow_policy
from support.rollout.screens import describe_gate
from support.rollout.shadow import ShadowRollout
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


def test_the_explanation_of_an_anchor_gate_names_the_anchor():
    rollout, _ = with_anchor()
    status, name = release(rollout, losing(0), losing(4)), "quality-vs-anchor"
    one = next(one for one in rollout.passes if one.decision.status.pause)
    replayed = ReplayedDecision(
        spec=one.spec, before=one.before, seen=one.seen, decision=one.decision, equal=True
    )
    record = ReplayedAttempt(name="model", attempt=status.attempt, replay=[replayed], sources={})
    (decision,) = select_decisions(record, "1")
    shown = explain_decision(record, decision)
    gates = {gate["name"]: json.dumps(gate) for gate in shown["gates"]}
    assert "stable" in gates["quality"]
    assert "anchor" not in gates["quality"]
    for text in (
        gates[name],
        format_decision(record, decision)[1].partition(f"  gate {name}:")[2].split("what if")[0],
        next(text for text in shown["otherwise"] if name in text),
        describe_proven_safety(one.spec.gate(name), status.gates[name]),
    ):
        assert "the anchor" in text
        assert "stable" not in text


def test_a_wait_for_an_anchor_gate_names_the_anchor():
    rollout, _ = with_anchor()
    status, name = release(rollout, losing(0), losing(2)), "quality-vs-anchor"
    state = status.gates[name]
    evidence = replace(state.evidence, unpaired=Unpaired.DIFFERENT_IDS)
    status = replace(status, gates={name: replace(state, evidence=evidence)})
    assert "the anchor and the shadow" in format_unproven(status, [name])


@pytest.mark.parametrize("metric", sorted(TALLY_METRICS))
def test_the_hypotheses_and_the_chart_of_an_anchor_gate_do_not_name_stable(metric):
    costs = {"costs": {"falsePositive": 1, "falseNegative": 5}} if metric == "Cost" else {}
    gate = Gate(name="a-vs-anchor", metric=metric, comparison="Paired", margin=0.02, **costs)
    for margin in (0.0, 0.02):
        copy = gate.model_copy(update={"margin": margin, "tolerance": margin})
        assert "stable" not in describe_verdicts(copy) + find_unit(copy).title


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
