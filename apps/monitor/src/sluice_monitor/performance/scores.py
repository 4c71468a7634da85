"""Converts labelled predictions to scores that can be summed."""

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
from sluice_base.labels import parse_number
from sluice_ledger.monitoring import LabelledAnswer
from sluice_package.holdout import MAX_CLASSES, Calibration, Places, compute_error_losses
from sluice_package.reference import Reference
from sluice_package.shares import Floats

ROWS, UNREADABLE, LOSS, LOSS_SQUARES, CAPPED, CAPPED_SQUARES = range(6)
OBSERVED, EXPECTED, VARIANCE, RESIDUAL_SQUARES = (slice(k, None, 4) for k in range(6, 10))
"""The remaining columns, each for the loss and then for every outcome."""
MAX_NUMBER: Final = 1e60
"""Squares of larger numbers, and their products, would overflow."""


class Scores(NamedTuple):
    """The scores of labelled predictions.

    Shapes: sums: (rows, columns); kinds: (rows,).
    """

    sums: Floats
    kinds: Places
    """Twice the outcome, plus 1 for a wrong class. A label's delay may depend on this kind."""


def find_calibration(reference: Reference) -> Calibration:
    """Return the calibration of the hold-out, or an empty one if there is none."""
    known = reference.performance.calibration if reference.performance else None
    return known or Calibration(classes=reference.contract.classes[:MAX_CLASSES])


def score_answers(reference: Reference, answers: Sequence[LabelledAnswer]) -> Scores:
    """Score predictions. An unknown class counts as wrong, and a non-number is excluded."""
    calibration, count = find_calibration(reference), len(answers)
    cap = reference.performance.cap if reference.performance else MAX_NUMBER
    if classes := {*reference.contract.classes, *calibration.classes}:
        is_unreadable = np.array([one.label not in classes for one in answers])
        losses = np.array([one.label != one.prediction for one in answers], dtype=np.float64)
        outcomes = calibration.place_classes(one.label for one in answers)
        confidences = np.array([one.confidence for one in answers], dtype=np.float64)
        said = calibration.place_classes(one.prediction for one in answers)
        cells, kinds = calibration.place_confidences(said, confidences), 2 * outcomes + (losses > 0)
        has_cell = np.isfinite(confidences) | (calibration.levels == 1)
    else:
        predicted = np.array([parse_amount(one.prediction) for one in answers])
        errors = np.array([parse_amount(one.label) for one in answers]) - predicted
        is_unreadable, outcomes = np.isnan(errors), (errors > 0).astype(np.intp)
        quantile = reference.performance.quantile if reference.performance else None
        losses, has_cell = compute_error_losses(np.nan_to_num(errors), quantile), ~is_unreadable
        cells, kinds = calibration.place_numbers(predicted), 2 * outcomes
    observed = np.column_stack([losses, np.eye(calibration.shape[1])[outcomes]])
    expected, variances = observed.copy(), np.zeros_like(observed)
    if calibration.sums:
        known, cells = calibration.compute_expectation(), cells[has_cell]
        shares = known.outcomes[cells]
        expected[has_cell] = np.column_stack([known.losses[cells], shares])
        variances[has_cell] = np.column_stack([known.variances[cells], shares * (1 - shares)])
    capped = np.minimum(losses, cap)
    further = np.stack([observed, expected, variances, (observed - expected) ** 2], axis=2)
    first = [np.ones(count), is_unreadable, losses, losses**2, capped, capped**2]
    sums = np.column_stack([*first, further.reshape(count, -1)])
    if not classes:
        sums[is_unreadable] = np.eye(sums.shape[1])[UNREADABLE]
    return Scores(sums, kinds)


def select_tested(sums: Floats) -> tuple[Floats, Floats]:
    """Return the sums of the capped loss and of each residual, and the sums of their squares."""
    return (
        np.column_stack([sums[:, CAPPED], sums[:, OBSERVED] - sums[:, EXPECTED]]),
        np.column_stack([sums[:, CAPPED_SQUARES], sums[:, RESIDUAL_SQUARES]]),
    )


def parse_amount(text: str) -> float:
    """Return the number, or NaN if the text is not a number that can be summed."""
    number = math.nan if (exact := parse_number(text)) is None else float(exact)
    return number if abs(number) < MAX_NUMBER else math.nan
