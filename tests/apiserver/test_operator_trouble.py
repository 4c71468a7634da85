"""The operator process under faults: crashes, outages, missing permissions and wrong responses.

The tests depend on each other and run in this order. One replica starts with every installation
fault, and the tests repair them one by one. Then one rollout survives two crashes, while
the receiver of its notifications is down.
"""

import re
import subprocess
import sys
from collections.abc import Generator, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass

import httpx
import pytest
import yaml
from sluice_kube.error_response import USER_REMEDY
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.controller.manager import LEADING, NOT_READY
from sluice_operator.kube.rbac import cluster_role, lease_role
from support.eventually import eventually
from support.kube.shared_plane import borrow_control_plane
from support.operator.stage import (
    BETTER,
    CANARY,
    GOOD,
    NAMESPACE,
    SELDON_CRDS,
    Stage,
    stage_on,
)
from support.operator.statuses import condition, in_phase
from support.servers.otlp import read_attributes, read_metrics, read_spans
from support.servers.receiver import Endpoint, run_endpoint

pytestmark = pytest.mark.stress

USER, ELSEWHERE = "restricted", "elsewhere"
EXPERIMENTS = "experiments.mlops.seldon.io"
NO_READING = {"models": {"list", "watch"}}
NO_WRITING = {"experiments": {"create", "patch"}}
STEPS = [{"setWeight": 10}, {"pause": {}}, {"setWeight": 50}, {"pause": {}}]
PAUSING = {"type": "Canary", "ungated": True, "steps": [*STEPS, {"setWeight": 100}]}


@dataclass(frozen=True)
class Installation:
    """A stage whose first replica has been launched."""

    stage: Stage
    health: str
    """The URL of the first replica's probes."""
    receiver: Endpoint
    collector: Endpoint


@contextmanager
def reporting_to(stage: Stage, collector: Endpoint) -> Generator[None]:
    """Make the replicas that start in the block send notifications and telemetry."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SLUICE_RECEIVERS_FILE", str(stage.folder / "receivers.yaml"))
        patch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.origin)
        patch.setenv("OTEL_METRIC_EXPORT_INTERVAL", "2000")
        patch.setenv("OTEL_BSP_SCHEDULE_DELAY", "200")
        yield


def define_receiver(stage: Stage, url: str) -> None:
    receiver = {"name": "hook", "url": url, "signingKey": f"whsec_{'A' * 32}"}
    (stage.folder / "receivers.yaml").write_text(yaml.safe_dump({"receivers": [receiver]}))


@pytest.fixture(scope="module")
def installation(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Installation]:
    """Permissions and one Seldon CRD are missing, and the Prometheus URL points to Envoy."""
    with (
        run_endpoint() as receiver,
        run_endpoint() as collector,
        borrow_control_plane() as plane,
        stage_on(plane, tmp_path_factory.mktemp("stage"), has_metrics=False) as stage,
    ):
        kubectl(stage, "delete", "crd", EXPERIMENTS)
        kubectl(stage, "create", "namespace", ELSEWHERE)
        grant_all_but(stage, NO_READING | NO_WRITING)
        kubectl(stage, "create", "clusterrolebinding", USER, "--clusterrole", USER, "--user", USER)
        metadata = {"name": "not-ours", "namespace": ELSEWHERE}
        spec = CANARY | {"model": {"uri": GOOD}}
        stage.cluster.create(MODEL_DEPLOYMENT, {"metadata": metadata, "spec": spec})
        stage.apply("churn", GOOD, progressDeadline="10m")
        receiver.status = 503
        define_receiver(stage, receiver.origin)
        with reporting_to(stage, collector):
            health = stage.launch_operator(
                KUBECONFIG=str(plane.kubeconfig_for(USER)),
                PROMETHEUS_URL=stage.envoy_url,
                NAMESPACES=NAMESPACE,
            )
        yield Installation(stage, health, receiver, collector)


@pytest.fixture
def stage(installation: Installation) -> Stage:
    return installation.stage


def kubectl(stage: Stage, *words: str, stdin: str = "") -> None:
    done = stage.plane.kubectl(*words, stdin=stdin)
    assert done.returncode == 0, done.stderr


def grant_all_but(stage: Stage, missing: Mapping[str, set[str]]) -> None:
    """Grant the user the operator's permissions, except for some verbs on some resources."""
    role = cluster_role()
    role["metadata"]["name"] = USER
    role["rules"] = [
        rule | {"resources": [plural], "verbs": verbs}
        for rule in (*role["rules"], *lease_role()["rules"])
        for plural in rule["resources"]
        if (verbs := sorted(set(rule["verbs"]) - missing.get(plural, set())))
    ]
    kubectl(stage, "apply", "-f", "-", stdin=yaml.safe_dump(role))


def await_log(stage: Stage, words: str) -> None:
    eventually(lambda: words in stage.log_of(0), within=120, every=0.1)


def await_stall(stage: Stage, words: str) -> str:
    """Return the message of the condition Stalled, once it is true and contains the words."""

    def is_stalled(status) -> bool:
        stalled = condition(status, "Stalled")
        return stalled.get("status") == "True" and words in stalled["message"]

    return condition(stage.until("churn", is_stalled), "Stalled")["message"]


def is_paused_at(weight: int):
    return lambda status: (
        (status["phase"], status["traffic"]["desiredWeight"]) == ("Paused", weight)
    )


