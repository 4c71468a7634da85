"""Compare Sluice's runtime with MLServer's scikit-learn runtime, on the same package.

Both run as real processes on loopback and receive the same bytes, alternately. Sluice also
validates the input, adds a confidence and records each row in a SQLite ledger. Its CPU time is
counted until the ledger has every row. If a cell has fewer than 100 requests, its p99 is close to
its slowest request. Writes build/bench/serving.json, and exits with 1 if a claim fails. Run it on a
quiet machine.
"""

import argparse
import json
import os
import platform
import sys
import tempfile
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any, TypeAlias

import numpy as np
from overhead_models import MODELS, build_body, build_package
from overhead_servers import Server, describe_mlserver, describe_sluice, serve

RESULT = Path(__file__).parents[3] / "build" / "bench" / "serving.json"
OURS, THEIRS = "sluice", "mlserver-sklearn"
MEASURES = ("p50", "p99", "cpu")
GOAL_MS = 1.2
GOAL_CPU_SHARE = 0.2
LARGE_ROWS = 10_000
Figures: TypeAlias = dict[str, Any]


def main() -> int:
    """Measure each model, then print and save the results."""
    options = _parse_options()
    print(f"{OURS} / {THEIRS}, in ms; cpu is per request")
    models = []
    for name in options.models:
        with tempfile.TemporaryDirectory() as scratch:
            models.append(_measure_model(name, Path(scratch), options))
    rows = [row for model in models for row in model.pop("rows")]
    judged = chain(_judge_rows(rows), _judge_models(models, records=options.ledger))
    claims = [{"claim": claim, "holds": holds} for claim, holds in judged]
    document = {
        "name": "serving",
        "options": vars(options),
        "machine": {"python": platform.python_version(), "cpus": os.cpu_count()},
        "load_average": os.getloadavg()[0],
        "rows": rows,
        "models": models,
        "claims": claims,
    }
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps(document, indent=2) + "\n")
    for claim in claims:
        print(f"{'holds' if claim['holds'] else 'FAILS'}: {claim['claim']}")
    return 0 if all(claim["holds"] for claim in claims) else 1


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--models", nargs="+", choices=MODELS, default=list(MODELS))
    parser.add_argument("--rows", type=int, nargs="+", default=[1, 100, LARGE_ROWS])
    parser.add_argument("--clients", type=int, nargs="+", default=[1, 32])
    parser.add_argument("--slices", type=int, default=2, help="rounds per runtime and cell")
    parser.add_argument("--seconds", type=float, default=0.8, help="length of a round")
    parser.add_argument("--ledger", action=argparse.BooleanOptionalAction, default=True)
    parser.add_argument("--quick", action="store_true", help="one model, small requests, one round")
    options = parser.parse_args()
    if options.quick:
        options.models, options.rows, options.slices = options.models[:1], options.rows[:2], 1
    return options


def _measure_model(name: str, scratch: Path, options: argparse.Namespace) -> Figures:
    package, ledger = scratch / "package", scratch / "ledger.db" if options.ledger else None
    build_package(MODELS[name], package)
    asked = {
        rows: (build_body(MODELS[name], rows), rows) for rows in {1, LARGE_ROWS, *options.rows}
    }
    with (
        serve(scratch / OURS, describe_sluice(package, ledger), ledger) as ours,
        serve(scratch / THEIRS, describe_mlserver(package)) as theirs,
    ):
        servers = {OURS: ours, THEIRS: theirs}
        classes = [server.predict(asked[LARGE_ROWS][0]) for server in servers.values()]
        for server in servers.values():
            server.load([asked[1]], seconds=0.2)
            server.wait_for_ledger()
        cells = [[asked[rows]] * clients for rows in options.rows for clients in options.clients]
        rows = [_measure_cell(name, servers, cell, options) for cell in cells]
        mixed, seconds = [asked[1], asked[LARGE_ROWS]], options.slices * options.seconds
        beside = {one: _summarize(servers[one].load(mixed, seconds)[0]) for one in (THEIRS, OURS)}
        return {
            "model": name,
            "rows": rows,
            "small_beside_large": beside,
            "start_seconds": {one: server.start_seconds for one, server in servers.items()},
            "different_classes": sum(a != b for a, b in zip(*classes, strict=True)),
            "answered_rows": ours.answered_rows,
            "missing_rows": ours.wait_for_ledger(),
            "dropped_rows": ours.count_drops(),
        }


