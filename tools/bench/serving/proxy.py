"""Measure what local mode adds to the streams of your own server: delay and memory.

With --against, also compare the relay's CPU time per prediction with that of another checkout.
Writes build/bench/proxy.json, and exits with 1 if a target is missed.
"""

import argparse
import json
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, chdir, closing, suppress
from http.client import HTTPConnection, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from statistics import median, quantiles
from tempfile import TemporaryDirectory

import psutil
import sluice
from process_tree import ProcessTree
from sluice_operator.backend.local.free_ports import LOOPBACK, PortPool

ROOT = Path(__file__).resolve().parents[3]
RESULT = ROOT / "build" / "bench" / "proxy.json"
PATH = "/v2/models/chat/server/predict"
DELAY_GOAL, STREAMS, MEMORY_GOAL, CPU_NOISE = 20, 500, 512, 1.05
EVENT = b"data: %b\n" % (b"x" * 200)
RESPONSES = {"a class": {"prediction": "label"}, "a list of scores": {"score": "p"}}


class Handler(BaseHTTPRequestHandler):
    """Responds with one prediction, or with two events per second until the caller leaves."""

    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_POST(self) -> None:
        """Answer a prediction request."""
        head, body = b"HTTP/1.1 200 OK\r\n", b'{"label": "a", "p": [0.5, 0.25, 0.25]}'
        if b"stream" not in self.rfile.read(int(self.headers["content-length"])):
            self.wfile.write(b"%bcontent-length: %d\r\n\r\n%b" % (head, len(body), body))
            return
        self.close_connection = True
        self.wfile.write(head + b"content-type: text/event-stream\r\n\r\n")
        with suppress(OSError):
            while self.wfile.write(EVENT):
                time.sleep(0.5)


def main() -> int:
    """Run the measurements, then print and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument("--quick", action="store_true", help="time 20 streams instead of 200")
    given = parser.parse_args()
    other = given.against and given.against.resolve()
    os.environ.pop("SLUICE_HOME", None)
    server = ThreadingHTTPServer((LOOPBACK, 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with TemporaryDirectory() as folder, chdir(folder):
        found = list(measure_streams(server.server_port, 20 if given.quick else 200))
        found += compare_cpu(server.server_port, other) if other else ()
    for claim, holds in found:
        print(f"{'holds' if holds else 'FAILS'}: {claim}")
    claims = [{"claim": claim, "holds": holds} for claim, holds in found]
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"name": "proxy", "claims": claims}, indent=2) + "\n")
    return 0 if all(holds for _, holds in found) else 1


def measure_streams(direct: int, count: int) -> Iterator[tuple[str, bool]]:
    """Yield the added delay of a first event, and the memory of all of Sluice's processes."""
    client, port = sluice.Client(), PortPool().acquire()
    server = sluice.Server(f"http://{LOOPBACK}:{direct}/predict", request={"x": 1}, classes="a,b,c")
    with ExitStack() as stack:
        stack.callback(client.down)
        client.up(port=port)
        client.deploy(server, name="chat").wait()
        delays = [_time_first_event(port) - _time_first_event(direct) for _ in range(count)]
        usual, high = median(delays), quantiles(delays, n=20)[-1]
        words = f"a first event takes {usual:.1f} ms more (95th percentile: {high:.1f})"
        yield f"{words}, at most {DELAY_GOAL}", usual <= DELAY_GOAL
        idle, streams = _read_mebibytes(), [_open_stream(stack, port) for _ in range(STREAMS)]
        is_whole = all(one.readline() == EVENT for _ in range(10) for one in streams)
        used = _read_mebibytes()
        words = f"{STREAMS} open streams: {used:.0f} MiB ({idle:.0f} without them)"
        yield f"{words}, at most {MEMORY_GOAL}", is_whole and 0 < used <= MEMORY_GOAL


def compare_cpu(upstream: int, other: Path) -> Iterator[tuple[str, bool]]:
    """Yield the ratio of CPU times. Requests alternate, so that both share the machine's load."""
    for kind, response in RESPONSES.items():
        with ExitStack() as stack:
            relays = [
                stack.enter_context(_start_relay(one, upstream, response)) for one in (ROOT, other)
            ]
            links = [
                stack.enter_context(closing(HTTPConnection(LOOPBACK, one.port))) for one in relays
            ]
            while not all(map(_predict, links * 200)):
                time.sleep(0.2)
            before = [one.read_cpu_seconds() for one in relays]
            is_served = all(map(_predict, links * 5000))
            new, old = (one.read_cpu_seconds() - at for one, at in zip(relays, before, strict=True))
        words = f"reading {kind}: {new / old:.2f} times the other relay's CPU"
        yield f"{words}, at most {CPU_NOISE}", is_served and new / old <= CPU_NOISE


def _start_relay(checkout: Path, upstream: int, response: dict[str, str]) -> ProcessTree:
    port = PortPool().acquire()
    (folder := Path(f"relay-{port}").resolve()).mkdir(exist_ok=True)
    server = {"url": f"http://{LOOPBACK}:{upstream}", "response": response | {"classes": [*"abc"]}}
    extra = {"revision": "chat-1", "ledger": f"sqlite:///{folder}/db", "spool": f"{folder}/spool"}
    settings = {"name": "chat", "parameters": {"server": server, "extra": extra}}
    (folder / "settings.json").write_text(json.dumps({"http_port": port, "metrics_port": 0}))
    (folder / "model-settings.json").write_text(json.dumps(settings))
    sources = os.pathsep.join(map(str, checkout.glob("*/*/src")))
    command = (sys.executable, "-m", "sluice_serving.launcher", "start", folder)
    return ProcessTree("env", f"PYTHONPATH={sources}", *command, port=port)


def _predict(link: HTTPConnection) -> bool:
    link.request("POST", PATH, b'{"x": 1}', {"content-type": "application/json"})
    response = link.getresponse()
    return bool(response.read()) and response.status == 200


def _open_stream(stack: ExitStack, port: int) -> HTTPResponse:
    link = stack.enter_context(closing(HTTPConnection(LOOPBACK, port, 60)))
    link.request("POST", PATH, b'{"stream": true}')
    response = stack.enter_context(link.getresponse())
    if response.readline() != EVENT:
        raise SystemExit(f"a stream began with HTTP {response.status}")
    return response


def _time_first_event(port: int) -> float:
    with ExitStack() as stack:
        began = time.perf_counter()
        _open_stream(stack, port)
        return 1000 * (time.perf_counter() - began)


def _read_mebibytes() -> float:
    """Add the resident memory of the processes that name this installation's directory."""
    found = (one.info for one in psutil.process_iter(["cmdline", "memory_info"]))
    own = (one for one in found if str(Path.cwd()) in " ".join(one["cmdline"] or ()))
    return float(sum(one["memory_info"].rss for one in own)) / 2**20


if __name__ == "__main__":
    sys.exit(main())
