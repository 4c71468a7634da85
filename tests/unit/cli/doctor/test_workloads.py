"""What keeps a workload from being ready, from what Kubernetes says of it and of its Pods."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from sluice_cli.doctor.result import CheckResult, CheckStatus
from sluice_cli.doctor.suggested_commands import SuggestedCommands
from sluice_cli.doctor.workloads import (
    check_helm_status,
    check_missing_release,
    check_workload,
    count_ready_pods,
    find_pod_problem,
)
from support.cli.printed import find_numbers
from support.kube.canned_api import NAMESPACED, site_at, site_of
from support.messages import assert_message

LABELS = {"app.kubernetes.io/name": "ledger", "app.kubernetes.io/instance": "sluice"}
SITE = site_at("http://127.0.0.1:9")
REMEDY = SuggestedCommands(namespace="sluice", release="sluice")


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


def judged(workload: dict[str, Any], *pods: dict[str, Any]) -> CheckResult:
    (found,) = check_workload(workload, pods, SITE)
    return found


def test_a_workload_with_all_of_its_pods_is_well():
    found = judged(deployment(ready=1))
    assert (found.status, found.object) == (CheckStatus.OK, "deployment sluice-ledger")
    assert find_numbers(found.message) == [1, 1]
    assert_message(found.message)


def test_a_workload_whose_last_change_nobody_has_seen_is_not_ready():
    assert not count_ready_pods(deployment(ready=1, observedGeneration=2)).done


def test_a_change_that_does_not_come_to_an_end_hides_behind_no_old_pod():
    found = judged(
        deployment(ready=1, updatedReplicas=0), pod(container(state=waiting("ErrImagePull")))
    )
    assert found.object == "pod sluice-ledger-1"
    assert find_numbers(found.message) == [1, 1, 0]
    assert_message(found.message)


def test_a_workload_that_is_scaled_to_nothing_is_well():
    nothing = deployment()
    nothing["spec"]["replicas"] = 0
    assert count_ready_pods(nothing).done


def test_a_job_is_done_when_it_has_ended_well():
    job = {"kind": "Job", "metadata": {"name": "buckets"}, "spec": {}, "status": {}}
    assert not count_ready_pods(job).done
    assert count_ready_pods(job | {"status": {"succeeded": 1}}).done


def test_an_image_that_cannot_be_had_is_named():
    message = 'Back-off pulling image "sluice-ledger:0.1.0"'
    found = judged(deployment(), pod(container(state=waiting("ImagePullBackOff", message))))
    assert (found.status, found.object) == (CheckStatus.FAILURE, "pod sluice-ledger-1")
    assert_message(found.message, "sluice-ledger:0.1.0")
    assert found.next_command == "kubectl describe pod sluice-ledger-1 --namespace sluice"


def test_a_crash_is_told_with_the_last_line_of_its_log():
    log = f"{NAMESPACED}/pods/sluice-ledger-1/log"
    with site_of({log: (200, "starting\nSLUICE_LEDGER_DATABASE: no such setting\n\n")}) as site:
        (found,) = check_workload(deployment(), [pod(CRASHED)], site)
    assert_message(found.message, "Error", 1, 4)
    assert "SLUICE_LEDGER_DATABASE: no such setting" in found.message
    assert found.next_command == (
        "kubectl logs sluice-ledger-1 --container ledger --previous --tail 50 --namespace sluice"
    )


def test_a_crash_whose_log_is_gone_is_told_all_the_same():
    assert_message(judged(deployment(), pod(CRASHED)).message, 1)


def test_a_pod_that_no_node_takes_is_told_with_the_scheduler_s_words():
    words = "0/1 nodes are available: 1 Insufficient memory."
    unplaced = {"type": "PodScheduled", "status": "False", "message": words}
    found = judged(deployment(), pod(conditions=[unplaced]))
    assert words in found.message


def test_a_secret_without_the_key_is_told_in_the_kubelet_s_words():
    words = "couldn't find key token in Secret sluice/sluice-ledger"
    found = judged(deployment(), pod(container(state=waiting("CreateContainerConfigError", words))))
    assert f"CreateContainerConfigError: {words}" in found.message


def test_what_prepares_a_pod_may_be_what_fails():
    failing = container(state=waiting("ErrImagePull", "not found")) | {"name": "prepare"}
    found = judged(deployment(), pod(container(), initContainerStatuses=[failing]))
    assert_message(found.message, "prepare", "sluice-ledger:0.1.0")


def test_a_container_that_runs_and_is_not_ready_has_a_log_to_read():
    found = judged(deployment(), pod(container(state={"running": {}}, ready=False)))
    assert_message(found.message)
    assert found.next_command.startswith("kubectl logs sluice-ledger-1 --container ledger --tail")


def test_a_pod_that_was_evicted_says_why():
    found = find_pod_problem(
        pod(phase="Failed", reason="Evicted", message="low on ephemeral-storage")
    )
    assert found is not None
    assert found.message == "low on ephemeral-storage"


def test_a_pod_that_is_ready_is_in_no_trouble():
    assert (
        find_pod_problem(pod(container(state={"running": {}}, ready=True, restartCount=9))) is None
    )


def test_a_workload_that_may_not_make_pods_says_why_itself():
    refusal = {"type": "ReplicaFailure", "status": "True", "message": "exceeded quota: memory"}
    found = judged(deployment(conditions=[refusal]))
    assert found.object == "deployment sluice-ledger"
    assert "exceeded quota: memory" in found.message
    assert found.next_command == "kubectl describe deployment sluice-ledger --namespace sluice"


def test_pods_of_other_workloads_are_not_its_own():
    other = pod(container(state=waiting("ImagePullBackOff")))
    other["metadata"]["labels"] = {"app.kubernetes.io/name": "mlflow"}
    assert judged(deployment(), other).object == "deployment sluice-ledger"


def helm_state(version: int, status: str) -> dict[str, Any]:
    return {"metadata": {"labels": {"version": str(version), "status": status}}}


def test_the_newest_revision_counts_by_number():
    states = [helm_state(9, "superseded"), helm_state(10, "failed")]
    (found,) = check_helm_status(states, SITE)
    assert (found.status, found.next_command) == (
        CheckStatus.FAILURE,
        "helm history sluice --namespace sluice",
    )


def test_a_release_that_helm_finished_is_well():
    (found,) = check_helm_status([helm_state(2, "deployed")], SITE)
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
def test_a_release_that_is_not_there_may_have_another_name(others, command):
    found = check_missing_release(others, SITE)
    assert (found.status, found.next_command) == (CheckStatus.FAILURE, command)


def made(body: dict[str, Any], **ago: float) -> dict[str, Any]:
    stamp = (datetime.now(UTC) - timedelta(**ago)).isoformat()
    return body | {"metadata": {**body["metadata"], "creationTimestamp": stamp}}


def test_old_pods_that_still_answer_do_not_hide_a_new_one_without_its_image():
    """A Deployment starts the new Pod first: one is ready, and one is of the last change."""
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
def test_a_pod_may_take_its_time_to_start(state, seconds, verdict):
    assert judged(deployment(), made(pod(state), seconds=seconds)).status is verdict


@pytest.mark.parametrize("state", [CRASHED, container(state=waiting("ErrImagePull"))])
def test_what_does_not_pass_by_itself_fails_from_the_first_second(state):
    assert judged(deployment(), made(pod(state), seconds=2)).status is CheckStatus.FAILURE


def test_a_workload_whose_pods_are_not_made_yet_is_starting():
    assert judged(made(deployment(), seconds=1)).status is CheckStatus.WARNING
    progress = {"type": "Progressing", "status": "True", "lastUpdateTime": "2026-01-01T00:00:00Z"}
    assert judged(made(deployment(conditions=[progress]), seconds=1)).status is CheckStatus.FAILURE


def test_helm_may_still_be_at_work():
    states = [made(helm_state(3, "pending-upgrade"), seconds=30)]
    assert next(check_helm_status(states, SITE)).status is CheckStatus.WARNING
    states = [made(helm_state(3, "pending-upgrade"), hours=1)]
    assert next(check_helm_status(states, SITE)).status is CheckStatus.FAILURE
