"""Compiles a model, compares it with the original, and writes the result into a package.

Invariant: a package has a `model.onnx` only if no compared row differs.
"""

import logging
import math
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from onnx import ModelProto
from sluice_package.atomic_write import write_atomically
from sluice_package.compiled import CheckRows, Comparison, Compilation
from sluice_package.contract import Contract
from sluice_package.digest import canonical_json
from sluice_package.layout import COMPILED, ONNX_MODEL
from sluice_package.portable.session import (
    TOLERANCE,
    CompiledModel,
    Outputs,
    SessionError,
    import_runtime,
    measure_differences,
)
from sluice_package.portable.session_inputs import Array, Columns
from sluice_package.predictor import predict_is_argmax
from sluice_package.schema import Column, ColumnType
from sluice_package.thread_warnings import ignore_warnings

from sluice_components.compile.conversion import Conversion, convert_model, plan_inputs
from sluice_components.compile.graph import NotCompiledError

_LOG: Final = logging.getLogger(__name__)

_ASKED_ALONE: Final = 12
"""Limit on rejected rows to compare. Each needs its own call, as the original fails per batch."""
_NOISE: Final = 1e-9
"""Smaller differences depend on threads and processors, and must not affect a digest."""

CHECK_ROWS: Final = 8
_MIXED_ROWS: Final = 1000
_MAX_ODD_CELLS: Final = 1_000_000
"""Limits memory use. For a table with hundreds of columns, only some edge values are tried."""
_NUMBERS: Final = (0.0, -0.0, 1.0, -1.0, 1e-300, 2.0**24 + 1, 1e18, -1e18, 1e300, -1e300)
_TEXTS: Final = ("never seen before", "", " ", "nan", "İß ΣΑΣ 東京_1 x\0y")
_TIMES: Final = (
    "0001-01-01",
    "1900-03-01",
    "1969-12-31T23:59:59.999999",
    "2000-02-29T12:00",
    "2100-02-28T23:00",
    "9999-12-31T23:59:59",
)
_LARGEST_INTEGER: Final = 9e18
_LARGEST_TIME: Final = 2.5e17
"""Microseconds from 1970 to shortly before the year 10000."""


def compile_model(
    model: Any,
    contract: Contract,
    rows: pd.DataFrame,
    folder: Path,
    graph: ModelProto | None = None,
) -> Compilation:
    """Write `compiled.json` and, if the predictions match, `model.onnx`.

    A failure is recorded as a reason instead of being raised.

    Args:
        model: The original model.
        contract: The model's contract.
        rows: Data with the input columns, usually the hold-out. No row is written.
        folder: Directory of a package that is not sealed yet.
        graph: An existing ONNX model with the tensors listed in docs/internals/compilation.md.
    """
    try:
        with ignore_warnings():  # probes overflow on purpose
            conversion = _convert(model, contract, graph)
            compilation = _compare(model, contract, read_columns(rows, contract), conversion)
    except Exception as error:  # noqa: BLE001 - a converter must never fail a training run
        _LOG.debug("The model is not compiled", exc_info=True)
        compilation = Compilation(reason=_explain_error(error))
    else:
        if compilation.is_compiled:
            write_atomically(folder / ONNX_MODEL, conversion.content)
    write_atomically(folder / COMPILED, canonical_json(compilation.model_dump(mode="json")) + b"\n")
    return compilation


def _convert(model: Any, contract: Contract, graph: ModelProto | None) -> Conversion:
    if graph is None:
        return convert_model(model, contract)
    content = graph.SerializeToString(deterministic=True)
    return Conversion(content=content, inputs=plan_inputs(contract))


def _compare(model: Any, contract: Contract, data: Columns, conversion: Conversion) -> Compilation:
    if not len(next(iter(data.values()))):
        raise NotCompiledError(
            "there are no rows on which to compare the ONNX model with the original", code="NoRows"
        )
    classes = tuple(np.asarray(model.classes_).tolist()) if contract.classes else ()
    description = {"inputs": conversion.inputs.model_dump(), "classes": classes}
    compiled = CompiledModel(conversion.content, description)
    found, probes = compiled.run(data), build_probes(contract, data, conversion)
    scale = None if classes else _measure_scale(found)
    on_data = _summarize_differences(find_differences(model, data, found, scale, contract))
    on_probes = _summarize_differences(
        find_differences(model, probes, compiled.run(probes), scale, contract)
    )
    reason = _explain_differences(on_data, on_probes)
    return Compilation(
        reason=reason,
        holdout=on_data,
        probes=on_probes,
        tolerance=TOLERANCE,
        scale=scale,
        runtime=import_runtime().__version__,
        inputs=conversion.inputs,
        classes=classes,
        check=None if reason else _answer(compiled, _build_check_rows(contract, conversion)),
    )


def _explain_differences(on_data: Comparison, on_probes: Comparison) -> str | None:
    if not on_data.different_rows and not on_probes.different_rows:
        return None
    return (
        f"the ONNX model's predictions differ from the original's on {on_data.different_rows:,} "
        f"of {on_data.rows:,} data rows and {on_probes.different_rows:,} of {on_probes.rows:,} "
        "generated probe rows"
    )


