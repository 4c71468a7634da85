"""Rules that all our objects follow, in every chart and profile."""

import base64
import re
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from sluice_core.api.access_policy import build_policy, build_roles
from support.charts.helm import (
    ALERTMANAGER,
    CHARTS,
    EVERYTHING,
    PARTS,
    WITHOUT_SELDON,
    ChartValues,
    alone,
    containers,
    named,
    pods,
    profile,
    rendered,
)

WITHOUT_PROBES = {"Deployment ml-pipeline-persistenceagent"}
"""This Deployment listens on no port. See helm/kfp/README.md."""
MIRROR = "registry.example.com/mirror"
NAMES_OF_SECRETS = {"SLUICE_SERVING_TOKEN_SECRET", "SLUICE_SERVING_TOKEN_KEY"}
"""Variables that hold the path of a token."""
SECRET_WORD = re.compile(r"password|token|secret[-_]?key|access[-_]?key", re.IGNORECASE)

every_chart = pytest.mark.parametrize(
    "values",
    [
        *EVERYTHING,
        alone("seldon", WITHOUT_SELDON),
        alone("seldon", "serverConfig.install=true"),
        alone("prometheus", ALERTMANAGER),
    ],
    ids=str,
)


@every_chart
def test_no_container_runs_as_root_or_can_escalate_privileges(values: ChartValues) -> None:
    for name, pod in pods(rendered(values)):
        about = pod["securityContext"]
        assert about["runAsNonRoot"] is True, name
        assert about["runAsUser"] > 0, name
        assert about["seccompProfile"] == {"type": "RuntimeDefault"}, name
        for container in containers(pod):
            rights = container["securityContext"]
            assert rights["readOnlyRootFilesystem"] is True, (name, container["name"])
            assert rights["allowPrivilegeEscalation"] is False, (name, container["name"])
            assert rights["capabilities"] == {"drop": ["ALL"]}, (name, container["name"])


@every_chart
def test_every_container_has_resource_requests_and_limits(values: ChartValues) -> None:
    for name, pod in pods(rendered(values)):
        for container in containers(pod):
            for level in ("requests", "limits"):
                given = container["resources"][level]
                assert set(given) == {"cpu", "memory"}, (name, container["name"], level)


@every_chart
def test_every_server_is_probed(values: ChartValues) -> None:
    for name, pod in pods(rendered(values)):
        if name.startswith("Job ") or name in WITHOUT_PROBES:
            continue
        for container in pod["containers"]:
            assert {"livenessProbe", "readinessProbe"} <= set(container), (name, container["name"])


@every_chart
def test_every_image_has_an_exact_tag(values: ChartValues) -> None:
    for name, pod in pods(rendered(values)):
        for container in containers(pod):
            image = container["image"].rpartition("/")[2]
            tag = image.partition("@")[0].partition(":")[2]
            assert re.search(r"\d", tag), (name, image)
            assert tag not in {"latest", "main", "stable"}, (name, image)
            assert container["imagePullPolicy"] == "IfNotPresent", name


@every_chart
def test_every_pod_disables_service_links(values: ChartValues) -> None:
    for name, pod in pods(rendered(values)):
        assert pod["enableServiceLinks"] is False, name


@every_chart
def test_only_api_server_clients_get_a_service_account_token(values: ChartValues) -> None:
    for name, pod in pods(rendered(values)):
        if name.startswith("Server"):  # it contains Seldon's agent
            assert pod["serviceAccountName"] == "seldon-server"
            assert pod.get("automountServiceAccountToken", True), name
            continue
        assert pod["automountServiceAccountToken"] is False, name
        mounted = {m["name"] for c in pod["containers"] for m in c.get("volumeMounts", ())}
        offered = {v["name"] for v in pod.get("volumes", ())}
        assert ("api-token" in offered) == ("api-token" in mounted), name