def test_an_operator_that_cannot_read_a_kind_reports_it_and_does_not_lead(stage, installation):
    await_log(stage, 'cannot list resource "models" in API group "mlops.seldon.io"')
    answer = httpx.get(f"{installation.health}/readyz", trust_env=False)
    assert answer.status_code == httpx.codes.SERVICE_UNAVAILABLE
    assert NOT_READY in answer.text
    assert "status" not in stage.get(MODEL_DEPLOYMENT, "churn")
    grant_all_but(stage, NO_WRITING)
    await_log(stage, LEADING % "replica-0")


def test_an_engine_that_is_not_installed_is_reported(stage):
    assert "CRD" in await_stall(stage, "Seldon Core 2")


def test_a_missing_permission_is_reported_with_verb_and_resource(stage):
    kubectl(stage, "apply", "--server-side", "-f", str(SELDON_CRDS))
    for verb in ("create", "patch"):
        await_log(stage, f"{verb} {EXPERIMENTS}")
    message = await_stall(stage, USER_REMEDY)
    assert re.search(r"cannot (create|patch) resource \"experiments\"", message)
    assert "Experiment stage/churn" in message


def test_the_first_model_is_adopted_once_the_installation_is_repaired(stage):
    grant_all_but(stage, {})
    stage.until("churn", in_phase("Healthy", GOOD))


def test_no_candidate_gets_traffic_if_the_prometheus_url_is_another_service(stage):
    stage.apply("churn", f"{BETTER}-unseen")
    status = stage.until("churn", lambda status: status.get("code") == "WaitingForMetricsSource")
    assert status["traffic"]["desiredWeight"] == 0
    assert condition(status, "CandidateReady")["status"] == "True"
    assert condition(status, "MetricsAvailable")["status"] == "False"
    assert all("Prometheus" in gate["error"] for gate in status["gates"])


def test_nothing_is_written_to_other_namespaces(stage):
    body = stage.cluster.get(MODEL_DEPLOYMENT, ELSEWHERE, "not-ours")
    assert ("status" in body, "finalizers" in body["metadata"]) == (False, False)


def test_a_standby_continues_what_a_killed_leader_began(stage, installation):
    # with the wrong Prometheus URL, the compatibility check would hold the rollout for 90 seconds
    stage.end_operator(stage.operators[0])
    with reporting_to(stage, installation.collector):
        leader = stage.start_operator()
    eventually(lambda: LEADING % "replica-1" in stage.log_of(1), every=0.1)
    stage.apply("churn", BETTER, strategy=PAUSING, gates=[])
    with reporting_to(stage, installation.collector):
        stage.start_operator()
    candidate = stage.until("churn", is_paused_at(10))["candidate"]["name"]
    leader.kill()
    stage.ask("churn", "Promote", candidate)
    stage.until("churn", is_paused_at(50))
    assert LEADING % "replica-2" in stage.log_of(2)


def test_a_rollout_survives_an_api_server_crash(stage):
    status = stage.until("churn", is_paused_at(50))
    stage.plane.restart_api_server()
    eventually(lambda: promote(stage, status["candidate"]["name"]), within=60, every=0.5)
    stage.until("churn", in_phase("Healthy", BETTER))
    outcome = eventually(lambda: stage.run_of("churn", status["attempt"]).get("outcome"), every=0.2)
    assert outcome == "Promoted"


def test_no_notification_was_lost_in_the_crashes_and_the_receiver_outage(stage, installation):
    def has_reason(reason: str):
        return lambda status: condition(status, "NotificationsDelivered")["reason"] == reason

    stage.until("churn", has_reason("DeliveryFailed"))
    installation.receiver.status = 200
    define_receiver(stage, f"{installation.receiver.origin}/new")  # ends the backoff
    stage.until("churn", has_reason("NothingPending"))
    events = {one.json["id"]: one.json for one in installation.receiver.accepted}.values()
    ours = (one for one in events if one["data"]["namespace"] == NAMESPACE)
    assert [one["type"].rpartition(".")[2] for one in ours] == [
        *("started", "promoted", "started", "rolled_back"),
        *("started", "waiting", "waiting", "promoted"),
    ]


def test_the_second_leader_exports_the_trace_and_its_metrics(installation):
    def find_outcomes() -> set[tuple[int, str]]:
        spans = (one for one in read_spans(installation.collector) if one.name == "rollout")
        found = (read_attributes(one.attributes) for one in spans)
        return {(one["sluice.attempt"], one["sluice.outcome"]) for one in found}

    eventually(lambda: (3, "Promoted") in find_outcomes(), every=0.2)
    metrics = read_metrics(installation.collector)
    assert {"sluice_turn_seconds", "sluice_notifications_total"} <= metrics.keys()


def promote(stage: Stage, revision: str) -> str:
    """Return the name of the action, or nothing while the API server is unavailable."""
    with suppress(UnavailableError):
        return stage.ask("churn", "Promote", revision)
    return ""


def test_an_unknown_setting_stops_the_process_and_is_named():
    command = (sys.executable, "-m", "sluice_operator.controller")
    variables = {"SLUICE_POLL_SECOND": "1"}
    done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert re.search(r"SLUICE_POLL_SECOND\b.*SLUICE_POLL_SECONDS", done.stderr)
