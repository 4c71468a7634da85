"""Construction of an unfitted estimator from the `estimator` section."""

from itertools import chain
from typing import Any

import pandas as pd
from numpy.typing import NDArray
from sklearn.utils import get_tags
from sluice_base.labels import parse_number

from sluice_components.errors import ProjectError
from sluice_components.project.estimator import Estimator
from sluice_components.project.estimator_class import (
    explain_absence,
    find_estimator_class,
    list_parameters,
)


def build_estimator(estimator: Estimator, seed: int) -> Any:
    """Build the estimator, with the project's seed as its default `random_state` if it has one.

    Raises:
        ProjectError: The class does not exist, rejects the parameters, or lacks the scikit-learn
            interface.
    """
    kind = find_estimator_class(estimator.class_)
    if kind is None:
        raise ProjectError(
            f"estimator.class: {explain_absence(estimator.class_)}", code="EstimatorNotFound"
        )
    parameters = dict(estimator.parameters)
    if "random_state" in list_parameters(kind):
        parameters.setdefault("random_state", seed)
    try:
        made = kind(**parameters)
    except TypeError as error:
        raise ProjectError(
            f"estimator.parameters: {kind.__name__}: {error}", code="InvalidEstimatorParameters"
        ) from error
    _require_interface(made, estimator.class_)
    return made


def match_class_weights(learner: Any, truth: NDArray[Any]) -> None:
    """Give the keys of `class_weight` the type of the target, because JSON has only text keys."""
    if isinstance(weights := learner.get_params().get("class_weight"), dict):
        typed = {_parse_class(key, truth): weight for key, weight in weights.items()}
        if type(learner).__module__.startswith("sklearn."):  # it looks up the class "1" as 1
            typed = {int(str(k)) if str(k).isdecimal() else k: one for k, one in typed.items()}
        learner.set_params(class_weight=typed)


def _parse_class(key: object, truth: NDArray[Any]) -> object:
    """Return the class that a key spells, or the key for the estimator to reject."""
    classes = pd.unique(truth).tolist()
    spelled = (one for one in classes if str(one) == str(key))
    number = {"true": 1, "false": 0}.get(str(key).lower(), parse_number(str(key)))
    return next(chain(spelled, (one for one in classes if one == number)), key)


def _require_interface(made: Any, name: str) -> None:
    absent = [method for method in ("fit", "predict", "get_params") if not hasattr(made, method)]
    if absent:
        raise ProjectError(
            f"estimator.class: {name} has no method `{absent[0]}`, so it is not a scikit-learn"
            " estimator",
            hint="choose one such as sklearn.linear_model.LogisticRegression",
            code="NotAnEstimator",
        )
    try:
        get_tags(made)
    except AttributeError as error:
        raise ProjectError(
            f"estimator.class: {name} is incompatible with this version of scikit-learn ({error})",
            hint="install a newer version of its library",
            code="IncompatibleEstimator",
        ) from error
