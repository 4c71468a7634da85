"""Comparison with the model in charge, row by row on the same hold-out.

The new model must be shown to be not worse by more than the margin: the whole paired interval has
to lie above it. That the champion is unreadable is no proof, so it counts against the new model.
"""

import pickle
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.base import is_regressor
from sluice_package.contract import PredictionInterval
from sluice_package.errors import PackageError
from sluice_package.model_loader import load_model
from sluice_package.package import ModelPackage
from sluice_package.portable.output_rule import NO_RULE, OutputRule

from sluice_components.evaluate.confidence_interval import paired_interval
from sluice_components.evaluate.metrics import LESS_IS_BETTER, measure
from sluice_components.evaluate.predictions import (
    AnyPredictions,
    find_classes,
    predict_holdout,
    predict_numbers,
)
from sluice_components.evaluation_report import ChampionResult, Comparison
from sluice_components.model_inputs import select_inputs
from sluice_components.project.config import Champion

MODEL_FILE = "model.pkl"

NOT_ASKED = Comparison(
    standing=ChampionResult.NOT_ASKED,
    reason="the project compares with no champion; add `champion` to the project file to do so",
)
NO_CHAMPION = Comparison(
    standing=ChampionResult.NO_CHAMPION,
    reason="no champion yet: no version is in charge under this name, so there is nothing to "
    "compare with",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ChampionPackage:
    """The package in charge, as the registry knows it."""

    folder: Path
    digest: str | None = None
    """As registered; None where the registry has none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChampionModel:
    """A champion that was verified and loaded."""

    digest: str
    model: Any
    features: tuple[str, ...]
    is_regression: bool = False
    interval: PredictionInterval | None = None
    rule: OutputRule = NO_RULE


@dataclass(frozen=True, slots=True, kw_only=True)
class Challenger:
    """The new model, and the hold-out on which both are compared."""

    model: Any
    frame: pd.DataFrame
    inputs: pd.DataFrame
    truth: NDArray[Any]
    """Canonical texts; numbers of a regression."""
    interval: PredictionInterval | None = None
    rule: OutputRule = NO_RULE

    @property
    def is_regression(self) -> bool:
        """Whether it predicts numbers."""
        return bool(is_regressor(self.model))


def compare_with_champion(
    package: ChampionPackage | None, rule: Champion | None, challenger: Challenger, seed: int
) -> Comparison:
    """How the new model stands against the champion's package, if there is one."""
    if rule is None:
        return NOT_ASKED
    if package is None:
        return NO_CHAMPION
    try:
        champion = load_champion(package.folder, package.digest)
        if obstacle := _find_obstacle(challenger, champion):
            return _not_comparable(f"{obstacle}, or take `champion` out of the project")
        return _compare(rule, champion, _predict_both(challenger, champion), seed)
    except PackageError as wrong:
        return _not_comparable(f"its package is not usable: {wrong}")
    except (ValueError, TypeError, AttributeError, ImportError) as wrong:
        return _not_comparable(f"it cannot predict this hold-out: {wrong}")


def _find_obstacle(challenger: Challenger, champion: ChampionModel) -> str:
    """Why the two cannot be compared, with the way out; empty if they can."""
    if champion.is_regression != challenger.is_regression:
        kinds = ("a classifier", "the new model predicts numbers")
        if champion.is_regression:
            kinds = ("a regression", "the new model predicts classes")
        return f"it is {kinds[0]}, and {kinds[1]}; register this one under another name"
    absent = [name for name in champion.features if name not in challenger.frame.columns]
    if absent:
        return f"it needs the column {absent[0]!r}, which `schema` does not keep; keep it"
    return ""


def load_champion(folder: Path, digest: str | None = None) -> ChampionModel:
    """The model of a package, unpickled only after its files and digest were compared.

    Raises:
        PackageError: The folder is no package, its content differs, or its digest is another.
    """
    package = ModelPackage.open(folder, expect_digest=digest)
    if package.is_imported:
        model = load_model(package)
    else:
        package.import_code()
        model = pickle.loads(package.read(MODEL_FILE))  # noqa: S301 - verified above
    contract = package.contract
    return ChampionModel(
        digest=package.digest,
        model=model,
        features=tuple(column.name for column in contract.input.columns),
        is_regression=not contract.classes,
        interval=contract.interval,
        rule=contract.rule,
    )


load_opponent = load_champion
"""Its name in the first release."""


def _predict_both(
    challenger: Challenger, champion: ChampionModel
) -> tuple[AnyPredictions, AnyPredictions]:
    ours, truth = challenger.inputs, challenger.truth
    theirs = select_inputs(challenger.frame, champion.features)
    if challenger.is_regression:
        return (
            predict_numbers(challenger.model, ours, truth, challenger.interval, challenger.rule),
            predict_numbers(champion.model, theirs, truth, champion.interval, champion.rule),
        )
    both = np.append(truth, find_classes(champion.model, truth))
    classes = find_classes(challenger.model, both, challenger.rule.positive)
    return (
        predict_holdout(challenger.model, ours, truth, classes, challenger.rule),
        predict_holdout(champion.model, theirs, truth, classes, champion.rule),
    )


def _compare(
    rule: Champion, champion: ChampionModel, pair: tuple[AnyPredictions, AnyPredictions], seed: int
) -> Comparison:
    value, champion_value = (measure(rule.metric, predictions) for predictions in pair)
    interval = paired_interval(rule.metric, pair, rule.confidence, seed)
    if value is None or champion_value is None or interval is None:
        return _not_comparable(f"{rule.metric} cannot be measured for both on this hold-out")
    turn = -1 if rule.metric in LESS_IS_BETTER else 1
    passed = interval.low >= -rule.margin
    return Comparison(
        standing=ChampionResult.NOT_WORSE if passed else ChampionResult.NOT_PROVEN,
        reason=_format_interval(rule, interval.low, interval.high, passed=passed),
        champion=champion.digest,
        metric=rule.metric,
        value=value,
        champion_value=champion_value,
        difference=turn * (value - champion_value),
        low=interval.low,
        high=interval.high,
        margin=rule.margin,
        confidence=rule.confidence,
        method=interval.method,
    )


def _format_interval(rule: Champion, low: float, high: float, *, passed: bool) -> str:
    interval = f"{rule.metric} differs by {low:+.4f} to {high:+.4f} ({rule.confidence:.0%})"
    if passed:
        return f"{interval}: not worse than the champion by more than {rule.margin:g}"
    return (
        f"{interval}, which reaches below -{rule.margin:g}: that it is worse than the champion by "
        "more cannot be ruled out; improve it, hold out more rows, or widen `champion.margin`"
    )


def _not_comparable(reason: str) -> Comparison:
    return Comparison(standing=ChampionResult.NOT_COMPARABLE, reason=f"not comparable: {reason}")
