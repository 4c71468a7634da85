"""Trains with a team's function instead of the built-in preprocessing and estimator."""

import copy
import inspect
import json
import os
import pickle
import re
import sys
import warnings
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow.parquet as pq
from joblib import parallel_config
from sklearn.exceptions import NotFittedError
from sklearn.pipeline import Pipeline
from sklearn.utils.validation import check_is_fitted, has_fit_parameter
from sluice_base.errors import InvalidValueError

from sluice_components.errors import OwnCodeError
from sluice_components.model_inputs import select_inputs, select_target
from sluice_components.own_code.call import LoadedFunction, load_function
from sluice_components.project.estimator import Estimator
from sluice_components.train import own_result
from sluice_components.train.own_function import import_shipped

_PROBES: Final = 200
"""The number of training rows on which the returned model is tried."""
_SINGLE_PROBES: Final = 5
_SEEDS: Final = ("seed", "random_state")
_UNSEEDED: Final = re.compile(r"\b(default_rng|RandomState|Random)\((None)?\)")
_TABLE: Final = re.compile(
    r".+\.(csv|tsv|parquet|pq|feather|arrow|jsonl|xlsx?|avro|db|sqlite3?|duckdb)(\.\w{2,3})?"
)
_WORDS: Final = re.compile(r"(str|category)\[(.+)/(.+)\]")
"""The type of a Boolean column that the function gets as words, such as `str[No/Yes]`."""
_NO_ROWS: Final = object()
_GUARDED: Final[list[Path]] = []
"""The folder of the function that is running, if there is one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Recipe:
    """Everything except the rows that determines a fit."""

    estimator: Estimator
    features: tuple[str, ...]
    target: str
    is_regression: bool
    seed: int


def fit_own(frame: pd.DataFrame, recipe: Recipe) -> tuple[Pipeline, tuple[str, ...]]:
    """Call the training function, and return its model as a server loads it, with warnings.

    Raises:
        OwnCodeError: The function failed, or its model cannot serve single rows.
    """
    code = recipe.estimator.function
    assert code is not None, "the estimator is a function"
    probes = select_inputs(frame.iloc[:: max(1, len(frame) // _PROBES)], recipe.features)
    # Worker processes could not import the team's modules.
    with warnings.catch_warnings(action="ignore"), parallel_config(backend="threading"):
        try:
            with _refuse_tables(), load_function(code, recipe.seed) as function:
                _GUARDED[:] = [function.folder]
                model, notes = _train(function, frame, probes, recipe)
                expected = _try(function, _predict_repeatably, model, probes)
                own_result.store_model(model, code.files)
            model = _reload(model, probes, expected)
        except InvalidValueError as error:
            raise OwnCodeError.wrap(error, f"{code.function} ") from None
    if any(map(_UNSEEDED.search, code.files.values())):
        notes.append(f"{code.function} has a random generator without a seed, so runs will differ")
    return Pipeline([("estimator", model)]), tuple(filter(None, notes))


def fit_again(model: Any, frame: pd.DataFrame) -> Pipeline | None:
    """Fit a model's training function on other rows. Return None for any other model."""
    if not (isinstance(model, Pipeline) and hasattr(model[-1], "recipe")):
        return None
    stated = json.loads(model[-1].recipe)
    estimator = Estimator.model_validate(stated["estimator"])
    return fit_own(frame, Recipe(**stated | {"estimator": estimator}))[0]


def _train(
    function: LoadedFunction, frame: pd.DataFrame, probes: pd.DataFrame, recipe: Recipe
) -> tuple[Any, list[str]]:
    """Return an `OwnModel` that is not stored yet, and warnings."""
    shipped, estimator = import_shipped("own_model"), recipe.estimator
    model = shipped.OwnModel()
    model.dtypes = {
        name: _choose_dtype(frame[name], estimator.dtypes.get(name))
        for name in frame
        if name in recipe.features
    }
    described = {name: getattr(recipe, name) for name in recipe.__slots__}
    model.recipe = json.dumps(described | {"estimator": estimator.model_dump(mode="json")})
    inputs = _restore_inputs(shipped, frame, model.dtypes)
    values = select_target(frame, recipe.target)
    truth = pd.Series(values, name=recipe.target)
    if recipe.is_regression and frame[recipe.target].dtype.kind == "f":
        truth = truth.astype("float64")
    extras = {
        key: _read_extra(frame, name)
        for key, name in (("sample_weight", estimator.sample_weight), ("groups", estimator.groups))
        if name
    }
    table = pd.concat([inputs, truth, *extras.values()], axis=1)
    table = table.loc[:, ~table.columns.duplicated()][[name for name in frame if name in table]]
    table.attrs = inputs.attrs = {"personal": True} if frame.attrs.get("personal") else {}
    native, changed = _call(function, recipe, (table, inputs, truth), extras)
    model.native = native
    model.columns = own_result.choose_columns(native, inputs)
    classes = None if recipe.is_regression else np.unique(values)
    notes = [_try(function, own_result.choose_outputs, model, probes, classes)]
    if changed and not inspect.isfunction(native):
        notes.append(
            f"{function.code.function} changes the column {changed[0]!r} of its input, but the"
            f" model gets it unchanged; {own_result.WRAP_HINT}"
        )
    return model, notes


