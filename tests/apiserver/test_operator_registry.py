"""The operator's process between a real API server, a real MLflow and ModelMonitors."""

import threading
from collections.abc import Iterator
from wsgiref.simple_server import make_server

import pytest
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT, MODEL_MONITOR
from sluice_operator.controller.monitor_states import MonitorState, MonitorStates, MonitorWatch
from support.eventually import eventually
from support.kube.shared_plane import borrow_control_plane
from support.models.mlflow_app import Mlflow, mlflow_in_process
from support.operator.stage import BAD, BETTER, GOOD, NAMESPACE, Stage, stage_on

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def mlflow(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mlflow]:
    with mlflow_in_process(tmp_path_factory.mktemp("mlflow")) as mlflow:
        mlflow.register(GOOD, BETTER, BAD)
        yield mlflow


@pytest.fixture(scope="module")
def stage(mlflow: Mlflow, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    server = make_server("127.0.0.1", 0, mlflow)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        with (
            borrow_control_plane() as plane,
            stage_on(plane, tmp_path_factory.mktemp("stage")) as stage,
        ):
            url = f"http://127.0.0.1:{server.server_port}"
            stage.start_operator(MLFLOW_URL=url, MLFLOW_POLL_SECONDS="0.5")
            yield stage
    finally:
        server.shutdown()
        server.server_close()


def reasons(status):
    return {one["type"]: one["reason"] for one in status.get("conditions", ())}


def test_each_move_of_the_alias_is_judged_and_written_back(stage, mlflow):
    stage.apply("churn", "models:/churn@challenger")
    stage.until("churn", lambda status: reasons(status).get("Stalled") == "AliasUnresolved")
    for version in (1, 2, 3):
        mlflow.move(version)
        eventually(
            lambda n=version: "sluice.rollout.outcome" in mlflow.read_tags(n), within=180, every=0.5
        )
    status = stage.until("churn", lambda status: status["registry"]["reportedAttempt"] == 3)
    assert (status["stable"]["uri"], mlflow.champion) == ("models:/churn/2", 2)
    assert mlflow.read_tags(3)["sluice.verdict.stage.churn-3"].startswith("RolledBack: Gate")
    assert stage.get(MODEL_DEPLOYMENT, "churn")["metadata"]["generation"] == 1


def test_a_deployment_shows_the_state_of_its_monitor(stage):
    stage.serving("fraud")
    body = {"metadata": {"name": "fraud", "namespace": NAMESPACE}, "spec": {"deployment": "fraud"}}
    made = stage.cluster.create(MODEL_MONITOR, body)
    alarm = {"state": "Alarm", "message": "age has drifted"}
    stage.cluster.replace_status(MODEL_MONITOR, {**made, "status": alarm})
    status = stage.until("fraud", lambda status: reasons(status).get("MonitorOk") == "Alarm")
    assert status["conditions"][-1]["message"].startswith("age has drifted")
    (row,) = stage.cluster.list_table(MODEL_MONITOR).rows
    assert (row.key, row.cells["State"]) == ((NAMESPACE, "fraud"), "Alarm")
    stage.cluster.delete(MODEL_MONITOR, NAMESPACE, "fraud")
    stage.until("fraud", lambda status: "MonitorOk" not in reasons(status))


def test_without_the_right_to_watch_monitors_no_old_state_is_shown(stage, caplog):
    states, stop, key = MonitorStates(), threading.Event(), (NAMESPACE, "fraud")
    states.put(key, MonitorState("Ok", ""))
    MonitorWatch(KubernetesClient(login(stage.plane.kubeconfig_for("ann"))), states).start((), stop)
    eventually(lambda: states.build_conditions(key) == (), within=30)
    stop.set()
    assert "list modelmonitors.sluice.dev" in caplog.text


def test_the_operator_works_without_the_kind_modelmonitor(stage):
    assert stage.plane.kubectl("delete", "crd", "modelmonitors.sluice.dev").returncode == 0
    eventually(lambda: "MonitorOk" in stage.log_of(0), within=60)
    stage.serving("loans")
