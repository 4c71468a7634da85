"""The monitoring baseline of an imported model: the sample's profile and its metrics."""

from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_base.text import Text
from sluice_package.contract import Contract
from sluice_package.imported.model import ImportedModel
from sluice_package.objective import (
    Objective,
    infer_objective,
)
from sluice_package.predictor import Predictions
from sluice_package.profile import AnswerProfile, Profile, profile_frame

from sluice_components.evaluate.baseline import build_constant, check_baseline
from sluice_components.evaluate.metrics import measure_all
from sluice_components.evaluate.performance import measure_performance
from sluice_components.evaluation_report import CheckState, round_metrics
from sluice_components.holdout_predictions import (
    AnyPredictions,
    class_texts,
    find_classes,
    predict_holdout,
    predict_numbers,
)
from sluice_components.imported.request import ModelImportError
from sluice_components.imported.sample import format_names
from sluice_components.model_inputs import class_text
from sluice_components.objective import (
    apply_objective,
    apply_stated,
    measure_error_cap,
)
from sluice_components.package.stage import hide_texts
from sluice_components.project.target import StatedObjective
from sluice_components.quantile import find_loss, find_quantile
from sluice_components.row_units import RowUnits

_REMEDY: Final = (
    "check that its scalers and encoders were saved with it in one pipeline, and check the order "
    "of --features and --classes"
)


def build_profile(
    contract: Contract, rows: pd.DataFrame, said: Predictions, hidden: list[str]
) -> Profile:
    """Profile the inputs and predictions. Without a target column, predictions replace it."""
    output = rows[contract.target] if contract.target in rows else pd.Series(said.predictions)
    if contract.classes:
        output = output.map(class_text, na_action="ignore")
        confidences = None if said.confidences is None else np.array(said.confidences)
        answers = AnswerProfile.from_classes([*map(class_text, said.predictions)], confidences)
    else:
        answers = AnswerProfile.from_numbers(np.array(said.predictions, dtype=np.float64))
    profiled = hide_texts(contract.profiled, hidden)
    profile = profile_frame(rows.assign(**{contract.target: output}), profiled)
    return profile.model_copy(update={"answers": answers})


def measure_quality(
    model: ImportedModel,
    contract: Contract,
    rows: pd.DataFrame,
    units: RowUnits,
    stated: StatedObjective | None,
    warnings: list[str],
) -> dict[str, Any]:
    """Return the package's metrics, computed on the rows that have a target value."""
    target, said = contract.target, None
    times = units.at(rows[target].notna().to_numpy()).times
    rows = rows.dropna(subset=target)
    if rows.empty:
        raise ModelImportError(
            f"the target {target!r} has no values in the sample",
            hint=Text("omit {--target}"),
            code="EmptyTarget",
        )
    if contract.classes:
        truth = class_texts(rows[target].to_numpy())
        _check_truth(
            contract, int((~pd.Series(truth).isin(contract.classes)).sum()), len(rows), warnings
        )
        said = predict_holdout(model, rows, truth, find_classes(model, truth))
    found: AnyPredictions = said or predict_numbers(model, rows, rows[target].to_numpy())
    if stated and stated.quantile:
        found = apply_objective(found, Objective(goal=stated.goal).with_quantile(stated.quantile))
    metrics = measure_all(found)
    if constant := build_constant(truth if contract.classes else found.truth, found):
        check = check_baseline(found, constant, metrics, remedy=_REMEDY)
        if check.state is not CheckState.PASSED:
            warnings.append(check.reason)
    return {
        "rows": len(rows),
        "metrics": round_metrics(metrics),
        "performance": measure_performance(found, times).model_dump(mode="json"),
    }


def build_objective(
    model: ImportedModel,
    contract: Contract,
    profile: Profile,
    rows: pd.DataFrame,
    stated: StatedObjective | None,
) -> Objective:
    """Return the stated objective, or infer it from the sample.

    Raises:
        TargetError: The stated objective does not fit the model's classes.
        ModelImportError: It requires probabilities, which the model lacks.
    """
    counts = getattr(profile.columns[contract.target], "categories", {})
    classes = {name: counts.get(name, 0) for name in contract.classes}
    objective = apply_stated(infer_objective(contract, profile, {}, {}), stated, classes)
    if objective.needs_scores and not objective.has_probabilities:
        what = "a capacity" if objective.capacity else "the objective `score`"
        raise ModelImportError(
            f"{what} requires probabilities, but the model has none",
            hint=Text("change {--objective}"),
            code="NoProbabilities",
        )
    if contract.classes:
        return objective
    cap = None
    if contract.target in rows:
        known = rows.dropna(subset=contract.target)
        cap = measure_error_cap(predict_numbers(model, known, known[contract.target].to_numpy()))
    loss = find_loss(model)
    quantile = (stated.quantile if stated else None) or find_quantile(model)
    return objective.model_copy(update={"loss": loss, "error_cap": cap}).with_quantile(quantile)


def _check_truth(contract: Contract, strange: int, rows: int, warnings: list[str]) -> None:
    problem = (
        f"the target {contract.target!r} is not one of the model's classes "
        f"({format_names(contract.classes)}) in {strange:,} of {rows:,} rows"
    )
    hint = Text("list the class names in this order with {--classes}, or correct {--target}")
    if strange > rows / 2:
        raise ModelImportError(problem, hint=hint, code="TargetClassMismatch")
    if strange:
        warnings.append(problem + "; " + hint)
