"""Which Pod the default NetworkPolicies admit to the services that have no authentication.

tests/e2e/production/test_isolation.py makes real connections on the node.
"""

import pytest
from sluice_monitor.retraining.job import RETRAINS_LABEL
from sluice_pipelines.pod.spec import PIPELINE_LABEL
from support.charts.helm import HelmError, alone, profile, rendered

NAME = "app.kubernetes.io/name"
OWN = "sluice"
OF_RELEASE = {"app.kubernetes.io/instance": "sluice", "app.kubernetes.io/part-of": "sluice"}
PODS = {
    "stranger": ("other", {}),
    "impostor": ("other", {"control-plane": "controller-manager"}),
    "neighbour": (OWN, {}),
    "gateway": (OWN, OF_RELEASE | {NAME: "seldon", "app.kubernetes.io/component": "gateway"}),
    "controller 2.6": (OWN, {"control-plane": "controller-manager"}),
    "controller 2.10": ("seldon-system", {"control-plane": "v2-controller-manager"}),
    "scheduler": (OWN, {NAME: "seldon-scheduler"}),
    "envoy": (OWN, {NAME: "seldon-envoy"}),
    "seldon server": (OWN, {"seldon-server-name": "sluice"}),
    "own server": (OWN, {NAME: "sluice-model-server", "app.kubernetes.io/part-of": "sluice"}),
    "mlflow": (OWN, OF_RELEASE | {NAME: "mlflow"}),
    "kubeflow": (OWN, OF_RELEASE | {NAME: "kfp", "app.kubernetes.io/component": "ml-pipeline"}),
    "prometheus": (OWN, OF_RELEASE | {NAME: "prometheus"}),
    "kubeflow step": (OWN, {"workflows.argoproj.io/workflow": "sluice-train-x"}),
    "training pod": (OWN, {PIPELINE_LABEL: "train-churn"}),
    "retraining pod": (OWN, {RETRAINS_LABEL: "churn"}),
}
"""The namespace and labels of each, which for Seldon are those of 2.6.0 and 2.10.2."""
WITHOUT_MODELS = {name for name, (space, _) in PODS.items() if space == OWN} - {
    "seldon server",
    "own server",
}
WITHOUT_TRAINING = WITHOUT_MODELS - {"kubeflow step", "training pod", "retraining pod"}


def selects(selector, labels):
    tests = {
        "Exists": lambda one: one["key"] in labels,
        "DoesNotExist": lambda one: one["key"] not in labels,
        "In": lambda one: labels.get(one["key"]) in one["values"],
        "NotIn": lambda one: labels.get(one["key"]) not in one["values"],
    }
    return selector.get("matchLabels", {}).items() <= labels.items() and all(
        tests[one["operator"]](one) for one in selector.get("matchExpressions", ())
    )


def admits(peer, namespace, labels):
    own = {"matchLabels": {"kubernetes.io/metadata.name": OWN}}
    is_in = selects(peer.get("namespaceSelector", own), {"kubernetes.io/metadata.name": namespace})
    return is_in and selects(peer.get("podSelector", {}), labels)


def list_clients(objects, server, port):
    policies = [one["spec"] for one in objects if one["kind"] == "NetworkPolicy"]
    policies = [one for one in policies if selects(one["podSelector"], PODS[server][1])]
    rules = [rule for one in policies for rule in one["ingress"]] if policies else [{}]
    peers = [
        peer
        for rule in rules
        if "ports" not in rule or port in [one["port"] for one in rule["ports"]]
        for peer in rule.get("from") or [{"namespaceSelector": {}}]
    ]
    return {name for name, pod in PODS.items() if any(admits(one, *pod) for one in peers)}


@pytest.mark.parametrize(
    ("server", "port", "clients"),
    [
        ("scheduler", 9002, {"envoy"}),
        ("scheduler", 9004, {"controller 2.6", "controller 2.10"}),
        ("scheduler", 9005, {"seldon server"}),
        ("scheduler", 9008, set()),
        ("envoy", 9000, {"gateway"}),
        ("envoy", 9003, WITHOUT_MODELS),
        ("seldon server", 9000, set()),
        ("seldon server", 9001, {"envoy"}),
        ("own server", 9000, {"gateway"}),
        ("mlflow", 5000, WITHOUT_MODELS),
        ("kubeflow", 3000, WITHOUT_TRAINING),
        ("kubeflow", 8887, WITHOUT_TRAINING),
        ("kubeflow", 8888, WITHOUT_TRAINING),
        ("kubeflow", 8080, WITHOUT_TRAINING | {"kubeflow step"}),
        ("kubeflow", 8886, {"kubeflow step"}),
        ("prometheus", 9090, WITHOUT_MODELS),
    ],
)
def test_a_service_accepts_only_its_clients_by_default(server, port, clients):
    objects = rendered(profile("kind", 'global.backend="Both"'))
    assert list_clients(objects, server, port) == clients


def test_a_teams_policy_does_not_open_seldon_again():
    objects = rendered(alone("team", 'namespace="shop"'))
    (policy,) = (one for one in objects if one["kind"] == "NetworkPolicy")
    opened = {name for name, pod in PODS.items() if selects(policy["spec"]["podSelector"], pod[1])}
    assert opened.isdisjoint({"scheduler", "envoy", "seldon server", "own server"})


@pytest.mark.parametrize("value", ["gateway.install=false", 'runtime.serviceType="LoadBalancer"'])
def test_an_upgrade_stops_before_it_cuts_off_the_clients_of_seldon_mesh(value):
    with pytest.raises(HelmError, match=r"list them in networkPolicy\.callers"):
        rendered(alone("seldon", value))
    objects = rendered(alone("seldon", value, 'networkPolicy.callers=[{"namespaceSelector":{}}]'))
    assert "stranger" in list_clients(objects, "envoy", 9000)
