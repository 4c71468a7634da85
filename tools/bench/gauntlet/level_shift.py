"""After a level shift, is the retrained model within 10% of the error of a plain fit on all rows?

A project is drafted and trained before the shift. Its table then grows, and `sluice train` runs
again with the same project. All shifted rows are in the hold-out of that run.
"""

import argparse
import json
import sys
from typing import Final

import pandas as pd
from datasets import DEMAND, SCRATCH, shift_level
from sklearn.ensemble import HistGradientBoostingRegressor
from workspace import Workspace, add_options

MAX_RATIO: Final = 1.1
HORIZON_ROWS: Final = 4 * 7 * 48
"""Four weeks of half-hourly rows."""


def main() -> int:
    """Retrain, and return 1 if the claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    add_options(parser)
    workspace, name = Workspace(parser.parse_args(), "shift"), DEMAND.name
    parts, folder = shift_level(DEMAND, workspace.parts[DEMAND]), workspace.folder / name
    known, future = pd.concat([parts.training, parts.later]), parts.live[:HORIZON_ROWS]
    workspace.draft(name, DEMAND, known[: int(0.8 * len(known))])
    future.to_csv(folder / "future.csv", index=False)
    errors = {}
    for model in ("before the shift", "retrained"):
        output = workspace.run(name, "train", "-o", "json")
        uri = json.loads(output)["model"]
        workspace.run(name, "predict", uri, "future.csv", "-o", f"{model}.csv")
        predicted = pd.read_csv(folder / f"{model}.csv")
        errors[model] = float((predicted[DEMAND.target] - predicted["prediction"]).abs().mean())
        known.to_csv(folder / "rows.csv", index=False)
    plain = HistGradientBoostingRegressor(random_state=0).fit(encode(known), known[DEMAND.target])
    errors["plain fit"] = float(
        (future[DEMAND.target] - plain.predict(encode(future))).abs().mean()
    )
    ratio = errors["retrained"] / errors["plain fit"]
    claim = (
        f"the retrained model has at most {MAX_RATIO} times the error of a plain fit: {ratio:.3f}"
    )
    holds = ratio <= MAX_RATIO
    print("Mean absolute error:", ", ".join(f"{key} {value:.4f}" for key, value in errors.items()))
    print(f"{'holds' if holds else 'FAILS'}: {claim}")
    record = {
        "name": "gauntlet-level-shift",
        "rows": [errors],
        "claims": [{"claim": claim, "holds": holds}],
    }
    SCRATCH.with_name("gauntlet-level-shift.json").write_text(json.dumps(record, indent=2) + "\n")
    return 0 if holds else 1


def encode(rows: pd.DataFrame) -> pd.DataFrame:
    """Return the inputs of the plain fit: the numeric columns, and parts of the time."""
    times = pd.to_datetime(rows["time"]).dt
    inputs = rows.drop(columns=["time", DEMAND.target])
    return inputs.assign(day=times.day_of_year, month=times.month, weekday=times.day_of_week)


if __name__ == "__main__":
    sys.exit(main())
