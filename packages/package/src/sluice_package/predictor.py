"""Calls a model and interprets its output, for both model servers and batch prediction."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray
from typing_extensions import override

from sluice_package.bins import format_category
from sluice_package.compiled import Compilation, Engine, read_compilation
from sluice_package.contract import Contract
from sluice_package.errors import PackageError, UnsupportedFormatError
from sluice_package.layout import ONNX_MODEL
from sluice_package.model_loader import UnusableModelError, load_model
from sluice_package.package import ModelPackage
from sluice_package.portable.session import CompiledModel, SessionError
from sluice_package.portable.session_inputs import Columns
from sluice_package.predictions import Predictions as Predictions  # noqa: PLC0414 - public here
from sluice_package.self_check import run_check

if TYPE_CHECKING:
    import pandas as pd

    from sluice_package.environment.worker import EnvironmentModel

# Estimators whose predict() can differ from the most probable class.
_OTHER_DECISION_RULES = frozenset({"SVC", "NuSVC", "SGDClassifier", "BaseThresholdClassifier"})
_DATATYPE_BY_KIND = {"i": "INT64", "u": "INT64", "f": "FP64", "b": "BOOL"}


class NoAnswerError(PackageError):
    """The model raised an exception or returned an invalid prediction."""


class BasePredictor(ABC):
    """A model with its contract, whichever engine runs it."""

    engine: Engine
    engine_reason = "The package has no compiled model, so the original model is served."
    environment: "EnvironmentModel | None" = None
    """The model, if it runs in its own environment."""
    warning: str | None = None
    """Why the compiled model is not used, or why the predictions may have changed."""

    def __init__(
        self, contract: Contract, classes: NDArray[Any] | None, *, has_probability: bool
    ) -> None:
        """Take the model's own class labels as `classes`, or None for a regression."""
        if contract.threshold is not None and not has_probability:
            raise UnusableModelError(
                "the contract has a threshold, but the model has no probabilities",
                hint="package it without `threshold`",
                code="NoProbabilities",
            )
        self._interval = contract.interval
        self._rule, self._class_texts = contract.rule, contract.classes
        self._classes = classes
        self._has_probability = has_probability

    @property
    def datatype(self) -> str:
        """The V2 datatype of predictions."""
        if self._classes is None:
            return "FP64"
        return _DATATYPE_BY_KIND.get(self._classes.dtype.kind, "BYTES")

    @property
    def has_confidence(self) -> bool:
        """Whether predictions include a probability."""
        return self._has_probability

    @property
    def has_interval(self) -> bool:
        """Whether predictions include a lower and an upper bound."""
        return self._interval is not None

    @property
    def has_text_classes(self) -> bool:
        """Whether the class labels are strings rather than numbers or booleans."""
        return self._classes is not None and any(isinstance(one, str) for one in self._classes)

    @abstractmethod
    def predict_columns(self, columns: Columns) -> Predictions:
        """Return the predictions for validated columns, given in contract order.

        Raises:
            NoAnswerError: The model raised an exception or returned an invalid prediction.
        """

    def _add_interval(self, numbers: NDArray[np.float64]) -> Predictions:
        if self._interval is None:
            return Predictions(predictions=numbers.tolist(), confidences=None)
        lower, upper = self._rule.find_interval(numbers, self._interval.find_margins(numbers))
        return Predictions(predictions=numbers.tolist(), confidences=None, lower=lower, upper=upper)


class CompiledPredictor(BasePredictor):
    """The compiled model, in ONNX Runtime."""

    engine: Engine = "onnx"

    def __init__(self, package: ModelPackage, compilation: Compilation) -> None:
        """Load the model and verify it on its check rows.

        Raises:
            SessionError: The model fails to load, or its outputs differ in this environment.
        """
        model = CompiledModel(package.read(ONNX_MODEL), compilation.model_dump())
        model.check()
        self.engine_reason = compilation.describe()
        super().__init__(package.contract, model.classes, has_probability=model.has_probabilities)
        self._model = model

    @override
    def predict_columns(self, columns: Columns) -> Predictions:
        """Return the predictions without building a data frame."""
        try:
            outputs = self._model.predict_outputs(columns, self._rule, self._class_texts)
        except SessionError as error:
            raise NoAnswerError(str(error), code=error.code) from error
        if self._classes is None:
            return self._add_interval(outputs.prediction)
        predictions, confidences = self._model.decode(outputs)
        return Predictions(
            predictions=predictions,
            confidences=confidences,
            probabilities=outputs.probabilities,
            classes=self._class_texts,
        )


