"""A state directory as the operator leaves it for the stream process of the deployment `loans`."""

import json
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import httpx
from prometheus_client.parser import text_string_to_metric_families

from support.kafka.broker import Broker
from support.serving.process import free_ports

STABLE, CANDIDATE = "loans-1", "loans-2"


def build_object(stream: Mapping[str, Any], epoch: int = 1, **traffic: int) -> dict[str, Any]:
    """Return the ModelDeployment. With `desiredWeight` or `mirrorPercent`, it has a candidate."""
    status = {"stable": {"name": STABLE}, "traffic": {"epoch": epoch, **traffic}, "attempt": 1}
    candidate = {"candidate": {"name": CANDIDATE}} if traffic else {}
    return {"spec": {"stream": dict(stream)}, "status": status | candidate}


def create_stream(broker: Broker, partitions: int = 2) -> dict[str, str]:
    """Create the three topics, and return `spec.stream`."""
    return {
        "brokers": broker.url,
        "input": broker.create_topic("input", partitions),
        "output": broker.create_topic("output", partitions),
        "rejected": broker.create_topic("rejected"),
    }


class StreamHome:
    """The files that the process reads, and the process itself."""

    def __init__(self, folder: Path, namespace: str, ledger: str = "") -> None:
        """Homes with the same namespace share their consumer groups."""
        self.folder, self.namespace = folder, namespace
        self.process: subprocess.Popen[bytes] | None = None
        (self._port,) = free_ports(1)
        self.environment = {
            "SLUICE_STREAM_DEPLOYMENT": "loans",
            "SLUICE_STREAM_NAMESPACE": namespace,
            "SLUICE_STREAM_HOME": str(folder),
            "SLUICE_STREAM_PORT": str(self._port),
            "SLUICE_LEDGER": ledger,
        }
        self._client = httpx.Client(base_url=f"http://127.0.0.1:{self._port}", verify=False)

    def apply(self, stream: Mapping[str, Any], epoch: int = 1, **traffic: int) -> None:
        file = f"objects/modeldeployments/{self.namespace}/loans.json"
        self._write(file, build_object(stream, epoch, **traffic))

    def add_server(self, revision: str, port: int) -> None:
        self._write(f"servers/{revision}/settings.json", {"http_port": port})

    def start(self) -> None:
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "sluice_streams"],
                env=os.environ | self.environment,
                stdout=log,
                stderr=log,
            )

    def stop(self, *, kill: bool = False) -> int | None:
        """Stop the process, and return its exit status."""
        if self.process is None:
            return None
        (self.process.kill if kill else self.process.terminate)()
        return self.process.wait(60)

    def close(self) -> None:
        self.stop(kill=True)
        self._client.close()

    def is_listening(self) -> bool:
        return bool(self._get("/healthz"))

    def read_worker(self, name: str = "scorer") -> dict[str, Any]:
        """Return a worker's entry in `/status`, or nothing while the process starts."""
        workers = json.loads(self._get("/status") or "{}").get("workers", ())
        return next((one for one in workers if one["name"] == name), {})

    def read_metric(self, name: str, **labels: str) -> float:
        """Return the sum of the samples of `sluice_stream_<name>` that have these labels."""
        families = text_string_to_metric_families(self._get("/metrics"))
        return sum(
            sample.value
            for family in families
            for sample in family.samples
            if sample.name == f"sluice_stream_{name}" and labels.items() <= sample.labels.items()
        )

    def _get(self, path: str) -> str:
        try:
            return self._client.get(path).text
        except httpx.TransportError:
            return ""

    def _write(self, name: str, content: object) -> None:
        file = self.folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.with_suffix(".new").write_text(json.dumps(content))
        file.with_suffix(".new").replace(file)
