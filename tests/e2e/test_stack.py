"""The stack on a real node from the user's side: installation, training, faults and removal.

The tests depend on each other and run in this order.
"""

import json
import os
import subprocess
from collections import Counter
from functools import partial

import httpx
import pytest
import sluice
from support.charts.helm import HelmError
from support.cli.page_command import commands_of_page
from support.data.training_projects import tumour_rows
from support.eventually import eventually
from support.kafka.server import run_broker
from support.kube.control_plane import programs
from support.local.packages import REGION
from support.stack.image_pod import KubectlError, kubectl
from support.stack.installation import (
    HAS_SELDON,
    NAMESPACE,
    ROUTE_HEADER,
    RUNS,
    Stack,
    connect_gateway,
)
from support.stack.loyalty import build_payments, deploy_loyalty, upload_payments
from support.stack.packages import TRUTH, Shelf
from support.stack.rollout import Deployment
from support.stack.training import WEAK, Trainer, left_behind, versions
from support.stack.users import Plan, Users, request_of
from support.streams.home import create_stream

MODEL = "tumours"
FIRST_PREDICTION_SECONDS = 600.0
"""Measured from an empty node, excluding the half minute that the node takes to start."""
NIGHTLY = {
    "apiVersion": "sluice.dev/v1alpha1",
    "kind": "ModelDeployment",
    "metadata": {"name": "nightly", "namespace": NAMESPACE},
    "spec": {"model": {"requirements": ["sluice"]}, "strategy": {"type": "Immediate"}},
}
"""What the first version's pipeline deploys automatically."""
pytestmark = pytest.mark.timeout(1500)


@pytest.fixture(scope="module")
def deployment(stack: Stack) -> Deployment:
    return Deployment(stack=stack, name=MODEL, slo="0.1", least_shadow="15s")


@pytest.fixture(scope="module")
def first(stack: Stack, trainer: Trainer) -> str:
    """URI of a weak version, which its pipeline has also deployed under another name."""
    easy = {"acceptance": [{"metric": "roc_auc", "minimum": 0.5}]}
    with stack.timed("training of the first version"):
        told = trainer.train("weak", features={"numeric": WEAK}, deploy=NIGHTLY, **easy)
    return str(told["model"])


@pytest.fixture(scope="module")
def users(stack: Stack, deployment: Deployment, first: str) -> Users:
    """Clients of the first version, which keep running for all later tests."""
    with stack.timed("first version answers"):
        deployment.apply(first)
        deployment.await_phase("Healthy", first)
        found = Users(stack=stack, plan=Plan(model=MODEL, labels=True))
        found.start()
    return found


@pytest.fixture(scope="module")
def better(stack: Stack, trainer: Trainer) -> str:
    """URI of a more accurate version."""
    with stack.timed("training of a better version"):
        return str(trainer.train_in_job("better")["model"])


@pytest.fixture(scope="module")
def narrow(stack: Stack, trainer: Trainer) -> str:
    """URI of a version whose training data lacks some of the users."""
    with stack.timed("training of a version that lacks users"):
        return trainer.train_from_python("narrow", raw="some")


def answered(users: Users) -> Counter[str]:
    """Return the number of responses from each revision."""
    totals: Counter[str] = Counter()
    for (revision, _), count in users.totals().items():
        totals[revision] += count
    return totals


def answers_after(users: Users, revision: str, more: int) -> Counter[str]:
    """Return the response counts once a revision has served this many more requests."""
    until = answered(users)[revision] + more
    return eventually(
        lambda: (now := answered(users))[revision] > until and now, within=60, every=1.0
    )


def claims() -> set[str]:
    return set(kubectl("get", "pvc", "-n", NAMESPACE, "-o", "name").split())


def examined(stack: Stack) -> tuple[int, list[dict[str, str]]]:
    """Return the exit status of `sluice doctor` and the problems that it found."""
    done = stack.sluice("doctor", "-n", NAMESPACE, "-o", "json")
    found = json.loads(done.stdout)["findings"]
    return done.returncode, [one for one in found if one["verdict"] == "failure"]


