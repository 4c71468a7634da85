"""The model that a team's training function returned, with the interface of scikit-learn.

This file is shipped with the model as source code and imported under another name, so it must not
import Sluice. Optional libraries are imported by name, so that they do not become requirements.
"""

import builtins
import hashlib
import json
import os
import pickle
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from importlib import import_module
from importlib.machinery import ModuleSpec
from operator import attrgetter
from pathlib import Path
from tempfile import TemporaryDirectory
from types import CellType, CodeType, FunctionType, ModuleType
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.base import BaseEstimator
from sklearn.utils import ClassifierTags, RegressorTags
from sklearn.utils.metaestimators import available_if


class OwnCode:
    """Imports source files as a package that is named after their content.

    Two versions of a model in one server therefore never use each other's modules.
    """

    def __init__(self, files: Mapping[str, str]) -> None:
        """Make the files importable. They are given by their relative paths."""
        digest = hashlib.sha256(json.dumps(sorted(files.items())).encode()).hexdigest()
        self.package, self._files = f"own_code_{digest[:16]}", files
        self.tops = {path.partition("/")[0].removesuffix(".py") for path in files}
        if all(getattr(one, "package", None) != self.package for one in sys.meta_path):
            sys.meta_path.insert(0, self)

    def find_spec(self, fullname: str, *_: Any) -> ModuleSpec | None:
        """Return the specification of the package or of one of its modules."""
        package, _dot, name = fullname.partition(".")
        stem = name.replace(".", "/")
        is_package = not name or any(path.startswith(f"{stem}/") for path in self._files)
        if package != self.package or not (is_package or f"{stem}.py" in self._files):
            return None
        path, loader = f"{stem}/__init__.py" if is_package else f"{stem}.py", self
        return ModuleSpec(fullname, loader, origin=path, is_package=is_package)  # type: ignore[arg-type]  # a loader by protocol

    def create_module(self, _: ModuleSpec) -> None:
        """Let Python create the module."""

    def exec_module(self, module: Any) -> None:
        """Run a module, whose `import` statements find the other files first."""
        module.__file__ = origin = module.__spec__.origin
        if not all(path.endswith(".py") for path in self._files):
            module.__file__ = str(Path(self._folder.name, origin))
        module.__builtins__ = {**vars(builtins), "__import__": self._import}
        text = self.get_source(module.__name__)
        module.__code__ = compile(text, origin, "exec", dont_inherit=True)
        exec(module.__code__, vars(module))  # noqa: S102 - the model's own code

    def get_source(self, fullname: str) -> str:
        """Return the text of a module, for tracebacks."""
        spec = self.find_spec(fullname)
        return self._files.get(str(spec and spec.origin), "")

    @cached_property
    def _folder(self) -> "TemporaryDirectory[str]":
        """A copy of the files, for modules that read their settings relative to `__file__`."""
        folder = TemporaryDirectory(prefix="sluice-code-")
        for path, text in self._files.items():
            Path(folder.name, path).parent.mkdir(parents=True, exist_ok=True)
            Path(folder.name, path).write_text(text, encoding="utf-8")
        return folder

    def _import(self, name: str, *arguments: Any, **options: Any) -> ModuleType:
        given = dict(zip(("globals", "locals", "fromlist", "level"), arguments, strict=False))
        top, given = name.partition(".")[0], given | options
        if given.get("level") or top not in self.tops:
            return builtins.__import__(name, **given)
        module = builtins.__import__(f"{self.package}.{name}", **given)
        return module if given.get("fromlist") else sys.modules[f"{self.package}.{top}"]


def list_definitions(code: CodeType, name: str, line: int) -> Iterator[CodeType]:
    """Yield the nested functions of this name that start in a line."""
    for one in code.co_consts:
        if isinstance(one, CodeType):
            if (one.co_name, one.co_firstlineno) == (name, line):
                yield one
            yield from list_definitions(one, name, line)


def find_global(module: str, name: str) -> Any:
    """Return a top-level class or function."""
    return attrgetter(name)(import_module(module))


