"""Which guardrails a spec gains, and how their windows are counted."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.defaults import apply_defaults, sum_guardrail_alpha
from sluice_core.api.gate import MAX_GATES
from sluice_core.api.v1alpha1 import Gate, Metric, Spec
from sluice_core.phase import Phase
from sluice_core.types import Arm, ModelComparison, Pairs, Window
from sluice_operator.rollout.builtin_gates import add_builtin_gates
from sluice_operator.rollout.gates import create_gate_states
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status_update import update_status
from support.rollout.specs import CANDIDATE, STABLE, sight, spec, status, window

CLASSIFICATION = "Classification"
FAMILY_ALPHA = 0.05
ALL = frozenset(Metric)
SPLIT_QUALITY = Gate(name="quality", metric="Accuracy", labels={"maturity": "1h"})
CANARY = apply_defaults(spec(strategy={"type": "Canary", "waitForQuality": False}, gates=[]))


def list_added(own, task=CLASSIFICATION, metrics=ALL):
    whole = add_builtin_gates(own, task, metrics)
    assert whole.strategy == own.strategy
    assert Spec.model_validate(whole.to_dict()) == whole  # required to replay its record
    return {gate.name: gate.metric for gate in whole.gates[len(own.gates) :]}


def test_the_quality_guardrail_follows_the_task_and_the_steps():
    assert list_added(CANARY)["canary-quality"] is Metric.ACCURACY
    shadow = apply_defaults(spec(strategy={"type": "Shadow", "waitForQuality": False}, gates=[]))
    assert list_added(shadow, "Regression") == {
        "rejections": Metric.REJECTION_RATE,
        "shadow-quality": Metric.MEAN_ABSOLUTE_ERROR,
    }


def test_a_paired_gate_does_not_replace_the_guardrail_of_the_canary():
    assert list(list_added(spec())) == ["rejections", "canary-quality"]


@pytest.mark.parametrize(
    ("own", "task", "metrics"),
    [
        (CANARY.model_copy(update={"gates": (*CANARY.gates, SPLIT_QUALITY)}), CLASSIFICATION, ALL),
        (
            apply_defaults(spec(strategy={"type": "Canary", "ungated": True}, gates=[])),
            "Regression",
            ALL,
        ),
        (CANARY, "", ALL),
        (CANARY, CLASSIFICATION, {Metric.REJECTION_RATE}),
    ],
    ids=["own quality gate", "ungated", "unknown task", "no ledger"],
)
def test_only_rejections_are_added(own, task, metrics):
    assert list(list_added(own, task, metrics)) == ["rejections"]


@pytest.mark.parametrize(("count", "alpha"), [(1, "0.05"), (7, "0.007"), (MAX_GATES, "0.001")])
def test_all_guardrails_stay_within_the_shared_alpha_and_the_limit_of_gates(count, alpha):
    names = ["rejections", *(f"g{number}" for number in range(1, count))]
    gates = [{"name": name, "metric": "ErrorRate", "alpha": alpha} for name in names]
    steps = [{"mirror": {"percent": 100}}, {"setWeight": 10}]
    own = spec(strategy={"type": "Canary", "steps": steps}, gates=gates)
    whole = add_builtin_gates(own, CLASSIFICATION, ALL)
    assert len(list_added(own)) == min(3, MAX_GATES - count)
    assert len({gate.name for gate in whole.gates}) == len(whole.gates)
    assert sum_guardrail_alpha(whole.gates) <= FAMILY_ALPHA + 1e-9


def test_late_labels_of_the_canary_are_still_compared_in_the_bake():
    baking = status(phase=Phase.BAKING, stable=CANDIDATE, previous=STABLE, candidate=None)
    queries = build_queries(add_builtin_gates(CANARY, CLASSIFICATION, ALL), baking)
    assert {one.gate: one.stable for one in queries} == {
        "slo": CANDIDATE.name,
        "canary-quality": STABLE.name,
    }


def test_rejections_wait_for_a_request_to_stable_instead_of_being_lost():
    whole = add_builtin_gates(CANARY, "", ALL)
    both = window("rejections", candidate=100)
    alone = replace(both, stable=Arm(total=0, bad=0))
    current, cursors = status(), []
    for cursor, one in zip("abc", (alone, alone, both), strict=True):
        current = update_status(whole, current, sight(replace(one, cursor=cursor))).status
        cursors.append(current.gates["rejections"].cursor)
    assert cursors == ["a", "a", "c"]


@pytest.mark.parametrize(("stable_right", "verdict"), [(0, "Inconclusive"), (300, "Safe")])
def test_unchecked_classes_that_match_only_the_candidate_prove_nothing(stable_right, verdict):
    pairs = Pairs(worse=0, same=900, better=100, both_wrong=900 - stable_right)
    seen = sight(Window(gate="better", cursor="next", pairs=pairs))
    seen = replace(seen, comparison=ModelComparison(unknown="not scraped"))
    state = update_status(spec(), status(), seen).status.gates["better"]
    assert (state.evidence.verdict, bool(state.error)) == (verdict, not stable_right)


def test_a_window_of_rejections_stops_growing_after_three_hours():
    whole = add_builtin_gates(CANARY, "", ALL)
    alone = replace(window("rejections", candidate=100), stable=Arm(total=0, bad=0))
    current, cursors = status(), []
    for cursor, hours in zip("abc", (0, 2, 3), strict=True):
        seen = sight(replace(alone, cursor=cursor))
        seen = replace(seen, now=seen.now + timedelta(hours=hours))
        current = update_status(whole, current, seen).status
        cursors.append(current.gates["rejections"].cursor)
    assert cursors == ["a", "a", "c"]
    assert current.gates["rejections"].evidence.verdict == "Inconclusive"


def test_only_an_attempt_from_before_an_upgrade_keeps_the_full_alpha():
    gates = [{"name": "errors", "metric": "ErrorRate", "alpha": "0.05"}]
    own = spec(strategy={"type": "Canary", "steps": [{"setWeight": 10}]}, gates=gates)
    whole = add_builtin_gates(own, "", ALL)
    old = status(candidate=build_revision("churn", own), gates=create_gate_states(own))
    assert add_builtin_gates(own, "", ALL, old) == own != whole
    for other in (
        replace(old, gates=create_gate_states(whole)),
        replace(old, gates={**create_gate_states(whole), **old.gates}),
        replace(old, candidate=STABLE),
        replace(old, candidate=None, phase=Phase.ROLLED_BACK),
    ):
        assert add_builtin_gates(own, "", ALL, other) == whole


def test_a_model_with_views_gets_the_skew_guardrail_within_the_same_alpha():
    steps = [{"mirror": {"percent": 100}}, {"setWeight": 10}]
    gates = [{"name": "errors", "metric": "ErrorRate", "alpha": "0.05"}]
    own = apply_defaults(spec(strategy={"type": "Canary", "steps": steps}, gates=gates))
    whole = add_builtin_gates(own, CLASSIFICATION, ALL, has_views=True)
    names = ["errors", "rejections", "shadow-quality", "canary-quality", "skew"]
    assert [gate.name for gate in whole.gates] == names
    assert sum_guardrail_alpha(whole.gates) == pytest.approx(FAMILY_ALPHA, abs=2e-6)
    assert whole.gates[:2] == add_builtin_gates(own, CLASSIFICATION, ALL).gates[:2]
    assert Spec.model_validate(whole.to_dict()) == whole


def test_an_own_skew_gate_replaces_the_guardrail():
    own = apply_defaults(
        spec(strategy={"type": "Canary"}, gates=[{"name": "own", "metric": "FeatureSkew"}])
    )
    whole = add_builtin_gates(own, CLASSIFICATION, ALL, has_views=True)
    assert whole == add_builtin_gates(own, CLASSIFICATION, ALL)
