"""The models, packages and requests of `overhead.py`."""

import json
import pickle
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from sklearn.compose import ColumnTransformer
from sklearn.ensemble import HistGradientBoostingClassifier, RandomForestClassifier
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler
from sluice_components.compile import compile_model
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.seal import seal

TEXTS = {"carrier": 16, "origin": 3, "destination": 100}
"""Categories by column."""
FLAVOUR = "flavors: {sklearn: {pickled_model: model.pkl, serialization_format: pickle}}\n"


@dataclass(frozen=True, slots=True)
class Model:
    """An estimator preceded by an imputer, a scaler and a one-hot encoder."""

    estimator: Any
    numbers: int = 6


MODELS = {
    "logistic": Model(LogisticRegression(max_iter=500)),
    "forest": Model(RandomForestClassifier(100, min_samples_leaf=3, random_state=0)),
    "boosted": Model(HistGradientBoostingClassifier(random_state=0)),
    "200-columns": Model(LogisticRegression(max_iter=500), numbers=200 - len(TEXTS)),
}


def build_package(model: Model, folder: Path) -> None:
    """Fit, compile and seal a package. Both runtimes serve this folder."""
    frame = _draw_rows(model, 5_000, seed=5)
    late = (frame["x0"] + np.random.default_rng(6).normal(0, 30, len(frame)) > 120) * 1
    numbers = [name for name in frame.columns if name not in TEXTS]
    scale = make_pipeline(SimpleImputer(), StandardScaler())
    encode = OneHotEncoder(handle_unknown="ignore", sparse_output=False)
    features = ColumnTransformer([("numeric", scale, numbers), ("text", encode, list(TEXTS))])
    fitted = make_pipeline(features, model.estimator).fit(frame, late)
    folder.mkdir()
    (folder / "MLmodel").write_text(FLAVOUR)
    (folder / "model.pkl").write_bytes(pickle.dumps(fitted))
    schema = Schema(columns=tuple(_describe_column(frame, name) for name in frame.columns))
    contract = Contract(input=schema, target="late", classes=("0", "1"))
    print(compile_model(fitted, contract, _draw_rows(model, 1_000, seed=7), folder).describe())
    profile = profile_frame(frame.assign(late=late), contract.profiled)
    seal(folder, contract=contract, profile=profile, lineage={}, metrics={}, card="")


def build_body(model: Model, rows: int) -> bytes:
    """Return a request that MLServer's runtime decodes with its pandas codec."""
    text = {"datatype": "BYTES", "parameters": {"content_type": "str"}}
    inputs = [
        {"name": name, "shape": [rows, 1], "datatype": "FP64", "data": values.tolist()}
        | (text if name in TEXTS else {})
        for name, values in _draw_rows(model, rows, seed=8).items()
    ]
    return json.dumps({"parameters": {"content_type": "pd"}, "inputs": inputs}).encode()


def _draw_rows(model: Model, rows: int, seed: int) -> pd.DataFrame:
    rng = np.random.default_rng(seed)
    columns: dict[str, Any] = {
        f"x{number}": rng.normal(100, 30, rows).round(1) for number in range(model.numbers)
    }
    for name, kinds in TEXTS.items():
        columns[name] = [f"{name[:2]}{code}" for code in rng.integers(0, kinds, rows)]
    return pd.DataFrame(columns)


def _describe_column(frame: pd.DataFrame, name: str) -> Column:
    if name in TEXTS:
        return Column(name=name, type=ColumnType.STRING, categories=tuple(sorted(set(frame[name]))))
    return Column(name=name, type=ColumnType.FLOAT, nullable=True, minimum=-1e3, maximum=1e3)
