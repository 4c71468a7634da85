"""Measure how much the flag rate of `threshold: auto` changes between retrainings.

Each training uses a window of shuffled flights, which moves by a quarter of its size. The positives
are the longest arrival delays. All models predict the same 100,000 other flights. Each is
measured with its own threshold, and with the one that matches its predecessor as the champion.

Usage: `python bench/pipeline/thresholds.py [--runs N]`; needs the data of examples/flights.
"""

import argparse
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.metrics import average_precision_score
from sluice_components.draft.estimator import MANY_POSITIVES
from sluice_components.evaluation_report import TunedThreshold
from sluice_components.match_threshold.flag_rate import (
    Flags,
    compare_flags,
    is_within_reach,
    select_threshold,
)
from sluice_components.train.threshold import ThresholdPlan, tune_threshold

FLIGHTS: Final = Path(__file__).resolve().parents[2] / "examples/flights/raw/flights.csv"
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
RECALL_LIMITS: Final = (0.9, np.inf)


@dataclass(frozen=True, slots=True, kw_only=True)
class Champion:
    """A model with its final threshold and the index of its training rows."""

    model: Any
    threshold: float
    seen: pd.Index
    flag_rate: float
    recall: float


def match(
    tuned: TunedThreshold, model: Any, inputs: pd.DataFrame, champion: Champion | None
) -> float:
    """Return the threshold that the step `match-threshold` selects after a refit."""
    own = tuned.alternatives[0][0]
    if champion is None:
        return own
    ours, theirs = (
        Flags(is_flagged=one.predict_proba(inputs)[:, 1] >= cut, is_seen=inputs.index.isin(seen))
        for one, cut, seen in (
            (model, own, inputs.index),
            (champion.model, champion.threshold, champion.seen),
        )
    )
    ratios = compare_flags(ours, theirs, tuned.bias, is_chronological=False)
    return select_threshold(tuned, ratios)[0] if ratios and is_within_reach(ratios) else own


def measure(
    rows: pd.DataFrame, new: pd.DataFrame, features: list[str], chain: list[Champion]
) -> dict[str, float]:
    """Train the next model of a chain, append it, and return its figures on the new rows."""
    drafted = DRAFTED | {"max_depth": 3 if rows.y.sum() < MANY_POSITIVES else None}

    def fit(part: pd.DataFrame, parameters: dict[str, Any] = drafted) -> Any:
        model = HistGradientBoostingClassifier(**parameters, random_state=7)
        return model.fit(part[features], part.y)

    compares = not len(chain) % STEPS
    models = [fit(rows), *(fit(rows, one) for one in OTHERS if compares)]
    tuned = tune_threshold(models[0], rows, fit, ThresholdPlan(target="y", features=(*features,)))
    scores = [model.predict_proba(new[features])[:, 1] for model in models]

    def follow(lag: int) -> Champion:
        champion = chain[-lag] if 0 < lag <= len(chain) else None
        threshold = match(tuned, models[0], rows[features], champion)
        flags = scores[0] >= threshold
        return Champion(
            model=models[0],
            threshold=threshold,
            seen=rows.index,
            flag_rate=flags.mean() / new.y.mean(),
            recall=flags[new.y == 1].mean(),
        )

    own, matched, renewed = follow(0), follow(1), follow(STEPS)
    chain.append(matched)
    found = {"own": own.flag_rate, "own recall": own.recall, "renewed": renewed.flag_rate}
    precisions = (average_precision_score(new.y, one) for one in scores if compares)
    found |= {f"precision {n}": one for n, one in enumerate(precisions)}
    return found | {"matched": matched.flag_rate, "matched recall": matched.recall}


def describe_changes(new: pd.Series, old: pd.Series, limits: tuple[float, float] = LIMITS) -> str:
    """Return the root mean square of the log ratios, and how many ratios are within the limits."""
    ratios = (new / old).dropna()
    spread = np.sqrt(np.mean(np.log(ratios) ** 2))
    return f"{spread:.1%} ({ratios.between(*limits).sum()} of {len(ratios)})"


def main() -> None:
    """Print the figures of each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=16, choices=range(5, 20), help="trainings")
    runs = parser.parse_args().runs
    flights = pd.read_csv(FLIGHTS, usecols=[*WEAK, "dep_delay", "arr_delay"]).dropna()
    flights = flights.sample(frac=1, random_state=1)
    for name, (features, share, size) in CASES.items():
        rows = flights.assign(y=1 * (flights.arr_delay > flights.arr_delay.quantile(1 - share)))
        chain: list[Champion] = []
        found = pd.DataFrame(
            measure(rows[k * size // STEPS :][:size], rows[-NEW_ROWS:], [*features], chain)
            for k in range(runs)
        )
        precisions = found.filter(like="precision").mean().round(3).tolist()
        print(
            f"{name}: flags {found.own.mean():.3f} times the positives, recall "
            f"{found['own recall'].mean():.3f}, average precision {precisions}"
        )
        for kind, renewed in (("own", found.own), ("matched", found.renewed)):
            rate, recall = found[kind], found[f"{kind} recall"]
            print(
                f"  {kind}: 25% new rows {describe_changes(rate, rate.shift())}, all new rows "
                f"{describe_changes(renewed, rate.shift(STEPS))}, recall with 25% new rows "
                f"{describe_changes(recall, recall.shift(), RECALL_LIMITS)}, the last {STEPS} flag "
                f"{rate[-STEPS:].mean():.2f} times the positives",
                flush=True,
            )


if __name__ == "__main__":
    main()
