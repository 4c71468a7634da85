"""A real model server on loopback: Sluice's own, or MLServer with the adapter."""

import json
import os
import re
import shlex
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

import httpx

from support.eventually import START_SECONDS, eventually
from support.forking.interpreters import WORKSPACE_PYTHON, asgi_python, serving_python

MLSERVER = Path(__file__).parents[3] / "packages" / "serving" / ".venv" / "bin" / "mlserver"
DOCKERFILE = MLSERVER.parents[2] / "Dockerfile"


def build_image_command(models: Path) -> list[str]:
    """Return the command of the serving image, for a directory of models."""
    (command,) = re.findall(r"^CMD (.*)", DOCKERFILE.read_text(), re.MULTILINE)
    _, program, *arguments, folder = shlex.split(json.loads(command)[-1])
    assert (program, folder) == ("python", "$MLSERVER_MODELS_DIR")
    return [*serving_python(), *arguments, str(models)]


def free_ports(count: int) -> list[int]:
    """Free loopback ports that the kernel will not assign to another socket.

    Each is left in TIME_WAIT for the minute in which its server starts. `PortPool` does the same,
    but is not available in the serving environments.
    """
    return [_reserve_port() for _ in range(count)]


def _reserve_port() -> int:
    # Seldon's wrapper binds its gRPC port with SO_REUSEPORT alone
    with socket.create_server(("127.0.0.1", 0), reuse_port=True) as door:
        with socket.create_connection(door.getsockname()):
            door.accept()[0].close()
        return int(door.getsockname()[1])


@dataclass(kw_only=True)
class Server:
    """One server process of the deployment `loans`."""

    folder: Path
    package: Path
    digest: str
    host: str = "asgi"
    revision: str = "loans-1"
    ledger: str = ""
    spool: str = ""
    settings: dict[str, Any] = field(default_factory=dict)
    limits: list[str] = field(default_factory=list)
    """A command, such as prlimit with its options, under which the server runs."""
    is_forked: bool = True
    """False starts a new interpreter, which is slower. So does a server with `limits`."""

    def start(self) -> Self:
        """Write the server folder and start the process, without waiting for it."""
        self.http, self.grpc, self.metrics = free_ports(3)
        self._write()
        log = (self.folder / "log").open("ab")
        command = [*self.limits, *self._find_program(), "start", str(self.folder)]
        environment = {k: v for k, v in os.environ.items() if not k.startswith("MLSERVER_")}
        self.process = subprocess.Popen(
            command, stdout=log, stderr=subprocess.STDOUT, env=environment, cwd=self.folder
        )
        log.close()
        self.client = httpx.Client(base_url=f"http://127.0.0.1:{self.http}", timeout=30)
        return self

    def _find_program(self) -> list[str]:
        forks = self.is_forked and not self.limits
        if self.host == "mlserver":
            return [*(serving_python() if forks else ()), str(MLSERVER)]
        return [
            *(asgi_python() if forks else [str(WORKSPACE_PYTHON)]),
            "-m",
            "sluice_serving.launcher",
        ]

    def _write(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        settings = {
            "host": "127.0.0.1",
            "http_port": self.http,
            "grpc_port": self.grpc,
            "metrics_port": self.metrics,
            "parallel_workers": 0,
            "debug": False,
            "gzip_enabled": False,
            "server_name": self.revision,
        }
        extra = {
            "deployment": "loans",
            "revision": self.revision,
            "digest": self.digest,
            "ledger": self.ledger,
            "spool": self.spool,
            "refusal": "stay",
        }
        model = {
            "name": "loans",
            "implementation": "sluice_serving.runtime.SluiceModel",
            "parameters": {"uri": str(self.package), "extra": extra},
        }
        (self.folder / "settings.json").write_text(json.dumps(settings | self.settings))
        (self.folder / "model-settings.json").write_text(json.dumps(model))

    @property
    def log(self) -> str:
        """The process's log so far."""
        return (self.folder / "log").read_text(errors="replace")

    @property
    def critical_message(self) -> str:
        """The first complete message that was logged as critical; empty if there is none."""
        found = re.search(r" CRITICAL - (.*)\n", self.log)
        return found[1] if found else ""

    def status(self, path: str) -> int:
        """The status of a GET, or 0 if there is no response."""
        try:
            return self.client.get(path).status_code
        except httpx.TransportError:
            return 0

    def wait_ready(self) -> Self:
        """Wait until the model serves requests."""
        self._wait_for(lambda: self.status("/v2/models/loans/ready") == httpx.codes.OK)
        return self

    def wait_refused(self) -> str:
        """Wait until the package is rejected, and return the server's reason."""
        return self._wait_for(self._refusal)

    def _wait_for(self, check: Callable[[], Any]) -> Any:
        """Return the first truthy result. Fail with the log if the process ends or time is up."""
        with suppress(AssertionError):
            eventually(lambda: self.process.poll() is not None or check(), within=START_SECONDS)
        result = check()
        assert result, f"exit status: {self.process.poll()}; log:\n{self.log[-3000:]}"
        return result

    def _refusal(self) -> str:
        if self.status("/v2/models/loans") != httpx.codes.OK:
            return ""
        document = self.client.get("/v2/models/loans").json()
        return str(document.get("parameters", {}).get("refused", ""))

    def wait_refused_by_log(self) -> str:
        """Wait until the log reports that the package is rejected, and return that message."""
        return eventually(lambda: self.critical_message, within=START_SECONDS)

    def infer(self, body: dict[str, Any], **headers: str) -> httpx.Response:
        """POST a V2 request. Underscores in header names become hyphens."""
        sent = {name.replace("_", "-"): value for name, value in headers.items()}
        return self.client.post("/v2/models/loans/infer", json=body, headers=sent)

    def metric(self, name: str, **labels: str) -> float:
        """The value of one sample on the metrics endpoint; NaN if there is none."""
        text = httpx.get(f"http://127.0.0.1:{self.metrics}/metrics").text
        wanted = [f'{key}="{value}"' for key, value in labels.items()]
        for line in text.splitlines():
            if line.startswith((f"{name}{{", f"{name} ")) and all(w in line for w in wanted):
                return float(line.rpartition(" ")[2])
        return float("nan")

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        """Stop the process, and return its exit code."""
        self.client.close()
        if self.process.poll() is None:
            self.process.send_signal(how)
        try:
            return self.process.wait(30)
        finally:
            self.process.kill()


@contextmanager
def running(server: Server) -> Iterator[Server]:
    """Yield a ready server, and stop it afterwards."""
    try:
        yield server.start().wait_ready()
    finally:
        server.stop()
