"""A rollout waits once for the proof that allows for bursts, and the simulator does too."""

from datetime import timedelta

import pytest
from sluice_core.phase import Phase
from sluice_operator.rollout.reconcile import DesiredState
from sluice_operator.rollout.status import PauseReason, Status
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.fast_forward import FastForward
from sluice_operator.simulation.time_to_verdict import check_feasibility
from sluice_operator.simulation.trial import Users
from sluice_operator.simulation.world import World
from support.rollout.specs import CANDIDATE_URI, STABLE, spec

SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.02"}
REJECTIONS = {"name": "slo", "metric": "RejectionRate"}
CHECK = {"analysis": {"gates": ["slo"]}}
STEPS = ({"setWeight": 25}, CHECK, {"setWeight": 50}, CHECK)
TRAFFIC = Traffic(per_second=40)


def build_spec(gate, steps=STEPS, uri=CANDIDATE_URI):
    strategy = {"type": "Canary", "steps": list(steps), "maxWeightBeforeObjectives": 50}
    return spec(model={"uri": uri}, gates=[gate], strategy=strategy, rollback={"bake": "0s"})


def roll_out(gate, steps=STEPS, *, error_rate=0.0, skips_polls=False):
    """Return the candidate's requests when each step, pause and phase was first reached."""
    models = {CANDIDATE_URI: Behaviour(error_rate=error_rate)}
    world = World(behaviours=models, traffic=TRAFFIC, task="Classification", block=64)
    status, reached = Status(deployment="churn"), {}
    for uri in (STABLE.uri, CANDIDATE_URI):
        desired = DesiredState(spec=build_spec(gate, steps, uri))
        runner = FastForward(world=world, desired=desired, skips_polls=skips_polls)
        reached.clear()
        for result in runner.run(status, timedelta(minutes=20)):
            status = result.decision.status
            requests = status.gates["slo"].evidence.candidate.total if status.gates else 0
            for key in (status.step, status.phase, status.pause and status.pause.reason):
                reached.setdefault(key, requests)
    return reached


def test_only_the_last_step_that_awaits_the_gate_needs_the_proof():
    reached = roll_out(SLO)
    assert reached[2] < 400
    assert 1700 < reached[Phase.PROMOTING] < 1900


def test_a_rejection_gate_needs_the_proof_too():
    unconfirmed = roll_out(REJECTIONS | {"confirmBursts": False})
    assert unconfirmed[Phase.PROMOTING] < 800 < roll_out(REJECTIONS)[Phase.PROMOTING]


def test_an_objective_that_no_step_awaits_delays_the_promotion():
    steps = ({"setWeight": 50}, {"pause": {"duration": "30s"}})
    reached = roll_out(SLO | {"role": "Objective"}, steps)
    assert reached[PauseReason.UNPROVEN] < 1700 < reached[Phase.PROMOTING] < 1900


@pytest.mark.parametrize("setting", [{"confirmBursts": False}, {"maxBurst": 1}])
def test_the_proof_can_be_turned_off(setting):
    assert roll_out(SLO | setting)[Phase.PROMOTING] < 800


@pytest.mark.parametrize(("gate", "error_rate"), [(SLO, 0), (SLO, 0.004), (REJECTIONS, 0)])
def test_skipping_polls_stops_at_the_proof(gate, error_rate):
    skipped = roll_out(gate, error_rate=error_rate, skips_polls=True)
    assert skipped == roll_out(gate, error_rate=error_rate)


def test_the_estimated_times_add_up_to_the_requests_of_the_proof():
    users = Users(traffic=TRAFFIC, stable=Behaviour(error_rate=0))
    first, last = (one.wait.median.seconds for one in check_feasibility(build_spec(SLO), users))
    assert 10 * first + 20 * last == pytest.approx(1750, rel=0.05)
