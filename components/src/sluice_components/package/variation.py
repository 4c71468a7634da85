"""Measures how inputs and predictions vary within the training rows, for the monitor."""

from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_package.arrays import Values
from sluice_package.contract import Contract
from sluice_package.predictor import Predictor
from sluice_package.reference import CONFIDENCE, PREDICTION, Reference
from sluice_package.variation import Timeline, Variation

from sluice_components.model_inputs import select_inputs

MAX_ROWS: Final = 300_000
MAX_UNTIMED_ROWS: Final = 20_000
MAX_PREDICTED_ROWS: Final = 60_000
"""Larger tables are sampled down to these limits."""


def _to_seconds(times: "pd.Series[Any]") -> np.ndarray:
    since_epoch = pd.to_datetime(times, utc=True) - pd.Timestamp(0, unit="s", tz="UTC")
    return np.asarray(since_epoch.dt.total_seconds(), dtype=np.float64)


def measure_variation(
    reference: Reference, model: Any, train: pd.DataFrame, time: str | None
) -> Variation:
    """Count the training predictions, and measure variation over time if rows have times."""
    timed = np.flatnonzero(train[time].notna() if time and time in train else ())
    order = np.random.default_rng(0).permutation(timed if timed.size else np.arange(len(train)))
    rows = train.iloc[order[: MAX_ROWS if timed.size else MAX_UNTIMED_ROWS]]
    seconds = _to_seconds(rows[time]) if time and timed.size else np.zeros(len(rows))
    inputs = select_inputs(rows, [column.name for column in reference.contract.input.columns])
    answers = _predict(model, inputs[:MAX_PREDICTED_ROWS], reference.contract)
    asked, answered = Timeline(seconds), Timeline(seconds[:MAX_PREDICTED_ROWS])
    counts = {
        name: tuple(np.bincount(bins.assign(answers[name]), minlength=len(bins.counts)).tolist())
        for name, bins in reference.answers.items()
    }
    if not timed.size:
        return Variation(training_answers=counts)
    return Variation(
        seconds=float(np.ptp(seconds)),
        inputs={n: asked.measure_swings(bins, inputs[n]) for n, bins in reference.inputs.items()},
        answers={n: answered.measure_swings(b, answers[n]) for n, b in reference.answers.items()},
        training_answers=counts,
    )


def _predict(model: Any, inputs: pd.DataFrame, contract: Contract) -> dict[str, Values]:
    found = Predictor(model, contract).predict(inputs)
    outputs = {PREDICTION: found.predictions, CONFIDENCE: found.confidences}
    return {name: np.asarray(values) for name, values in outputs.items() if values is not None}
