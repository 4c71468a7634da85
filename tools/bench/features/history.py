"""Compare the CPU time of a point-in-time join with Feast's and with a bare DuckDB query.

Each reads rows and events from Parquet, and returns the latest ten features of at most 30 days
before each row. The bare query is an ASOF join, which checks no cells and breaks ties arbitrarily.
It runs once with the rows in their original order, as Sluice returns them, and once in any order.
Imports are not counted, and the best of the repeats is reported.

Usage: `python tools/bench/features/history.py [--rows 1000000] [--feast-python PATH] [--quick]`;
writes build/bench/features-history.json. PATH is a Python with `feast[duckdb]==0.68.0`.
"""

import argparse
import json
import math
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

import duckdb
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from sluice_components.ingest.views.history import compute_features
from sluice_components.project.views import View
from sluice_package.schema import ColumnType

sys.path.insert(0, str(Path(__file__).parent))

from view_claims import report

FEATURES: Final = [f"f{number}" for number in range(10)]
DAY: Final = 86_400 * 10**6
REPEATS: Final = 5


class Result(NamedTuple):
    """The CPU time of one join, and the count and sum of its first feature."""

    seconds: float
    values: int
    total: float


def main() -> int:
    """Run each join on the same files. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000, help="rows, and as many events")
    parser.add_argument("--feast-python", help="the interpreter of an environment with Feast")
    parser.add_argument("--quick", action="store_true", help="20,000 rows")
    given = parser.parse_args()
    rows = 20_000 if given.quick else given.rows
    with TemporaryDirectory() as name:
        folder = Path(name)
        write_tables(folder, rows)
        joins: dict[str, Callable[[Path], pa.Table]] = {
            "Sluice": run_sluice,
            "ordered": partial(run_bare, order="ORDER BY r.file_row_number"),
            "unordered": run_bare,
        }
        runs = [{n: measure(join, folder) for n, join in joins.items()} for _ in range(REPEATS)]
        results = {name: min(run[name] for run in runs) for name in joins}
        for store in ("duckdb", "file") if given.feast_python else ():
            results[store] = run_feast(given.feast_python, folder, store)
    table = [{"join": name, **result._asdict()} for name, result in results.items()]
    return report("features-history", table, list_claims(rows, results))


def list_claims(rows: int, results: dict[str, Result]) -> Iterator[tuple[str, bool]]:
    """Compare Sluice with each peer, and require the same values."""
    own = results["Sluice"]
    unordered = own.seconds / results["unordered"].seconds
    bare = f"({unordered:.2f} times without it)"
    peers = [(f"a bare DuckDB ASOF join that keeps the row order {bare}", results["ordered"], 1.5)]
    if "file" in results:
        store = min(("duckdb", "file"), key=results.__getitem__)
        peers.append((f"Feast's faster local offline store, `{store}`", results[store], 0.4))
    for name, peer, limit in peers:
        ratio = own.seconds / peer.seconds
        is_same = own.values == peer.values and math.isclose(own.total, peer.total, rel_tol=1e-9)
        words = f"history of {rows:,} rows: {own.seconds:.2f} CPU s, {ratio:.2f} times {name}"
        values = "the same values" if is_same else "other values"
        yield (
            f"{words}, at most {limit}; {values}",
            ratio <= limit and is_same,
        )


def write_tables(folder: Path, rows: int) -> None:
    """Write 90 days of rows and events, with ten of each per customer."""
    random = np.random.default_rng(7)
    for name, features in (("rows", []), ("events", FEATURES)):
        times = 19_723 * DAY + random.integers(0, 90 * DAY, rows)
        columns = {
            "customer": random.integers(0, rows // 10, rows),
            "at" if features else "event_timestamp": pa.array(times, pa.timestamp("us", "UTC")),
            **{feature: random.random(rows) for feature in features},
        }
        pq.write_table(pa.table(columns), folder / f"{name}.parquet")


def measure(join: Callable[[Path], pa.Table], folder: Path) -> Result:
    """Return the CPU time of all threads."""
    began = time.process_time()
    first = join(folder)["f0"]
    return Result(time.process_time() - began, pc.count(first).as_py(), pc.sum(first).as_py())


def run_sluice(folder: Path) -> pa.Table:
    """Join as the ingest step does, including the conversion of every cell."""
    view = View.model_validate(
        {"name": "profile", "source": {"path": "events.parquet"}, "key": ["customer"], "time": "at"}
        | {"latest": FEATURES, "max_age": "30d", "inclusive": True}
    )
    types = {"customer": ColumnType.INTEGER} | dict.fromkeys(FEATURES, ColumnType.FLOAT)
    rows = pq.read_table(folder / "rows.parquet")
    specs = [view.build_spec(types)]
    return compute_features([view.source], specs, rows, "event_timestamp", folder)


def run_bare(folder: Path, order: str = "") -> pa.Table:
    """Join with DuckDB's own operator, straight from the files."""
    fresh = "epoch_us(r.event_timestamp) - epoch_us(e.at) < 30 * 86400000000"
    features = ", ".join(f"CASE WHEN {fresh} THEN {name} END AS {name}" for name in FEATURES)
    with duckdb.connect() as connection:
        rows = connection.read_parquet(str(folder / "rows.parquet"), file_row_number=True)
        rows.create_view("r")
        connection.read_parquet(str(folder / "events.parquet")).create_view("e")
        return connection.sql(
            f"SELECT {features} FROM r ASOF LEFT JOIN e "
            f"ON r.customer = e.customer AND r.event_timestamp >= e.at {order}"
        ).to_arrow_table()


def run_feast(python: str, folder: Path, store: str) -> Result:
    """Run the peer in its own environment. Its default store is too slow to repeat."""
    script = Path(__file__).with_name("history_in_feast.py")
    done = subprocess.run(
        [python, script, folder, store, "1" if store == "file" else "2"],
        env=os.environ | {"FEAST_USAGE": "False", "DO_NOT_TRACK": "1"},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return Result(*json.loads(done.stdout.splitlines()[-1]))


if __name__ == "__main__":
    sys.exit(main())
