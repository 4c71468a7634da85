"""Trials of one candidate under a policy, and the estimated time to a verdict."""

from dataclasses import replace
from datetime import timedelta
from statistics import median

import pytest
from sluice_core.api.v1alpha1 import Spec
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.time_to_verdict import (
    TrafficShare,
    check_feasibility,
    estimate_time_to_verdict,
)
from sluice_operator.simulation.trial import (
    Profile,
    Trial,
    TrialOutcome,
    Users,
    choose_poll_interval,
    run_trial,
)
from support.messages import assert_message

ERRORS = {"name": "errors", "metric": "ErrorRate", "comparison": "Relative", "margin": "1.5"}
SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.02"}


def spec_of(*steps, gates=(ERRORS, SLO), **more) -> Spec:
    plain = {
        "model": {"uri": "models:/churn/2"},
        "strategy": {"type": "Canary", "steps": list(steps)},
        "gates": list(gates),
        "rollback": {"bake": "5m"},
    }
    return Spec.model_validate(plain | more)


def check(*gates: str, **more):
    return {"analysis": {"gates": list(gates), "maxDuration": "30m"} | more}


CANARY = spec_of({"setWeight": 10}, check("slo"))


def trial(spec: Spec = CANARY, rate: float = 50.0, times: float = 1.0, **more) -> Trial:
    users = Users(traffic=Traffic(per_second=rate), **more)
    worse = replace(users.stable, error_rate=times * users.stable.error_rate)
    return Trial(spec=spec, users=users, candidate=worse)


@pytest.mark.slow
def test_the_seed_determines_the_result():
    assert run_trial(trial(times=4), 3) == run_trial(trial(times=4), 3)
    assert run_trial(trial(times=4), 3) != run_trial(trial(times=4), 4)


def test_a_healthy_candidate_is_promoted_and_harms_no_requests():
    ending = run_trial(trial(), 1)
    assert (ending.end, ending.cause, ending.hurt) == (TrialOutcome.PROMOTED, "", 0.0)
    assert ending.peak_weight == 100
    assert ending.exposed > 50 * 300 * 0.9  # it serves all traffic during the bake


def test_a_bad_candidate_is_rolled_back_and_the_gate_is_named():
    ending = run_trial(trial(times=20), 1)
    assert (ending.end, ending.cause) == (TrialOutcome.ROLLED_BACK, "errors")
    assert ending.seconds < 120
    assert ending.hurt == pytest.approx(ending.exposed * 19 * 0.005)


@pytest.mark.slow
def test_an_inconclusive_analysis_pauses_or_rolls_back_at_its_deadline():
    slow = {"rate": 0.5}
    paused = run_trial(trial(spec_of({"setWeight": 10}, check("slo")), **slow), 1)
    assert paused.end is TrialOutcome.PAUSED
    assert_message(paused.cause, "slo")
    home = spec_of({"setWeight": 10}, check("slo", onInconclusive="Rollback"))
    assert run_trial(trial(home, **slow), 1).end is TrialOutcome.ROLLED_BACK


def test_previews_approvals_and_pauses_are_resolved_automatically():
    preview = {"preview": {"testers": ["qa"]}}
    spec = spec_of(preview, {"setWeight": 10}, {"approval": {}}, {"pause": {}}, check("slo"))
    assert run_trial(trial(spec), 1).end is TrialOutcome.PROMOTED


def test_a_candidate_that_never_gets_ready_is_rolled_back():
    users = Users(traffic=Traffic(per_second=50))
    broken = Trial(spec=CANARY, users=users, candidate=Behaviour(broken="digest differs"))
    assert run_trial(broken, 1).end is TrialOutcome.ROLLED_BACK


@pytest.mark.slow
@pytest.mark.parametrize("profile", Profile)
def test_a_healthy_candidate_survives_every_profile(profile):
    endings = [run_trial(trial(profile=profile), seed).end for seed in range(8)]
    assert endings.count(TrialOutcome.ROLLED_BACK) == 0


def test_a_plan_that_takes_days_is_polled_less_often():
    days = spec_of({"setWeight": 10}, check("slo", maxDuration="72h"))
    assert choose_poll_interval(CANARY) == timedelta(seconds=5)
    assert timedelta(seconds=10) < choose_poll_interval(days) < timedelta(seconds=20)


@pytest.mark.slow
def test_the_time_to_a_verdict_is_inversely_proportional_to_traffic():
    gate, place = CANARY.gate("slo"), TrafficShare(weight=10)
    fast, slow = (
        estimate_time_to_verdict(
            gate, place, Users(traffic=Traffic(per_second=rate)), timedelta(hours=1), seed=1
        )
        for rate in (50.0, 5.0)
    )
    assert slow.median / fast.median == pytest.approx(10, rel=0.5)
    assert fast.within == 1.0


@pytest.mark.slow
def test_an_infeasible_analysis_is_reported_with_alternatives():
    users = Users(traffic=Traffic(per_second=1.0))
    spec = spec_of({"setWeight": 5}, check("errors", maxDuration="1h"))
    (found,) = check_feasibility(spec, users)
    assert not found.is_feasible
    assert found.wait.median is None or found.wait.median > timedelta(days=1)
    ways = dict(found.alternatives)
    assert ways[TrafficShare(mirror=100).words].median < timedelta(days=60)


def test_a_feasible_analysis_has_no_alternatives():
    (found,) = check_feasibility(CANARY, Users(traffic=Traffic(per_second=50)))
    assert (found.is_feasible, found.alternatives, found.step) == (True, (), 1)


def test_a_rehearsal_includes_the_built_in_quality_guardrail():
    users = Users(traffic=Traffic(per_second=50))
    ending = run_trial(Trial(spec=CANARY, users=users, candidate=Behaviour(wrong=0.4)), 1)
    assert (ending.end, ending.cause) == (TrialOutcome.ROLLED_BACK, "canary-quality")


@pytest.mark.slow
@pytest.mark.parametrize("rate", [10.0, 1000.0])
def test_the_estimated_time_to_a_verdict_matches_rollouts_that_allow_for_bursts(rate):
    spec = spec_of({"setWeight": 50}, check("errors", maxDuration="20h"), rollback={"bake": "0s"})
    case = trial(spec, rate)
    place, limit = TrafficShare(weight=50), timedelta(hours=20)
    estimate = estimate_time_to_verdict(spec.gate("errors"), place, case.users, limit, seed=1)
    seconds = median(run_trial(case, seed).seconds for seed in range(5))
    assert 0.4 < seconds / estimate.median.total_seconds() < 2.5
