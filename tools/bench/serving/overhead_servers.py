"""The server processes of `overhead.py`, and their low-overhead clients."""

import json
import os
import re
import socket
import sqlite3
import subprocess
import time
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from io import BufferedReader
from pathlib import Path
from typing import Any

import httpx
from sluice_operator.backend.local.free_ports import PortPool

MLSERVER = Path(__file__).parents[3] / "packages" / "serving" / ".venv" / "bin" / "mlserver"
LOOPBACK = "127.0.0.1"
NAME = "delays"
WAIT_SECONDS = 120
KEPT_ROWS = "SELECT (SELECT COUNT(*) FROM prediction) + (SELECT COALESCE(SUM(size), 0) FROM block)"
_HTTP = httpx.Client(trust_env=False, timeout=WAIT_SECONDS, headers={"connection": "close"})


@dataclass(kw_only=True)
class Server:
    """One MLServer process."""

    process: subprocess.Popen[bytes]
    port: int
    metrics_port: int
    ledger: Path | None
    start_seconds: float = 0
    answered_rows: int = 0

    @property
    def url(self) -> str:
        """The model's URL."""
        return f"http://{LOOPBACK}:{self.port}/v2/models/{NAME}"

    def read_cpu_seconds(self) -> float:
        """Return the CPU time of all threads, in user and kernel mode."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def predict(self, body: bytes) -> list[Any]:
        """Return the predicted classes."""
        headers = {"content-type": "application/json"}
        answer = _HTTP.post(f"{self.url}/infer", content=body, headers=headers).raise_for_status()
        classes: list[Any] = answer.json()["outputs"][0]["data"]
        self.answered_rows += len(classes)
        return classes

    def load(self, clients: list[tuple[bytes, int]], seconds: float) -> list[list[float]]:
        """Return the latencies of each client, which sends its request continuously."""
        end = time.perf_counter() + seconds
        with ThreadPoolExecutor(len(clients)) as pool:
            times = list(pool.map(lambda client: self._ask_until(client[0], end), clients))
        self.answered_rows += sum(
            len(t) * rows for t, (_, rows) in zip(times, clients, strict=True)
        )
        return times

    def wait_for_ledger(self) -> int:
        """Wait while the ledger grows, then return the number of served rows that it lacks."""
        if self.ledger is None:
            return 0
        kept, grew_at = 0, time.monotonic()
        with closing(sqlite3.connect(self.ledger, timeout=WAIT_SECONDS)) as database:
            while kept < self.answered_rows and time.monotonic() < grew_at + 10:
                time.sleep(0.1)
                with suppress(sqlite3.OperationalError):  # its tables may not exist yet
                    (now,) = database.execute(KEPT_ROWS).fetchone()
                    kept, grew_at = now, time.monotonic() if now > kept else grew_at
        return self.answered_rows - kept

    def count_drops(self) -> int:
        """Count the rows that the server dropped instead of sending to the ledger or monitor."""
        text = _HTTP.get(f"http://{LOOPBACK}:{self.metrics_port}/metrics").text
        return int(sum(map(float, re.findall(r"(?m)^sluice_\w+_dropped_total\S* (\S+)", text))))

    def _ask_until(self, body: bytes, end: float) -> list[float]:
        request = (
            f"POST /v2/models/{NAME}/infer HTTP/1.1\r\nhost: {LOOPBACK}\r\n"
            f"content-type: application/json\r\ncontent-length: {len(body)}\r\n\r\n"
        ).encode() + body
        times: list[float] = []
        with (
            socket.create_connection((LOOPBACK, self.port)) as line,
            line.makefile("rb") as answers,
        ):
            line.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (started := time.perf_counter()) < end or not times:
                line.sendall(request)
                _read_answer(answers)
                times.append(time.perf_counter() - started)
        return times


def _read_answer(answers: BufferedReader) -> None:
    status, length = answers.readline(), 0
    while header := answers.readline().strip():
        if header.startswith(b"content-length:"):
            length = int(header.partition(b":")[2])
    content = answers.read(length)
    if b" 200 " not in status:
        raise SystemExit(f"{status!r}: {content[:500]!r}")


def describe_sluice(package: Path, ledger: Path | None) -> dict[str, Any]:
    """Return the model settings of Sluice's runtime."""
    extra = {"deployment": NAME, "revision": f"{NAME}-4f2a91c3"}
    if ledger is not None:
        extra |= {"ledger": f"sqlite:///{ledger}", "spool": str(ledger.with_name("spool"))}
    parameters = {"uri": str(package), "extra": extra}
    return {"implementation": "sluice_serving.runtime.SluiceModel", "parameters": parameters}


def describe_mlserver(package: Path) -> dict[str, Any]:
    """Return the model settings of MLServer's scikit-learn runtime."""
    parameters = {"uri": str(package / "model.pkl")}
    return {"implementation": "mlserver_sklearn.SKLearnModel", "parameters": parameters}


@contextmanager
def serve(folder: Path, model: dict[str, Any], ledger: Path | None = None) -> Generator[Server]:
    """Start a server without workers and with single-threaded libraries, and wait until ready."""
    pool = PortPool()
    http, grpc, metrics = (pool.acquire() for _ in range(3))
    ports = {"http_port": http, "grpc_port": grpc, "metrics_port": metrics}
    settings = {"host": LOOPBACK, "parallel_workers": 0, "debug": False, "gzip_enabled": False}
    folder.mkdir()
    (folder / "settings.json").write_text(json.dumps(settings | ports))
    (folder / "model-settings.json").write_text(json.dumps({"name": NAME} | model))
    command, environ = (MLSERVER, "start", folder), os.environ | {"OMP_NUM_THREADS": "1"}
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log, env=environ, cwd=folder)
    try:
        server = Server(process=process, port=http, metrics_port=metrics, ledger=ledger)
        server.start_seconds = _wait_ready(server, folder / "log")
        yield server
    finally:
        process.terminate()
        process.wait()


def _wait_ready(server: Server, log: Path) -> float:
    started = time.monotonic()
    while server.process.poll() is None and time.monotonic() < started + WAIT_SECONDS:
        with suppress(httpx.TransportError):
            if _HTTP.get(f"{server.url}/ready").is_success:
                return time.monotonic() - started
        time.sleep(0.03)
    raise SystemExit(f"the server did not become ready:\n{log.read_text()[-2000:]}")
