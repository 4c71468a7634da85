"""Compare the CPU time of one row in each JSON format with that of the same row in V2.

One real server receives the formats in short, shuffled rounds, so a busy machine affects them
alike. Its CPU time is counted until the ledger has every row. The V2 request is the shortest valid
one, and takes the server's fast path. Writes build/bench/plain-json.json, and exits with 1 if a
format exceeds the target.
"""

import argparse
import json
import random
import sys
import tempfile
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

from overhead_models import MODELS, build_body, build_package
from overhead_servers import Server, describe_sluice, serve

RESULT = Path(__file__).parents[3] / "build" / "bench" / "plain-json.json"
GOAL_RATIO = 1.2
ROUND_SECONDS = 0.4
V2 = "V2"


def main() -> int:
    """Measure a narrow and a wide model, then print and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=12, help="rounds per model and format")
    parser.add_argument("--seed", type=int, default=1, help="random seed for the order of formats")
    parser.add_argument("--quick", action="store_true", help="one model, two rounds")
    options = parser.parse_args()
    rows, claims = [], []
    for model in ("logistic",) if options.quick else ("logistic", "200-columns"):
        cpu_ms = _measure_model(model, 2 if options.quick else options.rounds, options.seed)
        ratios = {name: ms / cpu_ms[V2] for name, ms in cpu_ms.items() if name != V2}
        for name, ms in cpu_ms.items():
            print(f"{model:11} {name:17} {ms:6.3f} ms  {ms / cpu_ms[V2]:.2f}", flush=True)
        worst = max(ratios, key=ratios.__getitem__)
        claim = (
            f"{model}, one row: a JSON record takes {ratios['record']:.2f} times the CPU of V2, and"
            f" the costliest format ({worst}) {ratios[worst]:.2f}, at most {GOAL_RATIO}"
        )
        rows.append({"model": model, "cpu_ms": cpu_ms})
        claims.append({"claim": claim, "holds": ratios[worst] <= GOAL_RATIO})
    document = {"name": "plain-json", "options": vars(options), "rows": rows, "claims": claims}
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps(document, indent=2) + "\n")
    for one in claims:
        print(f"{'holds' if one['holds'] else 'FAILS'}: {one['claim']}")
    return 0 if all(one["holds"] for one in claims) else 1


def _build_bodies(model: str) -> dict[str, bytes]:
    tensors = [
        {"name": one["name"], "shape": [1], "datatype": one["datatype"], "data": one["data"]}
        for one in json.loads(build_body(MODELS[model], 1))["inputs"]
    ]
    record = {one["name"]: one["data"][0] for one in tensors}
    values = [list(record.values())]
    bodies: dict[str, Any] = {
        V2: {"inputs": tensors},
        "record": record,
        "list of records": [record],
        "dataframe_records": {"dataframe_records": [record]},
        "dataframe_split": {"dataframe_split": {"columns": list(record), "data": values}},
        "inputs": {"inputs": {name: [value] for name, value in record.items()}},
        "instances": {"instances": values},
    }
    return {name: json.dumps(body).encode() for name, body in bodies.items()}


def _measure_model(model: str, rounds: int, seed: int) -> dict[str, float]:
    """Return the server's CPU time per request for each format, in milliseconds."""
    bodies, shuffle = _build_bodies(model), random.Random(seed).sample
    order = [name for _ in range(rounds) for name in shuffle(list(bodies), len(bodies))]
    seconds, requests = defaultdict[str, float](float), Counter[str]()
    with tempfile.TemporaryDirectory() as scratch:
        package, ledger = Path(scratch, "package"), Path(scratch, "ledger.db")
        build_package(MODELS[model], package)
        with serve(Path(scratch, "server"), describe_sluice(package, ledger), ledger) as server:
            for body in bodies.values():  # warm up
                _run_round(server, body)
            for name in order:
                before = server.read_cpu_seconds()
                requests[name] += _run_round(server, bodies[name])
                seconds[name] += server.read_cpu_seconds() - before
    return {name: seconds[name] / requests[name] * 1e3 for name in bodies}


def _run_round(server: Server, body: bytes) -> int:
    """Send the body repeatedly, and return the number of requests."""
    (times,) = server.load([(body, 1)], ROUND_SECONDS)
    if missing := server.wait_for_ledger():
        raise SystemExit(f"{missing} predictions are not in the ledger")
    return len(times)


if __name__ == "__main__":
    sys.exit(main())
