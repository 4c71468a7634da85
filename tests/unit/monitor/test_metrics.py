"""The Prometheus metrics of a snapshot."""

from contextlib import closing
from dataclasses import dataclass, replace
from datetime import UTC, datetime

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families
from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import MonitorStatus
from sluice_core.api.monitor import Monitor
from sluice_core.controller.health import MetricsServer
from sluice_monitor.controller import Watched
from sluice_monitor.server.metrics import MonitorCollector, build_registry

NOW = datetime(2026, 3, 1, 9, 17, tzinfo=UTC)
STATUS = {
    "inputs": [{"name": f"column{number}", "alarm": True} for number in range(30)],
    "history": [{"impact": 0.1}, {"impact": 0.3}],
    "performance": {"expected": 0.9, "measured": [{"value": 0.7}], "estimated": [{"value": 0.8}]},
}


@dataclass(frozen=True)
class Snapshot:
    watched: list[Watched]
    last_pass_at: datetime | None = NOW

    def snapshot(self) -> list[Watched]:
        return self.watched


def build_watched(name: str = "churn", state: str = "Alarm") -> Watched:
    incident = {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "Incident",
        "metadata": {"name": f"{name}-1"},
        "spec": {"deployment": name, "number": 1, "revision": "a"},
        "status": {"summary": 'new: "a\nb\x1b"', "openedAt": NOW},
    }
    return Watched(
        namespace="shop",
        name=name,
        spec=Monitor(runbook="https://wiki.example.org/churn"),
        status=MonitorStatus.model_validate(STATUS | {"state": state}),
        incident=Incident.model_validate(incident),
        retraining_exhausted=True,
    )


def scrape(source: Snapshot) -> dict[str, list]:
    collector = MonitorCollector(get_controller=lambda: source, flags="--home /srv/models")
    with closing(MetricsServer(("127.0.0.1", 0), build_registry(collector))) as server:
        text = httpx.get(f"http://127.0.0.1:{server.port}/metrics", trust_env=False).text
    families = text_string_to_metric_families(text)
    return {
        one.name.removeprefix("sluice_monitor_"): one.samples for one in families if one.samples
    }


@pytest.mark.slow
def test_a_deployment_has_nine_series_at_most() -> None:
    found = scrape(Snapshot([build_watched(f"model{number}") for number in range(1000)]))
    assert sum(map(len, found.values())) == 9 * 1000 + 8


def test_an_incident_carries_the_text_of_its_alert_on_one_line() -> None:
    (incident,) = scrape(Snapshot([build_watched()]))["incident"]
    assert incident.labels.items() >= {
        ("summary", r'new: "a\nb\x1b"'),
        ("opened", "2026-03-01T09:17:00Z"),
        ("flags", "--home /srv/models"),
        ("runbook", "https://wiki.example.org/churn"),
    }


def test_nothing_is_reported_before_the_first_pass_has_ended() -> None:
    assert scrape(Snapshot([build_watched()], last_pass_at=None)).keys() == {"leading"}


def test_a_deployment_that_cannot_be_checked_keeps_its_alert_and_shows_no_figures() -> None:
    found = scrape(Snapshot([build_watched(state="Unknown")]))
    assert "incident" in found
    assert not found.keys() & {"alarms", "suspected", "drift_impact", "performance"}


def test_a_suspected_deployment_is_counted_separately_and_keeps_its_figures() -> None:
    condition = {"type": "Decay", "status": "Unknown", "reason": "NotProven"}
    status = MonitorStatus.model_validate(
        STATUS | {"state": "Suspected", "conditions": [condition]}
    )
    found = scrape(Snapshot([replace(build_watched(), status=status)]))
    states = {one.labels["state"] for one in found["deployments"] if one.value}
    assert (states, found["suspected"][0].value, found["alarms"][0].value) == ({"Suspected"}, 1, 0)
    assert len(found["performance"]) == 3


def test_an_unreliable_estimate_is_not_exported() -> None:
    figure = STATUS["performance"] | {"message": "The estimate is unreliable."}
    status = MonitorStatus.model_validate({"state": "Ok", "performance": figure})
    found = scrape(Snapshot([replace(build_watched(), status=status)]))
    assert {one.labels["kind"] for one in found["performance"]} == {"expected", "measured"}
