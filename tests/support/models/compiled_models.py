"""A table with every kind of column, and models of it as `sluice train` creates them."""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pandas as pd
from sluice_components.model_inputs import class_text
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.train.stage import train
from sluice_package.contract import Contract
from sluice_package.schema import Column, Schema

PRICE = 'price [€] "net", <1>'
TYPES = {
    PRICE: "float",
    "count": "integer",
    "gift": "boolean",
    "city": "string",
    "shop": "string",
    "floor": "integer",
    "member": "boolean",
    "ordered": "timestamp",
    "note": "string",
}
NULLABLE = {PRICE, "city", "member", "ordered", "note"}
FEATURES = {
    "numeric": [PRICE, "count", "gift"],
    "categorical": ["city", "shop", "floor", "member"],
    "dates": ["ordered"],
    "text": ["note"],
    "many": 20,
    "rare": 10,
}


def draw_orders(rows: int, seed: int = 0) -> pd.DataFrame:
    """Orders with the targets `late` (boolean), `size` (three strings) and `cost` (positive)."""
    random = np.random.default_rng(seed)
    words = [f"{stem}{number}" for stem in ("Wort", "größe", "東京") for number in range(25)]
    frame = pd.DataFrame(
        {
            PRICE: random.normal(size=rows).round(1),
            "count": random.integers(0, 9, rows),
            "gift": random.random(rows) < 0.3,
            "city": random.choice(
                ["Köln", "nan", "", "Rome", "Ulm"], rows, p=[0.5, 0.3, 0.18, 0.01, 0.01]
            ),
            "shop": [f"shop {number}" for number in random.integers(0, 30, rows)],
            "floor": random.integers(-1, 4, rows),
            "member": pd.array(random.random(rows) < 0.5, dtype="boolean"),
            "ordered": np.datetime64("2019-01-01", "us")
            + random.integers(0, 10**14, rows) * np.timedelta64(1, "us"),
            "note": [" ".join(random.choice(words, size)) for size in random.integers(0, 6, rows)],
        }
    )
    score = frame[PRICE] + (frame["city"] == "nan") + frame["ordered"].dt.month / 6 - 1
    score += frame["note"].str.count("größe") - frame["floor"] / 2 + random.normal(size=rows)
    for name in sorted(NULLABLE):
        frame[name] = frame[name].mask(random.random(rows) < 0.1)
    size = np.select([score < -0.5, score < 1], ["small", "medium"], "large")
    return frame.assign(late=score > 0, size=size, cost=1000 * np.exp(score / 3))


def build_contract(model: Any, names: Sequence[str], personal: Sequence[str] = ()) -> Contract:
    """The contract of a model that uses these columns of the orders."""
    columns = [
        {"name": n, "type": TYPES[n], "nullable": n in NULLABLE, "personal": n in personal}
        for n in names
    ]
    return Contract(
        input=Schema(columns=tuple(map(Column.model_validate, columns))),
        target="answer",
        classes=tuple(map(class_text, getattr(model, "classes_", ()))),
    )


def train_on_orders(
    kind: str, target: str, parameters: dict[str, Any], **changes: Any
) -> tuple[Any, Contract]:
    """A pipeline and its contract; `changes` are keys of the section `features`."""
    features = Features.model_validate(FEATURES | changes)
    estimator = Estimator.model_validate({"class": kind, "parameters": parameters})
    model = train(
        draw_orders(400), features=features, target=target, estimator=estimator, seed=1
    ).model
    return model, build_contract(model, features.names)
