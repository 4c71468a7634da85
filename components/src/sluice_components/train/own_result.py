"""Turns what a training function returned into a model that can be stored and served."""

import io
import pickle
import re
import sys
from collections.abc import Mapping
from importlib import import_module
from numbers import Number
from operator import attrgetter
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.base import is_classifier, is_regressor
from sluice_base.errors import InvalidValueError
from sluice_package.imported.flavours import is_from
from sluice_package.model_code import list_imports
from typing_extensions import override

from sluice_components.model_file import ReproduciblePickler
from sluice_components.model_inputs import class_text
from sluice_components.own_code.references import walk_code
from sluice_components.train.own_function import import_shipped

WRAP_HINT: Final = (
    "the model gets the same columns as the function, without the target; to prepare them first,"
    " return a function such as `lambda rows: model.predict(add_features(rows))`"
)
_ROUNDING: Final = 1e-4
"""The relative tolerance for models that compute in single precision."""


def read_graph(result: Any) -> Any:
    """Replace the path of an ONNX file by its content, in the function's working directory."""
    is_path = isinstance(result, str | Path) and str(result).endswith(".onnx")
    return Path(result).read_bytes() if is_path else result


def find_model(result: Any) -> Any:
    """Return the model in a function's result, ready for predictions.

    Raises:
        InvalidValueError: The result is no model.
    """
    if isinstance(result, tuple):  # such as `return model, score`
        rest = [one for one in result if not _is_measurement(one)]
        result = rest[0] if len(rest) == 1 else result
    if is_from(result, "onnx"):
        result = result.SerializeToString()
    if isinstance(result, bytes):
        try:
            return import_shipped("own_model").OnnxModel(result)
        except Exception as error:  # noqa: BLE001 - ONNX Runtime has its own exception types
            raise InvalidValueError(
                f"returned a graph that ONNX Runtime cannot load: {error}", code="NotAnEstimator"
            ) from None
    if hasattr(result, "state_dict") and hasattr(result, "eval"):  # PyTorch
        result = result.eval().cpu()
    if isinstance(result, type) or not (hasattr(result, "predict") or callable(result)):
        what = "None" if result is None else f"a {type(result).__name__}"
        raise InvalidValueError(
            f"returned {what} instead of a model",
            hint="return one fitted model, an ONNX graph, or a function that predicts for a table",
            code="NotAnEstimator",
        )
    return result


def _is_measurement(value: Any) -> bool:
    """Return whether a value is a score, a dict of scores, or a history of losses."""
    parts = value if isinstance(value, list) else [value]
    return all(isinstance(one, Number | dict | None) for one in parts)


def choose_columns(native: Any, inputs: pd.DataFrame) -> list[str] | str:
    """Return the columns on which a model was fitted, or the one with the texts for a vectorizer.

    Raises:
        InvalidValueError: The model needs a column that the function has computed.
    """
    texts = [str(name) for name, dtype in inputs.dtypes.items() if dtype == "str"]
    if hasattr(find_first_step(native), "build_analyzer") and texts:
        return max(texts, key=lambda name: inputs[name].str.len().mean())
    names = getattr(native, "feature_names_in_", getattr(native, "feature_names", None))
    if is_from(native, "lightgbm.basic"):
        names = native.feature_name()
    given = list(inputs.columns)
    if names is None or all(re.fullmatch(r"Column_\d+", str(name)) for name in names):
        return given
    known = {name.replace(" ", "_"): name for name in given} | {name: name for name in given}
    if absent := [name for name in names if name not in known]:
        raise InvalidValueError(
            f"returned a model that needs the column {absent[0]!r}, which requests do not have",
            hint=WRAP_HINT,
            code="UnknownColumn",
        )
    return [known[name] for name in names]


def find_first_step(estimator: Any) -> Any:
    """Return the part of a scikit-learn object that receives its input."""
    if steps := getattr(estimator, "steps", None):
        return find_first_step(steps[0][1])
    inner = getattr(estimator, "regressor", None), getattr(estimator, "estimator", None)
    return next((find_first_step(one) for one in inner if hasattr(one, "steps")), estimator)


def choose_outputs(model: Any, rows: pd.DataFrame, classes: NDArray[Any] | None) -> str:
    """Set how an `OwnModel` reads its model's results, and return a warning or "".

    Raises:
        InvalidValueError: The results do not fit the task.
    """
    native = model.native
    model.method = "predict" if hasattr(native, "predict") else "__call__"
    found = model.call(model.method, rows)
    if classes is None:
        is_numeric = found.shape[1] == 1 and found.dtype.kind in "iuf"
        if not is_numeric or (hasattr(native, "__sklearn_tags__") and is_classifier(native)):
            raise _mismatch("one number for each row", "remove `target.task: regression`")
        return ""
    if hasattr(native, "__sklearn_tags__") and is_regressor(native):
        raise _mismatch("a class", "set `target.task: regression`")
    model.classes_, labels = classes, classes.tolist()
    if hasattr(native, "predict_proba"):
        model.scores = "predict_proba"
    if found.shape[1] > 1 or (found.dtype.kind == "f" and (found % 1).any()):
        _choose_scores(model, found)
    elif hasattr(native, "classes_"):
        labels = np.asarray(native.classes_).tolist()
    elif not {*map(class_text, found.ravel())} <= {*map(class_text, labels)}:
        labels = sorted({*range(len(classes)), *found.ravel().tolist()}, key=str)
    return _match_labels(model, labels)


