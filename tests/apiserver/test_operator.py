"""The operator process against a real API server, a real Prometheus and a ledger.

The rollouts run concurrently, one for each evidence source. Decisions are tested with a simulated
clock in tests/unit/operator/controller/test_seldon_rollouts.py and tests/unit/samples.
"""

import json
import os
import re
import signal
import threading
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import httpx
import pytest
import yaml
from sluice import Client, NotFoundError, RolloutError, SluiceWarning
from sluice_cli.history import ALL_EQUAL
from sluice_core.api.status import ModelDeploymentStatus
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import (
    FIELD_MANAGER,
    LEASE,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    ROLLOUT_ACTION,
    SELDON_EXPERIMENT,
    name_of,
)
from sluice_operator.controller.manager import STOPPED
from sluice_operator.controller.monitor_states import MonitorState, MonitorStates, MonitorWatch
from support.cli.command_line import sluice
from support.cli.printed import find_line
from support.eventually import eventually
from support.kube.control_plane_namespace import MERGE
from support.kube.shared_plane import borrow_control_plane
from support.kube.sluice_kinds import resource
from support.operator.samples import build_spec, read_documents
from support.operator.stage import (
    BAD,
    BETTER,
    BROKEN,
    CANARY,
    GOOD,
    NAMESPACE,
    WRONG,
    Stage,
    stage_on,
)
from support.operator.statuses import condition, has_tried_twice, in_phase, on_trial
from support.serving.process import free_ports

GRACEFUL_SECONDS = 2.0
EDITS = 7
EDIT_SECONDS = 1.0
"""The time allowed between an edit and the first status that observes it."""
HELD = {
    "strategy": {
        "type": "Canary",
        "ungated": True,
        "steps": [{"setWeight": 10}, {"pause": {"duration": "1h"}}, {"setWeight": 100}],
    },
    "gates": [],
}
DEFAULT_GATES = [{k: v for k, v in gate.items() if k != "maxBurst"} for gate in CANARY["gates"]]
CANDIDATES = {
    "good": build_spec("templates", BETTER),
    "bad": CANARY | {"model": {"uri": BAD}, "gates": DEFAULT_GATES},
    "core-1": build_spec("seldon-v1", BAD),
    "shadow": build_spec("shadow", WRONG),
    "steered": HELD | {"model": {"uri": BETTER}},
}
FAILED = {"name": "failed", "spec": CANARY | {"model": {"uri": BROKEN}}}


@pytest.fixture(scope="module")
def stage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    """A stage on which every deployment has a first model and has been given its candidate."""
    with (
        borrow_control_plane() as plane,
        stage_on(plane, tmp_path_factory.mktemp("stage")) as stage,
    ):
        plane.kubectl("create", "secret", "generic", "models-bucket", "-n", NAMESPACE)
        stage.start_operator()
        templates = yaml.safe_dump_all(read_documents("templates", "GateTemplate"))
        plane.kubectl("apply", "-n", NAMESPACE, "-f", "-", stdin=templates)
        first = (
            {"name": name, "spec": spec | {"model": spec["model"] | {"uri": GOOD}}}
            for name, spec in CANDIDATES.items()
        )
        stage.apply_all("first", *first, FAILED, how="--server-side")
        for name in CANDIDATES:
            stage.until(name, in_phase("Healthy"))
        stage.apply_all("second", *map(build_wanted, CANDIDATES), how="--server-side")
        yield stage


def build_wanted(name: str) -> dict[str, Any]:
    return {"name": name, "spec": CANDIDATES[name]}


def await_run(stage: Stage, name: str) -> dict[str, Any]:
    """Return the record of the second attempt once it has an outcome."""
    eventually(lambda: stage.run_of(name, 2).get("outcome"), within=120, every=0.2)
    return stage.run_of(name, 2)


def run_rollout(stage: Stage, *words: str):
    where = ("--kubeconfig", stage.plane.kubeconfig, "-n", NAMESPACE)
    return sluice(stage.folder, "rollout", *words, *where)


