"""Check that the prediction intervals of regression models have their stated coverage.

Each run draws 500 rows, trains on them as a pipeline does, and tests on 1,000 new rows.
"""

import pickle
import sys
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from record import Claim, Report, options, progress
from sluice_components.dataset import write_frame
from sluice_components.train.stage import train_plain

ROWS = 500
COVERAGE = 0.9
Noise = Callable[[np.random.Generator, NDArray[np.float64]], NDArray[np.float64]]
NOISES: dict[str, Noise] = {
    "normal errors": lambda rng, x: rng.normal(size=len(x)),
    "heavy tails": lambda rng, x: rng.standard_t(2, size=len(x)),
    "errors that grow with an input": lambda rng, x: rng.normal(size=len(x)) * np.exp(x),
}
ESTIMATORS = ("sklearn.linear_model.Ridge", "sklearn.tree.DecisionTreeRegressor")


def main() -> int:
    """Measure, print and save the results."""
    given = options(__doc__, runs=100, quick=10)
    report, rows, claims = Report(name="judge-intervals", options=given), [], []
    with TemporaryDirectory() as folder, progress() as bar:
        for number, (name, noise) in enumerate(NOISES.items()):
            rng, runs = given.rng(number), bar.track(ESTIMATORS * given.runs, description=name)
            held = [measure_coverage(rng, noise, estimator, Path(folder)) for estimator in runs]
            mean, chance = float(np.mean(held)), 3 * float(np.std(held)) / len(held) ** 0.5
            rows.append({"noise": name, "coverage": mean})
            words = f"{name}: {COVERAGE:.0%} intervals cover {mean:.1%} ± {chance:.1%}"
            claims.append(Claim(claim=words, holds=-chance <= mean - COVERAGE <= 0.02 + chance))
    return report.write(rows, claims)


def measure_coverage(rng: np.random.Generator, noise: Noise, estimator: str, folder: Path) -> float:
    """Return the coverage of one model's intervals."""
    a, b = rng.normal(size=(2, 3 * ROWS))
    table = pd.DataFrame({"a": a, "b": b, "y": 2 * a + b**2 + noise(rng, a)})
    write_frame(table[:ROWS], folder / "train")
    plan = {
        "features": {"numeric": ["a", "b"]},
        "target": "y",
        "estimator": {"class": estimator},
        "seed": 7,
        "interval": COVERAGE,
    }
    margin = train_plain(str(folder / "train"), plan, str(folder / "model"))["interval"]["margin"]
    model, unseen = pickle.loads((folder / "model").read_bytes()), table[ROWS:]
    return float(np.mean(abs(unseen["y"] - model.predict(unseen[["a", "b"]])) <= margin))


if __name__ == "__main__":
    sys.exit(main())
