"""Compare the CPU time of `sluice.compare` with scikit-learn's metrics, and measure its memory.

Every table has 28 days. Times are the best of three, without imports. `--runs` is the number of
rows, and memory is measured on ten times as many.
"""

import subprocess
import sys
import time
import timeit
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.csv
import sluice
from record import Claim, Report, options, show
from sklearn import metrics

MOST_RATIO, MOST_GIB = 3.0, 2.0
COLUMNS: dict[str, Any] = {"label": "y", "stable": "old", "candidate": "new", "time": "day"}
ON_CLASSES = (metrics.accuracy_score, metrics.precision_recall_fscore_support)
METRICS = {
    "classes": ON_CLASSES,
    "ten classes": ON_CLASSES,
    "rare class": ON_CLASSES,
    "scores": (metrics.brier_score_loss, metrics.roc_auc_score),
    "amounts": (metrics.mean_squared_error, metrics.mean_absolute_error, metrics.r2_score),
}
MEASURE_PEAK = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdout=subprocess.DEVNULL)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss / 2**20)
"""
"""A child inherits the peak of its parent, so a small process has to start the command."""


def build_table(kind: str, rows: int, seed: int) -> pa.Table:
    """Return the labels and two equal models' predictions, in no order of time."""
    rng = np.random.default_rng(seed)
    signal = rng.normal(0, 2, rows)
    values: list[Any] = [signal + rng.logistic(0, scale, rows) for scale in (1.0, 0.2, 0.2)]
    if kind == "amounts":
        values = [100 + one for one in values]
    elif kind == "scores":
        values = [1 * (values[0] > 0), *(1 / (1 + np.exp(-one)) for one in values[1:])]
    else:
        edges = {"classes": [0], "ten classes": list(range(-4, 5)), "rare class": [5]}[kind]
        values = [np.searchsorted(edges, one) for one in values]
    days = np.datetime64("2026-03-01") + rng.integers(0, 28, rows).astype("timedelta64[D]")
    return pa.table([*values, days], names=list(COLUMNS.values()))


def score(kind: str, data: pd.DataFrame | Path) -> list[Any]:
    """Compute scikit-learn's metrics for both models."""
    frame = pd.read_csv(data) if isinstance(data, Path) else data
    return [metric(frame.y, frame[one]) for metric in METRICS[kind] for one in ("old", "new")]


def measure_seconds(call: Callable[[], object]) -> float:
    """Return the least CPU time of all threads."""
    return min(timeit.repeat(call, timer=time.process_time, number=1, repeat=3))


def measure_peak(path: Path) -> float:
    """Return the peak resident memory of the command in GiB, on Linux."""
    flags = [f"--{name}={column}" for name, column in COLUMNS.items()]
    command = [sys.executable, "-m", "sluice_cli.main", "compare", str(path), *flags]
    return float(subprocess.check_output([sys.executable, "-c", MEASURE_PEAK, *command]))


def measure_cpu(kind: str, table: pa.Table, path: Path) -> Iterator[tuple[str, str, float, float]]:
    """Yield the seconds, and their ratio to scikit-learn's, for each source."""
    pyarrow.csv.write_csv(table, path)
    for source, data in (("DataFrame", table.to_pandas(date_as_object=False)), ("CSV", path)):
        own = measure_seconds(partial(sluice.compare, data, **COLUMNS))
        yield (
            kind,
            source,
            round(own, 2),
            round(own / measure_seconds(partial(score, kind, data)), 1),
        )


def main() -> int:
    """Run the benchmark."""
    given = options("Cost of sluice compare.", runs=10**6, quick=200_000, parts=("cpu", "memory"))
    report, claims = Report(name="judge-compare-cost", options=given), []
    rows: list[tuple[str, str, float, float]] = []
    with TemporaryDirectory() as folder:
        path = Path(folder, "rows.csv")
        for kind in METRICS if "cpu" in given.parts else ():
            rows += measure_cpu(kind, build_table(kind, given.runs, given.seed), path)
        for kind in ("classes", "scores", "amounts") if "memory" in given.parts else ():
            pyarrow.csv.write_csv(build_table(kind, 10 * given.runs, given.seed), path)
            peak = measure_peak(path)
            claim = f"{10 * given.runs:,} rows of {kind} from a CSV: {peak:.2f} <= {MOST_GIB:g} GiB"
            claims.append(Claim(claim=claim, holds=peak <= MOST_GIB))
    claims += (
        Claim(
            claim=f"{kind} from a {source}: {ratio} <= {MOST_RATIO} times the CPU",
            holds=ratio <= MOST_RATIO,
        )
        for kind, source, _, ratio in rows
        if given.runs >= 10**6  # fixed costs dominate smaller tables
    )
    head = ("table", "from", "CPU seconds", "times scikit-learn")
    show(f"{given.runs:,} rows", head, [list(map(str, row)) for row in rows])
    return report.write([dict(zip(head, row, strict=True)) for row in rows], claims)


if __name__ == "__main__":
    sys.exit(main())
