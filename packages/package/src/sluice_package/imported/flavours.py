"""Loads and calls a model with its own library, which is imported on demand."""

import ast
import importlib
import json
import pkgutil
import re
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any, Final

import pandas as pd
from sluice_base.environment import NO_TELEMETRY, set_defaults

from sluice_package.bytecode import find_bytecode
from sluice_package.imported.description import Format, Storage
from sluice_package.pickled_classes import separate_classes
from sluice_package.portable.session import open_session

PREDICT: Final = "predict"
"""Name of the output that is the entire return value of `predict`."""
_XGBOOST_ESTIMATORS: Final = {"classifier": "XGBClassifier", "regressor": "XGBRegressor"}

_ACTIVE: Final = threading.RLock()
"""`sys.modules` is global, so all models that need their modules share this lock in a process."""
_LOOKUP: Final = re.compile(
    rb"importlib|__import__|pkgutil|pkg_resources|sys\.modules|multiprocessing|ProcessPool"
    rb"|pickle|dill|load_model|(?<!json)(?<!yaml)(?<!_)\.load\(|import .*\bload\b|\b(eval|exec)\("
)
"""Code that may find a module by its name."""


class SourceModel:
    """A model loaded by its own library. The library's exceptions propagate unchanged."""

    def __init__(self, folder: Path, storage: Storage, worker: Any = None) -> None:
        """Load the model in this process, or in the interpreter of a `Worker`."""
        self.storage = storage
        self.path = folder / storage.path
        self.worker = worker
        self.python = worker or importlib
        """Provides `import_module` for the interpreter that runs the model."""
        if storage.code and worker:
            worker.add_path(folder / storage.code)
        modules = OwnModules(folder / storage.code) if storage.code and not worker else None
        self._activate = modules.activate if modules else nullcontext
        self._configure: Callable[[], AbstractContextManager[object]] = nullcontext
        before = read_transform_output() or "default"
        with self._activate(), separate_classes():
            self.native = _load(self.python, self.path, storage)
        # The model's code may call `set_config`, which affects only this thread, but every model.
        if not worker and (wanted := read_transform_output()) not in {"", before}:
            importlib.import_module("sklearn").set_config(transform_output=before)
            self.set_transform_output(wanted)
        if storage.has_frame_output:
            self.set_transform_output("pandas")
        if modules and storage.format is Format.PICKLE and not modules.may_import_later(folder):
            self._activate = nullcontext  # an activation makes other models wait

    def set_transform_output(self, kind: str) -> None:
        """Use this `transform_output` of scikit-learn for the following calls, in any thread."""
        sklearn = self.python.import_module("sklearn")
        if self.worker:
            sklearn.set_config(transform_output=kind)
        else:
            self._configure = partial(sklearn.config_context, transform_output=kind)
        self.storage = self.storage.model_copy(update={"has_frame_output": kind == "pandas"})

    def call(self, output: str, rows: Any) -> Any:
        """Return one output (a method's result, a column or a tensor) for a frame or an array."""
        with self._activate(), self._configure():
            if self.storage.format is Format.ONNX:
                return self.native.run([output], _build_feed(self.native, rows))[0]
            if self.storage.format is Format.PYFUNC:
                with separate_classes():  # it may load its artifacts in the first call
                    result = self.native.predict(rows)
                return result if output == PREDICT else pd.DataFrame(result)[output]
            if is_from(self.native, "xgboost.core"):
                rows = self.python.import_module("xgboost").DMatrix(rows, enable_categorical=True)
            elif is_from(self.native, "statsmodels") and isinstance(rows, pd.DataFrame):
                rows = _add_constant(rows, self.native.model.exog_names)
            return getattr(self.native, output)(rows)


def is_from(model: object, module: str) -> bool:
    """Return whether the model's class is defined in this module or one of its submodules."""
    return f"{type(model).__module__}.".startswith(f"{module}.")


def read_transform_output(worker: Any = None) -> str:
    """Return this setting of scikit-learn, or "" unless version 1.2 or later is imported."""
    if not (worker.request("is_imported", "sklearn") if worker else "sklearn" in sys.modules):
        return ""
    settings = (worker or importlib).import_module("sklearn").get_config()
    return str(settings.get("transform_output", ""))


def _load(python: Any, path: Path, storage: Storage) -> Any:  # noqa: PLR0911 - one for each format
    match storage.format:
        case Format.PICKLE:
            return _load_pickle(python, path)
        case Format.SKOPS:
            return python.import_module("skops.io").load(path, trusted=list(storage.trusted_types))
        case Format.XGBOOST:
            return _load_xgboost(python, bytearray(path.read_bytes()))
        case Format.LIGHTGBM:
            return _load_lightgbm(python, path.read_text(encoding="utf-8"))
        case Format.CATBOOST:
            return _load_catboost(python, str(path))
        case Format.ONNX:
            return open_session(path.read_bytes())
        case Format.PYFUNC:
            set_defaults(NO_TELEMETRY | {"ORT_DISABLE_TELEMETRY": "1"})
            return python.import_module("mlflow.pyfunc").load_model(
                str(path), suppress_warnings=True
            )


