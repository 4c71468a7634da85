"""Runs the model checks that go beyond metrics, in report order."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import pandas as pd

from sluice_components.evaluate.baseline import ConstantAnswer, check_baseline
from sluice_components.evaluate.leakage_hints import check_leakage
from sluice_components.evaluate.slices import Groups, check_fairness
from sluice_components.evaluate.stability import check_constant, check_stability
from sluice_components.evaluation_report import CheckResult, Importance
from sluice_components.holdout_predictions import AnyPredictions
from sluice_components.project.checks import Checks
from sluice_components.project.metrics import RegressionMetric

_PLAUSIBLE: Final = 0.1
"""A forecast with a smaller share of the baseline's error may be leaking its target."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExaminedModel:
    """A model and its evaluation results so far."""

    model: Any
    inputs: pd.DataFrame
    """The inputs of the hold-out, or of a sample if it is large."""
    answered: AnyPredictions
    """The predictions for `inputs`."""
    learned: pd.DataFrame
    """The inputs of a sample of training rows."""
    said: AnyPredictions
    metrics: Mapping[str, float]
    constant: ConstantAnswer | None
    importances: Sequence[Importance]
    numeric: Sequence[str]
    """Features that are used as numbers."""
    groups: Groups


def _is_near_baseline(one: ExaminedModel) -> bool:
    """Return whether a baseline column explains a high score, as it does for unequal series."""
    if not (one.constant and one.constant.column):
        return False
    name = RegressionMetric.MEAN_ABSOLUTE_ERROR
    return one.metrics[name] > _PLAUSIBLE * one.constant.measure([name]).metrics[name]


def run_checks(one: ExaminedModel, wanted: Checks) -> tuple[CheckResult, ...]:
    """Run all applicable checks and return their results."""
    found = [
        check_constant(one.model, one.said, one.learned, is_refused=wanted.constant),
        None
        if one.constant is None
        else check_baseline(one.said, one.constant, one.metrics, wanted.baseline),
        check_stability(one.model, one.inputs, one.numeric, one.answered, wanted.stability),
        None if wanted.fairness is None else check_fairness(one.groups, one.said, wanted.fairness),
        None
        if wanted.leakage is None and _is_near_baseline(one)
        else check_leakage(one.model, one.inputs, one.answered, one.importances, wanted.leakage),
    ]
    return tuple(result for result in found if result is not None)
