"""Out-of-sample predictions for public tables, blended to have a known loss over the whole table.

Stable and the candidates each blend a model that has all inputs with one that lacks some. They lack
different inputs, so the better model depends on the day or the group.
"""

import pickle
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np
import pandas as pd
from real_tables import AMOUNTS, CLASSES, DESIGN, HELD_OUT, RARE, SCORES, Problem
from scipy.optimize import brentq
from sluice_core.api.defaults import MIN_LABELS, MIN_POSITIVES
from sluice_core.api.metric import METRICS, Comparison, Metric
from sluice_core.tally import TallyQuery
from sluice_judge.e_values import FloatArray
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs.rows import Places, Values

DAY = 86_400
STABLE, EQUAL, MARGIN, SHUFFLED = "stable", "equal", "margin", "shuffled"
THRESHOLD = 0.5
MAX_TRAINING_ROWS = 60_000


@dataclass(frozen=True, kw_only=True)
class Traffic:
    """All rows of a table in their real order, with each model's predictions."""

    metric: Metric
    margin: float
    truth: FloatArray
    scores: dict[str, FloatArray]
    """Each model's predicted numbers or probabilities."""
    times: Places | None
    groups: Places | None
    error_cap: float | None

    @property
    def test(self) -> GateHypotheses:
        """The drafted quality gate."""
        return GateHypotheses(
            metric=self.metric,
            comparison=Comparison.PAIRED,
            margin=self.margin,
            tolerance=self.margin / 2,
            detects_late_harm=True,
            min_samples=MIN_POSITIVES if self.metric is RARE else MIN_LABELS,
            lowest=0.0 if self.metric is SCORES else None,
            highest=1.0 if self.metric is SCORES else None,
        )

    @property
    def query(self) -> TallyQuery:
        """How the gate sums the rows."""
        if self.metric is AMOUNTS:
            return TallyQuery(is_numeric=True, error_cap=self.error_cap)
        return TallyQuery(positive="1")

    def select(self, model: str, rows: Places) -> tuple[Values, Values, FloatArray]:
        """Return the labels, and the predictions and confidences of stable and one candidate."""
        both = np.stack((self.scores[STABLE][rows], self.scores[model][rows]))
        if self.metric is AMOUNTS:
            return self.truth[rows], both, np.full(both.shape, np.nan)
        classes = np.where(both > THRESHOLD, "1", "0")
        return np.where(self.truth[rows], "1", "0"), classes, np.maximum(both, 1 - both)

    def compute_losses(self, stable: FloatArray, candidate: FloatArray) -> FloatArray:
        """Return each row's extra loss and scale. The ratio of their sums is the gate's measure."""
        both, truth = np.stack((stable, candidate)), self.truth
        if self.metric in {CLASSES, RARE}:
            counted = truth if self.metric is RARE else np.ones(len(truth))
            old, new = ((both > THRESHOLD) == truth) * counted
            return np.stack((old - new, old if self.metric is RARE else counted))
        cap = self.error_cap or np.inf
        near = truth.clip(both.min(axis=0) - cap, both.max(axis=0) + cap)
        old, new = np.minimum(np.abs(both - near), 3 * cap) ** 2
        return np.stack((new - old, old))


def load_traffic(name: str, folder: Path) -> Traffic:
    """Return a problem's rows and models. After changing them, delete the cache folder."""
    file = folder / f"{name}.pickle"
    if not file.exists():
        folder.mkdir(parents=True, exist_ok=True)
        file.write_bytes(pickle.dumps(_build_traffic((DESIGN | HELD_OUT)[name], folder)))
    traffic: Traffic = pickle.loads(file.read_bytes())
    return traffic


