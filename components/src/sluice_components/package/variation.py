"""Measures how inputs and answers vary over the time of the training rows, for the monitor."""

from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_package.bins import Values
from sluice_package.reference import CONFIDENCE, PREDICTION, Reference
from sluice_package.variation import Timeline, Variation

from sluice_components.model_inputs import select_inputs

MAX_ROWS: Final = 300_000
MAX_PREDICTED_ROWS: Final = 60_000
"""Of more rows a sample is taken."""


def measure_variation(
    reference: Reference, model: Any, train: pd.DataFrame, time: str
) -> Variation:
    """Of the rows that have a time."""
    timed = np.flatnonzero(train[time].notna())
    if not timed.size:
        return Variation()
    rows = train.iloc[np.random.default_rng(0).permutation(timed)[:MAX_ROWS]]
    since_epoch = pd.to_datetime(rows[time], utc=True) - pd.Timestamp(0, unit="s", tz="UTC")
    seconds = np.asarray(since_epoch.dt.total_seconds(), dtype=np.float64)
    inputs = select_inputs(rows, [column.name for column in reference.contract.input.columns])
    answers = _predict(model, inputs[:MAX_PREDICTED_ROWS], CONFIDENCE in reference.answers)
    asked, answered = Timeline(seconds), Timeline(seconds[:MAX_PREDICTED_ROWS])
    return Variation(
        seconds=float(np.ptp(seconds)),
        inputs={n: asked.measure_swings(bins, inputs[n]) for n, bins in reference.inputs.items()},
        answers={n: answered.measure_swings(b, answers[n]) for n, b in reference.answers.items()},
    )


def _predict(model: Any, inputs: pd.DataFrame, has_confidence: bool) -> dict[str, Values]:
    if not has_confidence:
        return {PREDICTION: np.ravel(model.predict(inputs))}
    probabilities = model.predict_proba(inputs)
    classes = np.asarray(model.classes_)[probabilities.argmax(axis=1)]
    return {PREDICTION: classes, CONFIDENCE: probabilities.max(axis=1)}
