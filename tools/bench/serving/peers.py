"""Compare the CPU time of Sluice with a hand-written server, BentoML and a pandas script.

Sluice's figures cover all processes of `sluice up`, with validation and recording. The peers do
neither, and have no gateway. All get the same requests in alternating rounds. Also measures an idle
installation. Writes build/bench/peers.json, and exits with 1 if a target is missed.

With `--by-process`, it only prints each process's CPU as a multiple of the hand-written server's.
"""

import argparse
import json
import os
import resource
import sqlite3
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, chdir, closing
from importlib.metadata import version
from itertools import islice
from pathlib import Path
from statistics import geometric_mean, median
from tempfile import TemporaryDirectory

import numpy as np
import pandas as pd
import sluice
from peer_models import MODELS, build_bodies, draw, prepare_models
from process_tree import ProcessTree

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
RESULT = ROOT / "build" / "bench" / "peers.json"
SLUICE = Path(sys.executable).with_name("sluice")
BENTOML = "1.4.40"
TUNED = "tuned BentoML"
REQUESTS = {1: 1000, 100: 250, 10_000: 6}
"""The requests per round, by their number of rows."""
GOALS = {"uvicorn": {1: 4.0, 100: 2.0, 10_000: 1.3}, "BentoML": {1: 0.6, 100: 0.7, 10_000: 1.0}}
IDLE_GOALS = {1: (0.01, 260), 5: (0.025, 620)}
"""The share of a core and the MiB, by the number of deployments."""
IDLE_SECONDS = 5
BATCH_GOAL = 0.75
PANDAS_SCRIPT = """
import pickle, pandas
rows = pandas.read_parquet("rows.parquet")
scores = pickle.load(open("boosted.pkl", "rb")).predict_proba(rows)
rows.assign(prediction=scores.argmax(1), confidence=scores.max(1)).to_parquet("theirs.parquet")
"""
Claim = tuple[str, bool]


def main() -> int:
    """Run the parts, then print and save the results."""
    parts = {"requests": compare_requests, "idle": measure_idle, "batch": compare_batch}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts, help="run one part")
    parser.add_argument("--rounds", type=int, default=3, help="each figure is their median")
    parser.add_argument("--quick", action="store_const", const=1, dest="rounds", help="one round")
    parser.add_argument("--by-process", action="store_true", help="divide the CPU of requests")
    options, claims = parser.parse_args(), []
    for name in ("SLUICE_HOME", "MLFLOW_TRACKING_URI", "PYTHONDONTWRITEBYTECODE"):
        os.environ.pop(name, None)
    with TemporaryDirectory() as folder, chdir(folder):
        os.environ.update(
            OMP_NUM_THREADS="1",
            OPENBLAS_NUM_THREADS="1",
            ORT_DISABLE_TELEMETRY="1",
            BENTOML_DO_NOT_TRACK="true",
            BENTOML_HOME=folder,
            PYTHONPATH=str(HERE),
        )
        prepare_models(sluice.Client())
        if options.by_process:
            print_by_process(options.rounds)
            return 0
        for name in [options.only] if options.only else parts:
            for claim, holds in parts[name](options.rounds):
                print(f"{'holds' if holds else 'FAILS'}: {claim}", flush=True)
                claims.append({"claim": claim, "holds": holds})
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"name": "peers", "claims": claims}, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


def compare_requests(rounds: int) -> Iterator[Claim]:
    """Yield the ratio to each peer for each size, as the geometric mean over both models."""
    with ExitStack() as stack:
        servers = _warm_up({name: stack.enter_context(one) for name, one in _start_servers()})
        for rows, count in REQUESTS.items():
            bodies = build_bodies(rows, count)
            costs = [[_run_round(servers, one, bodies) for _ in range(rounds)] for one in MODELS]
            ratios = {
                peer: geometric_mean(
                    median(one["Sluice"] / one[peer] for one in some) for some in costs
                )
                for peer in servers
            }
            for peer, goals in GOALS.items():
                words = f"{rows:,}-row requests: {ratios[peer]:.2f} times the CPU of {peer}"
                tuned = f" ({ratios[TUNED]:.2f} of {TUNED})" if peer == "BentoML" else ""
                yield f"{words}, at most {goals[rows]}{tuned}", ratios[peer] <= goals[rows]
    sent = len(MODELS) * (10_050 + rounds * sum(rows * count for rows, count in REQUESTS.items()))
    with closing(sqlite3.connect("requests/ledger.db")) as ledger:
        (found,) = ledger.execute(
            "SELECT COUNT(*) FROM every_prediction WHERE NOT mirrored"
        ).fetchone()
    yield f"the ledger has {found:,} of {sent:,} predicted rows", found == sent


def print_by_process(rounds: int) -> None:
    """Print the medians over the rounds of both models."""
    with ExitStack() as stack:
        started = {name: stack.enter_context(one) for name, one in islice(_start_servers(), 2)}
        ours, peer = _warm_up(started).values()
        before = ours.read_cpu_by_part()
        time.sleep(IDLE_SECONDS)
        idle = ours.read_cpu_by_part() - before
        for rows, count in REQUESTS.items():
            bodies = build_bodies(rows, count)
            ratios = [_divide_round(ours, peer, idle, one, bodies) for one in MODELS * rounds]
            parts = (f"{part} {median(one[part] for one in ratios):.2f}" for part in ratios[0])
            print(f"{rows:,}-row requests, times the CPU of uvicorn:", ", ".join(parts), flush=True)


