"""Prediction intervals by split conformal prediction.

Some training rows are kept from a first model; how far it is off on them is how far it may be off
on new ones. Of rows like these, the stated share of the truths or a little more lies within the
margin, whatever the model and however its errors are distributed. The model that answers requests
is then fitted to all training rows: without the latest fifth of a series it would know nothing of
the last season. It has learned from more rows than the one that was measured, and so errs less.

Source: Lei, G'Sell, Rinaldo, Tibshirani and Wasserman (2018), Distribution-free predictive
inference for regression, J. Am. Stat. Assoc. 113(523), section 2.2.
"""

import math
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_package.contract import PredictionInterval

from sluice_components.errors import TrainingError
from sluice_components.owners import identify_owners

CALIBRATION_SHARE: Final = 0.2
"""Of the training rows; small tables give more, as far as the coverage needs it."""
LARGEST_SHARE: Final = 0.5


def choose_calibration_rows(
    frame: pd.DataFrame, coverage: float, time: str | None = None, by: Sequence[str] = ()
) -> NDArray[np.bool_]:
    """Which rows the first model must not learn from; those of one moment or owner stay together.

    Args:
        frame: The training rows.
        coverage: Share of the truths that an interval shall hold.
        time: Column by which the latest rows are taken; without it they are drawn by their content.
        by: Columns that say whose row it is, if owners shall be drawn.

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
        f"training rows: {len(frame)} are too few for intervals that hold {coverage:.15g} of the"
        f" truths: {size} would be needed to calibrate them; lower `target.interval`,"
        " or set it to 0 for none",
        code="TooFewRows",
    )


def calibrate(
    model: Any, inputs: pd.DataFrame, truth: NDArray[np.float64], coverage: float
) -> PredictionInterval:
    """The interval around the answers of a model, by rows that it has not seen.

    Raises:
        TrainingError: The model refuses these rows.
    """
    try:
        predicted = np.asarray(model.predict(inputs), dtype=np.float64).reshape(len(truth))
    except ValueError as wrong:
        raise TrainingError(
            f"the rows that calibrate the intervals are refused by the model: {wrong}; if it meets"
            " categories that its own rows did not have, set `features.unseen: ignore`, or"
            " `target.interval: 0` for no intervals",
            code="PredictionFailed",
        ) from wrong
    return PredictionInterval(
        coverage=coverage, margin=find_margin(truth - predicted, coverage), rows=len(truth)
    )


def find_margin(errors: NDArray[np.float64], coverage: float) -> float:
    """The margin that the next error keeps with this probability or a little more."""
    place = math.ceil(round((len(errors) + 1) * coverage, 6))
    return float(np.sort(np.abs(errors))[place - 1])
