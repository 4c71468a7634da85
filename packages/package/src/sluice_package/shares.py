"""The proportions used to compare a column with the training data, and their deviations.

Shares are compared as angles, 2 asin(sqrt(share)): the standard error of an angle is 1/sqrt(rows),
whatever the share. Source: Cohen, Statistical Power Analysis (1988), chapter 6.
"""

from dataclasses import dataclass
from typing import Any, Final, NamedTuple, Self, TypeAlias

import numpy as np
from numpy.typing import NDArray

from sluice_package.bins import MISSING, Bins, CategoryBins, NumberBins

Floats: TypeAlias = NDArray[np.float64]
SLACK_ROWS: Final = 2
"""Both sides are moved closer by this many rows, because small counts have non-normal tails."""
NEW_CATEGORIES: Final = "of new categories"
MEAN_RANK: Final = "mean rank"


class Deviations(NamedTuple):
    """How sets of rows differ from training.

    Shapes: all (sets, shares) float64.
    """

    shares: Floats
    angles: Floats
    """Differences in angle, positive where the share is greater than in training."""
    errors: Floats
    """Standard errors of `angles`, assuming independent rows on both sides."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shares:
    """Means of per-row scores from 0 to 1, where a row's score depends on its bin.

    Shapes: scores: (bins, shares) float64.
    """

    names: tuple[str, ...]
    """The name of each share, such as `missing` or `above 17`."""
    scores: Floats

    @classmethod
    def from_bins(cls, bins: Bins) -> Self:
        """Define a share per categorical bin, or a tail per numeric edge plus the mean rank."""
        if isinstance(bins, CategoryBins):
            named = (repr(name) for name in bins.categories)
            rest = "of rare categories" if bins.categories else "filled in"
            names = (
                "missing",
                NEW_CATEGORIES,
                rest,
                *named,
                *["of some rare categories"] * bins.groups,
            )
            return cls(names=names, scores=np.eye(len(names)))
        names, scores = zip(*_score_numbers(bins), strict=True)
        return cls(names=names, scores=np.array(scores, dtype=np.float64).T)

    def compute(self, counts: NDArray[Any]) -> Floats:
        """Return the shares of each set of counts. The last axis is the bins."""
        shares: Floats = counts @ self.scores / counts.sum(axis=-1, keepdims=True)
        return shares

    def compare(self, counts: NDArray[Any], training: NDArray[Any]) -> Deviations:
        """Return how each set differs from the training data. No set may be empty.

        Shapes: counts: (sets, bins); training: (bins,).
        """
        rows, known = counts.sum(axis=1, keepdims=True), training.sum()
        now, then = self.compute(counts), self.compute(training)
        side = np.sign(now - then)
        slack = side * SLACK_ROWS
        apart = to_angle(now - slack / rows) - to_angle(then + slack / known)
        spread = np.maximum(self._measure_spread(counts, now), self._measure_spread(training, then))
        errors = np.sqrt(spread * (1 / rows + 1 / known))
        return Deviations(now, side * np.maximum(side * apart, 0), errors)

    def _measure_spread(self, counts: NDArray[Any], shares: Floats) -> Floats:
        """Return the variance of the scores, relative to that of binary scores."""
        squares = counts @ self.scores**2 / counts.sum(axis=-1, keepdims=True)
        spread: Floats = (squares - shares**2 + 1e-12) / (shares - shares**2 + 1e-12)
        return spread


def to_angle(shares: Floats) -> Floats:
    """Return the arcsine transform of the shares, from 0 to pi."""
    angles: Floats = 2 * np.arcsin(np.sqrt(np.minimum(np.maximum(shares, 0), 1)))
    return angles


def _score_numbers(bins: NumberBins) -> list[tuple[str, NDArray[Any]]]:
    places = np.arange(len(bins.counts))
    filled = np.where(places == MISSING, 0, bins.counts) / sum(bins.counts[1:])
    below = np.cumsum(filled)
    scores = [("missing", places == MISSING)]
    texts = [f"{edge:.0%} unfamiliar words" for edge in bins.edges]
    for last, text in enumerate(texts if bins.is_text else bins.edge_texts, 1):
        if below[last] <= 1 / 2:
            scores.append((f"below {text}", (places != MISSING) & (places <= last)))
        else:
            # Edges are inclusive, which matters for a probability of exactly 1.
            name = f"at least {text}" if bins.edges[last - 1] == 1 else f"above {text}"
            scores.append((name, places > last))
    if bins.is_text:
        scores[1:] = [(f"texts with {name}", score) for name, score in scores[1:]]
    return [*scores, (MEAN_RANK, np.where(places == MISSING, 1 / 2, below - filled / 2))]
