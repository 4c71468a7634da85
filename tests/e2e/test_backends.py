"""Both backends on the node: the client contract, moves between them, and ordinary trouble."""

import time
from base64 import b64decode
from contextlib import closing
from functools import partial
from uuid import uuid4

import pytest
from sluice_client import PredictionLogger
from support.charts.helm import HelmError
from support.eventually import eventually
from support.gateway.client_contract import ClientContract, ClientSite
from support.nodes.load import Load
from support.nodes.site import Site
from support.proxy import on_node
from support.proxy.differential import ProxyContract
from support.stack.backends import HALF, install_cluster
from support.stack.image_pod import kubectl
from support.stack.installation import BACKEND, NAMESPACE
from support.stack.own_servers import URL, OwnServer, start_servers

pytestmark = pytest.mark.timeout(1500)
BACKENDS = [BACKEND] if BACKEND else ["SeldonV2", "Kubernetes"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with install_cluster(tmp_path_factory.mktemp("backends")) as installed:
        yield installed


@pytest.fixture(scope="module")
def stable(cluster):
    return cluster.shelf.lay("stable")


def list_objects(name, kinds="deployments,services,configmaps,poddisruptionbudgets"):
    return kubectl(
        "get", kinds, "-n", NAMESPACE, f"-lsluice.dev/deployment={name}", "-oname"
    ).split()


class TestTrouble:
    """A candidate on the Kubernetes backend cannot start, while stable serves clients."""

    @pytest.fixture(scope="class")
    @classmethod
    def deployed(cls, cluster):
        with cluster.deployment("2nd-shop", "Kubernetes") as one:
            yield one

    @pytest.fixture
    def served(self, deployed, stable):
        deployed.apply(stable)
        deployed.until_phase("Healthy")
        users = deployed.create_users(5)
        with users.running():
            yield deployed
        assert {one.status for one in users.take_answers()} == {200}

    def test_a_package_that_cannot_be_downloaded(self, served):
        served.apply("s3://mlflow/$(AWS_SECRET_ACCESS_KEY)")
        message = served.until_phase("RolledBack")["message"]
        assert "cannot download s3://mlflow/$(AWS_SECRET_ACCESS_KEY)" in message
        assert "check model.uri" in message

    def test_a_package_with_another_digest(self, served, stable):
        served.apply(stable, digest=f"sha256:{0:064}")
        assert f"sha256:{0:064}" in served.until_phase("RolledBack")["message"]

    def test_a_pod_that_cannot_be_scheduled(self, cluster, served):
        served.apply(cluster.shelf.lay("huge"), memory="900Gi")
        status = served.until(lambda s: "Insufficient memory" in s["CandidateReady"]["message"])
        assert "kubectl describe pods" in status["ScalingLimited"]["message"]

    def test_an_exhausted_quota(self, cluster, served):
        kubectl("create", "quota", "full", "--hard=pods=1", "-n", NAMESPACE)
        try:
            served.apply(cluster.shelf.lay("waiting"))
            status = served.until(lambda s: s["ScalingLimited"]["reason"] == "QuotaExceeded")
        finally:
            kubectl("delete", "quota", "full", "-n", NAMESPACE)
        assert "exceeded quota: full" in status["CandidateReady"]["message"]
        served.until_weight(50)

    @pytest.mark.extended
    def test_a_gateway_pod_with_old_routes(self, cluster, served):
        served.apply(cluster.shelf.lay("outstaying"))
        candidate = served.until_weight(50)["candidate"]["name"]
        in_gateway = ("exec", "deployment/sluice-gateway", "-n", NAMESPACE, "--")
        kubectl(*in_gateway, "mv", "next", "away")
        try:
            served.act("abort")
            status = served.until(
                lambda s: "Pod sluice-gateway-" in s["TrafficVerified"]["message"]
            )
            assert status["phase"] == "RollingBack"
            assert f"deployment.apps/model-{candidate}" in list_objects(served.name)
        finally:
            kubectl(*in_gateway, "mv", "away", "next")
        served.until_phase("RolledBack")


@pytest.fixture(scope="class")
def own(cluster, request):
    """A FastAPI application that knows nothing of Sluice, with the default backend type."""
    with start_servers() as image, cluster.deployment(request.cls.NAME, "SeldonV2") as served:
        own = OwnServer(served=served, image=image)
        own.apply_url("first")
        assert served.until_phase("Healthy")["backend"] == "Kubernetes"
        yield own


class TestOwnServers:
    NAME = "own"

    def test_an_unlisted_host_gets_no_object(self, own):
        own.apply_url("unlisted", url="http://regions:8081")
        status = own.until_outcome("RolledBack")
        assert "seldon.relay.allowedHosts" in status["message"]
        assert status["history"][-1]["revision"]["name"] not in str(list_objects(self.NAME))

    def test_a_worse_image_is_rolled_back_on_labels(self, own):
        own.apply_image("worse", env=[{"name": "MODEL", "value": "guessing"}])
        assert "accuracy" in own.judge("RolledBack")["message"]


class TestMoreServers:
    NAME = "more"

    def test_a_worse_url_is_rolled_back_on_labels(self, own):
        own.apply_url("guessing")
        assert "accuracy" in own.judge("RolledBack")["message"]

    def test_a_secret_must_list_the_host(self, own):
        own.write_secret(SLUICE_RELAY_TOKEN="open")
        own.apply_url("locked", secretName="regions")
        assert "SLUICE_RELAY_HOSTS" in own.until_outcome("RolledBack")["message"]

    def test_an_equal_url_with_a_secret_is_promoted(self, own):
        own.write_secret(SLUICE_RELAY_TOKEN="open", SLUICE_RELAY_HOSTS=URL)
        request = {"example": '{"region": "b"}', "credentials": "Secret"}
        own.apply_url("marked", url=f"{URL}/locked", secretName="regions", request=request)
        own.judge("Promoted")

    def test_a_stable_server_that_is_down_without_traffic(self, own):
        own.served.until_phase("Healthy")
        kubectl("label", "pod", "regions", "app-", "-n", NAMESPACE)
        try:
            own.served.until(lambda s: s["phase"] == "Degraded" and URL in s["message"])
        finally:
            kubectl("label", "pod", "regions", "app=regions", "-n", NAMESPACE)
        own.served.until_phase("Healthy")

    def test_an_image_that_never_listens(self, own):
        own.apply_image("deaf", port=81)
        own.served.until(lambda status: "127.0.0.1:81" in status["CandidateReady"]["message"])
        own.apply_image("deaf", {"progressDeadline": "30s"}, port=81)
        assert "127.0.0.1:81" in own.until_outcome("RolledBack")["message"]

    def test_an_image_that_cannot_be_pulled(self, own):
        own.apply_image("absent", image=f"acme/absent@sha256:{0:064}")
        own.served.until(lambda status: "ImagePull" in status["CandidateReady"]["message"])

    def test_an_image_that_needs_root(self, own):
        own.apply_image("root", command=["touch"], args=["/$(HOME)"])
        assert "'/$(HOME)': Read-only file system" in own.until_outcome("RolledBack")["message"]

    def test_an_equal_image_is_promoted_and_restarts_without_errors(self, own):
        own.apply_image("equal", port=9000, args=["uvicorn", "app:app", "--port=9000"])
        selector = f"-lsluice.dev/revision={own.judge('Promoted')['stable']['name']}"
        old = kubectl("get", "pods", "-n", NAMESPACE, selector, "-oname")
        kubectl("rollout", "restart", "deployment", "-n", NAMESPACE, selector)
        while old in kubectl("get", "pods", "-n", NAMESPACE, selector, "-oname"):
            own.ask_and_label()


@pytest.mark.extended
class TestCallers(ProxyContract):
    @pytest.fixture(scope="class", params=on_node.COMMANDS)
    @classmethod
    def clients(cls, request, cluster, tmp_path_factory):
        with on_node.deploy_service(
            cluster, request.param, tmp_path_factory.mktemp("draft")
        ) as three:
            yield three


def test_logs_lead_to_a_verdict(cluster):
    def log_and_ask(version, predict):
        labels = {uuid4().hex: row % 2 for row in range(500)}
        log = partial(logger.log, served.name, request_id=[*labels])
        log(version="1", prediction=[*labels.values()])
        log(version=version, prediction=[predict(one) for one in labels.values()], mirrored=True)
        logger.flush()
        records = [{"request_id": k, "label": one, "at": time.time()} for k, one in labels.items()]
        cluster.ledger.post("/v1/labels", json={"records": records}).raise_for_status()
        answer = verdicts.get(f"{path}{version}", headers={"authorization": f"Bearer {token}"})
        assert answer.raise_for_status().json()["verdict"] != "Pending", answer.text
        return answer.json()["verdict"]

    token, path = uuid4().hex, f"/v1/verdicts/{NAMESPACE}/logged?baseline=1&candidate="
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "sluice-verdict-tokens"}}
    cluster.stack.apply(secret | {"stringData": {"argo": token}})
    log_token = b64decode(cluster.stack.secret("sluice-ledger")["log-token"]).decode()
    url = f"{cluster.ledger.base_url}?namespace={NAMESPACE}"
    model = {"baseline": {"version": "1"}, "response": {"classes": ["0", "1"]}}
    with (
        cluster.deployment("logged", "External") as served,
        Site(stack=cluster.stack).connect("sluice-operator-verdicts") as verdicts,
        closing(PredictionLogger(url, token=log_token)) as logger,
    ):
        for version, predict, expected in (("2", lambda _: 1, "Harm"), ("3", int, "Safe")):
            served.apply_model(model | {"version": version}, {"strategy": {"type": "Shadow"}})
            assert (
                eventually(partial(log_and_ask, version, predict), within=180, every=2) == expected
            )
        assert verdicts.get(f"{path}3").status_code == 401


