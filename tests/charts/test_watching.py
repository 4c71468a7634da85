"""Validate our configuration and rules with promtool, and check that queried series exist."""

import ast
import json
import os
import re
import subprocess
from functools import cache
from pathlib import Path

import pytest
import yaml
from prometheus_client import CollectorRegistry
from sluice_ledger.server.metrics import Metrics
from sluice_monitor.server.metrics import MonitorCollector, build_registry
from sluice_operator.backend.autoscaler import METRIC
from sluice_operator.controller.metrics import Metrics as OperatorMetrics
from sluice_operator.controller.notifier import Notifier
from sluice_operator.controller.settings import Settings
from support.charts.helm import (
    CHARTS,
    LESS_GARBAGE_COLLECTION,
    ChartValues,
    Object,
    alone,
    named,
    profile,
    rendered,
)
from support.house import ROOT
from support.prometheus.server import chart_promtool

FILES = CHARTS / "prometheus" / "files"
RULES = ("recording.yaml", "alerting.yaml", "monitor.yaml")
SERIES = re.compile(r"\b((?:sluice|seldon|envoy)[_:][a-z0-9_:]+|up|ALERTS)\b")
OF_OTHERS = {
    "up",
    "ALERTS",
    "seldon_model_infer_total",
    "seldon_model_infer_seconds_total",
    "seldon_model_infer_api_seconds_sum",
    "seldon_model_infer_api_seconds_count",
    "seldon_api_executor_server_requests_seconds_sum",
    "seldon_api_executor_server_requests_seconds_count",
    "envoy_sluice_responses",
    "envoy_http_jwt_authn_jwks_fetch_failed",
    "envoy_http_lua_sluice_fallbacks",
}
"""Metrics of Prometheus, the gateway, and Seldon (docs/internals/evidence.md)."""


