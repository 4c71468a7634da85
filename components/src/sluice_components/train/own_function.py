"""The custom feature function as the first step of a model."""

from importlib.resources import files
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_base.errors import InvalidValueError
from sluice_package.model_code import import_text, name_module

from sluice_components.errors import TrainingError
from sluice_components.project.features import Features, OwnFunction
from sluice_components.train.own_columns import find_line

_ASKED_AGAIN: Final = 20
_ROUNDING: Final = 1e-9
"""Tolerance relative to the largest value, because a single row is summed in a different order."""


def import_shipped(module: str) -> Any:
    """Import a module of this package so that its source code is shipped with the model."""
    text = (files(__package__) / f"{module}.py").read_text(encoding="utf-8")
    return import_text(name_module(module, text), text)


def build_own_step(function: OwnFunction, inputs: pd.DataFrame) -> Any:
    """Return the step that applies the function, fitted to the training rows.

    Raises:
        TrainingError: The function fails or would compute different values for requests. The
            message starts with the file and line.
    """
    types = {name: str(dtype) for name, dtype in inputs.dtypes.items()}
    own = import_shipped("own_columns").OwnColumns(_import_function(function), function.file, types)
    try:
        _require_row_by_row(own.fit(inputs), inputs)
    except InvalidValueError as error:
        raise TrainingError.wrap(error, "features.function: ") from error
    except ValueError as error:
        raise TrainingError(f"features.function: {error}", code="FunctionFailed") from error
    return own


def add_columns(features: Features, own: Any) -> Features:
    """Return the features extended by the columns that the fitted step adds."""
    numbers = tuple(name for name, is_number in own.numbers_.items() if is_number)
    texts = tuple(name for name in own.numbers_ if name not in numbers)
    return features.model_copy(
        update={
            "numeric": (*features.numeric, *numbers),
            "categorical": (*features.categorical, *texts),
        }
    )


def _import_function(function: OwnFunction) -> Any:
    name = name_module(function.module, function.source)
    try:
        found = getattr(import_text(name, function.source), function.function)
    except Exception as error:
        line = getattr(error, "lineno", None) or find_line(error, name) or 1
        is_absent = isinstance(error, ModuleNotFoundError)
        remedy = (
            "; install it wherever pipeline steps run and models are served" if is_absent else ""
        )
        raise TrainingError(
            f"features.function: {function.file}:{line}: {type(error).__name__}: {error}{remedy}",
            code="FunctionImportFailed",
        ) from error
    place = getattr(found, "__module__", ""), getattr(found, "__qualname__", "")
    if place != (name, function.function):
        raise TrainingError(
            f"features.function: {function.file}: a decorator hides {function.function}, so a"
            " model server could not find it",
            hint="use functools.wraps in the decorator, or remove the decorator",
            code="FunctionHiddenByDecorator",
        )
    return found


def _require_row_by_row(own: Any, inputs: pd.DataFrame) -> None:
    """Reject a function whose values depend on other rows, because a request has few rows."""
    whole = own.transform(inputs)
    some = list(range(0, len(inputs), max(1, len(inputs) // _ASKED_AGAIN)))
    numbers = [name for name, is_number in own.numbers_.items() if is_number]
    rounding = {name: _ROUNDING * float(whole[name].abs().max()) for name in numbers}
    for rows in (some, *([row] for row in some)):
        again, before = own.transform(inputs.iloc[rows]), whole.iloc[rows]
        for name in own.numbers_:
            if not _is_same(again[name], before[name], rounding.get(name)):
                raise InvalidValueError(
                    f"{own.find_place()}: the value of {name!r} depends on other rows; compute it "
                    "from each row alone, because a request may have only one row",
                    code="RowDependentFunction",
                )


def _is_same(one: "pd.Series[Any]", other: "pd.Series[Any]", rounding: float | None) -> bool:
    if rounding is None:
        return one.equals(other)
    return np.allclose(one, other, rtol=0, atol=rounding, equal_nan=True)
