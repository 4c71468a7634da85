"""Store packages that a release builds, with the predictions that it gives for them.

`tests/serving/test_released_packages.py` repeats the predictions. Run this once per release, in a
checkout of that release: `.venv/bin/python tools/record_packages.py VERSION`.
"""

import argparse
import importlib
import json
import multiprocessing
import os
import pickle
import shutil
import sys
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import joblib
import numpy as np
import pandas as pd
from lightgbm import LGBMClassifier
from sklearn.calibration import CalibratedClassifierCV
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.impute import SimpleImputer
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler
from sklearn.svm import SVR
from threadpoolctl import threadpool_limits
from xgboost import XGBRegressor

ROOT = Path(__file__).parents[1]
NUMBERS = ["size", "weight"]
TYPES = {"size": "integer", "weight": "float", "city": "string", "note": "string"}
TYPES |= {"sent": "timestamp", "late": "string", "days": "float"}
SMALL = {"n_estimators": 8, "max_depth": 3}
TRAINED: dict[str, tuple[str, dict[str, Any], dict[str, Any]]] = {
    "logistic": ("sklearn.linear_model.LogisticRegression", {}, {}),
    "forest": ("sklearn.ensemble.RandomForestClassifier", SMALL, {}),
    "boosting": ("sklearn.ensemble.HistGradientBoostingClassifier", {"max_iter": 8}, {}),
    "text": ("sklearn.linear_model.Ridge", {}, {"text": ["note"], "dates": ["sent"]}),
    "xgboost": ("xgboost.XGBClassifier", SMALL, {}),
    "function": ("lightgbm.LGBMClassifier", SMALL, {"function": "parcels.prepare"}),
    "lags": ("sklearn.linear_model.Ridge", {}, {"lags": ["size"], "dates": ["sent"]}),
    "own": ("parcels.fit", {}, {}),
}
REGRESSIONS = ("text", "lags", "own")
MODULE = """import types

def prepare(rows):
    return rows.assign(density=rows["weight"].fillna(20) / rows["size"])

def fit(rows):
    scale = (rows["days"] / prepare(rows)["density"]).median()
    return lambda rows: scale * prepare(rows)["density"]

def _load_pyfunc(path):
    return types.SimpleNamespace(predict=lambda rows: prepare(rows)["density"].to_numpy())
"""


