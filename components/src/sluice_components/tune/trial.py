"""One trial: an estimator, scored on each fold of the training rows.

The scores are written after each fold to a file keyed by data, code and parameters. A trial
therefore never runs twice, and an interrupted trial resumes.
"""

import json
import math
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.model_selection import KFold, StratifiedKFold
from sluice_core.loss import RowLoss
from sluice_package.atomic_write import write_atomically
from sluice_package.portable.output_rule import NO_RULE, OutputRule

from sluice_components.dataset import read_frame
from sluice_components.errors import ComponentError, TrainingError
from sluice_components.evaluate.metrics import measure
from sluice_components.holdout_predictions import (
    class_texts,
    find_classes,
    predict_holdout,
    predict_numbers,
)
from sluice_components.model_inputs import select_inputs, select_truth
from sluice_components.owners import identify_owners
from sluice_components.prediction_interval import choose_calibration_rows
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.project.metrics import AnyMetric, RegressionMetric
from sluice_components.reviewed_rows import drop_reviewed
from sluice_components.train.stage import train

Mask = NDArray[np.bool_]


@dataclass(frozen=True, slots=True, kw_only=True)
class Trials:
    """The settings shared by all trials of a search."""

    source: str
    """Path of the training table from `split`."""
    features: Features
    target: str
    metric: AnyMetric
    folds: int
    seed: int
    time: str | None = None
    """Time column for predicting later rows from earlier ones, or None for random folds."""
    by: tuple[str, ...] = ()
    """Group columns. The rows of one group are in the same fold."""
    gap: float = 0.0
    """Seconds before a fold whose rows are excluded from training."""
    interval: float | None = None
    """Coverage of prediction intervals. Their calibration rows are excluded from the search."""
    rule: OutputRule = NO_RULE
    """Applied to every prediction, as in serving."""
    loss: RowLoss | None = None
    """The objective's custom loss."""


class Bar(NamedTuple):
    """The scores that a trial has to beat. Higher is better."""

    mean: float = -math.inf
    """Mean of the best trial."""
    fold: float = math.inf
    """Best score of any trial on any fold."""


class Scores(NamedTuple):
    """The scores of a trial so far. Higher is better."""

    folds: tuple[float, ...] = ()
    seconds: float = 0.0
    error: str = ""

    @property
    def mean(self) -> float | None:
        """The mean score of the completed folds."""
        return sum(self.folds) / len(self.folds) if self.folds else None

    @property
    def value(self) -> float | None:
        """The score reported to the sampler: the mean, or None if a fold failed."""
        return None if self.error else self.mean

    @classmethod
    def parse(cls, plain: list[Any]) -> "Scores":
        """Parse scores from their JSON form."""
        folds, seconds, error = plain
        return cls(tuple(folds), seconds, error)


def run_trial(
    trials: Trials, estimator: Estimator, file: Path, bar: Bar, deadline: float
) -> Scores:
    """Score the remaining folds, stopping early if the trial cannot beat the best one.

    Args:
        trials: The settings shared by all trials.
        estimator: The estimator to evaluate.
        file: The cache file for the scores.
        bar: The scores to beat.
        deadline: Unix time after which no new fold starts.
    """
    known = read_scores(file)
    while (
        not known.error
        and len(known.folds) < trials.folds
        and can_win(known, bar, trials.folds)
        and time.time() < deadline
    ):
        began = time.monotonic()
        try:
            folds = (*known.folds, _score_fold(trials, estimator, len(known.folds)))
            reason, may_pass = "", False
        except ComponentError as error:
            folds, reason = known.folds, str(error)
            may_pass = isinstance(error.__cause__, MemoryError | OSError)
        known = Scores(folds, known.seconds + time.monotonic() - began, reason)
        if not may_pass:  # the next search may have more memory or disk
            _write_scores(file, known)
    return known


def can_win(known: Scores, bar: Bar, folds: int) -> bool:
    """Return whether the trial would win if its remaining folds matched the best fold so far."""
    rest = folds - len(known.folds)
    return not known.folds or sum(known.folds) + rest * bar.fold > folds * bar.mean


