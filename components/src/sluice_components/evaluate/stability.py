"""Checks that predictions are neither constant nor overly sensitive to noise."""

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from sluice_components.evaluate.importance import draw_rows
from sluice_components.evaluation_report import CheckResult, CheckState
from sluice_components.holdout_predictions import (
    AnyPredictions,
    RegressionPredictions,
    predict_again,
)
from sluice_components.project.checks import StabilityCheck

_SAME: Final = 1e-9
"""The relative tolerance within which two predictions are equal."""


def check_constant(
    model: Any, said: AnyPredictions, learned: pd.DataFrame, *, is_refused: bool
) -> CheckResult:
    """Check whether all rows get the same prediction and scores.

    Args:
        model: The fitted pipeline.
        said: Its predictions for the hold-out.
        learned: Training inputs, which are also predicted if the hold-out predictions are constant.
        is_refused: Whether a constant model fails the check.
    """
    if not _is_constant(said):
        reason, state = "predictions vary between rows", CheckState.PASSED
    elif not _is_constant(predict_again(model, learned, said.at(np.zeros(len(learned), int)))):
        reason = f"all {said.rows:,} hold-out rows get the same prediction; hold out more rows"
        state = CheckState.WARNING
    else:
        state = CheckState.WARNING
        reason = (
            "this model predicts the same value for every row, regardless of the features; try "
            "other features or another estimator"
        )
        if is_refused and not type(model[-1]).__module__.startswith("sklearn.dummy"):
            reason += ", or allow it with `constant: false` under `checks`"
            state = CheckState.FAILED
    return CheckResult(name="constant", state=state, reason=reason)


def _is_constant(said: AnyPredictions) -> bool:
    scores: NDArray[Any] | None = None
    if not isinstance(said, RegressionPredictions):
        scores = said.ranking
    answers = said.predicted if scores is None else scores
    return bool(np.allclose(answers, answers[:1], rtol=_SAME, atol=_SAME**2))


def check_stability(
    model: Any,
    inputs: pd.DataFrame,
    numeric: Sequence[str],
    said: AnyPredictions,
    rule: StabilityCheck | None,
) -> CheckResult | None:
    """Check how much noise changes the predictions. Return None without numeric features."""
    if not numeric:
        return None
    limits, random = rule or StabilityCheck(), np.random.default_rng(0)
    rows = draw_rows(len(inputs), len(inputs.columns), random)
    shaken, known = inputs.iloc[rows].copy(), said.at(rows)
    for name in numeric:
        shaken[name] = add_noise(shaken[name].to_numpy(), limits.noise, random)
    changed = _measure_change(known, predict_again(model, shaken, known))
    what = f"{changed:.1%} of the predictions change class"
    if isinstance(said, RegressionPredictions):
        what = f"predictions move by {changed:.1%} of the target's standard deviation"
    reason = (
        f"{what} when numeric features change by {limits.noise:.1%} of"
        f" their standard deviation (limit: {limits.maximum:.1%})"
    )
    if changed <= limits.maximum:
        return CheckResult(name="stability", state=CheckState.PASSED, reason=reason)
    state = CheckState.WARNING if rule is None else CheckState.FAILED
    reason += "; regularize the model, for example with larger leaves or a stronger penalty"
    return CheckResult(name="stability", state=state, reason=reason)


def add_noise(
    values: NDArray[np.float64], noise: float, random: np.random.Generator
) -> NDArray[np.float64]:
    """Return the column with Gaussian noise added, clipped to its range.

    Missing values stay missing and integers stay integers. Zeros are unchanged, because they often
    mean "none".
    """
    known = values[np.isfinite(values)]
    if not len(known):
        return values
    shaken = values + random.normal(0, noise * known.std(), len(values))
    if not (known % 1).any():
        shaken = np.round(shaken)
    return np.where(values == 0, values, np.clip(shaken, known.min(), known.max()))


def _measure_change(before: AnyPredictions, after: AnyPredictions) -> float:
    """Return the share of changed classes, or the mean change in target standard deviations."""
    if isinstance(before, RegressionPredictions):
        spread = float(before.truth.std()) or 1.0
        return float(np.abs(after.predicted - before.predicted).mean()) / spread
    return float((after.predicted != before.predicted).mean())
