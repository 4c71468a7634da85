"""The charts on clusters with assigned user IDs, CRI-O, IPv6 or a service mesh."""

import io
import json
import subprocess
import tarfile
from dataclasses import replace

import pytest
import yaml
from sluice.services.installation.replicas import GATEWAY_SELECTOR, count_needed_replicas
from sluice_operator.gateway.cluster_config import build_config
from sluice_pipelines.settings import ClusterSettings
from support.charts.helm import alone, containers, named, pods, profile, rendered
from support.house import ROOT

KIND = profile("kind", 'global.backend="Both"', "global.omitUserIds=true", "global.ipv6=true")
ADAPTED = replace(KIND, files=(*KIND.files, str(ROOT / "examples/production/istio/values.yaml")))
BOTH_FAMILIES = {"address": "::", "ipv4_compat": True}


def test_no_pod_has_a_user_id_if_the_cluster_assigns_them():
    objects = [one for one in rendered(ADAPTED) if one["kind"] != "CustomResourceDefinition"]
    for one in objects:
        found = [
            name for name in ("runAsUser", "runAsGroup", 'fsGroup"') if name in json.dumps(one)
        ]
        assert not found, one["metadata"]["name"]
    assert all(pod["securityContext"]["runAsNonRoot"] for _, pod in pods(objects))
    training = yaml.safe_load(
        named(objects, "ConfigMap", "sluice-training")["data"]["cluster.yaml"]
    )
    assert ClusterSettings(**training).omit_user_ids


def test_every_image_of_another_project_names_its_registry():
    images = {one["image"] for _, pod in pods(rendered(ADAPTED)) for one in containers(pod)}
    registries = {one.partition("/")[0] for one in images if not one.startswith("sluice-")}
    assert registries <= {"docker.io", "ghcr.io", "gcr.io", "quay.io"}
    assert any(one.startswith("docker.io/library/postgres:") for one in images)


@pytest.mark.parametrize("repository", ["mirror.example/postgres", "localhost/a", "mirror:5000/a"])
def test_a_repository_that_includes_its_registry_is_unchanged(repository):
    ((_, pod),) = pods(rendered(alone("postgresql", f'image.repository="{repository}"')))
    assert pod["containers"][0]["image"].startswith(f"{repository}:")


@pytest.mark.parametrize(("address", "host"), [("fd00::4", "::"), ("10.244.0.4", "0.0.0.0")])
def test_with_ipv6_mlflow_listens_on_the_family_of_its_pod(address, host, tmp_path):
    server, publisher = dict(pods(rendered(ADAPTED)))["Deployment sluice-mlflow"]["containers"]
    assert publisher["args"] == ["::", "5001"]  # this address also accepts IPv4
    (tmp_path / "mlflow").symlink_to("/bin/echo")
    environment = {"PATH": f"{tmp_path}:/bin", "POD_IP": address}
    command = [*server["command"], *server["args"]]
    words = subprocess.check_output(command, env=environment, text=True).split()
    assert words[:3] == ["server", f"--host={host}", "--port=5000"]


def test_with_ipv6_the_gateway_listens_on_it():
    found = {name: json.dumps(pod) for name, pod in pods(rendered(ADAPTED))}
    assert found["Deployment sluice-operator"].count("SLUICE_GATEWAY_IPV6") == 1
    assert "0.0.0.0" not in found["Deployment sluice-gateway"]
    archive = build_config({}, require_access=False, has_ipv6=True).archive
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        (listener,) = json.load(tar.extractfile("listeners.json"))["resources"]
    assert listener["address"]["socket_address"] == BOTH_FAMILIES | {"port_value": 9000}


def test_the_istio_example_excludes_the_metrics_ports_and_no_others():
    templates = [
        one.get("template") or one["spec"]["template"]
        for one in rendered(ADAPTED)
        if one["kind"] in {"Deployment", "PodTemplate"}
    ]
    scraped = [one for one in templates if "sluice.dev/scrape" in str(one["metadata"])]
    assert len(scraped) > 5
    for one in scraped:
        annotations = one["metadata"]["annotations"]
        excluded = annotations.get("traffic.sidecar.istio.io/excludeInboundPorts", "").split(",")
        for port in one["spec"]["containers"][0]["ports"]:
            is_polled = port["name"] in {"metrics", "status"}
            assert (str(port["containerPort"]) in excluded) == is_polled, one["metadata"]


@pytest.mark.parametrize(("values", "replicas"), [(ADAPTED, 1), (profile("prod"), 2)])
def test_drafts_for_the_production_profile_have_two_replicas(values, replicas):
    selector = dict(one.split("=") for one in GATEWAY_SELECTOR.split(","))
    workloads = [
        one
        for one in rendered(values)
        if one["kind"] == "Deployment" and selector.items() <= one["metadata"]["labels"].items()
    ]
    assert count_needed_replicas(workloads) == replicas