def main() -> None:
    """Write the archive of one release."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version")
    archive = ROOT / f"tests/serving/earlier/packages-{parser.parse_args().version}.tar.xz"
    os.environ.update(MLFLOW_DISABLE_TELEMETRY="true", MLFLOW_UV_AUTO_DETECT="false")
    threadpool_limits(1)  # OpenMP can hang after a fork
    with TemporaryDirectory() as work:
        os.chdir(work)
        _record()
        with tarfile.open(archive, "w:xz") as tar:
            tar.add("packages", ".")


def _record() -> None:
    importlib.import_module("mlflow.sklearn")  # once for all forked commands
    rows, live = _build_rows(600, seed=0), _build_rows(60, seed=1)
    live.loc[:2, "city"] = "Unknown"
    rows.to_csv("rows.csv", index=False)
    Path("parcels.py").write_text(MODULE, encoding="utf-8")
    for name in TRAINED:
        _train(name)
    for file in _save_models(rows):
        to = f"packages/imported-{Path(file).stem}"
        _run("package", "--from", file, "--data", "rows.csv", "--to", to)
    columns = live.astype({"sent": str}).astype(object).where(live.notna(), None).to_dict("list")
    models = {one.name: _predict(one, live) for one in Path("packages").iterdir()}
    expected = json.dumps({"columns": columns, "models": models}, sort_keys=True)
    Path("packages/expected.json").write_text(expected, encoding="utf-8")


def _build_rows(count: int, seed: int) -> pd.DataFrame:
    random = np.random.default_rng(seed)
    size, weight = random.integers(1, 10, count), random.uniform(1, 40, count).round(1)
    city = random.choice(["Bern", "Köln", "Oslo"], count)
    days = (weight / size + 3 * (city == "Oslo") + random.normal(size=count)).round(1)
    words = random.choice(["fragile", "Urgent", "gift", "heavy", "cold", "books"], (count, 4))
    rows = pd.DataFrame({"size": size, "weight": weight, "city": city, "days": days})
    return rows.assign(
        weight=rows["weight"].mask(random.random(count) < 1 / 10),
        city=rows["city"].mask(random.random(count) < 1 / 10),
        note=list(map(" ".join, words)),
        sent=np.datetime64("2024-01-01", "us") + random.integers(9000, size=count).astype("m8[h]"),
        late=np.where(days > np.median(days), "yes", "no"),
    )


def _train(name: str) -> None:
    estimator, parameters, features = TRAINED[name]
    kind = "function" if estimator.startswith("parcels.") else "class"
    project = {
        "name": name,
        "source": {"path": "rows.csv"},
        "schema": [
            {"name": column, "type": type_, "nullable": column in {"weight", "city"}}
            for column, type_ in TYPES.items()
        ],
        "target": {"column": "days" if name in REGRESSIONS else "late"},
        "time": "sent",
        "features": {"numeric": NUMBERS, "categorical": ["city"], **features},
        "split": {"method": "temporal", "holdout": 0.2},
        "estimator": {kind: estimator, "parameters": parameters},
    }
    Path("sluice.yaml").write_text(json.dumps(project), encoding="utf-8")
    before = set(Path().rglob("manifest.json"))
    _run("train")
    shutil.copytree(min(set(Path().rglob("manifest.json")) - before).parent, f"packages/{name}")


def _save_models(rows: pd.DataFrame) -> list[str]:
    encode = make_column_transformer(
        (make_pipeline(SimpleImputer(), StandardScaler()), NUMBERS),
        (OneHotEncoder(handle_unknown="ignore"), ["city"]),
    )
    inputs, numbers = rows[[*NUMBERS, "city"]], rows[NUMBERS]
    joblib.dump(make_pipeline(encode, SVR()).fit(inputs[:100], rows["days"][:100]), "svm.joblib")
    calibrated = CalibratedClassifierCV(HistGradientBoostingClassifier(max_iter=5), cv=2)
    Path("calibrated.pkl").write_bytes(pickle.dumps(calibrated.fit(numbers, rows["late"])))
    XGBRegressor(n_estimators=8, max_depth=3).fit(numbers, rows["days"]).save_model("xgboost.ubj")
    trees = LGBMClassifier(n_estimators=8, n_jobs=1, verbose=-1).fit(numbers, rows["late"])
    trees.booster_.save_model("lightgbm.txt")
    mlflow = importlib.import_module("mlflow")
    mlflow.pyfunc.save_model(
        "pyfunc",
        loader_module="parcels",
        code_paths=["parcels.py"],
        signature=mlflow.models.infer_signature(numbers),
        pip_requirements=[f"pandas=={pd.__version__}"],
    )
    return ["svm.joblib", "calibrated.pkl", "xgboost.ubj", "lightgbm.txt", "pyfunc"]


def _run(*words: str) -> None:
    sys.argv = ["sluice", *words]
    command = importlib.import_module("sluice_cli.start").main
    process = multiprocessing.get_context("fork").Process(target=command)
    process.start()
    process.join()
    if process.exitcode:
        raise SystemExit(f"`sluice {' '.join(words)}` failed")


def _predict(folder: Path, rows: pd.DataFrame) -> dict[str, Any]:
    load = importlib.import_module
    package = load("sluice_package.package").ModelPackage.open(folder)
    rows = rows[[one.name for one in package.contract.input.columns]]
    predictor = load("sluice_package.predictor").load_predictor(package)
    found = predictor.predict_columns({name: rows[name].to_numpy() for name in rows})
    return {"predictions": found.predictions, "confidences": found.confidences}


if __name__ == "__main__":
    main()
