"""Real Prometheus and Alertmanager on loopback, with the rules and the route that we ship."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
import yaml
from sluice_core.local.process import Process

from support.eventually import START_SECONDS, eventually
from support.house import ROOT
from support.prometheus.server import (
    GRACE_SECONDS,
    PrometheusServer,
    programs,
    prometheus,
)
from support.servers.webhook import listener
from support.serving.process import free_ports

FILES = ROOT / "helm" / "prometheus" / "files"
Json = dict[str, Any]


@dataclass(kw_only=True)
class Alertmanager:
    """An Alertmanager that can be stopped and restarted with its stored data."""

    folder: Path
    webhook: str
    sends_resolved: bool = True
    port: int = field(default_factory=lambda: free_ports(1)[0])
    process: Process | None = None

    def start(self) -> None:
        """Start it, and wait until it responds."""
        config = yaml.safe_load((FILES / "alertmanager.yaml").read_text())
        config["route"] |= {"group_wait": "500ms", "group_interval": "500ms"}
        config["receivers"][0]["webhook_configs"] = [
            {"url": self.webhook, "send_resolved": self.sends_resolved}
        ]
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "config.yml").write_text(yaml.safe_dump(config))
        command = [
            str(programs("alertmanager") / "prometheus-alertmanager"),
            f"--config.file={self.folder / 'config.yml'}",
            f"--storage.path={self.folder / 'data'}",
            f"--web.listen-address=127.0.0.1:{self.port}",
            "--cluster.listen-address=",
        ]
        self.process = Process(command, self.folder / "log")
        eventually(lambda: self.list_active() is not None, START_SECONDS, every=0.1)

    def stop(self) -> None:
        """Stop it gracefully."""
        if self.process is not None:
            self.process.close(GRACE_SECONDS)
            self.process = None

    def list_active(self) -> list[Json]:
        """Firing alerts, whether or not they were sent."""
        url = f"http://127.0.0.1:{self.port}/api/v2/alerts"
        try:
            return list(httpx.get(url, trust_env=False).json())
        except httpx.HTTPError as error:
            raise AssertionError((self.folder / "log").read_text()) from error


@dataclass(frozen=True, slots=True, kw_only=True)
class Alerting:
    """The path from a monitor's metrics to a notification."""

    prometheus: PrometheusServer
    alertmanager: Alertmanager
    notifications: list[Json]
    """What the webhook was sent."""

    def list_alerts(self, incident: str = "", status: str = "") -> list[Json]:
        """Alerts about incidents, each as often as it was sent."""
        return select_alerts(self.notifications, incident, status)

    def await_alert(self, incident: str, status: str = "firing", within: float = 60) -> Json:
        """Wait for the first alert about an incident that is `firing`, or `resolved`."""
        return eventually(lambda: self.list_alerts(incident, status), within, every=0.1)[0]


def select_alerts(
    notifications: Iterable[Json], incident: str = "", status: str = ""
) -> list[Json]:
    """Alerts about one incident or all, each with the `receiver` that it was sent to."""
    return [
        alert | {"receiver": notification["receiver"]}
        for notification in notifications
        for alert in notification["alerts"]
        if alert["labels"]["alertname"] == "SluiceIncident"
        and incident in {"", alert["labels"]["incident"]}
        and status in {"", alert["status"]}
    ]


@contextmanager
def alerting(folder: Path, targets: Sequence[str]) -> Iterator[Alerting]:
    """Run both. `targets` are the `host:port` of monitors, which may start later."""
    with listener(200) as (url, heard):
        manager = Alertmanager(folder=folder / "alertmanager", webhook=url)
        where = {"static_configs": [{"targets": [f"127.0.0.1:{manager.port}"]}]}
        more = {
            "sections": {
                "rule_files": [str(FILES / "monitor.yaml")],
                "alerting": {"alertmanagers": [where]},
            },
            # an alert lasts for four times this without Prometheus
            "flags": ["--rules.alert.resend-delay=10s"],
        }
        try:
            manager.start()
            with prometheus(folder / "prometheus", targets, "500ms", **more) as server:
                yield Alerting(prometheus=server, alertmanager=manager, notifications=heard)
        finally:
            manager.stop()
