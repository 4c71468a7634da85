"""Keeps the textbook metric beside one that limits errors, so that Safe must hold for both.

A correction, added to the moments of the limited losses, gives the sums of the plain losses. Its
squares and products are those of stable's limited loss and the plain difference between the models.
A wild label, which both models miss, thus adds little variance.
"""

import numpy as np

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs.measure import Measure
from sluice_judge.pairs.rows import PairRows, Places, Values

SUMS = slice(1, 3)
"""The parts of a correction for the sums of stable and of the candidate."""
WIDTH = 12
"""The second half repeats the first for rows in which only stable's loss is limited."""


def find_corrections(
    measure: Measure,
    rows: PairRows,
    labels: Values,
    limited: FloatArray | BoolArray,
    is_counted: BoolArray,
) -> tuple[Places, FloatArray]:
    """Return the rows whose losses are limited, and their corrections as columns."""
    plain = measure.compute_plain_losses(rows, labels)
    if plain is None:
        return np.zeros(0, dtype=np.intp), np.zeros((WIDTH, 0))
    places = np.flatnonzero(is_counted & (plain != limited).any(axis=0))
    (stable, candidate), (old, new) = limited[:, places], plain[:, places] - limited[:, places]
    shift, none = new - old, np.zeros(len(places))
    found = np.stack((none, old, new, none, shift * (2 * candidate + shift), stable * shift))
    return places, np.vstack((found, found * ((new == 0) & (old > 0))))
