from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.phase import Outcome, Phase
from sluice_core.types import Routes, ServingStatus, UserTraffic, Verdict
from sluice_judge.evidence import Evidence
from sluice_operator.rollout.conditions import build_conditions, build_scaling_events
from sluice_operator.rollout.gates import create_gate_states
from sluice_operator.rollout.quality import assess_quality
from sluice_operator.rollout.status import Attempt, Pause, PauseReason, PendingRollback
from sluice_operator.rollout.users import DOMINANT_USER
from support.messages import assert_message
from support.rollout.specs import CANDIDATE, GATES, NOW, STABLE, serving, spec, status
from support.rollout.texts import assert_coded

DRIFT_LIMIT = timedelta(seconds=90)


def conditions(of=None, seen=None):
    found = build_conditions(spec(), of or status(), seen or serving(), NOW)
    return {condition.type: condition for condition in found}


def true_ones(of=None, seen=None):
    return {name for name, condition in conditions(of, seen).items() if condition.status}


def test_all_conditions_are_always_present_in_a_fixed_order():
    order = [
        "Ready",
        "Reconciling",
        "Stalled",
        "CandidateReady",
        "TrafficVerified",
        "MetricsAvailable",
        "GatesPassing",
        "Paused",
        "RolledBack",
        "ScalingLimited",
    ]
    assert list(conditions()) == order
    assert list(conditions(status(phase=Phase.FAILED, stable=None), serving(routes=None))) == order


def test_a_running_rollout_is_ready_and_reconciling():
    assert true_ones() == {
        "Ready",
        "Reconciling",
        "CandidateReady",
        "TrafficVerified",
        "MetricsAvailable",
    }


def test_a_healthy_deployment_is_ready_and_nothing_else():
    at_rest = status(phase=Phase.HEALTHY, candidate=None, weight=0)
    assert true_ones(at_rest) == {"Ready", "TrafficVerified", "MetricsAvailable"}


def test_a_deployment_whose_stable_is_unavailable_is_not_ready():
    ready = conditions(seen=serving(ready=frozenset({CANDIDATE.name})))["Ready"]
    assert (ready.status, ready.reason) == (False, "NoStable")


@pytest.mark.parametrize("phase", [Phase.HEALTHY, Phase.ROLLED_BACK, Phase.FAILED])
def test_an_idle_deployment_is_not_reconciling(phase):
    assert not conditions(status(phase=phase))["Reconciling"].status


@pytest.mark.parametrize(
    ("said", "why"),
    [
        ({}, ""),
        ({"failed": {CANDIDATE.name: "ModelFailed: digest differs"}}, "digest differs"),
        ({"waiting": {CANDIDATE.name: "ScheduleFailed: no server"}}, "ScheduleFailed"),
        ({"error": "the Pods cannot be listed"}, "the Pods cannot be listed"),
    ],
)
def test_an_unavailable_candidate_is_not_ready_with_the_reason(said, why):
    found = conditions(seen=serving(ready=frozenset({STABLE.name}), **said))["CandidateReady"]
    assert (found.status, found.reason) == (False, "NotReady")
    assert_coded(found.message, "RevisionUnavailable", CANDIDATE.name, why)


def test_without_a_candidate_the_reason_is_no_candidate():
    found = conditions(status(phase=Phase.HEALTHY, candidate=None))["CandidateReady"]
    assert (found.status, found.reason) == (False, "NoCandidate")


