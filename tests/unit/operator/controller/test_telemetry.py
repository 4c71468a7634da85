"""Traces and metrics as an OTLP collector receives them."""

import subprocess
import sys
from dataclasses import dataclass

import pytest
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, Info
from sluice_core.phase import Phase
from sluice_core.telemetry.export import export_metrics, find_protocol
from sluice_core.types import ActionVerb
from sluice_operator.controller.tracing import RunListener, export_traces, ignore_run
from sluice_operator.local_mode.controller import Controller
from support.eventually import eventually
from support.local.simulated import FAILING, SimulatedLaptop, wanted
from support.servers.otlp import (
    read_attributes,
    read_metrics,
    read_spans,
    read_traces,
    run_grpc_collector,
)
from support.servers.receiver import run_endpoint

ENDPOINT, PROTOCOL = "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_PROTOCOL"
ERROR = 2


@dataclass(kw_only=True)
class Traced(SimulatedLaptop):
    on_run: RunListener = ignore_run

    def restart(self):
        self.controller = Controller(
            self.home, self.world.clients, clock=lambda: self.seconds, on_run=self.on_run
        )


@pytest.fixture
def collector(request, monkeypatch):
    protocol = getattr(request, "param", "")
    with run_grpc_collector() if protocol == "grpc" else run_endpoint() as endpoint:
        monkeypatch.setenv(ENDPOINT, endpoint.origin)
        monkeypatch.setenv(PROTOCOL, protocol)
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "api-key=k1")
        monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
        yield endpoint


@pytest.fixture
def local(tmp_path, collector):
    laptop = Traced.at(tmp_path)
    laptop.wants("1").until(Phase.HEALTHY)
    with export_traces("sluice-operator") as laptop.on_run:
        laptop.restart()
        yield laptop


def wait_for_trace(collector):
    eventually(lambda: any(one.name == "rollout" for one in read_spans(collector)), within=30)
    return read_spans(collector)


def list_edges(spans):
    names = {one.span_id: one.name for one in spans}
    return [(names.get(one.parent_span_id), one.name) for one in spans]


@pytest.mark.parametrize("collector", ["", "grpc"], indirect=True)
def test_a_rollback_is_one_trace_with_its_steps_and_verdict(local, collector):
    local.wants("2", FAILING).until(Phase.ROLLED_BACK)
    *_, root = spans = wait_for_trace(collector)
    assert list_edges(spans) == [
        ("rollout", "prepare"),
        ("rollout", "step 1"),
        ("step 2", "gate errors"),
        ("rollout", "step 2"),
        ("rollout", "roll back"),
        (None, "rollout"),
    ]
    assert {one.trace_id for one in spans} == {root.trace_id}
    assert [one.name for one in spans if one.status.code == ERROR] == ["gate errors", "rollout"]
    assert read_attributes(spans[2].attributes)["sluice.gate.verdict"] == "Harm"
    facts = read_attributes(root.attributes)
    assert (facts["sluice.model"], facts["sluice.outcome"]) == ("churn/2", "RolledBack")
    assert root.end_time_unix_nano / 1e9 == local.status.history[-1].ended_at.timestamp()
    resource = read_attributes(read_traces(collector)[0].resource.attributes)
    assert resource["service.name"] == "sluice-operator"
    assert collector.requests[0].headers["api-key"] == "k1"


@pytest.mark.slow
def test_a_trace_continues_after_a_restart_and_ends_after_the_bake(local, collector):
    local.home.apply(wanted("2", rollback={"bake": "3s"}))
    local.until(Phase.PROGRESSING).run(2).ask(ActionVerb.PAUSE, "2")
    local.run(1).restart()
    local.ask(ActionVerb.RESUME, "2")
    local.until(Phase.HEALTHY)
    spans = wait_for_trace(collector)
    stages = [name for parent, name in list_edges(spans) if parent == "rollout"]
    assert stages == ["prepare", "step 1", "step 2", "step 3", "promote", "bake"]
    assert ("step 2", "gate errors") in list_edges(spans)
    (analysis,) = (one for one in spans if one.name == "step 2")
    assert [one.name for one in analysis.events][:2] == ["Paused", "Resumed"]
    assert len({one.trace_id for one in spans}) == 1


def test_a_hanging_collector_does_not_block_a_rollback(local, collector):
    collector.is_responding.clear()
    local.wants("2", FAILING).until(Phase.PROGRESSING)
    eventually(lambda: collector.requests, within=30)
    local.until(Phase.ROLLED_BACK)
    collector.is_responding.set()
    assert wait_for_trace(collector)[-1].status.code == ERROR


@pytest.mark.parametrize("collector", ["", "grpc"], indirect=True)
def test_prometheus_metrics_are_exported_with_their_names_and_values(collector):
    registry = CollectorRegistry()
    Counter("turns", "Passes.", ["result"], registry=registry).labels("ok").inc(3)
    Gauge("leading", "Leader.", registry=registry).set(1)
    Info("settings", "Settings.", registry=registry).info({"workers": "8"})
    Histogram("unused", "No series.", ["kind"], registry=registry)
    seconds = Histogram("seconds", "Duration.", ["kind"], buckets=(1, 10), registry=registry)
    for value in (0.5, 2, 3, 50):
        seconds.labels("a").observe(value)
    with export_metrics(registry, "sluice-operator"):
        pass
    metrics = eventually(lambda: read_metrics(collector), within=30)
    assert metrics.keys() == {"turns_total", "leading", "settings_info", "seconds"}
    (turns,) = metrics["turns_total"].sum.data_points
    assert (turns.as_double, read_attributes(turns.attributes)) == (3, {"result": "ok"})
    assert metrics["turns_total"].sum.is_monotonic
    assert metrics["leading"].gauge.data_points[0].as_double == 1
    (point,) = metrics["seconds"].histogram.data_points
    assert (point.count, point.sum, point.HasField("min")) == (4, 55.5, False)
    assert (point.explicit_bounds, point.bucket_counts) == ([1, 10], [1, 2, 1])
    assert read_attributes(point.attributes) == {"kind": "a"}


@pytest.mark.parametrize(
    ("environment", "protocol"),
    [
        ({}, None),
        ({ENDPOINT: "x"}, "http/protobuf"),
        ({"OTEL_TRACES_EXPORTER": "otlp", PROTOCOL: "grpc"}, "grpc"),
        ({"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "x"}, "http/protobuf"),
        ({"OTEL_EXPORTER_OTLP_METRICS_ENDPOINT": "x"}, None),
        ({ENDPOINT: "x", "OTEL_TRACES_EXPORTER": "none"}, None),
        ({ENDPOINT: "x", "OTEL_SDK_DISABLED": "TRUE"}, None),
        ({ENDPOINT: "x", PROTOCOL: "http/json"}, None),
    ],
)
def test_the_standard_variables_enable_a_signal(environment, protocol):
    assert find_protocol("TRACES", environment) == protocol


def test_an_invalid_setting_is_logged_and_disables_tracing(collector, monkeypatch, caplog):
    monkeypatch.setenv("OTEL_BSP_MAX_QUEUE_SIZE", "-1")
    with export_traces("sluice-operator") as listener:
        assert listener is ignore_run
    assert "Not exporting traces" in caplog.text


def test_opentelemetry_is_not_imported_by_default():
    code = (
        "import sys; sys.modules['opentelemetry'] = None\n"
        "from sluice_operator.controller.tracing import export_traces\n"
        "from sluice_core.telemetry.export import export_metrics\n"
        "with export_traces('a'), export_metrics(None, 'a'): pass"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