def _choose_dtype(values: "pd.Series[Any]", stated: str | tuple[Any, ...] | None) -> Any:
    """Return the stated type, or the one that pandas gives such a column when it reads a file."""
    if found := _WORDS.fullmatch(str(stated)):
        kind, *words = found.groups()
        return words, [False, sorted(words)] if kind == "category" else kind
    if stated == "category":
        return [False, sorted(values.dropna().unique().tolist())]
    if stated:
        return stated if isinstance(stated, str) else [True, list(stated)]
    if values.dtype.kind in "iub" and values.notna().all():
        return "bool" if values.dtype.kind == "b" else "int64"
    return {"M": "datetime64[us]", "O": "str"}.get(values.dtype.kind, "float64")


def _restore_inputs(shipped: Any, frame: pd.DataFrame, dtypes: Mapping[str, Any]) -> pd.DataFrame:
    try:
        inputs: pd.DataFrame = shipped.restore_types(select_inputs(frame, list(dtypes)), dtypes)
    except (TypeError, ValueError) as error:
        raise InvalidValueError(
            f"cannot get its columns in the types of `estimator.dtypes` ({type(error).__name__})",
            hint="use a pandas type that fits each column, such as category or float32",
            code="InvalidEstimatorParameters",
        ) from None
    return inputs


def _read_extra(frame: pd.DataFrame, name: str) -> "pd.Series[Any]":
    """Return weights or groups. Reviewed rows may lack them, and get the median or a new group."""
    values = select_inputs(frame, [name])[name].reset_index(drop=True)
    return values.fillna(values.median() if values.dtype.kind == "f" else "")


def _call(
    function: LoadedFunction, recipe: Recipe, data: tuple[Any, Any, Any], extras: Mapping[str, Any]
) -> tuple[Any, list[str]]:
    """Return the function's model, and the features that it has changed in place."""
    (table, inputs, truth), (count, named) = data, _choose_arguments(function, recipe, extras)
    settings = {key: named.pop(key) for key in named.keys() - function.parameters if not count}

    def call(rows: pd.DataFrame, *rest: Any, **options: Any) -> tuple[Any, list[str]]:
        if torch := sys.modules.get("torch"):
            torch.manual_seed(recipe.seed)
        result = function.function(*(rows, *rest)[:count], **options)
        if not count and hasattr(result, "set_params") and not _is_fitted(result):
            _fit_object(result.set_params(**settings), rows.copy(), rest[0], extras)
        elif not count:
            result = _NO_ROWS
        changed = [name for name in inputs if name in rows and not rows[name].equals(inputs[name])]
        return own_result.read_graph(result), changed

    given = (table,) if count == 1 else (inputs, truth)
    result, changed = replace(function, function=call)(*given, **named)
    if result is _NO_ROWS:
        raise InvalidValueError(
            "takes no rows, so it must return an unfitted scikit-learn object",
            hint="add a parameter for the training rows, and use it instead of reading data",
            code="NotAnEstimator",
        )
    return own_result.find_model(result), changed


def _is_fitted(estimator: Any) -> bool:
    with suppress(NotFittedError):
        check_is_fitted(estimator)
        return True
    return False


def _choose_arguments(
    function: LoadedFunction, recipe: Recipe, extras: Mapping[str, Any]
) -> tuple[int, dict[str, Any]]:
    """Return how many tables the function takes, and its keyword arguments."""
    parameters = inspect.signature(function.function).parameters
    required = [
        name
        for name, one in parameters.items()
        if one.default is one.empty and one.kind not in {one.VAR_POSITIONAL, one.VAR_KEYWORD}
    ]
    named: dict[str, Any] = {name: recipe.seed for name in _SEEDS if name in required}
    named |= {name: one for name, one in extras.items() if name in parameters}
    named |= copy.deepcopy(recipe.estimator.parameters)
    wanted = [name for name in required if name not in named]
    if wanted[2:]:
        raise InvalidValueError(
            f"needs the argument {wanted[2]!r}, but Sluice passes only a table, or X and y",
            hint="set it under `estimator.parameters`, or give it a default",
            code="MissingParameter",
        )
    if wanted[1:] and (unused := extras.keys() - parameters.keys()):
        raise InvalidValueError(
            f"has no parameter {min(unused)!r}", hint="add it", code="UnknownParameter"
        )
    return len(wanted), named