def _choose_scores(model: Any, found: NDArray[Any]) -> None:
    count, width = len(model.classes_), found.shape[1]
    is_bounded = found.dtype.kind == "f" and ((found >= 0) & (found <= 1 + _ROUNDING)).all()
    is_probable = is_bounded and (width == 1 or np.allclose(found.sum(axis=1), 1, atol=1e-3))
    if max(width, 2) != count or found.dtype.kind != "f":
        raise _mismatch(f"a score for each of {count} classes", "set `target.task: regression`")
    if model.scores is None:
        model.scores, model.has_logits = model.method, not is_probable
    model.method = None


def _match_labels(model: Any, labels: list[Any]) -> str:
    places = {class_text(one): place for place, one in enumerate(model.classes_)}
    if all(class_text(label) in places for label in labels):
        model.places = {label: places[class_text(label)] for label in labels}
        return ""
    if {*labels} != {*range(len(places))}:
        raise _mismatch("the classes of the target", "leave the target's values unchanged")
    model.places = {label: int(label) for label in sorted(labels)}
    return (
        "the model predicts numbers instead of the target's classes, so they are matched in sorted"
        " order, as LabelEncoder does"
    )


def _mismatch(wanted: str, remedy: str) -> InvalidValueError:
    return InvalidValueError(
        f"returned a model that does not predict {wanted}",
        hint=f"return another model, or {remedy}",
        code="EstimatorTaskMismatch",
    )


def predict_scores(model: Any, rows: pd.DataFrame) -> NDArray[np.float64]:
    """Return the most precise predictions that an `OwnModel` has, as numbers."""
    if model.scores:
        return np.asarray(model.predict_proba(rows))
    found = model.predict(rows)
    return np.asarray(np.searchsorted(model.classes_, found) if model.places else found, float)


def is_close(found: NDArray[np.float64], expected: NDArray[np.float64], scale: float) -> bool:
    """Return whether predictions are equal except for rounding."""
    return np.allclose(found, expected, rtol=0, atol=_ROUNDING * scale, equal_nan=True)


def store_model(model: Any, files: Mapping[str, str]) -> None:
    """Pickle the `native` model of an `OwnModel`, while the modules of `files` are imported.

    Raises:
        InvalidValueError: A part of the model cannot be pickled.
    """
    pickler = _CodePickler(content := io.BytesIO(), files)
    try:
        pickler.dump(model.native)
    except (pickle.PicklingError, TypeError, AttributeError, RuntimeError) as error:
        raise InvalidValueError(
            f"returned a model that cannot be stored: {error}",
            hint="define classes at the top level of a module, and keep no open files or sessions",
            code="UnsavedCode",
        ) from error
    model.content, model.files = content.getvalue(), dict(files) if pickler.has_own else {}
    texts = (text for path, text in model.files.items() if path.endswith(".py"))
    imported = {name for text in texts for _, name in list_imports(text, later=True)}
    model.libraries = sorted((pickler.modules | imported) - pickler.tops)


class _CodePickler(ReproduciblePickler):
    """Refers to a team's classes and functions, even lambdas, by their place in its source."""

    def __init__(self, file: io.BytesIO, files: Mapping[str, str]) -> None:
        super().__init__(file, pickle.HIGHEST_PROTOCOL)
        self._shipped = import_shipped("own_model")
        self._code = self._shipped.OwnCode(files)
        self.tops: set[str] = self._code.tops
        self.modules = set[str]()
        self.has_own = False

    @override
    def reducer_override(self, obj: Any) -> Any:
        if isinstance(obj, ModuleType):
            return import_module, (self._rename(obj.__name__),)
        if isinstance(obj, self._shipped.OnnxModel):
            self.modules.add("onnxruntime")
        if is_from(obj, "torch") and type(obj).__name__ == "Tensor":  # its pickle has addresses
            return sys.modules["torch"].tensor, (obj.detach().cpu().numpy(),)
        if isinstance(obj, type | FunctionType) or hasattr(obj, "cache_info"):
            is_function = isinstance(obj, FunctionType) and not _is_importable(obj)
            module = obj.__globals__["__name__"] if is_function else obj.__module__
            if (renamed := self._rename(str(module))) != module:
                return self._reduce_own(obj, renamed, is_nested=is_function)
        return super().reducer_override(obj)

    def _rename(self, module: str) -> str:
        self.modules.add(top := module.partition(".")[0])
        self.has_own |= top in self.tops
        return f"{self._code.package}.{module}" if top in self.tops else module

    def _reduce_own(self, obj: Any, module: str, *, is_nested: bool) -> Any:
        if not is_nested:
            if not _is_importable(obj):
                raise pickle.PicklingError(f"the class {obj.__name__} is defined in a function")
            return self._shipped.find_global, (module, obj.__qualname__)
        code = obj.__code__
        place = code.co_name, code.co_firstlineno
        whole = compile(self._code.get_source(module), module, "exec", dont_inherit=True)
        others = [one for one in walk_code(whole) if (one.co_name, one.co_firstlineno) == place]
        position = [[*one.co_positions()] for one in others].index([*code.co_positions()])
        cells = zip(code.co_freevars, obj.__closure__ or (), strict=True)
        enclosed = {name: cell.cell_contents for name, cell in cells}
        state = obj.__defaults__, obj.__kwdefaults__, vars(obj), enclosed
        found = self._shipped.find_function, (module, *place, position)
        return *found, state, None, None, self._shipped.fill_function


def _is_importable(obj: Any) -> bool:
    try:
        return attrgetter(obj.__qualname__)(sys.modules[obj.__module__]) is obj
    except (AttributeError, KeyError):
        return False