def find_function(module: str, name: str, line: int, position: int) -> FunctionType:
    """Return a lambda or a nested function from its source, so that no bytecode is stored."""
    scope = vars(import_module(module))
    code = list(list_definitions(scope["__code__"], name, line))[position]
    return FunctionType(code, scope, closure=tuple(CellType() for _ in code.co_freevars))


def fill_function(function: FunctionType, state: tuple[Any, ...]) -> None:
    """Restore a function's defaults, attributes and enclosed variables."""
    function.__defaults__, function.__kwdefaults__, function.__dict__, enclosed = state
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        if name in enclosed:
            cell.cell_contents = enclosed[name]


class OnnxModel:
    """An ONNX graph whose last output has the numbers or the probabilities."""

    def __init__(self, content: bytes) -> None:
        """Open a serialized graph."""
        os.environ.setdefault("ORT_DISABLE_TELEMETRY", "1")
        self._content, runtime = content, import_module("onnxruntime")
        self._session = runtime.InferenceSession(content, providers=["CPUExecutionProvider"])

    def __reduce__(self) -> tuple[Any, ...]:  # type: ignore[explicit-override]  # not in Python 3.11
        """Store only the graph."""
        return OnnxModel, (self._content,)

    def predict(self, rows: pd.DataFrame) -> Any:
        """Pass all columns to a single input, or each column to the input of its name."""
        tensors, feed = self._session.get_inputs(), {}
        for tensor in tensors:
            is_named = len(tensors) > 1 or tensor.name in rows
            part, kind = rows[[tensor.name]] if is_named else rows, tensor.type[7:-1]
            dtype = {"float": "float32", "string": "object"}.get(kind, kind)
            values = (part.fillna("") if kind == "string" else part).to_numpy(dtype)
            feed[tensor.name] = values.ravel() if len(tensor.shape) == 1 else values
        return self._session.run(None, feed)[-1]


def restore_types(frame: pd.DataFrame, dtypes: Mapping[str, Any]) -> pd.DataFrame:
    """Return a copy of these columns, in the order and with the types that training had."""
    columns = {name: _restore_type(frame[name], dtype) for name, dtype in dtypes.items()}
    return pd.DataFrame(columns).reset_index(drop=True)


def _restore_type(values: "pd.Series[Any]", dtype: Any) -> "pd.Series[Any]":
    if isinstance(dtype, tuple):  # the words for false and true, and their type
        return _restore_type(values.astype("float64").map(dict(enumerate(dtype[0]))), dtype[1])
    if isinstance(dtype, list):  # whether it is ordered, and the categories
        codes = pd.Index(dtype[1]).get_indexer(pd.Index(values.astype(object)))
        return pd.Series(pd.Categorical.from_codes(codes, dtype[1], dtype[0]), values.index)
    wanted = pd.api.types.pandas_dtype(dtype)
    if isinstance(wanted, pd.DatetimeTZDtype):
        values = pd.to_datetime(values, utc=True)
    if isinstance(wanted, np.dtype) and wanted.kind in "biu":
        numbers = values.astype("float64")
        with suppress(ValueError):  # pandas has no missing integers
            if numbers.notna().all() and (numbers.astype(wanted) == numbers).all():
                return values.astype(wanted)
        return numbers
    return values.astype(wanted)


def call_model(native: Any, method: str, rows: Any) -> NDArray[Any]:
    """Return the result of a method as a matrix, with one row for each prediction."""
    torch, is_single = sys.modules.get("torch"), len(rows) == 1
    if torch and isinstance(native, torch.nn.Module) and method == "__call__":
        dtype = next((one.dtype for one in native.parameters()), torch.float32)
        rows = torch.tensor(rows.to_numpy("float64"), dtype=dtype)
    elif type(native).__module__ == "xgboost.core":
        rows = import_module("xgboost").DMatrix(rows, enable_categorical=True)
    result = getattr(native, method)(rows)
    if torch and isinstance(result, torch.Tensor):
        result = result.detach().cpu().numpy()
    is_array = isinstance(result, np.ndarray | np.generic)
    values = np.asarray(result if is_array else pd.DataFrame(result))
    return values.reshape(
        1 if is_single else len(values), -1
    )  # `squeeze` drops a single row's axis


