"""Detects signs of target leakage: features that are known only after the outcome.

These are only hints, because an easy task looks the same.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np
import pandas as pd

from sluice_components.evaluate.importance import draw_rows, importance_metric
from sluice_components.evaluate.metrics import measure
from sluice_components.evaluation_report import CheckResult, CheckState, Importance, format_value
from sluice_components.filled_cells import find_only_class
from sluice_components.holdout_predictions import AnyPredictions, Predictions, predict_again
from sluice_components.project.checks import LeakageCheck
from sluice_components.project.metrics import AnyMetric, Metric

_GOOD: Final = 0.8
"""One dominant feature is suspicious above this score, where 0 is random and 1 is perfect."""
_DWARFS: Final = 20.0
"""The ratio between the top two importances above which the first feature is suspicious."""
_MANY_CLASSES: Final = 10
_FEW_ERRORS: Final = 0.01


def check_leakage(
    model: Any,
    inputs: pd.DataFrame,
    said: AnyPredictions,
    importances: Sequence[Importance],
    rule: LeakageCheck | None,
) -> CheckResult:
    """Check whether the score, or a single feature's contribution, is suspiciously high."""
    hints = tuple(_find_hints(model, inputs, said, importances, rule))
    if not hints:
        reason = "neither the score nor a single feature is suspiciously good"
        return CheckResult(name="leakage", state=CheckState.PASSED, reason=reason)
    advice = "check for target leakage: all features must be known at prediction time"
    state = CheckState.WARNING if rule is None else CheckState.FAILED
    return CheckResult(name="leakage", state=state, reason=f"{', and '.join(hints)}; {advice}")


def _find_hints(
    model: Any,
    inputs: pd.DataFrame,
    said: AnyPredictions,
    importances: Sequence[Importance],
    stated: LeakageCheck | None,
) -> Iterator[str]:
    rule, random = stated or LeakageCheck(), np.random.default_rng(0)
    rows = draw_rows(len(inputs), len(inputs.columns), random)
    some, known = inputs.iloc[rows].reset_index(drop=True), said.at(rows)
    metric = importance_metric(known)
    score, chance = measure(metric, known) or 0.0, _find_chance(metric, known)
    if score >= rule.score and (stated is not None or not _confuses_classes(known)):
        yield f"{metric} {format_value(score)} is suspiciously high"
    if isinstance(said, Predictions):
        yield from _find_late_columns(inputs, said)
    if len(importances) == 1 or score - chance < _GOOD * (1 - chance):
        return
    first, second = importances[:2]
    # all other features come from another row
    mixed = some.iloc[random.permutation(len(some))].reset_index(drop=True)
    mixed[first.feature] = some[first.feature]
    alone = measure(metric, predict_again(model, mixed, known)) or 0.0
    if alone - chance >= rule.share * (score - chance):
        yield (
            f"{first.feature!r} alone reaches {metric} {format_value(alone)}, while all features "
            f"together reach {format_value(score)}"
        )
    elif first.mean > _DWARFS * max(second.mean, 0.0):
        yield f"{first.feature!r} is more than {_DWARFS:g} times as important as any other feature"


def _confuses_classes(said: AnyPredictions) -> bool:
    """Return whether a model with many classes makes errors, which its ROC AUC can hide."""
    if not isinstance(said, Predictions) or len(said.classes) < _MANY_CLASSES:
        return False
    return bool((said.predicted != said.truth).mean() > _FEW_ERRORS)


def _find_late_columns(inputs: pd.DataFrame, said: Predictions) -> Iterator[str]:
    """Yield a hint for each feature that is present, or missing, for only one class."""
    for name in inputs.columns:
        is_filled = inputs[name].notna().to_numpy()
        for what, rows in (("filled in", is_filled), ("empty", ~is_filled)):
            only = find_only_class(rows, said.truth)
            if only is not None:
                yield f"{name!r} is {what} only where the target is {said.classes[only]!r}"
                break


def _find_chance(metric: AnyMetric, said: AnyPredictions) -> float:
    """Return the score that is achievable without any features."""
    if metric is Metric.ACCURACY and isinstance(said, Predictions):
        return float(np.bincount(said.truth).max() / said.rows)
    return 0.5 if metric is Metric.ROC_AUC else 0.0
