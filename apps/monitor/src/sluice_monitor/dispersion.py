"""Estimates a column's effective sample size from adjacent blocks of rows. Performs no I/O.

If each user sends ten rows, blocks differ more than independent rows would. If the same customers
are scored every night, they differ less. The estimate is a median, so a sudden change does not
affect it.
"""

from collections.abc import Sequence
from functools import cached_property
from statistics import median
from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_package.shares import Floats

BLOCK_ROWS: Final = 200
MIN_EXPECTED: Final = 3
"""The minimum expected rows of a bin in the smaller block. Rarer bins are excluded."""
MAX_PAIRS: Final = 31
PROOF: Final = 8
"""The log of the median has a standard error of about 2 / sqrt(total degrees of freedom). This
threshold is four standard errors."""
REPEATED: Final = 0.5
"""Below this factor, blocks are mostly the same rows."""


class Dispersion(BaseModel):
    """Chi-squared tests of each block of rows against the one before."""

    model_config = ConfigDict(frozen=True)

    last: tuple[int, ...] = ()
    filling: tuple[int, ...] = ()
    ratios: tuple[float, ...] = ()
    """The ratio of each statistic to its median for independent rows."""
    freedom: int = 0
    """The degrees of freedom of the latest test."""

    def add(self, counts: Sequence[int]) -> "Dispersion":
        """Return the state updated with the counts of one more window."""
        block = tuple(np.add(counts, self.filling or 0).tolist())
        ratios, freedom = self.ratios, self.freedom
        if sum(block) < BLOCK_ROWS:
            return Dispersion(last=self.last, filling=block, ratios=ratios, freedom=freedom)
        if self.last and (found := _compare_blocks(np.array([self.last, block], dtype=np.float64))):
            ratios, freedom = (*ratios, found[0])[-MAX_PAIRS:], found[1]
        return Dispersion(last=block, ratios=ratios, freedom=freedom)

    @cached_property
    def factor(self) -> float:
        """Return the variance relative to independent rows, or 1 unless a difference is proven."""
        # a transient fault makes two pairs differ, which must not determine the result
        factor = max(median((*self.ratios, 1, 1, 1)), 1e-6)
        is_proven = abs(np.log(factor)) * (len(self.ratios) * self.freedom) ** 0.5 > PROOF
        return factor if is_proven else 1

    def compute_weights(self, rows: Floats) -> Floats:
        """Return the weight of a row in stretches with the given numbers of rows."""
        if self.factor < REPEATED:
            return np.minimum(max(sum(self.last), BLOCK_ROWS) / rows, 1)
        return np.full_like(rows, 1 / max(self.factor, 1))


def _compare_blocks(table: Floats) -> tuple[float, int] | None:
    """Return the ratio of chi-squared to its median and the degrees of freedom, if any.

    Source: Wilson, Hilferty, The distribution of chi-square (1931), for the median.
    """
    expected = np.outer(table.sum(axis=1), table.sum(axis=0)) / table.sum()
    is_filled = expected.min(axis=0) >= MIN_EXPECTED
    freedom = int(is_filled.sum()) - 1
    if freedom < 1:
        return None
    statistic = ((table - expected)[:, is_filled] ** 2 / expected[:, is_filled]).sum()
    return round(float(statistic) / (freedom * (1 - 2 / (9 * freedom)) ** 3), 3), freedom
