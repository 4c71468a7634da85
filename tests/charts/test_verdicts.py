"""The verdict endpoint is off by default, and gets only the access that it needs."""

from sluice_operator.kube.rbac import build_verdict_rules
from support.charts.helm import alone, named, rendered

NAME = "sluice-operator-verdicts"


def test_the_endpoint_is_off_by_default() -> None:
    assert all(one["metadata"]["name"] != NAME for one in rendered(alone("operator")))


def test_other_controllers_reach_only_the_verdict_port() -> None:
    values = alone("operator", 'settings.verdictNamespaces=["shop"]', "settings.verdictPort=9000")
    objects = rendered(values)
    (port,) = named(objects, "Service", NAME)["spec"]["ports"]
    assert (port["port"], port["targetPort"]) == (80, 9000)
    (rule,) = named(objects, "NetworkPolicy", NAME)["spec"]["ingress"]
    assert rule["ports"] == [{"protocol": "TCP", "port": 9000}]
    role = named(objects, "Role", NAME)
    assert (role["metadata"]["namespace"], role["rules"]) == ("shop", build_verdict_rules())