class TestClients(ClientContract):
    @pytest.fixture(scope="class", params=BACKENDS)
    @classmethod
    def site(cls, request, cluster):
        def deploy(package, policy):
            cluster.shelf.copy(package, path := f"{served.name}/{package.name}")
            served.apply(f"s3://mlflow/{path}", policy)

        with cluster.deployment(request.param.lower(), request.param) as served:
            yield ClientSite(
                name=served.name,
                gateway=cluster.gateway,
                ledger=cluster.ledger,
                deploy=deploy,
                read_status=served.read_status,
                promote=lambda: served.act("promote"),
            )


@pytest.mark.extended
@pytest.mark.parametrize("backend", BACKENDS)
def test_only_testers_reach_a_preview(cluster, stable, backend):
    steps = [{"preview": {"testers": ["qa"]}}, *HALF["strategy"]["steps"]]

    def ask(user):
        path, headers = f"/v2/models/{served.name}/infer", {"x-sluice-user": user}
        return cluster.gateway.post(path, json={"region": "a"}, headers=headers).json()["revision"]

    with cluster.deployment(f"preview-{backend.lower()}", backend) as served:
        served.apply(stable)
        served.until_phase("Healthy")
        served.apply(
            cluster.shelf.lay(served.name), HALF | {"strategy": HALF["strategy"] | {"steps": steps}}
        )
        status = served.until(lambda s: s.get("preview", {}).get("stage") == "Open")
        assert ask("qa") == status["candidate"]["name"]
        assert {ask(f"user-{number}") for number in range(20)} == {status["stable"]["name"]}


