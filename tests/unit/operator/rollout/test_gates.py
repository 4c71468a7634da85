from dataclasses import replace

import pytest
from sluice_core.api.v1alpha1 import GateRole
from sluice_core.phase import Phase
from sluice_core.types import GateQuery, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.gates import (
    create_gate_states,
    find_awaited_gates,
    find_missing_sources,
    find_objectives,
    find_unproven,
    get_gate_state,
    get_verdict,
)
from sluice_operator.rollout.queries import build_queries, find_active_gates
from sluice_operator.rollout.status import GateState
from support.rollout.specs import CANDIDATE, NOW, STABLE, sight, spec, status

SPEC = spec()


def with_verdicts(**verdicts):
    gates = dict(create_gate_states(SPEC))
    for name, proven in verdicts.items():
        gates[name] = replace(gates[name], evidence=Evidence(verdict=proven, windows=3))
    return status(gates=gates)


def test_the_fields_of_a_gate_determine_its_hypotheses():
    test = build_hypotheses(SPEC.gate("better"))
    assert (test.metric, test.comparison) == ("Accuracy", "Paired")
    assert (test.margin, test.alpha_harm, test.alpha_safe, test.min_samples) == (
        0.01,
        0.01,
        0.05,
        100,
    )


def test_new_gates_have_empty_evidence():
    assert [state.evidence for state in create_gate_states(SPEC).values()] == [Evidence()] * 4


@pytest.mark.parametrize(
    "edit",
    [{"margin": "1.5"}, {"alpha": "0.005"}, {"alphaSafe": "0.01"}, {"minSamples": 7}],
    ids=lambda edit: next(iter(edit)),
)
def test_a_gate_whose_hypotheses_were_edited_starts_from_scratch(edit):
    (edited,) = spec(
        gates=[{"name": "errors", "metric": "ErrorRate", "margin": "2"} | edit],
        strategy={"type": "Canary", "steps": [{"setWeight": 9}]},
    ).gates
    state = get_gate_state(edited, with_verdicts(errors=Verdict.HARM))
    assert state == GateState(test=build_hypotheses(edited))


def shifted(**edit):
    """Return a spec with one gate on predictions, and that gate."""
    gates = [{"name": "errors", "metric": "ErrorRate"}]
    gates += [{"name": "shift", "metric": "PredictionShift"} | edit]
    changed = spec(gates=gates, strategy={"type": "Canary", "steps": [{"setWeight": 9}]})
    return changed, changed.gates[1]


def test_the_answer_field_changes_the_hypotheses_and_the_query():
    changed, by_number = shifted(answer="Number")
    _, by_class = shifted(answer="Class")
    _, plain = shifted()
    (_, asked) = build_queries(changed, status())
    assert build_hypotheses(by_number).metric == "PredictionShift by number"
    assert build_hypotheses(by_class) == build_hypotheses(plain)
    assert asked.answer == "Number"


def test_a_gate_whose_role_was_edited_keeps_its_evidence():
    """The role determines the effect of a verdict, not what is tested."""
    before = with_verdicts(errors=Verdict.SAFE)
    observed = SPEC.gate("errors").model_copy(update={"role": GateRole.OBSERVE})
    assert get_gate_state(observed, before) is before.gates["errors"]


def test_each_gate_queries_the_candidate_against_stable_from_its_own_cursor():
    gates = create_gate_states(SPEC)
    seen = {**gates, "slo": replace(gates["slo"], cursor="42")}
    asked = {question.gate: question for question in build_queries(SPEC, status(gates=seen))}
    assert set(asked) == {"errors", "slo", "hints", "better"}
    assert asked["slo"] == GateQuery(
        gate="slo",
        metric="ErrorRate",
        comparison="Absolute",
        stable=STABLE.name,
        candidate=CANDIDATE.name,
        cursor="42",
        rollout=f"{CANDIDATE.name}_{status().attempt}",
        is_split=True,
    )
    assert asked["errors"].cursor == ""


@pytest.mark.parametrize("phase", [Phase.HEALTHY, Phase.ROLLING_BACK, Phase.ROLLED_BACK])
def test_no_gate_is_queried_without_an_active_candidate(phase):
    assert build_queries(SPEC, status(phase=phase)) == ()


