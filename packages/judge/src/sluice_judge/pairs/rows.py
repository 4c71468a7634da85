"""Paired predictions as arrays, and the reference that puts their scores on a common scale."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from functools import cached_property, lru_cache
from math import ceil
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from sluice_core.errors import SpecError
from sluice_core.tally import TallyQuery

from sluice_judge.e_values import BoolArray, FloatArray

Values = NDArray[Any]
"""Classes as text, where "" is missing, or numbers, where NaN is missing."""
UNKNOWN_CLASS = "(unknown class)"
"""The label of a row whose class neither model has. See `is_comparable`."""
Places = NDArray[np.intp]
_KNOTS, _CLASSES = 33, 8
_LEVELS = (0.25, 0.5, 0.75)
_UNFLAGGED_LEVELS = (0.5, 0.9)
FLAGGED_LEVEL = 3
_OUTLIER_FACTOR, _NO_SCALE = 100.0, 1e4
_EXTREME = 512
"""The reference leaves out one in this many numbers at each end, as a possible outlier."""
_DISAGREEMENT = 10.0
"""A large prediction is an outlier only at this multiple of the other model's."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PairPage:
    """One page of the ledger's pair log. Times are in seconds."""

    cursor: int
    has_more: bool = False
    now: int
    times: Places
    delays: Places
    is_new: BoolArray
    predictions: Values
    confidences: FloatArray
    """Like `predictions`, with the shape (2, entries): stable first, then the candidate."""
    previous_labels: Values
    labels: Values
    segments: Mapping[str, Values] = field(default_factory=dict)
    users: Places | None = None
    """The bucket of each row's user from 1, or 0 without a user. None if no row has one."""
    days: Places | None = None
    """For a table with times: each row's key in `Tally.days`."""
    weights: FloatArray | None = None
    """For a weighted metric. A table has `weighted.scale_weights`, and a shadow the recorded
    weights, where NaN is missing."""
    ranks: FloatArray | None = None
    """For a table: the share of all rows that each score outranks, so that its AUC is exact."""
    losses: FloatArray | None = None
    """See `PairTable.losses`."""

    def select(self, rows: BoolArray) -> "PairPage":
        """Return the page with only these entries."""
        values = ((one.name, getattr(self, one.name)) for one in fields(self))
        arrays: dict[str, Any] = {
            name: one[..., rows] for name, one in values if isinstance(one, np.ndarray)
        }
        segments = {name: one[rows] for name, one in self.segments.items()}
        return replace(self, **arrays, segments=segments)


class Reference(NamedTuple):
    """What the first pairs of an attempt show about both models. It depends on no label."""

    pairs: int = 0
    knots: tuple[tuple[float, ...], ...] = ()
    """Evenly spaced quantiles of each model's scores."""
    classes: tuple[str, ...] = ()
    """The most frequent predictions."""
    cut: tuple[float, ...] | None = None
    """The score above which stable flags as many rows as the candidate, and the share of the rows
    with exactly that score that it flags. With a capacity, see `find_top_cuts`."""


def is_present(labels: Values) -> BoolArray:
    """Return whether each row has a label."""
    present: BoolArray = ~np.isnan(labels) if labels.dtype.kind == "f" else labels != ""
    return present


def is_comparable(labels: Values) -> BoolArray:
    """Return whether each row has a label that counts for the losses.

    An unknown class is an error of both models, which would shrink their difference. Its rows
    still count as labelled, because nothing has selected them.
    """
    present = is_present(labels)
    return present if labels.dtype.kind == "f" else present & (labels != UNKNOWN_CLASS)


def compute_scores(query: TallyQuery, predictions: Values, confidences: FloatArray) -> FloatArray:
    """Return predicted numbers, or the probability of the positive class, 0 or 1 if unknown."""
    if query.is_numeric:
        is_finite = np.isfinite(predictions)
        return predictions if is_finite.all() else np.where(is_finite, predictions, 0.0)
    known = np.clip(np.nan_to_num(confidences, nan=1.0), 0.0, 1.0)
    return np.where(predictions == query.positive, known, 0.0 if query.is_multiclass else 1 - known)


def build_reference(query: TallyQuery, predictions: Values, confidences: FloatArray) -> Reference:
    """Return the reference of at least one pair."""
    scores = np.sort(compute_scores(query, predictions, confidences))
    count = scores.shape[1]
    skipped = count // _EXTREME if query.is_numeric else 0
    knots = scores[:, np.linspace(skipped, count - 1 - skipped, _KNOTS).round().astype(np.intp)]
    reference = Reference(count, tuple(map(tuple, knots.tolist())))
    if query.is_numeric:
        return reference
    common = Counter(predictions.ravel().tolist()).most_common(_CLASSES)
    unflagged = int((predictions[1] != query.positive).sum())
    score = float(scores[0, max(unflagged - 1, 0)])
    share = ((scores[0] <= score).sum() - unflagged) / (scores[0] == score).sum()
    cut: tuple[float, ...] | None = (score, float(share)) if query.matches_flags else None
    cut = find_top_cuts(scores, query.capacity) if query.capacity else cut
    return reference._replace(classes=tuple(name for name, _ in common), cut=cut)


def find_top_cuts(scores: FloatArray, capacity: float) -> tuple[float, ...]:
    """Return each model's lowest score in its top rows, then the shares of those ties that fit."""
    size = capacity * scores.shape[1]
    cuts = np.array([[np.partition(one, -ceil(size))[-ceil(size)]] for one in scores])
    shares = (size - (scores > cuts).sum(axis=1)) / (scores == cuts).sum(axis=1)
    return (*cuts.ravel().tolist(), *shares.tolist())


