"""One high-risk model from a pull request to production, and then the console, audit and erasure.

The tests depend on each other and run in this order. They change the release's values and put its
namespace under a policy, so no other file may follow this one.
"""

import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

import httpx
import pytest
from support.console.client import ConsoleClient, Html
from support.data.training_projects import write_tumour_project
from support.eventually import eventually
from support.house import version
from support.stack.add_ons import enforcing_policies
from support.stack.console import ACCOUNT, open_local_console, open_pod_console
from support.stack.image_pod import Container, Pod, kubectl
from support.stack.installation import (
    HAS_SELDON,
    NAMESPACE,
    ROUTE_HEADER,
    Object,
    Stack,
    connect_gateway,
)
from support.stack.loyalty import VIEW, deploy_loyalty
from support.stack.rollout import BETTER, ERRORS, Deployment
from support.stack.stages import HEAD, ROLES, STAGING, Stages
from support.stack.training import WEAK, Trainer, read_aliases
from support.stack.users import Plan, Users, request_of

MODEL = "screening"
OLD, NEW = (f"models:/{MODEL}/{number}" for number in (1, 2))
PEOPLE = sorted(f"{role}@example.com" for role in ROLES)
PLAN = Plan(model=MODEL, labels=True, rare=0, unknown=0)
SHADOW = [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["better"], "maxDuration": "10m"}}]
PREVIEW = {"preview": {"testers": ["qa-team"]}}
IN_STAGING, IN_PRODUCTION = ("-n", STAGING), ("-n", NAMESPACE)
CHECKS = {"fairness": {"true_positive_rate": 0.2, "minimum_rows": 20}}
SCREENS = f"/deployments/{NAMESPACE}/{MODEL}"
CONSOLES = pytest.mark.parametrize("place", ["pod", "local"])
pytestmark = pytest.mark.timeout(1500)


def deploy_old(stack: Stack, steps: list[Object], gates: list[Object], **model: object) -> None:
    spec = {
        "model": {"uri": OLD, "requirements": ["sluice"], **model},
        "governance": {"owner": "owner@example.com", "purpose": "Prioritize tumours for a biopsy"},
        "strategy": {"type": "BlueGreen", "steps": steps},
        "gates": gates,
        "compatibility": {"accept": ["input/*"]},  # the users send every column
        "rollback": {"bake": "0s", "scoring": {"period": "0s"}},
        "monitor": {"review": {"random": "0.2"}},
    }
    stack.apply(HEAD | {"kind": "ModelDeployment", "metadata": {"name": MODEL}, "spec": spec})


def ask(gateway: httpx.Client, user: str, request_id: str = "") -> str:
    """Return the revision that responds to a user."""
    body = request_of(PLAN) | ({"id": request_id} if request_id else {})
    answer = gateway.post(f"/v2/models/{MODEL}/infer", json=body, headers={"x-sluice-user": user})
    assert answer.is_success, answer.text
    return str(answer.headers[ROUTE_HEADER].strip(":").partition("_")[0])


def list_servers() -> set[str]:
    kind = "models" if HAS_SELDON else "deployments"
    found = kubectl("get", kind, *IN_PRODUCTION, "-o=jsonpath={.items[*].metadata.name}")
    names = (name.removeprefix("model-") for name in found.split())
    return {name for name in names if name.startswith(f"{MODEL}-")}


def await_unmet(deployment: Deployment, *names: str) -> None:
    def check() -> bool:
        found = deployment.status().get("governance", {}).get("requirements", ())
        assert {one["name"] for one in found if not one["met"]} == set(names), found
        return True

    eventually(check, within=120, every=0.5)


def await_stable(deployment: Deployment) -> None:
    assert deployment.await_phase("Healthy", NEW)["stable"]["uri"] == NEW


def await_preview(deployment: Deployment, stage: str) -> Object:
    def read() -> Object:
        status = deployment.status()
        assert status.get("preview", {}).get("stage") == stage, status.get("message")
        return status

    return eventually(read, within=180, every=0.5)


def approve(stages: Stages, login: Path, role: str) -> None:
    words = ("approve", MODEL, "--role", role, "--reason", f"Reviewed as {role}", "--yes")
    stages.read(*words, *IN_PRODUCTION, "--kubeconfig", str(login))


@pytest.fixture(scope="module")
def stages(stack: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stages]:
    found = Stages(production=stack, folder=tmp_path_factory.mktemp("governance"))
    yield found
    found.remove()