def test_the_first_model_has_nothing_to_be_compared_with():
    assert build_queries(SPEC, status(phase=Phase.INITIALIZING, stable=None)) == ()


def test_gates_are_queried_before_the_first_request_to_the_candidate():
    """Their cursors must precede that request."""
    assert len(build_queries(SPEC, status(phase=Phase.PREPARING, weight=0))) == 4


@pytest.mark.parametrize(
    ("state", "copies"),
    [
        ({"phase": Phase.PREPARING, "weight": 0}, True),
        ({"phase": Phase.SHADOWING, "weight": 0, "mirror": 100, "steady_since": NOW}, True),
        ({"step": 2, "weight": 10}, True),  # the router has yet to report the first weight
        ({"step": 2, "weight": 10, "steady_since": NOW}, False),
        ({"step": 3, "weight": 50}, False),  # it has served users before
        ({"phase": Phase.PROMOTING, "step": 4, "weight": 100}, False),
        ({"phase": Phase.BAKING, "stable": CANDIDATE, "candidate": None}, False),
    ],
)
def test_a_candidate_serves_users_from_its_first_weight(state, copies):
    steps = [{"mirror": {"percent": 100}}, {"mirror": {"percent": 0}}]
    steps += [{"setWeight": 10}, {"setWeight": 50}]
    plan = spec(strategy={"type": "Canary", "steps": steps})
    asked = build_queries(plan, status(**{"mirror": 0, "steady_since": None, **state}))
    assert {question.only_copies for question in asked} == {copies}


def test_in_the_bake_only_gates_that_need_no_other_revision_are_active():
    baking = status(phase=Phase.BAKING, stable=CANDIDATE, candidate=None, previous=STABLE)
    assert [one.name for one in find_active_gates(SPEC, baking)] == ["slo"]
    (question,) = build_queries(SPEC, baking)
    assert question.candidate == CANDIDATE.name


def test_the_first_enforced_gate_with_harm_is_named():
    for name in ("slo", "better"):
        after = decide(SPEC, with_verdicts(**{name: Verdict.HARM}), sight()).status
        assert (after.phase, after.retreat.cause.params["gate"]) == (Phase.ROLLING_BACK, name)


def test_harm_in_an_observe_gate_is_not_enforced():
    after = decide(SPEC, with_verdicts(hints=Verdict.HARM), sight()).status
    assert after.gates["hints"].evidence.verdict is Verdict.HARM
    assert (after.phase, after.weight, after.pause) == (Phase.PROGRESSING, 10, None)


def test_only_a_safe_verdict_counts_as_proven():
    half = with_verdicts(errors=Verdict.SAFE, slo=Verdict.HARM)
    assert find_unproven(half, ("errors", "slo", "better", "unasked")) == (
        "slo",
        "better",
        "unasked",
    )


def test_a_gate_without_state_is_inconclusive():
    assert get_verdict(status(gates={}), "errors") is Verdict.INCONCLUSIVE


def test_a_step_waits_for_the_gates_that_it_names():
    assert find_awaited_gates(SPEC, status(step=1)) == ("better",)
    assert find_awaited_gates(SPEC, status(step=3)) == ("errors", "slo")
    assert find_awaited_gates(SPEC, status(step=2)) == ()


def test_nothing_is_awaited_after_the_last_step_or_when_idle():
    assert find_awaited_gates(SPEC, status(step=9)) == ()
    assert find_awaited_gates(SPEC, status(phase=Phase.HEALTHY)) == ()


def test_objectives_are_the_gates_that_must_be_proven():
    assert find_objectives(SPEC) == ("better",)


def test_only_unavailable_sources_of_enforced_gates_count_as_missing():
    names = [one.name for one in SPEC.gates]
    away = [Window(gate=name, error="down", away=True) for name in names]
    enforced = [one.name for one in SPEC.gates if one.role is not GateRole.OBSERVE]
    assert find_missing_sources(SPEC, away) == dict.fromkeys(enforced, "down")
    assert not find_missing_sources(SPEC, [replace(window, away=False) for window in away])
    watched = SPEC.model_copy(
        update={
            "gates": tuple(one.model_copy(update={"role": GateRole.OBSERVE}) for one in SPEC.gates)
        }
    )
    assert not find_missing_sources(watched, away)
