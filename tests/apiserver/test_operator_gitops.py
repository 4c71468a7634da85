"""The operator process under a GitOps tool, alongside another team and within a quota.

Several scenarios run concurrently. Every version of each ModelDeployment is recorded, so the tests
see every health state that a tool could have seen.
"""

import json
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from itertools import groupby
from wsgiref.simple_server import WSGIRequestHandler, make_server

import httpx
import pytest
from sluice_core.api.v1alpha1 import Spec
from sluice_kube.resources import (
    EVENT,
    MODEL_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    STATEFUL_SET,
    name_of,
    resource_version,
)
from sluice_operator.rollout.revision import build_revision
from support.charts.gitops_tools import (
    ARGO,
    EXAMPLES,
    Plain,
    judge_like_argo,
    judge_like_flux,
    sync,
)
from support.charts.team_cluster import count_quota, kubectl
from support.eventually import eventually
from support.kube.control_plane import ControlPlane
from support.kube.shared_plane import borrow_control_plane
from support.log_only import open_site
from support.models.mlflow_app import Mlflow, mlflow_in_process
from support.operator.stage import BAD, BETTER, CANARY, GOOD, NAMESPACE, Stage, stage_on
from support.operator.statuses import condition

OTHER = "other"
PATH = "/apis/sluice.dev/v1alpha1/namespaces/{}/modeldeployments"
TRACKING = {"argocd.argoproj.io/tracking-id": "models:sluice.dev/ModelDeployment"}
QUICK = CANARY | {
    "strategy": {"type": "Canary", "steps": CANARY["strategy"]["steps"][:2]},
    "rollback": {"bake": "1s"},
    "progressDeadline": "10m",
    "noDataLimit": "10m",
}
PAUSING = {
    "strategy": {"type": "Canary", "ungated": True, "steps": [{"setWeight": 10}, {"pause": {}}]},
    "gates": [],
}
AT_ONCE = {"strategy": {"type": "Immediate"}, "rollback": {"bake": "1s"}}
AS_FLUX = {
    "Progressing": "InProgress",
    "Suspended": "InProgress",
    "Healthy": "Current",
    "Degraded": "Failed",
}


@dataclass(frozen=True)
class Git:
    """Applies like Argo CD but never forces, so it fails if the operator took over a field."""

    stage: Stage
    mlflow: Mlflow

    def commit(self, name: str, uri: str, spec: Plain, namespace: str = NAMESPACE) -> int:
        """Commit the change and return the generation."""
        body = {
            "apiVersion": MODEL_DEPLOYMENT.api_version,
            "kind": MODEL_DEPLOYMENT.kind,
            "metadata": {"name": name, "annotations": TRACKING},
            "spec": {"model": {"uri": uri}} | spec,
        }
        with self.stage.plane.client() as client:
            answer = client.patch(
                f"{PATH.format(namespace)}/{name}?fieldManager={ARGO}",
                content=json.dumps(body),
                headers={"content-type": "application/apply-patch+yaml"},
            )
        assert answer.is_success, answer.text
        return answer.json()["metadata"]["generation"]

    def roll_out(self, name: str, uri: str, spec: Plain, phase: str) -> Plain:
        """Commit, wait for the phase, and sync once more."""
        generation = self.commit(name, uri, spec)
        status = self.stage.until(
            name, lambda s: (s.get("observedGeneration"), s.get("phase")) == (generation, phase)
        )
        assert self.commit(name, uri, spec) == generation
        return status


def promote_and_roll_back(git: Git) -> None:
    for uri, phase in ((GOOD, "Healthy"), (BETTER, "Healthy"), (BAD, "RolledBack")):
        git.roll_out("pinned", uri, QUICK, phase)
    git.roll_out("pinned", BETTER, QUICK, "Healthy")


def follow_the_alias(git: Git) -> None:
    """Move the alias, as retraining does for a deployment."""
    spec = QUICK | {"retraining": {"cronJob": "train-churn"}}
    git.commit("churn", "models:/churn@challenger", spec)
    git.stage.until("churn", lambda s: condition(s, "Stalled").get("reason") == "AliasUnresolved")
    git.mlflow.move(1)
    git.roll_out("churn", "models:/churn@challenger", spec, "Healthy")
    for version in (2, 3):
        git.mlflow.move(version)
        git.stage.until("churn", lambda s, n=version: s["registry"].get("reportedAttempt") == n)
    git.roll_out("churn", "models:/churn@challenger", spec, "RolledBack")


