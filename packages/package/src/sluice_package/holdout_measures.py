"""The measures that the monitor follows for an objective, with their hold-out values.

Every measure is a ratio of two sums over some of the rows, so that one test fits all of them.
"""

from enum import StrEnum
from operator import not_
from typing import Any, NamedTuple, Self

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field, NonNegativeFloat

from sluice_package.shares import Floats


class Kind(StrEnum):
    """What a measure compares."""

    LOSS = "loss"
    """The error rate, or the capped mean absolute error."""
    RECALL = "recall"
    PRECISION = "precision"
    HIGH = "calibration-high"
    """The sum of a class's probabilities above a limit, relative to its count in those rows."""
    LOW = "calibration-low"
    """The same for the other rows. Uninformative probabilities can be right on average."""
    TOTAL = "total-ratio"
    """The predicted total relative to the true total."""
    CUSTOM = "custom-loss"
    """The capped mean of the objective's custom loss."""
    INVALID = "invalid-loss"
    """The rows in which that loss is invalid. They are counted, but have no baseline."""


class LabelledRows(NamedTuple):
    """Class names or numbers, and the probabilities of the predicted classes. NaN is unknown."""

    truth: NDArray[Any]
    predicted: NDArray[Any]
    confidences: Floats
    losses: Floats | None = None
    """The objective's custom loss of each row, or infinity where it is invalid."""


def compute_error_losses(errors: Floats, quantile: float | None) -> Floats:
    """Return the absolute errors, or their pinball losses, given labels minus predictions."""
    if quantile is None:
        return np.abs(errors)
    return np.maximum(quantile * errors, (quantile - 1) * errors)


class Measure(BaseModel):
    """The definition of a ratio, and its value on the hold-out."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    kind: Kind
    subject: str | None = None
    """The class that is measured."""
    limit: float | None = None
    """The probability that separates `HIGH` from `LOW`, or the cap of a regression's numbers."""
    rows: NonNegativeFloat = 0
    value: float = 0
    scale: NonNegativeFloat = 1
    """The mean denominator."""
    variance: NonNegativeFloat = 0
    """The variance of one row's numerator minus `value` times its denominator."""
    correlations: tuple[float, float] = (0, 0)
    """The correlations of that difference within hours and within days."""
    quantile: float | None = Field(default=None, exclude_if=not_)
    """For `LOSS`: the quantile whose pinball loss replaces the absolute error."""

    @property
    def name(self) -> str:
        """A short name such as `recall:fraud`."""
        return str(self.kind) if self.subject is None else f"{self.kind}:{self.subject}"

    @property
    def is_share(self) -> bool:
        """Whether the measure is a share of rows, for which higher is better."""
        return self.kind in {Kind.RECALL, Kind.PRECISION}

    @property
    def is_loss(self) -> bool:
        """Whether the measure is a mean loss, for which lower is better."""
        return self.kind in {Kind.LOSS, Kind.CUSTOM}

    def score(self, rows: LabelledRows) -> Floats:
        """Return 1, the numerator and the denominator of each row, or zeros if it does not count.

        Shapes: result: (3, rows).
        """
        truth, predicted, confidences, losses = rows
        counts: Any = np.ones(len(truth), dtype=bool)
        below: Any = counts
        if self.is_share:
            counts = (truth if self.kind is Kind.RECALL else predicted) == self.subject
            above = truth == predicted
        elif self.kind is Kind.INVALID:
            above = counts = np.asarray(losses) == np.inf
        elif self.limit is None:
            above = truth != predicted
        elif self.kind is Kind.LOSS:
            above = np.minimum(compute_error_losses(truth - predicted, self.quantile), self.limit)
        elif self.kind is Kind.CUSTOM:
            assert losses is not None
            above = np.minimum(losses, self.limit)
        elif self.kind is Kind.TOTAL:
            above, below = np.clip([predicted, truth], -self.limit, self.limit)
        else:
            above = np.where(predicted == self.subject, confidences, 1 - confidences)
            below = truth == self.subject
            # an output guard's replacement has a confidence of 0
            counts = (confidences > 0) & ((above > self.limit) == (self.kind is Kind.HIGH))
        table = np.array([counts, above, below], dtype=np.float64)
        return np.where(counts & np.isfinite(table).all(axis=0), table, 0)

    def fit(self, scores: Floats) -> Self:
        """Return a copy with the hold-out figures of these scores."""
        rows, above, below = scores.sum(axis=1).tolist()
        if self.is_share:
            return self.fit_share(above, rows)
        if below <= 0:
            return self
        variance = float(np.sum((scores[1] - above / below * scores[2]) ** 2) / rows)
        found = {"rows": rows, "value": above / below, "scale": below / rows, "variance": variance}
        return self.model_copy(update=found)

    def fit_share(self, hits: float, rows: float) -> Self:
        """Return a copy with this share. Smoothing keeps the variance positive at 0 and 1."""
        smoothed = (hits + 2) / (rows + 4)
        found = {"rows": rows, "value": hits / (rows or 1), "variance": smoothed * (1 - smoothed)}
        return self.model_copy(update=found)
