"""Commands with `-n` name the cause of an ordinary mistake, and a next step that can help."""

import pytest
from sluice_kube.resources import MODEL_DEPLOYMENT, POD
from sluice_ledger.sqlite.store import SqliteLedger
from support.cli.forwarded_installation import (
    NAMESPACE,
    ForwardedInstallation,
    build_objects,
    serve_wsgi,
)
from support.cli.printed import assert_code, assert_error
from support.kube.forwarding_api import EXPIRED, forwarding_api
from support.models.mlflow_app import mlflow_in_process

ROBOT = "system:serviceaccount:ci:robot"
ROLLOUT_COMMANDS = ["rollout watch churn", "rollout abort churn", "rollout explain churn"]
PREDICT = "predict models:/churn/1 in.csv -o out.csv"


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with forwarding_api(tmp_path_factory.mktemp("api")) as running:
        yield running


@pytest.fixture
def cluster(api, tmp_path, monkeypatch):
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)
    api.reset()
    installed = ForwardedInstallation(api=api, folder=tmp_path)
    installed.install(build_objects())
    (tmp_path / "in.csv").write_text("a\n1\n")
    return installed


def fail(cluster, line, *user):
    done = cluster.run(line, *user)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def deploy(cluster, phase):
    kind = {"apiVersion": MODEL_DEPLOYMENT.api_version, "kind": MODEL_DEPLOYMENT.kind}
    spec = {"model": {"uri": "models:/churn/1"}, "strategy": {"type": "Immediate"}}
    body = {"metadata": {"name": "churn"}, "spec": spec, "status": {"phase": phase}}
    cluster.api.add([kind | body], NAMESPACE)


@pytest.mark.parametrize("line", ROLLOUT_COMMANDS)
def test_a_service_account_without_permissions_is_not_mistaken_for_the_operator(cluster, line):
    cluster.api.denied[ROBOT].add(f"{NAMESPACE}:*")
    cluster.api.write_kubeconfig(ROBOT).rename(cluster.folder / "robot")  # a colon separates paths
    printed = fail(cluster, f"{line} -n shop --kubeconfig robot")
    assert_code(printed, "Forbidden", ROBOT)
    assert "operator" not in printed


@pytest.mark.parametrize("line", ROLLOUT_COMMANDS)
def test_an_expired_login_is_not_reported_as_a_missing_permission(cluster, line):
    printed = fail(cluster, f"{line} -n shop", EXPIRED)
    assert_code(printed, "Unauthorized")
    assert "permission" not in printed


@pytest.mark.parametrize("line", ROLLOUT_COMMANDS)
def test_an_invalid_namespace_is_rejected_before_any_request(cluster, line):
    assert_code(fail(cluster, f"{line} -n shop/churn"), "InvalidName", "shop/churn")
    assert not cluster.api.requests


def test_a_namespace_without_deployments_may_be_the_wrong_one(cluster):
    assert_error(fail(cluster, "rollout watch churn -n shpo"), "DeploymentNotFound", "shpo", "-n")


def test_a_batch_in_the_wrong_namespace_reports_the_right_one(cluster):
    assert_error(fail(cluster, f"{PREDICT} -n shpo"), "NotInstalled", "`-n shop`", "--registry")


@pytest.mark.slow
def test_a_batch_with_an_unknown_model_refers_to_the_registry_of_the_cluster(cluster, tmp_path):
    (tmp_path / "mlflow").mkdir()
    with mlflow_in_process(tmp_path / "mlflow") as app, serve_wsgi(app) as url:
        cluster.connect("sluice-mlflow", url)
        printed = fail(cluster, f"{PREDICT} -n shop")
    assert_error(printed, "ModelVersionNotFound", "`sluice runs -n shop`")


@pytest.mark.parametrize(("phase", "verb"), [("Initializing", "watch"), ("Failed", "get")])
def test_waiting_is_suggested_only_for_a_deployment_that_can_still_start(cluster, phase, verb):
    deploy(cluster, phase)
    printed = fail(cluster, "ask churn in.csv -n shop")
    assert_error(printed, "NoStableRevision", f"`sluice rollout {verb} churn -n shop`")


@pytest.mark.parametrize(
    ("name", "denied", "is_warned"),
    [("chrun", "", True), ("churn", "", False), ("chrun", "modeldeployments", False)],
)
def test_the_review_queue_warns_about_an_unknown_deployment(
    cluster, tmp_path, name, denied, is_warned
):
    deploy(cluster, "Healthy")
    cluster.api.denied["ann"].add(denied)
    SqliteLedger(tmp_path / "own.db").close()
    done = cluster.run(f"review list {name} -n shop", "ann", SLUICE_LEDGER_URL="sqlite:///own.db")
    assert (done.returncode, "existing deployments: churn" in done.stderr) == (0, is_warned)


def test_training_does_not_start_while_the_registry_has_no_pod(cluster, tmp_path):
    (tmp_path / "in.csv").write_text("a,late\n" + "".join(f"{n % 7},{n % 2}\n" for n in range(200)))
    assert cluster.run("init churn --from in.csv --target late").returncode == 0
    cluster.api.objects.delete(POD, NAMESPACE, "sluice-mlflow")
    assert_error(fail(cluster, "train --job -n shop"), "NoReadyPod", "sluice-mlflow")
    assert not [one for one in cluster.api.requests if one.startswith("POST")]
