"""The training stage, which fits the single pipeline object that later serves requests."""

import time
import warnings
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd
from sklearn.base import is_regressor
from sklearn.exceptions import ConvergenceWarning
from sklearn.pipeline import Pipeline
from threadpoolctl import threadpool_limits

from sluice_components.errors import SourceError, TargetError, TrainingError
from sluice_components.evaluation_report import pack_report
from sluice_components.model_file import dump_model
from sluice_components.model_inputs import (
    fit_rows,
    read_labelled_rows,
    select_inputs,
    select_target,
    select_truth,
)
from sluice_components.objective import count_classes, require_evident_class
from sluice_components.owners import identify_owners
from sluice_components.parameter import unpack
from sluice_components.prediction_interval import calibrate, choose_calibration_rows
from sluice_components.project.config import as_parameter
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.project.target import Task
from sluice_components.reviewed_rows import drop_reviewed
from sluice_components.step_failure import report_permanent_failure
from sluice_components.train.columns import plan_columns
from sluice_components.train.estimator import build_estimator, match_class_weights
from sluice_components.train.feature_selection import Examples, select_features
from sluice_components.train.own_function import add_columns, build_own_step, import_shipped
from sluice_components.train.own_training import Recipe, fit_own
from sluice_components.train.preprocessing import build_pipeline, use_dense_columns
from sluice_components.train.threshold import ThresholdPlan, tune_threshold

Plain = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class FittedModel:
    """A fitted pipeline and details of its training."""

    learner: str
    """Name of the estimator's class."""
    model: Any
    """A scikit-learn Pipeline that maps a DataFrame of features to classes or numbers."""
    rows: int
    seconds: float
    """Wall time of the fit."""
    warnings: tuple[str, ...]
    """Warnings from scikit-learn, to be shown to the user."""

    def facts(self) -> dict[str, Any]:
        """Return the artifact metadata shown in the Kubeflow UI."""
        return {
            "class": self.learner,
            "rows": self.rows,
            "fit_seconds": round(self.seconds, 3),
            "warnings": list(self.warnings),
        }


def train(
    frame: pd.DataFrame,
    *,
    features: Features,
    target: str,
    estimator: Estimator,
    seed: int,
    task: str | None = None,
) -> FittedModel:
    """Fit the preprocessing steps and the estimator. The same arguments give the same model.

    Only a training function needs the `task`, because an estimator class implies it.

    Raises:
        OwnCodeError: The training function failed, or returned an unusable model.
        SourceError: A feature or the target is not in the table.
        TrainingError: There are no rows, a feature has no values, or the fit failed.
        TargetError: The target has fewer than two distinct values.
        ProjectError: The estimator cannot be constructed.
    """
    _require_columns(frame, (*features.names, target))
    _require_learnable_rows(frame, features, target, allows_empty=bool(estimator.function))
    if estimator.function:
        assert task is not None, "the plan of a training function has the task"
        started = time.perf_counter()
        recipe = Recipe(
            estimator=estimator,
            features=features.names,
            target=target,
            is_regression=task == Task.REGRESSION,
            seed=seed,
        )
        model, notes = fit_own(frame, recipe)
        seconds = time.perf_counter() - started
        return FittedModel(
            learner=estimator.name, model=model, rows=len(frame), seconds=seconds, warnings=notes
        )
    learner = build_estimator(estimator, seed)
    inputs, truth = select_inputs(frame, features.names), select_truth(frame, target, learner)
    match_class_weights(learner, truth)
    model, width = _build_model(learner, features, inputs, seed)
    started = time.perf_counter()
    messages = _fit(model, inputs, truth, estimator)
    seconds = time.perf_counter() - started
    model = use_dense_columns(model, width)
    return FittedModel(
        learner=type(learner).__name__,
        model=model,
        rows=len(frame),
        seconds=seconds,
        warnings=messages,
    )


def _build_model(
    learner: Any, features: Features, inputs: pd.DataFrame, seed: int
) -> tuple[Pipeline, int]:
    """Return the unfitted pipeline and the number of columns for categories and words."""
    first = []
    if features.function:
        own = build_own_step(features.function, inputs)
        first, inputs, features = [("own", own)], own.transform(inputs), add_columns(features, own)
    plan = plan_columns(inputs, features)
    model = build_pipeline(learner, plan, seed)
    if features.lags:
        relative = import_shipped("lag_regressor").LagRegressor(model, features.lags)
        model = Pipeline([("estimator", relative)])
    return Pipeline([*first, *model.steps]), plan.width


@report_permanent_failure()
def train_plain(source: str, plan: Plain, to: str) -> Plain:
    """Run `train` with plain pipeline arguments and write the pickled model.

    Args:
        source: The training table from `split`.
        plan: The `features` and `estimator` sections, the `target` name and the `seed`. For
            prediction intervals, `interval` is the coverage. Calibration uses the latest rows by
            the `time` column, or whole groups by the `by` columns. Feature selection also keeps
            those groups together. `threshold` has the fields of a `ThresholdPlan`, if training
            chooses the threshold. `detects` is set if the class to detect is not named.
        to: The output file.

    Returns:
        Model metadata, including the digest of the training rows.
    """
    plan, examples = unpack(plan), read_labelled_rows(source)
    frame, unseen = part_rows(examples.frame, plan)
    if plan.get("detects"):
        counts = count_classes(select_target(frame, plan["target"]))
        require_evident_class(counts, is_tuned="threshold" in plan)
    plan, selection = drop_features(frame, plan)
    features, target = Features.model_validate(plan["features"]), plan["target"]
    fit = partial(
        train,
        features=features,
        target=target,
        estimator=Estimator.model_validate(plan["estimator"]),
        seed=int(plan["seed"]),
        task=plan.get("task"),
    )
    trained = fit(frame)
    interval: Plain = {}
    if coverage := plan.get("interval"):
        inputs, truth = select_inputs(unseen, features.names), unseen[target].to_numpy()
        found = calibrate(trained.model, inputs, truth, coverage, is_scaled=bool(features.lags))
        interval = {"interval": found.model_dump()}
        trained = fit(examples.frame)
    facts = trained.facts() | selection | interval | find_threshold(trained, frame, plan)
    Path(to).parent.mkdir(parents=True, exist_ok=True)
    Path(to).write_bytes(dump_model(trained.model))
    return {**facts, "training_digest": examples.digest}