def supersede(git: Git) -> None:
    git.roll_out("hasty", GOOD, PAUSING, "Healthy")
    git.roll_out("hasty", BETTER, PAUSING, "Paused")
    git.commit("hasty", f"{BETTER}-still", PAUSING)
    git.stage.until("hasty", lambda s: (s["attempt"], s["phase"]) == (3, "Paused"))


def come_second(git: Git) -> None:
    git.roll_out("twin", GOOD, AT_ONCE, "Healthy")
    git.commit("twin", BETTER, AT_ONCE, OTHER)
    git.commit("lonely", "models:/churn@challenger", AT_ONCE, OTHER)
    for name in ("twin", "lonely"):
        eventually(
            lambda n=name: judge_like_argo(get(git, n, OTHER))[0] == "Degraded",
            within=60,
            every=0.2,
        )


def lack_a_pod(git: Git) -> None:
    """Simulate Seldon and the StatefulSet controller. The real API server rejects the Pod."""
    stage, spec = git.stage, AT_ONCE | {"backend": {"type": "SeldonV2", "isolation": "Server"}}
    git.roll_out("cramped", GOOD, spec, "Healthy")
    set_quota(stage, {"pods": "2"})
    name = build_revision("cramped", Spec.model_validate({"model": {"uri": BETTER}} | spec)).name
    stage.painter.broken.add(name)
    git.roll_out("cramped", BETTER, spec, "Preparing")
    eventually(lambda: stage.get(SELDON_SERVER, name), within=60, every=0.2)
    labels = stage.get(SELDON_SERVER, name)["metadata"]["labels"]
    metadata = {"name": name, "namespace": NAMESPACE, "labels": labels}
    pod = {"containers": [{"name": "mlserver", "image": "sluice-serving"}]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    owner = stage.cluster.create(
        STATEFUL_SET,
        {"metadata": metadata, "spec": {"selector": {"matchLabels": labels}, "template": template}},
    )
    with stage.plane.client() as client:
        pods = f"/api/v1/namespaces/{NAMESPACE}/pods?dryRun=All"
        body = {"metadata": {"name": f"{name}-0"}, "spec": pod}
        eventually(lambda: client.post(pods, json=body).is_client_error, within=30, every=0.2)
        event = {
            "metadata": {"name": name},
            "involvedObject": {"kind": "StatefulSet", "name": name, "namespace": NAMESPACE}
            | {"uid": owner["metadata"]["uid"]},
            "reason": "FailedCreate",
            "message": f"create Pod failed error: {client.post(pods, json=body).json()['message']}",
        }
        client.post(f"/api/v1/namespaces/{NAMESPACE}/events", json=event).raise_for_status()
    eventually(lambda: list_quota_events(stage, "cramped"), within=60, every=0.2)
    stage.until("cramped", lambda status: "QuotaExceeded" in json.dumps(status))


def set_quota(stage: Stage, hard: dict[str, str]) -> None:
    """Set a quota that is already exhausted."""
    metadata = {"name": "team", "namespace": NAMESPACE}
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata}
    kubectl(stage.plane, "apply", "-f=-", stdin=json.dumps(quota | {"spec": {"hard": hard}}))
    count_quota(stage.plane, NAMESPACE, hard)


def list_quota_events(stage: Stage, name: str) -> list[str]:
    return [
        one["note"]
        for one in stage.cluster.list(EVENT, NAMESPACE)
        if (one["reason"], one["regarding"]["name"]) == ("ScalingLimited", name)
    ]


def get(git: Git, name: str, namespace: str = NAMESPACE) -> Plain:
    return dict(git.stage.cluster.get(MODEL_DEPLOYMENT, namespace, name))


class Quiet(WSGIRequestHandler):
    def log_message(self, *_) -> None:
        """Log nothing, because polls would fill the output."""


