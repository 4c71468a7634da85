"""Check that a table of any size trains within a memory limit, in time linear in its rows.

`sluice init --from` and `sluice train` run on seeded tables of 200,000, 2 million and 20 million
rows. A cgroup limits their processes to 4 GiB in total, as in a container. Reported memory excludes
the page cache. Time is CPU time, which depends little on other work on the machine.

Usage: `python tools/bench/pipeline/large_table.py [--rows 200000,2000000,20000000] [--cap MIB]
[--quick]` as root; writes build/bench/large-table.json. Takes about ten minutes, and 4 GB of disk.
"""

import argparse
import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.csv
from changed_parameter import children_seconds
from rich.console import Console
from rich.table import Table

ROOT: Final = Path(__file__).resolve().parents[3]
SCRATCH: Final = ROOT / "build" / "bench" / "large-table"
GROUPS: Final = Path("/sys/fs/cgroup")
CAP: Final = 4 * 2**30
ROWS: Final = "200000,2000000,20000000"
PIECE: Final = 500_000
"""Rows that are written at a time."""
PLANS: Final = ("basic", "family", "student", "business")
COMMANDS: Final = (
    ("init", "large", "--from", "rows.csv", "--target", "left"),
    ("train", "-o", "json"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """The result for one table."""

    rows: int
    cpu_seconds: float
    mebibytes: float
    """Peak memory of all processes together."""
    error: str
    """Empty if training registered a model."""
    result: dict[str, Any]
    """The sample, the metrics and the wall time of each step."""


def main() -> int:
    """Train on each table, then print and save the results. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", default=ROWS, help="rows of each table, smallest first")
    parser.add_argument("--cap", type=int, default=CAP // 2**20, help="the memory limit in MiB")
    parser.add_argument("--quick", action="store_true", help="20,000 and 40,000 rows")
    given = parser.parse_args()
    wanted = "20000,40000" if given.quick else given.rows
    runs = [measure(int(rows), given.cap) for rows in wanted.split(",")]
    claims = list(list_claims(runs, given.cap))
    record = {"name": "large-table", "rows": [asdict(run) for run in runs], "claims": claims}
    SCRATCH.with_suffix(".json").write_text(json.dumps(record, indent=2) + "\n")
    table = Table("rows", "CPU seconds", "MiB", "ROC AUC")
    for run in runs:
        score = f"{run.result['metrics']['roc_auc']:.4f}" if run.result else ""
        table.add_row(f"{run.rows:,}", f"{run.cpu_seconds:.1f}", f"{run.mebibytes:,.0f}", score)
    console = Console()
    console.print(table)
    for claim in claims:
        console.print(f"{'holds' if claim['holds'] else 'FAILS'}: {claim['claim']}", markup=False)
    return 0 if all(claim["holds"] for claim in claims) else 1


def list_claims(runs: list[Run], cap: int) -> Iterator[dict[str, str | bool]]:
    """Check that each table trained, and compare its time with that of the previous one."""
    for run in runs:
        if run.error:
            yield {"claim": f"{run.rows:,} rows: {run.error}", "holds": False}
    last = runs[-1]
    if not last.error:
        words = f"{last.rows:,} rows from `init --from` to a registered model"
        if sample := last.result["sample"]:
            words += f", fitted on {sample['rows']:,} of {sample['available']:,} training rows"
        yield {
            "claim": f"{words}: {last.mebibytes:,.0f} MiB, at most {cap:,}",
            "holds": last.mebibytes <= cap,
        }
    for less, more in itertools.pairwise(run for run in runs if not run.error):
        growth, longer = more.rows / less.rows, more.cpu_seconds / less.cpu_seconds
        yield {
            "claim": f"{more.rows:,} rows: {more.cpu_seconds:.0f} CPU s, {longer:.1f} times "
            f"that of {less.rows:,} rows, at most {growth:.3g}",
            "holds": longer <= growth,
        }


def measure(rows: int, cap: int) -> Run:
    """Write a table, train on it, and clean up."""
    shutil.rmtree(SCRATCH, ignore_errors=True)
    SCRATCH.mkdir(parents=True)
    write_table(SCRATCH / "rows.csv", rows)
    before, most, error = children_seconds(), 0, ""
    with make_capped_group(cap * 2**20) as group:
        for command in COMMANDS:
            held, error = run_capped(command, group)
            most = max(most, held)
            if error:
                break
    printed = {} if error else json.loads((SCRATCH / "output").read_bytes())
    shutil.rmtree(SCRATCH)
    return Run(
        rows=rows,
        cpu_seconds=round(children_seconds() - before, 1),
        mebibytes=round(most / 2**20),
        error=error,
        result={key: printed.get(key) for key in ("sample", "metrics", "seconds") if printed},
    )


def write_table(file: Path, rows: int) -> None:
    """Write seeded rows in chunks."""
    random = np.random.default_rng(7)
    options = pyarrow.csv.WriteOptions(quoting_style="needed")
    first = draw_rows(random, 0)
    with pyarrow.csv.CSVWriter(file, first.schema, write_options=options) as writer:
        for start in range(0, rows, PIECE):
            writer.write_table(draw_rows(random, min(PIECE, rows - start)))


def draw_rows(random: np.random.Generator, count: int) -> pa.Table:
    """Draw customers. Young customers with a low income churn more often."""
    age, income = random.integers(18, 90, count), random.lognormal(10, 0.5, count).round(2)
    joined = np.datetime64("2015-01-01", "s") + random.integers(0, 3 * 10**8, count)
    chance = 1 / (1 + np.exp(0.05 * (age - 40) + income / 20_000))
    return pa.table(
        {
            "age": age,
            "income": income,
            "plan": pa.array(PLANS).take(pa.array(random.integers(0, len(PLANS), count))),
            "joined": joined,
            "left": (random.random(count) < chance).astype(np.int64),
        }
    )


@contextlib.contextmanager
def make_capped_group(cap: int = CAP) -> Iterator[Path]:
    """Create a cgroup that limits its processes to `cap` bytes in total."""
    old = re.search(r"^\d+:memory:/(.*)$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    above = GROUPS / "memory" / old[1] if old else GROUPS
    group = above / f"sluice-large-table-{os.getpid()}"
    try:
        group.mkdir()
        limit = "memory.limit_in_bytes" if old else "memory.max"
        (group / limit).write_text(str(cap))
    except OSError as error:
        raise SystemExit(f"{group}: {error}; run this as root, outside of a container") from None
    try:
        yield group
    finally:
        remove_group(group)


def remove_group(group: Path) -> None:
    """Remove the cgroup once it is empty, which can be shortly after its last process exits."""
    for _ in range(100):
        with contextlib.suppress(OSError):
            group.rmdir()
            return
        time.sleep(0.1)


def run_capped(arguments: Sequence[str], group: Path) -> tuple[int, str]:
    """Run `sluice` inside the cgroup, and return its peak memory and any error."""
    enter = 'echo $$ > "$0/cgroup.procs" && exec "$@"'
    command = ["sh", "-c", enter, str(group), str(Path(sys.executable).with_name("sluice"))]
    log, most = SCRATCH / "log", 0
    with log.open("wb") as errors, (SCRATCH / "output").open("wb") as output:
        process = subprocess.Popen(
            [*command, *arguments], cwd=SCRATCH, stdout=output, stderr=errors
        )
        while process.poll() is None:
            most = max(most, read_held_bytes(group))
            time.sleep(0.05)
    said = " ".join(log.read_text(encoding="utf-8").rpartition("sluice: ")[2].split())
    said = said.partition(" (log:")[0].replace(f"{SCRATCH}/", "")
    return most, (said or f"exit status {process.returncode}") if process.returncode else ""


def read_held_bytes(group: Path) -> int:
    """Return the memory of the cgroup's processes, excluding the page cache."""
    known = (group / "memory.stat").read_text()
    held = re.search(r"^(?:total_rss|anon) (\d+)$", known, re.MULTILINE)
    return int(held[1]) if held else 0


if __name__ == "__main__":
    sys.exit(main())
