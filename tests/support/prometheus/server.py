"""A real Prometheus for one test, on loopback and in a temporary folder."""

import functools
import json
import os
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
import yaml
from sluice_core.local.process import Process

from support.eventually import START_SECONDS, eventually
from support.kube.control_plane import node_programs
from support.serving.process import free_ports
from support.tiers import require_integration

TOOL = Path(__file__).resolve().parents[3] / "tools" / "prometheus.sh"
GRACE_SECONDS = 10.0


class PrometheusMissingError(Exception):
    """Prometheus is not available. The message explains how to install it."""


@functools.cache
def programs(name: str = "prometheus") -> Path:
    """The folder with the programs of `prometheus` or `alertmanager`, downloaded if necessary.

    Raises:
        PrometheusMissingError: They cannot be installed.
    """
    require_integration("Prometheus")
    done = subprocess.run(["sh", str(TOOL), name], capture_output=True, text=True, check=False)
    if done.returncode:
        raise PrometheusMissingError(done.stderr.strip())
    return Path(done.stdout.strip())


def chart_promtool() -> Path:
    """Return promtool of the Prometheus release that the chart installs.

    Rules are tested with it. Servers in tests are Debian's, the oldest supported release.

    Raises:
        PrometheusMissingError: It has not been built.
    """
    require_integration("promtool")
    program = node_programs() / "promtool"
    if not program.exists():
        raise PrometheusMissingError(f"{program} is missing: run `make integration-programs`")
    return program


@dataclass(kw_only=True)
class PrometheusServer:
    """One Prometheus that can be stopped, killed and restarted with its stored data."""

    folder: Path
    targets: Sequence[str] = ()
    """Addresses of exporters."""
    interval: str = "200ms"
    port: int = field(default_factory=lambda: free_ports(1)[0])
    process: Process | None = None
    labels: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """The labels that are added to the series of each target."""
    web: Mapping[str, object] = field(default_factory=dict)
    """Its web configuration: certificate and users."""
    as_client: Mapping[str, Any] = field(default_factory=dict)
    """The httpx options that this web configuration requires."""
    sections: Mapping[str, object] = field(default_factory=dict)
    """Additional configuration sections."""
    flags: Sequence[str] = ()

    @property
    def url(self) -> str:
        scheme = "https" if "tls_server_config" in self.web else "http"
        return f"{scheme}://127.0.0.1:{self.port}"

    def start(self) -> None:
        """Start it, and wait until it answers queries."""
        config, web = self.folder / "prometheus.yml", self.folder / "web.yml"
        config.write_text(yaml.safe_dump(self._config()))
        web.write_text(yaml.safe_dump(dict(self.web)))
        command = [
            str(programs() / "prometheus"),
            f"--config.file={config}",
            f"--web.config.file={web}",
            f"--storage.tsdb.path={self.folder / 'data'}",
            f"--web.listen-address=127.0.0.1:{self.port}",
            "--log.level=warn",
            *self.flags,
        ]
        self.process = Process(command, self.folder / "prometheus.log")
        eventually(self.is_ready, START_SECONDS)
        eventually(self.is_scraping, START_SECONDS)

    def is_ready(self) -> bool:
        assert self.process
        assert not self.process.ended(), (self.folder / "prometheus.log").read_text()
        try:
            answer = httpx.get(f"{self.url}/-/ready", trust_env=False, **self.as_client)
        except httpx.HTTPError:
            return False
        return answer.status_code == httpx.codes.OK

    def is_scraping(self) -> bool:
        """Whether it has tried all targets. Scraping begins some seconds after startup."""
        return (self.number("count(up)") or 0) == len(self.targets)

    def stop(self) -> None:
        """Stop it gracefully, and keep the scraped data."""
        if self.process is not None:
            self.process.close(GRACE_SECONDS)
            self.process = None

    def number(self, query: str) -> float | None:
        """The one number that a query gives now; None while there is none."""
        form, where = {"query": query}, f"{self.url}/api/v1/query"
        answer = httpx.post(where, data=form, trust_env=False, **self.as_client)
        found = json.loads(answer.text)["data"]["result"]
        return float(found[0]["value"][1]) if found else None

    def _config(self) -> dict[str, object]:
        targets = [
            {"targets": [one], "labels": dict(self.labels.get(one, {}))} for one in self.targets
        ]
        job = {"job_name": "models", "static_configs": targets}
        pace = dict.fromkeys(
            ("scrape_interval", "scrape_timeout", "evaluation_interval"), self.interval
        )
        return {"global": pace, "scrape_configs": [job] if self.targets else [], **self.sections}


@contextmanager
def prometheus(
    folder: Path,
    targets: Sequence[str] = (),
    interval: str = "200ms",
    history: str = "",
    **more: Any,
) -> Iterator[PrometheusServer]:
    """Run a Prometheus. `history` has samples in OpenMetrics text to preload."""
    folder.mkdir(parents=True, exist_ok=True)
    if history:
        backfill(folder, history)
    server = PrometheusServer(folder=folder, targets=targets, interval=interval, **more)
    try:
        server.start()
        yield server
    finally:
        server.stop()


def backfill(folder: Path, history: str) -> None:
    """Write samples as if they had been scraped."""
    text = folder / "history.txt"
    text.write_text(history)
    subprocess.run(
        [
            str(programs() / "promtool"),
            *("tsdb", "create-blocks-from", "openmetrics", "--quiet"),
            *(str(text), str(folder / "data")),
        ],
        check=True,
        capture_output=True,
        env={**os.environ, "TZ": "UTC"},
    )
