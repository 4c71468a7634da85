"""Compare the time and peak memory of `sluice predict` with a pandas script, at two sizes.

Usage: `python tools/bench/monitor/batch.py [--quick]`; writes build/bench/batch.json.
"""

import argparse
import json
import pickle
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.csv as pacsv
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OrdinalEncoder
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.seal import seal

RESULT = Path(__file__).parents[3] / "build" / "bench" / "batch.json"
SEED = 16
SIZES, QUICK_SIZES = (2_000_000, 10_000_000), (100_000, 300_000)
NUMBERS, TEXTS = [f"n{i}" for i in range(8)], [f"t{i}" for i in range(3)]
CHUNK_ROWS = 100_000
MAX_MEBIBYTES, MAX_GROWTH = 1024, 1.2
PROGRAMS = {
    "sluice": """
from sluice_cli.main import app
app(["predict", "model", "rows.csv", "-o", "sluice.csv"], standalone_mode=False)
""",
    "pandas": """
import pickle, pandas
model = pickle.load(open("model/model.pkl", "rb"))
rows = pandas.read_csv("rows.csv", dtype={"id": str})
chances = model.predict_proba(rows)
rows["prediction"], rows["confidence"] = model.classes_[chances.argmax(1)], chances.max(1)
rows.to_csv("pandas.csv", index=False)
""",
}
# getrusage would count the peak of the parent, too
USAGE = """
import time
print(time.process_time(), open("/proc/self/status").read().split("VmHWM:")[1].split()[0])
"""


def main() -> int:
    """Measure, print and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="small tables")
    quick = parser.parse_args().quick
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    rng = np.random.default_rng(SEED)
    with TemporaryDirectory(dir=RESULT.parent) as folder:
        write_package(Path(folder) / "model", rng)
        rows = [compare(Path(folder), size, rng) for size in (QUICK_SIZES if quick else SIZES)]
    small, large = (row["sluice"]["peak_mib"] for row in rows)
    ours, theirs = (rows[-1][name]["seconds"] for name in PROGRAMS)
    found = {
        "ids and answers equal the script's, in order": all(row["same"] for row in rows),
        f"peak memory {large} MiB, at most {MAX_MEBIBYTES}": large <= MAX_MEBIBYTES,
    }
    if not quick:  # small tables fill no buffer, and startup dominates their time
        growth = large / small
        found[f"memory grows {growth:.2f} times, at most {MAX_GROWTH}"] = growth <= MAX_GROWTH
        found[f"{ours} s, no more than the script's {theirs} s"] = ours <= theirs
    claims = [{"claim": claim, "holds": holds} for claim, holds in found.items()]
    RESULT.write_text(
        json.dumps({"name": "batch", "seed": SEED, "rows": rows, "claims": claims}, indent=2)
    )
    for claim, holds in found.items():
        print(f"{'holds' if holds else 'FAILS'}: {claim}")
    return 0 if all(found.values()) else 1


def draw_rows(rows: int, rng: np.random.Generator) -> pd.DataFrame:
    """Return rows with two-decimal numbers and categories."""
    kinds = [f"kind {code}" for code in range(20)]
    numbers = {name: rng.normal(50, 30, rows).round(2) for name in NUMBERS}
    return pd.DataFrame(numbers | {name: rng.choice(kinds, rows) for name in TEXTS})


def write_package(folder: Path, rng: np.random.Generator) -> None:
    """Write a package with thirty boosted trees."""
    rows = draw_rows(20_000, rng)
    truth = (rows["n0"] - rows["n1"] > rng.normal(0, 20, len(rows))).astype(int)
    features = make_column_transformer(("passthrough", NUMBERS), (OrdinalEncoder(), TEXTS))
    model = make_pipeline(features, HistGradientBoostingClassifier(max_iter=30, random_state=SEED))
    folder.mkdir()
    (folder / "model.pkl").write_bytes(pickle.dumps(model.fit(rows, truth)))
    (folder / "MLmodel").write_text("flavors: {sklearn: {pickled_model: model.pkl}}")
    types = dict.fromkeys(NUMBERS, ColumnType.FLOAT) | dict.fromkeys(TEXTS, ColumnType.STRING)
    columns = tuple(Column(name=name, type=kind) for name, kind in types.items())
    contract = Contract(input=Schema(columns=columns), target="truth", classes=("0", "1"))
    profile = profile_frame(rows.assign(truth=truth), contract.profiled)
    seal(folder, contract=contract, profile=profile, lineage={}, metrics={}, card="# Batch\n")


def compare(folder: Path, size: int, rng: np.random.Generator) -> dict[str, Any]:
    """Run both programs on one CSV file."""
    with (folder / "rows.csv").open("wb") as file:
        for start in range(0, size, CHUNK_ROWS):
            ids = [f"{number:09}" for number in range(start, start + CHUNK_ROWS)]
            options = pacsv.WriteOptions(include_header=not start)
            pacsv.write_csv(pa.table(draw_rows(CHUNK_ROWS, rng).assign(id=ids)), file, options)
    figures = {name: measure(folder, program) for name, program in PROGRAMS.items()}
    wanted = pacsv.ConvertOptions(
        include_columns=["id", "prediction", "confidence"], column_types={"id": pa.string()}
    )
    ours, theirs = (
        pacsv.read_csv(folder / f"{name}.csv", convert_options=wanted) for name in PROGRAMS
    )
    row = {"rows": size, **figures, "same": ours.equals(theirs)}
    print(json.dumps(row), flush=True)
    return row


def measure(folder: Path, program: str) -> dict[str, float]:
    """Measure a separate process, including its startup."""
    began = time.perf_counter()
    said = subprocess.check_output([sys.executable, "-c", program + USAGE], cwd=folder, text=True)
    cpu, peak = said.split()[-2:]
    return {
        "seconds": round(time.perf_counter() - began, 1),
        "cpu_seconds": round(float(cpu), 1),
        "peak_mib": int(peak) // 1024,
    }


if __name__ == "__main__":
    sys.exit(main())
