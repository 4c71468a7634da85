"""Model servers as Seldon builds them: our Server merged into a ServerConfig, lists appended."""

from collections import Counter
from dataclasses import replace
from typing import Any

import pytest
import yaml
from pydantic import ByteSize, TypeAdapter
from support.charts.helm import ChartValues, alone, named, profile, rendered
from support.charts.seldon_server_pod import RELEASES, server_pod
from support.kube.control_plane import ControlPlane

VALUES = (
    alone("seldon", 'imagePullSecrets=["ours"]', 'ledgerToken.existingSecret="tokens"'),
    alone("seldon", "serverConfig.install=true"),
    profile("kind"),
    profile("prod"),
)


def pod_of(values: ChartValues, release: str) -> dict[str, Any]:
    key = "runtime.release" if values.chart == "seldon" else "seldon.runtime.release"
    objects = rendered(replace(values, sets=(*values.sets, f'{key}="{release}"')))
    return server_pod(objects, named(objects, "Server", "sluice"), release)


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("values", VALUES, ids=str)
def test_the_api_server_accepts_the_model_servers_that_seldon_creates(
    values: ChartValues, release: str, control_plane: ControlPlane, namespace: str
) -> None:
    labels = {"seldon-server-name": "sluice"}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    body = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": "sluice", "namespace": namespace},
        "spec": {
            "serviceName": "sluice",
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod_of(values, release)},
            "volumeClaimTemplates": [{"metadata": {"name": "mlserver-models"}, "spec": claim}],
        },
    }
    done = control_plane.kubectl(
        "create", "--dry-run=server", "--validate=strict", "-f", "-", stdin=yaml.safe_dump(body)
    )
    assert done.returncode == 0, done.stderr
    assert "Warning" not in done.stderr


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("values", VALUES, ids=str)
def test_no_variable_of_a_model_server_is_duplicated(values: ChartValues, release: str) -> None:
    for container in pod_of(values, release)["containers"]:
        names = Counter(one["name"] for one in container.get("env", ()))
        assert [name for name, often in names.items() if often > 1] == [], container["name"]


def test_a_model_server_is_configured_with_the_ledger_and_the_object_store() -> None:
    containers = {one["name"]: one for one in pod_of(profile("kind"), "2.6.0")["containers"]}
    assert set(containers) == {"mlserver", "rclone", "agent"}
    said = {one["name"] for one in containers["mlserver"]["env"]}
    assert {"SLUICE_LEDGER_TOKEN_FILE", "SLUICE_LEDGER_NAMESPACE"} <= said
    assert "RCLONE_CONFIG_S3_ENDPOINT" in {one["name"] for one in containers["rclone"]["env"]}


@pytest.mark.parametrize("own_config", ["false", "true"])
def test_a_model_server_gets_the_feature_store_from_a_secret_or_a_url(own_config: str) -> None:
    def find_store(*sets: str) -> list[dict[str, Any]]:
        pod = pod_of(alone("seldon", f"serverConfig.install={own_config}", *sets), "2.6.0")
        (server,) = (one for one in pod["containers"] if one["name"] == "mlserver")
        return [one for one in server["env"] if one["name"] == "SLUICE_FEATURE_STORE"]

    url = 'featureStore.url="valkey://valkey:6379"'
    assert find_store() == []
    assert [one["value"] for one in find_store(url)] == ["valkey://valkey:6379"]
    (variable,) = find_store(url, 'featureStore.existingSecret="store"')
    assert variable["valueFrom"] == {"secretKeyRef": {"name": "store", "key": "url"}}


@pytest.mark.parametrize("release", RELEASES)
def test_rclone_can_write_its_remotes_and_survives_a_busy_node(release: str) -> None:
    pod = pod_of(profile("kind"), release)
    (rclone,) = (one for one in pod["containers"] if one["name"] == "rclone")
    threshold = rclone.get("livenessProbe", {}).get("failureThreshold")
    assert threshold == {"2.6.0": None, "2.10.2": 6}[release]
    (folder,) = (one for one in rclone["volumeMounts"] if one["mountPath"] == "/rclone")
    assert {"name": folder["name"], "emptyDir": {}} in pod["volumes"]


def test_seldon_tracing_is_disabled_unless_requested() -> None:
    def config(*wishes: str) -> dict[str, Any]:
        runtime = named(rendered(alone("seldon", *wishes)), "SeldonRuntime", "seldon")
        return dict(runtime["spec"]["config"])

    assert config()["tracingConfig"] == {"disable": True}
    assert "tracingConfig" not in config("runtime.tracing=true")


def test_labels_that_seldon_copies_into_pods_stay_the_same_with_a_new_release() -> None:
    objects = rendered(profile("kind"))
    for kind, name in (("Server", "sluice"), ("SeldonRuntime", "seldon")):
        labels = named(objects, kind, name)["metadata"]["labels"]
        assert not {"helm.sh/chart", "app.kubernetes.io/version"} & set(labels)


def test_envoy_exposes_its_routes_in_releases_that_keep_them_inside_the_pod() -> None:
    def overrides(*wishes: str) -> dict[str, Any]:
        runtime = named(rendered(alone("seldon", *wishes)), "SeldonRuntime", "seldon")
        return {one["name"]: one for one in runtime["spec"]["overrides"]}

    assert "podSpec" not in overrides()["seldon-envoy"]
    assert "podSpec" not in overrides('runtime.release="2.8.4"')["seldon-envoy"]
    newer = 'runtime.release="2.10.2"'
    reader, envoy = overrides(newer)["seldon-envoy"]["podSpec"]["containers"]
    assert "upstream.use_retry" in envoy["env"][0]["value"]
    (reader,) = overrides(newer, "runtime.retries=true")["seldon-envoy"]["podSpec"]["containers"]
    config = yaml.safe_load(reader["args"][-1])
    (listener,) = config["static_resources"]["listeners"]
    port = listener["address"]["socket_address"]["port_value"]
    assert reader["ports"] == [{"name": "envoy-stats", "containerPort": port}]
    # a policy sees the port of the Pod, not that of the Service
    (egress,) = named(rendered(profile("kind")), "NetworkPolicy", "sluice-operator")["spec"][
        "egress"
    ]
    assert port in {one["port"] for one in egress["ports"]}


@pytest.mark.parametrize(("size", "expected"), [("1.5Gi", 3 << 29), ("500M", 500_000_000)])
def test_a_model_server_knows_the_size_of_its_spool(size: str, expected: int) -> None:
    pod = pod_of(profile("kind", f'seldon.server.spoolSize="{size}"'), "2.6.0")
    found = {one["name"]: one.get("value") for own in pod["containers"] for one in own["env"]}
    assert TypeAdapter(ByteSize).validate_python(found["SLUICE_SPOOL_SIZE"]) == expected