def test_a_move_there_and_back_waits_for_the_rollout_and_loses_nothing(
    cluster, stable, record_property
):
    def move(backend, uri, reason):
        served.backend = {"type": backend}
        served.apply(uri)
        return served.until(lambda status: status["BackendReady"]["reason"] == reason)

    def assert_needed(backend):
        with pytest.raises(HelmError, match="would remove the backend of the ModelDeployment"):
            cluster.stack.install(f"--set=global.backend={backend}", "--dry-run=server")

    with cluster.deployment("moving", "SeldonV2") as served:
        served.apply(stable)
        served.until_phase("Healthy")
        load = Load(stack=cluster.stack, users=served.create_users(), ledger=cluster.ledger)
        served.apply(candidate := cluster.shelf.lay("next"))
        with load.running():
            served.until_weight(50)
            assert move("Kubernetes", candidate, "RolloutInProgress")["backend"] == "SeldonV2"
            assert list_objects(served.name) == []
            assert_needed("Kubernetes")
            there = move("Kubernetes", stable, "Kubernetes")
            assert list_objects(served.name, "models,experiments") == []
            assert_needed("SeldonV2")
            back = move("SeldonV2", stable, "SeldonV2")
    assert (back["history"], list_objects(served.name)) == (there["history"], [])
    assert {"x-sluice-route", "x-seldon-route"} <= {
        name for one in load.answers for name in one.headers
    }
    figures = load.summarize()
    record_property("requests", figures["requests"])
    assert (figures["failures"], figures["lost labels"], figures["lost predictions"]) == ({}, 0, 0)


def test_deleted_deployments_leave_no_objects(cluster):
    kinds = "deployments,services,configmaps,poddisruptionbudgets"
    eventually(lambda: not kubectl("get", "modeldeployments", "-n", NAMESPACE, "-oname"), every=1)
    assert kubectl("get", kinds, "-n", NAMESPACE, "-lsluice.dev/deployment", "-oname") == ""
