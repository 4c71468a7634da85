"""Builds and validates the estimator of the fields `estimator` and `estimator_settings`."""

import re
import warnings
from collections.abc import Mapping
from typing import Any, Final

import numpy as np
from sluice_components.errors import ProjectError
from sluice_components.project.config import Project
from sluice_components.project.estimator import Estimator
from sluice_components.project.target import Task
from sluice_components.project.validation import check_estimator, check_task
from sluice_components.train.estimator import build_estimator

AUTO: Final = "auto"
SHORT_NAMES: Final = {
    "linear": ("sklearn.linear_model.LogisticRegression", "sklearn.linear_model.Ridge"),
    "random-forest": (
        "sklearn.ensemble.RandomForestClassifier",
        "sklearn.ensemble.RandomForestRegressor",
    ),
    "gradient-boosting": (
        "sklearn.ensemble.HistGradientBoostingClassifier",
        "sklearn.ensemble.HistGradientBoostingRegressor",
    ),
    "lightgbm": ("lightgbm.LGBMClassifier", "lightgbm.LGBMRegressor"),
    "xgboost": ("xgboost.XGBClassifier", "xgboost.XGBRegressor"),
}
"""The classifier and the regressor of each short name."""
_CLASS_NAME: Final = re.compile(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)+")
_BOOSTERS: Final = ("lightgbm.", "xgboost.")
_TREE_SETTING: Final = re.compile(
    r"learning_rate|n_estimators|num_leaves|gamma|max_(depth|leaves|bin)|subsample"
    r"|(colsample|min_child|reg)_\w+"
)
"""The settings of the boosters whose validity does not depend on the table."""
_TRIAL_ROWS: Final = 40


def require_estimator_name(name: str) -> None:
    """Require a short name or a qualified class name.

    Raises:
        ProjectError: The name is neither.
    """
    if name not in {AUTO, *SHORT_NAMES} and not _CLASS_NAME.fullmatch(name):
        raise ProjectError(
            f"estimator: {name!r} is unknown",
            hint=f"use {', '.join([AUTO, *SHORT_NAMES])}, or a class such as sklearn.svm.SVC",
            code="EstimatorNotFound",
        )


def choose_estimator(project: Project, name: str, settings: Mapping[str, Any]) -> Estimator:
    """Return the estimator for an inferred project. The inferred class keeps its parameters.

    Raises:
        ProjectError: The class does not suit the target, or does not have one of the settings.
    """
    inferred = project.estimator
    if name in SHORT_NAMES:
        classifier, regressor = SHORT_NAMES[name]
        name = regressor if project.task is Task.REGRESSION else classifier
    if name in {AUTO, inferred.class_}:
        name, settings = inferred.class_, {**inferred.parameters, **settings}
    chosen = Estimator.model_validate({"class": name, "parameters": dict(settings)})
    for problem in (*check_estimator(chosen), *check_task(project.columns, project.target, chosen)):
        field = "estimator_settings" if "parameters" in problem.path else "estimator"
        raise ProjectError(f"{field}: {problem.message}", code=problem.code)
    return chosen


def check_values(estimator: Estimator, field: str) -> None:
    """Validate the values of the parameters, which libraries otherwise do only when they fit.

    Raises:
        ProjectError: The library rejects a value.
    """
    built = build_estimator(estimator, seed=0)
    try:
        if estimator.class_.startswith(_BOOSTERS):
            _fit_one_tree(type(built), estimator.parameters)
        elif hasattr(built, "_parameter_constraints"):
            built._validate_params()  # noqa: SLF001 - scikit-learn has no public equivalent
    except Exception as error:  # each library has its own exception types
        reason = str(error).strip().partition("\n")[0]
        raise ProjectError(f"{field}: {reason}", code="InvalidEstimatorParameters") from error


def _fit_one_tree(kind: type[Any], parameters: Mapping[str, Any]) -> None:
    checked = {key: value for key, value in parameters.items() if _TREE_SETTING.fullmatch(key)}
    trees = checked.get("n_estimators", 1)
    checked["n_estimators"] = min(trees, 1) if isinstance(trees, int) else trees
    rows = np.arange(_TRIAL_ROWS)
    quiet = {"verbose": -1} if kind.__module__.startswith("lightgbm") else {}
    with warnings.catch_warnings(action="ignore"):
        kind(**checked, **quiet, n_jobs=1).fit(rows.reshape(-1, 1), rows % 2)
