"""Properties of a cluster that need other settings."""

import pytest
from sluice.services.doctor.result import CheckStatus
from support.cli.forwarded_installation import build_gateway
from support.kube.canned_api import (
    APPS,
    NAMESPACED,
    examine,
)

DEPLOYMENTS = "/apis/sluice.dev/v1alpha1/modeldeployments"
POLICIES = "/apis/security.istio.io/v1beta1/namespaces/{}/peerauthentications"
PROVIDER = "/apis/apiregistration.k8s.io/v1/apiservices/v1beta1.external.metrics.k8s.io"
SIDECAR = {"sidecar.istio.io/status": "{}"}
STRICT = {"mtls": {"mode": "STRICT"}}
OWN = {"selector": {"matchLabels": {"app": "gateway"}}}


def find(answers):
    _server, _namespace, _rights, *found = examine("cluster", answers)
    return found


def gateway_pod(annotations=None, address="10.0.0.7", listens="0.0.0.0"):
    ports = [{"name": "http", "containerPort": 9000}, {"name": "status", "containerPort": 9003}]
    envoy = {"name": "envoy", "image": "envoy:1", "args": [f'{{"address":"{listens}"}}']}
    pod = {
        "metadata": {"name": "gateway", "labels": {"app": "gateway"}, "annotations": annotations},
        "spec": {"containers": [envoy | {"ports": ports}]},
        "status": {"podIP": address},
    }
    return {f"{NAMESPACED}/pods": {"items": [pod]}}


def deployment(**spec):
    body = {"metadata": {"name": "churn", "namespace": "sluice"}, "spec": {"model": {}} | spec}
    return {DEPLOYMENTS: {"items": [body]}}


def test_an_ordinary_cluster_has_no_findings():
    assert find(gateway_pod() | deployment()) == []


def test_a_release_without_patches_is_a_warning_in_the_cluster_group():
    found = examine("cluster", {"/version": {"gitVersion": "v1.34.4-eks-1"}})
    assert {one.object: one.status for one in found}["Kubernetes 1.34"] is CheckStatus.WARNING


def test_an_ipv4_listener_in_an_ipv6_pod_is_a_failure():
    (found,) = find(gateway_pod(address="fd00::7"))
    assert (found.status, "global.ipv6=true" in found.next_command) == (CheckStatus.FAILURE, True)
    assert find(gateway_pod(address="fd00::7", listens="::")) == []


@pytest.mark.parametrize(
    ("annotations", "mesh", "own", "is_blocked"),
    [
        (SIDECAR, [STRICT], [], True),
        (SIDECAR, [], [STRICT], True),
        (SIDECAR, [STRICT], [OWN | {"mtls": {"mode": "UNSET"}}], True),
        (SIDECAR, [], [], False),
        ({}, [STRICT], [], False),
        (SIDECAR, [STRICT | OWN], [], False),
        (SIDECAR, [STRICT], [{"mtls": {"mode": "PERMISSIVE"}}], False),
        (SIDECAR, [], [STRICT | {"selector": {"matchLabels": {"app": "shop"}}}], False),
        (SIDECAR, [], [STRICT, OWN | {"portLevelMtls": {"9003": {"mode": "DISABLE"}}}], False),
        (
            SIDECAR | {"traffic.sidecar.istio.io/excludeInboundPorts": "1, 9003"},
            [STRICT],
            [],
            False,
        ),
    ],
)
def test_strict_mutual_tls_on_a_polled_port_is_a_failure(annotations, mesh, own, is_blocked):
    policies = {
        POLICIES.format(namespace): {"items": [{"spec": one} for one in specs]}
        for namespace, specs in (("istio-system", mesh), ("sluice", own))
    }
    found = find(gateway_pod(annotations) | policies)
    assert ["port 9003," in one.message for one in found] == [True] * is_blocked


@pytest.mark.parametrize(
    ("service", "causes"),
    [("keda-operator-metrics-apiserver", ["KEDA"]), ("", ["install"]), ("prometheus-adapter", [])],
)
def test_autoscaling_needs_its_own_metrics_provider(service, causes):
    provider = {PROVIDER: {"spec": {"service": {"name": service}}}} if service else {}
    found = find(deployment(autoscaling={"maxReplicas": 4}) | provider)
    assert all(cause in one.message for cause, one in zip(causes, found, strict=True))


@pytest.mark.parametrize(
    ("spec", "gateways", "fields"),
    [
        ({}, 2, ["model.replicas"]),
        ({"autoscaling": {"maxReplicas": 4}}, 2, ["autoscaling.minReplicas"]),
        ({"autoscaling": {"minReplicas": 2}}, 2, []),
        ({"model": {"replicas": 2}}, 2, []),
        ({"backend": {"type": "External"}}, 2, []),
        ({}, 1, []),
    ],
)
def test_one_replica_behind_a_replicated_gateway_is_a_warning(spec, gateways, fields):
    workloads = {f"{APPS}/deployments": {"items": [build_gateway(replicas=gateways)]}}
    found = find(deployment(**spec) | workloads | {PROVIDER: {"spec": {}}})
    assert all(field in one.message for field, one in zip(fields, found, strict=True))


def test_a_sidecar_beside_seldon_is_a_warning():
    pods = gateway_pod(SIDECAR)
    pods[f"{NAMESPACED}/pods"]["items"][0]["metadata"]["labels"] = {"seldon-server-name": "sluice"}
    (found,) = find(pods)
    assert "Kubernetes backend" in found.message
