"""A temporary model server for one test, on loopback."""

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import urllib3
from sluice_base.processes import Child
from sluice_features.online import STORE_VARIABLE
from sluice_package.package import ModelPackage

from sluice_components.errors import ModelServerError
from sluice_components.serving_test.runtime import SERVING_PYTHON, find_serving_python

START_SECONDS: Final = 300
_POLL_SECONDS: Final = 0.1
_LOOPBACK: Final = "127.0.0.1"
_NAME: Final = "serving-test"
_LAUNCHER: Final = Path(__file__).with_name("launcher.py")
_FOREIGN_VARIABLES: Final = ("SLUICE_LEDGER", "PREDICTIVE_UNIT_", "PROMETHEUS_")
"""Variables that configure other servers or the real ledger, and must not be inherited."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelServer:
    """A server that is ready."""

    url: str
    """The V2 inference endpoint."""
    engine: str
    """The inference engine: `onnx` or `original`."""


@contextmanager
def serve_package(package: ModelPackage, feature_store: str = "") -> Iterator[ModelServer]:
    """Start a server, then stop it and remove its files when the block ends.

    Raises:
        ModelServerError: The runtime is not installed, does not start, or refuses the package.
    """
    command: list[str | Path] = [find_serving_python(), "-P", _LAUNCHER, "start", "."]
    variables = {k: v for k, v in os.environ.items() if not k.startswith(_FOREIGN_VARIABLES)}
    variables[STORE_VARIABLE] = feature_store
    with TemporaryDirectory(prefix="sluice-serving-test-") as folder, _reserve_port() as port:
        _write_settings(Path(folder), package, port)
        log, url = Path(folder) / "server.log", f"http://{_LOOPBACK}:{port}/v2/models/{_NAME}"
        with (
            log.open("wb") as output,
            Child(
                command,
                cwd=folder,
                env=variables | {"OMP_NUM_THREADS": "1", "SLUICE_GATEWAY_ONLY": "1"},
                stdin=subprocess.PIPE,
                output=output,
            ) as server,
        ):
            # The server is killed afterwards. It has nothing to save, and its model may hang.
            yield _wait_until_ready(server, url, log)


@contextmanager
def _reserve_port() -> Iterator[int]:
    """Reserve a port. Linux assigns a bound port to no other program but lets the server use it."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind((_LOOPBACK, 0))
        port = holder.getsockname()[1]
        if sys.platform != "linux":
            holder.close()
        yield port


def _write_settings(folder: Path, package: ModelPackage, port: int) -> None:
    server = {"host": _LOOPBACK, "http_port": port, "metrics_port": 0}
    extra = {
        "deployment": _NAME,
        "revision": _NAME,
        "digest": package.digest,
        "ledger": "sqlite:///ledger.db",  # recording is part of the request latency
        "spool": "spool",
        "refusal": "stay",
    }
    model = {
        "name": _NAME,
        "parameters": {"uri": str(package.folder.absolute()), "extra": extra},
    }
    (folder / "settings.json").write_text(json.dumps(server))
    (folder / "model-settings.json").write_text(json.dumps(model))


def _wait_until_ready(server: Child, url: str, log: Path) -> ModelServer:
    deadline = time.monotonic() + START_SECONDS
    with urllib3.PoolManager(retries=False, timeout=START_SECONDS) as client:
        while server.poll() is None and time.monotonic() < deadline:
            if ready := _probe(client, url):
                return ready
            time.sleep(_POLL_SECONDS)
    text = log.read_text(encoding="utf-8", errors="replace").strip()
    print(text, flush=True)  # noqa: T201 - into the log of the step; no row was sent yet
    status, last = server.poll(), text.rpartition("\n")[2] or "no output"
    what = (
        f"was not ready after {START_SECONDS} s" if status is None else f"exited with code {status}"
    )
    raise ModelServerError(
        f"the model server {what} ({last})",
        hint=f"check the step's memory limit, and that {find_serving_python()} has sluice-serving,"
        f" or set {SERVING_PYTHON}",
        code="ModelServerStartFailed",
    )


def _probe(client: urllib3.PoolManager, url: str) -> ModelServer | None:
    try:
        ready, metadata = client.request("GET", f"{url}/ready"), client.request("GET", url)
    except urllib3.exceptions.HTTPError:
        return None
    parameters = (metadata.status == HTTPStatus.OK and metadata.json().get("parameters")) or {}
    if reason := parameters.get("refused"):
        raise ModelServerError(
            f"the model server could not load the package: {reason}", code="ModelLoadFailed"
        )
    found = ModelServer(url=f"{url}/infer", engine=parameters.get("engine", "original"))
    return found if ready.status == HTTPStatus.OK else None
