"""Finds the days of a table for which no labels were collected.

Predictions follow the season, so such a gap would look like labels that depend on the predictions.
"""

import numpy as np

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs.rows import Values, is_present
from sluice_judge.pairs.unit_keys import DAY_SECONDS

_LEAST_MISSING = 10.0
"""Days without labels are a gap if their rows would have this many at the usual rate."""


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
