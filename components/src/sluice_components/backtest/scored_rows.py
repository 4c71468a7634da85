"""The rows of a backtest, with the predictions of each model."""

from collections.abc import Mapping
from dataclasses import dataclass, field

import numpy as np
from numpy.typing import NDArray
from sluice_judge.explain.conditions import Categories
from sluice_judge.tables import PairTable

from sluice_components.predict.model_rows import ModelScores, Values

__all__ = ["ModelScores", "ScoredRows", "Values"]


@dataclass(frozen=True, slots=True, kw_only=True)
class ScoredRows:
    """The mature rows that no model has learned from, including those without a label."""

    source: str
    """What was read, for display. It contains no credentials."""
    rows_read: int
    stable: ModelScores
    candidate: ModelScores
    anchor: ModelScores | None = None
    anchor_problem: str = ""
    """Why the anchor could not score these rows."""
    labels: Values
    times: NDArray[np.float64] | None = None
    """The time of each row in seconds since 1970, if the table has times."""
    offsets: NDArray[np.float64] | float = 0.0
    """The seconds by which local time is ahead of `times`. Days begin at local midnight."""
    counts_days: bool = True
    """False for traffic of less than a day, which is judged like a shadow of that length."""
    groups: NDArray[np.uint64] | None = None
    """Uniform hashes that are equal for rows that are not independent, and 0 for all others."""
    repeats: float = 0.0
    """The labelled rows for each distinct one, or 0 if few are copies."""
    segments: Mapping[str, Values] = field(default_factory=dict)
    """Each row's segment by column, as a model server tags it, or "" if it is unknown."""
    weights: NDArray[np.float64] | None = None
    """The objective's weight of each row, or NaN if it is missing or not a number."""
    inputs: Mapping[str, Values | Categories] = field(default_factory=dict)
    """The models' inputs that the table has, except for those that can identify a person."""
    personal: frozenset[str] = frozenset()
    """The columns that can, which no explanation may name."""
    left_out: Mapping[str, int] = field(default_factory=dict)
    """Counts of the other rows, by a phrase such as "in the candidate's training data"."""
    notes: tuple[str, ...] = ()
    """Sentences on what was tested and what was assumed."""
    against_safe: tuple[str, ...] = ()
    """Why the rows may favour the candidate, each with its remedy. They then prove no safety."""
    against_harm: tuple[str, ...] = ()
    """Why the rows may favour stable. They then prove no harm."""

    def build_table(self, baseline: ModelScores) -> PairTable:
        """Return the table that compares the candidate with stable or the anchor."""
        times = self.times if self.counts_days else None
        return PairTable(
            labels=self.labels,
            predictions=np.stack((baseline.predictions, self.candidate.predictions)),
            confidences=np.stack((baseline.confidences, self.candidate.confidences)),
            hashes=self.candidate.hashes,
            times=None if times is None else times + self.offsets,
            groups=self.groups,
            repeats=self.repeats,
            segments=self.segments,
            weights=self.weights,
        )
