"""Prediction intervals by split conformal prediction.

A first model is fitted without some training rows, and its errors on those rows estimate its errors
on new ones. For rows from the same distribution, the margin covers the requested fraction of true
values or slightly more, for any model and error distribution. The served model is then fitted to
all training rows, because without the latest fifth of a series it would miss the last season. It
has more training rows than the calibrated model, so its errors tend to be smaller.

Source: Lei, G'Sell, Rinaldo, Tibshirani and Wasserman (2018), Distribution-free predictive
inference for regression, J. Am. Stat. Assoc. 113(523), section 2.2.
"""

import math
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_package.contract import PredictionInterval

from sluice_components.errors import TrainingError
from sluice_components.owners import identify_owners

CALIBRATION_SHARE: Final = 0.2
"""Fraction of training rows used for calibration. Small tables use more if coverage needs it."""
LARGEST_SHARE: Final = 0.5
_POWERS: Final = (0.0, 0.25, 0.5, 0.75, 1.0)


def choose_calibration_rows(
    frame: pd.DataFrame, coverage: float, time: str | None = None, by: Sequence[str] = ()
) -> NDArray[np.bool_]:
    """Return a mask of the calibration rows. Rows of one timestamp or group stay together.

    Args:
        frame: The training rows.
        coverage: Fraction of true values that the intervals should contain.
        time: Column used to select the latest rows. If None, rows are sampled by their content.
        by: Group columns, if whole groups should be sampled.

    Raises:
        TrainingError: There are too few rows for this coverage.
    """
    least = math.ceil(round(coverage / (1 - coverage), 6))
    size = max(round(CALIBRATION_SHARE * len(frame)), least)
    if size <= LARGEST_SHARE * len(frame):
        order = identify_owners(frame, by) if time is None else frame[time].to_numpy()
        chosen: NDArray[np.bool_] = order >= np.sort(order)[-size]
        if chosen.mean() <= LARGEST_SHARE:
            return chosen
    raise TrainingError(
        f"too few training rows ({len(frame)}) for prediction intervals with a coverage of"
        f" {coverage:.15g}: calibration needs {size}, and may use at most half of them",
        hint="lower `target.interval`, or set it to 0 to disable intervals",
        code="TooFewRows",
    )


def calibrate(
    model: Any,
    inputs: pd.DataFrame,
    truth: NDArray[np.float64],
    coverage: float,
    *,
    is_scaled: bool = False,
) -> PredictionInterval:
    """Calibrate a prediction interval on rows that the model was not trained on.

    A scaled margin grows with the power of the prediction that gives the smallest geometric mean of
    the widths, in which a small series counts as much as a large one.

    Raises:
        TrainingError: The model rejects these rows.
    """
    try:
        predicted = np.asarray(model.predict(inputs), dtype=np.float64).reshape(len(truth))
    except ValueError as error:
        raise TrainingError(
            f"the model cannot predict the rows that calibrate its prediction intervals: {error}",
            hint="if they have unseen categories, set `features.unseen: ignore`, or disable"
            " intervals with `target.interval: 0`",
            code="PredictionFailed",
        ) from error
    errors, build = (
        truth - predicted,
        partial(PredictionInterval, coverage=coverage, rows=len(truth)),
    )
    if not (is_scaled and truth.any()):
        return build(margin=find_margin(errors, coverage))
    least = float(np.quantile(np.abs(truth[truth != 0]), 0.05))
    sizes = np.maximum(np.abs(predicted), least)
    margins = {power: find_margin(errors / sizes**power, coverage) for power in _POWERS}
    power = min(margins, key=lambda one: margins[one] * np.exp(one * np.log(sizes).mean()))
    return build(margin=margins[power], power=power, least=least)


def widen(
    interval: PredictionInterval, predicted: NDArray[np.float64], truth: NDArray[np.float64]
) -> PredictionInterval | None:
    """Calibrate on the hold-out if that proves the interval too narrow, by three standard errors.

    This happens if the data changes over time. The hold-out then has the newer errors.
    """
    rows, stated = len(truth), interval.coverage
    sizes = interval.model_copy(update={"margin": 1.0}).find_margins(predicted)
    errors = np.abs(truth - predicted) / sizes
    if (errors <= interval.margin).mean() >= stated - 3 * math.sqrt(stated * (1 - stated) / rows):
        return None
    return interval.model_copy(update={"margin": find_margin(errors, stated), "rows": rows})


def find_margin(errors: NDArray[np.float64], coverage: float) -> float:
    """Return the margin that contains the next error with at least this probability."""
    place = math.ceil(round((len(errors) + 1) * coverage, 6))
    return float(np.sort(np.abs(errors))[min(place, len(errors)) - 1])
