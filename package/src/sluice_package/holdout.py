"""How well a model did on its hold-out, as far as a monitor needs to know.

The *loss* of a row is 1 for a wrong class, or the absolute error of a number. Its *outcome* is its
true class, or whether the truth lay above the predicted number. Its *cell* holds answers that are
alike: of one predicted class and confidence, or of one range of predicted numbers.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple, Self, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field, NonNegativeFloat, model_validator

from sluice_package.package import ModelPackage
from sluice_package.shares import Floats

MAX_CLASSES: Final = 10
"""The commonest are told apart; all others count as one."""
CAP_FACTOR: Final = 20
"""An error of more than so many mean errors is an outlier."""
ROWS, LOSSES, SQUARES, OUTCOMES = range(4)
"""Columns of `Calibration.sums`; from the last on, rows by outcome."""
Places: TypeAlias = NDArray[np.intp]
Table: TypeAlias = tuple[tuple[NonNegativeFloat, ...], ...]


class Expectation(NamedTuple):
    """What an answer of each cell lets expect.

    Shapes: rows, losses, variances: (cells,); outcomes: (cells, outcomes).
    """

    rows: Floats
    """Of the hold-out."""
    losses: Floats
    variances: Floats
    outcomes: Floats


class Calibration(BaseModel):
    """What came true on the hold-out, by what the model had answered."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    classes: tuple[str, ...] = ()
    """Those that are told apart; none of a regression."""
    levels: int = Field(default=1, ge=1)
    """Bins of confidence per class; 1 where confidences are unknown."""
    edges: tuple[float, ...] = ()
    """Of the bins of predicted numbers."""
    sums: dict[int, tuple[NonNegativeFloat, ...]] = Field(default_factory=dict)
    """By cell that has rows."""

    @model_validator(mode="after")
    def _sums_fit(self) -> Self:
        cells, outcomes = self.shape
        for cell, sums in self.sums.items():
            if not (0 <= cell < cells and len(sums) == OUTCOMES + outcomes and sums[ROWS]):
                raise ValueError(f"the sums of cell {cell} do not fit the classes or edges")
        return self

    @property
    def shape(self) -> tuple[int, int]:
        """How many cells and outcomes there are."""
        groups = len(self.classes) + 1
        return (groups * self.levels, groups) if self.classes else (len(self.edges) + 2, 2)

    def place_classes(self, names: Iterable[str]) -> Places:
        """The outcome that each class is."""
        known = {name: place for place, name in enumerate(self.classes)}
        return np.array([known.get(name, len(known)) for name in names], dtype=np.intp)

    def place_confidences(self, predicted: Places, confidences: Floats) -> Places:
        """The cells of a classifier's answers, whose classes are given as outcomes."""
        levels = np.clip(np.nan_to_num(confidences * self.levels), 0, self.levels - 1)
        return np.asarray(predicted * self.levels + levels.astype(np.intp))

    def place_numbers(self, predicted: Floats) -> Places:
        """The cells of a regression's answers, which are their bins in a summary."""
        return np.searchsorted(self.edges, predicted, side="right") + 1

    def fit(self, cells: Places, outcomes: Places, losses: Floats, rows: Floats) -> Self:
        """With the sums of these labelled answers, each of which stands for so many rows."""
        scores = [1, losses, losses**2, *(outcomes == one for one in range(self.shape[1]))]
        table = np.column_stack([np.bincount(cells, rows * score) for score in scores])
        sums = {cell: tuple(one) for cell, one in enumerate(table.tolist()) if one[ROWS]}
        return self.model_copy(update={"sums": sums})

    def compute_expectation(self) -> Expectation:
        """The means of each cell; an empty one has those of the nearest of its class."""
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
        # the mean of a cell has used up one row; one with the variance of all takes its place
        overall = max(whole[SQUARES] - whole[LOSSES] ** 2, 0)
        if not self.classes and whole[LOSSES]:  # where errors are greater, they also vary more
            overall = overall * np.maximum(means[:, LOSSES] / whole[LOSSES], 1) ** 2
        variances = within + overall / np.maximum(rows, 1)
        return Expectation(rows, means[:, LOSSES], variances, means[:, OUTCOMES:])


class HoldoutPerformance(BaseModel):
    """What late labels are compared with: `performance` in the metrics of a package."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    rows: int = Field(ge=1)
    loss: NonNegativeFloat
    """Share of wrong answers, or mean absolute error."""
    cap: NonNegativeFloat = 1
    """A greater loss is tested as this one, so that one absurd label cannot hide all others."""
    capped_loss: NonNegativeFloat
    variance: NonNegativeFloat
    """Of the capped loss of one row."""
    calibration: Calibration | None = None
    correlations: Table = ()
    """Within hours and within days: of the capped loss, of the loss less the expected one, and of
    each outcome less its expected share. Empty without a time column."""
    periods: tuple[float, float] = (1, 1)
    """Independent hours and days of the hold-out, where there are `correlations`."""
    worst_days: tuple[NonNegativeFloat, ...] = ()
    """Of the same scores: how far the mean of one day was from that of all, at most."""
    is_outdated: bool = Field(default=False, exclude_if=lambda value: not value)
    """Whether the model was refitted after a shift, so that `loss` overstates its usual error."""

    @classmethod
    def from_accuracy(cls, accuracy: float, rows: int, calibration: Calibration | None) -> Self:
        """Of a classifier; one without a wrong answer so far is not taken to be perfect."""
        loss, smoothed = 1 - accuracy, (accuracy * rows + 2) / (rows + 4)
        variance = smoothed * (1 - smoothed)
        return cls(
            rows=rows, loss=loss, capped_loss=loss, variance=variance, calibration=calibration
        )


def select_classes(classes: Sequence[str], rows: NDArray[Any]) -> tuple[str, ...]:
    """The commonest, in their order."""
    return tuple(classes[k] for k in sorted(np.argsort(-rows, kind="stable")[:MAX_CLASSES]))


def read_holdout_performance(package: ModelPackage) -> HoldoutPerformance | None:
    """None where the package was not evaluated."""
    return parse_performance(package.metrics, is_classifier=bool(package.contract.classes))


def parse_performance(
    metrics: Mapping[str, Any], *, is_classifier: bool
) -> HoldoutPerformance | None:
    """What evaluation wrote; of earlier packages, as much as their other metrics tell."""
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
        return None  # metrics of a package that was sealed by hand have any shape


def _parse_confusion(metrics: Mapping[str, Any]) -> Calibration:
    classes, table = metrics["classes"], np.array(metrics["confusion"], dtype=np.float64)
    empty = Calibration(classes=select_classes(classes, table.sum(axis=1)))
    places, (truth, said) = empty.place_classes(classes), np.nonzero(table > 0)
    return empty.fit(places[said], places[truth], 1.0 * (truth != said), table[truth, said])
