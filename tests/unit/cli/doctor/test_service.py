"""Checks of servers through the API server's proxy: their addresses and their responses."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from sluice.services.doctor.result import CheckResult, CheckStatus
from support.kube.canned_api import (
    APPS,
    NAMESPACED,
    operator_deployment,
    refused,
    results_of,
    site_of,
)
from support.messages import assert_message

SERVICE = f"{NAMESPACED}/services/sluice-ledger"
PROXY = f"{NAMESPACED}/services/sluice-ledger:8080/proxy"
BODY = {"metadata": {"name": "sluice-ledger"}, "spec": {"selector": {"app": "ledger"}}}
URL = "http://sluice-ledger:8080"


@pytest.mark.parametrize(
    ("url", "service", "namespace", "port"),
    [
        (URL, "sluice-ledger", "sluice", "8080"),
        ("http://prometheus.monitoring", "prometheus", "monitoring", "80"),
        ("https://ledger.ml.svc.cluster.local", "https:ledger", "ml", "443"),
    ],
)
def test_an_in_cluster_url_is_parsed_as_a_service(url, service, namespace, port):
    proxy = f"/api/v1/namespaces/{namespace}/services/{service}:{port}/proxy"
    found = asked({f"{proxy}/healthz": "ok", f"{proxy}/readyz": "ok"}, ledger=url)
    assert found.status is CheckStatus.OK


@pytest.mark.parametrize(
    "url", ["https://prometheus.example.org", "http://192.0.2.1:9090", "sqlite:///ledger.db"]
)
def test_an_external_url_cannot_be_checked(url):
    found = asked({}, ledger=url)
    assert (found.status, found.object) == (CheckStatus.NOT_ASKED, "ledger")


def test_the_path_and_tls_of_a_url_are_kept():
    proxy = "/api/v1/namespaces/ml/services/https:gate:8443/proxy/ledger"
    answers = {f"{proxy}/healthz": "ok", f"{proxy}/readyz": "ok"}
    assert asked(answers, ledger="https://gate.ml.svc:8443/ledger/").status is CheckStatus.OK


def asked(answers: dict[str, Any], **settings: str) -> CheckResult:
    operator = operator_deployment(**({"ledger": URL} | settings))
    with site_of({f"{APPS}/deployments": {"items": [operator]}, **answers}) as site:
        (found,) = results_of("ledger", site)
    return found


def test_a_server_with_healthy_endpoints_is_ok():
    found = asked({f"{PROXY}/healthz": "ok", f"{PROXY}/readyz": "ok"})
    assert (found.status, found.object) == (CheckStatus.OK, "service sluice-ledger")


def test_a_ledger_without_its_database_fails_with_its_own_message():
    words = (503, '{"detail": "the database does not answer"}')
    found = asked({f"{PROXY}/healthz": "ok", f"{PROXY}/readyz": words})
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message, "/readyz", 503)
    assert "the database does not answer" in found.message
    assert found.next_command == "kubectl logs service/sluice-ledger --tail 50 --namespace sluice"


@pytest.mark.parametrize(
    "refusal",
    [
        (503, refused('no endpoints available for service "sluice-ledger:8080"', 503)),
        (404, refused('services "sluice-ledger" not found')),
    ],
)
def test_a_service_without_a_ready_pod_suggests_listing_its_pods(refusal):
    found = asked({SERVICE: BODY, f"{PROXY}/healthz": refusal})
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message)
    assert found.next_command == "kubectl get pods --selector app=ledger --namespace sluice"


@pytest.mark.parametrize(
    ("seconds", "verdict"),
    [(80, CheckStatus.WARNING), (1200, CheckStatus.FAILURE)],
    ids=["new", "old"],
)
def test_a_service_with_starting_pods_has_a_grace_period(seconds, verdict):
    made = (datetime.now(UTC) - timedelta(seconds=seconds)).isoformat()
    pods = {"items": [{"metadata": {"name": "ledger-1", "creationTimestamp": made}}]}
    refusal = (503, refused('no endpoints available for service "sluice-ledger:8080"', 503))
    found = asked({SERVICE: BODY, f"{PROXY}/healthz": refusal, f"{NAMESPACED}/pods": pods})
    assert found.status is verdict


def test_a_workload_that_is_scaled_to_zero_is_named():
    template = {"metadata": {"labels": {"app": "ledger"}}, "spec": {"containers": []}}
    ledger = {"metadata": {"name": "ledger"}, "spec": {"replicas": 0, "template": template}}
    refusal = (503, refused('no endpoints available for service "sluice-ledger:8080"', 503))
    workloads = {f"{APPS}/statefulsets": {"items": [ledger]}}
    found = asked({SERVICE: BODY, f"{PROXY}/healthz": refusal, **workloads})
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message, "statefulset ledger")
    assert found.next_command == "kubectl scale statefulset ledger --replicas=1 --namespace sluice"


def test_a_service_that_is_missing_is_a_failure():
    found = asked({f"{PROXY}/healthz": (404, refused('services "sluice-ledger" not found'))})
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message)
    assert found.next_command == "kubectl get services --namespace sluice"


def test_a_port_that_the_service_does_not_have_is_a_failure():
    words = 'no service port 8080 found for service "sluice-ledger"'
    found = asked({SERVICE: BODY, f"{PROXY}/healthz": (503, refused(words, 503))})
    assert (found.status, found.message) == (CheckStatus.FAILURE, words)
    assert found.next_command == "kubectl describe service sluice-ledger --namespace sluice"


def test_a_blocked_proxy_is_not_a_failure_and_suggests_port_forwarding():
    words = "error trying to reach service: dial tcp 10.0.0.7:8080: i/o timeout"
    found = asked({SERVICE: BODY, f"{PROXY}/healthz": (503, refused(words, 503))})
    assert found.status is CheckStatus.NOT_ASKED
    assert words in found.message
    assert (
        found.next_command == "kubectl port-forward service/sluice-ledger 8080 --namespace sluice"
    )


def test_a_missing_proxy_permission_is_reported():
    found = asked({f"{PROXY}/healthz": (403, refused("forbidden", 403))})
    assert found.status is CheckStatus.NOT_ASKED
    assert found.next_command == "kubectl auth can-i get services/proxy --namespace sluice"


def test_an_operator_without_a_ledger_neither_passes_nor_fails():
    assert asked({}, ledger="").status is CheckStatus.NOT_INSTALLED


def test_per_namespace_ledgers_are_left_to_the_doctor_of_each_namespace():
    found = asked({}, ledger="http://sluice-ledger.{namespace}:8080")
    assert_message(found.message)


def test_a_standalone_component_is_found_by_its_labels():
    service = BODY | {"spec": {"ports": [{"name": "http", "port": 5000}]}}
    proxied = f"{NAMESPACED}/services/sluice-ledger:5000/proxy/health"
    with site_of({f"{NAMESPACED}/services": {"items": [service]}, proxied: "OK"}) as site:
        (found,) = results_of("mlflow", site)
    assert found.status is CheckStatus.OK


def kfp(tag: str) -> list[CheckResult]:
    container = {"name": "api", "image": f"ghcr.io/kubeflow/kfp-api-server:{tag}"}
    deployment = {"spec": {"template": {"spec": {"containers": [container]}}}}
    answers = {
        f"{NAMESPACED}/services/ml-pipeline": BODY,
        f"{NAMESPACED}/services/ml-pipeline:8888/proxy/apis/v2beta1/healthz": {},
        f"{APPS}/deployments/ml-pipeline": deployment,
    }
    with site_of(answers) as site:
        return results_of("kfp", site)


def test_kubeflow_of_the_client_version_is_ok():
    assert [one.status for one in kfp("2.17.3")] == [CheckStatus.OK, CheckStatus.OK]


def test_an_older_kubeflow_is_a_warning():
    health, version = kfp("2.5.0")
    assert (health.status, version.status) == (CheckStatus.OK, CheckStatus.WARNING)
    assert version.next_command == "kubectl describe deployment ml-pipeline --namespace sluice"


def test_a_namespace_without_kubeflow_neither_passes_nor_fails():
    with site_of({}) as site:
        assert [one.status for one in results_of("kfp", site)] == [CheckStatus.NOT_INSTALLED]
