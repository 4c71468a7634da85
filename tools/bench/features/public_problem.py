"""Take four public tables from files to a served model, and compare it with the main table's.

The model predicts whether a flight from New York in 2013 arrives more than 15 minutes late. Both
projects are drafted by `sluice init` and not edited, and both hold out the same latest flights. The
store is filled as of one hour, and that hour's flights are sent with only their own columns.

Usage: `python tools/bench/features/public_problem.py [--quick]`; writes
build/bench/features-public.json.
"""

import argparse
import socket
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np
import pandas as pd
import sluice

sys.path.insert(0, str(Path(__file__).parent))

from flight_tables import draft_with_views, read_json, run_sluice, write_tables
from view_claims import report

MOMENT: Final = "2013-12-05T13:00:00Z"


def main() -> int:
    """Return 1 if the other tables do not help, or a served prediction differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="every tenth flight")
    with TemporaryDirectory() as name:
        folder = Path(name)
        flights = write_tables(folder, every=10 if parser.parse_args().quick else 1)
        run_sluice(folder, "init", "alone", "--from", "flights.csv", "--target", "late")
        alone = read_json(folder, "train")["metrics"]["roc_auc"]
        (folder / "sluice.yaml").unlink()
        draft_with_views(folder)
        text = (folder / "sluice.yaml").read_text()
        linked = read_json(folder, "train")["metrics"]["roc_auc"]
        rows = flights[flights.time_hour == MOMENT].drop(columns="late")
        served = serve(folder, rows)
        rows.to_csv(folder / "hour.csv", index=False)
        run_sluice(folder, "predict", "models:/late/1", "hour.csv", "-o", "hour-predicted.csv")
        offline = pd.read_csv(folder / "hour-predicted.csv")
    lines = sum(bool(line) and not line.startswith("#") for line in text.splitlines())
    wrong = int((~np.isclose(served.confidence, offline.confidence, rtol=0, atol=1e-9)).sum())
    metrics = (
        f"{len(flights):,} flights: roc_auc {linked:.3f} with weather, planes and airports, "
        f"{alone:.3f} without them; {lines} drafted lines of YAML, none edited"
    )
    answers = f"{wrong} of {len(rows)} served predictions differ from batch predictions, at most 0"
    return report("features-public", [], [(metrics, linked > alone), (answers, not wrong)])


def serve(folder: Path, rows: pd.DataFrame) -> pd.DataFrame:
    """Deploy the model, and return its predictions for the rows."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    run_sluice(folder, "features", "fill", "--at", MOMENT)
    run_sluice(folder, "rollout", "init", "late")
    run_sluice(folder, "up", "--port", str(port))
    try:
        run_sluice(folder, "apply", "-f", "late.yaml")
        run_sluice(folder, "rollout", "watch", "late", "--exit-code", "--timeout", "5m")
        client = sluice.Client(home=folder / ".sluice", workspace=folder / "build" / "sluice")
        return client.predict("late", rows)
    finally:
        run_sluice(folder, "down")


if __name__ == "__main__":
    sys.exit(main())
