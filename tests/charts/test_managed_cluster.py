"""Installing next to services that exist already: a registry, S3, IAM roles and Prometheus."""

import json
import re
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from support.charts.helm import (
    CHARTS,
    EKS,
    ChartValues,
    HelmError,
    Object,
    alone,
    containers,
    eks,
    named,
    pods,
    profile,
    rendered,
    run,
)
from support.charts.seldon_server_pod import server_pod
from support.kube.control_plane import kubernetes_version

ROLE = "eks.amazonaws.com/role-arn"
OURS = "registry.example.com:5000/ml"
KFP_KEYS = 'kfp.artifacts.credentials.name="keys"'


def list_images(values: ChartValues) -> set[str]:
    return set(re.findall(r'"image": "([^"]+)"', json.dumps(rendered(values))))


@pytest.mark.parametrize("mirror", ["", "mirror.example.com"])
def test_our_registry_applies_to_our_images_only(mirror: str) -> None:
    sets = ("backup.enabled=true", f'global.imageRegistry="{mirror}"')
    before = list_images(profile("kind", *sets))
    after = list_images(profile("kind", *sets, f'global.sluiceImageRegistry="{OURS}"'))
    ours = {image for image in before if "sluice-" in image}
    assert len(ours) == 5
    assert after == (before - ours) | {f"{OURS}/{image.rpartition('/')[2]}" for image in ours}


def test_the_components_image_is_the_same_in_every_chart(tmp_path: Path) -> None:
    chart = shutil.copytree(CHARTS, tmp_path / "helm", symlinks=True) / "sluice"
    (chart / "templates" / "probe.yaml").write_text(
        "images:\n{{- range append (values .Subcharts) . }}\n"
        '- {{ include "sluice.componentsImage" . }}\n{{- end }}\n'
    )
    options = (f"--kube-version={kubernetes_version()}", "--show-only=templates/probe.yaml")
    text = run("template", str(chart), *options, f"--set=global.sluiceImageRegistry={OURS}")
    version = yaml.safe_load((chart / "Chart.yaml").read_text())["appVersion"]
    assert set(yaml.safe_load(text)["images"]) == {f"{OURS}/sluice-components:{version}"}


def list_rejected(values: ChartValues) -> set[str]:
    """Return the names of the values that Helm rejects."""
    with pytest.raises(HelmError) as error:
        rendered(values)
    return set(re.findall(rf"^{values.chart}: (\S+)", str(error.value), re.MULTILINE))


def test_all_missing_values_are_reported_at_once() -> None:
    sets = (KFP_KEYS, "global.generatePasswords=false")
    assert list_rejected(ChartValues(chart="sluice", files=("values-prod.yaml",), sets=sets)) == {
        "operator.settings.prometheusUrl",
        "ledger.database.host",
        "ledger.database.existingSecret",
        "ledger.tokens.existingSecret",
        "mlflow.database.host",
        "mlflow.database.existingSecret",
        "mlflow.artifacts.bucket",
        "kfp.artifacts.host",
        "kfp.database.existingSecret",
    }
    assert list_rejected(ChartValues(chart="mlflow")) == {
        "database.host",
        "database.existingSecret",
        "artifacts.bucket",
    }


@pytest.mark.parametrize("host", ["s3.amazonaws.com", "s3.cn-north-1.amazonaws.com.cn"])
def test_default_bucket_names_are_rejected_on_aws(host: str) -> None:
    sets = (f'mlflow.artifacts.endpoint="https://{host}:443"', f'kfp.artifacts.host="{host}"')
    rejected = list_rejected(profile("prod", *sets))
    assert rejected == {"mlflow.artifacts.bucket", "kfp.artifacts.bucket"}


def find_roles(objects: tuple[Object, ...]) -> dict[str, str]:
    """Return the IRSA role of each ServiceAccount that has one."""
    accounts = (one["metadata"] for one in objects if one["kind"] == "ServiceAccount")
    return {
        one["name"]: one["annotations"][ROLE].rpartition("/")[2]
        for one in accounts
        if ROLE in one.get("annotations", {})
    }


