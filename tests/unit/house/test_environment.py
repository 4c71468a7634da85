"""A contributor's own settings do not reach the tests."""

import pytest
from support.environment import isolate

PROXY = "http://127.0.0.1:1"


@pytest.mark.parametrize("name", ["SLUICE_HOME", "MLFLOW_TRACKING_URI", "KUBECONFIG"])
def test_product_settings_are_removed(name):
    environment = {name: "mine", "PATH": "/bin"}
    isolate(environment)
    assert environment == {"PATH": "/bin"}


def test_options_of_the_tests_are_kept():
    given = {"SLUICE_NODE_HOME": "/node", "SELDON_MESH": "mesh", "KUBECONFIG": "/config"}
    environment = dict(given)
    isolate(environment)
    assert environment == given


@pytest.mark.parametrize(
    ("before", "after"),
    [("", "127.0.0.1,localhost"), ("localhost,.test", "localhost,.test,127.0.0.1"), ("*", "*")],
)
def test_loopback_bypasses_the_proxy(before, after):
    environment = {"HTTP_PROXY": PROXY, "NO_PROXY": before}
    isolate(environment)
    assert (environment["HTTP_PROXY"], environment["NO_PROXY"]) == (PROXY, after)