def _build_traffic(problem: Problem, folder: Path) -> Traffic:
    rows, rng, metric = problem.read(folder), np.random.default_rng(0), problem.metric
    folds = rng.integers(2, size=len(rows))
    if "time" in rows:
        days = (rows["time"] // DAY - rows["time"].min() // DAY).to_numpy()
        in_whole_week = days < (days.max() + 1) // 7 * 7
        rows, folds = rows[in_whole_week], folds[days[in_whole_week]]
    target = rows["y"] if metric is AMOUNTS else rows["y"] > problem.positive_above
    truth = np.asarray(target, dtype=np.float64)
    inputs = rows.drop(columns=["y", "time", "group"], errors="ignore")
    full, first, second = (
        _predict(inputs.drop(columns=lacks), truth, folds, metric)
        for lacks in ([], problem.stable_lacks, problem.candidate_lacks)
    )
    traffic = Traffic(
        metric=metric,
        margin=_choose_margin(metric, full, truth),
        truth=truth,
        scores={},
        times=rows["time"].to_numpy() if "time" in rows else None,
        groups=pd.factorize(rows["group"])[0] if "group" in rows else None,
        error_cap=float(np.quantile(np.abs(full - truth), 0.99)) if metric is AMOUNTS else None,
    )
    stable = _blend(traffic, full, first, _calibrate(traffic, full), traffic.margin / 2)
    scores = {
        STABLE: stable,
        EQUAL: _blend(traffic, full, second, stable, 0.0),
        MARGIN: _blend(traffic, full, second, stable, traffic.margin),
        SHUFFLED: rng.permutation(stable),
    }
    return replace(traffic, scores=scores)


def _choose_margin(metric: Metric, scores: FloatArray, truth: FloatArray) -> float:
    """Return the margin of a drafted policy."""
    if metric is not CLASSES:
        return METRICS[metric].margins[Comparison.PAIRED]
    error = np.mean((scores > THRESHOLD) != truth)
    lead = min(truth.mean(), 1 - truth.mean()) - error
    return round(float(min(0.05 * np.sqrt(error), max(lead / 2, 0.01))), 3)


def _predict(inputs: pd.DataFrame, truth: FloatArray, folds: Places, metric: Metric) -> FloatArray:
    """Predict each of two folds with a model of the other. Text becomes its smoothed mean label."""
    from sklearn import ensemble  # noqa: PLC0415 - slow, and cached predictions do not need it

    predicted, rng = np.empty(len(truth)), np.random.default_rng(0)
    for is_tested in (folds == 0, folds == 1):
        known = rng.permutation(np.flatnonzero(~is_tested))
        encoded = inputs.copy()
        for column in (texts := inputs.select_dtypes(exclude="number").columns):
            half = known[1::2]
            labels = pd.Series(truth[half] - truth[half].mean())
            grouped = labels.groupby(inputs[column].to_numpy()[half])
            encoded[column] = inputs[column].map(grouped.sum() / (grouped.count() + 5)).fillna(0)
        known, matrix = (
            known[:: 2 if len(texts) else 1][:MAX_TRAINING_ROWS],
            encoded.to_numpy(float),
        )
        settings = {"max_iter": 60, "max_leaf_nodes": 12, "random_state": 0}
        if metric is AMOUNTS:
            model = ensemble.HistGradientBoostingRegressor(**settings)
            predicted[is_tested] = model.fit(matrix[known], truth[known]).predict(matrix[is_tested])
        else:
            model = ensemble.HistGradientBoostingClassifier(**settings)
            model.fit(matrix[known], truth[known])
            predicted[is_tested] = model.predict_proba(matrix[is_tested])[:, 1]
    return predicted


def _calibrate(traffic: Traffic, scores: FloatArray) -> FloatArray:
    """Keep probabilities in range. A detector flags as many rows as there are positives."""
    if traffic.metric is RARE:
        scores = scores / np.quantile(scores, 1 - traffic.truth.mean()) * THRESHOLD
    return scores if traffic.metric is AMOUNTS else scores.clip(0, 1)


def _blend(
    traffic: Traffic, full: FloatArray, reduced: FloatArray, baseline: FloatArray, loss: float
) -> FloatArray:
    """Return the blend with this loss. It extrapolates if the reduced model loses too little."""

    def mix(weight: float) -> FloatArray:
        return _calibrate(traffic, full + weight * (reduced - full))

    def measure_excess(weight: float) -> float:
        extra, scale = traffic.compute_losses(baseline, mix(weight)).sum(axis=1)
        return float(extra / scale - loss)

    return mix(brentq(measure_excess, 0, 4, xtol=1e-7))
