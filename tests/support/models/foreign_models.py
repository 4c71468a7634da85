"""Models as other teams save them, each with the predictions of the original trained object."""

import os
import pickle
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import joblib
import lightgbm
import numpy as np
import pandas as pd
import xgboost
from sklearn.compose import make_column_transformer
from sklearn.ensemble import RandomForestRegressor
from sklearn.feature_extraction.text import CountVectorizer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

os.environ.update(MLFLOW_DISABLE_TELEMETRY="true", ORT_DISABLE_TELEMETRY="1")
import mlflow
import skl2onnx

NUMBERS = ["age", "net income"]
INPUTS = [*NUMBERS, "city", "member"]
IN_ORDER = ("--features", "age,net income")
PINNED = {"pip_requirements": ["numpy", f"pandas=={pd.__version__}"]}


def make_rows(count: int, seed: int) -> pd.DataFrame:
    random = np.random.default_rng(seed)
    age, income = random.integers(18, 80, count), random.normal(3, 1, count).round(2)
    city = random.choice(["Bern", "Köln", "Oslo", "Pisa"], count)
    member, shop = random.choice(["yes", "no"], count), random.choice([10, 20, 30], count)
    score = age / 20 - income + 2 * (city == "Bern") - (city == "Oslo") + (member == "yes")
    score += (shop == 20) + random.normal(0, 0.3, count)
    rows = {"member": member, "net income": income, "city": city, "age": age, "shop": shop}
    truths = {"left": np.where(score > 0.5, "yes", "no"), "level": np.digitize(score, [0, 1.5])}
    return pd.DataFrame(rows | truths | {"score": score})


TRAIN, LIVE = make_rows(400, 0), make_rows(40, 2)
SAMPLE = make_rows(700, 1).query("city != 'Bern'").reset_index(drop=True)
"""Lacks a category that the models know."""


@dataclass(frozen=True)
class Saved:
    path: Path
    predictions: Any
    """The predictions for LIVE."""
    probabilities: Any = None
    options: tuple[str, ...] = ()


def fit_pipeline(unknown: str = "ignore", rows: pd.DataFrame = TRAIN, inputs: Any = INPUTS) -> Any:
    columns = make_column_transformer(
        (StandardScaler(), inputs[:2]), (OneHotEncoder(handle_unknown=unknown), inputs[2:])
    )
    return make_pipeline(columns, LogisticRegression()).fit(rows[inputs], rows["left"])


def categorize(rows: pd.DataFrame) -> pd.DataFrame:
    return rows[[*INPUTS, "shop"]].astype(dict.fromkeys(["city", "member", "shop"], "category"))


def save_sklearn(form: str, path: Path) -> Saved:
    model = fit_pipeline()
    signature = mlflow.models.infer_signature(TRAIN[INPUTS[::-1]]) if form == "skops" else False
    mlflow.sklearn.save_model(model, path, serialization_format=form, signature=signature, **PINNED)
    return Saved(path, model.predict(LIVE), model.predict_proba(LIVE), ("--target", "left"))


def save_array_forest(path: Path) -> Saved:
    model = RandomForestRegressor(3, max_depth=4, random_state=0)
    model.fit(TRAIN[NUMBERS].to_numpy(), TRAIN["score"])
    joblib.dump(model, path, compress=3)
    answers = model.predict(LIVE[NUMBERS].to_numpy())
    return Saved(path, answers, options=(*IN_ORDER, "--target", "score"))


def save_words(path: Path) -> Saved:
    model = make_pipeline(CountVectorizer(), LogisticRegression()).fit(TRAIN["city"], TRAIN["left"])
    path.write_bytes(pickle.dumps(model))
    texts = LIVE["city"]
    return Saved(path, model.predict(texts), model.predict_proba(texts), ("--features", "city"))


def save_xgboost_booster(path: Path) -> Saved:
    rows = xgboost.DMatrix(categorize(TRAIN), TRAIN["left"] == "yes", enable_categorical=True)
    model = xgboost.train({"objective": "binary:logistic", "nthread": 1}, rows, 5)
    model.save_model(path)
    yes = model.predict(xgboost.DMatrix(categorize(LIVE), enable_categorical=True))
    options = ("--classes", "no,yes", "--target", "left")
    return Saved(path, np.where(yes > 0.5, "yes", "no"), np.c_[1 - yes, yes], options)


def save_stopped_xgboost(path: Path) -> Saved:
    model = xgboost.XGBClassifier(early_stopping_rounds=2, learning_rate=1, n_jobs=1)
    watched = [(SAMPLE[NUMBERS], SAMPLE["level"])]
    model.fit(TRAIN[NUMBERS], TRAIN["level"], eval_set=watched, verbose=False)
    if path.suffix:
        model.save_model(path)
    else:
        mlflow.xgboost.save_model(model, path, **PINNED)
    return Saved(path, model.predict(LIVE[NUMBERS]), model.predict_proba(LIVE[NUMBERS]))


