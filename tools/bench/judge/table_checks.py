"""How often a table is reported as memorized, and how often a draft requires seven days."""

import argparse
from pathlib import Path

import numpy as np
import pandas as pd
from real_tables import AMOUNTS, DESIGN, ROOT
from sklearn.ensemble import HistGradientBoostingRegressor, RandomForestRegressor
from sluice_components.evaluate.performance import measure_performance
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_judge.e_values import FloatArray
from sluice_judge.table_verdict import check_memorized
from sluice_judge.tables import PairTable

NAMES = (
    "flights-amounts",
    "flights-scores",
    "electricity-amounts",
    "stops-classes",
    "movies-amounts",
)
ROWS, DAY = 5000, 86_400
CASES = {
    "forest, 20% seen": ("stable", "forest", 0.2),
    "forest, 10% seen": ("stable", "forest", 0.1),
    "forest": ("stable", "forest", 0),
    "retrained": ("stable", "retrained", 0),
    "new inputs": ("fewer inputs", "retrained", 0),
}


def build_table(truth: FloatArray, scores: FloatArray, *, is_numeric: bool) -> PairTable:
    """Return the table of two models' numbers or probabilities."""
    return PairTable(
        labels=truth if is_numeric else np.where(truth, "1", "0"),
        predictions=scores if is_numeric else np.where(scores > 0.5, "1", "0"),
        confidences=np.maximum(scores, 1 - scores).clip(0, 1),
        hashes=pd.util.hash_array(np.arange(len(truth))),
    )


def measure(name: str, folder: Path, runs: int) -> dict[str, float]:
    """Return the share of runs with a finding. Candidates learn from the first rows."""
    problem, rng = DESIGN[name], np.random.default_rng(0)
    rows, is_numeric = (
        problem.read(folder).sample(frac=1, random_state=0)[:60_000],
        problem.metric is AMOUNTS,
    )
    truth = np.asarray(rows["y"] if is_numeric else rows["y"] > problem.positive_above, float)
    inputs = rows.drop(columns=["y", "time", "group"], errors="ignore").rank().fillna(0)
    boosted = HistGradientBoostingRegressor(max_iter=40, random_state=0)
    scores = {
        key: model.fit(used[start : start + ROWS], truth[start : start + ROWS]).predict(used)
        for key, model, used, start in (
            ("stable", boosted, inputs, ROWS),
            ("fewer inputs", boosted, inputs.drop(columns=problem.stable_lacks), ROWS),
            ("retrained", boosted, inputs, 0),
            ("forest", RandomForestRegressor(30, random_state=0), inputs, 0),
        )
    }
    new, found = np.arange(2 * ROWS, len(rows)), []
    for _ in range(runs):
        run = {}
        for case, (stable, candidate, share) in CASES.items():
            seen = rng.choice(ROWS, int(share * ROWS), replace=False)
            at = np.append(seen, rng.choice(new, ROWS - len(seen), replace=False))
            both = np.stack((scores[stable][at], scores[candidate][at]))
            run[case] = bool(check_memorized(build_table(truth[at], both, is_numeric=is_numeric)))
        if "time" in rows and is_numeric:
            times = rows["time"].to_numpy(float)
            start = rng.uniform(times.min(), times.max() - 28 * DAY)
            at = new[(start <= times[new]) & (times[new] < start + 28 * DAY)]
            said = RegressionPredictions(truth=truth[at], predicted=scores["stable"][at])
            for case, given in (
                ("minDays", times[at]),
                ("shuffled days", rng.permutation(times[at])),
            ):
                run[case] = measure_performance(said, given).depends_on_day
        found.append(run)
    errors = [np.mean((scores[key] - truth)[new] ** 2) for key in ("forest", "stable")]
    shares = {case: float(np.mean([run[case] for run in found])) for case in found[0]}
    return {"forest's extra error": float(errors[0] / errors[1] - 1)} | shares


def main() -> None:
    """Print the shares for each table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cache", type=Path, default=ROOT / "build" / "bench" / "tables")
    parser.add_argument("--quick", action="store_true", help="a few runs on one table")
    options = parser.parse_args()
    options.cache.mkdir(parents=True, exist_ok=True)
    names, runs = (NAMES[:1], 5) if options.quick else (NAMES, 400)
    found = pd.DataFrame({name: measure(name, options.cache, runs) for name in names})
    print(found.to_string(float_format="{:.1%}".format, na_rep="-"))


if __name__ == "__main__":
    main()