def is_missing(stack: Stack, part: str) -> bool:
    """Whether the doctor exits with a failure that names the component."""
    status, found = examined(stack)
    return status == 1 and any(part in json.dumps(one) for one in found)


def runner_may(verb: str) -> bool:
    """Whether the steps' account has a permission on ModelDeployments."""
    words = ("auth", "can-i", verb, "modeldeployments", "-n", NAMESPACE)
    try:
        said = kubectl(*words, "--as", f"system:serviceaccount:{RUNS}:pipeline-runner")
    except KubectlError:
        return False  # kubectl exits with 1 for "no"
    return said.strip() == "yes"


def is_scraped(query: str) -> bool:
    """Whether Prometheus has such a series."""
    proxy = f"/api/v1/namespaces/{NAMESPACE}/services/sluice-prometheus:9090/proxy"
    found = kubectl("get", "--raw", f"{proxy}/api/v1/query?{httpx.QueryParams(query=query)}")
    return bool(json.loads(found)["data"]["result"])


def test_the_doctor_finds_nothing_wrong(stack) -> None:
    eventually(lambda: examined(stack) == (0, []), within=120, every=2.0)


def test_an_empty_node_serves_its_first_prediction_in_time(stack, users) -> None:
    assert sum(users.totals().values()) > 0
    assert sum(stack.seconds.values()) < FIRST_PREDICTION_SECONDS, stack.seconds


def test_a_pipeline_deploys_what_it_has_trained_and_may_do_no_more(stack, first) -> None:
    nightly = stack.get("modeldeployment", "nightly")
    assert nightly["status"]["stable"]["uri"] == first
    assert nightly["spec"]["model"]["digest"].startswith("sha256:")
    assert runner_may("patch")
    assert not runner_may("delete")
    kubectl("delete", "modeldeployment", "nightly", "-n", NAMESPACE)


def test_only_requests_that_no_revision_can_serve_fail(users) -> None:
    eventually(lambda: sum(users.totals().values()) > 400, within=60, every=1.0)
    totals = users.totals()
    failed = sum(count for (_, status), count in totals.items() if status != 200)
    assert failed < 0.04 * sum(totals.values()), totals


def test_a_better_model_is_promoted_despite_faults(stack, deployment, better, users) -> None:
    stable = deployment.status()["stable"]["name"]
    client = sluice.Client(namespace=NAMESPACE, kubeconfig=stack.kubeconfig)
    with stack.timed("a better model is promoted"):
        rollout = client.deploy(better, policy=deployment.build_policy(shadow=True))
        deployment.await_phase("Shadowing", better)
        stack.kill("-l app.kubernetes.io/name=operator")
        stack.kill("-l app.kubernetes.io/name=ledger")
        stack.kill("sluice-postgresql-0")
        assert set(answered(users)) <= {stable, "-"}
        rollout.wait(timeout=600, bake=True)
    status = deployment.status()
    assert status["stable"]["uri"] == better
    assert [one["outcome"] for one in status["history"]][-1] == "Promoted"
    assert "gate better proved" in client.rollout(MODEL).explain().summary

    def is_scored() -> bool:
        status = deployment.status()
        mirrors = {one["name"]: one.get("observedMirror") for one in status["serving"]}
        return bool(mirrors.get(stable) and status["followUp"]["scoring"]["labels"])

    eventually(is_scored, within=420, every=2.0)

    rows = tumour_rows().head()
    result = client.predict(MODEL, rows)
    assert set(result.revision) == {status["stable"]["name"]}
    assert client.label(result.request_id, rows.benign).new == len(rows)


def test_models_from_pods_and_jobs_are_in_the_registry(better, narrow) -> None:
    found = versions(MODEL)
    assert len(found) == 3
    assert all(one["source"].startswith("s3://mlflow/") for one in found)
    assert left_behind() == []


