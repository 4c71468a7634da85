"""Fits a recipe as a run on a past day would have, and measures it on the rows that followed."""

import warnings
from collections.abc import Sequence
from datetime import date, timedelta
from functools import lru_cache
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_core.api.metric import Metric
from sluice_package.history import Origin
from sluice_package.holdout import compute_error_losses
from sluice_package.objective import Goal, Objective

from sluice_components.errors import ComponentError
from sluice_components.holdout_predictions import (
    AnyPredictions,
    RegressionPredictions,
    class_texts,
    fill_column,
    find_classes,
    predict_holdout,
    predict_numbers,
)
from sluice_components.model_inputs import select_inputs
from sluice_components.origins.choice import Variant, choose_variant
from sluice_components.origins.timeline import Timeline, round_figure, summarize_column
from sluice_components.train.recent_rows import select_recent
from sluice_components.train.stage import train

OLDER: Final = timedelta(days=28)
"""A refit is compared with a fit that is at least this much older, or else with the first."""
METRIC_NAMES: Final = {
    Metric.ACCURACY: "error rate",
    Metric.BRIER_SCORE: "Brier score",
    Metric.MEAN_ABSOLUTE_ERROR: "mean absolute error",
    Metric.MEAN_SQUARED_ERROR: "mean squared error",
    Metric.PINBALL_LOSS: "pinball loss",
}


def choose_metric(objective: Objective) -> Metric:
    """Return the loss. A threshold is not validated, because it would cost five more fits."""
    if objective.quantile:
        return Metric.PINBALL_LOSS
    if objective.goal is Goal.AMOUNT:
        is_absolute = objective.loss == "absolute"
        return Metric.MEAN_ABSOLUTE_ERROR if is_absolute else Metric.MEAN_SQUARED_ERROR
    is_plain = objective.goal is Goal.CLASSIFY and not (objective.costs or objective.capacity)
    return Metric.ACCURACY if is_plain or not objective.has_probabilities else Metric.BRIER_SCORE