def test_the_eks_example_gives_a_role_to_the_pods_that_use_s3() -> None:
    objects = rendered(eks("irsa"))
    backup = named(objects, "CronJob", "sluice-backup")["spec"]["jobTemplate"]
    users = {
        "sluice-mlflow": named(objects, "Deployment", "sluice-mlflow")["spec"]["template"]["spec"],
        "sluice-serving": server_pod(objects, named(objects, "Server", "sluice")),
        "sluice-backup": backup["spec"]["template"]["spec"],
    }
    page = (EKS.parents[2] / "docs" / "operations" / "eks.md").read_text()
    for role, pod in users.items():
        assert find_roles(objects)[pod["serviceAccountName"]] == role
        assert f"| `{pod['serviceAccountName']}` |" in page
        assert "ACCESS_KEY" not in str(pod)
    assert str({"name": "RCLONE_CONFIG_S3_ENV_AUTH", "value": "true"}) in str(users)
    (subject,) = named(objects, "RoleBinding", "sluice-model-server")["subjects"]
    assert subject["name"] == users["sluice-serving"]["serviceAccountName"]


def test_the_eks_example_gives_a_role_to_the_readers_of_feature_views() -> None:
    values = replace(eks("irsa"), sets=('seldon.featureStore.url="redis://valkey.example"',))
    roles = find_roles(rendered(values))
    readers = {name for name, role in roles.items() if role == "sluice-views"}
    assert readers == {"sluice-feature-fill", "sluice-monitor"}


def test_with_pod_identity_only_model_servers_need_an_annotation() -> None:
    assert find_roles(rendered(eks("pod-identity"))) == {"sluice-model-server": "sluice-serving"}


def find_egress_ports(objects: tuple[Object, ...], name: str) -> set[int]:
    (rule,) = named(objects, "NetworkPolicy", name)["spec"]["egress"]
    return {one["port"] for one in rule["ports"]}


def test_the_operator_can_reach_the_ports_of_its_urls() -> None:
    settings = {
        "prometheusUrl": "http://user:1234@thanos.{{ .Release.Namespace }}:10902/a:1",
        "mlflowUrl": "http://[fd00::5]",
        "ledger": "postgresql+psycopg://ledger@db/ledger",
        "envoyAdminUrls": ["http://mesh:19003"],
    }
    sets = (f"settings={json.dumps(settings)}", "networkPolicy.egressPorts=[443]")
    objects = rendered(alone("operator", *sets))
    assert find_egress_ports(objects, "sluice-operator") == {53, 443, 10902, 80, 5432, 19003}
    assert find_egress_ports(objects, "sluice-monitor") == {53, 443, 5432}


@pytest.mark.parametrize(
    ("url", "namespaces"),
    [
        ("http://prometheus.watch:9090", {"watch"}),
        ("https://query.watch.svc.cluster.local/prometheus", {"watch"}),
        ("http://prometheus.sluice.svc:9090", set()),
        ("https://metrics.example.com", set()),
    ],
)
def test_the_namespace_of_prometheus_can_scrape(url: str, namespaces: set[str]) -> None:
    sets = (f'operator.settings.prometheusUrl="{url}"', "seldon.networkPolicy.enabled=true")
    admitted = {
        (one["metadata"]["name"], namespace, port["port"])
        for one in rendered(profile("prod", *sets))
        if one["kind"] == "NetworkPolicy" and one["metadata"]["name"].endswith("-metrics")
        for rule in one["spec"]["ingress"]
        for namespace in rule["from"][0]["namespaceSelector"]["matchLabels"].values()
        for port in rule["ports"]
    }
    ports = (("operator", 8080), ("monitor", 8080), ("streams", 8080), ("ledger", 8080))
    ports += (("servers", 9006), ("servers", 8082))
    assert admitted == {
        (f"sluice-{name}-metrics", namespace, port)
        for name, port in ports
        for namespace in namespaces
    }


def test_only_the_s3_port_of_the_object_store_serves_other_pods() -> None:
    pod = dict(pods(rendered(alone("object-store"))))["StatefulSet sluice-object-store"]
    weed = containers(pod)[-1]
    assert {"-ip.bind=127.0.0.1", "-s3.ip.bind=0.0.0.0", "-s3.port.iceberg=0"} <= set(weed["args"])
    empty = {one["name"] for one in weed["env"] if one["value"] == "/dev/null"}
    assert empty == {"WEED_GRPC_S3_CERT", "WEED_GRPC_S3_KEY", "WEED_GRPC_CA"}
