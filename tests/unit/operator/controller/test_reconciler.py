"""Reconciliation scenarios for one deployment, on an in-memory API server."""

import json
from datetime import timedelta

import pytest
from sluice_core.api.rolloutrun import RunStatus
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.types import Routes
from sluice_kube.resources import EVENT, MODEL_DEPLOYMENT, ROLLOUT_ACTION, ROLLOUT_RUN
from sluice_operator.rollout.revision import run_name
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.world import World
from support.kube.faults import FaultPlan, FaultyCluster
from support.kube.memory_api_server import MemoryApiServer
from support.messages import assert_message
from support.operator.world import CANARY, KEY, NAMESPACE, OperatorWorld

V1, V2, V3 = "s3://models/v1", "s3://models/v2", "s3://models/v3"


@pytest.fixture
def operator():
    world = World(
        behaviours={V2: Behaviour(), V3: Behaviour(error_rate=0.2)},
        traffic=Traffic(per_second=50),
    )
    return OperatorWorld(world=world)


@pytest.fixture
def serving(operator):
    operator.apply(V1)
    operator.run(20)
    return operator


def test_the_first_model_is_adopted(serving):
    assert serving.status["phase"] == "Healthy"
    assert serving.status["stable"]["uri"] == V1
    assert serving.body["metadata"]["finalizers"] == ["sluice.dev/routes"]


@pytest.mark.parametrize("seconds", [1, 700])
def test_the_record_of_a_corrected_first_model_names_the_model_that_served(operator, seconds):
    operator.world.behaviours[typo := "s3://modles/v1"] = Behaviour(startup=timedelta(days=1))
    operator.apply(typo)
    operator.run(seconds)
    operator.apply(V1)
    operator.run(20)
    runs = [operator.memory.get(ROLLOUT_RUN, NAMESPACE, run_name(KEY[1], n)) or {} for n in (1, 2)]
    found = [(run["spec"]["uri"], run["status"]["outcome"]) for run in runs if run]
    assert found == [(typo, "Superseded"), (V1, "Promoted")]


def test_a_good_canary_is_promoted(serving):
    serving.apply(V2)
    serving.run(150)
    assert serving.status["phase"] == "Baking"
    assert serving.status["stable"]["uri"] == V2
    serving.run(200)
    assert serving.status["phase"] == "Healthy"
    assert [past["outcome"] for past in serving.status["history"]] == ["Promoted", "Promoted"]


def test_a_bad_canary_is_rolled_back_and_the_reason_is_recorded(serving):
    serving.apply(V3)
    serving.run(120)
    assert serving.status["phase"] == "RolledBack"
    run = serving.run_of(2)
    assert run["outcome"] == "RolledBack"
    assert run["peakWeight"] == 10
    retreat = next(entry for entry in run["decisions"] if entry["reason"] == "RollingBack")
    gate = next(gate for gate in retreat["gates"] if gate["verdict"] == "Harm")
    assert gate["eHarm"] >= 100
    assert gate["candidate"]["bad"] > 0
    assert "source" in gate


def test_a_candidate_with_unusual_failures_is_reconciled_urgently(serving):
    serving.apply(V3)
    serving.run(7)
    assert serving.reconciler.urgent_keys() == ()
    serving.standing_out += [serving.status["stable"]["name"], "another-0000000a"]
    assert serving.reconciler.urgent_keys() == ()
    serving.standing_out.append(serving.status["candidate"]["name"])
    assert serving.reconciler.urgent_keys() == (KEY,)


def test_deployments_with_the_same_name_are_urgent_in_all_namespaces(serving):
    serving.apply(V3)
    serving.run(7)
    other = ("elsewhere", KEY[1])
    serving.reconciler._states[other] = serving.reconciler.state(KEY)
    serving.standing_out.append(serving.status["candidate"]["name"])
    assert serving.reconciler.urgent_keys() == (KEY, other)


@pytest.mark.parametrize(("seconds", "shown"), [(2, False), (6, True)])
def test_a_transient_condition_is_not_written(serving, seconds, shown):
    serving.apply(V2)
    serving.run(10)
    assert serving.status["traffic"]["observedWeight"] == 10
    before, routes = serving.memory.version, serving.world.routes
    stable = serving.status["stable"]["name"]
    serving.world.routes, serving.world.router_deaf = Routes(weights={stable: 100}), True
    serving.queue.add(KEY)
    serving.run(seconds)
    serving.world.routes, serving.world.router_deaf = routes, False
    serving.run(6)
    changes = serving.memory.changes(MODEL_DEPLOYMENT, before)
    told = {said(change.body["status"], "TrafficVerified") for change in changes}
    assert ("False" in told) is shown
    assert said(serving.status, "TrafficVerified") == "True"


def said(status, kind):
    return next(one for one in status["conditions"] if one["type"] == kind)["status"]


def test_an_edit_that_starts_no_rollout_updates_the_observed_generation(serving):
    serving.apply(V1, **(CANARY | {"rollback": {"bake": "9m"}}))
    serving.run(2)
    assert serving.status["observedGeneration"] == serving.body["metadata"]["generation"] == 3
    assert serving.status["phase"] == "Healthy"
    before = serving.memory.version
    serving.run(20)
    assert serving.memory.version == before


def test_the_observed_generation_is_updated_once_the_api_server_recovers():
    memory = MemoryApiServer()
    faulty = FaultyCluster(memory, FaultPlan())
    operator = OperatorWorld(world=World(), cluster=faulty, memory=memory)
    operator.apply(V1)
    operator.run(20)
    operator.apply(V1, **(CANARY | {"rollback": {"bake": "9m"}}))
    faulty.be_away(2)
    operator.run(1)
    assert operator.status["observedGeneration"] == 2
    operator.run(20)
    assert operator.status["observedGeneration"] == 3