def test_a_manual_edit_of_an_experiment_is_reverted(stage):
    status = stage.until("steered", on_trial)
    before = stage.get(SELDON_EXPERIMENT, "steered")["spec"]
    stable = status["stable"]["name"]
    candidates = [{"name": "steered", "weight": 0}, {"name": stable, "weight": 100}]
    patch = json.dumps({"spec": {"candidates": candidates}})
    words = ("patch", "experiment", "steered", "-n", NAMESPACE, "--type=merge", "-p", patch)
    edited = json.loads(stage.plane.kubectl(*words, "-o", "json").stdout)
    assert edited["spec"] != before
    eventually(lambda: stage.get(SELDON_EXPERIMENT, "steered")["spec"] == before, every=0.2)
    eventually(lambda: stage.weights("steered").get(status["candidate"]["name"]) == 10)


def test_users_control_a_rollout_from_the_command_line(stage):
    """The action names the authenticated user, as the admission policy requires."""
    stage.until("steered", in_phase("Progressing"))
    assert run_rollout(stage, "get", "steered", "--exit-code").returncode == 3

    paused = run_rollout(stage, "pause", "steered", "-m", "lunch")

    assert paused.returncode == 0, paused.stderr
    find_line(paused.stdout, "Pause", "steered")
    assert "lunch" in stage.until("steered", in_phase("Paused"))["message"]
    assert_spec_is_untouched(stage, build_wanted("steered"))
    run_rollout(stage, "abort", "steered", "-m", "changed my mind")
    assert run_rollout(stage, "watch", "steered", "--exit-code", "--timeout", "2m").returncode == 2
    actions = stage.cluster.list(ROLLOUT_ACTION, NAMESPACE)
    for name in map(name_of, actions):
        result = eventually(lambda n=name: stage.get(ROLLOUT_ACTION, n).get("status"), every=0.2)
        assert result["state"] == "Done"
    assert {one["spec"]["by"] for one in actions} == {stage.cluster.whoami()}
    decisions = await_run(stage, "steered")["decisions"]
    assert [one["action"]["verb"] for one in decisions if "action" in one] == ["Pause", "Abort"]


def test_users_deploy_and_control_a_rollout_from_python(stage):
    """This runs while the gates of the other rollouts collect their evidence."""
    client = Client(kubeconfig=stage.plane.kubeconfig, namespace=NAMESPACE)
    steps = [{"setWeight": 10}, {"approval": {}}]
    policy = {"strategy": HELD["strategy"] | {"steps": steps}, "gates": [], "access": None}
    with pytest.warns(SluiceWarning, match="not installed"):  # the stage has only an operator
        first = client.deploy(GOOD, name="python", policy=policy)
    assert first.wait(timeout=120).stable == GOOD
    assert first.explain().outcome == "Promoted"

    second = client.deploy(BETTER, name="python")
    eventually(lambda: "approval" in second.status().message, within=120, every=0.2)
    second.promote("looks good")
    status = second.wait(timeout=120)
    assert stage.weights("python") == {status.details["stable"]: 100}
    assert [one.model for one in second.history()] == [GOOD, BETTER]
    assert "approved" in client.rollout("python").explain().summary

    second.undo("users complain")
    with pytest.raises(RolloutError, match="users complain"):
        second.wait(timeout=120)
    assert second.explain().outcome == "Undone"
    client.delete("python")
    assert {one.name for one in client.deployments()} == {*CANDIDATES, "failed"}
    with pytest.raises(NotFoundError, match="existing deployments"):
        client.rollout("python")


def test_a_wait_in_python_reports_why_a_model_does_not_serve(stage):
    client = Client(kubeconfig=stage.plane.kubeconfig, namespace=NAMESPACE)
    for name, cause in {"failed": "digest differs", "bad": "rolled back: Gate errors"}.items():
        with pytest.raises(RolloutError, match=cause):
            client.rollout(name).wait(timeout=120)


@pytest.mark.smoke
def test_a_good_candidate_is_promoted(stage):
    status = stage.until("good", in_phase("Healthy", BETTER))
    assert stage.weights("good") == {status["stable"]["name"]: 100}
    assert await_run(stage, "good")["outcome"] == "Promoted"
    assert run_rollout(stage, "get", "good", "--exit-code").returncode == 0


