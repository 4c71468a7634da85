"""Why a workload is not ready, according to its status and the status of its Pods."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from sluice.services.doctor.result import CheckResult, CheckStatus
from support.cli.printed import find_numbers
from support.kube.canned_api import (
    APPS,
    FORBIDDEN,
    NAMESPACED,
    examine,
    listing,
)
from support.messages import assert_message

LABELS = {"app.kubernetes.io/name": "ledger", "app.kubernetes.io/instance": "sluice"}


def deployment(ready: int = 0, **status: Any) -> dict[str, Any]:
    return {
        "kind": "Deployment",
        "metadata": {"name": "sluice-ledger", "namespace": "sluice", "generation": 3},
        "spec": {"replicas": 1, "selector": {"matchLabels": LABELS}},
        "status": {"readyReplicas": ready, "updatedReplicas": 1, "observedGeneration": 3, **status},
    }


def pod(*states: dict[str, Any], **status: Any) -> dict[str, Any]:
    metadata = {"name": "sluice-ledger-1", "labels": {**LABELS, "pod-template-hash": "x"}}
    return {"metadata": metadata, "status": {"containerStatuses": list(states), **status}}


def container(**state: Any) -> dict[str, Any]:
    return {"name": "ledger", "image": "sluice-ledger:0.1.0", **state}


def waiting(reason: str, message: str = "") -> dict[str, Any]:
    return {"waiting": {"reason": reason, "message": message}}


CRASHED = container(
    state=waiting("CrashLoopBackOff", "back-off 40s"),
    lastState={"terminated": {"reason": "Error", "exitCode": 1}},
    restartCount=4,
)


def judged(workload: dict[str, Any], *pods: dict[str, Any], log: Any = FORBIDDEN) -> CheckResult:
    is_job = workload["kind"] == "Job"
    answers = {
        "/apis/batch/v1/namespaces/sluice/jobs" if is_job else f"{APPS}/deployments": listing(
            workload
        ),
        f"{NAMESPACED}/pods": listing(*pods),
        f"{NAMESPACED}/pods/sluice-ledger-1/log": log,
    }
    (found,) = examine("release", answers)
    return found


def test_a_workload_with_all_pods_ready_is_ok():
    found = judged(deployment(ready=1))
    assert (found.status, found.object) == (CheckStatus.OK, "deployment sluice-ledger")
    assert find_numbers(found.message) == [1, 1]
    assert_message(found.message)


def test_a_workload_with_an_unobserved_generation_is_not_ready():
    assert judged(deployment(ready=1, observedGeneration=2)).status is CheckStatus.FAILURE


def test_an_old_ready_pod_does_not_hide_a_stuck_update():
    found = judged(
        deployment(ready=1, updatedReplicas=0), pod(container(state=waiting("ErrImagePull")))
    )
    assert found.object == "pod sluice-ledger-1"
    assert find_numbers(found.message) == [1, 1, 0]
    assert_message(found.message)


def test_a_workload_scaled_to_zero_is_ready():
    nothing = deployment()
    nothing["spec"]["replicas"] = 0
    assert judged(nothing).status is CheckStatus.OK


def test_a_job_is_done_when_it_has_succeeded():
    job = {"kind": "Job", "metadata": {"name": "buckets"}, "spec": {}, "status": {}}
    assert judged(job).status is CheckStatus.FAILURE
    assert judged(job | {"status": {"succeeded": 1}}).status is CheckStatus.OK


def test_an_image_pull_failure_is_reported():
    message = 'Back-off pulling image "sluice-ledger:0.1.0"'
    found = judged(deployment(), pod(container(state=waiting("ImagePullBackOff", message))))
    assert (found.status, found.object) == (CheckStatus.FAILURE, "pod sluice-ledger-1")
    assert_message(found.message, "sluice-ledger:0.1.0")
    assert found.next_command == "kubectl describe pod sluice-ledger-1 --namespace sluice"


def test_a_crash_is_reported_with_the_last_line_of_its_log():
    log = "starting\nSLUICE_LEDGER_DATABASE: no such setting\n\n"
    found = judged(deployment(), pod(CRASHED), log=log)
    assert_message(found.message, "Error", 1, 4)
    assert "SLUICE_LEDGER_DATABASE: no such setting" in found.message
    assert found.next_command == (
        "kubectl logs sluice-ledger-1 --container ledger --previous --tail 50 --namespace sluice"
    )


def test_a_crash_without_a_log_is_still_reported():
    assert_message(judged(deployment(), pod(CRASHED)).message, 1)


def test_an_unschedulable_pod_is_reported_with_the_scheduler_message():
    words = "0/1 nodes are available: 1 Insufficient memory."
    unplaced = {"type": "PodScheduled", "status": "False", "message": words}
    found = judged(deployment(), pod(conditions=[unplaced]))
    assert words in found.message


def test_a_missing_secret_key_is_reported_with_the_kubelet_message():
    words = "couldn't find key token in Secret sluice/sluice-ledger"
    found = judged(deployment(), pod(container(state=waiting("CreateContainerConfigError", words))))
    assert f"CreateContainerConfigError: {words}" in found.message


def test_a_failing_init_container_is_reported():
    failing = container(state=waiting("ErrImagePull", "not found")) | {"name": "prepare"}
    found = judged(deployment(), pod(container(), initContainerStatuses=[failing]))
    assert_message(found.message, "prepare", "sluice-ledger:0.1.0")


def test_a_running_container_that_is_not_ready_suggests_reading_its_log():
    found = judged(deployment(), pod(container(state={"running": {}}, ready=False)))
    assert_message(found.message)
    assert found.next_command.startswith("kubectl logs sluice-ledger-1 --container ledger --tail")


def test_an_evicted_pod_is_reported_with_the_reason():
    evicted = pod(phase="Failed", reason="Evicted", message="low on ephemeral-storage")
    found = judged(deployment(), evicted)
    assert (found.status, found.object) == (CheckStatus.FAILURE, "pod sluice-ledger-1")
    assert found.message.startswith("low on ephemeral-storage (")


def test_a_ready_pod_has_no_problem():
    ready = pod(container(state={"running": {}}, ready=True, restartCount=9))
    assert judged(deployment(), ready).object == "deployment sluice-ledger"


def test_a_workload_that_cannot_create_pods_is_reported_with_the_reason():
    refusal = {"type": "ReplicaFailure", "status": "True", "message": "exceeded quota: memory"}
    found = judged(deployment(conditions=[refusal]))
    assert found.object == "deployment sluice-ledger"
    assert "exceeded quota: memory" in found.message
    assert found.next_command == "kubectl describe deployment sluice-ledger --namespace sluice"


def test_pods_of_other_workloads_are_ignored():
    other = pod(container(state=waiting("ImagePullBackOff")))
    other["metadata"]["labels"] = {"app.kubernetes.io/name": "mlflow"}
    assert judged(deployment(), other).object == "deployment sluice-ledger"


def helm_state(version: int, status: str) -> dict[str, Any]:
    return {"metadata": {"labels": {"version": str(version), "status": status}}}


def judged_by_helm(states: list[dict[str, Any]]) -> CheckResult:
    answers = {
        f"{APPS}/deployments": listing(deployment()),
        f"{NAMESPACED}/secrets": listing(*states),
    }
    found, _ = examine("release", answers)
    return found


def test_the_newest_helm_revision_is_chosen_numerically():
    states = [helm_state(9, "superseded"), helm_state(10, "failed")]
    found = judged_by_helm(states)
    assert (found.status, found.next_command) == (
        CheckStatus.FAILURE,
        "helm history sluice --namespace sluice",
    )


def test_a_deployed_helm_release_is_ok():
    found = judged_by_helm([helm_state(2, "deployed")])
    assert found.status is CheckStatus.OK


@pytest.mark.parametrize(
    ("others", "command"),
    [
        ([], "helm upgrade --install sluice helm/sluice --create-namespace --namespace sluice"),
        (
            [{"metadata": {"labels": {"app.kubernetes.io/instance": "prod"}}}],
            "helm list --all --namespace sluice",
        ),
    ],
)
def test_a_missing_release_suggests_installing_it_or_listing_the_others(others, command):
    selector = "app.kubernetes.io/part-of=sluice,app.kubernetes.io/instance"
    path = f"{APPS}/deployments?labelSelector={selector}"
    (found,) = examine("release", {path: listing(*others)})
    assert (found.status, found.next_command) == (CheckStatus.FAILURE, command)


def made(body: dict[str, Any], **ago: float) -> dict[str, Any]:
    stamp = (datetime.now(UTC) - timedelta(**ago)).isoformat()
    return body | {"metadata": {**body["metadata"], "creationTimestamp": stamp}}


def test_old_ready_pods_do_not_hide_an_image_pull_failure_of_a_new_one():
    """A Deployment starts the new Pod first, so one Pod is ready and another is up to date."""
    unpulled = pod(container(state=waiting("ImagePullBackOff", "not found")))
    found = judged(deployment(ready=1, replicas=2, updatedReplicas=1), unpulled)
    assert (found.status, found.object) == (CheckStatus.FAILURE, "pod sluice-ledger-1")
    assert find_numbers(found.message) == [1, 1, 1]
    assert_message(found.message)


@pytest.mark.parametrize(
    "state",
    [
        container(state={"running": {}}, ready=False),
        container(state=waiting("ContainerCreating")),
    ],
)
@pytest.mark.parametrize(
    ("seconds", "verdict"),
    [(85, CheckStatus.WARNING), (900, CheckStatus.FAILURE)],
    ids=["new", "old"],
)
def test_a_starting_pod_has_a_grace_period(state, seconds, verdict):
    assert judged(deployment(), made(pod(state), seconds=seconds)).status is verdict


@pytest.mark.parametrize("state", [CRASHED, container(state=waiting("ErrImagePull"))])
def test_a_permanent_pod_problem_fails_immediately(state):
    assert judged(deployment(), made(pod(state), seconds=2)).status is CheckStatus.FAILURE


def test_a_workload_without_pods_yet_is_starting():
    assert judged(made(deployment(), seconds=1)).status is CheckStatus.WARNING
    progress = {"type": "Progressing", "status": "True", "lastUpdateTime": "2026-01-01T00:00:00Z"}
    assert judged(made(deployment(conditions=[progress]), seconds=1)).status is CheckStatus.FAILURE


def test_a_pending_helm_upgrade_has_a_grace_period():
    states = [made(helm_state(3, "pending-upgrade"), seconds=30)]
    assert judged_by_helm(states).status is CheckStatus.WARNING
    states = [made(helm_state(3, "pending-upgrade"), hours=1)]
    assert judged_by_helm(states).status is CheckStatus.FAILURE
