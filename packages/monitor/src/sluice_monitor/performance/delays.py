"""Detects whether some labels arrive sooner than others, such as cancellations and renewals.

In that case the newest predictions have only the fast labels, and cannot be evaluated yet. A
label's delay is how far its prediction lies behind the newest previously labelled prediction, so
labels that arrive in order have no delay.
"""

from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_package.holdout import MAX_CLASSES, Places
from sluice_package.shares import Floats

from sluice_monitor.arrays import Array

KINDS: Final = 2 * (MAX_CLASSES + 1)
MAX_LABELS: Final = 100_000
"""The maximum number of labels per kind. Beyond it, earlier labels are down-weighted."""
PROOF_ERRORS: Final = 3.5
MIN_RATIO: Final = 1.15
"""The minimum ratio at which mean delays count as different."""
WAIT_DEVIATIONS: Final = 4
"""Standard deviations to wait beyond the mean delay. This covers 99% of exponential delays, and
exceeds all delays observed while the slow labels are only starting to arrive."""


class Delays(BaseModel):
    """Delays by kind of label."""

    model_config = ConfigDict(frozen=True)

    sums: Array = np.zeros((3, KINDS))
    """The number of labels, the sum of their delays in seconds, and the sum of squares."""

    def add(self, kinds: Places, seconds: Floats) -> "Delays":
        """Return the sums updated with more labels."""
        sums = self.sums + [np.bincount(kinds, seconds**power, KINDS) for power in range(3)]
        return Delays(sums=sums * (MAX_LABELS / np.maximum(sums[0], MAX_LABELS)))

    def compute_wait(self) -> float:
        """Return the seconds until labels of every kind have arrived, or 0 if delays are alike."""
        rows, totals, squares = self.sums[:, self.sums[0] > 0]
        if len(rows) <= 1:
            return 0
        means, others = totals / rows, (totals.sum() - totals) / (rows.sum() - rows)
        variance = max(squares.sum() / rows.sum() - (totals.sum() / rows.sum()) ** 2, 0)
        errors = np.sqrt(variance * (1 / rows + 1 / (rows.sum() - rows)))
        least = np.maximum(PROOF_ERRORS * errors, (MIN_RATIO - 1) * np.minimum(means, others))
        if (np.abs(means - others) <= least).all():
            return 0
        deviations = np.sqrt(np.maximum(squares / rows - means**2, 0))
        return float(np.max(means + WAIT_DEVIATIONS * deviations))
