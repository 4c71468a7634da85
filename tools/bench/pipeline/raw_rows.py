"""Check that the raw rows of public CSV files get their offline prediction at every entry point.

Each file trains an unedited draft. Its rows are then sent as `csv.DictReader` and pandas read them.
The files are not in the repository. docs/internals/public-tables.md lists their sources.

Usage: `python tools/bench/pipeline/raw_rows.py [FOLDER] [--quick]`; writes
build/bench/raw-rows.json, and exits with 1 if a prediction differs.
"""

import argparse
import json
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
from sluice_components.project.source import Source

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from support.data import entry_points  # type: ignore[import-not-found]  # noqa: E402

TARGETS = {
    "Telco-Customer-Churn.csv": "Churn",
    "bank-additional.csv": "y",
    "birdstrikes.csv": "Wildlife Size",
    "chipotle.tsv": "quantity",
    "drinks.csv": "beer_servings",
    "hitters.csv": "League",
    "imdb_1000.csv": "star_rating",
    "SeoulBikeData.csv": "Rented Bike Count",
    "stocks.csv": "price",
    "titanic.csv": "Survived",
}
SINGLE_ROWS = 200
"""The sample for the entry points that take one row at a time. The others get every row."""


def compare(file: Path, folder: Path) -> dict[str, tuple[int, int]]:
    """Return the number of rows that differ, and that were sent, by reader and entry point."""
    shutil.copy(file, folder)
    project = entry_points.draft_from(folder, Source(path=file.name), TARGETS[file.name])
    counts = {}
    with entry_points.open_entry_points(folder, project, "mlserver") as model:
        expected = model.predict_offline()
        order = np.random.default_rng(0).permutation(len(expected))
        for reader, rows in entry_points.read_rows(file, project.source).items():
            for name in model.names:
                some = order[:SINGLE_ROWS] if name in {"client", "python", "edge"} else order
                wrong = model.count_differences(name, [rows[at] for at in some], expected[some])
                counts[f"{reader} {name}"] = wrong, len(some)
    return counts


def main() -> int:
    """Print one line for each file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, nargs="?", default=ROOT / "build" / "public")
    parser.add_argument("--quick", action="store_true")
    arguments, results = parser.parse_args(), {}
    for name in list(TARGETS)[: 1 if arguments.quick else None]:
        if not (file := arguments.folder / name).exists():
            print(f"{name}: skipped, because it is not in {arguments.folder}")
            continue
        with TemporaryDirectory() as folder:
            counts = results[name] = compare(file, Path(folder))
        wrong, sent = map(sum, zip(*counts.values(), strict=True))
        print(
            f"{name}: {wrong} of {sent:,} predictions differ, at {len(counts) // 2} entry points",
            flush=True,
        )
    (ROOT / "build/bench").mkdir(parents=True, exist_ok=True)
    (ROOT / "build/bench/raw-rows.json").write_text(json.dumps(results, indent=2))
    return int(any(wrong for counts in results.values() for wrong, _ in counts.values()))


if __name__ == "__main__":
    sys.exit(main())
