"""A request that a NetworkPolicy should have blocked shows that the plugin ignores policies."""

import pytest
from sluice.services.doctor.result import CheckStatus
from support.kube.canned_api import (
    APPS,
    NAMESPACED,
    operator_deployment,
    refused,
    results_of,
    site_of,
)

HEALTH = f"{NAMESPACED}/services/mlflow:5000/proxy/health"
POLICIES = "/apis/networking.k8s.io/v1/namespaces/sluice/networkpolicies"
API_SERVERS = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
LABELS = {"app": "mlflow"}
NEIGHBOURS = {"from": [{"podSelector": {}}]}


def policies(*rules, labels=LABELS):
    spec = {"podSelector": {"matchLabels": labels}, "policyTypes": ["Ingress"]}
    items = [{"metadata": {"name": "closed"}, "spec": spec | {"ingress": [one]}} for one in rules]
    return {POLICIES: {"items": items}}


def find_warnings(changes):
    pod = {"metadata": {"labels": LABELS}, "status": {"hostIP": "10.0.0.2"}}
    answers = {
        f"{APPS}/deployments": {"items": [operator_deployment(mlflow_url="http://mlflow:5000")]},
        f"{NAMESPACED}/services/mlflow": {"spec": {"selector": LABELS}},
        f"{NAMESPACED}/pods": {"items": [pod]},
        API_SERVERS: {"items": [{"endpoints": [{"addresses": ["10.0.0.1"]}]}]},
        HEALTH: "OK",
    }
    with site_of(answers | policies(NEIGHBOURS) | changes) as site:
        return [one for one in results_of("mlflow", site) if one.status is CheckStatus.WARNING]


def test_a_plugin_that_ignores_policies_is_reported():
    (found,) = find_warnings({})
    assert found.object == "networkpolicy closed"
    assert "the network plugin ignores NetworkPolicies" in found.message


@pytest.mark.parametrize(
    "changes",
    [
        {HEALTH: (503, refused("error trying to reach service: i/o timeout", 503))},
        {API_SERVERS: {"items": [{"endpoints": [{"addresses": ["10.0.0.2"]}]}]}},
        {API_SERVERS: (403, refused("forbidden", 403))},
        policies(),
        policies(NEIGHBOURS, labels={"app": "other"}),
        policies(NEIGHBOURS, {}),
        policies({"from": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}),
        policies({"from": [{"namespaceSelector": {}, "podSelector": {}}]}),
    ],
)
def test_a_request_that_was_blocked_or_may_be_allowed_is_no_finding(changes):
    assert find_warnings(changes) == []
