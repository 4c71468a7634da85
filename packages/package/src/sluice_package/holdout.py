"""A model's hold-out performance, as needed by the monitor.

The *loss* of a row is 1 for a wrong class, or the absolute error for a regression. Its *outcome* is
its true class, or whether the true value was above the prediction. Its *cell* groups similar
predictions: those with the same predicted class and confidence bin, or in the same range of
predicted numbers.

The monitor follows the measures of an objective. Every measure is a ratio of two sums over some of
the rows, so that one test fits all of them.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from math import sqrt
from operator import not_
from typing import Any, Final, NamedTuple, Self, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field, NonNegativeFloat, model_validator

from sluice_package.correlation import MEMORY_EXPONENT
from sluice_package.package import ModelPackage
from sluice_package.shares import Floats

_CLEAR_ERRORS: Final = 4
MAX_CLASSES: Final = 10
"""This many of the most common classes are tracked separately. All others count as one class."""
CAP_FACTOR: Final = 20
"""An error larger than this multiple of the mean error is an outlier."""
ROWS, LOSSES, SQUARES, OUTCOMES = range(4)
"""Column indexes of `Calibration.sums`. The row counts per outcome start at `OUTCOMES`."""
Places: TypeAlias = NDArray[np.intp]
Table: TypeAlias = tuple[tuple[NonNegativeFloat, ...], ...]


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


class Expectation(NamedTuple):
    """The expected loss and outcomes of a prediction in each cell.

    Shapes: rows, losses, variances: (cells,); outcomes: (cells, outcomes).
    """

    rows: Floats
    """Number of hold-out rows per cell."""
    losses: Floats
    variances: Floats
    outcomes: Floats


class Calibration(BaseModel):
    """Observed hold-out losses and outcomes, grouped by the model's prediction."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    classes: tuple[str, ...] = ()
    """The classes that are tracked separately. Empty for a regression."""
    levels: int = Field(default=1, ge=1)
    """Number of confidence bins per class, or 1 if confidences are unknown."""
    edges: tuple[float, ...] = ()
    """Bin edges for the predictions of a regression."""
    sums: dict[int, tuple[NonNegativeFloat, ...]] = Field(default_factory=dict)
    """The sums of each non-empty cell."""

    @model_validator(mode="after")
    def _sums_fit(self) -> Self:
        cells, outcomes = self.shape
        for cell, sums in self.sums.items():
            if not (0 <= cell < cells and len(sums) == OUTCOMES + outcomes and sums[ROWS]):
                raise ValueError(f"the sums of cell {cell} do not fit the classes or edges")
        return self

    @property
    def shape(self) -> tuple[int, int]:
        """The number of cells and the number of outcomes."""
        groups = len(self.classes) + 1
        return (groups * self.levels, groups) if self.classes else (len(self.edges) + 2, 2)

    def place_classes(self, names: Iterable[str]) -> Places:
        """Return the outcome index of each class."""
        known = {name: place for place, name in enumerate(self.classes)}
        return np.array([known.get(name, len(known)) for name in names], dtype=np.intp)

    def place_confidences(self, predicted: Places, confidences: Floats) -> Places:
        """Return the cells of a classifier's predictions, given as outcome indexes."""
        levels = np.clip(np.nan_to_num(confidences * self.levels), 0, self.levels - 1)
        return np.asarray(predicted * self.levels + levels.astype(np.intp))

    def place_numbers(self, predicted: Floats) -> Places:
        """Return the cells of a regression's predictions, which are their bins in a summary."""
        return np.searchsorted(self.edges, predicted, side="right") + 1

    def fit(self, cells: Places, outcomes: Places, losses: Floats, rows: Floats) -> Self:
        """Return a copy with the sums of these labelled predictions, weighted by `rows`."""
        scores: list[Any] = [
            1,
            losses,
            losses**2,
            *(outcomes == one for one in range(self.shape[1])),
        ]
        table = np.array([np.bincount(cells, rows * score) for score in scores]).T
        sums = {cell: tuple(one) for cell, one in enumerate(table.tolist()) if one[ROWS]}
        return self.model_copy(update={"sums": sums})

    def compute_expectation(self) -> Expectation:
        """Return each cell's means. An empty cell uses the nearest non-empty cell of its class."""
        cells, outcomes = self.shape
        table = np.zeros((cells, OUTCOMES + outcomes))
        table[list(self.sums)] = list(self.sums.values())
        rows, whole = table[:, ROWS], table.sum(axis=0) / table[:, ROWS].sum()
        means = np.tile(whole, (cells, 1))
        for group in np.arange(cells).reshape(-1, self.levels if self.classes else cells):
            if len(filled := group[rows[group] > 0]):
                nearest = filled[np.abs(group[:, None] - filled).argmin(axis=1)]
                means[group] = table[nearest] / rows[nearest, None]
        within = np.maximum(means[:, SQUARES] - means[:, LOSSES] ** 2, 0)
        # The cell's mean uses one degree of freedom. A row with the overall variance replaces it.
        overall: Floats | float = max(whole[SQUARES] - whole[LOSSES] ** 2, 0)
        if not self.classes and whole[LOSSES]:  # larger errors also vary more
            overall = overall * np.maximum(means[:, LOSSES] / whole[LOSSES], 1) ** 2
        variances = within + overall / np.maximum(rows, 1)
        return Expectation(rows, means[:, LOSSES], variances, means[:, OUTCOMES:])