def _divide_round(
    ours: ProcessTree, peer: ProcessTree, idle: Counter[str], model: str, bodies: list[bytes]
) -> dict[str, float]:
    """Return the CPU of each part as a multiple of the peer's, less its CPU in `IDLE_SECONDS`."""
    unit = peer.send(model, bodies)[0] * len(bodies)
    before, began = ours.read_cpu_by_part(), time.monotonic()
    ours.send(model, bodies)
    used, periods = ours.read_cpu_by_part() - before, (time.monotonic() - began) / IDLE_SECONDS
    ratios = {part: (used[part] - idle[part] * periods) / unit for part in before}
    return ratios | {"total": sum(ratios.values())}


def measure_idle(rounds: int) -> Iterator[Claim]:
    """Yield the CPU and memory of an installation whose models have each served one request."""
    with _start_sluice("idle") as server:
        for count in range(1, max(IDLE_GOALS) + 1):
            model, name = MODELS[(count - 1) % len(MODELS)], f"model-{count}"
            sluice.Client(home="idle").deploy(f"models:/{model}/1", name=name).wait()
            server.send(name, build_bodies(1, 1))
            if count in IDLE_GOALS:
                time.sleep(12)
                share = median(server.measure_rate(10) for _ in range(rounds))
                memory, (most_share, most_memory) = server.read_mebibytes(), IDLE_GOALS[count]
                words = f"idle with {count} deployment{'s' * (count > 1)}"
                yield (
                    f"{words}: {share:.2%} of a core, at most {most_share:.1%}",
                    share <= most_share,
                )
                yield f"{words}: {memory:.0f} MiB, at most {most_memory}", memory <= most_memory


def compare_batch(rounds: int) -> Iterator[Claim]:
    """Yield the ratio of `sluice predict` to a script that uses LightGBM itself."""
    draw(1_000_000, 5)[0].to_parquet("rows.parquet")
    ours = (SLUICE, "predict", "models:/boosted/1", "rows.parquet", "-o", "ours.parquet")
    ratio = median(_time(*ours) / _time(sys.executable, "-c", PANDAS_SCRIPT) for _ in range(rounds))
    found, expected = (
        pd.read_parquet(f"{one}.parquet", columns=["prediction", "confidence"])
        for one in ("ours", "theirs")
    )
    np.testing.assert_allclose(found, expected, atol=1e-9)
    words = (
        f"`sluice predict` on a million Parquet rows: {ratio:.2f} times the CPU of a pandas script"
    )
    yield f"{words}, at most {BATCH_GOAL}", ratio <= BATCH_GOAL


def _warm_up(servers: dict[str, ProcessTree]) -> dict[str, ProcessTree]:
    for model in MODELS:
        sluice.Client(home="requests").deploy(f"models:/{model}/1").wait()
        for server in servers.values():
            server.send(model, build_bodies(1, 50) + build_bodies(10_000, 1))
    time.sleep(10)
    for server in servers.values():
        server.idle = server.measure_rate(IDLE_SECONDS)
    return servers


def _start_sluice(home: str) -> ProcessTree:
    return ProcessTree(SLUICE, "up", "--foreground", "--home", home, path="/v2/models/{}/infer")


def _start_servers() -> Iterator[tuple[str, ProcessTree]]:
    yield "Sluice", _start_sluice("requests")
    tuned = ("--lifespan", "off", "--no-access-log", "--no-proxy-headers")
    yield "uvicorn", ProcessTree(sys.executable, "-m", "uvicorn", "peer_uvicorn:app", *tuned)
    yield "BentoML", _start_bentoml("Usual")
    yield TUNED, _start_bentoml("Tuned", "uvloop", "httptools")


def _start_bentoml(service: str, *libraries: str) -> ProcessTree:
    shared = (f"--with={name}=={version(name)}" for name in ("onnxruntime", "orjson", *libraries))
    run = (ROOT / ".uv" / "bin" / "uv", "tool", "run", "--python", sys.executable, *shared)
    return ProcessTree(
        *run, f"bentoml@{BENTOML}", "serve", f"peer_bentoml:{service}", "--host", "127.0.0.1"
    )


def _run_round(
    servers: dict[str, ProcessTree], model: str, bodies: list[bytes]
) -> dict[str, float]:
    """Return the CPU seconds per request of each server. Their predictions must agree."""
    results = {name: server.send(model, bodies) for name, server in servers.items()}
    for _, answer in results.values():
        for key in ("predictions", "confidence"):
            np.testing.assert_allclose(answer[key], results["Sluice"][1][key], atol=1e-5)
    print(
        f"{model:8}",
        *(f"{name} {cost * 1e3:.2f} ms" for name, (cost, _) in results.items()),
        sep="  ",
    )
    return {name: cost for name, (cost, _) in results.items()}


def _time(*command: str | Path) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


if __name__ == "__main__":
    sys.exit(main())
