"""Rows that no model has learned from, and what models say about them, kept to be compared later.

In a folder: `train.parquet` and `holdout.parquet`, with the features as models get them and the
target; and `answers.parquet`, for each row of the hold-out the probability of each class, or the
number that was predicted.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from sluice_components.dataset import read_frame
from sluice_components.evaluate.champion import ChampionModel
from sluice_components.evaluate.confidence_interval import paired_interval
from sluice_components.evaluate.metrics import measure
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
    class_texts,
)
from sluice_components.model_inputs import class_text, select_inputs, select_target
from sluice_components.project.config import (
    AnyMetric,
    Project,
    RegressionMetric,
    Task,
    TemporalSplit,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Score:
    """How one of several models does on the hold-out."""

    value: float
    low: float
    """How much the first model is better, less what chance explains (95 %)."""
    high: float


def keep_rows(project: Project, tables: Mapping[str, Path], folder: Path) -> None:
    """Write the rows of both sides as any library takes them, in the order of time if that counts.

    Args:
        project: Says what features and target are.
        tables: `train` and `holdout`, as the pipeline has written them.
        folder: Where they are kept.
    """
    target = project.target.name
    for side in ("train", "holdout"):
        frame = read_frame(tables[side])
        if isinstance(project.split, TemporalSplit) and project.time:
            frame = frame.sort_values(project.time, kind="stable")
        rows = select_inputs(frame, project.features.names)
        if project.task is Task.REGRESSION:
            rows[target] = frame[target].to_numpy(dtype=np.float64)
        else:
            rows[target] = class_texts(select_target(frame, target))
        rows.to_parquet(folder / f"{side}.parquet", index=False)


def keep_answers(trained: ChampionModel, folder: Path) -> None:
    """Write what a model says about the hold-out of the folder."""
    inputs = select_inputs(pd.read_parquet(folder / "holdout.parquet"), trained.features)
    if trained.is_regression:
        answers = pd.DataFrame({"answer": trained.model.predict(inputs)})
    else:
        names = [class_text(one) for one in trained.model.classes_]
        answers = pd.DataFrame(trained.model.predict_proba(inputs), columns=names)
    answers.to_parquet(folder / "answers.parquet", index=False)


def compare_answers(metric: AnyMetric, truth: "pd.Series[Any]", folders: list[Path]) -> list[Score]:
    """The metric of the answers in each folder, and how far the first ones are ahead of them."""
    models = [_read_answers(metric, truth, folder) for folder in folders]
    scores = []
    for model in models:
        value = measure(metric, model)
        interval = paired_interval(metric, (models[0], model), 0.95, seed=7)
        if value is None or interval is None:
            raise ValueError(f"{metric} cannot be measured on this hold-out")
        scores.append(Score(value=value, low=interval.low, high=interval.high))
    return scores


def _read_answers(metric: AnyMetric, truth: "pd.Series[Any]", folder: Path) -> AnyPredictions:
    answers = pd.read_parquet(folder / "answers.parquet")
    if isinstance(metric, RegressionMetric):
        predicted = answers["answer"].to_numpy(dtype=np.float64)
        return RegressionPredictions(truth=truth.to_numpy(dtype=np.float64), predicted=predicted)
    classes = sorted({*truth, *answers})
    chances = answers.reindex(columns=classes, fill_value=0.0).to_numpy(dtype=np.float64)
    return Predictions(
        classes=tuple(classes),
        truth=np.asarray(truth.map(classes.index), dtype=np.int64),
        predicted=chances.argmax(axis=1),
        probability=chances,
        ranking=chances,
    )