def _load_pickle(python: Any, path: Path) -> Any:
    """Prefer joblib, which also reads what pickle and cloudpickle write."""
    try:
        joblib = python.import_module("joblib")
    except ModuleNotFoundError:  # CatBoost, XGBoost and statsmodels do not install it
        return python.import_module("pickle").loads(path.read_bytes())
    return joblib.load(path)


def _load_xgboost(python: Any, content: bytearray) -> Any:
    """Load the model as the type it was saved as.

    After early stopping, an estimator uses fewer trees than its booster.
    """
    xgboost = python.import_module("xgboost")
    booster = xgboost.Booster(model_file=content)
    saved = booster.attr("scikit_learn")
    if saved is None:
        return booster
    kind = _XGBOOST_ESTIMATORS.get(json.loads(saved).get("_estimator_type"), "XGBRanker")
    estimator = getattr(xgboost, kind)(enable_categorical=True)
    estimator.load_model(content)
    return estimator


def _load_lightgbm(python: Any, text: str) -> Any:
    if "\nend of trees" not in text:  # LightGBM would abort the process
        raise ValueError("the LightGBM model file is truncated")
    return python.import_module("lightgbm").Booster(model_str=text)


def _load_catboost(python: Any, path: str) -> Any:
    """Load the model as an estimator, because the base class predicts raw scores."""
    catboost = python.import_module("catboost")
    has_classes = len(catboost.CatBoost().load_model(path).classes_) > 0
    kind = catboost.CatBoostClassifier if has_classes else catboost.CatBoostRegressor
    return kind().load_model(path)


def _add_constant(rows: pd.DataFrame, names: list[str]) -> pd.DataFrame:
    """Insert the column that `statsmodels.add_constant` added for training."""
    if "const" in names and "const" not in rows:
        rows = rows.copy()
        rows.insert(names.index("const"), "const", 1.0)
    return rows


def _build_feed(session: Any, rows: Any) -> dict[str, Any]:
    tensors = session.get_inputs()
    parts = [rows] if len(tensors) == 1 else [rows[name] for name in rows]
    feed = {}
    for tensor, part in zip(tensors, parts, strict=True):
        table = pd.DataFrame(part)
        # ONNX cannot represent a missing string.
        values = (table.fillna("") if tensor.type == "tensor(string)" else table).to_numpy()
        feed[tensor.name] = values.ravel() if len(tensor.shape) == 1 else values
    return feed


class OwnModules:
    """The modules in one folder.

    They are importable only while their model is being loaded or called, because two versions of a
    model in one server usually bundle different modules with the same name.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = str(folder)
        self._names = {module.name for module in pkgutil.iter_modules([self._folder])}
        self._names |= {path.name for path in folder.iterdir() if path.is_dir()}
        self._imported: dict[str, ModuleType] = {}

    @contextmanager
    def activate(self) -> Iterator[None]:
        """Resolve imports to these modules within the block. Concurrent activations wait."""
        with _ACTIVE:
            hidden, path = self._remove(), sys.path
            sys.modules.update(self._imported)
            sys.path = [self._folder, *path]
            try:
                yield
            finally:
                self._imported, sys.path = self._remove(), path
                sys.modules.update(hidden)

    def may_import_later(self, model: Path) -> bool:
        """Return whether the model in this folder may import one of the modules in a call.

        Other models need no activation after loading, so their calls never wait for each other.
        """
        return find_bytecode(model) is not None or any(
            self._has_late_import(file.read_bytes()) for file in model.rglob("*.py")
        )

    def _has_late_import(self, source: bytes) -> bool:
        try:
            nodes = ast.walk(ast.parse(source))
        except (SyntaxError, ValueError):
            return False
        functions = (
            one for one in nodes if isinstance(one, ast.FunctionDef | ast.AsyncFunctionDef)
        )
        for node in (node for function in functions for node in ast.walk(function)):
            if isinstance(node, ast.Import | ast.ImportFrom):
                words = set(re.findall(r"\w+", ast.unparse(node)))
                if getattr(node, "level", 0) or words & self._names:
                    return True
        return _LOOKUP.search(source) is not None

    def _remove(self) -> dict[str, ModuleType]:
        names = [name for name in list(sys.modules) if name.partition(".")[0] in self._names]
        return {name: sys.modules.pop(name) for name in names}
