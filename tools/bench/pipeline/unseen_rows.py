"""Save hold-out rows and model predictions for later comparison.

A folder contains `train.parquet` and `holdout.parquet`, with the target and the features as models
receive them. It also contains `answers.parquet`, with the class probabilities or the predicted
number for each hold-out row.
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
from sluice_components.project.config import Project
from sluice_components.project.metrics import AnyMetric, RegressionMetric
from sluice_components.project.split import TemporalSplit
from sluice_components.project.target import Task


@dataclass(frozen=True, slots=True, kw_only=True)
class Score:
    """The hold-out score of one of several models."""

    value: float
    low: float
    """Lower end of the 95% confidence interval for the first model's advantage."""
    high: float


def keep_rows(project: Project, tables: Mapping[str, Path], folder: Path) -> None:
    """Write both splits in a form that any library can read, in time order if that matters.

    Args:
        project: Defines the features and the target.
        tables: `train` and `holdout`, as written by the pipeline.
        folder: The output folder.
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
    """Write a model's predictions for the folder's hold-out set."""
    inputs = select_inputs(pd.read_parquet(folder / "holdout.parquet"), trained.features)
    if trained.is_regression:
        answers = pd.DataFrame({"answer": trained.model.predict(inputs)})
    else:
        names = [class_text(one) for one in trained.model.classes_]
        answers = pd.DataFrame(trained.model.predict_proba(inputs), columns=names)
    answers.to_parquet(folder / "answers.parquet", index=False)


def compare_answers(metric: AnyMetric, truth: "pd.Series[Any]", folders: list[Path]) -> list[Score]:
    """Score the predictions in each folder, and compute the first folder's lead over each."""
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