def save_lightgbm_booster(path: Path) -> Saved:
    settings = {"objective": "multiclass", "num_class": 3, "verbose": -1, "num_threads": 1}
    rows = lightgbm.Dataset(categorize(TRAIN), TRAIN["level"])
    model = lightgbm.train(settings | {"min_data_per_group": 5}, rows, 5)
    model.save_model(path)
    found = model.predict(categorize(LIVE))
    return Saved(path, found.argmax(axis=1), found, ("--target", "level"))


def save_lightgbm(path: Path) -> Saved:
    model = lightgbm.LGBMClassifier(n_estimators=5, verbose=-1, n_jobs=1)
    model.fit(TRAIN[NUMBERS], TRAIN["left"] == "yes")
    mlflow.lightgbm.save_model(model, path, serialization_format="cloudpickle", **PINNED)
    return Saved(path, model.predict(LIVE[NUMBERS]), model.predict_proba(LIVE[NUMBERS]))


def save_onnx_matrix(path: Path) -> Saved:
    rows, live = (one[NUMBERS].to_numpy(np.float32) for one in (TRAIN, LIVE))
    model = LogisticRegression().fit(rows, 10 * TRAIN["level"])
    path.write_bytes(skl2onnx.to_onnx(model, rows, options={"zipmap": False}).SerializeToString())
    return Saved(path, model.predict(live), model.predict_proba(live), IN_ORDER)


def save_onnx_columns(path: Path) -> Saved:
    model = fit_pipeline()
    graph = skl2onnx.to_onnx(
        model,
        TRAIN[INPUTS].astype(dict.fromkeys(NUMBERS, "float32") | dict.fromkeys(INPUTS[2:], object)),
    )
    path.write_bytes(graph.SerializeToString())
    return Saved(path, model.predict(LIVE), model.predict_proba(LIVE))


def save_onnx_flavour(path: Path) -> Saved:
    rows = TRAIN[NUMBERS].to_numpy()
    model = LinearRegression().fit(rows, TRAIN["score"])
    signature = mlflow.models.infer_signature(TRAIN[NUMBERS])
    mlflow.onnx.save_model(skl2onnx.to_onnx(model, rows), path, signature=signature, **PINNED)
    return Saved(path, model.predict(LIVE[NUMBERS].to_numpy()))


def _save_pyfunc(path: Path, model: Any, **more: Any) -> Path:
    signature = mlflow.models.infer_signature(TRAIN[INPUTS])
    mlflow.pyfunc.save_model(path, python_model=model, signature=signature, **PINNED, **more)
    return path


def save_source(path: Path, source: str, **more: Any) -> Path:
    """A pyfunc without bytecode, which the Python of the images would refuse."""
    code = path.with_name("source_model.py")
    code.write_text(source)
    return _save_pyfunc(path, code, **more)


def save_function(path: Path, function: Callable[[pd.DataFrame], Any], **more: Any) -> Path:
    class Model(mlflow.pyfunc.PythonModel):
        def predict(self, context, model_input, params=None):
            return function(model_input)

    return _save_pyfunc(path, Model(), **more)


_RULE = """
import importlib, mlflow, numpy, pandas

class Model(mlflow.pyfunc.PythonModel):
    def predict(self, context, model_input, params=None):
        age = model_input["age"]
        is_old = age > importlib.import_module("age_rule").LIMIT
        return pandas.DataFrame({"group": numpy.where(is_old, "old", "young"), "age": age})

mlflow.models.set_model(Model())
"""


def save_rule(limit: int, path: Path) -> Saved:
    """A pyfunc that imports a module of its own whenever it is called."""
    module, search_path = path.with_name("age_rule.py"), list(sys.path)
    module.write_text(f"LIMIT = {limit}\n")
    save_source(path, _RULE, code_paths=[module])
    sys.path = search_path
    return Saved(path, np.where(LIVE["age"] > limit, "old", "young"), options=("--answer", "group"))


KINDS: dict[str, Callable[[Path], Saved]] = {
    **{form: partial(save_sklearn, form) for form in ("pickle", "cloudpickle", "skops")},
    "forest.joblib": save_array_forest,
    "words.pkl": save_words,
    "booster.ubj": save_xgboost_booster,
    "stopped.json": save_stopped_xgboost,
    "xgboost": save_stopped_xgboost,
    "booster.txt": save_lightgbm_booster,
    "lightgbm": save_lightgbm,
    "matrix.onnx": save_onnx_matrix,
    "zipmap.onnx": save_onnx_columns,
    "onnx": save_onnx_flavour,
    "pyfunc-40": partial(save_rule, 40),
    "pyfunc-60": partial(save_rule, 60),
}
