"""A timed step does not end while a gate has strong evidence of harm."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.defaults import sum_guardrail_alpha
from sluice_core.api.v1alpha1 import Metric
from sluice_core.phase import Phase
from sluice_core.types import Action, ActionVerb, Arm, Verdict, Window
from sluice_judge.gates import fill_gate
from sluice_judge.update import update
from sluice_operator.controller.forecast import add_waits
from sluice_operator.controller.status import gate_to_dict
from sluice_operator.rollout.builtin_gates import ALPHA, add_builtin_gates
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.gate_defaults import fill_gate_defaults
from sluice_operator.rollout.gates import create_gate_states
from sluice_operator.rollout.reconcile import DesiredState
from sluice_operator.rollout.status import PauseReason, Status
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.fast_forward import FastForward
from sluice_operator.simulation.world import World
from support.rollout.specs import CANDIDATE, CANDIDATE_URI, NOW, STABLE, sight, spec, status

ERRORS = {"name": "errors", "metric": "ErrorRate"}
QUALITY = {"name": "quality", "metric": "Accuracy", "labels": {"maturity": "1m"}}
ANALYSIS = {"analysis": {"gates": ["errors"], "maxDuration": "1h"}}
PAUSE = {"pause": {"duration": "30s"}}


def build_spec(step=ANALYSIS, **fields):
    steps = [{"setWeight": 10}, step, {"setWeight": 50}]
    plan = spec(gates=[ERRORS, QUALITY | fields], strategy={"type": "Canary", "steps": steps})
    return plan.model_copy(update={"gates": tuple(map(fill_gate, plan.gates))})


def set_evidence(current, gate="quality", **changes):
    state = current.gates[gate]
    state = replace(state, evidence=replace(state.evidence, **changes))
    return replace(current, gates={**current.gates, gate: state})


def build_status(plan, e_harm=60.0, **changes):
    current = status(step=1, gates=create_gate_states(plan), **changes)
    current = set_evidence(current, "errors", verdict=Verdict.SAFE)
    return set_evidence(current, e_harm=e_harm, e_harm_max=e_harm)


def settle(plan, current, *verbs):
    shown = decide(plan, current, sight()).status.holds if verbs else ()
    keys = tuple(one.key for one in shown)
    actions = tuple(Action(id="1", verb=one, revision=CANDIDATE.name, holds=keys) for one in verbs)
    for _ in range(3):
        if current.step == 1:
            current = decide(plan, current, replace(sight(), actions=actions)).status
    return current


def test_an_analysis_waits_and_the_status_names_the_gate():
    plan = build_spec()
    held = settle(plan, build_status(plan))
    assert (held.weight, held.pause) == (10, None)
    assert "quality (suspects harm;" in held.message
    gates = [gate_to_dict(gate, held.gates[gate.name]) for gate in plan.gates]
    errors, quality = add_waits(plan, held, gates, NOW)
    assert (quality["concern"], "wait" in quality, "wait" in errors) == ("Suspected", True, False)


@pytest.mark.parametrize("step", [ANALYSIS, PAUSE], ids=["analysis", "pause"])
@pytest.mark.parametrize(
    ("fields", "e_harm"),
    [({}, 9.0), ({"holdOnSuspicion": False}, 60.0), ({"role": "Observe"}, 60.0)],
    ids=["weak evidence", "turned off", "not enforced"],
)
def test_other_gates_hold_no_step(step, fields, e_harm):
    plan = build_spec(step, **fields)
    assert settle(plan, build_status(plan, e_harm)).weight == 50


def test_a_gate_on_errors_holds_if_it_is_asked_to():
    assert [gate.hold_on_suspicion for gate in build_spec().gates] == [None, True]
    plan = build_spec(metric="ErrorRate", labels=None, holdOnSuspicion=True)
    assert settle(plan, build_status(plan)).weight == 10


@pytest.mark.parametrize(
    "gates",
    [[], [ERRORS]],
    ids=["no gate on errors", "not awaited"],
)
def test_own_steps_wait_while_errors_suggest_harm(gates):
    steps = [{"setWeight": 10}, {"analysis": {"gates": ["quality"]}}, {"setWeight": 50}]
    own = spec(gates=[QUALITY, *gates], strategy={"type": "Canary", "steps": steps})
    plan = fill_gate_defaults(add_builtin_gates(own, "", set(Metric)), set(Metric))
    current = status(step=1, gates=create_gate_states(plan))
    current = set_evidence(current, verdict=Verdict.SAFE)
    assert settle(plan, current).weight == 50
    counts = Window(
        gate="errors", cursor="1", stable=Arm(total=625, bad=0), candidate=Arm(total=625, bad=70)
    )
    evidence = update(current.gates["errors"].test, current.gates["errors"].evidence, counts)
    current = set_evidence(current, "errors", e_harm=evidence.e_harm, e_harm_max=evidence.e_harm)

    assert settle(plan, current).weight == 10
    assert sum_guardrail_alpha(plan.gates[len(own.gates) :]) <= ALPHA


def test_a_recorded_spec_without_the_field_decides_as_before():
    plan = spec(gates=[ERRORS, QUALITY], strategy=build_spec().strategy.to_dict())
    assert settle(plan, build_status(plan)).weight == 50


@pytest.mark.parametrize("action", ["Pause", "Proceed"])
def test_a_timeout_never_proceeds(action):
    plan = build_spec({"analysis": ANALYSIS["analysis"] | {"onInconclusive": action}})
    late = build_status(plan, step_since=NOW - timedelta(hours=2))
    late = set_evidence(late, "errors", verdict=Verdict.INCONCLUSIVE)
    assert settle(plan, late).pause.reason is PauseReason.INCONCLUSIVE


def test_a_safe_verdict_does_not_outweigh_a_later_suspicion():
    analysis = {"gates": ["errors", "quality"], "maxDuration": "1h", "onInconclusive": "Rollback"}
    plan = build_spec({"analysis": analysis})
    held = settle(plan, set_evidence(build_status(plan), verdict=Verdict.SAFE))
    assert (held.weight, "suspects harm" in held.message) == (10, True)
    late = replace(held, step_since=NOW - timedelta(hours=2))
    assert settle(plan, late).pause.reason is PauseReason.INCONCLUSIVE
    undecided = set_evidence(late, verdict=Verdict.INCONCLUSIVE)
    assert decide(plan, undecided, sight()).status.phase is Phase.ROLLING_BACK


def test_an_approval_step_warns():
    plan = build_spec({"approval": {}})
    assert "first check quality (suspects harm;" in settle(plan, build_status(plan)).message


@pytest.mark.parametrize(("mirror", "accepted"), [(100, ("quality/Suspected",)), (0, ())])
def test_skipping_accepts_only_the_suspicion_of_a_shadow(mirror, accepted):
    plan = build_spec()
    after = settle(plan, build_status(plan, mirror=mirror), ActionVerb.SKIP_STEP)
    assert (after.weight, after.accepted) == (50, accepted)


def test_a_timed_pause_becomes_inconclusive_until_the_suspicion_is_resolved():
    plan = build_spec(PAUSE)
    held = settle(plan, build_status(plan))
    assert (held.weight, held.pause.reason) == (10, PauseReason.INCONCLUSIVE)
    assert settle(plan, set_evidence(held, e_harm=3.0)).pause == held.pause
    assert settle(plan, set_evidence(held, e_harm=1.5)).weight == 50
    assert settle(plan, held, ActionVerb.ACCEPT).weight == 50
    proven = set_evidence(held, e_harm=600.0, verdict=Verdict.HARM)
    assert decide(plan, proven, sight()).status.phase is Phase.ROLLING_BACK


def test_a_user_can_accept_the_suspicion():
    plan = build_spec()
    after = settle(plan, build_status(plan), ActionVerb.ACCEPT)
    assert (after.weight, after.accepted) == (50, ("quality/Suspected",))


def simulate(seed, wrong, *, skips_polls):
    """Return the reason and time of each event of a rollout under the built-in gate."""
    analysis = {"analysis": {"gates": ["slo"], "minDuration": "4m"}}
    strategy = {"type": "Canary", "steps": [{"setWeight": 50}, analysis]}
    slo = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.2"}
    models, traffic = {CANDIDATE_URI: Behaviour(wrong=wrong)}, Traffic(per_second=20)
    world = World(behaviours=models, traffic=traffic, seed=seed, task="Classification", block=64)
    current, events = Status(deployment="churn"), []
    for uri in (STABLE.uri, CANDIDATE_URI):
        plan = spec(model={"uri": uri}, gates=[slo], strategy=strategy, rollback={"bake": "0s"})
        runner = FastForward(world=world, desired=DesiredState(spec=plan), skips_polls=skips_polls)
        for result in runner.run(current, timedelta(minutes=30)):
            current = result.decision.status
            events += [(one.reason, one.at) for one in result.decision.events]
    return events


@pytest.mark.parametrize(
    ("seed", "wrong", "ending"), [(1, 0.14, "RollingBack"), (242, 0.112, "Promoting")]
)
def test_the_built_in_guardrail_holds_and_skipping_polls_changes_nothing(seed, wrong, ending):
    events = simulate(seed, wrong, skips_polls=False)
    assert dict(events)[ending] - dict(events)["StepStarted"] > timedelta(minutes=4, seconds=30)
    assert simulate(seed, wrong, skips_polls=True) == events
