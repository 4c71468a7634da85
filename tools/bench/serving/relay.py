"""Compare the CPU time of the relay with the hand-written server that it forwards to.

The relay records every prediction in a SQLite ledger. The server's time is measured without the
relay, in alternating rounds. Then many clients send large bodies at once. Writes
build/bench/relay.json, and exits with 1 if a target is missed.
"""

import argparse
import json
import os
import sqlite3
import sys
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, chdir, closing
from pathlib import Path
from statistics import geometric_mean, median
from tempfile import TemporaryDirectory

import sluice
from peer_models import MODELS, build_bodies, prepare_models
from process_tree import ProcessTree
from sluice_operator.backend.local.free_ports import LOOPBACK, PortPool

HERE = Path(__file__).resolve().parent
RESULT = HERE.parents[2] / "build" / "bench" / "relay.json"
REQUESTS = {1: 3000, 100: 200}
"""The requests per round, by their number of rows."""
GOAL = 2.0
CLIENTS, LARGE_BYTES, MEMORY_GOAL = 32, 32 << 20, 512
RESPONSE = {"prediction": "predictions", "confidence": "confidence", "classes": ["0", "1"]}


def main() -> int:
    """Run the comparison, then print and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="each figure is their median")
    parser.add_argument("--quick", action="store_const", const=1, dest="rounds", help="one round")
    rounds, claims = parser.parse_args().rounds, []
    for name in ("SLUICE_HOME", "MLFLOW_TRACKING_URI"):
        os.environ.pop(name, None)
    os.environ.update(OMP_NUM_THREADS="1", ORT_DISABLE_TELEMETRY="1", PYTHONPATH=str(HERE))
    with TemporaryDirectory() as folder, chdir(folder):
        prepare_models(sluice.Client())
        for claim, holds in compare(rounds):
            print(f"{'holds' if holds else 'FAILS'}: {claim}", flush=True)
            claims.append({"claim": claim, "holds": holds})
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"name": "relay", "claims": claims}, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


def compare(rounds: int) -> Iterator[tuple[str, bool]]:
    """Yield each ratio as the geometric mean over both models, then the memory and the ledger."""
    tuned = ("--lifespan", "off", "--no-access-log", "--no-proxy-headers")
    sample = next(Path().rglob("profile.json")).resolve().parents[1]  # any package is a sample
    kinds = {"without": {}, "with": {"uri": str(sample)}}
    with ExitStack() as stack:
        server = ProcessTree(sys.executable, "-m", "uvicorn", "peer_uvicorn:app", *tuned)
        stack.enter_context(server)
        relays = {
            (kind, model): stack.enter_context(_start_relay(kind, model, server.port, more))
            for kind, more in kinds.items()
            for model in MODELS
        }
        for (_, model), relay in relays.items():
            relay.measure_rate(1)
            relay.send(model, build_bodies(1, 50))
            relay.idle = relay.measure_rate(2)
        for rows, count in REQUESTS.items():
            bodies, ratios = build_bodies(rows, count), defaultdict(list)
            for (kind, model), relay in relays.items():
                each = (_run_round(server, relay, model, bodies) for _ in range(rounds))
                ratios[kind].append(median(each))
            for kind in kinds:
                ratio = geometric_mean(ratios[kind])
                words = f"{rows}-row requests {kind} a sample: {ratio:.2f} times the server's CPU"
                yield f"{words}, at most {GOAL}", ratio <= GOAL
        relay, large = relays["without", MODELS[0]], [build_bodies(1, 1)[0].ljust(LARGE_BYTES)]
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(relay.send, [MODELS[0]] * CLIENTS, [large] * CLIENTS))
        peak = relay.read_peak_mebibytes()
        words = f"{CLIENTS} concurrent requests of {LARGE_BYTES >> 20} MiB: {peak:.0f} MiB"
        yield f"{words}, at most {MEMORY_GOAL}", peak <= MEMORY_GOAL
    sent = CLIENTS + len(relays) * (50 + rounds * sum(a * b for a, b in REQUESTS.items()))
    with closing(sqlite3.connect("ledger.db")) as ledger:
        (found,) = ledger.execute("SELECT COUNT(*) FROM every_prediction").fetchone()
    yield f"the ledger has {found:,} of {sent:,} predicted rows", found == sent


def _start_relay(kind: str, model: str, upstream: int, parameters: dict[str, str]) -> ProcessTree:
    folder, port = Path(f"{model}-{kind}").resolve(), PortPool().acquire()
    request = {"serverPath": f"/{model}", "rows": "instances"}
    server = {"url": f"http://{LOOPBACK}:{upstream}", "request": request, "response": RESPONSE}
    ledger = f"sqlite:///{folder.parent}/ledger.db"
    extra = {"revision": folder.name, "ledger": ledger, "spool": str(folder / "spool")}
    settings = {"name": model, "parameters": {"server": server, "extra": extra, **parameters}}
    folder.mkdir()
    (folder / "settings.json").write_text(json.dumps({"http_port": port, "metrics_port": 0}))
    (folder / "model-settings.json").write_text(json.dumps(settings))
    command = (sys.executable, "-m", "sluice_serving.launcher", "start", folder)
    return ProcessTree(*command, path="/v2/models/{}/server/predict", port=port)


def _run_round(server: ProcessTree, relay: ProcessTree, model: str, bodies: list[bytes]) -> float:
    (direct, expected), (relayed, found) = server.send(model, bodies), relay.send(model, bodies)
    if found != expected:
        raise SystemExit(f"{model}: the relay changed a response")
    print(f"{model:8}  server {direct * 1e3:.3f} ms  relay {relayed * 1e3:.3f} ms")
    return relayed / direct


if __name__ == "__main__":
    sys.exit(main())