@pytest.fixture(scope="module")
def production(stages: Stages, trainer: Trainer) -> Deployment:
    """A weak model that serves in both stages, and predates their policies."""
    stack = stages.production
    with stack.timed("governance: two stages with a first model"):
        keys = [stages.install(), stages.read("key", "create", "ci.key")["entry"]]
        easy = [{"metric": "roc_auc", "minimum": 0.5}]
        write_tumour_project(stages.folder, name=MODEL, features={"numeric": WEAK}, acceptance=easy)
        stages.read("train", "--workspace", "old")
        for name in ("sluice-ledger", "sluice-operator"):
            stack.await_rolled_out(f"deployment/{name}")
        stages.read("ci", "deploy", "--workspace", "old", *IN_STAGING)
        # otherwise this revision could become stable first, and the next would need a shadow
        kubectl("delete", "modeldeployment", MODEL, *IN_STAGING)
        deploy_old(stages.staging, SHADOW, [BETTER], setChampion=False)
        deploy_old(stack, [PREVIEW, *SHADOW], [ERRORS, BETTER])
        for one in (stages.staging, stack):
            Deployment(stack=one, name=MODEL).await_phase("Healthy", OLD)
    with stack.timed("governance: a model with a view"):
        deploy_loyalty(trainer)
    stages.govern(STAGING, namespaces=[STAGING], stage=STAGING, minimumClass="Low")
    soak = {"high": {"stage": {"name": STAGING, "minSoak": "1s"}}}
    stages.govern(
        "production", namespaces=[NAMESPACE], minimumClass="High", classes=soak, keys=keys
    )
    return Deployment(stack=stack, name=MODEL)


@pytest.fixture(scope="module")
def logins(stages: Stages) -> dict[str, Path]:
    return {role: stages.log_in(role) for role in ROLES}


@pytest.fixture(scope="module")
def gateway(stack: Stack) -> Iterator[httpx.Client]:
    with connect_gateway(stack) as client:
        yield client


@pytest.fixture(scope="module")
def consoles(stages: Stages, production: Deployment) -> Iterator[dict[str, ConsoleClient]]:
    with (
        open_pod_console(production.stack) as pod,
        open_local_console(production.stack, stages.folder / "console.log") as local,
    ):
        yield {"pod": pod, "local": local}


def test_a_pull_request_is_compared_with_the_model_in_production(stages, production) -> None:
    champion = {"metric": "roc_auc", "margin": 0.01}
    write_tumour_project(stages.folder, name=MODEL, checks=CHECKS, champion=champion)
    eventually(lambda: read_aliases(MODEL).get("champion") == "1", within=60, every=1.0)
    with stages.production.timed("governance: the pull request is checked"):
        report = stages.read("ci", "check", *IN_STAGING)
    assert (report["passed"], report["champion"]) == (True, OLD)
    assert OLD in (stages.folder / "build/report/report.md").read_text()


def test_the_merged_model_passes_staging_and_the_operator_signs_the_result(stages) -> None:
    host = "seldon-mesh" if HAS_SELDON else "sluice-gateway"
    url = f"http://{host}.{STAGING}/v2/models/{{model}}/infer"
    users = Users(stack=stages.production, plan=replace(PLAN, url=url))
    with stages.production.timed("governance: staging"):
        users.start()
        done = stages.read("ci", "deploy", *IN_STAGING, SLUICE_SIGNING_KEY="ci.key")
        assert (done["model"], done["signed"]) == (NEW, True)
        await_stable(Deployment(stack=stages.staging, name=MODEL))
        users.stop()
        words = ("stage", "promote", MODEL, *IN_STAGING, "--to-namespace", NAMESPACE)
        promoted = eventually(lambda: stages.read(*words), within=120, every=1.0)
    assert (promoted["digest"], promoted["statement"]["result"]) == (done["digest"], "Passed")


@CONSOLES
def test_the_console_compares_the_waiting_model_with_the_stable_one(production, consoles, place):
    await_unmet(production, "OwnerApproval", "ValidatorApproval", "TesterApproval", "TwoPeople")
    overview = consoles[place].read("/")
    assert overview["user"].endswith({"pod": ACCOUNT, "local": "admin"}[place])
    assert MODEL in overview["needs-you"]

    def read_packages() -> Html:
        page = consoles[place].read(f"{SCREENS}/approval")
        assert "package-1" not in page, page["package-1"]
        return page

    page = eventually(read_packages, within=60, every=1.0)
    assert page["tally"].endswith(f"against {MODEL}/1 was Safe.")
    assert "side" in page["protected-1"]
    assert ("approve-owner" in page) == (place == "local")


