"""Check that small tables train as fast as in another checkout, and give the same models.

Both checkouts train the same projects in turn, with the libraries of this environment. A package's
own digest includes the digest of Sluice's source, so the script compares each file of the package
instead, without that value.

Usage: `python tools/bench/pipeline/small_tables.py [--commit REVISION | --checkout FOLDER] [--runs
N]`; writes build/bench/small-tables.json. Takes a few minutes.
"""

import argparse
import compileall
import json
import os
import shutil
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow.csv
from changed_parameter import children_seconds
from large_table import ROOT, draw_rows
from sluice_package.layout import LINEAGE
from sluice_package.package import ModelPackage

SCRATCH: Final = ROOT / "build" / "bench" / "small-tables"
SLUICE: Final = str(Path(sys.executable).with_name("sluice"))
COMMIT: Final = "98b687f3"
"""The last commit before tables could be processed in parts."""
MOST_RATIO: Final = 1.05
"""The allowance for noise in CPU time."""
PROJECTS: Final = {
    "cancer": ("--from", "sample://breast-cancer"),
    "diabetes": ("--from", "sample://diabetes"),
    "churn": ("--from", "rows.csv", "--target", "left"),
}
ROWS: Final = 50_000


def main() -> int:
    """Train each project in both checkouts. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commit", default=COMMIT, help="the revision to compare with")
    parser.add_argument("--checkout", type=Path, help="a folder to compare with instead")
    parser.add_argument("--runs", type=int, default=3, help="timed runs of each project")
    given = parser.parse_args()
    shutil.rmtree(SCRATCH, ignore_errors=True)
    other = given.checkout.absolute() if given.checkout else export_commit(given.commit)
    for source in (*list_sources(other), *list_sources(ROOT)):
        compileall.compile_dir(source, quiet=1)
    rows = [compare(name, other, given.runs) for name in PROJECTS]
    shutil.rmtree(SCRATCH)
    differing = [f"{row['project']}/{file}" for row in rows for file in row["differing"]]
    ratio = sum(row["cpu_seconds"] for row in rows) / sum(row["other_cpu_seconds"] for row in rows)
    title = given.checkout.name if given.checkout else given.commit
    claims = [
        {
            "claim": f"{len(differing)} of {sum(row['files'] for row in rows)} package files of "
            f"{len(rows)} projects differ from those of {title}, at most 0",
            "holds": not differing,
        },
        {
            "claim": f"small tables take {ratio:.2f} times the CPU time of {title}, at most "
            f"{MOST_RATIO}",
            "holds": ratio <= MOST_RATIO,
        },
    ]
    record = {"name": "small-tables", "rows": rows, "claims": claims}
    SCRATCH.with_suffix(".json").write_text(json.dumps(record, indent=2) + "\n")
    print(
        *differing,
        *(f"{'holds' if c['holds'] else 'FAILS'}: {c['claim']}" for c in claims),
        sep="\n",
    )
    return 0 if all(claim["holds"] for claim in claims) else 1


def list_sources(checkout: Path) -> list[Path]:
    """Return the source folders of a checkout of any release."""
    return sorted((*checkout.glob("*/src"), *checkout.glob("packages/*/src")))


def export_commit(revision: str) -> Path:
    """Write the files of a revision to a folder."""
    folder = SCRATCH / "other"
    folder.mkdir(parents=True)
    archive = subprocess.run(
        ["git", "archive", revision], cwd=ROOT, capture_output=True, check=True
    )
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    return folder


def compare(name: str, other: Path, runs: int) -> dict[str, Any]:
    """Draft a project with the other checkout, and train it with both."""
    folder = SCRATCH / name
    folder.mkdir(parents=True)
    pyarrow.csv.write_csv(draw_rows(np.random.default_rng(7), ROWS), folder / "rows.csv")
    run_sluice(other, folder, "init", name, *PROJECTS[name])
    seconds, packages = {other: list[float](), ROOT: list[float]()}, {}
    for run in range(runs):
        for place, checkout in enumerate(seconds):
            before = children_seconds()
            printed = run_sluice(checkout, folder, "train", "-o", "json", "-w", f"w{run}-{place}")
            seconds[checkout].append(children_seconds() - before)
            packages[checkout] = read_package(Path(json.loads(printed)["package"]))
    ours, theirs = packages[ROOT], packages[other]
    return {
        "project": name,
        "cpu_seconds": round(statistics.median(seconds[ROOT]), 2),
        "other_cpu_seconds": round(statistics.median(seconds[other]), 2),
        "files": len(ours | theirs),
        "differing": [file for file in ours | theirs if ours.get(file) != theirs.get(file)],
    }


def run_sluice(checkout: Path, folder: Path, *arguments: str) -> str:
    """Run the command with the source of a checkout, and return what it prints."""
    # An installed Spark client would slow down the validation of older checkouts.
    hidden = SCRATCH / "hidden"
    hidden.mkdir(exist_ok=True)
    (hidden / "pyspark.py").write_text("raise ImportError\n")
    paths = os.pathsep.join(map(str, [hidden, *list_sources(checkout)]))
    return subprocess.run(
        [SLUICE, *arguments],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": paths},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    ).stdout


def read_package(folder: Path) -> dict[str, bytes]:
    """Return the files that the manifest lists, without the digest of Sluice's source."""
    code = json.loads((folder / LINEAGE).read_bytes())["code"]["digest"].encode()
    return {
        name: (folder / name).read_bytes().replace(code, b"")
        for name in ModelPackage.open(folder).manifest.files
    }


if __name__ == "__main__":
    sys.exit(main())