class HoldoutPerformance(BaseModel):
    """The baseline for delayed labels, stored as `performance` in a package's metrics."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    rows: int = Field(ge=1)
    loss: NonNegativeFloat
    """Error rate, or mean absolute error."""
    cap: NonNegativeFloat = 1
    """Losses are capped at this value in tests, so one extreme label cannot mask all others."""
    capped_loss: NonNegativeFloat
    variance: NonNegativeFloat
    """Variance of the capped loss of one row."""
    calibration: Calibration | None = None
    correlations: Table = ()
    """Correlations within hours and within days of the capped loss, the loss minus its expectation,
    and each outcome minus its expected share. Empty without a time column.
    """
    periods: tuple[float, float] = (1, 1)
    """Number of independent hours and days in the hold-out, if `correlations` is set."""
    worst_days: tuple[NonNegativeFloat, ...] = ()
    """For each score in `correlations`, the largest deviation of a daily mean from the overall
    mean.
    """
    group_shares: tuple[NonNegativeFloat, ...] = Field(
        default=(), exclude_if=lambda one: not any(one)
    )
    """For the same scores, the share of a row's variance that remains in the mean because the
    hold-out has only some of the groups.
    """
    is_outdated: bool = Field(default=False, exclude_if=not_)
    """Whether the model was refitted after a shift, so that `loss` overstates its usual error."""
    measures: tuple[Measure, ...] = Field(default=(), exclude_if=not_)
    """The baselines for every objective that the model can have. Older packages lack them."""
    quantile: float | None = Field(default=None, exclude_if=not_)
    """The quantile whose pinball loss replaces the absolute error in all of these figures."""

    @property
    def depends_on_day(self) -> bool:
        """Whether the daily means of the loss have clearly more variance than chance explains."""
        if not self.correlations:
            return False
        days: float = self.periods[1] ** (1 / MEMORY_EXPONENT)
        excess = self.correlations[1][0] * self.rows / days
        return excess > _CLEAR_ERRORS * sqrt(3 / days)  # the error of `measure_correlation`

    def list_measures(self) -> tuple[Measure, ...]:
        """Return `measures`, or the recalls and precisions that an older package implies."""
        known = self.calibration
        if self.measures or not (known and known.classes):
            return self.measures
        confusion = np.zeros((known.shape[1],) * 2)
        for cell, sums in known.sums.items():
            confusion[cell // known.levels] += sums[OUTCOMES:]
        hits = confusion.diagonal().tolist()
        return tuple(
            Measure(kind=kind, subject=name).fit_share(hits[k], float(confusion.sum(axis)[k]))
            for axis, kind in enumerate((Kind.RECALL, Kind.PRECISION))
            for k, name in enumerate(known.classes)
        )

    @classmethod
    def from_accuracy(cls, accuracy: float, rows: int, calibration: Calibration | None) -> Self:
        """Build a classifier's baseline. Smoothing keeps the variance positive at 100% accuracy."""
        loss, smoothed = 1 - accuracy, (accuracy * rows + 2) / (rows + 4)
        variance = smoothed * (1 - smoothed)
        return cls(
            rows=rows, loss=loss, capped_loss=loss, variance=variance, calibration=calibration
        )


def select_classes(classes: Sequence[str], rows: NDArray[Any]) -> tuple[str, ...]:
    """Return the most common classes in their original order."""
    return tuple(classes[k] for k in sorted(np.argsort(-rows, kind="stable")[:MAX_CLASSES]))


def read_holdout_performance(package: ModelPackage) -> HoldoutPerformance | None:
    """Return the hold-out performance, or None if the package was not evaluated."""
    return parse_performance(package.metrics, is_classifier=bool(package.contract.classes))


def parse_performance(
    metrics: Mapping[str, Any], *, is_classifier: bool
) -> HoldoutPerformance | None:
    """Parse the stored performance, or derive it from the other metrics of an older package."""
    try:
        if isinstance(metrics.get("performance"), dict):
            return HoldoutPerformance.model_validate(metrics["performance"])
        rows, values = metrics["rows"], metrics.get("metrics", metrics)
        if is_classifier:
            calibration = _parse_confusion(metrics) if metrics.get("confusion") else None
            return HoldoutPerformance.from_accuracy(values["accuracy"], rows, calibration)
        loss = values["mean_absolute_error"]
        variance = max(values.get("root_mean_squared_error", 2 * loss) ** 2 - loss**2, 0)
        return HoldoutPerformance(
            rows=rows, loss=loss, cap=CAP_FACTOR * loss or 1, capped_loss=loss, variance=variance
        )
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError):
        return None  # a manually sealed package can have metrics of any shape


def _parse_confusion(metrics: Mapping[str, Any]) -> Calibration:
    classes, table = metrics["classes"], np.array(metrics["confusion"], dtype=np.float64)
    empty = Calibration(classes=select_classes(classes, table.sum(axis=1)))
    places, (truth, said) = empty.place_classes(classes), np.nonzero(table > 0)
    return empty.fit(places[said], places[truth], 1.0 * (truth != said), table[truth, said])
