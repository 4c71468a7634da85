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
from sluice_monitor.performance.history import ROUNDING, History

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
    windows: History = History()
    """By prediction time: all labels and their squared delays, then labels and delays by kind.
    It stays empty if an earlier release has started `sums`."""

    def add(self, kinds: Places, seconds: Floats, times: Floats) -> "Delays":
        """Return the sums updated with more labels, given the times of their predictions."""
        sums = self.sums + [np.bincount(kinds, seconds**power, KINDS) for power in range(3)]
        windows, each = self.windows, np.eye(KINDS)[kinds]
        if len(times) and (len(windows.rows) or not self.sums.any()):
            columns = [np.ones(len(times)), seconds**2, each, each * seconds[:, None]]
            windows = windows.add(times, np.column_stack(columns))
        return Delays(sums=sums * (MAX_LABELS / np.maximum(sums[0], MAX_LABELS)), windows=windows)

    def compute_wait(self) -> float:
        """Return the seconds until labels of every kind have arrived, or 0 if delays are alike."""
        rows, totals, squares = self.sums[:, self.sums[0] > 0]
        if len(rows) <= 1:
            return 0
        means, others = totals / rows, (totals.sum() - totals) / (rows.sum() - rows)
        variance = max(squares.sum() / rows.sum() - (totals.sum() / rows.sum()) ** 2, 0)
        errors = np.sqrt(variance * (1 / rows + 1 / (rows.sum() - rows)))
        least = np.maximum(PROOF_ERRORS * errors, (MIN_RATIO - 1) * np.minimum(means, others))
        if (np.abs(means - others) <= least).all() or self._is_explained_by_time():
            return 0
        deviations = np.sqrt(np.maximum(squares / rows - means**2, 0))
        return float(np.max(means + WAIT_DEVIATIONS * deviations))

    def _is_explained_by_time(self) -> bool:
        """Return whether labels of predictions from the same time have similar delays.

        Recent predictions have only fast labels so far. After a decay they also have more errors,
        which must not look as if errors were reported sooner.
        """
        if not len(rows := self.windows.rows[:, None]):
            return False
        counts, totals = np.hsplit(self.windows.sums[:, 2:], 2)
        means, pairs = totals.sum(axis=1, keepdims=True) / rows, counts * (1 - counts / rows)
        squares = np.maximum(self.windows.sums[:, [1]] - rows * means**2, 0)
        errors = np.sqrt((pairs * squares / np.maximum(rows - 1, 1)).sum(axis=0))
        least = np.maximum(PROOF_ERRORS * errors, (MIN_RATIO - 1) / 2 * (pairs * means).sum(axis=0))
        return bool((np.abs((totals - counts * means).sum(axis=0)) <= least + ROUNDING).all())
