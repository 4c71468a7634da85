"""Checks of leader election and of ModelDeployments that need attention."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from sluice.services.doctor.result import CheckResult, CheckStatus
from support.kube.canned_api import (
    APPS,
    examine,
    listing,
    operator_deployment,
    results_of,
    site_of,
)
from support.messages import assert_message

LOGS = "kubectl logs deployment/sluice-operator --tail 50 --namespace sluice"


def judged(lease: dict[str, Any] | None) -> CheckResult:
    path = "/apis/coordination.k8s.io/v1/namespaces/sluice/leases/sluice-operator"
    operator = operator_deployment(lease_namespace="sluice")
    answers = {f"{APPS}/deployments": listing(operator)} | ({path: lease} if lease else {})
    return examine("operator", answers)[0]


def lease(holder: str, **ago: float) -> dict[str, Any]:
    renewed = datetime.now(UTC) - timedelta(**ago)
    return {"spec": {"holderIdentity": holder, "renewTime": renewed.isoformat()}}


def test_a_lease_that_is_renewed_has_a_leader():
    found = judged(lease("operator-1", seconds=5))
    assert (found.status, found.object) == (CheckStatus.OK, "lease sluice-operator")
    assert_message(found.message, "operator-1")


def test_an_expired_lease_has_no_leader():
    found = judged(lease("operator-1", minutes=10))
    assert (found.status, found.next_command) == (CheckStatus.FAILURE, LOGS)
    assert_message(found.message, "operator-1", mask=[r"(?<!-)\b\d[\d:.TZ+-]*"])


def test_a_released_lease_has_no_leader():
    assert_message(judged(lease("", seconds=5)).message)


def test_a_missing_lease_is_a_failure():
    found = judged(None)
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message)


def deployment(**conditions: str) -> dict[str, Any]:
    known = [
        {"type": kind, "status": status, "reason": "Because", "message": "it is so"}
        for kind, status in conditions.items()
    ]
    return {
        "metadata": {"name": "churn", "namespace": "shop"},
        "status": {"conditions": known},
    }


def reported(body: dict[str, Any]) -> CheckResult:
    _, found = examine("operator", {"/apis/sluice.dev/v1alpha1/modeldeployments": listing(body)})
    return found


def test_conditions_that_need_attention_are_reported():
    found = reported(deployment(Stalled="True", MetricsAvailable="False", Ready="False"))
    stalled, unavailable = found.message.split("; ")
    assert_message(stalled, "Stalled", "True", "Because", "it is so")
    assert_message(unavailable, "MetricsAvailable", "False", "Because", "it is so")


def test_healthy_and_unknown_conditions_are_not_reported():
    found = reported(deployment(Stalled="False", MetricsAvailable="Unknown"))
    assert found.status is CheckStatus.OK


def test_a_stalled_modeldeployment_is_reported():
    found = reported(deployment(Stalled="True"))
    assert (found.status, found.object) == (CheckStatus.FAILURE, "modeldeployment shop/churn")
    assert found.next_command == (
        "kubectl describe modeldeployments.sluice.dev churn --namespace shop"
    )


def test_checks_are_skipped_without_the_crd():
    with site_of({}) as site:
        verdicts = [one.status for one in results_of("operator", site)]
    assert verdicts == [CheckStatus.NOT_INSTALLED, CheckStatus.NOT_ASKED]


@pytest.mark.parametrize(
    ("condition", "seconds", "verdict"),
    [
        ({"MetricsAvailable": "False"}, 80, CheckStatus.WARNING),
        ({"TrafficVerified": "False"}, 3, CheckStatus.WARNING),
        ({"ScalingLimited": "True"}, 1200, CheckStatus.WARNING),
        ({"MetricsAvailable": "False"}, 1200, CheckStatus.FAILURE),
        ({"MetricsAvailable": "False", "Stalled": "True"}, 3, CheckStatus.FAILURE),
    ],
)
def test_a_new_rollout_without_metrics_is_only_a_warning(condition, seconds, verdict):
    body = deployment(**condition)
    since = (datetime.now(UTC) - timedelta(seconds=seconds)).isoformat()
    for one in body["status"]["conditions"]:
        one["lastTransitionTime"] = since
    found = reported(body)
    assert found.status is verdict