def test_no_server_starts_until_two_people_have_approved(stages, production, logins) -> None:
    stable = production.status()["stable"]["name"]
    with stages.production.timed("governance: approvals"):
        await_unmet(production, "OwnerApproval", "ValidatorApproval", "TesterApproval", "TwoPeople")
        approve(stages, logins["owner"], "owner")
        with pytest.raises(AssertionError, match="approve-as-validator"):
            approve(stages, logins["owner"], "validator")
        await_unmet(production, "ValidatorApproval", "TesterApproval", "TwoPeople")
        assert (production.status()["code"], list_servers()) == ("WaitingForClearance", {stable})
        approve(stages, logins["validator"], "validator")
        await_unmet(production, "TesterApproval")


def test_only_testers_reach_the_model_until_one_signs_off(stages, production, logins, gateway):
    with stages.production.timed("governance: preview"):
        status = await_preview(production, "Open")
        assert ask(gateway, "qa-team") == status["candidate"]["name"]
        assert ask(gateway, "patient-7") == status["stable"]["name"]
        assert read_aliases(MODEL)["champion"] == "1"
        approve(stages, logins["tester"], "tester")
        if HAS_SELDON:
            assert await_preview(production, "Settling")["code"] == "SettlingAfterPreview"
            assert ask(gateway, "qa-team") == status["stable"]["name"]


def test_the_model_passes_the_gates_of_production(stack, production) -> None:
    users = Users(stack=stack, plan=PLAN)
    with stack.timed("governance: production"):
        users.start()
        if HAS_SELDON:  # the operator would wait 330 s after the preview, so backdate its end
            ended = (datetime.now(UTC) - timedelta(minutes=6)).isoformat()
            change = json.dumps(
                [{"op": "replace", "path": "/status/preview/since", "value": ended}]
            )
            patch = ("modeldeployment", MODEL, "--subresource=status", "--type=json", "-p", change)
            kubectl("patch", *patch, *IN_PRODUCTION)
        await_stable(production)
        users.stop()
    eventually(lambda: production.status()["governance"]["stable"]["state"] == "Approved", 60, 0.5)
    eventually(lambda: read_aliases(MODEL)["champion"] == "2", within=60, every=1.0)


def test_an_auditor_traces_a_request_and_exports_the_dossier(stages, production, gateway) -> None:
    stable = production.status()["stable"]

    def audit(*words: str) -> Object:
        return dict(stages.read("audit", *words, *IN_PRODUCTION))

    def find_model(answer: Object) -> Object:
        (own,) = (one for one in answer["deployments"] if one["name"] == MODEL)
        (model,) = own["models"]
        assert (model["digest"], model["weight"]) == (stable["digest"], 100)
        return dict(model)

    with stages.production.timed("governance: audit"):
        assert ask(gateway, "patient-8", "traced") == stable["name"]
        listed = eventually(lambda: find_model(audit("inventory")), within=60, every=1.0)
        assert sorted(listed["approvers"]) == PEOPLE
        assert find_model(audit("at", "now"))["decisions"] == listed["decisions"]
        trace = eventually(lambda: audit("request", "traced"), within=60, every=1.0)
        (model,) = trace["predictions"][0]["deployment"]["models"]
        assert (model["training"]["trainers"], trace["gaps"]) == (["sluice-ci"], [])
        dossier = audit("export", MODEL, "--to", "dossier")
    assert (dossier["digest"], dossier["verified"]) == (stable["digest"], True)
    page = (stages.folder / "dossier" / "dossier.html").read_text()
    assert [name for name in (*PEOPLE, STAGING) if name not in page] == []


def test_the_monitor_follows_the_new_model(stack) -> None:
    def check() -> bool:
        status = stack.get("modelmonitor", MODEL)["status"]
        assert status.get("uri") == NEW, status
        assert status.get("inputs"), status
        return True

    users = Users(stack=stack, plan=PLAN)
    with stack.timed("governance: monitor"):
        users.start()
        eventually(check, within=120, every=1.0)
        users.stop()


@CONSOLES
def test_the_console_shows_the_release(production, consoles, place) -> None:
    client = consoles[place]
    assert "Healthy" in client.read("/")[f"deployment-{NAMESPACE}.{MODEL}"]
    rollout = client.read(SCREENS)
    assert "Promoted" in rollout["attempt-2"]
    history = client.read(f"{SCREENS}/history")
    assert [history[key] for key in ("no-log", "no-registry") if key in history] == []
    assert "was stable for" in history["served"]
    assert "roc_auc" in history["choose-metric"]
    assert [name for name in PEOPLE if name not in history["activities"]] == []
    monitor = client.read(f"{SCREENS}/monitor")
    assert NEW in monitor["facts"]
    assert "radius" in monitor["inputs"]