def serve_in_stage_alone(mlflow: Mlflow) -> Callable:
    """Serve the registry at `/stage` and an empty registry for the other team."""

    def answer(environ, start_response):
        _, team, path = environ["PATH_INFO"].split("/", 2)
        if team == NAMESPACE:
            return mlflow(environ | {"PATH_INFO": f"/{path}"}, start_response)
        start_response("404 Not Found", [("content-type", "application/json")])
        return [b'{"error_code": "RESOURCE_DOES_NOT_EXIST", "message": "no such model"}']

    return answer


@pytest.fixture(scope="module")
def git(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Git]:
    with (
        borrow_control_plane() as plane,
        mlflow_in_process(tmp_path_factory.mktemp("mlflow")) as mlflow,
        make_server("127.0.0.1", 0, serve_in_stage_alone(mlflow), handler_class=Quiet) as server,
        stage_on(plane, tmp_path_factory.mktemp("stage")) as stage,
    ):
        mlflow.register(GOOD, BETTER, BAD)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        kubectl(plane, "create", "namespace", OTHER)
        stage.start_operator(
            NAMESPACES=f"{NAMESPACE},{OTHER}",
            MLFLOW_URL=f"http://127.0.0.1:{server.server_port}/{{namespace}}",
            MLFLOW_POLL_SECONDS="0.5",
            REQUIRE_UNIQUE_NAMES="true",
        )
        yield Git(stage, mlflow)
        server.shutdown()


@pytest.fixture(scope="module")
def versions(git: Git) -> list[Plain]:
    """Every version of the stage's deployments that a watch saw during the scenarios."""
    cluster, events = git.stage.cluster, []
    began = cluster.list(MODEL_DEPLOYMENT, NAMESPACE).version
    threading.Thread(target=watch, args=(git.stage.plane, began, events), daemon=True).start()
    stories = (promote_and_roll_back, follow_the_alias, supersede, come_second, lack_a_pod)
    with ThreadPoolExecutor(len(stories)) as pool:
        list(pool.map(lambda story: story(git), stories))
    last = max(map(resource_version, cluster.list(MODEL_DEPLOYMENT, NAMESPACE)))
    eventually(lambda: events and resource_version(events[-1]["object"]) >= last)
    return [event["object"] for event in events]


def watch(plane: ControlPlane, since: int, events: list[Plain]) -> None:
    """Watch until the API server stops, because it can replay only the last hundred events."""
    path, query = PATH.format(NAMESPACE), {"watch": "true", "resourceVersion": str(since)}
    with (
        suppress(httpx.TransportError),
        plane.client() as client,
        client.stream("GET", path, params=query, timeout=None) as answer,
    ):
        for line in answer.iter_lines():
            events.append(json.loads(line))  # noqa: PERF401 - read while it grows


def list_healths(versions: list[Plain], name: str) -> list[str]:
    healths = (judge_like_argo(one)[0] for one in versions if name_of(one) == name)
    return [health for health, _ in groupby(healths)]


def test_health_reflects_promotion_rollback_and_a_git_revert(versions):
    outcomes = ("Healthy", "Healthy", "Degraded", "Healthy")
    assert list_healths(versions, "pinned") == [h for one in outcomes for h in ("Progressing", one)]
    (cause,) = {
        said
        for health, said in map(judge_like_argo, versions)
        if "pinned" in said and health == "Degraded"
    }
    past = [one for body in versions for one in body.get("status", {}).get("history", ())]
    assert any(one["code"] == "GateHarm" and one["cause"] in cause for one in past)


def test_health_reflects_each_alias_move_although_the_spec_is_unchanged(versions):
    outcomes = ("Degraded", "Healthy", "Healthy", "Degraded")  # at first the alias is unknown
    assert list_healths(versions, "churn") == [h for one in outcomes for h in ("Progressing", one)]
    assert {one["metadata"]["generation"] for one in versions if name_of(one) == "churn"} == {1}


def test_each_alias_move_is_evaluated_and_the_outcome_written_back(git, versions):
    mlflow, stable = git.mlflow, get(git, "churn")["status"]["stable"]
    assert (stable["uri"], mlflow.champion) == ("models:/churn/2", 2)
    assert all("sluice.rollout.outcome" in mlflow.read_tags(version) for version in (1, 2, 3))
    assert mlflow.read_tags(3)["sluice.verdict.stage.churn-3"].startswith("RolledBack: Gate")


