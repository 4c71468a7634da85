"""Tracks how many of the latest rows have inputs outside the training range.

A model extrapolates there, often with high confidence, so its errors cannot be estimated from its
predictions.
"""

from collections.abc import Collection, Sequence
from math import exp, sqrt
from typing import Final

from pydantic import BaseModel, ConfigDict, Field
from sluice_package.bins import MISSING, NEW, Bins, NumberBins
from sluice_package.reference import Reference
from sluice_package.summary import Summary

RECENT_ROWS: Final = 500
"""A row's weight falls to 1/e after this many later rows."""
MAX_OUTSIDE_SHARE: Final = 0.05
"""Share of the rows that may be outside the range, beyond what fresh training data would have."""
CHANCE_ERRORS: Final = 3


class InputRange(BaseModel):
    """Weighted counts of the latest rows."""

    model_config = ConfigDict(frozen=True)

    rows: float = 0
    outside: dict[str, float] = Field(default_factory=dict)
    """By input: values beyond the range, new categories, and gaps where training had none."""

    def add(self, reference: Reference, summary: Summary) -> "InputRange":
        """Return the counts with the rows of one more summary."""
        kept = exp(-summary.rows / RECENT_ROWS)
        outside = {
            name: kept * self.outside.get(name, 0) + _count_outside(reference.inputs[name], counts)
            for name, counts in summary.inputs.items()
        }
        return InputRange(
            rows=kept * self.rows + summary.rows,
            outside={name: rows for name, rows in outside.items() if rows},
        )

    def explain_excess(self, reference: Reference, ignored: Collection[str]) -> str:
        """Describe the input that most often leaves its range, or return "" if none does."""
        shares = {
            name: rows / self.rows
            for name, rows in self.outside.items()
            if name not in ignored and rows / self.rows > self._find_limit(reference.inputs[name])
        }
        if not shares:
            return ""
        name = max(shares, key=shares.__getitem__)
        return f"{name} is outside its training range in {shares[name]:.0%} of the latest rows."

    def _find_limit(self, bins: Bins) -> float:
        """Return the largest tolerated share of rows outside the range.

        A new value lies outside the range of n training values with a probability of 2/(n+1).
        """
        known = sum(bins.counts)
        usual = (_count_outside(bins, bins.counts) + 2) / (known + 2)
        error = sqrt(usual * (1 - usual) * (1 / self.rows + 1 / known))
        return usual + CHANCE_ERRORS * error + MAX_OUTSIDE_SHARE


def _count_outside(bins: Bins, counts: Sequence[int]) -> int:
    unseen = counts[1] + counts[-1] if isinstance(bins, NumberBins) else counts[NEW]
    return unseen + (0 if bins.counts[MISSING] else counts[MISSING])
