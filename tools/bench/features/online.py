"""Compare the CPU time of filling and reading the online store with Feast's, on both databases.

Both fill the latest ten floats of each key from one Parquet file, Feast through its DuckDB offline
store. Times include the Valkey server's, but not imports. The reads alternate in rounds, and the
median is reported. Sluice's fill is its first one in the store, and its refill replaces that copy.

Usage: `python tools/bench/features/online.py [--keys 100000] [--feast-python PATH] [--quick]`;
writes build/bench/features-online.json. PATH is a Python with `feast[duckdb,redis]==0.68.0`.
"""

import argparse
import json
import math
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from sluice_components.materialize.stage import fill_view
from sluice_components.materialize.views import OnlineView
from sluice_components.project.views import View
from sluice_features.online import OnlineStore, open_store
from sluice_features.online.writer import read_clock
from sluice_package.schema import ColumnType

sys.path.insert(0, str(Path(__file__).parent))
sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from support.features.valkey_server import PASSWORD, run_valkey  # type: ignore[import-not-found]
from view_claims import report

FEATURES: Final = [f"f{number}" for number in range(10)]
DAY: Final = 86_400 * 10**6
ROUNDS: Final = 9
READS: Final = {1: (300, 0.25), 100: (30, 0.1)}
"""For each number of keys in a read: the reads per round, and the target share of Feast's CPU."""
FILL_TARGET: Final = 10

Work = list[list[int]] | None
"""The keys of several reads, or None for a fill."""
Subject = Callable[[Work], tuple[float, float]]
"""Does the work, and returns its CPU seconds and the sum of the first feature."""


def main() -> int:
    """Measure both databases. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=100_000, help="keys, each with one event")
    parser.add_argument("--feast-python", help="the interpreter of an environment with Feast")
    parser.add_argument("--quick", action="store_true", help="2,000 keys")
    given = parser.parse_args()
    keys, rows = 2000 if given.quick else given.keys, []
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        view, server = write_view(folder, keys), stack.enter_context(run_valkey(folder))
        with open_store(f"sqlite:///{folder}/warm-up.db") as store:
            fill_view(store, view)

        def read_server_cpu() -> float:
            info = server.call("INFO", "cpu")
            return float(info["used_cpu_sys"] + info["used_cpu_user"])

        login = f"127.0.0.1:{server.port},db=1,password={PASSWORD}"
        for name, url, online in (
            ("SQLite", f"sqlite:///{folder}/s.db", {"type": "sqlite", "path": f"{folder}/f.db"}),
            ("Valkey", server.url, {"type": "redis", "connection_string": login}),
        ):
            store = stack.enter_context(open_store(url, timeout=60))
            subjects = {"sluice": build_sluice(store, view)}
            if given.feast_python:
                subjects["feast"] = stack.enter_context(
                    run_feast(given.feast_python, folder, online)
                )
            clock = read_server_cpu if name == "Valkey" else float
            rows.append({"store": name, "keys": keys} | measure(subjects, keys, clock))
    return report("features-online", rows, [claim for row in rows for claim in judge(row)])


def write_view(folder: Path, keys: int) -> OnlineView:
    """Write the events of the last ten days, and return their view."""
    rng = np.random.default_rng(7)
    times = pa.array(read_clock() - rng.integers(1, 10 * DAY, keys), pa.timestamp("us", "UTC"))
    columns = {"customer": rng.permutation(keys), "at": times}
    table = pa.table(columns | {name: rng.random(keys) for name in FEATURES})
    pq.write_table(table, folder / "events.parquet")
    stated = {"name": "profile", "key": ["customer"], "time": "at", "max_age": "30d"}
    view = View.model_validate(stated | {"source": {"path": "events.parquet"}, "latest": FEATURES})
    types = {"customer": ColumnType.INTEGER} | dict.fromkeys(FEATURES, ColumnType.FLOAT)
    return OnlineView(spec=view.build_spec(types), source=view.source, base=str(folder))


def build_sluice(store: OnlineStore, view: OnlineView) -> Subject:
    """Return Sluice as a subject."""

    def work(reads: Work) -> tuple[float, float]:
        began, total = time.process_time(), 0.0
        if reads is None:
            fill_view(store, view)
        for keys in reads or ():
            total += sum(store.read(view.spec, {"customer": keys}, read_clock()).columns["f0"])
        return time.process_time() - began, total

    return work


@contextmanager
def run_feast(python: str, folder: Path, online: dict[str, str]) -> Iterator[Subject]:
    """Yield Feast as a subject, in its own process."""
    script = Path(__file__).with_name("online_in_feast.py")
    with subprocess.Popen(
        [python, script, folder, json.dumps(online)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env=os.environ | {"FEAST_USAGE": "False", "DO_NOT_TRACK": "1"},
    ) as process:

        def work(reads: Work) -> tuple[float, float]:
            assert process.stdout
            print(json.dumps(reads), file=process.stdin, flush=True)
            seconds, total = json.loads(process.stdout.readline())
            return seconds, total

        yield work


def measure(
    subjects: dict[str, Subject], keys: int, server_cpu: Callable[[], float]
) -> dict[str, Any]:
    """Return each subject's CPU seconds for a fill and for one read of each size."""

    def run(subject: Subject, work: Work) -> tuple[float, float]:
        before = server_cpu()
        seconds, total = subject(work)
        return seconds + server_cpu() - before, total

    found: dict[str, Any] = {"fill": {name: run(one, None)[0] for name, one in subjects.items()}}
    found["refill"] = run(subjects["sluice"], None)[0]
    rng = np.random.default_rng(8)
    for size, (count, _) in READS.items():
        rounds: dict[str, list[float]] = {name: [] for name in subjects}
        for _ in range(ROUNDS):
            work = rng.integers(keys, size=(count, size)).tolist()
            results = {name: run(subject, work) for name, subject in subjects.items()}
            for name, (seconds, total) in results.items():
                assert math.isclose(total, results["sluice"][1]), "the values differ"
                rounds[name].append(seconds / count)
        found[f"read {size}"] = {name: median(times) for name, times in rounds.items()}
    return found


def judge(row: dict[str, Any]) -> Iterator[tuple[str, bool]]:
    """Yield the claims for one database. Without Feast, they have no target."""
    store, keys, fill = row["store"], row["keys"], row["fill"]
    slower = max(fill["sluice"], row["refill"])
    claim = (
        f"{store}, fill of {keys:,} keys: {keys / fill['sluice']:,.0f} rows per CPU second, "
        f"a refill {keys / row['refill']:,.0f}"
    )
    if peer := fill.get("feast"):
        claim += (
            f", Feast {keys / peer:,.0f}; the slower of the two is {peer / slower:.1f} times as "
            f"fast, at least {FILL_TARGET}"
        )
    yield claim, not peer or peer / slower >= FILL_TARGET
    for size, (_, target) in READS.items():
        ours, peer = row[f"read {size}"]["sluice"], row[f"read {size}"].get("feast")
        claim = f"{store}, read of {size} key{'s' * (size > 1)}: {ours * 1000:.3f} CPU ms"
        if peer:
            claim += f", Feast {peer * 1000:.2f}; ratio {ours / peer:.3f}, at most {target}"
        yield claim, not peer or ours / peer <= target


if __name__ == "__main__":
    sys.exit(main())
