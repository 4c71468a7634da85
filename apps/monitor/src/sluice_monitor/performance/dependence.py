"""Measures how much less repeated labels show than as many independent ones.

The ledger spreads users and subjects over buckets, whose sums are independent. All labels of the
revision give the design effect of each score. A stretch gets a part of it that is proportional to
its rows per user, so that a burst from one user counts for little.

Source: Kish 1965 (design effect); Wolter 2007, chapter 2 (random groups).

Copies among the latest labelled rows are found with the check that gates use.
"""

from collections.abc import Sequence
from math import sqrt
from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_judge.validity.rows import LabelledRows, count_distinct
from sluice_ledger.label_diagnostics import LatestLabels
from sluice_ledger.monitoring import GROUP_BUCKETS, LabelledAnswer
from sluice_package.correlation import PROOF_ERRORS
from sluice_package.shares import Floats

from sluice_monitor.arrays import Array
from sluice_monitor.performance.history import History
from sluice_monitor.performance.scores import ROWS, parse_amount, select_tested

NOISE: Final = PROOF_ERRORS * sqrt(2 / (GROUP_BUCKETS - 1))
"""A design effect within this distance of 1 is treated as noise."""
DOMINANT_SHARE, DOMINANT_ROWS = 0.2, 5000
"""A bucket with more than both is a service, not a person. Its rows count as independent, because
a failure for it would otherwise never be proven."""

RECOUNT_SHARE: Final = 0.1
"""The latest labels are read again once this share of them is new."""


class Groups(BaseModel):
    """The labels by bucket. Bucket 0 has the rows without a user or subject."""

    model_config = ConfigDict(frozen=True)

    windows: History = History()
    """The columns count the rows of each bucket, from the first label that has a group."""
    sums: Array = np.zeros((0, 0))
    """For each bucket: its rows, the totals of the tested scores, and their squares."""

    def add(self, new: Sequence[LabelledAnswer], scores: Floats, now: float) -> "Groups":
        """Add labels with their `score_answers`. `now` is 0 until a prediction has been counted."""
        buckets = np.array([one.group for one in new])
        if not (buckets.any() or len(self.sums)):
            return self
        members = np.eye(1 + GROUP_BUCKETS)[buckets] * scores[:, [ROWS]]
        sums = members.T @ np.hstack([scores[:, [ROWS]], *select_tested(scores)])
        times = np.array([one.at for one in new])
        windows = self.windows.discard_future(max(now, times.max())) if now else self.windows
        return Groups(
            windows=windows.add(times, members),
            sums=sums + self.sums if sums.shape == self.sums.shape else sums,
        )

    def compute_effects(self, history: History) -> Floats:
        """Return how many rows are worth one independent row, by stretch and tested score.

        If no score depends on the group, the result has a single column of ones.
        """
        ones = np.ones((len(history.rows), 1))
        if not (len(self.sums) and len(self.windows.rows)):
            return ones
        rows = self.sums[:, 0]
        is_group = (rows > 0) & (rows <= max(DOMINANT_SHARE * rows.sum(), DOMINANT_ROWS))
        is_group[0] = False
        if is_group.sum() <= 1 or not (excess := self._measure_excess(is_group)).any():
            return ones
        # Labels that are newer than the history are still waiting for slower ones.
        windows = self.windows.select(self.windows.starts <= history.ends.max(initial=0))
        counts = np.vstack([np.zeros_like(rows), np.cumsum(windows.sums, axis=0)])
        stretches = counts[np.searchsorted(-windows.ends, -history.starts, "right")]
        sizes = _estimate_size(stretches, is_group) / _estimate_size(rows, is_group)
        return np.asarray(1 + sizes[:, None] * excess)

    def _measure_excess(self, is_group: np.ndarray) -> Floats:
        """Return each score's design effect on all labels, minus 1."""
        rows, (totals, squares) = self.sums[:, :1], np.hsplit(self.sums[:, 1:], 2)
        independent = squares.sum(axis=0) - totals.sum(axis=0) ** 2 / rows.sum()
        rows, totals, squares = rows[is_group], totals[is_group], squares[is_group]
        mean = totals.sum(axis=0) / rows.sum()
        # Subtracting the mean has removed each bucket's own share of its variance.
        between = ((totals - rows * mean) ** 2 / (1 - rows / rows.sum())).sum(axis=0)
        within = squares.sum(axis=0) - rows.sum() * mean**2
        excess = (between - within) / np.where(independent > 0, independent, np.inf)
        proven: Floats = np.where(excess > NOISE, excess, 0)
        return proven


def _estimate_size(counts: Floats, is_group: np.ndarray) -> Floats:
    """Return the size of the average row's group, from how unevenly the buckets are filled."""
    named, rows = counts[..., is_group], counts.sum(axis=-1)
    total = named.sum(axis=-1)
    squares = (GROUP_BUCKETS * np.square(named).sum(axis=-1) - total**2) / (GROUP_BUCKETS - 1)
    return np.asarray(np.maximum((squares + rows - total) / np.maximum(rows, 1), 1))


def count_repeats(found: LatestLabels) -> float:
    """Return how many labelled rows there are for each distinct one."""
    parse, kind = (parse_amount, float) if found.is_numeric else (str, object)
    labels, predictions = (
        np.array(list(map(parse, one)), dtype=kind) for one in (found.labels, found.predictions)
    )
    rows = LabelledRows(labels, predictions, np.array(found.confidences, dtype=float))
    if found.is_numeric:
        rows = rows.take(np.flatnonzero(~np.isnan(labels - predictions)))
    distinct = len(rows.labels) and count_distinct([rows])
    return len(rows.labels) / distinct if distinct else 1.0
