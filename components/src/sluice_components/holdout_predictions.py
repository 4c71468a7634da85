"""A model's hold-out predictions with the true targets. All metrics are computed from these."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, TypeAlias, TypeVar

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_core.loss import RowLoss
from sluice_package.contract import PredictionInterval
from sluice_package.holdout import compute_error_losses
from sluice_package.portable.output_rule import NO_RULE, OutputRule
from sluice_package.predictor import predict_is_argmax
from sluice_package.profile import AnswerProfile

from sluice_components.errors import ModelError
from sluice_components.model_inputs import class_text
from sluice_components.quantile import find_quantile


@dataclass(frozen=True, slots=True, kw_only=True)
class Predictions:
    """The predictions of one classifier, with classes as indices into `classes`.

    Shapes:
        truth, predicted: (rows,) int64
        probability, ranking: (rows, classes) float64
    """

    classes: tuple[str, ...]
    truth: NDArray[np.int64]
    predicted: NDArray[np.int64]
    probability: NDArray[np.float64] | None
    """None if the model provides no probabilities."""
    ranking: NDArray[np.float64] | None
    """The probabilities, or else the decision scores. None if the model has neither."""
    rule: OutputRule = NO_RULE
    """The rule that was applied to the model's output."""
    loss: RowLoss | None = None
    """The objective's custom loss."""

    @property
    def rows(self) -> int:
        """Rows of the hold-out."""
        return len(self.truth)

    @property
    def binary(self) -> bool:
        """Whether there are two classes, the second of them the positive one."""
        return len(self.classes) == 2  # noqa: PLR2004 - binary means two

    @property
    def answers(self) -> AnswerProfile:
        """The profile of the predicted classes and confidences, as a server returns them."""
        confidence = None
        if self.probability is not None:
            confidence = self.probability[np.arange(self.rows), self.predicted]
        return AnswerProfile.from_classes([self.classes[k] for k in self.predicted], confidence)

    @property
    def means(self) -> tuple[float, ...]:
        """The mean probability of each class, or its predicted share without probabilities."""
        if self.probability is None:
            counts = np.bincount(self.predicted, minlength=len(self.classes))
            return tuple((counts / self.rows).tolist())
        return tuple(self.probability.mean(axis=0).tolist())

    def at(self, rows: NDArray[Any]) -> "Predictions":
        """Return the predictions of some rows, selected by mask or position."""
        return Predictions(
            classes=self.classes,
            truth=self.truth[rows],
            predicted=self.predicted[rows],
            probability=None if self.probability is None else self.probability[rows],
            ranking=None if self.ranking is None else self.ranking[rows],
            rule=self.rule,
            loss=self.loss,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RegressionPredictions:
    """The predictions of one regression model.

    Shapes:
        truth, predicted: (rows,) float64
    """

    truth: NDArray[np.float64]
    predicted: NDArray[np.float64]
    interval: PredictionInterval | None = None
    """None if the model has no prediction interval."""
    rule: OutputRule = NO_RULE
    """The rule that was applied to the model's output."""
    quantile: float | None = None
    """The quantile that the model forecasts, unless it estimates the mean or the median."""
    loss: RowLoss | None = None
    """The objective's custom loss."""

    @property
    def losses(self) -> NDArray[np.float64]:
        """The absolute error of each row, or its pinball loss if there is a quantile."""
        return compute_error_losses(self.truth - self.predicted, self.quantile)

    @property
    def rows(self) -> int:
        """Rows of the hold-out."""
        return len(self.truth)

    @property
    def answers(self) -> AnswerProfile:
        """The profile of the predicted numbers, as a server returns them."""
        return AnswerProfile.from_numbers(self.predicted)

    @property
    def means(self) -> tuple[float, ...]:
        """The mean prediction, as the only element."""
        return (float(self.predicted.mean()),)

    def at(self, rows: NDArray[Any]) -> "RegressionPredictions":
        """Return the predictions of some rows, selected by mask or position."""
        return replace(self, truth=self.truth[rows], predicted=self.predicted[rows])


AnyPredictions: TypeAlias = Predictions | RegressionPredictions


Batch = TypeVar("Batch", Predictions, RegressionPredictions)


def compute_custom_losses(said: AnyPredictions) -> NDArray[np.float64] | None:
    """Return each row's custom loss, which may be invalid, or None if there is no such loss."""
    if said.loss is None:
        return None
    if isinstance(said, RegressionPredictions):
        return said.loss.compute(said.truth, said.predicted, np.nan)
    names, known = np.array(said.classes, dtype=object), said.probability
    confidences = np.nan if known is None else known[np.arange(said.rows), said.predicted]
    loss = replace(said.loss, positive=said.loss.positive or names[1]) if said.binary else said.loss
    return loss.compute(names[said.truth], names[said.predicted], confidences)


def join_predictions(batches: Iterable[Batch]) -> Batch:
    """Concatenate a model's predictions for consecutive batches of rows."""
    first, *others = batches
    arrays: dict[str, Any] = {}
    for name in ("truth", "predicted", "probability", "ranking") if others else ():
        if name == "ranking" and "probability" in arrays:
            arrays[name] = arrays["probability"]
        elif getattr(first, name, None) is not None:
            arrays[name] = np.concatenate([getattr(batch, name) for batch in (first, *others)])
    return replace(first, **arrays)


def class_texts(values: NDArray[Any]) -> NDArray[Any]:
    """Return the canonical text of every value, converting each distinct value once."""
    codes, distinct = pd.factorize(values)
    return np.asarray([class_text(value) for value in distinct], dtype=object)[codes]


def find_classes(model: Any, truth: NDArray[Any], positive: str | None = None) -> tuple[str, ...]:
    """Return the model's classes in order, followed by those that only the hold-out has.

    A positive class is moved to the second of two places, where the metrics expect it.
    """
    known = sorted(map(class_text, model.classes_), key=lambda name: name == positive)
    strange = sorted(set(truth) - set(known))
    return (*known, *strange)


def predict_holdout(
    model: Any,
    inputs: pd.DataFrame,
    truth: NDArray[Any],
    classes: Sequence[str],
    rule: OutputRule = NO_RULE,
) -> Predictions:
    """Return a classifier's predictions for the inputs.

    Args:
        model: A fitted classifier.
        inputs: The features, in the form used for fitting.
        truth: Canonical texts of the true classes.
        classes: All classes, including those of the model and of `truth`.
        rule: Its threshold, if any, decides the predicted class.

    Raises:
        ModelError: There is a threshold, but the model has no probabilities.
    """
    known = [class_text(value) for value in model.classes_]
    order = [classes.index(name) for name in known]
    # classes and scores need separate calls, but preprocessing runs only once
    estimator, columns = _transform_inputs(model, inputs)
    probability = _align_classes(_probability(estimator, columns), order, len(classes))
    ranking = probability
    if ranking is None:
        ranking = _align_classes(_decision(estimator, columns), order, len(classes))
    if rule.threshold is None and probability is not None and predict_is_argmax(model):
        predicted = np.asarray(order)[probability[:, order].argmax(axis=1)]  # as in serving
    elif rule.threshold is None:
        predicted = _positions(class_texts(np.asarray(estimator.predict(columns))), classes)
    elif probability is None:
        raise ModelError(
            f"`target.threshold` requires probabilities, but {type(estimator).__name__} has none",
            hint="remove it, or choose an estimator that has `predict_proba`",
            code="NoProbabilities",
        )
    else:
        predicted = np.asarray(order)[rule.apply_threshold(probability[:, order], known)]
    return Predictions(
        classes=tuple(classes),
        truth=_positions(truth, classes),
        predicted=predicted,
        probability=probability,
        ranking=ranking,
        rule=rule,
    )


def predict_numbers(
    model: Any,
    inputs: pd.DataFrame,
    truth: NDArray[np.float64],
    interval: PredictionInterval | None = None,
    rule: OutputRule = NO_RULE,
) -> RegressionPredictions:
    """Return a fitted regression model's predictions for the inputs.

    Raises:
        ValueError: The model rejects the inputs or predicts a non-finite value.
    """
    predicted = np.asarray(model.predict(inputs), dtype=np.float64).reshape(len(truth))
    if not np.isfinite(predicted).all():
        raise ValueError(
            f"{int((~np.isfinite(predicted)).sum())} of its predictions are NaN or infinite"
        )
    return RegressionPredictions(
        truth=truth,
        predicted=rule.clip(predicted),
        interval=interval,
        rule=rule,
        quantile=find_quantile(model),
    )


def fill_column(values: "pd.Series[Any]", said: RegressionPredictions) -> RegressionPredictions:
    """Return a column as predictions. Where it is missing, it ties with the model."""
    numbers = values.to_numpy(dtype=np.float64, na_value=np.nan)
    predicted = np.where(np.isnan(numbers), said.predicted, numbers)
    return replace(said, predicted=predicted, interval=None)


def predict_again(model: Any, inputs: pd.DataFrame, known: AnyPredictions) -> AnyPredictions:
    """Predict modified inputs for the rows of `known`, keeping their true targets."""
    if isinstance(known, RegressionPredictions):
        return predict_numbers(model, inputs, known.truth, rule=known.rule)
    truth = np.asarray(known.classes, dtype=object)[known.truth]
    return predict_holdout(model, inputs, truth, known.classes, known.rule)


def rank_again(model: Any, inputs: pd.DataFrame, known: Predictions) -> Predictions:
    """Recompute only the `ranking` of `known` for other inputs, without the classes."""
    order = [known.classes.index(class_text(value)) for value in model.classes_]
    score = _decision if known.probability is None else _probability
    scores = score(*_transform_inputs(model, inputs))
    return replace(known, ranking=_align_classes(scores, order, len(known.classes)))


def _transform_inputs(model: Any, inputs: pd.DataFrame) -> tuple[Any, Any]:
    """Return the final estimator and the preprocessed inputs."""
    from sklearn.pipeline import Pipeline  # noqa: PLC0415 - slow to import

    if not isinstance(model, Pipeline) or len(model) == 1:
        return model, inputs
    return model[-1], model[:-1].transform(inputs)


def _positions(texts: NDArray[Any], classes: Sequence[str]) -> NDArray[np.int64]:
    codes, distinct = pd.factorize(texts)
    places = np.asarray([classes.index(text) for text in distinct], dtype=np.int64)
    return places[codes]


def _probability(estimator: Any, columns: Any) -> NDArray[np.float64] | None:
    if not hasattr(estimator, "predict_proba"):
        return None
    return np.asarray(estimator.predict_proba(columns), dtype=np.float64)


def _decision(estimator: Any, columns: Any) -> NDArray[np.float64] | None:
    if not hasattr(estimator, "decision_function"):
        return None
    values = np.asarray(estimator.decision_function(columns), dtype=np.float64)
    return np.column_stack([-values, values]) if values.ndim == 1 else values


def _align_classes(
    values: NDArray[np.float64] | None, order: list[int], width: int
) -> NDArray[np.float64] | None:
    """Reorder the score columns by class. Classes unknown to the model get the lowest score."""
    if values is None or values.shape[1] != len(order):
        return None
    least = min(0.0, float(values.min(initial=0.0)))
    spread = np.full((len(values), width), least)
    spread[:, order] = values
    return spread