@CONSOLES
def test_the_console_answers_an_auditor(production, consoles, place) -> None:
    client = consoles[place]
    assert "owner@example.com" in client.read("/audit")["answer"]
    trace = client.read("/audit?question=request&id=traced")
    assert "validator@example.com" in trace["answer"]
    download = client.submit(client.read(f"{SCREENS}/history"), "dossier")
    assert download.headers["content-type"] == "application/zip", Html(download)["content"]
    with ZipFile(BytesIO(download.content)) as archive:
        (name,) = (one for one in archive.namelist() if one.endswith("dossier.html"))
        dossier = archive.read(name).decode()
    expected = (*PEOPLE, production.status()["stable"]["digest"])
    assert [text for text in expected if text not in dossier] == []


@CONSOLES
def test_a_reviewer_labels_a_row_in_the_console(stack, consoles, place) -> None:
    def read_row() -> Html:
        page = consoles[place].read(f"{SCREENS}/review")
        assert "inputs" in page, page["content"]
        return page

    # a labelled row leaves the queue, and servers read the review policy only every 30 s
    users = Users(stack=stack, plan=replace(PLAN, labels=False))
    users.start()
    try:
        page = eventually(read_row, within=180, every=1.0)
    finally:
        users.stop()
    saved = Html(consoles[place].submit(page, "label", label="1"))
    assert "1 by you" in saved["progress"]


@CONSOLES
def test_the_console_reads_the_online_store(consoles, place) -> None:
    views = consoles[place].read("/features")["views"]
    assert f"{VIEW} Filled" in views
    assert "Keys 175" in views


def test_with_network_policies_only_the_front_reaches_the_console(stack, consoles) -> None:
    address = stack.get("service", "sluice-console")["spec"]["clusterIP"] + ":8080"
    front = stack.get("deployment", "sluice-front")["spec"]["selector"]["matchLabels"]
    idle = Container(image=f"sluice-operator:{version()}", command=("sleep", "600"))
    stranger = Pod(namespace=NAMESPACE, name="stranger", main=idle)
    like_front = Pod(namespace=NAMESPACE, name="like-front", main=idle, labels=front)
    for pod in (stranger, like_front):
        pod.start()
    eventually(lambda: stranger.phase() == like_front.phase() == "Running", within=120, every=1.0)
    assert stranger.list_reachable(address) == [address]
    with enforcing_policies(stack.kubeconfig):
        eventually(lambda: not stranger.list_reachable(address), within=120, every=1.0)
        assert like_front.list_reachable(address) == [address]
        history = consoles["pod"].read(f"{SCREENS}/history")
        assert [history[key] for key in ("no-log", "no-registry") if key in history] == []
        assert "Keys 175" in consoles["pod"].read("/features")["views"]
    kubectl("delete", "pod", stranger.name, like_front.name, *IN_PRODUCTION, "--wait=false")


def test_changed_outputs_reach_clients_only_after_all_approvals(
    stages, production, logins, gateway
):
    body = request_of(PLAN)

    def predict(**more: str) -> str:
        answer = gateway.post(f"/v2/models/{MODEL}/infer", json=body | more)
        assert answer.is_success, answer.text
        return str(int(answer.json()["outputs"][0]["data"][0]))

    own = predict()
    other = {"0": "1", "1": "0"}[own]
    change = json.dumps({"spec": {"outputs": {"classes": [other], "action": "Replace"}}})
    kubectl("patch", "modeldeployment", MODEL, "--type=merge", "-p", change, *IN_PRODUCTION)
    await_unmet(production, "OwnerApproval", "ValidatorApproval", "TesterApproval", "TwoPeople")
    for role in ROLES:
        assert predict() == own
        approve(stages, logins[role], role)
    eventually(lambda: predict() == other, within=120, every=0.5)
    assert predict(id="replaced") == other
    trace = eventually(lambda: stages.read("audit", "request", "replaced", *IN_PRODUCTION), 60, 1.0)
    assert list(trace["predictions"][0]["replaced"]) == [other]


def test_an_erased_user_cannot_be_traced_and_the_log_still_verifies(stack, stages) -> None:
    query = "SELECT count(*) FROM prediction WHERE request_id = 'traced'"
    assert stack.query_ledger(query) == ["1"]
    with stack.timed("governance: erasure"):
        receipt = stages.read("erase", "patient-8", "--yes", *IN_PRODUCTION)
        # the projects that ran in Kubeflow name no subject, so their outputs cannot be searched
        gaps = {one["name"] for one in receipt["stores"] if one["gaps"]}
        assert gaps <= {"kubeflow", "step outputs"}
        status = "Partial" if gaps else "Complete"
        assert (receipt["status"], stack.query_ledger(query)) == (status, ["0"])
        assert stages.read("audit", "verify", *IN_PRODUCTION)["passed"]
