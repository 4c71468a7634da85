"""An operator's lifecycle under the chart's roles uses all of their permissions and no others."""

from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import count
from typing import Any

import httpx
import pytest
from sluice_kube.resources import (
    AUTOSCALER,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    ROLLOUT_ACTION,
    ROLLOUT_RUN,
    SELDON_SERVER,
    VOLUME_CLAIM,
    Kind,
)
from sluice_operator.kube.rbac import PERMISSIONS
from support.eventually import eventually
from support.kube.control_plane_namespace import MERGE
from support.kube.shared_plane import borrow_control_plane
from support.kube.sluice_kinds import resource
from support.operator.stage import BETTER, BROKEN, GOOD, NAMESPACE, Stage, stage_on

Right = tuple[str, str, str]

TRIED = {
    "strategy": {
        "type": "Canary",
        "ungated": True,
        "steps": [{"setWeight": 10}, {"pause": {}}, {"setWeight": 100}],
    },
    "gates": [],
    "revisionHistoryLimit": 1,
}
WITH_SERVERS = TRIED | {"backend": {"type": "SeldonV2", "isolation": "Server"}}
OF_CORE_1 = TRIED | {"backend": {"type": "SeldonV1", "ingress": "Istio"}}
DEPLOYMENTS = {"with-servers": WITH_SERVERS, "of-core-1": OF_CORE_1}

ABOUT_ONESELF: Right = ("authorization.k8s.io", "selfsubjectaccessreviews", "create")
"""Every authenticated user may query their own permissions."""
ABOUT_OWNERS: Right = ("sluice.dev", "modeldeployments/finalizers", "update")
"""Not a request itself, but required to create an object with `blockOwnerDeletion`."""


@pytest.fixture(scope="module")
def stage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    """The stage after the operator has performed every kind of operation."""
    with (
        borrow_control_plane() as plane,
        stage_on(plane, tmp_path_factory.mktemp("stage"), has_metrics=False) as stage,
    ):
        live(stage)
        yield stage


def live(stage: Stage) -> None:
    """Run two rollouts with a leader change, approvals, conflicts, a rollback and deletions."""
    first = stage.start_operator()
    for name, spec in DEPLOYMENTS.items():
        stage.apply(name, GOOD, **spec)
    for name, spec in DEPLOYMENTS.items():
        stage.until(name, is_healthy)
        stage.apply(name, BETTER, **spec)
    on_trial = {name: stage.until(name, is_on_trial)["candidate"]["name"] for name in DEPLOYMENTS}
    claim_volume(stage, on_trial["with-servers"])
    # an operator that is limited to named namespaces needs these permissions
    stage.start_operator(NAMESPACES=NAMESPACE)
    stage.end_operator(first)
    for name, revision in on_trial.items():
        stage.ask(name, "Promote", revision)
    for name in DEPLOYMENTS:
        stage.until(name, is_promoted)
        eventually(lambda name=name: stage.get(ROLLOUT_RUN, f"{name}-1") == {}, every=0.2)
    provoke_conflicts(stage)
    stage.apply("with-servers", BROKEN, **WITH_SERVERS)
    sent_home = stage.until("with-servers", is_rolled_back)["history"][-1]["revision"]["name"]
    eventually(lambda: stage.get(SELDON_SERVER, sent_home) == {}, within=60, every=0.2)
    scale(stage)
    report_incident(stage)
    for name in DEPLOYMENTS:
        command = ("delete", "modeldeployment", name, "-n", NAMESPACE, "--timeout=60s", "--wait")
        assert stage.plane.kubectl(*command).returncode == 0


def claim_volume(stage: Stage, server: str) -> None:
    """Create the claim that a Server's StatefulSet would create."""
    metadata = {"name": server, "namespace": NAMESPACE, "labels": {"seldon-server-name": server}}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    stage.cluster.create(VOLUME_CLAIM, {"metadata": metadata, "spec": spec})


def scale(stage: Stage) -> None:
    """Make the operator create an autoscaler and then change it."""
    stable = stage.until("with-servers", is_rolled_back)["stable"]["name"]
    for most in (2, 3):
        stage.apply("with-servers", BROKEN, **WITH_SERVERS, autoscaling={"maxReplicas": most})
        eventually(
            lambda most=most: (
                stage.get(AUTOSCALER, stable).get("spec", {}).get("maxReplicas") == most + 1
            ),
            within=60,
            every=0.2,
        )


def report_incident(stage: Stage) -> None:
    """Make the operator read a monitor's event."""
    name = "of-core-1"
    body = {"metadata": {"name": name, "namespace": NAMESPACE}, "spec": {"deployment": name}}
    event = {"id": "msg_1", "type": "incident_opened", "time": datetime.now(UTC).isoformat()}
    status = {"state": "Alarm", "events": [event]}
    stage.cluster.replace_status(
        MODEL_MONITOR, {**stage.cluster.create(MODEL_MONITOR, body), "status": status}
    )
    stage.until(name, lambda status: status.get("lastMonitorEvent") == "msg_1")


def is_healthy(status) -> bool:
    return status.get("phase") == "Healthy"


def is_on_trial(status) -> bool:
    return status.get("traffic", {}).get("observedWeight") == 10


def is_rolled_back(status) -> bool:
    return status.get("phase") == "RolledBack"


def is_promoted(status) -> bool:
    return is_healthy(status) and status["stable"]["uri"] == BETTER


def provoke_conflicts(stage: Stage) -> None:
    """Edit a deployment and an action while the operator writes their statuses."""
    name, numbers = next(iter(DEPLOYMENTS)), count(1)

    def edit_deployment() -> bool:
        for _ in range(5):  # each edit needs a new status, which the next edit overtakes
            patch(client, MODEL_DEPLOYMENT, name, spec={"rollback": {"bake": f"{next(numbers)}s"}})
        return right(MODEL_DEPLOYMENT, "get") in used(stage)

    def annotate(action: str) -> bool:
        metadata = {"annotations": {"edit": str(next(numbers))}}
        return "status" in patch(client, ROLLOUT_ACTION, action, metadata=metadata)

    def edit_action() -> bool:
        action = stage.ask(name, "Promote", "unknown")
        eventually(lambda: annotate(action), within=60, every=0)
        return right(ROLLOUT_ACTION, "get") in used(stage)

    with stage.plane.client() as client:
        eventually(edit_deployment, within=120)
        eventually(edit_action, within=120)


def patch(client: httpx.Client, kind: Kind, name: str, **fields: Any) -> Any:
    path = resource(NAMESPACE, kind.plural, name)
    return client.patch(path, json=fields, headers=MERGE).raise_for_status().json()


def right(kind: Kind, verb: str) -> Right:
    return kind.group, kind.plural, verb


def used(stage: Stage) -> set[Right]:
    """The permissions that were used, according to the API server's audit log."""
    return {(one.group, one.resource, one.verb) for one in stage.asked()}


def granted() -> set[Right]:
    return {(one.kind.group, one.resource, verb) for one in PERMISSIONS for verb in one.verbs}


def test_no_request_is_forbidden(stage):
    assert [one for one in stage.asked() if one.code == httpx.codes.FORBIDDEN] == []


def test_every_request_is_in_the_table(stage):
    assert used(stage) - granted() == {ABOUT_ONESELF}


def test_every_permission_in_the_table_is_used(stage):
    unused = granted() - used(stage)
    # applying a missing object needs both verbs, but the audit log records only a patch
    makings = {(group, what, "create") for group, what, verb in used(stage) if verb == "patch"}
    assert unused - makings == {ABOUT_OWNERS}