class Simulator:
    """Measures origins, and fits each model only once."""

    def __init__(self, timeline: Timeline, objective: Objective, variants: list[Variant]) -> None:
        self._timeline, self._objective, self._variants = timeline, objective, variants
        self._project, self._metric = timeline.project, choose_metric(objective)
        self._has_classes = objective.goal is not Goal.AMOUNT
        self._target = self._project.target.name
        self._models: dict[tuple[date, int, str], Any] = {}
        self._select = lru_cache(len(variants) + 1)(self._select_known)

    def measure(
        self, start: date, end: date, earlier: Sequence[Origin], *, tries_all: bool
    ) -> Origin:
        """Return the origin at `start`. A fit that fails is recorded instead of raised."""
        timeline, delay = self._timeline, self._project.known_after
        known_until = (pd.Timestamp(start) - delay).date()
        origin = Origin(
            start=start,
            end=end,
            known_rows=timeline.count(timeline.start, known_until),
            data=timeline.summarize(start, end, has_classes=self._has_classes),
        )
        variant, usable = self._variants[0], [one for one in earlier if not one.error]
        if len(self._variants) > 1:
            variant, _ = choose_variant(self._variants, [o for o in usable if o.end <= known_until])
        variants = self._variants if tries_all else dict.fromkeys([self._variants[0], variant])
        older = [*usable[:1], *(one for one in usable if one.start <= start - OLDER)][-1:]
        try:
            with warnings.catch_warnings(action="ignore"):
                rows = timeline.select(start, end)
                said = {one: self._predict(start, one, rows) for one in variants}
                found = self._describe(said, variant, start, rows)
                found |= self._compare(older[0], said[variant], rows) if older else {}
        except Exception as error:  # noqa: BLE001 - any library's error, which may quote a value
            cause = error.code if isinstance(error, ComponentError) else type(error).__name__
            found = {"error": cause}
        # Later origins need only the fits from the older one on.
        self._models = {
            key: model
            for key, model in self._models.items()
            if not older or key[0] >= older[0].start
        }
        return origin.model_copy(update=found)

    def _describe(
        self, said: dict[Variant, AnyPredictions], chosen: Variant, start: date, rows: pd.DataFrame
    ) -> dict[str, Any]:
        losses = {str(one): self._score(predictions) for one, predictions in said.items()}
        predictions = pd.Series(_read_outputs(said[chosen]))
        return {
            "variant": str(chosen),
            "loss": losses[str(chosen)],
            "variant_losses": losses,
            **self._score_naive(start, rows, said[chosen]),
            "predictions": summarize_column(predictions, has_classes=self._has_classes),
        }

    def _compare(self, older: Origin, said: AnyPredictions, rows: pd.DataFrame) -> dict[str, Any]:
        variant = next(one for one in self._variants if str(one) == older.variant)
        kept = self._predict(older.start, variant, rows)
        new, old = _read_outputs(said), _read_outputs(kept)
        change = np.mean(new != old if self._has_classes else np.abs(new - old))
        return {
            "older_start": older.start,
            "older_loss": self._score(kept),
            "change": round_figure(float(change)),
        }

    def _select_known(self, origin: date, days: int | None) -> pd.DataFrame:
        return select_recent(
            self._timeline.select_known(origin),
            days,
            time=str(self._project.time),
            classes=self._target if self._has_classes else None,
            features=self._project.features,
        )

    def _predict(self, origin: date, variant: Variant, rows: pd.DataFrame) -> AnyPredictions:
        known, project = self._select(origin, variant.days), self._project
        optional, counts = project.features.names if project.estimator.class_ else (), known.count()
        empty = [name for name in optional if not counts[name]]
        features = project.features.without(empty).model_copy(update={"calendar": variant.calendar})
        if (key := (origin, len(known), variant.calendar)) not in self._models:
            settings: dict[str, Any] = {"estimator": project.estimator, "seed": project.seed}
            settings["task"] = project.task
            self._models[key] = train(known, features=features, target=self._target, **settings)
        model, inputs = self._models[key].model, select_inputs(rows, features.names)
        truth = rows[self._target].to_numpy()
        if not self._has_classes:
            return predict_numbers(model, inputs, truth, rule=project.output_rule)
        texts = class_texts(truth)
        return predict_holdout(
            model, inputs, texts, find_classes(model, texts), project.output_rule
        )

    def _score(self, said: AnyPredictions) -> float:
        if isinstance(said, RegressionPredictions):
            return self._score_errors(said.truth - said.predicted)
        if self._metric is Metric.ACCURACY or said.probability is None:
            return round_figure(np.mean(said.truth != said.predicted))
        errors = said.probability - np.eye(len(said.classes))[said.truth]
        return round_figure(np.square(errors).sum(axis=1).mean() / 2)

    def _score_errors(self, errors: NDArray[np.float64]) -> float:
        losses = compute_error_losses(errors, self._objective.quantile)
        power = 2 if self._metric is Metric.MEAN_SQUARED_ERROR else 1
        return round_figure(float(np.mean(losses**power)))

    def _score_naive(
        self, origin: date, rows: pd.DataFrame, said: AnyPredictions
    ) -> dict[str, Any]:
        lags = self._project.features.lags
        if not (lags and isinstance(said, RegressionPredictions)):
            return {"naive_loss": self._score_constant(origin, rows)}
        baseline = fill_column(rows[lags[0]], said)
        return {"naive_loss": self._score(baseline), "naive_column": lags[0]}

    def _score_constant(self, origin: date, rows: pd.DataFrame) -> float:
        """Return the loss of the best constant for the newest four weeks of known labels."""
        known, truth = self._select(origin, OLDER.days)[self._target], rows[self._target]
        if not self._has_classes:
            is_mean = self._metric is Metric.MEAN_SQUARED_ERROR
            constant = known.mean() if is_mean else known.quantile(self._objective.quantile or 0.5)
            return self._score_errors((truth - float(constant)).to_numpy())
        shares = known.value_counts(normalize=True)
        if self._metric is Metric.ACCURACY:
            return round_figure((truth != shares.idxmax()).mean())
        hits = shares.reindex(truth, fill_value=0).mean()
        return round_figure((1 + np.square(shares).sum()) / 2 - hits)


def _read_outputs(said: AnyPredictions) -> NDArray[Any]:
    if isinstance(said, RegressionPredictions):
        return said.predicted
    classes: NDArray[Any] = np.array(said.classes, dtype=object)[said.predicted]
    return classes