class Predictor(BasePredictor):
    """The original model, in its own library."""

    engine: Engine = "original"

    def __init__(self, model: Any, contract: Contract) -> None:
        """Check the model against the contract and detect which outputs it supports.

        Raises:
            UnusableModelError: The model cannot predict, or its classes do not match the contract.
        """
        classes = _check_classes(model, contract)
        has_probability = classes is not None and hasattr(model, "predict_proba")
        super().__init__(contract, classes, has_probability=has_probability)
        self._model = model
        self.environment = model if hasattr(type(model), "check_worker") else None
        self._needs_predict = has_probability and not predict_is_argmax(model)

    @override
    def predict_columns(self, columns: Columns) -> Predictions:
        """Return the predictions, wrapping the columns in a data frame without copying."""
        import pandas as pd  # noqa: PLC0415 - compiled models are served without it

        return self.predict(pd.DataFrame(dict(columns), copy=False))

    def predict(self, frame: "pd.DataFrame") -> Predictions:
        """Return the predictions for a data frame.

        Raises:
            NoAnswerError: The model raised an exception or returned an invalid prediction.
        """
        try:
            predictions = self._predict(frame)
        except (Exception, SystemExit) as error:
            if self.environment and isinstance(error, PackageError):
                raise NoAnswerError.wrap(error) from error
            raise NoAnswerError(
                f"the model raised {type(error).__name__}", code="ModelRaised"
            ) from error
        if len(predictions.predictions) != len(frame):
            raise NoAnswerError(
                "the model returned the wrong number of predictions:"
                f" {len(predictions.predictions)} instead of {len(frame)}",
                code="LengthMismatch",
            )
        numbers = predictions.predictions if self._classes is None else predictions.probabilities
        if numbers is not None and not np.isfinite(numbers).all():
            raise NoAnswerError(
                "the model returned a number that is not finite", code="NonFinitePrediction"
            )
        return predictions

    def _predict(self, frame: "pd.DataFrame") -> Predictions:
        if self._classes is None:
            return self._predict_numbers(frame)
        if not self._has_probability:
            classes = np.asarray(self._model.predict(frame))
            return Predictions(predictions=classes.reshape(len(frame)).tolist(), confidences=None)
        probabilities = np.asarray(self._model.predict_proba(frame), dtype=np.float64)
        places = self._find_predicted_classes(frame, probabilities)
        confidences = np.take_along_axis(probabilities, places[:, np.newaxis], axis=1)
        return Predictions(
            predictions=self._classes[places].tolist(),
            confidences=confidences[:, 0].tolist(),
            probabilities=probabilities,
            classes=self._class_texts,
        )

    def _predict_numbers(self, frame: "pd.DataFrame") -> Predictions:
        numbers = np.asarray(self._model.predict(frame), dtype=np.float64).reshape(len(frame))
        return self._add_interval(self._rule.clip(numbers))

    def _find_predicted_classes(
        self, frame: "pd.DataFrame", probabilities: NDArray[np.float64]
    ) -> NDArray[np.intp]:
        """Return the index of the predicted class for each row."""
        if self._rule.threshold is not None:
            return self._rule.apply_threshold(probabilities, self._class_texts)
        if not self._needs_predict:
            likeliest: NDArray[np.intp] = probabilities.argmax(axis=1)
            return likeliest
        assert self._classes is not None
        predicted = np.asarray(self._model.predict(frame))
        places: NDArray[np.intp] = (predicted[:, np.newaxis] == self._classes).argmax(axis=1)
        return places


def load_predictor(package: ModelPackage, *, compiled: bool = True) -> BasePredictor:
    """Load the compiled model if it exists and passes its check, otherwise the original model.

    Raises:
        UnusableModelError: The original is needed, and cannot run here or fails its self-check.
        DifferentContentError: A file changed since the package was opened.
    """
    if not compiled:
        return _load_original(package, "The original model was requested.")
    try:
        compilation = read_compilation(package)
        if compilation is None:
            return _load_original(package, BasePredictor.engine_reason)
        if not compilation.is_compiled:
            return _load_original(package, compilation.describe())
        return CompiledPredictor(package, compilation)
    except (SessionError, UnsupportedFormatError) as error:
        warning = (
            f"{ONNX_MODEL} cannot be used, so the slower original model is served: {error}."
            " Package the model with this server's library versions."
        )
    original = _load_original(package, warning)
    original.warning = original.engine_reason
    return original


def _load_original(package: ModelPackage, reason: str) -> Predictor:
    original = Predictor(load_model(package), package.contract)
    versions = None
    if own := original.environment:
        reason += f" It runs in the environment {own.requirements.name}."
        versions = own.requirements.versions
        own.verify = lambda model: run_check(package, Predictor(model, package.contract), versions)
    original.warning = run_check(package, original, versions)
    original.engine_reason = f"{reason} {original.warning}" if original.warning else reason
    return original


def predict_is_argmax(model: Any) -> bool:
    """Return whether `predict` is known to equal the argmax of `predict_proba`.

    This is true for scikit-learn classifiers, except those that use a margin or a threshold. It is
    false for estimators from other libraries, whose behaviour is unknown.
    """
    if hasattr(model, "is_argmax"):  # an imported model declares it
        return bool(model.is_argmax)
    final = _find_final_estimator(model)
    names = {kind.__name__ for kind in type(final).__mro__}
    return type(final).__module__.startswith("sklearn.") and not names & _OTHER_DECISION_RULES


def _find_final_estimator(model: Any) -> Any:
    """Return the final estimator inside pipelines and hyperparameter searches."""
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
            f"the model is a {type(model).__name__}, which cannot predict",
            hint="package an estimator",
            code="NotAnEstimator",
        )
    if not contract.classes:
        return None
    classes = np.asarray(getattr(model, "classes_", ()))
    if _format_classes(classes.tolist()) != contract.classes:
        raise UnusableModelError(
            f"the model has the classes {_format_classes(classes.tolist())}, but its contract"
            f" lists {contract.classes}",
            hint="package the model with its own contract",
            code="ClassMismatch",
        )
    return classes


def _format_classes(classes: Sequence[Any]) -> tuple[str, ...]:
    return tuple(format_category(value) for value in classes)
