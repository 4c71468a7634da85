"""Measure how much the flag rate of `threshold: auto` changes between retrainings.

Each training uses a window of shuffled flights, which moves by a quarter of its size. The positives
are the longest arrival delays. All models predict the same 100,000 other flights.

Usage: `python tools/bench/pipeline/thresholds.py [--runs N]`; needs the data of examples/flights.
"""

import argparse
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.metrics import average_precision_score
from sluice_components.draft.estimator import MANY_POSITIVES
from sluice_components.train.threshold import ThresholdPlan, tune_threshold

FLIGHTS: Final = Path(__file__).resolve().parents[3] / "examples/flights/raw/flights.csv"
WEAK: Final = ("month", "day", "sched_dep_time", "distance")
CASES: Final = {
    "strong, 2%": ((*WEAK, "dep_delay"), 0.02, 10_000),
    "strong, 0.3%": ((*WEAK, "dep_delay"), 0.003, 40_000),
    "weak, 2%": (WEAK, 0.02, 10_000),
    "weak, 2%, more rows": (WEAK, 0.02, 40_000),
    "weak, 0.3%": (WEAK, 0.003, 40_000),
}
"""The features, the share of positives and the training rows."""
DRAFTED: Final = {"l2_regularization": 10, "early_stopping": False}
OTHERS: Final[tuple[dict[str, Any], ...]] = ({"l2_regularization": 10}, {})
NEW_ROWS: Final = 100_000
STEPS: Final = 4
LIMITS: Final = (0.85, 1.2)


def measure(
    rows: pd.DataFrame, new: pd.DataFrame, features: list[str], *, compares: bool
) -> list[float]:
    """Return the flag rate over the prevalence, the recall, and each average precision."""
    drafted = DRAFTED | {"max_depth": 3 if rows.y.sum() < MANY_POSITIVES else None}

    def fit(part: pd.DataFrame, parameters: dict[str, Any] = drafted) -> Any:
        model = HistGradientBoostingClassifier(**parameters, random_state=7)
        return model.fit(part[features], part.y)

    models = [fit(rows), *(fit(rows, one) for one in OTHERS if compares)]
    plan = ThresholdPlan(target="y", features=tuple(features))
    rule = tune_threshold(models[0], rows, fit, plan).rule
    assert rule is not None
    scores = [model.predict_proba(new[features])[:, 1] for model in models]
    flags = scores[0] >= rule.threshold
    precisions = [average_precision_score(new.y, one) for one in scores if compares]
    precisions = precisions or [np.nan] * (1 + len(OTHERS))
    return [flags.mean() / new.y.mean(), flags[new.y == 1].mean(), *precisions]


def main() -> None:
    """Print one line for each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=16, choices=range(5, 20), help="trainings")
    runs = parser.parse_args().runs
    flights = pd.read_csv(FLIGHTS, usecols=[*WEAK, "dep_delay", "arr_delay"]).dropna()
    flights = flights.sample(frac=1, random_state=1)
    for name, (features, share, size) in CASES.items():
        rows = flights.assign(y=1 * (flights.arr_delay > flights.arr_delay.quantile(1 - share)))
        found = pd.DataFrame(
            measure(
                rows[k * size // STEPS :][:size],
                rows[-NEW_ROWS:],
                [*features],
                compares=not k % STEPS,
            )
            for k in range(runs)
        )
        rate, recall, *precisions = found.mean().round(3)
        parts = [
            f"flags {rate} times the positives, recall {recall}, average precision {precisions}"
        ]
        for lag, title in ((1, "25% new rows"), (STEPS, "all new rows")):
            ratios = (found[0] / found[0].shift(lag)).dropna()
            spread = np.sqrt(np.mean(np.log(ratios) ** 2))
            parts.append(
                f"{title}: {spread:.1%}, {ratios.between(*LIMITS).sum()}/{len(ratios)} pass"
            )
        print(f"{name}: {'; '.join(parts)}", flush=True)


if __name__ == "__main__":
    main()
