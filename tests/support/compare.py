"""A table of labels and predictions for tests of `sluice compare`."""

import numpy as np
import pandas as pd


def build_rows(count: int = 5_600) -> pd.DataFrame:
    """Return classes, probabilities (`p_`) and amounts (`a_`) of two equal models and a bad one."""
    rng = np.random.default_rng(1)
    signal = rng.normal(0, 2, count)
    rows = pd.DataFrame(
        {
            "y": (signal > rng.logistic(size=count)).astype(int),
            "amount": 100 + 5 * signal + rng.normal(0, 5, count),
            "day": pd.Timestamp("2026-03-01")
            + pd.to_timedelta(np.arange(count) * 28 // count, "D"),
            "store": rng.integers(0, 200, count),
            "region": rng.choice(["north", "south", "west"], count),
        }
    )
    for name, noise in {"old": 0.1, "new": 0.1, "bad": 3.0}.items():
        seen = signal + rng.normal(0, noise, count)
        rows[name] = (seen > 0).astype(int)
        rows[f"p_{name}"], rows[f"a_{name}"] = 1 / (1 + np.exp(-seen)), 100 + 5 * seen
    return rows


def build_topics(count: int = 6_000) -> pd.DataFrame:
    """Return three named classes, on which `new` is about 5 points less accurate than `old`."""
    rng, names = np.random.default_rng(4), np.array(["arts", "news", "sport"])
    truth = rng.integers(0, 3, count)
    old = (truth + (rng.random(count) < 0.12)) % 3
    new = np.where(rng.random(count) < 0.06, (truth + 2) % 3, old)
    return pd.DataFrame({"y": names[truth], "old": names[old], "new": names[new]})
