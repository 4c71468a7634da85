"""From the `estimator` section to an unfitted estimator."""

from typing import Any

from sklearn.utils import get_tags

from sluice_components.errors import ProjectError
from sluice_components.project.config import Estimator
from sluice_components.project.estimator_class import (
    explain_absence,
    find_estimator_class,
    list_parameters,
)


def build_estimator(estimator: Estimator, seed: int) -> Any:
    """The estimator, with the seed of the project where it takes one and none was stated.

    Raises:
        ProjectError: There is no such class, it does not take the parameters, or lacks the
            interface of scikit-learn.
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
    except TypeError as wrong:
        raise ProjectError(
            f"estimator.parameters: {kind.__name__}: {wrong}", code="InvalidEstimatorParameters"
        ) from wrong
    _require_interface(made, estimator.class_)
    return made


def _require_interface(made: Any, name: str) -> None:
    absent = [method for method in ("fit", "predict", "get_params") if not hasattr(made, method)]
    if absent:
        raise ProjectError(
            f"estimator.class: {name} has no method `{absent[0]}`, so it is no estimator with "
            "scikit-learn's interface; name one, e.g. sklearn.linear_model.LogisticRegression",
            code="NotAnEstimator",
        )
    try:
        get_tags(made)
    except AttributeError as wrong:
        raise ProjectError(
            f"estimator.class: {name} was made for another version of scikit-learn ({wrong}); "
            "install a newer version of its library",
            code="IncompatibleEstimator",
        ) from wrong