def _measure_cell(
    model: str,
    servers: dict[str, Server],
    clients: list[tuple[bytes, int]],
    options: argparse.Namespace,
) -> Figures:
    rows = clients[0][1]
    times: dict[str, list[float]] = {name: [] for name in servers}
    before = {name: server.read_cpu_seconds() for name, server in servers.items()}
    # Sluice runs first, so the summaries that it computes in the next second are also counted
    for _ in range(options.slices if rows * len(clients) <= LARGE_ROWS else 1):
        for name, server in servers.items():
            times[name] += chain.from_iterable(server.load(clients, options.seconds))
            server.wait_for_ledger()
    runtimes = {
        name: _summarize(times[name])
        | {"cpu_ms": (server.read_cpu_seconds() - before[name]) / len(times[name]) * 1e3}
        for name, server in servers.items()
    }
    pairs = {one: (runtimes[OURS][f"{one}_ms"], runtimes[THEIRS][f"{one}_ms"]) for one in MEASURES}
    told = " ".join(f"{one} {a:8.2f} / {b:<8.2f}" for one, (a, b) in pairs.items())
    print(f"{model:11} {rows:6} rows {len(clients):2} clients  {told}", flush=True)
    return {
        "model": model,
        "rows_per_request": rows,
        "clients": len(clients),
        "runtimes": runtimes,
        "ratio": {one: a / b for one, (a, b) in pairs.items()},
    }


def _summarize(seconds: list[float]) -> dict[str, float]:
    p50, p99 = (np.percentile(seconds, [50, 99]) * 1e3).tolist()
    return {"requests": len(seconds), "p50_ms": p50, "p99_ms": p99}


def _judge_rows(rows: list[Figures]) -> Iterator[tuple[str, bool]]:
    for row in rows:
        if row["rows_per_request"] == row["clients"] == 1:
            p50, share = row["runtimes"][OURS]["p50_ms"], row["ratio"]["cpu"]
            case = f"{row['model']}, one row"
            yield f"{case}: p50 {p50:.2f} ms, at most {GOAL_MS}", p50 <= GOAL_MS
            yield f"{case}: {share:.2f} of MLServer's CPU, at most a fifth", share <= GOAL_CPU_SHARE
    for size in sorted({row["rows_per_request"] for row in rows}):
        for one in MEASURES:
            ratio, model, clients = max(
                (row["ratio"][one], row["model"], row["clients"])
                for row in rows
                if row["rows_per_request"] == size
            )
            worst = f"at worst {ratio:.2f} of MLServer's ({model}, clients: {clients})"
            yield f"{size:,}-row requests: {one} is {worst}, at most 1", ratio <= 1


def _judge_models(models: list[Figures], *, records: bool) -> Iterator[tuple[str, bool]]:
    for model in models:
        ours, theirs = (model["small_beside_large"][one]["p99_ms"] for one in (OURS, THEIRS))
        case = f"{model['model']}, one row during {LARGE_ROWS:,}-row requests"
        yield f"{case}: p99 {ours:.1f} ms, MLServer {theirs:.1f}", ours <= theirs
    ours, theirs = (
        sum(m["start_seconds"][one] for m in models) / len(models) for one in (OURS, THEIRS)
    )
    yield f"start to ready: {ours:.2f} s on average, MLServer {theirs:.2f}", ours <= theirs
    differ, answered, missing, dropped = (
        sum(model[key] for model in models)
        for key in ("different_classes", "answered_rows", "missing_rows", "dropped_rows")
    )
    yield f"{differ} of {LARGE_ROWS * len(models):,} classes differ from MLServer's", not differ
    if records:
        lost = f"{missing} are not in the ledger, {dropped} were dropped"
        yield f"of {answered:,} predicted rows, {lost}", not (missing or dropped)


if __name__ == "__main__":
    sys.exit(main())