@every_chart
def test_no_password_appears_outside_a_secret(values: ChartValues) -> None:
    objects = rendered(values)
    variables = [v for _, pod in pods(objects) for c in containers(pod) for v in c.get("env", ())]
    for variable in variables:
        is_reference = variable["name"].endswith("_FILE") or variable["name"] in NAMES_OF_SECRETS
        if SECRET_WORD.search(variable["name"]) and not is_reference:
            assert "value" not in variable, variable["name"]
    hidden = {
        base64.b64decode(value).decode()
        for one in objects
        if one["kind"] == "Secret"
        for key, value in one["data"].items()
        if not key.endswith(".json")
    }
    assert all(len(word) >= 20 for word in hidden)
    for one in objects:
        if one["kind"] != "Secret":
            assert not any(word in str(one) for word in hidden), one["metadata"]["name"]


@pytest.mark.parametrize(("name", "secret"), [("kind", "sluice-ledger"), ("prod", "ledger-tokens")])
def test_seldon_1_servers_read_their_token_from_the_operators_secret(name, secret) -> None:
    pod = named(rendered(profile(name)), "Deployment", "sluice-operator")["spec"]["template"][
        "spec"
    ]
    assert {"name": "SLUICE_SERVING_TOKEN_SECRET", "value": secret} in pod["containers"][0]["env"]


def test_no_two_installations_have_the_same_password() -> None:
    one, other = (rendered(alone("postgresql"), namespace) for namespace in ("one", "other"))
    secret = "sluice-postgresql"
    assert named(one, "Secret", secret)["data"] != named(other, "Secret", secret)["data"]


@every_chart
def test_data_passwords_and_kinds_outlive_the_release(values: ChartValues) -> None:
    for one in rendered(values):
        if one["metadata"]["name"] == "seldon-rclone-gs-public":  # not a password
            continue
        if one["kind"] in {"PersistentVolumeClaim", "Secret", "CustomResourceDefinition"}:
            kept = one["metadata"].get("annotations", {}).get("helm.sh/resource-policy")
            assert kept == "keep", one["metadata"]["name"]


@every_chart
def test_every_workload_is_behind_a_network_policy(values: ChartValues) -> None:
    objects = rendered(values)
    doors = [
        one["spec"]["podSelector"]["matchLabels"]
        for one in objects
        if one["kind"] == "NetworkPolicy" and "matchLabels" in one["spec"]["podSelector"]
    ]
    for one in objects:
        if one["kind"] in {"Deployment", "StatefulSet"}:
            labels = one["spec"]["template"]["metadata"]["labels"].items()
            assert any(door.items() <= labels for door in doors), one["metadata"]["name"]


@every_chart
def test_replicated_workloads_are_not_drained_all_at_once(values: ChartValues) -> None:
    objects = rendered(values)
    budgets = [
        (one["spec"]["selector"]["matchLabels"].items(), one["spec"]["maxUnavailable"])
        for one in objects
        if one["kind"] == "PodDisruptionBudget" and "matchLabels" in one["spec"]["selector"]
    ]
    many = [one for one in objects if one.get("spec", {}).get("replicas", 1) > 1]
    for one in many:
        labels = {"seldon-server-name": one["metadata"]["name"]}  # as Seldon's operator does
        if one["kind"] != "Server":
            labels = one["spec"]["template"]["metadata"]["labels"]
        (most,) = (most for budget, most in budgets if budget <= labels.items())
        assert most < one["spec"]["replicas"], one["metadata"]["name"]
    assert len(budgets) == len(many)


@every_chart
def test_every_service_leads_to_a_port_of_a_pod(values: ChartValues) -> None:
    objects = rendered(values)
    offered = [
        (o["spec"]["template"]["metadata"]["labels"].items(), port["name"])
        for o in objects
        if o["kind"] in {"Deployment", "StatefulSet"}
        for container in o["spec"]["template"]["spec"]["containers"]
        for port in container.get("ports", ())
    ]
    for one in objects:
        if one["kind"] == "Service":
            selector = one["spec"]["selector"].items()
            for port in one["spec"]["ports"]:
                leads = [n for labels, n in offered if selector <= labels]
                assert port["targetPort"] in leads, one["metadata"]["name"]


