"""One call of the model, and what its answer means: for model servers and batches alike."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from sluice_package.bins import format_category
from sluice_package.contract import Contract
from sluice_package.errors import PackageError
from sluice_package.model_loader import UnusableModelError

# Their predict() is not the class of the largest probability.
_OTHER_DECISION_RULES = frozenset({"SVC", "NuSVC", "SGDClassifier", "BaseThresholdClassifier"})
_DATATYPE_BY_KIND = {"i": "INT64", "u": "INT64", "f": "FP64", "b": "BOOL"}


class NoAnswerError(PackageError):
    """The model raised, or returned something that is no answer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Predictions:
    """What the model says of each row."""

    predictions: list[Any]
    """Classes as the model names them, or numbers."""
    confidences: list[float] | None
    """Estimated probability of the predicted class; None where the model gives none."""
    lower: list[float] | None = None
    """Lower ends of the intervals around predicted numbers; None where the contract has none."""
    upper: list[float] | None = None


class Predictor:
    """A model with its contract."""

    def __init__(self, model: Any, contract: Contract) -> None:
        """Find out what the model can say.

        Raises:
            UnusableModelError: It has other classes than the contract, or none, or cannot predict.
        """
        self._model = model
        self._interval = contract.interval
        self._classes = _check_classes(model, contract)
        self._has_probability = self._classes is not None and hasattr(model, "predict_proba")
        self._needs_predict = self._has_probability and not predict_is_argmax(model)

    @property
    def datatype(self) -> str:
        """The V2 datatype of predictions."""
        if self._classes is None:
            return "FP64"
        return _DATATYPE_BY_KIND.get(self._classes.dtype.kind, "BYTES")

    @property
    def has_confidence(self) -> bool:
        """Whether answers come with a probability."""
        return self._has_probability

    @property
    def has_interval(self) -> bool:
        """Whether answers come with a lower and an upper end."""
        return self._interval is not None

    @property
    def has_text_classes(self) -> bool:
        """Whether the model was trained on texts, and not on numbers or truth values."""
        return self._classes is not None and any(isinstance(one, str) for one in self._classes)

    def predict(self, frame: pd.DataFrame) -> Predictions:
        """What the model says.

        Raises:
            NoAnswerError: It raised, or returned something that is no answer.
        """
        try:
            predictions = self._predict(frame)
        except (Exception, SystemExit) as raised:
            raise NoAnswerError(f"the model raised {type(raised).__name__}") from raised
        if len(predictions.predictions) != len(frame):
            raise NoAnswerError(
                f"the model returned {len(predictions.predictions)} answers to {len(frame)} rows"
            )
        if self._classes is None and not np.isfinite(predictions.predictions).all():
            raise NoAnswerError("the model returned a number that is not finite")
        return predictions

    def _predict(self, frame: pd.DataFrame) -> Predictions:
        if self._classes is None:
            return self._predict_numbers(frame)
        if not self._has_probability:
            classes = np.asarray(self._model.predict(frame))
            return Predictions(predictions=classes.reshape(len(frame)).tolist(), confidences=None)
        probabilities = np.asarray(self._model.predict_proba(frame), dtype=np.float64)
        places = self._find_predicted_classes(frame, probabilities)
        confidences = np.take_along_axis(probabilities, places[:, np.newaxis], axis=1)
        return Predictions(
            predictions=self._classes[places].tolist(), confidences=confidences[:, 0].tolist()
        )

    def _predict_numbers(self, frame: pd.DataFrame) -> Predictions:
        numbers = np.asarray(self._model.predict(frame), dtype=np.float64).reshape(len(frame))
        if self._interval is None:
            return Predictions(predictions=numbers.tolist(), confidences=None)
        return Predictions(
            predictions=numbers.tolist(),
            confidences=None,
            lower=(numbers - self._interval.margin).tolist(),
            upper=(numbers + self._interval.margin).tolist(),
        )

    def _find_predicted_classes(
        self, frame: pd.DataFrame, probabilities: NDArray[np.float64]
    ) -> NDArray[np.intp]:
        """For each row, which of the classes is predicted."""
        if not self._needs_predict:
            likeliest: NDArray[np.intp] = probabilities.argmax(axis=1)
            return likeliest
        assert self._classes is not None
        predicted = np.asarray(self._model.predict(frame))
        places: NDArray[np.intp] = (predicted[:, np.newaxis] == self._classes).argmax(axis=1)
        return places


def predict_is_argmax(model: Any) -> bool:
    """Whether `predict` is known to be the first class of the largest `predict_proba`.

    True for the classifiers of scikit-learn but for those that decide by a margin or a threshold;
    False for all that is not scikit-learn's own, since nobody knows.
    """
    final = _find_final_estimator(model)
    names = {kind.__name__ for kind in type(final).__mro__}
    return type(final).__module__.startswith("sklearn.") and not names & _OTHER_DECISION_RULES


def _find_final_estimator(model: Any) -> Any:
    """The estimator that decides, inside of pipelines and searches."""
    for _ in range(10):
        inner = model.steps[-1][1] if hasattr(model, "steps") else None
        inner = inner if inner is not None else getattr(model, "best_estimator_", None)
        if inner is None:
            return model
        model = inner
    return None


def _check_classes(model: Any, contract: Contract) -> NDArray[Any] | None:
    if not hasattr(model, "predict"):
        raise UnusableModelError(
            f"the model is a {type(model).__name__}, which cannot predict; package an estimator"
        )
    if not contract.classes:
        return None
    classes = np.asarray(getattr(model, "classes_", ()))
    if _format_classes(classes.tolist()) != contract.classes:
        raise UnusableModelError(
            f"the model knows the classes {_format_classes(classes.tolist())}, its contract names "
            f"{contract.classes}; package the model with its own contract"
        )
    return classes


def _format_classes(classes: Sequence[Any]) -> tuple[str, ...]:
    return tuple(format_category(value) for value in classes)
