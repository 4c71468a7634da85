"""Checks of the Prometheus scrape targets and of the metrics that gates need."""

from typing import Any

from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice_operator.evidence.prometheus.queries import AGENT_REQUESTS
from support.kube.canned_api import (
    APPS,
    NAMESPACED,
    operator_deployment,
    results_of,
    site_of,
)
from support.messages import assert_message

PROXY = f"{NAMESPACED}/services/sluice-prometheus:9090/proxy"
URL = "http://sluice-prometheus:9090"


def target(health: str = "up", error: str = "", **labels: str) -> dict[str, Any]:
    given = {"job": "sluice", "namespace": "sluice", "pod": "sluice-operator-1", **labels}
    there = {"scrapeUrl": "http://10.0.0.7:8080/metrics", "lastError": error}
    return {"labels": given, "health": health, **there}


def examined(targets: list[dict[str, Any]], *metrics: str) -> dict[str, CheckResult]:
    result = [{"metric": {"__name__": name}, "value": [0, "1"]} for name in metrics]
    answers = {
        f"{APPS}/deployments": {"items": [operator_deployment(prometheus_url=URL)]},
        f"{PROXY}/api/v1/targets": {"data": {"activeTargets": targets}},
        f"{PROXY}/api/v1/query": {"data": {"result": result}},
    }
    with site_of(answers) as site:
        return {one.object: one for one in results_of("prometheus", site)}


def test_healthy_targets_and_existing_counters_are_ok():
    found = examined([target(), target(job="seldon-agents")], AGENT_REQUESTS.metric)
    assert {one.status for one in found.values()} == {CheckStatus.OK}
    assert_message(found["targets sluice"].message, 1)


def test_a_target_that_is_down_is_reported_with_the_scrape_error():
    found = examined([target("down", "connection refused")], AGENT_REQUESTS.metric)
    sick = found["target sluice sluice-operator-1"]
    assert sick.status is CheckStatus.FAILURE
    assert "connection refused" in sick.message
    assert sick.next_command == "kubectl describe pod sluice-operator-1 --namespace sluice"


def test_a_target_that_was_not_scraped_yet_is_only_a_warning():
    found = examined([target("unknown")], AGENT_REQUESTS.metric)
    assert found["target sluice sluice-operator-1"].status is CheckStatus.WARNING


def test_unrelated_targets_are_ignored():
    found = examined([target(), target("down", job="web", namespace="shop", pod="web-1")])
    assert CheckStatus.FAILURE not in {one.status for one in found.values()}


def test_a_prometheus_without_sluice_targets_is_a_warning():
    found = examined([])["service sluice-prometheus"]
    assert found.status is CheckStatus.WARNING
    assert (
        found.next_command
        == "kubectl port-forward service/sluice-prometheus 9090 --namespace sluice"
    )


def test_missing_counters_before_the_first_request_neither_pass_nor_fail():
    assert examined([target()])["series"].status is CheckStatus.NOT_INSTALLED


def test_an_operator_without_prometheus_neither_passes_nor_fails():
    with site_of({f"{APPS}/deployments": {"items": [operator_deployment()]}}) as site:
        assert [one.status for one in results_of("prometheus", site)] == [CheckStatus.NOT_INSTALLED]


def refused_by_prometheus(**settings: str) -> CheckResult:
    answers = {
        f"{APPS}/deployments": {"items": [operator_deployment(prometheus_url=URL, **settings)]},
        f"{PROXY}/api/v1/targets": (401, "Unauthorized"),
    }
    with site_of(answers) as site:
        (found,) = results_of("prometheus", site)
    return found


def test_missing_operator_credentials_are_a_failure():
    found = refused_by_prometheus()
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message, "prometheusLogin")


def test_operator_credentials_are_not_tried_through_the_proxy():
    found = refused_by_prometheus(prometheus_token_file="/etc/sluice/prometheus/token")
    assert found.status is CheckStatus.NOT_ASKED


def test_a_url_in_a_secret_is_not_reported_as_missing():
    seen = operator_deployment(prometheus_url_file="/etc/sluice/urls/prometheus")
    with site_of({f"{APPS}/deployments": {"items": [seen]}}) as site:
        (found,) = results_of("prometheus", site)
    assert found.status is CheckStatus.NOT_ASKED
    assert_message(found.message, "Secret")


def test_a_password_in_a_url_is_not_shown():
    seen = operator_deployment(prometheus_url="https://ann:LowTide@metrics.example.org")
    with site_of({f"{APPS}/deployments": {"items": [seen]}}) as site:
        (found,) = results_of("prometheus", site)
    assert "LowTide" not in found.message
