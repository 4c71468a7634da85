"""Keep a contributor's own settings away from the tests and the programs that they start."""

from collections.abc import MutableMapping

_PRODUCT_PREFIXES = ("SLUICE_", "MLFLOW_", "OTEL_")
_TEST_OPTIONS = frozenset(
    {
        "MLFLOW_DISABLE_TELEMETRY",
        "SLUICE_KFP_HOST",
        "SLUICE_NODE_HOME",
        "SLUICE_POSTGRES_BIN",
        "SLUICE_POSTGRES_HOME",
        "SLUICE_PROMETHEUS_HOME",
        "SLUICE_STACK_BACKEND",
        "SLUICE_STACK_SELDON",
        "SLUICE_STACK_VALUES",
        "SLUICE_TEST_KAFKA",
    }
)
"""Variables that configure the tests instead of the product."""
_PROXIES = ("http_proxy", "https_proxy", "all_proxy")
_LOOPBACK = ("127.0.0.1", "localhost")


def isolate(environment: MutableMapping[str, str]) -> None:
    """Remove the settings of Sluice and its tools, and bypass proxies for loopback."""
    for name in list(environment):
        if name.startswith(_PRODUCT_PREFIXES) and name not in _TEST_OPTIONS:
            del environment[name]
    # the contract tests for a real Seldon installation use the contributor's cluster
    if "SELDON_MESH" not in environment:
        environment.pop("KUBECONFIG", None)
    if any(name.lower() in _PROXIES for name in environment):
        _bypass_proxy_for_loopback(environment)


def _bypass_proxy_for_loopback(environment: MutableMapping[str, str]) -> None:
    listed = environment.pop("no_proxy", "") or environment.get("NO_PROXY", "")
    hosts = dict.fromkeys(filter(None, (*listed.split(","), *_LOOPBACK)))
    environment["NO_PROXY"] = "*" if listed == "*" else ",".join(hosts)
