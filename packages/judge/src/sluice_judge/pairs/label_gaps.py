"""Finds the days of a table for which no labels were collected.

Predictions follow the season, so such a gap would look like labels that depend on the predictions.
"""

from collections.abc import Iterable

import numpy as np

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs.rows import Values, is_present
from sluice_judge.pairs.unit_keys import DAY_SECONDS

_LEAST_MISSING = 10.0
"""Days without labels are a gap if their rows would have this many at the usual rate."""
_MOST_DISAGREEMENT, _CHANCE = 1.5, 3.0
"""In a gap, the models may differ by this multiple of the usual, plus these standard errors."""
_MOST_UNSEEN = 0.01
"""The share of all rows that may belong to segments which occur only in a gap."""


def find_gaps(labels: Values, times: FloatArray | None) -> BoolArray | None:
    """Return the rows of such days, or None if there are none.

    If only one outcome is reported, a day without labels is an ordinary one.
    """
    is_labelled = is_present(labels)
    if times is None or is_labelled.all() or (labels[is_labelled] == labels[is_labelled][:1]).all():
        return None
    days = (times // DAY_SECONDS - times.min() // DAY_SECONDS).astype(np.intp)
    rows, labelled = np.bincount(days), np.bincount(days, is_labelled)
    is_empty = labelled == 0
    stretches = (~is_empty).cumsum()
    expected = np.bincount(stretches, rows * is_empty)[stretches] * is_labelled.mean()
    in_gap: BoolArray = (is_empty & (expected >= _LEAST_MISSING))[days]
    return in_gap if in_gap.any() else None


def differs_more(in_gap: BoolArray, outputs: Iterable[Values], factor: float) -> bool:
    """Return whether two models' outputs are clearly this many times as far apart in a gap."""
    for stable, candidate in outputs:
        is_numeric = stable.dtype.kind == "f"
        distances = np.nan_to_num(np.abs(candidate - stable)) if is_numeric else candidate != stable
        usual, own = distances[~in_gap], distances[in_gap]
        if own.mean() > factor * usual.mean() + _CHANCE * usual.std() / np.sqrt(len(own)):
            return True
    return False


def is_ordinary(in_gap: BoolArray, outputs: Iterable[Values], segments: Iterable[Values]) -> bool:
    """Return whether the rows of a gap resemble the others, so that they can be left out."""
    unseen = (~np.isin(one[in_gap], np.unique(one[~in_gap])) for one in segments)
    is_covered = all(one.sum() <= _MOST_UNSEEN * len(in_gap) for one in unseen)
    return is_covered and not differs_more(in_gap, outputs, _MOST_DISAGREEMENT)