def promtool(*arguments: str, folder: Path) -> str:
    done = subprocess.run(
        [str(chart_promtool()), *arguments],
        cwd=folder,
        env=os.environ | LESS_GARBAGE_COLLECTION,
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize("stories", ["tests.yaml", "monitor-tests.yaml", "serving-tests.yaml"])
def test_every_alert_and_recording_rule_passes_its_scenario(stories: str) -> None:
    assert "SUCCESS" in promtool("test", "rules", stories, folder=FILES)


VALUES = (
    profile("kind"),
    profile("test"),
    alone("prometheus", 'namespaces=["a","b"]', 'alertmanagers=["alerts:9093"]'),
    alone("prometheus", 'extraScrapeConfigs=[{"job_name":"mine","static_configs":[]}]'),
)


@pytest.mark.parametrize("values", VALUES, ids=str)
def test_prometheus_reads_the_configuration(values: ChartValues, tmp_path: Path) -> None:
    laid_out(named(rendered(values), "ConfigMap", "sluice-prometheus"), tmp_path)
    said = promtool("check", "config", "prometheus.yml", folder=tmp_path)
    assert "SUCCESS" in said


def laid_out(one: Object, folder: Path) -> None:
    """Write the configuration as the Pod sees it. Debian's Prometheus needs file discovery."""
    (folder / "rules").mkdir()
    config = yaml.safe_load(one["data"]["prometheus.yml"])
    config["rule_files"] = ["rules/*.yaml"]
    for job in config["scrape_configs"]:
        if job.pop("kubernetes_sd_configs", None):
            job["file_sd_configs"] = [{"files": ["pods.json"]}]
    (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
    for name in RULES:
        (folder / "rules" / name).write_text(one["data"][name])


@pytest.mark.parametrize("values", VALUES, ids=str)
def test_pods_are_discovered_only_where_prometheus_has_permission(values: ChartValues) -> None:
    objects = rendered(values)
    config = config_of(objects)
    seen = {o["metadata"]["namespace"] for o in objects if is_role_of_prometheus(o)}
    for job in config["scrape_configs"]:
        for discovery in job.get("kubernetes_sd_configs", ()):
            assert discovery["role"] == "pod"
            assert set(discovery["namespaces"]["names"]) == seen


def test_without_discovery_only_configured_targets_are_scraped() -> None:
    mine = 'extraScrapeConfigs=[{"job_name":"mine","static_configs":[]}]'
    objects = rendered(alone("prometheus", 'discovery="none"', mine))
    assert [job["job_name"] for job in config_of(objects)["scrape_configs"]] == ["mine"]
    assert not [one for one in objects if one["kind"] in {"Role", "RoleBinding"}]


def config_of(objects: tuple[Object, ...]) -> Object:
    text = named(objects, "ConfigMap", "sluice-prometheus")["data"]["prometheus.yml"]
    config: Object = yaml.safe_load(text)
    return config


def is_role_of_prometheus(one: Object) -> bool:
    return one["kind"] == "Role" and one["metadata"]["name"] == "sluice-prometheus"


@pytest.mark.parametrize("values", VALUES, ids=str)
def test_scrapes_have_the_interval_and_labels_that_gates_need(values: ChartValues) -> None:
    config = config_of(rendered(values))
    interval, timeout = (
        int(config["global"][name].removesuffix("s"))
        for name in ("scrape_interval", "scrape_timeout")
    )
    assert timeout < interval <= 60
    assert timeout <= 10
    for job in config["scrape_configs"]:
        if job["job_name"] != "mine":
            labels = {rule.get("target_label") for rule in job["relabel_configs"]}
            assert {"namespace", "pod"} <= labels, job["job_name"]


@pytest.mark.parametrize("host", ["10.0.3.7", "[fd00::3:7]"])
def test_the_metrics_port_of_a_model_server_is_found_by_any_address(host: str) -> None:
    objects = rendered(profile("kind")) + rendered(profile("prod"))
    monitors = [one["spec"] for one in objects if one["kind"] == "PodMonitor"]
    rules = [
        r for m in monitors for e in m["podMetricsEndpoints"] for r in e.get("relabelings", ())
    ]
    jobs = config_of(rendered(profile("kind")))["scrape_configs"]
    rules += [rule for job in jobs for rule in job["relabel_configs"]]
    moving = [r for r in rules if "__address__" in (r.get("targetLabel"), r.get("target_label"))]
    annotated = moving.pop()
    assert re.fullmatch(annotated["regex"], f"{host}:9000;6000").groups() == (host, "6000")
    assert annotated["replacement"] == "$1:$2"
    assert len(moving) == 2
    for rule in moving:
        assert "__address__" in str(rule.get("sourceLabels", rule.get("source_labels")))
        found = re.fullmatch(rule["regex"], f"{host}:9500")
        assert found is not None
        assert rule["replacement"].replace("$1", found[1]) == f"{host}:8082"


Scrape = tuple[str, str, frozenset[str]]


@pytest.mark.parametrize("values", [profile("staging"), profile("prod")], ids=str)
def test_an_external_prometheus_scrapes_model_servers_as_ours_does(values: ChartValues) -> None:
    objects = rendered(values)
    assert "sluice-prometheus" not in {
        n["metadata"]["name"] for n in objects if n["kind"] == "StatefulSet"
    }
    spec = named(objects, "PodMonitor", "sluice-seldon")["spec"]
    assert spec["selector"] == {
        "matchExpressions": [{"key": "seldon-server-name", "operator": "Exists"}]
    }
    assert spec["namespaceSelector"] == {"matchNames": ["sluice"]}
    assert {scrape(one["relabelings"], "L") for one in spec["podMetricsEndpoints"]} == {
        scrape(job["relabel_configs"], "_l")
        for job in config_of(rendered(profile("kind")))["scrape_configs"]
        if job["job_name"] in {"seldon-agents", "seldon-models"}
    }


def test_an_external_prometheus_finds_the_named_ports_of_both_server_kinds() -> None:
    """Compare the ports of Seldon's 2.6.0 ServerConfig with ours and those that a Server adds."""
    official = {("agent", "metrics", 9006), ("mlserver", "server-grpc", 9500)}
    values = alone("seldon", "serverConfig.install=true", "podMonitor.enabled=true")
    objects = rendered(values)
    asked = named(objects, "PodMonitor", "sluice-seldon")["spec"]["podMetricsEndpoints"]
    assert {one["port"] for one in asked} == {port for _, port, _ in official}
    pod = named(objects, "ServerConfig", "mlserver")["spec"]["podSpec"]
    ours = {
        (c["name"], p["name"], p["containerPort"]) for c in pod["containers"] for p in c["ports"]
    }
    assert official <= ours


def scrape(rules: list[Object], style: str) -> Scrape:
    """Return the container, any address that overrides the port's, and the labels that are set."""
    target = f"target{style}abel"
    (container,) = (
        rule["regex"].partition(";")[0]
        for rule in rules
        if rule.get("action") == "keep" and "container_name" in str(rule)
    )
    addresses = [rule["replacement"] for rule in rules if rule.get(target) == "__address__"]
    labels = {rule[target] for rule in rules if target in rule} - {"__address__"}
    return container, "".join(addresses), frozenset(labels)


@cache
def exported() -> set[str]:
    """Every series that our own programs export."""
    names = {name for registry in registries() for name in sampled(registry)}
    return names | serving_series() | recorded()


def registries() -> tuple[CollectorRegistry, ...]:
    monitor = build_registry(MonitorCollector(get_controller=lambda: None))
    operator = OperatorMetrics(Settings()).registry
    operator.register(Notifier())
    return operator, Metrics().registry, monitor


def sampled(registry: CollectorRegistry) -> set[str]:
    suffixes = {"counter": ("_total",), "histogram": ("_bucket", "_sum", "_count"), "gauge": ("",)}
    return {
        family.name + suffix
        for family in registry.collect()
        for suffix in suffixes.get(family.type, ("_info",))
    }


def serving_series() -> set[str]:
    """Read the runtime's series from its source, because it has a separate environment."""
    modules = (ROOT / "packages" / "serving" / "src" / "sluice_serving").glob("*.py")
    ends = {"Counter": ("_total",), "Histogram": ("_bucket", "_sum", "_count"), "Gauge": ("",)}
    return {
        call.args[0].value + end
        for module in modules
        for call in ast.walk(ast.parse(module.read_text()))
        if isinstance(call, ast.Call)
        and isinstance(call.func, ast.Name)
        and call.func.id in ends
        and call.args
        and isinstance(call.args[0], ast.Constant)
        for end in ends[call.func.id]
    }


def recorded() -> set[str]:
    groups = [one for name in RULES for one in yaml.safe_load((FILES / name).read_text())["groups"]]
    return {rule["record"] for group in groups for rule in group["rules"] if "record" in rule}


@cache
def expressions() -> dict[str, str]:
    """Return every Prometheus expression, by where it is used."""
    asked = {}
    for name in RULES:
        for group in yaml.safe_load((FILES / name).read_text())["groups"]:
            for rule in group["rules"]:
                asked[rule.get("alert") or rule["record"]] = rule["expr"]
    for path in (CHARTS / "grafana-dashboards" / "files").glob("*.json"):
        for panel in json.loads(path.read_text())["panels"]:
            for target in panel["targets"]:
                where = f"{path.stem}: {panel['title']} {target['refId']}"
                asked[where] = target["expr"].replace("$__rate_interval", "1m")
    return asked


@pytest.mark.parametrize("where", sorted(expressions()))
def test_every_queried_series_is_exported(where: str) -> None:
    asked = set(SERIES.findall(re.sub(r'"[^"]*"', '""', expressions()[where])))
    assert asked
    assert asked <= exported() | OF_OTHERS


def test_the_adapter_serves_a_recorded_series_under_the_name_that_autoscalers_read() -> None:
    (rule,) = yaml.safe_load((FILES.parent / "adapter.values.yaml").read_text())["rules"][
        "external"
    ]
    assert rule["seriesQuery"].partition("{")[0] in recorded()
    assert rule["name"]["as"] == METRIC


def test_prometheus_can_parse_every_expression(tmp_path: Path) -> None:
    rules = [{"record": f"number{n}", "expr": one} for n, one in enumerate(expressions().values())]
    text = yaml.safe_dump({"groups": [{"name": "all", "rules": rules}]})
    (tmp_path / "rules.yaml").write_text(text)
    assert f"{len(rules)} rules found" in promtool("check", "rules", "rules.yaml", folder=tmp_path)