def find_threshold(fitted: FittedModel, frame: pd.DataFrame, plan: Plain) -> Plain:
    """Return model metadata with the packed `threshold`, if the plan requests one."""
    if "threshold" not in plan:
        return {}
    features, target = Features.model_validate(plan["features"]), plan["target"]
    estimator, seed = Estimator.model_validate(plan["estimator"]), int(plan["seed"])

    def fit(rows: pd.DataFrame) -> Any:
        present = features.without([name for name in features.names if rows[name].isna().all()])
        fit = partial(train, target=target, estimator=estimator, seed=seed, task=plan.get("task"))
        return fit(rows, features=present if estimator.class_ else features).model

    wanted = ThresholdPlan(target=target, features=features.names, **plan["threshold"])
    return {"threshold": pack_report(tune_threshold(fitted.model, frame, fit, wanted))}


def part_rows(frame: pd.DataFrame, plan: Plain) -> tuple[pd.DataFrame, pd.DataFrame]:
    """Split the rows into those that fit the interval model and those that calibrate it."""
    if not plan.get("interval"):
        return frame, frame.iloc[:0]
    frame = drop_reviewed(frame)
    chosen = choose_calibration_rows(frame, plan["interval"], plan.get("time"), plan.get("by", ()))
    return frame[~chosen], frame[chosen]


def drop_features(frame: pd.DataFrame, plan: Plain) -> tuple[Plain, Plain]:
    """Remove uninformative features from the plan if feature selection is enabled.

    Args:
        frame: The training rows.
        plan: See `train_plain`.

    Returns:
        The updated plan, and model metadata with the `selection` report.

    Raises:
        TrainingError: No feature is left.
    """
    frame, features = drop_reviewed(frame), Features.model_validate(plan["features"])
    if not features.select or frame.empty:
        return plan, {}
    target, seed = plan["target"], int(plan["seed"])
    _require_columns(frame, (*features.names, target))
    learner = build_estimator(Estimator.model_validate(plan["estimator"]), seed)
    match_class_weights(learner, truth := select_truth(frame, target, learner))
    examples = Examples(
        inputs=select_inputs(frame, features.names),
        truth=truth,
        owners=identify_owners(frame, plan.get("by", ())),
        is_regression=bool(is_regressor(learner)),
    )
    # The selection models are small, so extra threads would only wait for each other.
    with warnings.catch_warnings(), threadpool_limits(limits=1):
        warnings.simplefilter("ignore")
        found = select_features(examples, features, seed)
    left = features.without(found.dropped)
    if not left.names:
        reasons = "; ".join(f"{one.column!r}: {one.reason}" for one in found.columns[:3])
        raise TrainingError(
            f"features.select: no feature ({len(found.columns)} tested) helps to predict"
            f" {target!r} ({reasons})",
            hint="list other `features`, or remove `select`",
            code="NoUsefulFeatures",
        )
    return {**plan, "features": as_parameter(left)}, {"selection": pack_report(found)}


def _require_columns(frame: pd.DataFrame, names: tuple[str, ...]) -> None:
    absent = [name for name in names if name not in frame.columns]
    if absent:
        raise SourceError(
            f"the training data has no column {absent[0]!r}",
            hint="add it to `schema` and to the source, or remove it from `features`",
            code="UnknownColumn",
        )


def _require_learnable_rows(
    frame: pd.DataFrame, features: Features, target: str, *, allows_empty: bool
) -> None:
    if frame.empty:
        raise TrainingError(
            "there are no training rows",
            hint="widen `window`, or check the quarantined rows",
            code="NoRows",
        )
    for name in features.names:
        if frame[name].isna().all() and not allows_empty:
            raise TrainingError(
                f"the feature {name!r} is missing in all {len(frame):,} training rows",
                hint="remove it from `features`, or correct the source",
                code="EmptyFeature",
            )
    if frame[target].nunique() < 2:  # noqa: PLR2004 - training needs at least two values
        only = ", ".join(str(value) for value in frame[target].dropna().unique())
        raise TargetError(
            f"the target {target!r} needs at least two distinct values, but the training data has"
            f" only one ({only or 'no value'})",
            hint="change `target` or `window`",
            code="SingleClass",
        )


def _fit(model: Any, inputs: pd.DataFrame, truth: Any, estimator: Estimator) -> tuple[str, ...]:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("ignore")
        warnings.simplefilter("always", ConvergenceWarning)
        try:
            fit_rows(model, inputs, truth)
        except Exception as error:  # each library has its own exception types
            raise TrainingError(
                f"{estimator.class_} could not be fitted: {_first_line(error)}; "
                f"its parameters were {_format_parameters(estimator.parameters)}",
                code="FitFailed",
            ) from error
    return tuple(dict.fromkeys(_first_line(one.message) for one in caught))


def _first_line(error: object) -> str:
    return str(error).strip().partition("\n")[0].rstrip(".:")


def _format_parameters(parameters: Mapping[str, Any]) -> str:
    return ", ".join(f"{name}={value!r}" for name, value in parameters.items()) or "the defaults"
