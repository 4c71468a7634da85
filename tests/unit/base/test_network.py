import os
import re

import pytest
from sluice_base.network import find_proxy
from sluice_client.connections import _is_direct

PROXY = "http://proxy.example:3128"
BOTH = {"http_proxy": PROXY, "HTTPS_PROXY": PROXY}
POD = {**BOTH, "KUBERNETES_SERVICE_HOST": "10.96.0.1"}


@pytest.mark.parametrize(
    ("url", "environment"),
    [
        ("http://ledger.example", BOTH),
        ("https://ledger.example:8443/x", BOTH),
        ("https://ledger.example", {"ALL_PROXY": "proxy.example:3128"}),
        ("http://ledger.sluice", BOTH),
        ("http://10.0.0.7:8080", BOTH),
        ("https://metrics.example.com", POD),
        ("https://notexample.com", {**BOTH, "NO_PROXY": "example.com,10.0.0.0/8"}),
    ],
)
def test_an_address_is_reached_through_the_proxy_that_curl_would_use(url, environment):
    assert find_proxy(url, environment) == PROXY


@pytest.mark.parametrize(
    ("url", "environment"),
    [
        ("http://ledger.example", {}),
        ("http://ledger.example", {"HTTP_PROXY": PROXY}),
        ("https://ledger.example", {"https_proxy": "socks5://proxy.example"}),
        ("http://127.0.0.1:8080", BOTH),
        ("http://[::1]:8080", BOTH),
        ("http://localhost:8080", BOTH),
        ("http://a.ledger.example.", {**BOTH, "no_proxy": "localhost, .Ledger.Example"}),
        ("http://a.ledger.example", {**BOTH, "no_proxy": "*.ledger.example"}),
        ("http://10.1.2.3:8080", {**BOTH, "NO_PROXY": "10.0.0.0/8"}),
        ("https://ledger.example", {**BOTH, "NO_PROXY": "*"}),
        ("http://sluice-ledger:8080", POD),
        ("http://prometheus.monitoring:9090", POD),
        ("https://thanos-querier.openshift-monitoring.svc:9091", POD),
        ("http://sluice-ledger.sluice.svc.cluster.local:8080", POD),
        ("http://10.96.4.4:8080", POD),
    ],
)
def test_neighbouring_and_excluded_hosts_are_reached_directly(url, environment):
    assert find_proxy(url, environment) is None


@pytest.fixture
def set_environment(monkeypatch):
    for name in [name for name in os.environ if re.search("(?i)_proxy$|^KUBERNETES_", name)]:
        monkeypatch.delenv(name)
    return lambda variables: [monkeypatch.setenv(*pair) for pair in variables.items()]


@pytest.mark.parametrize(
    ("host", "environment", "is_direct"),
    [
        ("localhost", BOTH, True),
        ("127.0.0.2", BOTH, True),
        ("10.1.2.3", BOTH, False),
        ("10.1.2.3", {**BOTH, "NO_PROXY": "example.com, 10.0.0.0/8"}, True),
        ("ledger.sluice", BOTH, False),
        ("ledger.sluice", POD, True),
        ("ledger.sluice.svc", POD, True),
        ("10.96.4.4", POD, True),
        ("metrics.example.com", POD, False),
    ],
)
def test_the_prediction_client_has_the_same_rules(set_environment, host, environment, is_direct):
    set_environment(environment)
    assert _is_direct(host) == is_direct == (find_proxy(f"http://{host}", environment) is None)


def test_only_the_prediction_client_bypasses_the_proxy_for_a_service_outside_a_pod(set_environment):
    set_environment(BOTH)
    assert _is_direct("ledger.sluice.svc")
    assert find_proxy("http://ledger.sluice.svc", BOTH) == PROXY
