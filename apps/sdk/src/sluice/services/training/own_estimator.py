"""Describes a training function or a scikit-learn object as the `estimator` of a project."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import pandas as pd
from sklearn.base import is_classifier, is_regressor
from sklearn.compose import ColumnTransformer
from sluice_base.errors import InvalidValueError
from sluice_components.draft.own_inputs import OwnInputs
from sluice_components.errors import ProjectError
from sluice_components.own_code.live_source import find_public_module, write_module
from sluice_components.own_code.script import list_words
from sluice_components.project.code_files import read_code
from sluice_components.project.own_code import OwnCode
from sluice_components.train.own_result import find_first_step

MODULE: Final = "training_code"
"""The module for code that has no importable file, such as that of a notebook."""


def describe_own(
    estimator: Any, data: Any, extras: Mapping[str, Any]
) -> tuple[dict[str, Any], OwnInputs, Any]:
    """Return the `estimator` section with the source code, what it needs, and the table.

    Args:
        estimator: A training function, or a scikit-learn object.
        data: What to train on.
        extras: `sample_weight` and `groups`, as columns or as values, which become columns.

    Raises:
        ProjectError: The code cannot be saved, or the values do not fit the table.
    """
    code = _read(estimator)
    values = {key: one for key, one in extras.items() if not isinstance(one, str)}
    columns: dict[str, Any] = {key: key if key in values else one for key, one in extras.items()}
    for key, one in values.items():
        if not isinstance(data, pd.DataFrame) or key in data or np.shape(one) != (len(data),):
            raise ProjectError(
                f"`{key}` needs one value for each row of a DataFrame that has no such column",
                hint="add the values to the table, and pass the name of their column",
                code="InvalidType",
            )
        data = data.assign(**{key: np.asarray(one)})
    section = {"function": {"function": code.function, "files": code.files}, **columns}
    if isinstance(data, pd.DataFrame) and (dtypes := dict(_list_dtypes(data))):
        section["dtypes"] = dtypes
    own = OwnInputs(words=list_words(code.prune().files), **columns)
    if not hasattr(estimator, "fit"):
        return section, own, data
    task = True if is_regressor(estimator) else False if is_classifier(estimator) else None
    if names := _list_selected(find_first_step(estimator)):
        return section, replace(own, takes="named", words=names, is_regression=task), data
    is_text = hasattr(find_first_step(estimator), "build_analyzer")
    return section, replace(own, takes="text" if is_text else "all", is_regression=task), data


def _read(estimator: Any) -> OwnCode:
    with TemporaryDirectory(prefix="sluice-code-") as folder:
        if module := find_public_module(estimator) and estimator.__module__:
            code = OwnCode(function=f"{module}.{estimator.__name__}")
        else:
            text, name = write_module(estimator)
            Path(folder, f"{MODULE}.py").write_text(text, encoding="utf-8")
            code = OwnCode(function=f"{MODULE}.{name}")
        try:
            return code.model_copy(update=read_code(code, Path(folder)))
        except InvalidValueError as error:
            raise ProjectError.wrap(error, "`estimator`: ") from None


def _list_selected(step: Any) -> frozenset[str]:
    """Return the columns that a transformer selects, if it selects only by name."""
    if not isinstance(step, ColumnTransformer) or step.remainder != "drop":
        return frozenset()
    names = [one for *_, columns in step.transformers for one in np.ravel(columns).tolist()]
    return frozenset(names if all(isinstance(one, str) for one in names) else ())


def _list_dtypes(frame: pd.DataFrame) -> Iterator[tuple[str, Any]]:
    """Yield the types that a column would lose in the pipeline."""
    for name, values in frame.items():
        dtype = values.dtype
        if isinstance(dtype, pd.CategoricalDtype):
            is_plain = dtype.categories.dtype.kind in "iuf" or dtype.categories.dtype == "str"
            yield str(name), list(dtype.categories) if dtype.ordered and is_plain else "category"
        elif dtype.kind in "iufb" and dtype not in (np.int64, np.bool_):
            if dtype != np.float64 or not (values % 1).any():
                yield str(name), str(dtype)
        elif isinstance(dtype, pd.DatetimeTZDtype):
            yield str(name), str(dtype)
