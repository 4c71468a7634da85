"""Row-by-row comparison of the compiled model with the original."""

import math
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_package.compiled import Comparison
from sluice_package.contract import Contract
from sluice_package.portable.session import TOLERANCE, Outputs, measure_differences
from sluice_package.portable.session_inputs import Array, Columns
from sluice_package.predictor import predict_is_argmax

from sluice_components.compile.graph import NotCompiledError

_ASKED_ALONE: Final = 12
"""Limit on rejected rows to compare. Each needs its own call, as the original fails per batch."""
_NOISE: Final = 1e-9
"""Smaller differences depend on threads and processors, and must not affect a digest."""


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


def summarize_differences(differences: Array) -> Comparison:
    """Return the summary of the differences that is stored in the package."""
    greatest = differences[np.isfinite(differences)].max(initial=_NOISE)
    return Comparison(
        rows=len(differences),
        different_rows=int((differences > TOLERANCE).sum()),
        difference_bound=float(f"1e{math.ceil(math.log10(greatest))}"),
    )


def measure_scale(found: Outputs) -> float:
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