def test_every_abnormal_condition_has_a_message():
    gates = dict(create_gate_states(spec()))
    gates["errors"] = replace(
        gates["errors"], evidence=Evidence(verdict=Verdict.HARM), blind_since=NOW, error="no answer"
    )
    broken = status(
        gates=gates,
        drift_since=NOW - DRIFT_LIMIT * 2,
        message="Waiting for the router",
        pause=Pause(reason=PauseReason.MANUAL, since=NOW, message="by jo: lunch"),
        retreat=PendingRollback(outcome=Outcome.ROLLED_BACK, cause="harm"),
    )
    seen = serving(ready=frozenset(), routes=None, error="Envoy is away")
    found = conditions(broken, replace(seen, limit="Server a has 1 Pod"))
    silent = [name for name, condition in found.items() if not condition.message]
    assert silent == []
    assert_message(found["MetricsAvailable"].message, "errors", "no answer")
    assert found["GatesPassing"].reason == "Harm"
    assert_message(found["GatesPassing"].message, "errors")
    assert found["Paused"].message == "by jo: lunch"


def test_a_brief_route_mismatch_is_unverified_and_a_long_one_stalls():
    for waited, stalled in ((timedelta(seconds=1), False), (DRIFT_LIMIT * 2, True)):
        found = conditions(status(drift_since=NOW - waited))
        assert not found["TrafficVerified"].status
        assert found["Stalled"].status is stalled


def test_a_router_error_is_reported_in_traffic_verified():
    away = serving(routes=None, error="Envoy at http://mesh:9003: refused")
    found = conditions(status(drift_since=NOW), away)["TrafficVerified"]
    assert (found.reason, found.message) == ("Drift", "Envoy at http://mesh:9003: refused")


def test_a_router_that_waits_for_replicas_stalls_only_after_the_progress_deadline():
    """Seldon Core 1 shifts no traffic until all replicas are available."""
    starting = replace(serving(), waiting={CANDIDATE.name: "1 of 3 replicas are available"})
    deadline = spec().progress_deadline
    for waited, stalled in ((DRIFT_LIMIT * 2, False), (deadline + timedelta(seconds=1), True)):
        found = conditions(status(drift_since=NOW - waited), starting)
        assert found["Stalled"].status is stalled


def test_a_route_mismatch_reports_the_desired_and_observed_routes():
    other = Routes(weights={STABLE.name: 100}, mirror={CANDIDATE.name: 5})
    found = conditions(status(drift_since=NOW), serving(routes=other))["TrafficVerified"]
    shares = (f"{STABLE.name} 90", f"{CANDIDATE.name} 10", f"{STABLE.name} 100", " 5")
    assert_message(found.message, *shares)


def test_a_first_model_that_failed_stalls():
    failed = status(phase=Phase.FAILED, stable=None, message="v1 cannot serve: no such bucket")
    stalled = conditions(failed)["Stalled"]
    assert (stalled.status, stalled.message) == (True, "v1 cannot serve: no such bucket")


def test_gates_without_counts_are_named():
    gates = dict(create_gate_states(spec()))
    for name in ("errors", "better"):
        gates[name] = replace(gates[name], blind_since=NOW)
    metrics = conditions(status(gates=gates))["MetricsAvailable"]
    assert metrics.status is False
    assert_message(metrics.message, "errors", "better")


def test_an_outage_that_blinds_several_gates_is_described_once():
    gates = {
        name: replace(one, blind_since=NOW, error="the ledger is down")
        for name, one in create_gate_states(spec()).items()
    }
    message = conditions(status(gates=gates))["MetricsAvailable"].message
    assert message == f"{', '.join(gates)}: the ledger is down"


def test_gates_pass_once_all_objectives_are_proven_and_none_shows_harm():
    gates = dict(create_gate_states(spec()))
    gates["better"] = replace(gates["better"], evidence=Evidence(verdict=Verdict.SAFE))
    assert conditions(status(gates=gates))["GatesPassing"].status
    gates["errors"] = replace(gates["errors"], evidence=Evidence(verdict=Verdict.HARM))
    assert not conditions(status(gates=gates))["GatesPassing"].status


def test_objectives_that_are_not_proven_yet_are_named():
    passing = conditions(status(gates=create_gate_states(spec())))["GatesPassing"]
    assert passing.reason == "NotProven"
    assert_message(passing.message, "better")


