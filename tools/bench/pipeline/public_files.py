"""Compare `sluice init --from` and `sluice train` with a plain script on public datasets.

No project file is edited. The plain script (`plain_model.py`) reads each file independently and can
use all of its columns. It trains on the same rows as Sluice, and is scored on Sluice's hold-out
set. The datasets are not in the repository. docs/internals/public-tables.md lists their sources.

Usage: `python tools/bench/pipeline/public_files.py [FOLDER] [--list FILE] [--quick]`; writes
build/bench/public-files.json.
"""

import argparse
import json
import os
import platform
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

import pandas as pd
import yaml
from changed_parameter import children_seconds
from plain_model import fit_best, read_table
from sklearn.metrics import get_scorer
from sluice_components.project.config import Project
from sluice_components.project.load import load_project
from sluice_components.project.target import Task
from sluice_components.split.target import add_target

ROOT = Path(__file__).resolve().parents[3]
SCRATCH = ROOT / "build" / "bench" / "public-files"
RESULT = SCRATCH.with_suffix(".json")
LEAST_KEPT = 0.99
MOST_BEHIND = 0.05
"""The allowed gap, in the metric of the drafted acceptance rule, whose best value is 1."""
HEADER = (
    "| table | rows read | kept | used | seconds | CPU s | metric | Sluice | plain script"
    " | constant answer |\n" + "| --- " * 10 + "|"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """An entry in the list of datasets."""

    name: str
    file: str
    target: str
    source: Sequence[str] = ()
    pandas: Mapping[str, Any] = field(default_factory=dict)
    dates: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Figures:
    """The results for one table. Times cover both commands, from start to exit."""

    table: str
    read: int
    kept: int
    used: int
    seconds: float
    cpu_seconds: float
    metric: str
    sluice: float
    plain: float
    constant: float
    warnings: Sequence[str]


def main() -> int:
    """Train on each table both ways and save the results. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path, help="folder with the listed files")
    parser.add_argument("--list", type=Path, default=Path(__file__).with_suffix(".yaml"))
    parser.add_argument("--quick", action="store_true", help="only the first table")
    given = parser.parse_args()
    if given.folder is None:
        print("Nothing measured: pass a folder with the tables of docs/internals/public-tables.md.")
        return 0
    listed = yaml.safe_load(given.list.read_text(encoding="utf-8"))
    tables = [Table(name=name, **keys) for name, keys in listed.items()]
    tables = tables[:1] if given.quick else tables
    if absent := [one.file for one in tables if not (given.folder / one.file).exists()]:
        parser.error(
            f"{given.folder} is missing {', '.join(absent)}; see docs/internals/public-tables.md"
        )
    print(HEADER)
    rows = []
    for table in tables:
        rows.append(measure_table(table, given.folder.resolve() / table.file))
        print(format_row(rows[-1]), flush=True)
    claims = build_claims(rows)
    figures = {
        "name": "public-files",
        "rows": [asdict(row) for row in rows],
        "claims": claims,
        "machine": {"python": platform.python_version(), "cpus": os.cpu_count()},
        "load_average": os.getloadavg()[0],
    }
    RESULT.write_text(json.dumps(figures, indent=2) + "\n")
    print(json.dumps(claims, indent=2))
    return 0 if all(claim["holds"] for claim in claims) else 1


def measure_table(table: Table, file: Path) -> Figures:
    """Run both commands in an empty folder, and then the plain script."""
    folder = SCRATCH / table.name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    stated = [f"--source={key}" for key in table.source]
    spent, started = children_seconds(), time.perf_counter()
    run_sluice(folder, "init", table.name, "--from", str(file), "--target", table.target, *stated)
    result = json.loads(run_sluice(folder, "train", "-o", "json"))
    seconds, cpu_seconds = time.perf_counter() - started, children_seconds() - spent

    project = load_project(folder / "sluice.yaml")
    metric = "r2" if project.task is Task.REGRESSION else project.acceptance[0].metric.value
    train, holdout = (
        locate_truth(project, Path(result["artifacts"][side])) for side in ("train", "holdout")
    )
    inputs = read_table(file, table.pandas, table.dates).drop(columns=table.target)
    if len(inputs) != result["rows"]["read"]:
        sys.exit(f"{file}: pandas reads {len(inputs)} rows, Sluice {result['rows']['read']}")
    model = fit_best(inputs.loc[train.index], train, is_regression=project.task is Task.REGRESSION)
    return Figures(
        table=table.name,
        read=result["rows"]["read"],
        kept=result["rows"]["kept"],
        used=len(train) + len(holdout),
        seconds=round(seconds, 1),
        cpu_seconds=round(cpu_seconds, 1),
        metric=metric,
        sluice=result["metrics"][metric],
        plain=float(get_scorer(metric)(model, inputs.loc[holdout.index], holdout)),
        constant=result["baseline"][metric],
        warnings=result["warnings"],
    )


def run_sluice(folder: Path, *arguments: str) -> str:
    """Return a command's output. If the command fails, so does the benchmark."""
    command = [str(Path(sys.executable).with_name("sluice")), *arguments]
    done = subprocess.run(command, cwd=folder, check=False, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"{folder.name}: {done.stderr}")
    return done.stdout


def locate_truth(project: Project, side: Path) -> "pd.Series[Any]":
    """Return the targets of one side of the split, indexed by row position in the file.

    Rows are matched by their values, because a split keeps identical rows together.
    """
    rows = pd.read_parquet(side)
    raw = add_target(pd.read_parquet(side.parents[1] / "ingest" / "raw"), project.target)
    keys = [column.name for column in project.columns if not column.personal]
    is_there = raw[keys].merge(rows[keys].drop_duplicates(), how="left", indicator=True)["_merge"]
    found = raw[(is_there == "both").to_numpy()]
    if len(found) != len(rows):
        sys.exit(f"{side}: its {len(rows)} rows match {len(found)} rows of the source")
    return found[project.target.name]


def format_row(row: Figures) -> str:
    """Format a row of the Markdown table."""
    return (
        f"| {row.table} | {row.read:,} | {row.kept:,} | {row.used:,} | {row.seconds:.0f}"
        f" | {row.cpu_seconds:.0f} | `{row.metric}` | {row.sluice:.3f} | {row.plain:.3f}"
        f" | {row.constant:z.3f} |"
    )


def build_claims(rows: Sequence[Figures]) -> list[dict[str, str | bool]]:
    """Check that almost no rows are lost, and that no model is far behind the baseline."""
    kept = min(row.kept / row.read for row in rows)
    behind, table = max((row.plain - row.sluice, row.table) for row in rows)
    return [
        {
            "claim": f"{len(rows)} public tables give a model without an edit; least share of rows"
            f" kept {kept:.2%}, at least {LEAST_KEPT:.0%}",
            "holds": kept >= LEAST_KEPT,
        },
        {
            "claim": f"largest lead of a plain script on the same unseen rows: {behind:.3f}"
            f" ({table}), at most {MOST_BEHIND}",
            "holds": behind <= MOST_BEHIND,
        },
    ]


if __name__ == "__main__":
    sys.exit(main())