def test_an_edit_during_an_api_server_outage_is_not_lost():
    memory = MemoryApiServer()
    faulty = FaultyCluster(memory, FaultPlan())
    operator = OperatorWorld(
        world=World(behaviours={V2: Behaviour()}), cluster=faulty, memory=memory
    )
    operator.apply(V1)
    operator.run(20)
    operator.apply(V2)
    faulty.be_away(3)
    operator.run(30)
    assert operator.status["candidate"]["uri"] == V2


def test_the_written_status_matches_the_api_types(serving):
    serving.apply(V3)
    serving.run(7)
    shown = ModelDeploymentStatus.model_validate(serving.status, strict=False)
    assert shown.traffic.desired_weight == shown.traffic.observed_weight == 10
    assert len(json.dumps(serving.status)) < 8192
    RunStatus.model_validate(serving.run_of(2))


@pytest.mark.slow
def test_a_restart_resumes_the_rollout(serving):
    serving.apply(V2)
    serving.run(35)
    before = serving.reconciler.state(KEY).status
    serving.start()
    serving.work()
    after = serving.reconciler.state(KEY).status
    assert (after.phase, after.step, after.weight, after.attempt) == (
        before.phase,
        before.step,
        before.weight,
        before.attempt,
    )
    assert after.gates["slo"].evidence.samples > 0
    serving.run(400)
    assert serving.status["stable"]["uri"] == V2


def test_an_idle_deployment_causes_no_writes(serving):
    serving.run(10)
    before = dict(serving.memory.requests)
    serving.run(200)
    spent = {
        verb: count - before.get(verb, 0)
        for verb, count in serving.memory.requests.items()
        if verb[0] not in {"list", "get"} and count != before.get(verb, 0)
    }
    assert spent == {}


def result_of(serving, action):
    """Return the status of a RolloutAction."""
    return serving.memory.get(ROLLOUT_ACTION, NAMESPACE, action)["status"]


def test_an_action_is_applied_once_and_reports_its_result(serving):
    serving.apply(V2)
    serving.run(5)
    candidate = serving.status["candidate"]["name"]
    serving.ask("Abort", candidate, "stop-it")
    serving.run(10)
    assert serving.status["phase"] == "RolledBack"
    result = result_of(serving, "stop-it")
    assert result["state"] == "Done"
    assert_message(result["message"], "jo", "why")
    asked = [entry["action"] for entry in serving.run_of(2)["decisions"] if "action" in entry]
    assert asked == [{"id": "stop-it", "verb": "Abort", "by": "jo", "reason": "why"}]


def test_an_inapplicable_action_is_reported_as_ignored(serving):
    serving.ask("Promote", "churn-00000000", "hopeful")
    serving.run(5)
    result = result_of(serving, "hopeful")
    assert result["state"] == "Ignored"
    assert_message(result["message"], "Healthy")


def test_two_actions_in_one_second_are_both_applied(serving):
    serving.apply(V2)
    serving.run(10)
    candidate = serving.status["candidate"]["name"]
    serving.ask("Pause", candidate, "z-first")
    serving.ask("Resume", candidate, "a-second")
    serving.run(5)
    states = [result_of(serving, name)["state"] for name in ("z-first", "a-second")]
    assert states == ["Done", "Done"]
    assert serving.status["phase"] != "Paused"


def test_an_abort_takes_precedence_over_earlier_actions(serving):
    serving.apply(V2)
    serving.run(10)
    candidate = serving.status["candidate"]["name"]
    serving.ask("Promote", candidate, "hopeful")
    serving.ask("Abort", candidate, "stop-it")
    serving.run(10)
    before, abort = result_of(serving, "hopeful"), result_of(serving, "stop-it")
    assert (before["state"], abort["state"]) == ("Ignored", "Done")
    assert_message(before["message"], "Abort", candidate)
    assert_message(abort["message"], "Abort", "jo", "why")
    assert serving.status["phase"] == "RolledBack"


def test_a_deleted_deployment_is_removed_once_its_routes_are_gone(serving):
    serving.memory.delete(MODEL_DEPLOYMENT, *KEY)
    serving.run(10)
    assert serving.memory.get(MODEL_DEPLOYMENT, *KEY) is None
    assert serving.world.routes.weights == {}


def test_a_copy_that_already_has_the_finalizer_can_be_deleted(operator):
    operator.apply(V1)
    exported = {"finalizers": ["sluice.dev/routes"]}
    operator.memory.edit(MODEL_DEPLOYMENT, *KEY, lambda body: body["metadata"].update(**exported))
    operator.run(20)
    operator.memory.delete(MODEL_DEPLOYMENT, *KEY)
    operator.run(10)
    assert operator.memory.get(MODEL_DEPLOYMENT, *KEY) is None


def test_events_report_each_stage_of_the_rollout(serving):
    serving.apply(V3)
    serving.run(120)
    reasons = {event["reason"] for event in serving.memory.list(EVENT)}
    assert {"Adopted", "RolloutStarted", "StepStarted", "RollingBack", "RolledBack"} <= reasons


def test_an_abort_works_in_a_cluster_restored_from_another(serving):
    """Resource versions start again, but the last action in the status has an old version."""
    serving.apply(V2)
    serving.run(20)
    judged = serving.status["candidate"]["name"]
    status = {**serving.status, "lastAction": f"{10**9:020d}.of-the-old-cluster"}
    serving.memory.paint(MODEL_DEPLOYMENT, *KEY, status)
    serving.start()
    serving.ask("Abort", judged, "stop-it")
    serving.run(20)
    assert serving.status["history"][-1]["outcome"] == "RolledBack"