@pytest.mark.extended
def test_a_regression_is_tuned_in_parallel_pods_with_a_custom_function(stack, trainer):
    home = trainer.folder / "searched"
    home.mkdir()
    function = "def add(frame):\n    return frame.assign(square=frame['radius'] ** 2)\n"
    (home / "shapes.py").write_text(function)
    trees = {"num_leaves": [3, 5, 7, 9], "n_estimators": [10, 30], "verbosity": -1}
    tried = [{"class": "lightgbm.LGBMRegressor", "parameters": trees}]
    with stack.timed("search of a regression"):
        told = trainer.train(
            "searched",
            name="areas",
            target={"column": "area"},
            features={"numeric": ["radius", "texture"], "function": "shapes.add"},
            split={"method": "random", "holdout": 0.3},
            estimator={"class": "sklearn.linear_model.Ridge"},
            tune={"method": "grid", "estimators": tried},
            acceptance=[{"metric": "r2", "minimum": 0.9}],
            protected=[],
        )
    assert told["model"] == "models:/areas/1"
    assert {"run-trials", "run-trials-2", "tune"} <= told["seconds"].keys()
    assert told["metrics"]["r2"] > 0.99


def test_a_model_that_fails_requests_is_rolled_back_during_an_upgrade(
    stack, deployment, narrow, users
) -> None:
    stable = deployment.status()["stable"]["name"]
    with stack.timed("a bad model is taken back"):
        deployment.apply(narrow)
        candidate = deployment.await_phase("Progressing", narrow)["candidate"]["name"]
        stack.install("--set", "operator.settings.logLevel=DEBUG")
        status = deployment.await_phase("RolledBack", narrow)
    assert status["stable"]["name"] == stable
    assert "errors" in status["history"][-1]["cause"]
    last = answers_after(users, stable, more=60)
    assert last[candidate] > 0
    assert answers_after(users, stable, more=200)[candidate] == last[candidate]
    stack.await_ready()


def test_the_doctor_names_what_is_missing(stack) -> None:
    scale = ("scale", "statefulset/sluice-postgresql", "-n", NAMESPACE)
    kubectl(*scale, "--replicas=0")
    try:
        # components that depend on it may be reported first
        eventually(lambda: is_missing(stack, "postgresql"), within=60, every=1.0)
    finally:
        kubectl(*scale, "--replicas=1")
    stack.await_ready()


def test_every_prediction_of_the_users_is_in_the_ledger(stack, users) -> None:
    seen = sum(count for (_, status), count in users.totals().items() if status == 200)
    users.stop()
    query = "SELECT count(DISTINCT request_id) FROM prediction WHERE NOT mirrored"
    eventually(lambda: int(*stack.query_ledger(query)) >= seen, within=60, every=1.0)


def test_the_documented_commands_reach_the_model_from_outside(stack, users, tmp_path) -> None:
    """Only the model name differs from the documentation."""
    page = [c.text.replace("churn", MODEL) for c in commands_of_page("docs/get-started/install.md")]
    forward, ask = (text for text in page if "9000" in text)
    (tmp_path / "request.json").write_text(json.dumps(request_of(users.plan)))
    environment = {
        "PATH": f"{programs()}:{os.environ['PATH']}",
        "KUBECONFIG": str(stack.kubeconfig),
    }
    way = subprocess.Popen(
        ["bash", "-c", f"exec {forward.removesuffix('&')}"], env=environment, cwd=tmp_path
    )
    try:
        run = partial(subprocess.run, ["bash", "-c", ask], env=environment, cwd=tmp_path)
        said = eventually(
            lambda: (done := run(capture_output=True, text=True)).returncode == 0 and done.stdout,
            within=30,
            every=1.0,
        )
    finally:
        way.terminate()
        way.wait()
    assert "200 OK" in said
    assert f"{ROUTE_HEADER}: {':' * HAS_SELDON}{MODEL}" in said


