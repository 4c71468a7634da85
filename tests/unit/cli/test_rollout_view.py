"""What `sluice rollout get` shows for an object."""

from datetime import timedelta

import pytest
from sluice_core.phase import Phase
from sluice_operator.simulation.behaviour import Behaviour
from support.local.simulated import NAME, SimulatedLaptop, revision_name, uri
from support.messages import assert_message
from support.rollout.screens import read_view, show_rollout

KEYS = (
    *("name", "at", "phase", "message", "attempt", "stable", "candidate", "previous", "models"),
    *("step", "weight", "mirror", "peakWeight", "observed", "ready", "failed", "gates"),
    *("conditions", "history", "rejected", "error"),
)
"""The JSON keys that version 0.1 printed."""
V1, V2 = revision_name("v1"), revision_name("v2")


@pytest.fixture
def laptop(tmp_path):
    return SimulatedLaptop.at(tmp_path).wants("v1").run(4)


def shown(laptop):
    return read_view(laptop.home.rollouts.find(NAME))


def test_a_canary_is_shown_with_all_existing_json_keys(laptop):
    laptop.wants("v2").until(Phase.PROGRESSING).run(2)
    seen = shown(laptop)
    assert tuple(seen) == (*KEYS, "outage", "modelNames", "holds", "forecast")
    assert (seen["phase"], seen["stable"], seen["candidate"]) == ("Progressing", V1, V2)
    assert seen["models"] == {V1: "models:/churn/v1", V2: "models:/churn/v2"}
    assert seen["observed"] == {"weights": {V1: 80, V2: 20}, "mirror": {}}
    assert seen["ready"] == sorted((V1, V2))
    assert seen["step"] == {"index": 1, "total": 3, "title": "analysis"}
    (gate,) = seen["gates"]
    assert (gate["name"], gate["metric"], gate["verdict"]) == (
        "errors",
        "ErrorRate",
        "Inconclusive",
    )
    assert gate["samples"] == laptop.status.gates["errors"].evidence.samples
    (first,) = seen["history"]
    assert (first["revision"], first["outcome"], first["peakWeight"]) == (V1, "Promoted", 100)


def test_a_serving_model_is_healthy(laptop):
    seen = shown(laptop)
    assert (seen["phase"], seen["error"], seen["step"]) == ("Healthy", "", None)


@pytest.mark.parametrize(
    ("has_stable", "lagging", "state"), [(True, None, "Starting"), (False, True, "Waiting")]
)
def test_a_scorer_waits_for_a_stable_revision_only_if_there_is_none(
    laptop, has_stable, lagging, state
):
    body, code = laptop.home.rollouts.find(NAME), "NoStableRevision"
    status = body["status"]
    condition = {"type": "StreamLagging", "status": "True", "reason": code, "message": "waiting"}
    status["conditions"].append(condition)
    status["stream"] = {"workers": [{"name": "scorer", "state": "Waiting", "code": code}]}
    status["stable"] = status["stable"] if has_stable else None
    stream = read_view(body)["stream"]
    assert (stream["lagging"], stream["workers"][0]["state"]) == (lagging, state)


def test_a_worker_that_cannot_connect_has_no_known_lag(laptop):
    worker = {"name": "scorer", "state": "Waiting", "code": "KafkaAuthentication"}
    body = laptop.home.rollouts.find(NAME)
    body["status"]["stream"] = {"workers": [worker | {"lagRecords": 0, "lagSeconds": 0.0}]}
    body["status"]["conditions"].append({"type": "StreamLagging", "status": "True"})
    text = " ".join(show_rollout(body, "--verbose").split())
    assert "scorer Waiting (KafkaAuthentication) ? ?" in text


def test_a_broken_model_is_degraded_and_its_failure_is_reported_first(laptop):
    laptop.world.behaviours[uri("v1")] = Behaviour(broken="no such folder")
    laptop.run(6)
    seen = shown(laptop)
    assert seen["phase"] == "Degraded"
    assert seen["failed"] == {V1: "no such folder"}
    assert seen["message"].startswith(V1)
    assert_message(seen["message"], "no such folder", mask=[V1])


def test_a_router_that_cannot_be_read_is_reported(laptop):
    laptop.world.router_down = True
    laptop.pass_time(timedelta(seconds=10))
    laptop.run(6)
    seen = shown(laptop)
    assert seen["observed"] is None
    assert_message(seen["error"])


def test_gates_show_a_verdict_only_once_there_is_a_candidate(laptop):
    assert "Inconclusive" not in show_rollout(laptop.home.rollouts.find(NAME), "--verbose")
    laptop.wants("v2").until(Phase.PROGRESSING)
    assert "Inconclusive" in show_rollout(laptop.home.rollouts.find(NAME), "--verbose")
