"""Loads and calls a model by its own library, which is imported only then."""

import json
import os
from contextlib import nullcontext
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import pandas as pd

from sluice_package.imported.description import Format, Storage
from sluice_package.imported.own_modules import OwnModules
from sluice_package.portable.session import open_session

PREDICT: Final = "predict"
"""The output that is all that `predict` returns."""
_XGBOOST_ESTIMATORS: Final = {"classifier": "XGBClassifier", "regressor": "XGBRegressor"}


class SourceModel:
    """A model as its library has loaded it; raises whatever that raises."""

    def __init__(self, folder: Path, storage: Storage) -> None:
        self.storage = storage
        self.path = folder / storage.path
        self._activate = OwnModules(folder / storage.code).activate if storage.code else nullcontext
        with self._activate():
            self.native = _load(self.path, storage)

    def call(self, output: str, rows: Any) -> Any:
        """One output for a frame or an array: that of a method, a column, or a tensor."""
        with self._activate():
            if self.storage.format is Format.ONNX:
                return self.native.run([output], _build_feed(self.native, rows))[0]
            if self.storage.format is Format.PYFUNC:
                result = self.native.predict(rows)
                return result if output == PREDICT else pd.DataFrame(result)[output]
            if is_from(self.native, "xgboost.core"):
                rows = import_module("xgboost").DMatrix(rows, enable_categorical=True)
            return getattr(self.native, output)(rows)


def is_from(model: object, module: str) -> bool:
    """Whether the class of a model is defined in this module or below it."""
    return f"{type(model).__module__}.".startswith(f"{module}.")


def _load(path: Path, storage: Storage) -> Any:
    match storage.format:
        case Format.PICKLE:  # joblib also reads what pickle and cloudpickle write
            return import_module("joblib").load(path)
        case Format.SKOPS:
            return import_module("skops.io").load(path, trusted=list(storage.trusted_types))
        case Format.XGBOOST:
            return _load_xgboost(bytearray(path.read_bytes()))
        case Format.LIGHTGBM:
            return _load_lightgbm(path.read_text(encoding="utf-8"))
        case Format.ONNX:
            return open_session(path.read_bytes())
        case Format.PYFUNC:
            os.environ.setdefault("MLFLOW_DISABLE_TELEMETRY", "true")
            os.environ.setdefault("ORT_DISABLE_TELEMETRY", "1")
            return import_module("mlflow.pyfunc").load_model(str(path), suppress_warnings=True)


def _load_xgboost(content: bytearray) -> Any:
    """As what it was saved: after early stopping an estimator uses fewer trees than its booster."""
    xgboost = import_module("xgboost")
    booster = xgboost.Booster(model_file=content)
    saved = booster.attr("scikit_learn")
    if saved is None:
        return booster
    kind = _XGBOOST_ESTIMATORS.get(json.loads(saved).get("_estimator_type"), "XGBRanker")
    estimator = getattr(xgboost, kind)(enable_categorical=True)
    estimator.load_model(content)
    return estimator


def _load_lightgbm(text: str) -> Any:
    if "\nend of trees" not in text:  # LightGBM would end the process
        raise ValueError("the file ends before its last tree")
    return import_module("lightgbm").Booster(model_str=text)


def _build_feed(session: Any, rows: Any) -> dict[str, Any]:
    tensors = session.get_inputs()
    parts = [rows] if len(tensors) == 1 else [rows[name] for name in rows]
    feed = {}
    for tensor, part in zip(tensors, parts, strict=True):
        table = pd.DataFrame(part)
        # ONNX has no missing text
        values = (table.fillna("") if tensor.type == "tensor(string)" else table).to_numpy()
        feed[tensor.name] = values.ravel() if len(tensor.shape) == 1 else values
    return feed
