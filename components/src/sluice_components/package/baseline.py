"""Checks and completes the baseline that the monitor compares a package's traffic with.

The baseline includes how inputs and predictions vary within the training rows.
"""

from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_package.arrays import Values
from sluice_package.contract import Contract
from sluice_package.holdout import OUTCOMES, Calibration, HoldoutPerformance
from sluice_package.portable.output_rule import NO_RULE
from sluice_package.predictor import Predictor
from sluice_package.reference import CONFIDENCE, PREDICTION, Reference
from sluice_package.shares import Floats
from sluice_package.variation import Timeline, Variation

from sluice_components.evaluation_report import Evaluation
from sluice_components.holdout_predictions import class_texts, predict_holdout, predict_numbers
from sluice_components.model_inputs import class_text, select_inputs
from sluice_components.project.config import Project
from sluice_components.project.split import TemporalSplit

MIN_SHARE: Final = 0.1
"""The smallest difference between two shares that counts as bias."""
MIN_RELATIVE_SHARE: Final = 0.25
"""The same limit for a rare class, relative to its share."""
STANDARD_ERRORS: Final = 3
MAX_REMAINING: Final = 0.5
"""The part of the bias that the final fit may keep."""

MAX_ROWS: Final = 300_000
MAX_UNTIMED_ROWS: Final = 20_000
MAX_PREDICTED_ROWS: Final = 60_000
"""Larger tables are sampled down to these limits."""


def check_baseline(
    found: Evaluation, model: Any, project: Project, train: pd.DataFrame, holdout: pd.DataFrame
) -> HoldoutPerformance | None:
    """Return the hold-out performance, marked as outdated if the refit removed a clear bias.

    After a shift within the hold-out, the evaluated fit is biased there and the final fit has
    learned the new level. The final fit is measured on its own training rows, where its errors are
    always too small. Only bias is therefore compared, never the size of the errors.

    Only a temporal split can contain a shift. Other splits draw their rows or groups at random, so
    any difference between the two parts is a sampling error.

    Args:
        found: The evaluation of the first fit.
        model: The final fit.
        project: The project, with only the features that the model has.
        train: The rows of the final fit, which include the hold-out.
        holdout: The rows of the evaluation.
    """
    known = found.performance
    if not isinstance(project.split, TemporalSplit):
        return known
    if not (known and known.calibration and found.refit and found.refit.mean_predictions):
        return known
    inputs, target = select_inputs(holdout, project.features.names), project.target.name
    means = np.array(found.refit.mean_predictions)
    if found.classes:
        recent, everything = (_count_classes(one[target], found) for one in (holdout, train))
        shares, is_shifted = recent / recent.sum(), _find_shifts(means, recent, everything - recent)
        if not is_shifted.any():
            return known
        classes = list(dict.fromkeys([*found.classes, *map(class_text, model.classes_)]))
        truth = class_texts(holdout[target].to_numpy())
        final = np.array(predict_holdout(model, inputs, truth, classes).means[: len(means)])
        is_removed = np.abs(shares - final) < MAX_REMAINING * np.abs(shares - means)
        is_outdated = bool((is_shifted & is_removed).any())
    else:
        truth = holdout[target].to_numpy(dtype=np.float64)
        predicted = predict_numbers(model, inputs, truth, rule=found.output_rule or NO_RULE)
        bias = float(truth.mean() - means[0])
        is_outdated = _has_learned_level(
            known, known.calibration, bias, truth - predicted.predicted
        )
    if not is_outdated:
        return known
    return known.model_copy(update={"calibration": None, "is_outdated": True})


def _count_classes(labels: pd.Series, found: Evaluation) -> Floats:
    counts = pd.Series(class_texts(labels.to_numpy())).value_counts()
    return np.asarray(counts.reindex(found.classes, fill_value=0), dtype=np.float64)


def _find_shifts(evaluated: Floats, recent: Floats, earlier: Floats) -> NDArray[np.bool_]:
    """Class weights also bias probabilities, so the share of the class must have moved too."""
    shares, before = recent / recent.sum(), earlier / max(earlier.sum(), 1)
    bias, middle = shares - evaluated, (shares + before) / 2
    limit = np.maximum(
        np.minimum(MIN_SHARE, MIN_RELATIVE_SHARE * np.minimum(middle, 1 - middle)),
        STANDARD_ERRORS * np.sqrt(middle * (1 - middle) / recent.sum()),
    )
    has_moved = np.sign(bias) * (shares - before) > limit
    return np.asarray((np.abs(bias) > limit) & has_moved, dtype=np.bool_)


def _has_learned_level(
    known: HoldoutPerformance, calibration: Calibration, bias: float, errors: Floats
) -> bool:
    """A skewed target also moves the share of positive errors, so the mean must agree with it."""
    evaluated = sum(sums[OUTCOMES + 1] for sums in calibration.sums.values()) / known.rows
    final = (1 + np.sign(errors).mean()) / 2  # an exact prediction counts half
    standard_error = np.sqrt((known.variance + known.capped_loss**2) / known.rows)
    return bool(
        np.sign(bias) * (evaluated - final) > MIN_SHARE
        and abs(bias) > STANDARD_ERRORS * standard_error
        and abs(errors.mean()) < MAX_REMAINING * abs(bias)
    )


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
