"""Measure what requests at and beyond the size limits cost a model server.

Writes build/bench/large-requests.json, and exits with 1 if a refusal takes more than a CPU second,
a request gets 5xx, or concurrent requests exceed the memory limit of the `seldon` chart.
"""

import argparse
import gzip
import json
import re
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import httpx
import psutil

ROOT = Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "tests"))

from support.models.packages import loan_package  # type: ignore[import-not-found]  # noqa: E402
from support.serving.process import Server, running  # type: ignore[import-not-found]  # noqa: E402

RESULT = ROOT / "build" / "bench" / "large-requests.json"
MEMORY_MIB = 1536
FIELDS = b'"amount":5000.25,"age":40,"region":"north","member":true'
ROW = b'[5000.25,40,"north",true]'
COLUMNS = b'"columns":["amount","age","region","member"]'


def main() -> int:
    """Measure both servers, then print and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="leave out MLServer")
    claims = []
    for host in ("asgi",) if parser.parse_args().quick else ("asgi", "mlserver"):
        with TemporaryDirectory() as folder:
            package = Path(folder, "package")
            server = Server(
                host=host,
                folder=Path(folder, "server"),
                package=package,
                digest=loan_package(package),
                ledger=f"sqlite:///{folder}/ledger.db",
                spool=f"{folder}/spool",
                is_forked=False,
            )
            with running(server):
                results = (measure_refusals(server), measure_memory(server))
        for claim, holds in results:
            print(f"{'holds' if holds else 'FAILS'}: {host}: {claim}", flush=True)
            claims.append({"claim": f"{host}: {claim}", "holds": holds})
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"name": "large-requests", "claims": claims}, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


def measure_refusals(server: Server) -> tuple[str, bool]:
    """Send each oversized body alone."""
    process, costs, statuses = psutil.Process(server.process.pid), [], set()
    for body in _build_oversized():
        before = sum(process.cpu_times()[:2])
        statuses.add(_post(server, gzip.compress(body, 1)))
        costs.append(sum(process.cpu_times()[:2]) - before)
    print("CPU seconds:", *(f"{one:.2f}" for one in costs))
    words = (
        f"refusing {len(costs)} oversized requests takes up to {max(costs):.2f} CPU seconds each"
    )
    return f"{words}, at most 1", max(costs) <= 1 and statuses <= {413, 422}


def measure_memory(server: Server) -> tuple[str, bool]:
    """Send all the largest bodies at once, compressed and not."""
    bodies = [one for body in _build_largest() for one in (body, body, gzip.compress(body, 1))]
    with ThreadPoolExecutor(len(bodies)) as pool:
        statuses = Counter(pool.map(partial(_post, server), bodies))
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    peak = int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) >> 10
    print("statuses:", dict(statuses))
    words = f"{len(bodies)} concurrent requests at the limits take the server to {peak:,} MiB"
    return f"{words}, at most {MEMORY_MIB:,}", peak <= MEMORY_MIB and statuses == {200: 15, 422: 6}


def _build_oversized() -> Iterator[bytes]:
    yield b" " * (100 << 20)
    yield b"[" * (60 << 20)
    yield _repeat(b"{}", 20_000_000)
    yield _repeat(b"[]", 1_990_000)
    yield _repeat(b"0.5", 7_990_000)
    yield _repeat(b'"ab"', 3_990_000)
    yield _repeat(b'"\\"\\""', 9_000_000)
    yield _repeat(b"{%b}" % FIELDS, 1_000_001)
    yield _repeat(ROW, 1_000_001)
    yield _repeat(b'{"amount":1,"age":2}', 1_000_001)[:-3] + b"NaN}]"
    yield b'{"id":"a","instances":%b}' % _repeat(b'{"amount":1.5,"age":2}', 1_000_001)
    yield b'{"dataframe_split":{%b,"data":%b}}' % (COLUMNS, _repeat(ROW, 1_000_001))
    yield b'{"dataframe_split":{%b,"index":%b,"data":%b}}' % (
        COLUMNS,
        _repeat(b"1000000", 1_000_001),
        _repeat(b"[5000.25,40]", 1_000_001),
    )
    yield b'{"inputs":%b}' % _repeat(ROW, 1_000_001)
    yield b'{"inputs":{"amount":%b}}' % _repeat(b"0.5", 7_990_000)
    tensor = b'"name":"amount","shape":[7990000],"datatype":"FP64"'
    yield b'{"inputs":[{%b,"data":%b}]}' % (tensor, _repeat(b"0.5", 7_990_000))
    yield b'{"inputs":[{"data":%b,"name":"%b"}]}' % (_repeat(b"1", 8_000_001), b"\\n" * 20_000_000)
    yield b'{"instances":[{"amount":%b}]}' % _repeat(b"0.5", 7_990_000)


def _build_largest() -> Iterator[bytes]:
    """Five valid bodies, of which three have a huge unused field, and two invalid ones."""
    yield _repeat(b"{%b}" % FIELDS, 660_000)
    yield _repeat(ROW, 999_999)
    yield b"{%b,%b}" % (FIELDS, b",".join(b'"%x":"ab"' % one for one in range(2_660_000)))
    yield b'{%b,"unused":%b}' % (FIELDS, _repeat('"éa"'.encode(), 3_990_000))
    yield b'{%b,"unused":"%b"}' % (FIELDS, "\N{GRINNING FACE}".encode() + b"a" * (63 << 20))
    yield b'{%b,"age":{"a":%b}}' % (FIELDS, _repeat(b'"ab"', 3_990_000))
    yield _repeat(b'{"ab":"cd","ef":"gh"}', 880_000)


def _repeat(item: bytes, count: int) -> bytes:
    return b"[%b%b]" % ((item + b",") * (count - 1), item)


def _post(server: Server, body: bytes) -> int:
    headers = {"content-encoding": "gzip"} if body.startswith(b"\x1f\x8b") else {}
    url = f"http://127.0.0.1:{server.http}/v2/models/loans/infer"
    return httpx.post(url, content=body, headers=headers, timeout=600, trust_env=False).status_code


if __name__ == "__main__":
    sys.exit(main())
