"""The worker: the server of `sluice-serving`, in its own environment, on loopback only.

Models are pickled with numpy 2 and the scikit-learn version of the training lock file, which
conflict with seldon-core 1.17. The standard serving runtime therefore runs in a separate process.
"""

import json
import signal
import socket
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from sluice_serving_v1.process_group import Command
from sluice_serving_v1.settings import Settings
from sluice_serving_v1.worker_client import METRICS_URL_VARIABLE, URL_VARIABLE

LOOPBACK = "127.0.0.1"


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerAddress:
    """Where the worker listens."""

    model: str
    http: int
    metrics: int

    @property
    def url(self) -> str:
        """The URL of the model."""
        return f"http://{LOOPBACK}:{self.http}/v2/models/{self.model}"

    @property
    def variables(self) -> dict[str, str]:
        """The environment variables that give the component the worker's address."""
        return {
            URL_VARIABLE: self.url,
            METRICS_URL_VARIABLE: f"http://{LOOPBACK}:{self.metrics}/metrics",
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerHealth:
    """Whether the worker is ready, or why it refused the package."""

    ready: bool = False
    refused: str = ""


def find_free_address(model: str) -> WorkerAddress:
    """Return an address with ports that are currently free."""
    sockets = [socket.socket() for _ in range(2)]
    for one in sockets:
        one.bind((LOOPBACK, 0))
    http, metrics = (one.getsockname()[1] for one in sockets)
    for one in sockets:
        one.close()
    return WorkerAddress(model=model, http=http, metrics=metrics)


def prepare_worker(
    folder: Path, settings: Settings, address: WorkerAddress, environ: Mapping[str, str]
) -> Command:
    """Write the worker's settings into `folder`, and return the command that starts it."""
    _write(folder / "settings.json", _server_settings(address))
    _write(folder / "model-settings.json", _model_settings(settings))
    server = (str(settings.worker_python), "-P", "-m", "sluice_serving.launcher")
    return Command(
        name="worker",
        arguments=(*server, "start", str(folder)),
        environ={"OMP_NUM_THREADS": "1", **environ},
        death_signal=signal.SIGTERM,  # allows time to flush the queue to the spool
    )


def check_health(address: WorkerAddress, client: httpx.Client) -> WorkerHealth:
    """Return whether the worker is ready, or why it refused the package."""
    try:
        if client.get(f"{address.url}/ready").is_success:
            return WorkerHealth(ready=True)
        told = client.get(address.url)
        parameters = told.json().get("parameters") or {} if told.is_success else {}
    except (httpx.TransportError, ValueError):
        return WorkerHealth()
    return WorkerHealth(refused=str(parameters.get("refused", "")))


def _server_settings(address: WorkerAddress) -> dict[str, Any]:
    return {"host": LOOPBACK, "http_port": address.http, "metrics_port": address.metrics}


def _model_settings(settings: Settings) -> dict[str, Any]:
    return {
        "name": settings.deployment,
        "parameters": {"uri": str(settings.package), "extra": {"refusal": "stay"}},
    }


def _write(file: Path, content: dict[str, Any]) -> None:
    file.write_text(json.dumps(content, indent=2) + "\n")