def read_scores(file: Path) -> Scores:
    """Read cached scores. A missing file, or one truncated by a power cut, gives no scores."""
    try:
        return Scores.parse(json.loads(file.read_text(encoding="utf-8")))
    except (FileNotFoundError, ValueError):
        return Scores()


def _write_scores(file: Path, scores: Scores) -> None:
    write_atomically(file, json.dumps(scores).encode())


def _score_fold(trials: Trials, estimator: Estimator, number: int) -> float:
    frame, folds = _read_folds(trials)
    learned, held = folds[number]
    model = train(
        frame[learned],
        features=trials.features,
        target=trials.target,
        estimator=estimator,
        seed=trials.seed,
    ).model
    value = measure(trials.metric, replace(_predict(model, frame[held], trials), loss=trials.loss))
    if value is None:
        raise TrainingError(
            f"{trials.metric} cannot be computed for {estimator.class_}",
            hint="choose another metric under `tune`",
            code="UnsupportedMetric",
        )
    return trials.metric.sign * value


def _predict(model: Any, held: pd.DataFrame, trials: Trials) -> Any:
    inputs = select_inputs(held, trials.features.names)
    truth = select_truth(held, trials.target, model)
    try:
        if isinstance(trials.metric, RegressionMetric):
            return predict_numbers(model, inputs, truth, rule=trials.rule)
        texts = class_texts(truth)
        classes = find_classes(model, texts, trials.rule.positive)
        return predict_holdout(model, inputs, texts, classes, trials.rule)
    except ValueError as error:
        raise TrainingError(
            "the model cannot predict a validation fold",
            hint="if the fold has unseen categories, set `features.unseen: ignore`",
            code="PredictionFailed",
        ) from error


@lru_cache(maxsize=1)
def _read_folds(trials: Trials) -> tuple[pd.DataFrame, tuple[tuple[Mask, Mask], ...]]:
    frame = drop_reviewed(read_frame(trials.source))
    if trials.interval:
        unseen = choose_calibration_rows(frame, trials.interval, trials.time, trials.by)
        frame = frame[~unseen]
    return frame, tuple(choose_folds(frame, trials))


def choose_folds(frame: pd.DataFrame, trials: Trials) -> Iterator[tuple[Mask, Mask]]:
    """Yield masks of the training rows and the validation rows for each fold.

    Raises:
        TrainingError: There are too few rows, or too few of each class.
    """
    parts = _split_by_time if trials.time else _draw_folds
    for learned, held in parts(frame, trials):
        if not (learned.any() and held.any()):
            raise TrainingError(
                f"too few training rows ({len(frame)}) for {trials.folds} folds",
                hint="lower `tune.folds`",
                code="TooFewRows",
            )
        yield learned, held


def _split_by_time(frame: pd.DataFrame, trials: Trials) -> Iterator[tuple[Mask, Mask]]:
    """Yield folds that are each predicted from all earlier rows."""
    times = frame[trials.time]
    ordered = times.sort_values(ignore_index=True)
    starts = [ordered[len(ordered) * k // (trials.folds + 1)] for k in range(1, trials.folds + 1)]
    for start, end in zip(starts, [*starts[1:], None], strict=True):
        held = times >= start if end is None else (times >= start) & (times < end)
        yield (times < start - pd.Timedelta(seconds=trials.gap)).to_numpy(), held.to_numpy()


def _draw_folds(frame: pd.DataFrame, trials: Trials) -> Iterator[tuple[Mask, Mask]]:
    """Yield random folds, stratified by class, keeping duplicate rows and groups together."""
    owners = identify_owners(frame, trials.by)
    _, first, group = np.unique(owners, return_index=True, return_inverse=True)
    kind = KFold if isinstance(trials.metric, RegressionMetric) else StratifiedKFold
    drawn = kind(n_splits=trials.folds, shuffle=True, random_state=trials.seed)
    try:
        parts = list(drawn.split(first, frame[trials.target].to_numpy()[first]))
    except ValueError as error:
        raise TrainingError(
            f"cannot split the training rows into folds: {error}",
            hint="lower `tune.folds`",
            code="InvalidFolds",
        ) from error
    for _, held in parts:
        chosen = np.isin(group, held)
        yield ~chosen, chosen
