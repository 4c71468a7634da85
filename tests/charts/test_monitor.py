"""The monitor inherits the release's operator settings, and alerts are routed to their owner."""

import base64
import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from sluice_core.api.modelmonitor import Signal
from sluice_core.controller.settings import read_settings
from sluice_monitor.server.settings import Settings
from support.charts.helm import ChartValues, HelmError, Object, alone, named, profile, rendered
from support.house import ROOT
from support.prometheus.server import programs

LEDGER = 'settings.ledger="http://ledger:8080"'
HOOK = {"webhook_configs": [{"url": "http://hook.example.org"}]}


def find_pod(values: ChartValues) -> Object:
    return named(rendered(values), "Deployment", "sluice-monitor")["spec"]["template"]["spec"]


def list_secrets(pod: Object) -> list[Object]:
    return [one["secret"] for one in pod["volumes"] if "secret" in one]


def test_values_that_predate_the_monitor_are_sufficient_for_it() -> None:
    values = profile("prod", 'operator.settings.namespaces=["shop"]')
    pod = find_pod(values)
    given = {one["name"]: one.get("value", "pod") for one in pod["containers"][0]["env"]}
    read = read_settings(Settings, given)
    assert (read.ledger, read.namespaces) == ("http://sluice-ledger.sluice:8080", ("shop",))
    assert (read.lease_name, read.poll_seconds) == ("sluice-monitor", 30)
    items = [{"key": "monitor-token", "path": "token"}]
    assert list_secrets(pod) == [{"secretName": "ledger-tokens", "items": items, "optional": True}]
    named(rendered(values), "ServiceMonitor", "sluice-monitor")
    groups = named(rendered(values), "PrometheusRule", "sluice-prometheus")["spec"]["groups"]
    assert "sluice-monitor" in {one["name"] for one in groups}


@pytest.mark.parametrize(
    ("own", "image"),
    [
        ({}, "hub.example.org/ml/sluice-components:7"),
        ({"repository": "mine"}, "hub.example.org/mine:7"),
    ],
)
def test_the_monitor_image_is_derived_from_the_operator_image(
    own: dict[str, str], image: str
) -> None:
    mirrored = {"registry": "hub.example.org", "repository": "ml/sluice-operator", "tag": "7"}
    mirrored["digest"] = f"sha256:{'0' * 64}"
    sets = (f"image={json.dumps(mirrored)}", f"monitor.image={json.dumps(own)}")
    assert find_pod(alone("operator", LEDGER, *sets))["containers"][0]["image"] == image


def test_the_monitor_gets_only_the_ledger_password() -> None:
    urls = 'secretUrls={"existingSecret":"urls","mlflowKey":"mlflow","ledgerKey":"ledger"}'
    login = 'prometheusLogin={"existingSecret":"login","tokenKey":"token"}'
    pod = find_pod(alone("operator", urls, login))
    assert list_secrets(pod) == [
        {"secretName": "urls", "items": [{"key": "ledger", "path": "ledger"}]}
    ]
    files = [one for one in pod["containers"][0]["env"] if one["name"].endswith("_FILE")]
    assert files == [{"name": "SLUICE_LEDGER_FILE", "value": "/etc/sluice/urls/ledger"}]


@pytest.mark.parametrize("sets", [(), (LEDGER, "monitor.enabled=false")])
def test_there_is_no_monitor_without_a_ledger_or_when_disabled(sets: tuple[str, ...]) -> None:
    names = [one["metadata"]["name"] for one in rendered(alone("operator", *sets))]
    assert not [name for name in names if "sluice-monitor" in name]


