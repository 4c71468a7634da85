"""Export views to Feast, compare its values with Sluice's, and train on its training table.

The views are those that `sluice init` drafts for the flights of nycflights13.

Usage: `python tools/bench/features/feast_exchange.py --feast-python PATH`; writes
build/bench/features-feast.json. PATH is a Python with `feast[duckdb]==0.68.0`.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_components.ingest.views.history import compute_features
from sluice_components.project.load import load_project

sys.path.insert(0, str(Path(__file__).parent))

from flight_tables import draft_with_views, read_json, run_sluice, write_tables
from view_claims import report

MOMENT: Final = pd.Timestamp("2013-10-01T12:00:00Z")
TIME: Final = "event_timestamp"


def main() -> int:
    """Return 1 if a value differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--feast-python", help="the interpreter of an environment with Feast")
    if not (python := parser.parse_args().feast_python):
        parser.error("--feast-python is required")
    with TemporaryDirectory() as name:
        folder = Path(name)
        flights = write_tables(folder, every=10)
        draft_with_views(folder)
        run_sluice(folder, "features", "export", "--to", "feast")
        times = pd.to_datetime(flights.pop("time_hour"))
        rows = flights.assign(flight_id=range(len(flights)), **{TIME: times})
        rows.to_parquet(folder / "rows.parquet", index=False)
        script = Path(__file__).with_name("export_in_feast.py")
        quiet = {**os.environ, "FEAST_USAGE": "False", "DO_NOT_TRACK": "1"}
        subprocess.run([python, script, "feast", str(MOMENT)], cwd=folder, env=quiet, check=True)
        expected = compute_in_sluice(folder, rows)
        history = pd.read_parquet(folder / "history.parquet").sort_values("flight_id")
        current = expected[(rows[TIME] == MOMENT).to_numpy()]
        offline = count_differences(expected, history)
        online = count_differences(current, pd.read_parquet(folder / "online.parquet"))
        (folder / "sluice.yaml").unlink()
        run_sluice(folder, "init", "late", "--from", "history.parquet", "--target", "late")
        trained = read_json(folder, "train")
    kept, roc_auc = trained["rows"]["kept"], trained["metrics"]["roc_auc"]
    claims = [
        (f"Feast's history: {offline} of {expected.size:,} cells differ, at most 0", not offline),
        (f"Feast's online store: {online} of {current.size:,} cells differ, at most 0", not online),
        (
            (
                f"Feast's training table as a source: {kept:,} of {len(rows):,} rows are used, "
                f"roc_auc {roc_auc:.3f}"
            ),
            kept == len(rows),
        ),
    ]
    return report("features-feast", [], claims)


def compute_in_sluice(folder: Path, rows: pd.DataFrame) -> pd.DataFrame:
    """Return the features that training computes for the rows."""
    project = load_project(folder / "sluice.yaml")
    table = pa.table(rows.assign(**{TIME: rows[TIME].dt.tz_localize(None)}))
    sources = [view.source for view in project.views]
    found: pd.DataFrame = compute_features(
        sources, project.view_specs, table, TIME, folder
    ).to_pandas()
    return found


def count_differences(expected: pd.DataFrame, found: pd.DataFrame) -> int:
    """Count the cells that differ. Floats may differ by 1e-9."""
    if len(found) != len(expected) or expected.empty:
        raise SystemExit(f"Feast returned {len(found):,} rows for {len(expected):,}")
    wrong = 0
    for name, cells in expected.items():
        if pd.api.types.is_numeric_dtype(cells):
            same = np.isclose(cells, found[name].astype(float), rtol=1e-9, atol=0, equal_nan=True)
        else:
            same = cells.fillna("").to_numpy() == found[name].fillna("").to_numpy()
        wrong += int((~same).sum())
    return wrong


if __name__ == "__main__":
    sys.exit(main())