@every_chart
def test_every_object_is_labelled_as_ours(values: ChartValues) -> None:
    shared = {one["metadata"]["name"] for one in (*build_policy(), *build_roles())}
    for one in rendered(values):
        if one["kind"] == "CustomResourceDefinition" or one["metadata"]["name"] in shared:
            continue
        labels = one["metadata"]["labels"]
        assert labels["app.kubernetes.io/part-of"] == "sluice", one["metadata"]["name"]
        assert labels["app.kubernetes.io/managed-by"] == "Helm", one["metadata"]["name"]


def images(values: dict[str, Any], version: str) -> Iterator[str]:
    """Find the name and tag of every image in the values, without the registry."""
    if {"repository", "tag"} <= set(values):
        name = values["repository"] or "sluice-components"  # the monitor's default image
        yield f"{name}:{values['tag'] or version}"
    for value in values.values():
        if isinstance(value, dict):
            yield from images(value, version)


@pytest.fixture(scope="module")
def mirrored() -> str:
    """Everything rendered for a site with a private registry, as text."""
    mirror = f'global.imageRegistry="{MIRROR}"'
    newer = 'seldon.runtime.release="2.10.2"'
    more = ("seldon.serverConfig.install=true", newer, f"prometheus.{ALERTMANAGER}")
    store = ("valkey.enabled=true", 'seldon.featureStore.existingSecret="sluice-valkey"')
    objects = rendered(profile("kind", mirror, *more, *store))
    return yaml.dump_all(objects, Dumper=yaml.CSafeDumper, width=1_000_000)


@pytest.mark.parametrize("chart", [part for part in PARTS if part != "grafana-dashboards"])
def test_a_private_registry_is_configured_once_for_all_images(chart: str, mirrored: str) -> None:
    """This covers images in Pods, in Servers and in the settings of programs that start Pods."""
    values = yaml.safe_load((CHARTS / chart / "values.yaml").read_text())
    version = yaml.safe_load((CHARTS / chart / "Chart.yaml").read_text())["appVersion"]
    known = set(images(values, version))
    assert known
    for image in known:
        found = re.findall(rf"(?<![^\s\"'=,])([^\s\"'=,]*){re.escape(image)}(?![\w.-])", mirrored)
        assert set(found) == {f"{MIRROR}/"}, image


def test_a_digest_wins_over_the_tag() -> None:
    digest = f"sha256:{'0' * 64}"
    objects = rendered(alone("operator", f'image.digest="{digest}"'))
    _, pod = next(pods(objects))
    assert pod["containers"][0]["image"] == f"sluice-operator@{digest}"


def test_an_existing_secret_is_used_and_none_is_created() -> None:
    objects = rendered(
        alone(
            "postgresql",
            'existingSecret="admin"',
            'databases=[{"name":"ledger","existingSecret":"mine"}]',
        )
    )
    assert [one for one in objects if one["kind"] == "Secret"] == []
    (_, pod), *_ = pods(objects)
    named_secrets = {v["secret"]["secretName"] for v in pod["volumes"] if "secret" in v}
    assert named_secrets == {"admin", "mine"}


@pytest.mark.parametrize(
    "change", ['buckets.names=["more"]', 'pod.nodeSelector={"disk":"fast"}', 'region="eu"']
)
def test_a_changed_job_gets_a_new_name(change: str) -> None:
    before, after = (
        next(one for one in rendered(values) if one["kind"] == "Job")
        for values in (alone("object-store"), alone("object-store", change))
    )
    assert before["metadata"]["name"] != after["metadata"]["name"]