@pytest.mark.parametrize(
    ("value", "watched", "retrained"),
    [
        ("monitor.replicas=2", {None}, {"sluice"}),
        ('settings.namespaces=["shop","bank"]', {"shop", "bank"}, {"shop", "bank"}),
        ('monitor.retraining.namespaces=["lab"]', {None}, {"lab"}),
        ("monitor.retraining.enabled=false", {None}, set()),
    ],
)
def test_the_monitor_creates_jobs_only_in_named_namespaces(value: str, watched, retrained) -> None:
    def list_namespaces(resource: str) -> set[str | None]:
        return {
            role["metadata"].get("namespace")
            for role in rendered(alone("operator", LEDGER, value))
            for rule in role.get("rules", ())
            if resource in rule["resources"]
        }

    assert (list_namespaces("incidents/status"), list_namespaces("jobs")) == (watched, retrained)


def test_alertmanager_routes_by_owner_regardless_of_the_name(tmp_path: Path) -> None:
    owners = ["default", "ann@example.org", 'Zoë, "risk"']
    values = {"enabled": True, "defaultReceiver": HOOK, "owners": dict.fromkeys(owners, HOOK)}
    objects = rendered(alone("prometheus", f"alertmanager={json.dumps(values)}"))
    config = named(objects, "Secret", "sluice-alertmanager")["data"]["alertmanager.yml"]
    (tmp_path / "config.yml").write_bytes(base64.b64decode(config))
    amtool = [programs("alertmanager") / "amtool", "config", "routes", "test"]

    def find_receiver(owner: str) -> str:
        label = f"owner={json.dumps(owner, ensure_ascii=False)}"
        command = [*amtool, "--config.file=config.yml", label]
        return subprocess.check_output(command, cwd=tmp_path, text=True).strip()

    assert [find_receiver(one) for one in owners] == [f"owner-{one}" for one in owners]
    assert find_receiver("misspelt") == "default"
    routes = yaml.safe_load(base64.b64decode(config))["route"]["routes"]
    apart = {"matchers": ['alertname!="SluiceIncident"'], "group_by": routes[0]["group_by"]}
    assert [one["routes"] for one in routes if "receiver" in one] == [[apart]] * len(owners)


def test_an_existing_alertmanager_is_configured_by_address_or_url() -> None:
    values = alone("prometheus", 'alertmanagers=["alerts:9093","https://example.org/am"]')
    text = named(rendered(values), "ConfigMap", "sluice-prometheus")["data"]["prometheus.yml"]
    assert [
        (one["scheme"], *one["static_configs"][0]["targets"], one["path_prefix"])
        for one in yaml.safe_load(text)["alerting"]["alertmanagers"]
    ] == [("http", "alerts:9093", "/"), ("https", "example.org", "/am")]


@pytest.mark.parametrize(
    ("value", "said"),
    [
        ("alertmanager.enabled=true", "alertmanager.defaultReceiver must be set"),
        ('alertmanager.owners={"ann":{"webhook":[]}}', "webhook"),
        ('alertmanagers=["https://ann:word@example.org"]', "contains credentials"),
    ],
)
def test_values_that_would_lose_alerts_are_rejected(value: str, said: str) -> None:
    with pytest.raises(HelmError, match=said):
        rendered(alone("prometheus", value))


def test_the_runbook_has_each_section_that_an_alert_links_to() -> None:
    (group,) = yaml.safe_load((ROOT / "helm/prometheus/files/monitor.yaml").read_text())["groups"]
    alerts = {rule["alert"] for rule in group["rules"] if "alert" in rule} - {"SluiceIncident"}
    lines = (ROOT / "docs" / "operations" / "runbook.md").read_text().splitlines()
    assert [name for name in (*Signal, *alerts) if lines.count(f"### {name}") != 1] == []


def test_the_monitor_accepts_the_variables_of_its_image() -> None:
    text = (ROOT / "components" / "Dockerfile").read_text()
    given = dict(re.findall(r"(SLUICE_\w+)=(\S+)", text))
    given["SLUICE_SERVING_PYTHON"] = "/opt/serving/bin/python"  # a custom image may set it
    assert read_settings(Settings, given | {"SLUICE_LEDGER": "http://ledger"}).ledger