def test_the_interval_between_two_attempts_is_not_reported_as_healthy(versions):
    outcomes = ("Healthy", "Suspended", "Suspended")
    assert list_healths(versions, "hasty") == [h for one in outcomes for h in ("Progressing", one)]


def test_flux_and_argo_agree_on_the_health_of_every_version(git, versions):
    expected = [AS_FLUX[judge_like_argo(one)[0]] for one in versions]
    assert judge_like_flux(git.stage.plane, versions) == expected


@pytest.mark.parametrize(
    ("flipped", "phase", "health"),
    [(0, "Recommended", "Healthy"), (0.3, "NotRecommended", "Degraded")],
)
def test_health_reflects_the_outcome_in_log_only_mode(git, tmp_path, flipped, phase, health):
    with open_site(tmp_path) as site:
        site.apply()
        site.shadow(flipped)
        body = site.home.rollouts.find("fraud")
    assert (body["status"]["phase"], judge_like_argo(body)[0]) == (phase, health)
    assert judge_like_flux(git.stage.plane, [body]) == [AS_FLUX[health]]


def test_the_operator_owns_the_status_and_its_finalizer_and_nothing_else(versions):
    finalizer = {"f:metadata": {"f:finalizers": {'v:"sluice.dev/routes"': {}}}}
    entries = [entry for one in versions for entry in one["metadata"]["managedFields"]]
    others = [entry["fieldsV1"] for entry in entries if entry["manager"] != ARGO]
    assert finalizer in others
    assert [one for one in others if one != finalizer and one.keys() != {"f:status"}] == []


def test_seldon_objects_do_not_inherit_the_marker_used_for_pruning(git, versions):
    kinds = (SELDON_MODEL, SELDON_EXPERIMENT, SELDON_SERVER)
    made = [one for kind in kinds for one in git.stage.cluster.list(kind, NAMESPACE)]
    assert len(made) > 10
    assert [one for one in made if TRACKING.keys() & one["metadata"]["annotations"].keys()] == []


def test_a_second_team_with_the_same_name_in_one_ledger_waits_without_affecting_the_first(
    git, versions
):
    _, message = judge_like_argo(get(git, "twin", OTHER))
    assert "ModelDeployment stage/twin" in message
    assert "ledger" in message
    assert list(git.stage.cluster.list(SELDON_MODEL, OTHER)) == []
    assert list_healths(versions, "twin") == ["Progressing", "Healthy"]
    assert "NameUnique" not in json.dumps(get(git, "twin")["status"])


def test_the_model_of_the_examples_is_degraded_where_its_alias_is_unknown(git, versions):
    sync(git.stage.plane, (EXAMPLES / "models" / "churn.yaml").read_text(), OTHER)
    eventually(
        lambda: judge_like_argo(get(git, "churn", OTHER))[0] == "Degraded", within=60, every=0.2
    )


def test_a_team_cannot_resolve_a_model_in_another_teams_registry(git, versions):
    reasons = {one["reason"] for one in get(git, "lonely", OTHER)["status"]["conditions"]}
    assert {"AliasNotFound", "AliasUnresolved"} <= reasons


def test_a_pod_rejected_by_the_quota_is_reported_and_traffic_is_unchanged(git, versions):
    body = get(git, "cramped")
    told = "exceeded quota: team, requested: pods=1"
    assert told in judge_like_argo(body)[1]
    assert told in list_quota_events(git.stage, "cramped")[0]
    assert git.stage.weights("cramped") == {body["status"]["stable"]["name"]: 100}


def test_a_rollout_waits_while_the_model_quota_is_full_and_then_continues(git, versions):
    stage, before = git.stage, git.stage.weights("twin")
    set_quota(stage, {"count/models.mlops.seldon.io": "0"})
    git.commit("twin", BETTER, AT_ONCE)
    eventually(lambda: list_quota_events(stage, "twin"), within=60, every=0.2)
    assert "exceeded quota: team" in list_quota_events(stage, "twin")[0]
    assert stage.weights("twin") == before
    kubectl(stage.plane, "delete", "resourcequota", "team", "--namespace", NAMESPACE)
    stage.until("twin", lambda status: status["stable"]["uri"] == BETTER)