def _explain_error(raised: Exception) -> str:
    """Describe an error without library messages, which may hold URLs, paths or personal data."""
    if isinstance(raised, NotCompiledError):
        return str(raised)
    if isinstance(raised, SessionError):
        return f"ONNX Runtime cannot run the converted model ({type(raised.__cause__).__name__})"
    return f"the conversion to ONNX raised {type(raised).__name__}"


def _answer(compiled: CompiledModel, columns: Columns) -> CheckRows:
    outputs = asdict(compiled.run(columns))
    return CheckRows(
        columns={name: _to_json(values) for name, values in columns.items()},
        outputs={name: _round(one).tolist() for name, one in outputs.items() if one is not None},
    )


def _to_json(values: Array) -> list[Any]:
    plain = (values.astype(str) if values.dtype.kind == "M" else values).astype(object)
    plain[pd.isna(values)] = None
    return list(plain)


def _round(values: Array) -> Array:
    """Round to eight digits, on which processors agree. Non-finite values become 0.

    The outputs of a rejected row do not matter.
    """
    if values.dtype.kind != "f":
        return values
    return np.char.mod("%.8g", np.nan_to_num(values, posinf=0, neginf=0)).astype(np.float64)


def find_differences(
    model: Any,
    columns: Columns,
    found: Outputs,
    scale: float | None,
    contract: Contract | None = None,
) -> Array:
    """Return the difference between the original and compiled outputs for each compared row.

    If the contract has a threshold, the classes are compared after applying it.

    Raises:
        NotCompiledError: The original raises on rows that the compiled model accepts.
    """
    frame = pd.DataFrame(dict(columns))
    refused, answered = np.flatnonzero(found.refused), np.flatnonzero(~found.refused)
    asked = refused[:: len(refused) // _ASKED_ALONE + 1]
    alone = np.array(
        [0.0 if _refuses(model, frame.iloc[[row]], scale) else np.inf for row in asked.tolist()]
    )
    if not len(answered):
        return alone
    try:
        expected = _ask(model, frame.iloc[answered], scale)
    except Exception as error:  # the message may contain personal data
        raise NotCompiledError(
            f"the original model raises {type(error).__name__} on rows that the schema allows and "
            "the ONNX model accepts; limit the schema to the ranges and categories that the model "
            "supports",
            code="OriginalModelFailed",
        ) from error
    kept = Outputs(
        prediction=found.prediction[answered],
        refused=found.refused[answered],
        probabilities=None if found.probabilities is None else found.probabilities[answered],
    )
    if contract is not None and contract.threshold is not None:
        expected, kept = (one.apply(contract.rule, contract.classes) for one in (expected, kept))
    return np.append(measure_differences(expected, kept, scale), alone)


def _summarize_differences(differences: Array) -> Comparison:
    """Return the summary of the differences that is stored in the package."""
    greatest = differences[np.isfinite(differences)].max(initial=_NOISE)
    return Comparison(
        rows=len(differences),
        different_rows=int((differences > TOLERANCE).sum()),
        difference_bound=float(f"1e{math.ceil(math.log10(greatest))}"),
    )


def _measure_scale(found: Outputs) -> float:
    """Return the median magnitude of the non-zero predictions, to two significant digits."""
    sizes = np.abs(found.prediction[~found.refused & (found.prediction != 0)])
    return float(f"{np.median(sizes):.2g}") if len(sizes) else 1.0


def _refuses(model: Any, row: pd.DataFrame, scale: float | None) -> bool:
    try:
        return bool(_ask(model, row, scale).refused[0])
    except Exception:  # noqa: BLE001 - each library has its own exception types
        return True


def _ask(model: Any, frame: pd.DataFrame, scale: float | None) -> Outputs:
    """Run the original model as a server does, but return the probabilities of all classes."""
    if scale is not None:
        numbers = np.asarray(model.predict(frame), dtype=np.float64).reshape(len(frame))
        return Outputs(prediction=numbers, refused=~np.isfinite(numbers))
    if not hasattr(model, "predict_proba"):
        return Outputs(prediction=_find_classes(model, frame), refused=np.zeros(len(frame), bool))
    probabilities = np.asarray(model.predict_proba(frame), dtype=np.float64)
    is_argmax = predict_is_argmax(model)
    return Outputs(
        prediction=probabilities.argmax(axis=1) if is_argmax else _find_classes(model, frame),
        refused=~np.isfinite(probabilities.sum(axis=1)),
        probabilities=probabilities,
    )


def _find_classes(model: Any, frame: pd.DataFrame) -> Array:
    predicted = pd.Index(np.ravel(model.predict(frame)))
    return np.asarray(pd.Index(model.classes_).get_indexer(predicted))


def read_columns(rows: pd.DataFrame, contract: Contract) -> Columns:
    """Return the input columns of a table as arrays."""
    return {column.name: _to_array(column, rows[column.name]) for column in contract.input.columns}


def build_probes(contract: Contract, data: Columns, conversion: Conversion) -> Columns:
    """Build data rows with one edge value each, rows with half learned values, and empty rows."""
    random, columns = np.random.default_rng(0), contract.input.columns
    odd = [(column.name, value) for column in columns for value in _list_odd(column)]
    chosen = random.permutation(len(odd))[: _MAX_ODD_CELLS // len(columns)]
    rows = random.integers(len(data[columns[0].name]), size=_MIXED_ROWS + len(chosen))
    probes = {name: values[rows] for name, values in data.items()}
    for row, place in enumerate(chosen, _MIXED_ROWS):
        name, value = odd[place]
        probes[name][row] = value
    for column in columns:
        changed = random.permutation(_MIXED_ROWS)[: _MIXED_ROWS // 2]
        if len(learned := _list_learned(column, conversion)):
            probes[column.name][changed] = random.choice(learned, len(changed))
        if column.nullable:
            probes[column.name][changed[::10]] = _to_array(column, [None])
        probes[column.name][:2] = _list_empty(column, probes[column.name][:2])
    return probes


def _build_check_rows(contract: Contract, conversion: Conversion) -> Columns:
    """Sample check rows per column, using no data and no learned values of personal columns."""
    random, columns = np.random.default_rng(0), {}
    for column in contract.input.columns:
        values = _list_learned(column, conversion)
        if column.personal or not len(values):
            values = _list_plain(column)
        columns[column.name] = random.choice(values, CHECK_ROWS)
        if column.nullable:
            columns[column.name][-1:] = _to_array(column, [None])
    return columns


def _list_empty(column: Column, usual: Array) -> Array:
    """Return the values for an all-zero row and an all-missing row, where the column allows."""
    is_number = column.type not in {ColumnType.STRING, ColumnType.TIMESTAMP}
    zero = _fit_numbers(column, np.zeros(1)) if is_number else usual[:1]
    return np.append(zero, _to_array(column, [None]) if column.nullable else usual[1:])


def _list_plain(column: Column) -> Array:
    if column.type is ColumnType.STRING:
        return _to_array(column, _TEXTS if column.personal else column.categories or _TEXTS)
    if column.type is ColumnType.TIMESTAMP:
        return np.arange("2020", "2025", 1000, dtype="datetime64[h]").astype("datetime64[us]")
    return _fit_numbers(column, np.linspace(-2, 2, 21))


def _list_odd(column: Column) -> Array:
    if column.type is ColumnType.STRING:
        values = _to_array(column, column.categories or _TEXTS)
    elif column.type is ColumnType.TIMESTAMP:
        values = np.array(_TIMES, dtype="datetime64[us]")
    else:
        values = _fit_numbers(column, np.array(_NUMBERS))
    return np.append(values, _to_array(column, [None])) if column.nullable else values


def _list_learned(column: Column, conversion: Conversion) -> Array:
    """Return learned categories, texts of known words, and 32- and 64-bit values around splits."""
    learned = conversion.learned.get(column.name, [])
    if column.type is ColumnType.STRING:
        if any(rule.column == column.name for rule in conversion.inputs.words):
            learned = [
                ", ".join([word.upper(), *learned[at::7]]) for at, word in enumerate(learned)
            ]
        return _to_array(column, column.categories or learned)
    exact = np.unique(np.array(learned, dtype=np.float64))
    if column.type is ColumnType.TIMESTAMP:
        times = exact[np.abs(exact) < _LARGEST_TIME].round().astype(np.int64)
        return np.concatenate([times - 1, times, times + 1]).astype("datetime64[us]")
    exact = exact[np.abs(exact) < np.finfo(np.float32).max]
    if column.type is not ColumnType.FLOAT:
        return _fit_numbers(column, np.concatenate([np.floor(exact), np.ceil(exact)]))
    both: list[Array] = [exact, exact.astype(np.float32)]
    beside = [np.nextafter(one, side) for one in both for side in (-np.inf, np.inf)]
    return _fit_numbers(column, np.concatenate(both + beside))


def _fit_numbers(column: Column, numbers: Array) -> Array:
    """Return the nearest values that the column allows."""
    low = -np.inf if column.minimum is None else column.minimum
    high = np.inf if column.maximum is None else column.maximum
    if column.type is ColumnType.FLOAT:
        return np.clip(numbers, low, high)
    ends = (0, 1) if column.type is ColumnType.BOOLEAN else (-_LARGEST_INTEGER, _LARGEST_INTEGER)
    whole = numbers.round().clip(np.ceil(low), np.floor(high)).clip(*ends)
    return _to_array(column, np.unique(whole))


def _to_array(column: Column, values: "Sequence[Any] | Array | pd.Series[Any]") -> Array:
    series = pd.Series(values)
    if column.type is ColumnType.STRING:
        return series.astype(object).to_numpy(na_value=np.nan)
    if column.type is ColumnType.TIMESTAMP:
        return pd.to_datetime(series, utc=True).dt.tz_localize(None).to_numpy("datetime64[us]")
    if column.nullable or column.type is ColumnType.FLOAT:
        return series.to_numpy(np.float64, na_value=np.nan)
    return series.to_numpy(np.bool_ if column.type is ColumnType.BOOLEAN else np.int64)