def test_a_pause_reports_its_reason():
    resting = status(pause=Pause(reason=PauseReason.INCONCLUSIVE, since=NOW))
    paused = conditions(resting)["Paused"]
    assert (paused.status, paused.reason) == (True, "Inconclusive")


def test_a_rollback_reports_its_cause():
    leaving = status(
        phase=Phase.ROLLING_BACK, retreat=PendingRollback(outcome=Outcome.ROLLED_BACK, cause="harm")
    )
    rolled_back = conditions(leaving)["RolledBack"]
    assert (rolled_back.status, rolled_back.message) == (True, "harm")


def test_a_replica_limit_is_a_condition_and_emits_one_event():
    limited = ServingStatus(limit="model.replicas is 3, but Server a has 2 Pods")
    found = conditions(seen=limited)["ScalingLimited"]
    assert (found.status, found.message) == (True, limited.limit)
    (event,) = build_scaling_events("", limited, NOW)
    assert (event.reason, event.message, event.warning) == (found.type, limited.limit, True)
    assert build_scaling_events(limited.limit, limited, NOW) == ()
    assert build_scaling_events(limited.limit, ServingStatus(), NOW) == ()


GUARDRAILS_ONLY = spec(
    gates=list(GATES[:2]), strategy={"type": "Canary", "steps": [{"setWeight": 10}]}
)


def find_gates_passing(plan, current):
    found = build_conditions(plan, current, serving(), NOW)
    return next(one for one in found if one.type == "GatesPassing")


def build_idle_status(phase, outcome, **verdicts):
    past = Attempt(
        number=2, revision=CANDIDATE, outcome=outcome, cause="", peak_weight=10, ended_at=NOW
    )
    gates = {
        name: replace(status().gates[name], evidence=Evidence(verdict=verdict))
        for name, verdict in verdicts.items()
    }
    return status(phase=phase, candidate=None, weight=0, gates=gates, history=(past,))


@pytest.mark.parametrize("plan", [spec(), GUARDRAILS_ONLY], ids=["objective", "guardrails"])
@pytest.mark.parametrize(
    "idle",
    [
        status(phase=Phase.FAILED, stable=None, gates={}),
        build_idle_status(Phase.HEALTHY, Outcome.PROMOTED),
        build_idle_status(Phase.HEALTHY, Outcome.REVERTED, better=Verdict.SAFE),
        build_idle_status(Phase.HEALTHY, Outcome.ROLLED_BACK, errors=Verdict.HARM),
        build_idle_status(Phase.ROLLED_BACK, Outcome.ROLLED_BACK),
    ],
    ids=["failed", "first model", "reverted", "reverted after harm", "restarted"],
)
def test_gates_passing_is_unknown_without_evidence_about_the_model_of_the_spec(plan, idle):
    passing = find_gates_passing(plan, idle)
    assert (passing.status, passing.reason) == (None, "NoCandidate")


def test_gates_passing_keeps_the_verdict_that_ended_the_attempt():
    safe = dict.fromkeys(("better", "slo"), Verdict.SAFE)
    promoted = build_idle_status(Phase.HEALTHY, Outcome.PROMOTED, **safe)
    rolled_back = build_idle_status(Phase.ROLLED_BACK, Outcome.ROLLED_BACK, errors=Verdict.HARM)
    assert find_gates_passing(spec(), promoted).reason == "Safe"
    assert find_gates_passing(spec(), rolled_back).reason == "Harm"


def test_gates_passing_names_guardrails_without_a_verdict():
    passing = find_gates_passing(GUARDRAILS_ONLY, status())
    assert passing.status is True
    assert passing.message.endswith("errors, slo")


def test_unjudged_quality_names_a_dominant_user_as_the_cause():
    users = UserTraffic(gateways=1, has_dominant_user=True)
    state = replace(status().gates["better"], evidence=Evidence(samples=8000), users=users)
    quality = assess_quality(spec(), status(gates={"better": state}))
    assert quality.code == "QualityInconclusive"
    assert DOMINANT_USER in quality
