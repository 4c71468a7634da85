"""Measure the CPU time that `spec.recording` adds to a request, including the ledger's share.

Two model servers get the same requests in turns, and one of them records every row.
The gateway is left out, which raises the percentages. SQLite runs inside the model server. Writes
build/bench/recording.json, and exits with 1 if a target is missed.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import numpy as np
import psutil
from overhead_models import MODELS, build_body, build_package
from sluice_ledger.recorded_inputs import RecordingPolicy
from sluice_ledger.url import open_ledger
from sluice_operator.backend.local.free_ports import LOOPBACK, PortPool
from sluice_serving.input_recorder import WAIT_SECONDS

ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests")]

from support.ledger.postgres_server import postgres  # type: ignore[import-not-found]  # noqa: E402
from support.ledger.service import ServiceProcess, token_of  # type: ignore[import-not-found]  # noqa: E402

RESULT = ROOT / "build" / "bench" / "recording.json"
GOAL = 0.15
REQUESTS = {1: 1500, 100: 300}
"""The requests per round, by their number of rows."""
TURN = 10
"""Requests per turn. Short turns expose both servers to the same load on the machine."""
POLICY = RecordingPolicy(sample_rate=1, max_bytes=8 << 20, retention_seconds=86_400)
"""The larger requests reach this limit, so their figures include deleting the oldest rows."""


class Server(NamedTuple):
    """A model server with its own ledger."""

    port: int
    url: str
    pids: tuple[list[int], list[int]]
    """The processes of the server, and those of the ledger."""


def main() -> int:
    """Run both ledgers, then print and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--model", choices=MODELS, default="boosted")
    parser.add_argument("--only", choices=("SQLite", "PostgreSQL"))
    parser.add_argument("--subjects", action="store_true", help="name a subject in every row")
    parser.add_argument("--slow", action="store_true", help="send one request per second")
    parser.add_argument("--rounds", type=int, default=5, help="each figure is their median")
    parser.add_argument("--quick", action="store_const", const=1, dest="rounds", help="one round")
    options, claims = parser.parse_args(), []
    os.environ.update(OMP_NUM_THREADS="1", SLUICE_LEDGER_TOKEN=token_of("all"))
    with TemporaryDirectory() as name:
        build_package(MODELS[options.model], Path(name, "model"))
        for backend in [options.only] if options.only else ("SQLite", "PostgreSQL"):
            for claim, holds in compare(Path(name, backend), options):
                print(f"{'holds' if holds else 'FAILS'}: {backend}, {claim}", flush=True)
                claims.append({"claim": f"{backend}, {claim}", "holds": holds})
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"name": "recording", "claims": claims}, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


def compare(folder: Path, options: argparse.Namespace) -> Iterator[tuple[str, bool]]:
    """Yield the claims about the ledger after which the folder is named."""
    requests = dict.fromkeys(REQUESTS, TURN) if options.slow else REQUESTS
    with ExitStack() as stack:
        servers = [_start(folder / name, stack) for name in ("off", "on")]
        for rows, count in requests.items():
            turns = (range(turn * count, (turn + 1) * count) for turn in range(options.rounds + 1))
            costs = np.array(
                [_measure(servers, _build_bodies(options, rows, one), options) for one in turns]
            )
            off, on = costs[1:, 0], costs[1:, 1]  # the first round is a warm-up
            added = float(np.median(on.sum(axis=1) / off.sum(axis=1))) - 1
            server, service = np.median(on - off, axis=0)
            shares = f" (server {server:+.3f} ms, ledger {service:+.3f} ms)" if service else ""
            words = f"{rows}-row requests: {added:+.1%} on {np.median(off.sum(axis=1)):,.3f} ms"
            yield f"{words}{shares}, at most {GOAL:.0%}", added <= GOAL
        with closing(open_ledger(servers[1].url)) as ledger:
            status = ledger.read_recording("on")
    found = status.rows + status.evicted
    sent = (options.rounds + 1) * sum(rows * count for rows, count in requests.items())
    size = status.bytes / status.rows
    yield f"{found:,} of {sent:,} rows were recorded, in {size:.0f} bytes each", found == sent


