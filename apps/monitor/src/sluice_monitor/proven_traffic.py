"""Collects the traffic of the rollout in which a model's quality was proven. Performs no I/O.

A model that is retrained after a drift learns from old and new rows, so the new traffic still
differs from its training data. That traffic becomes a further baseline for drift.
"""

from enum import StrEnum
from typing import Final

import numpy as np
from pydantic import BaseModel, Field
from sluice_package.bins import MISSING, NEW, Bins, NumberBins
from sluice_package.shares import Shares
from sluice_package.summary import Summary

from sluice_monitor.column_drift import MIN_ROWS, SIZE_ERRORS

MAX_UNSEEN: Final = 0.25
"""The share of further missing, new or out-of-range values for which a backtest cannot vouch."""


class Proof(StrEnum):
    """The labels on which a quality gate was Safe."""

    LIVE = "Live"
    BACKTEST = "Backtest"


class ProvenTraffic(BaseModel):
    """The rows that a revision predicted as a shadow and as a canary."""

    proof: Proof
    counts: Summary = Summary()
    cursors: dict[str, int] = Field(default_factory=dict)
    """The ledger names that are still being read, and how far."""

    def add(self, summary: Summary) -> None:
        """Add the counts of a summary."""
        self.counts = self.counts.merge(Summary(inputs=summary.inputs, answers=summary.answers))

    def select(self, bins: Bins, counts: tuple[int, ...]) -> tuple[int, ...]:
        """Return a column's counts if they are a baseline of their own, and otherwise none.

        Counts that match the training data would only add their noise to the test.
        """
        if len(counts) != len(bins.counts) or sum(counts) < MIN_ROWS:
            return ()
        seen, known = np.array(counts, dtype=np.float64), np.array(bins.counts, dtype=np.float64)
        outer = [MISSING, 1, -1] if isinstance(bins, NumberBins) else [MISSING, NEW]
        unseen = np.maximum(seen / seen.sum() - known / known.sum(), 0)[outer].sum()
        if self.proof is Proof.BACKTEST and unseen > MAX_UNSEEN:
            return ()
        found = Shares.from_bins(bins).compare(seen[None], known)
        return counts if (np.abs(found.angles) > SIZE_ERRORS * found.errors).any() else ()
