"""The commands find the Services, ports and credentials that the chart really creates."""

import os
from base64 import b64decode

import httpx
import pytest
from sluice.services.installation.cluster_services import connect
from sluice.services.installation.target import Target
from sluice_kube.resources import SECRET
from support.charts.helm import profile, rendered
from support.cli.forwarded_installation import (
    ADDRESSES,
    HOLDERS,
    NAMESPACE,
    SERVICES,
    ForwardedInstallation,
    serve_wsgi,
)
from support.kube.forwarding_api import forwarding_api
from werkzeug import Response

HOOK = "helm.sh/hook"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("api")
    with forwarding_api(folder) as api:
        installed = ForwardedInstallation(api=api, folder=folder)
        values = profile("kind", "operator.gateway.requireAccess=true")
        objects = rendered(values, NAMESPACE)
        installed.install(
            one for one in objects if HOOK not in (one["metadata"].get("annotations") or ())
        )
        yield installed


@pytest.fixture
def installation(cluster):
    with connect(Target(kubeconfig=cluster.api.write_kubeconfig(), namespace=NAMESPACE)) as opened:
        yield opened


def open_store(installation):
    installation.open_store()
    return os.environ["AWS_ENDPOINT_URL"]


OPENERS = {
    "sluice-ledger": lambda one: one.open_ledger(),
    "sluice-mlflow": lambda one: one.open_registry(),
    "sluice-object-store": open_store,
    "sluice-prometheus": lambda one: one.open_prometheus(),
    "sluice-gateway": lambda one: one.open_gateway(),
    "ml-pipeline": lambda one: one.open_service("ml-pipeline", 8888),
    "ml-pipeline-ui": lambda one: one.open_service("ml-pipeline-ui", 80),
}


@pytest.mark.parametrize("service", SERVICES)
def test_each_component_is_reached_on_its_container_port(cluster, installation, service):
    with serve_wsgi(Response(service)) as url:
        cluster.connect(service, url)
        assert httpx.get(OPENERS[service](installation), trust_env=False).text == service


@pytest.mark.parametrize("role", HOLDERS)
def test_each_role_gets_its_ledger_token(cluster, installation, role):
    _, token = installation.open_records(role)
    stored = cluster.api.objects.get(SECRET, NAMESPACE, "sluice-ledger")["data"][f"{role}-token"]
    assert token == b64decode(stored).decode()
    assert "SLUICE_LEDGER_TOKEN" not in os.environ


def test_the_settings_are_those_that_the_fast_tests_assume(installation):
    assert installation.addresses.items() >= ADDRESSES.items()
    assert installation.operator_settings["SLUICE_REQUIRE_ACCESS"] == "true"
    assert installation.operator_settings["SLUICE_PROMETHEUS_NAMESPACE_LABEL"] == "namespace"