@pytest.mark.smoke
def test_a_bad_candidate_is_rolled_back_with_the_reason(stage):
    status = stage.until("bad", in_phase("RolledBack", GOOD))
    assert status["history"][-1]["outcome"] == "RolledBack"
    assert status["history"][-1]["code"] == "GateHarm"
    run = await_run(stage, "bad")
    describe = ("describe", "modeldeployment", "bad", "-n", NAMESPACE)
    eventually(lambda: "RollingBack" in stage.plane.kubectl(*describe).stdout, every=0.5)
    retreat = next(entry for entry in run["decisions"] if entry["reason"] == "RollingBack")
    gate = next(gate for gate in retreat["gates"] if gate["verdict"] == "Harm")
    assert gate["source"].startswith("sum by (model_internal, code) (seldon_model_infer_total{")
    assert gate["eHarm"] >= 1 / 0.05
    assert gate["lower"] > 1
    assert 0 < gate["candidate"]["bad"] < gate["candidate"]["total"]
    assert (gate["stable"]["bad"], "omitted" in run) == (0, False)
    assert gate["source"] in run_rollout(stage, "explain", "bad", "--verbose").stdout


def test_a_core_1_candidate_is_evaluated_on_executor_metrics(stage):
    status = stage.until("core-1", in_phase("RolledBack", GOOD))
    past = status["history"][-1]
    assert (past["code"], past["peakWeight"]) == ("GateHarm", 10)
    assert stage.weights("core-1") == {status["stable"]["name"]: 100}
    decisions = await_run(stage, "core-1")["decisions"]
    queries = [gate["source"] for entry in decisions for gate in entry.get("gates", ())]
    assert queries
    assert all("seldon_api_executor_server_requests_seconds_count" in query for query in queries)


def test_a_shadow_is_evaluated_on_the_labels_in_the_ledger(stage):
    past = stage.until("shadow", in_phase("RolledBack", GOOD))["history"][-1]
    assert (past["code"], past["peakWeight"]) == ("GateHarm", 0)
    assert "no-worse" in past["cause"]


@pytest.mark.parametrize("name", ["good", "bad", "core-1", "shadow"])
def test_every_decision_of_the_operator_can_be_replayed(stage, name):
    await_run(stage, name)
    done = run_rollout(stage, "replay", name)
    assert (done.returncode, ALL_EQUAL in done.stdout) == (0, True), done


@pytest.mark.parametrize("name", ["good", "bad"])
def test_the_spec_is_never_written(stage, name):
    stage.until(name, has_tried_twice)
    assert stage.get(MODEL_DEPLOYMENT, name)["metadata"]["generation"] == 2
    assert_spec_is_untouched(stage, build_wanted(name))


def test_the_spec_is_not_written_after_a_failure_or_during_a_deletion(stage):
    stage.until("failed", in_phase("Failed"))
    assert_spec_is_untouched(stage, FAILED)
    stage.painter.away = True  # so that Seldon's finalizers hold up the deletion
    try:
        stage.cluster.delete(MODEL_DEPLOYMENT, NAMESPACE, "failed")
        stage.until("failed", in_phase("Terminating"))
        assert_spec_is_untouched(stage, FAILED)
    finally:
        stage.painter.away = False
    eventually(lambda: not stage.get(MODEL_DEPLOYMENT, "failed"), within=60, every=0.2)


def assert_spec_is_untouched(stage: Stage, wanted: dict[str, Any]) -> None:
    """Assert that the object equals its file, and that only kubectl owns fields of its spec."""
    name = wanted["name"]
    diff = stage.plane.kubectl("diff", "--server-side", "-f", str(stage.written(name, wanted)))
    assert (diff.returncode, diff.stdout) == (0, ""), diff.stderr
    with stage.plane.client() as client:
        body = client.get(resource(NAMESPACE, name=name)).raise_for_status().json()
    owners = body["metadata"]["managedFields"]
    assert {one["manager"] for one in owners if "f:spec" in one["fieldsV1"]} == {"kubectl"}
    assert FIELD_MANAGER in {one["manager"] for one in owners}


def test_the_stored_status_matches_the_api_types(stage):
    status = stage.until("good", has_tried_twice)
    assert ModelDeploymentStatus.model_validate(status).phase == "Healthy"
    columns = stage.plane.kubectl("get", "modeldeployment", "good", "-n", NAMESPACE).stdout
    assert "Healthy" in columns


def test_an_edit_is_observed_within_a_second(stage):
    stage.until("good", has_tried_twice)
    with stage.plane.client() as client:
        took = (read_after(client, f"{number + 3}s") for number in range(EDITS))
        assert any(one <= EDIT_SECONDS for one in took)  # the others may have waited for CPU