def _fit_object(
    estimator: Any, inputs: pd.DataFrame, truth: Any, extras: Mapping[str, Any]
) -> None:
    columns = own_result.choose_columns(estimator, inputs)
    routed = {_route(estimator, name) or name: one.to_numpy() for name, one in extras.items()}
    estimator.fit(inputs[columns], truth, **routed)


def _route(estimator: Any, name: str) -> str | None:
    """Return the fit parameter that reaches the final estimator's weights, or a search's groups."""
    if isinstance(estimator, Pipeline):
        step, last = estimator.steps[-1]
        inner = _route(last, name)
        return inner and f"{step}__{inner}"
    if has_fit_parameter(estimator, name) or (name == "groups" and hasattr(estimator, "cv")):
        return name
    inner = getattr(estimator, "regressor", getattr(estimator, "estimator", None))
    return None if inner is None else _route(inner, name)


def _try(function: LoadedFunction, check: Any, *arguments: Any) -> Any:
    """Run a check that calls the model, under the function's time limit."""

    def guard(*given: Any) -> Any:
        try:
            return check(*given)
        except InvalidValueError as error:  # it is not the model's own exception
            return error

    try:
        result = replace(function, function=guard)(*arguments)
    except OwnCodeError as error:
        if error.code != "FunctionFailed":
            raise
        raise function.build_error(
            f"returned a model that cannot predict: {error.problem}",
            hint=own_result.WRAP_HINT,
            code="FunctionFailed",
        ) from None
    if isinstance(result, InvalidValueError):
        raise result
    return result


def _predict_repeatably(model: Any, probes: pd.DataFrame) -> Any:
    expected = own_result.predict_scores(model, probes)
    is_close = partial(own_result.is_close, scale=_measure(expected))
    if not is_close(own_result.predict_scores(model, probes), expected):
        raise InvalidValueError(
            "returned a model whose predictions are random",
            hint="remove the randomness from predictions, for example with `model.eval()`",
            code="RowDependentPrediction",
        )
    for row in range(0, len(probes), max(1, len(probes) // _SINGLE_PROBES)):
        if not is_close(own_result.predict_scores(model, probes.iloc[[row]]), expected[[row]]):
            raise InvalidValueError(
                "returned a model whose prediction for a row depends on the other rows",
                hint="compute means, codes and counts in training and reuse them, because a request"
                " may have only one row",
                code="RowDependentPrediction",
            )
    return expected


def _measure(predictions: Any) -> float:
    return float(np.abs(predictions[np.isfinite(predictions)]).mean())


def _reload(model: Any, probes: pd.DataFrame, expected: Any) -> Any:
    """Load the model with newly imported modules, and require the same predictions."""
    try:
        loaded = pickle.loads(pickle.dumps(model))  # noqa: S301 - pickled here
        found = own_result.predict_scores(loaded, probes)
        problem = "" if own_result.is_close(found, expected, _measure(expected)) else "differs"
    except Exception as error:  # noqa: BLE001 - the team's code, whose message may quote data
        problem = f"raises {type(error).__name__}"
    if problem:
        raise InvalidValueError(
            f"returned a model that {problem} after it is stored and loaded",
            hint="keep what it learned in the returned object instead of global variables or files",
            code="UnsavedCode",
        )
    return loaded


@contextmanager
def _refuse_tables() -> Iterator[None]:
    """Keep the function from opening a table by accident, since it may include the hold-out."""
    _install_hook()
    read = pq.read_table

    def check_and_read(source: Any, *arguments: Any, **options: Any) -> Any:
        """Check a file that pandas reads through Arrow, which raises no audit event."""
        if isinstance(name := getattr(source, "name", source), str | os.PathLike):
            _check_access("open", (name, "r", 0))
        return read(source, *arguments, **options)

    _GUARDED[:], pq.read_table = [Path(sys.prefix)], check_and_read
    try:
        yield
    finally:
        _GUARDED[:], pq.read_table = [], read


@cache
def _install_hook() -> None:
    sys.addaudithook(_check_access)


def _check_access(event: str, arguments: tuple[Any, ...]) -> None:
    if not _GUARDED or event not in {"open", "sqlite3.connect"} or isinstance(arguments[0], int):
        return
    path = Path(os.path.realpath(os.fsdecode(arguments[0])))
    is_written = event == "open" and arguments[2] & os.O_WRONLY
    is_exempt = path.is_relative_to(_GUARDED[0]) or {"site-packages", ".cache"} & {*path.parts}
    if is_written or is_exempt or path.suffix in {".py", ".pyc"} or not path.is_file():
        return
    guarded, _GUARDED[:] = _GUARDED[:], []
    try:
        with path.open("rb") as file:  # the tables of a run have no suffix
            is_table = file.read(4) == b"PAR1" or _TABLE.fullmatch(path.name.lower())
    finally:
        _GUARDED[:] = guarded
    if is_table:
        raise PermissionError(
            f"a training function must not read {path}, which may include the hold-out; use the"
            " rows that it receives, and add other tables under `joins`"
        )