class TestFeatures:
    """These need only the installation, so they can run without the other tests."""

    def test_the_gateway_requires_tokens_limits_clients_and_falls_back(self, stack, trainer):
        uri = Shelf(trainer=trainer).lay("guarded")
        limits = {"clients": [{"name": "batch", "requests": 1, "per": "1h"}]}
        spec = {
            "model": {"uri": uri, "requirements": ["sluice"]},
            "strategy": {"type": "Immediate"},
            "backend": {"isolation": "Shared"},  # the other deployments have their own Servers
            "access": {"tokens": {}, "limits": limits},
            "fallback": {"timeout": "5s", "default": {"value": "0", "datatype": "INT64"}},
        }
        request, where = request_of(Plan(model="guarded", light=True)), ("-n", NAMESPACE)
        record = {one["name"]: one["data"][0] for one in request["inputs"]}

        def ask(token: str, name: str = "guarded") -> httpx.Response:
            headers = {"authorization": f"Bearer {token}"}
            return gateway.post(f"/v2/models/{name}/infer", json=request, headers=headers)

        def ask_in_json(token: str, path: str = "/v1/models/guarded:predict") -> httpx.Response:
            headers = {"authorization": f"Bearer {token}", "x-request-id": f"json{path}"}
            return gateway.post(path, json={"instances": [record] * 2}, headers=headers)

        with stack.timed("a guarded model"), connect_gateway(stack) as gateway:
            stack.apply(NIGHTLY | {"metadata": {"name": "guarded"}, "spec": spec})
            batch, shop = (
                stack.sluice("token", "create", "guarded", client, *where).stdout.strip()
                for client in ("batch", "shop")
            )
            stable = Deployment(stack=stack, name="guarded").await_phase("Healthy", uri)["stable"]
            eventually(lambda: ask(shop).headers.get(ROUTE_HEADER), within=60, every=0.5)
            stack.install("--reuse-values")
            assert {ask("wrong", name).status_code for name in ("guarded", stable["name"])} == {401}
            assert [ask(token).status_code for token in (batch, batch, shop)] == [200, 429, 200]
            expected = ask(shop).json()["outputs"][0]["data"] * 2
            paths = gateway.get(
                "/v2/models/guarded/openapi.json", headers={"authorization": f"Bearer {shop}"}
            ).json()["paths"]
            for path in paths:
                answer = ask_in_json(shop, path).json()
                assert (answer["predictions"], answer["revision"]) == (expected, stable["name"])
                assert ask_in_json("wrong", path).status_code == 401
            recorded = "SELECT count(*) FROM prediction WHERE request_id LIKE 'json/%'"
            eventually(lambda: stack.query_ledger(recorded) == ["6"], within=60, every=1.0)
            stack.sluice("token", "revoke", "guarded", "batch", *where)
            with stack.timed("a revoked token ends"):
                eventually(lambda: ask(batch).status_code == 401, within=50, every=0.2)
            stack.kill("sluice-0" if HAS_SELDON else "-l sluice.dev/deployment=guarded")
            eventually(lambda: ask(shop).headers.get("x-sluice-fallback") == "default", within=60)
            assert len(ask_in_json(shop).json()["predictions"]) == 2
            for query in (
                'envoy_sluice_responses{deployment="guarded",code="401"}',
                'envoy_sluice_responses{deployment="guarded",code="429"}',
                'envoy_http_lua_sluice_fallbacks{deployment="guarded",answer="default"}',
            ):
                eventually(partial(is_scraped, query), every=1.0)
            eventually(lambda: ask(shop).headers.get(ROUTE_HEADER), within=120, every=0.5)
            kubectl("delete", "modeldeployment", "guarded", *where)

    def test_a_view_is_served_from_valkey_and_refilled_by_the_cronjob(self, stack, trainer):
        def predict() -> list[int] | None:
            rows = [{"customer": 1}, {"customer": 7}]
            return gateway.post("/v2/models/loyalty/infer", json=rows).json().get("predictions")

        with stack.timed("a model with a view"), connect_gateway(stack) as gateway:
            deploy_loyalty(trainer)
            assert eventually(predict, within=60, every=0.5) == [0, 1]
            upload_payments(trainer, build_payments().replace({"customer": {1: 7, 7: 1}}))
            stack.run_job("feature-fill")
            assert predict() == [1, 0]
            kubectl("delete", "modeldeployment", "loyalty", "-n", NAMESPACE)

    def test_stream_candidates_are_judged_on_records_and_late_labels(self, stack, trainer):
        shelf, scored = Shelf(trainer=trainer), Deployment(stack=stack, name="scored")
        regions = list[str]()

        def apply(uri: str, *, shadow: bool = False) -> None:
            spec = scored.build_policy(shadow=shadow, trial="0s") | {"stream": stream}
            spec["model"]["uri"] = uri
            stack.apply(NIGHTLY | {"metadata": {"name": scored.name}, "spec": spec})

        def order_until(phase: str, uri: str) -> dict:
            """Write orders and the labels of earlier ones, until a rollout is in the phase."""

            def order() -> dict:
                first = len(regions)
                regions.extend([*TRUTH] * 50)
                numbered = list(enumerate(regions))
                orders = ({"order": f"o{n}", REGION: one} for n, one in numbered[first:])
                broker.produce(stream["input"], orders)
                late = numbered[max(0, first - 150) : first]
                labels = ({"request_id": f"o{n}", "label": str(TRUTH[one])} for n, one in late)
                broker.produce(stream["labels"], labels)
                status = scored.await_phase(phase, uri, within=0)
                assert status["history"][-1]["revision"]["uri"] == uri
                return status

            return eventually(order, within=240, every=0.5)

        host = stack.find_host().rpartition(".")[0] + ".1"
        with stack.timed("rollouts on a stream"), run_broker(host=host) as broker:
            stream = create_stream(broker)
            stream |= {"labels": broker.create_topic("labels"), "idField": "order"}
            apply(first := shelf.lay("guessing", guess=True))
            scored.await_phase("Healthy", first)

            apply(bad := shelf.lay("lacking", [*TRUTH][:2]))
            assert order_until("RolledBack", bad)["stable"]["uri"] == first

            apply(better := shelf.lay("knowing"), shadow=True)
            assert order_until("Healthy", better)["stable"]["uri"] == better

            def read_results() -> list[str]:
                found = [one["request_id"] for one in broker.read_json(stream["output"])]
                return found if len(found) >= len(regions) else []

            expected = sorted(f"o{number}" for number in range(len(regions)))
            assert sorted(eventually(read_results, within=60, every=1.0)) == expected
            kubectl("delete", "modeldeployment", scored.name, "-n", NAMESPACE)


def test_a_release_with_serving_models_is_not_uninstalled(stack, deployment) -> None:
    with pytest.raises(HelmError, match=f"ModelDeployment {NAMESPACE}/{MODEL} still exists"):
        stack.helm("uninstall", "sluice")
    assert stack.get("deployment", "sluice-operator")["status"]["readyReplicas"]


def test_an_uninstall_keeps_the_data_and_a_new_release_resumes_with_it(
    stack, deployment, narrow
) -> None:
    before, stable = claims(), deployment.status()["stable"]["name"]
    stack.helm("uninstall", "sluice", "--no-hooks", "--wait")
    assert claims() == before
    assert deployment.status()["stable"]["name"] == stable
    with stack.timed("installed again"):
        stack.install()
        stack.await_ready()
    assert len(versions(MODEL)) == 3
    assert deployment.await_phase("RolledBack", narrow)["stable"]["name"] == stable
    users = Users(stack=stack, plan=Plan(model=MODEL))
    users.start()
    eventually(lambda: answered(users)[stable] > 100, within=120, every=1.0)
    users.stop()
