"""Build the same training table on DuckDB and on Spark, and estimate where Spark pays off.

Each run ingests orders with a view of three times as many payments, validates them and splits them.
Spark has a master and two workers with one core each. In the last run, one worker is killed in the
middle of the ingest step.

Two cores cannot show a speed-up. The estimate therefore fits CPU time as a fixed cost plus a cost
per row. It assumes that executors divide their work perfectly, and that DuckDB has one core.

Usage: `python tools/bench/pipeline/spark_engine.py [--rows 100000 1000000] [--quick]`; writes
build/bench/pipeline-spark-engine.json.
"""

import argparse
import io
import json
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from sluice_components.ingest.load_parts import PART_ROWS
from sluice_components.project.config import Project
from sluice_components.project.engine import EngineSettings

ROOT: Final = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from support.data.engine_stages import Stages  # type: ignore[import-not-found]  # noqa: E402
from support.spark.cluster import QUICK_JAVA, WORKERS, SparkCluster, spark_cluster  # type: ignore[import-not-found]  # noqa: E402

FILE_ROWS: Final = 250_000
CORES: Final = 32
"""The number of executor cores in the estimate."""
SETTINGS: Final = {"spark.sql.shuffle.partitions": "8", "spark.executor.memory": "2g"}
QUICK_SETTINGS: Final = {
    "spark.sql.shuffle.partitions": "4",
    **{f"spark.{role}.extraJavaOptions": QUICK_JAVA for role in ("driver", "executor")},
}
"""Without Java's optimizing compiler, Spark warms up much sooner, but each row costs more."""
FEATURES: Final = {"payments_30d": "integer", "spent_7d": "float", "last_amount": "float"}
PROJECT: Final = {
    "name": "orders",
    "source": {"path": "orders"},
    "time": "at",
    "views": [
        {
            "name": "spending",
            "source": {"path": "payments"},
            "key": ["customer"],
            "time": "at",
            "latest": ["amount"],
            "rename": {"amount": "last_amount"},
            "aggregates": [
                {"name": "payments_30d", "count": "*", "over": "30d"},
                {"name": "spent_7d", "sum": "amount", "over": "7d"},
            ],
        }
    ],
    "schema": [
        *({"name": name, "type": "integer"} for name in ("id", "customer", "returned")),
        {"name": "at", "type": "timestamp"},
        {"name": "amount", "type": "float", "minimum": 0},
        *({"name": name, "type": kind, "nullable": True} for name, kind in FEATURES.items()),
    ],
    "quality": {"unique": ["id"]},
    "target": {"column": "returned"},
    "features": {"numeric": ["amount", *FEATURES]},
    "split": {"method": "temporal", "holdout": 0.2},
    "estimator": {"class": "sklearn.linear_model.LogisticRegression"},
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """The cost and the result of the three steps. Times are in seconds."""

    rows: int
    digests: tuple[str, ...]
    """Those of the whole table, the sample of the training rows and the held-out rows."""
    ingest_wall: float
    wall: float
    client_cpu: float
    server_cpu: float
    worker_cpu: float

    @property
    def cpu(self) -> float:
        """The CPU time of all processes."""
        return self.client_cpu + self.server_cpu + self.worker_cpu


def main() -> int:
    """Run both engines at each size. Return 1 if any table differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--quick", action="store_true", help="small sizes, and a faster warm-up")
    given = parser.parse_args()
    sizes = [10_000, 100_000, 500_000] if given.quick else sorted(set(given.rows))
    if len(sizes) < 2:
        parser.error("--rows needs at least two sizes")
    settings = SETTINGS | (QUICK_SETTINGS if given.quick else {})
    with TemporaryDirectory() as folder, spark_cluster(settings) as cluster:
        bases = [write_tables(Path(folder, str(rows)), rows) for rows in sizes]
        for engine in (None, cluster):  # load libraries and compile Spark's code
            run_steps(bases[0], engine)
        pairs = [(run_steps(base, None), run_steps(base, cluster)) for base in bases]
        local, healthy = pairs[0]
        kill = threading.Timer(healthy.ingest_wall / 2, cluster.kill, [WORKERS[-1]])
        kill.start()
        killed = run_steps(bases[0], cluster)
        kill.cancel()
        was_lost = "Lost executor" in (cluster.folder / "server.log").read_text()
    verdict = (
        f"{local.rows:,} rows with one of two workers killed during ingest: "
        f"{describe_table(local, killed)}"
    )
    claims = [*map(compare, pairs), (verdict, was_lost and killed.digests == local.digests)]
    note = " (--quick, without Java's optimizing compiler)" if given.quick else ""
    claims += [(text + note, True) for text in estimate(pairs)]
    record = {
        "rows": [{"duckdb": asdict(ours), "spark": asdict(theirs)} for ours, theirs in pairs],
        "claims": [{"claim": text, "holds": holds} for text, holds in claims],
    }
    (results := ROOT / "build" / "bench").mkdir(parents=True, exist_ok=True)
    (results / "pipeline-spark-engine.json").write_text(json.dumps(record, indent=2) + "\n")
    for text, holds in claims:
        print(f"{'holds' if holds else 'FAILS'}: {text}")
    return 0 if all(holds for _, holds in claims) else 1


def write_tables(base: Path, rows: int) -> Path:
    """Write a year of orders and payments as folders of Parquet files."""
    random = np.random.default_rng(0)
    for name, total in (("orders", rows), ("payments", 3 * rows)):
        (base / name).mkdir(parents=True)
        for start in range(0, total, FILE_ROWS):
            size = min(FILE_ROWS, total - start)
            seconds = random.integers(0, 365 * 86_400, size).astype("timedelta64[s]")
            columns = {
                "id": np.arange(start, start + size),
                "customer": random.integers(0, rows // 20, size),
                "at": np.datetime64("2025-01-01", "us") + seconds,
                "amount": random.gamma(2, 30, size).round(2),
                "returned": random.integers(0, 2, size),
            }
            pq.write_table(pa.table(columns), base / name / f"{start:012}.parquet")
    return base


def run_steps(base: Path, cluster: SparkCluster | None) -> Run:
    """Ingest, validate and split on the cluster, or on DuckDB if there is none."""

    def measure() -> "np.typing.NDArray[np.float64]":
        groups = (["master", "server"], WORKERS)
        theirs = [cluster.measure_cpu(names) if cluster else 0 for names in groups]
        return np.array([time.monotonic(), time.process_time(), *theirs])

    engine = EngineSettings.model_validate({"spark": cluster.address} if cluster else {})
    with TemporaryDirectory(dir=base) as outputs, redirect_stdout(io.StringIO()):
        stages, before = Stages(Project.model_validate(PROJECT), base, Path(outputs)), measure()
        raw = stages.ingest(engine, PART_ROWS)
        ingest_wall = time.monotonic() - before[0]
        stages.validate()
        split = stages.split(sample=10_000)
        wall, client, server, workers = measure() - before
    run = Run(
        rows=int(base.name),
        digests=(raw["digest"], split["train_digest"], split["holdout_digest"]),
        ingest_wall=ingest_wall,
        wall=wall,
        client_cpu=client,
        server_cpu=server,
        worker_cpu=workers,
    )
    print(f"{engine.name}: {run.rows:,} rows in {wall:.0f} s", flush=True)
    return run


def describe_table(local: Run, remote: Run) -> str:
    """State whether two runs have the same result."""
    same = "the same" if local.digests == remote.digests else "DIFFERENT"
    return f"Spark gives {same} tables as DuckDB"


def compare(pair: tuple[Run, Run]) -> tuple[str, bool]:
    """Return the claim for one size."""
    local, remote = pair
    text = (
        f"{local.rows:,} rows and {3 * local.rows:,} events: {describe_table(local, remote)}, in "
        f"{remote.cpu:.0f} CPU s (client {remote.client_cpu:.1f}, server {remote.server_cpu:.0f}, "
        f"workers {remote.worker_cpu:.0f}), {remote.cpu / local.cpu:.1f} times DuckDB's "
        f"{local.cpu:.1f}"
    )
    return text, local.digests == remote.digests


def estimate(pairs: Sequence[tuple[Run, Run]]) -> Iterator[str]:
    """Yield the cost per row, and the size at which a larger cluster would finish first."""
    millions = [local.rows / 1e6 for local, _ in pairs]
    local, _ = np.polyfit(millions, [one.cpu for one, _ in pairs], 1)
    client, _ = np.polyfit(millions, [one.client_cpu for _, one in pairs], 1)
    workers, _ = np.polyfit(millions, [one.worker_cpu for _, one in pairs], 1)
    # Every run starts Python processes and plans the same queries, whatever its size.
    fixed = min(one.cpu for _, one in pairs)
    yield (
        f"each further million rows: DuckDB {local:.1f} CPU s; Spark {client:.1f} in the client "
        f"and {workers:.0f} on the workers, after a fixed {fixed:.0f}"
    )
    if (saved := local - client - workers / CORES) > 0:
        yield (
            f"estimate, not measured: Spark needs more than {workers / (local - client):.0f} "
            f"executor cores to match DuckDB on one core, and {CORES} cores finish first from "
            f"{fixed / saved:.0f} million rows"
        )
    else:
        yield f"estimate, not measured: {CORES} executor cores do not finish before DuckDB"


if __name__ == "__main__":
    sys.exit(main())