def rank_values(values: FloatArray) -> FloatArray:
    """Return the share of the values below each value. Ties count as half."""
    _, places, counts = np.unique(values, return_inverse=True, return_counts=True)
    ranks: FloatArray = ((counts.cumsum() - counts / 2) / len(values))[places]
    return ranks


def _count_below(limits: tuple[float, ...] | FloatArray, ranks: FloatArray) -> Places:
    """Return `np.searchsorted(limits, ranks)`, which is slow for so few limits."""
    above = (ranks <= np.array(limits)[:, None]).sum(axis=0, dtype=np.int8)
    counts: Places = (len(limits) - above).astype(np.intp)
    return counts


@lru_cache(maxsize=256)
def _build_rank_curve(knots: tuple[float, ...]) -> tuple[FloatArray, FloatArray]:
    values, counts = np.unique(knots, return_counts=True)
    middles = (counts.cumsum() - (counts + 1) / 2) / (_KNOTS - 1)
    half = (counts - 1) / 2 / (_KNOTS - 1)
    edges = np.stack((np.nextafter(values, -np.inf), values, np.nextafter(values, np.inf)))
    return edges.T.ravel(), np.stack((middles - half, middles, middles + half)).T.ravel()


@dataclass(frozen=True)
class PairRows:
    """What measures read about the predictions of a page. Shapes are (2, entries) or (entries,)."""

    page: PairPage
    query: TallyQuery
    reference: Reference

    @cached_property
    def scores(self) -> FloatArray:
        """See `compute_scores`."""
        return compute_scores(self.query, self.page.predictions, self.page.confidences)

    @property
    def probabilities(self) -> FloatArray:
        """The probabilities of the positive class.

        Raises:
            SpecError: A model does not record them.
        """
        if self.query.is_multiclass or np.isnan(self.page.confidences).all(axis=1).any():
            raise SpecError(
                "this metric needs the probabilities of two classes, which one of the models does"
                " not return; use Accuracy or Detection",
                code="NoProbabilities",
            )
        return self.scores

    @cached_property
    def flags(self) -> BoolArray:
        """Whether each model predicted the positive class."""
        flags: BoolArray = self.page.predictions == self.query.positive
        return flags

    @cached_property
    def outlier_limit(self) -> float:
        """A limit beyond which one value would erase the digits of all others in a sum."""
        return _OUTLIER_FACTOR * (float(np.abs(self.reference.knots).max()) or _NO_SCALE)

    def count_outliers(self, is_counted: BoolArray) -> tuple[int, int]:
        """Return how often only stable, and only the candidate, predicted an outlying number."""
        if not self.query.is_numeric:
            return 0, 0
        sizes = np.abs(self.page.predictions)
        is_outlier = (sizes > self.outlier_limit) & (sizes / _DISAGREEMENT > sizes[::-1])
        stable, candidate = (is_outlier & is_counted).sum(axis=1).tolist()
        return stable, candidate

    @cached_property
    def has_weight(self) -> BoolArray:
        """Whether each row has the weight that the query needs, if it needs one."""
        if self.query.weight and self.page.weights is not None:
            return is_present(self.page.weights)
        return np.full(len(self.page.labels), not self.query.weight)

    def count_weights(self, is_counted: BoolArray) -> tuple[int, int]:
        """Return how many rows have a weight and how many lack it, if the query needs one."""
        if not self.query.weight:
            return 0, 0
        return int((is_counted & self.has_weight).sum()), int((is_counted & ~self.has_weight).sum())

    def rank(self, model: int) -> FloatArray:
        """Return the share of the reference's scores below each score. Ties count as half."""
        if model not in self._ranks:
            edges, shares = _build_rank_curve(self.reference.knots[model])
            self._ranks[model] = np.interp(self.scores[model], edges, shares)
        return self._ranks[model]

    @cached_property
    def _ranks(self) -> dict[int, FloatArray]:
        return {}

    @cached_property
    def levels(self) -> Places:
        """One of four groups for each of stable's predictions."""
        if self.query.is_numeric:
            # Each level is the rank of a knot, so no row needs its own rank.
            edges, shares = _build_rank_curve(self.reference.knots[0])
            return _count_below(edges[shares.searchsorted(_LEVELS, "right") - 1], self.scores[0])
        if self.query.positive is None:
            return np.minimum(self._place(self.page.predictions[0]), FLAGGED_LEVEL)
        unflagged = _count_below(_UNFLAGGED_LEVELS, self.rank(0))
        return np.where(self.flags[0], FLAGGED_LEVEL, unflagged)

    @cached_property
    def changes(self) -> BoolArray:
        """Whether the candidate's prediction is lower than stable's, and whether it is higher."""
        stable, candidate = self.page.predictions
        if self.query.is_numeric:
            return np.stack((candidate < stable, candidate > stable))
        differs = stable != candidate
        return np.stack((differs & self.flags[0], differs & ~self.flags[0]))

    def mark(self, labels: Values) -> BoolArray:
        """Split labels in two: positives, numbers other than 0, or every second of many classes."""
        if self.query.is_numeric:
            return np.not_equal(labels, 0)
        if self.query.positive is not None:
            return np.asarray(labels == self.query.positive)
        return ~np.isin(labels, self.reference.classes[::2])

    def _place(self, names: Values) -> Places:
        common = self.reference.classes[:FLAGGED_LEVEL]
        return np.select([names == one for one in common], list(range(len(common))), len(common))