def read_after(client: httpx.Client, bake: str) -> float:
    """Return the seconds from an edit to the first status written for it."""
    path, edit = resource(NAMESPACE, name="good"), {"spec": {"rollback": {"bake": bake}}}
    began = time.monotonic()
    edited = client.patch(path, json=edit, headers=MERGE).raise_for_status().json()

    def is_read() -> bool:
        body = client.get(path).raise_for_status().json()
        return body["status"]["observedGeneration"] >= edited["metadata"]["generation"]

    eventually(is_read, within=30, every=0.01)
    return time.monotonic() - began


def test_a_deployment_shows_the_state_of_its_monitor(stage):
    body = {"metadata": {"name": "good", "namespace": NAMESPACE}, "spec": {"deployment": "good"}}
    made = stage.cluster.create(MODEL_MONITOR, body)
    alarm = {"state": "Alarm", "message": "age has drifted"}
    stage.cluster.replace_status(MODEL_MONITOR, {**made, "status": alarm})
    status = stage.until("good", lambda s: condition(s, "MonitorOk").get("reason") == "Alarm")
    assert status["conditions"][-1]["message"].startswith("age has drifted")
    (row,) = stage.cluster.list_table(MODEL_MONITOR).rows
    assert (row.key, row.cells["State"]) == ((NAMESPACE, "good"), "Alarm")
    event = {"id": "msg_1", "type": "incident_opened", "time": datetime.now(UTC).isoformat()}
    made = stage.cluster.get(MODEL_MONITOR, NAMESPACE, "good")
    stage.cluster.replace_status(MODEL_MONITOR, {**made, "status": alarm | {"events": [event]}})
    stage.until("good", lambda status: status.get("lastMonitorEvent") == "msg_1")
    stage.cluster.delete(MODEL_MONITOR, NAMESPACE, "good")
    stage.until("good", lambda status: not condition(status, "MonitorOk"))


def test_without_permission_to_watch_monitors_no_stale_state_is_shown(stage, caplog):
    states, stop, key = MonitorStates(), threading.Event(), (NAMESPACE, "fraud")
    states.put(key, MonitorState("Ok", ""))
    MonitorWatch(KubernetesClient(login(stage.plane.kubeconfig_for("ann"))), states).start((), stop)
    eventually(lambda: states.build_conditions(key) == (), within=30)
    stop.set()
    assert "list modelmonitors.sluice.dev" in caplog.text


def test_the_operator_works_without_the_kind_modelmonitor(stage):
    assert stage.plane.kubectl("delete", "crd", "modelmonitors.sluice.dev").returncode == 0
    eventually(lambda: "MonitorOk" in stage.log_of(0), within=60, every=0.1)
    stage.serving("loans")


def test_a_terminated_replica_exits_in_two_seconds_and_releases_the_lease(stage):
    # two of the three may have waited for CPU
    assert any(end_a_replica(stage) <= GRACEFUL_SECONDS for _ in range(3))


def end_a_replica(stage) -> float:
    """Return the seconds from SIGTERM to the exit of a leading replica."""
    health, metrics = free_ports(2)
    ports = {"HEALTH_PORT": str(health), "METRICS_PORT": str(metrics)}
    own = {"LEASE_NAME": "of-its-own", "NAMESPACES": "sluice", "LOG_FORMAT": "json"}
    replica = stage.start_operator(**ports, **own)
    scraped = f"http://127.0.0.1:{metrics}/metrics"
    eventually(lambda: "sluice_leading 1.0" in httpx.get(scraped, trust_env=False).text)
    assert httpx.get(f"http://127.0.0.1:{health}/healthz", trust_env=False).json() == {"ok": True}
    began = time.monotonic()
    os.kill(replica.pid, signal.SIGTERM)
    eventually(replica.ended, within=10, every=0.01)
    seconds = time.monotonic() - began
    lease = stage.cluster.get(LEASE, "sluice", "of-its-own")
    assert not lease["spec"].get("holderIdentity")
    lines = [json.loads(line) for line in stage.log_of(len(stage.operators) - 1).splitlines()]
    assert re.fullmatch(STOPPED % ".+", lines[-1]["message"])
    return seconds