def _start(folder: Path, stack: ExitStack) -> Server:
    folder.mkdir(parents=True)
    url, pids, port = f"sqlite:///{folder}/ledger.db", [], PortPool().acquire()
    if folder.parent.name == "PostgreSQL":
        database = stack.enter_context(postgres(autovacuum="off"))
        service = ServiceProcess(database=database.database(), folder=folder)
        stack.callback(service.stop)
        service.start()
        url, pids = (
            f"{service.address.url}?namespace=shop",
            [database.process.pid, service.process.pid],
        )
    with closing(open_ledger(url)) as ledger:
        ledger.set_recording("on", POLICY if folder.name == "on" else None)
    extra = {"deployment": folder.name, "revision": "v1", "ledger": url, "spool": f"{folder}/spool"}
    model = {"name": "model", "parameters": {"uri": "../../model", "extra": extra}}
    (folder / "settings.json").write_text(json.dumps({"http_port": port, "metrics_port": 0}))
    (folder / "model-settings.json").write_text(json.dumps(model))
    command = (sys.executable, "-m", "sluice_serving.launcher", "start", folder)
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
    stack.callback(process.terminate)
    while process.poll() is None and not _is_ready(port):
        time.sleep(0.2)
    return Server(port, url, ([process.pid], pids))


def _is_ready(port: int) -> bool:
    with suppress(OSError), closing(HTTPConnection(LOOPBACK, port, 60)) as connection:
        connection.request("GET", "/v2/models/model/ready")
        return connection.getresponse().status == 200
    return False


def _build_bodies(options: argparse.Namespace, rows: int, numbers: range) -> list[bytes]:
    body = build_body(MODELS[options.model], rows)
    if not options.subjects:
        return [body] * len(numbers)
    inputs, person = (
        json.loads(body)["inputs"],
        {"name": "person", "shape": [rows], "datatype": "INT64"},
    )
    tensors = (person | {"data": [*range(n * rows, (n + 1) * rows)]} for n in numbers)
    return [json.dumps({"inputs": [*inputs, one]}).encode() for one in tensors]


def _measure(servers: list[Server], bodies: list[bytes], options: argparse.Namespace) -> Any:
    """Return the milliseconds per request of each server and its ledger, until all are quiet."""
    headers = {"content-type": "application/json"}
    headers |= {"x-sluice-subject-column": "person"} if options.subjects else {}
    before = _read_costs(servers)
    connections = [HTTPConnection(LOOPBACK, one.port, 60) for one in servers]
    turn = 1 if options.slow else TURN
    for start, connection in product(range(0, len(bodies), turn), connections):
        time.sleep(options.slow / len(servers))
        for body in bodies[start : start + turn]:
            connection.request("POST", "/v2/models/model/infer", body, headers)
            response = connection.getresponse()
            if (text := response.read()) and response.status != 200:
                raise SystemExit(f"HTTP {response.status}: {text[:300]!r}")
    time.sleep(WAIT_SECONDS + 1.5)  # until the last rows have been encoded and sent
    last = before
    while ((now := _read_costs(servers)) - last).sum() > 0.05:
        last = now
        time.sleep(1)
    for connection in connections:
        connection.close()
    return (now - before) * 1000 / len(bodies)


def _read_costs(servers: list[Server]) -> Any:
    return np.array([[sum(map(_read_cpu_seconds, pids)) for pids in one.pids] for one in servers])


def _read_cpu_seconds(pid: int) -> float:
    """Read the CPU clocks of a process tree. Their IDs are what `clock_getcpuclockid` returns."""
    pids = [pid, *(one.pid for one in psutil.Process(pid).children(recursive=True))]
    return sum(time.clock_gettime((~one << 3) | 2) for one in pids)


if __name__ == "__main__":
    sys.exit(main())