class OwnModel(BaseEstimator):  # type: ignore[misc]  # has no types
    """A fitted model of any library. Only its training function can fit it again."""

    native: Any
    """The model itself, which is unpickled from `content`."""
    content: bytes
    files: Mapping[str, str]
    """The source files that `content` refers to."""
    libraries: Sequence[str]
    """The top-level modules that predictions need."""
    recipe: str
    """The arguments of the fit, as JSON."""
    dtypes: Mapping[str, Any]
    columns: list[str] | str
    """The inputs that the model takes. A single name selects a Series."""
    method: str | None
    """The method that returns numbers or labels, or None to predict the most probable class."""
    scores: str | None = None
    """The method that returns a score for each class, or for the second of two."""
    has_logits = False
    places: Mapping[Any, int] = {}
    """The position in `classes_` of each of the model's labels, in the order of its scores."""

    def __getstate__(self) -> dict[str, Any]:  # type: ignore[explicit-override]  # not in Python 3.11
        """Leave out the loaded model."""
        return {name: value for name, value in vars(self).items() if name != "native"}

    def __setstate__(self, state: Mapping[str, Any]) -> None:
        """Import the model's code, and load the model."""
        self.__dict__.update(state)
        if self.files:
            OwnCode(self.files)
        self.native = pickle.loads(self.content)  # noqa: S301 - part of what is being unpickled

    def __sklearn_is_fitted__(self) -> bool:
        """Report that the model is always fitted."""
        return True

    def __sklearn_tags__(self) -> Any:
        """Declare a classifier or a regressor."""
        tags = super().__sklearn_tags__()
        if self.places:
            tags.estimator_type, tags.classifier_tags = "classifier", ClassifierTags()
        else:
            tags.estimator_type, tags.regressor_tags = "regressor", RegressorTags()
        return tags

    def fit(self, *_: Any) -> None:
        """Refuse to fit. scikit-learn requires the method."""
        raise TypeError("call the project's training function to fit this model again")

    def call(self, method: str, frame: pd.DataFrame) -> NDArray[Any]:
        """Return the raw result of one of the model's methods."""
        found = call_model(self.native, method, restore_types(frame, self.dtypes)[self.columns])
        if len(found) != len(frame):
            raise ValueError(f"the model returned {len(found)} predictions for {len(frame)} rows")
        return found

    def predict(self, frame: pd.DataFrame) -> NDArray[Any]:
        """Return a class or a number for each row."""
        if self.method is None:
            return np.asarray(self.classes_[self.predict_proba(frame).argmax(axis=1)])
        found = self.call(self.method, frame).reshape(len(frame))
        if not self.places:
            return found.astype(np.float64)
        return np.asarray(self.classes_[[self.places[label] for label in found.tolist()]])

    @available_if(lambda self: self.scores)  # type: ignore[untyped-decorator]  # has no types
    def predict_proba(self, frame: pd.DataFrame) -> NDArray[np.float64]:
        """Return the probability of each class."""
        found = self.call(str(self.scores), frame).astype(np.float64)
        if found.shape[1] == 1:
            found = np.hstack([np.zeros_like(found) if self.has_logits else 1 - found, found])
        if self.has_logits:
            found = np.exp(found - found.max(axis=1, keepdims=True))
            found /= found.sum(axis=1, keepdims=True)
        spread = np.zeros((len(frame), len(self.classes_)))
        spread[:, list(self.places.values())] = found.clip(0, 1)
        return spread

    def _has_margins(self) -> bool:
        is_sorted = list(self.places.values()) == list(range(len(self.classes_)))
        return hasattr(self.native, "decision_function") and is_sorted

    @available_if(lambda self: self.places and not self.scores)  # type: ignore[untyped-decorator]  # has no types
    def decision_function(self, frame: pd.DataFrame) -> NDArray[np.float64]:
        """Return the margins of a classifier without probabilities, or else 1 for its class."""
        if self._has_margins():
            found: NDArray[np.float64] = self.call("decision_function", frame).astype(np.float64)
            return found.ravel() if found.shape[1] == 1 else found
        found = np.where(self.predict(frame)[:, None] == self.classes_, 1.0, -1.0)
        return np.asarray(found[:, 1] if found.shape[1] == 2 else found)  # noqa: PLR2004 - two classes have one margin
