"""The operator process enforces a GovernancePolicy that a real API server stores.

Timing and rare paths are tested with a simulated clock in tests/unit/operator/controller.
"""

from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_APPROVAL, SELDON_MODEL
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.kube.rbac import cluster_role
from support.eventually import eventually
from support.kube.shared_plane import borrow_control_plane
from support.operator.stage import BETTER, GOOD, NAMESPACE, Stage, stage_on
from support.rollout.clearance import (
    GOVERNANCE,
    OWNER,
    VALIDATOR,
    approval_body,
    digest_of,
    policy_body,
)

pytestmark = pytest.mark.timeout(600)
PLAN = {
    "strategy": {"type": "Canary", "ungated": True, "steps": [{"setWeight": 10}, {"pause": {}}]},
    "gates": [],
    "rollback": {"bake": "0s"},
    "progressDeadline": "10m",
    "governance": GOVERNANCE,
}


@pytest.fixture(scope="module")
def stage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    """A stage on which the deployment `early` has served since before the policy."""
    with (
        borrow_control_plane() as plane,
        stage_on(plane, tmp_path_factory.mktemp("stage"), has_metrics=False) as stage,
    ):
        stage.start_operator()
        deploy(stage, "early", GOOD)
        assert "governance" not in stage.until("early", serves(GOOD))
        stage.cluster.create(GOVERNANCE_POLICY, policy_body())
        stage.until("early", has_reason("StableUnapproved"))
        yield stage


def deploy(stage: Stage, name: str, uri: str, replicas: int = 1, **changes: Any) -> None:
    model = {"uri": uri, "digest": digest_of(uri), "replicas": replicas}
    stage.apply(name, uri, **PLAN | {"model": model} | changes)


def decide(stage: Stage, name: str, by: str, role: str, decision: str = "Approve") -> str:
    governance = stage.until(name, lambda status: "governance" in status)["governance"]
    digests = governance["digest"], governance["policyDigest"]
    body = approval_body(digests, by, role, decision, target=name)
    body["metadata"]["namespace"] = NAMESPACE
    stage.cluster.create(MODEL_APPROVAL, body)
    return body["metadata"]["name"]


def approve(stage: Stage, name: str) -> None:
    decide(stage, name, OWNER, "Owner")
    decide(stage, name, VALIDATOR, "Validator")


def serves(uri: str):
    return lambda status: status.get("phase") == "Healthy" and status["stable"]["uri"] == uri


def waits_for(text: str):
    return lambda status: status.get("code") == "WaitingForClearance" and text in status["message"]


def has_reason(reason: str):
    return lambda status: (
        ("Approved", reason)
        in {(one["type"], one["reason"]) for one in status.get("conditions", ())}
    )


def is_on_trial(status) -> bool:
    return status.get("phase") == "Paused" and status["traffic"].get("observedWeight") == 10


def list_loaded(stage: Stage, name: str) -> set[str]:
    selector = f"sluice.dev/deployment={name}"
    models = stage.cluster.list(SELDON_MODEL, NAMESPACE, selector=selector)
    return {one["spec"]["storageUri"] for one in models}


def test_a_model_runs_only_while_two_people_approve_it(stage):
    deploy(stage, "churn", GOOD)
    decide(stage, "churn", OWNER, "Owner")
    decide(stage, "churn", OWNER, "Validator")
    stage.until("churn", waits_for("already counts in another role"))
    assert list_loaded(stage, "churn") == set()
    decide(stage, "churn", VALIDATOR, "Validator")
    stable = stage.until("churn", serves(GOOD))["stable"]["name"]

    deploy(stage, "churn", BETTER)
    stage.until("churn", waits_for(BETTER))
    assert list_loaded(stage, "churn") == {GOOD}
    approve(stage, "churn")
    stage.until("churn", is_on_trial)

    deploy(stage, "churn", BETTER, noDataLimit="1h")
    status = stage.until("churn", waits_for("another rollout policy"))
    assert status["history"][-1]["outcome"] == "Withdrawn"
    eventually(lambda: stage.weights("churn") == {stable: 100})
    eventually(lambda: list_loaded(stage, "churn") == {GOOD}, within=60)

    deploy(stage, "churn", BETTER, replicas=2)
    candidate = stage.until("churn", is_on_trial)["candidate"]["name"]
    stage.ask("churn", "PromoteFull", candidate)
    stage.until("churn", serves(BETTER))

    revocation = decide(stage, "churn", VALIDATOR, "Validator", "Revoke")
    stage.until("churn", has_reason("StableLapsed"))
    stage.cluster.delete(MODEL_APPROVAL, NAMESPACE, revocation)
    eventually(lambda: stage.weights("churn") == {candidate: 100})
    stage.ask("churn", "Undo", candidate)
    status = stage.until("churn", lambda status: status["stable"]["uri"] == GOOD)
    assert [one["name"] for one in status["governance"]["refusals"]] == [revocation]

    eventually(lambda: stage.run_of("churn", 2).get("outcome") == "Withdrawn", within=60)
    rollouts = Rollouts(cluster=stage.cluster, namespace=NAMESPACE)
    assert {one.equal for one in rollouts.replay("churn", 2)} == {True}


def test_an_operator_that_cannot_read_policies_holds_rollouts_but_rolls_back(stage):
    deploy(stage, "early", BETTER)
    stage.until("early", waits_for(BETTER))
    approve(stage, "early")
    candidate = stage.until("early", is_on_trial)["candidate"]["name"]
    role = cluster_role()
    for rule in role["rules"]:
        rule["resources"] = [one for one in rule["resources"] if one != GOVERNANCE_POLICY.plural]
    stage.plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump(role))
    account = KubernetesClient(login(stage.login))
    eventually(lambda: not account.allowed("list", GOVERNANCE_POLICY), within=30)
    stage.end_operator(stage.operators[0])
    stage.start_operator()
    stage.until("early", has_reason("PolicyUnreadable"))

    stage.ask("early", "PromoteFull", candidate)
    stage.until("early", lambda status: "lastAction" in status and is_on_trial(status))
    stage.ask("early", "Abort", candidate)
    stage.until("early", lambda status: status["phase"] == "RolledBack")

    stage.plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump(cluster_role()))
    stage.until("early", has_reason("StableUnapproved"))
