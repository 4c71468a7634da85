"""Finds the segment that stands out most in some rows. `search` confirms it on other rows."""

from collections.abc import Iterator, Sequence
from functools import cache
from math import sqrt
from typing import Final, NamedTuple

import numpy as np

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.explain.conditions import FIRST, MIN_ROWS, MISSING, RARE, BinnedColumn, Condition
from sluice_judge.pairs.rows import Places

Segment = tuple[Condition, ...]
_BEAM, _MAX_INPUTS = 3, 2
_MAX_ROW_SHARE: Final = 0.7
"""A larger segment does not locate anything."""
_MIN_SCORE: Final = 2.5
"""A lower normal score is not worth a test on the other rows."""
_SPLIT_SCORE: Final = 4.0
"""The normal score that justifies another condition or category, which is chosen from many."""
_KEPT_LOSS: Final = 0.75
"""Another condition must keep this share of a segment's excess loss."""
_COVERAGE: Final = 0.35
"""The exponent of the size in `_rate`. At 0.5, only the worst part of a fault would be reported."""


class _Scored(NamedTuple):
    score: float
    segment: Segment


def match(segment: Segment, rows: Places) -> BoolArray:
    """Return which of these rows are in a segment."""
    is_inside = np.ones(len(rows), dtype=bool)
    for one in segment:
        is_inside &= one.match(rows)
    return is_inside


class Scan:
    """A beam search for up to two conditions on inputs, or one on the class."""

    def __init__(self, columns: Sequence[BinnedColumn], rows: Places, extra: FloatArray) -> None:
        """Prepare a search of these rows, given the extra loss of each."""
        self._columns, self._rows = columns, rows
        # The root keeps a few large errors from deciding the search.
        roots = np.sign(extra) * np.sqrt(np.abs(extra))
        self._excess: FloatArray = (roots - roots.mean()) / (roots.std() or 1.0)

    def find_segment(self) -> Segment:
        """Return the best segment, or no conditions if none stands out."""
        seeds = sorted(self._extend((), self._columns, 0.5), key=_get_score)[-_BEAM:]
        grown = [self._grow(one.segment, self._columns) for one in seeds if one.score >= _MIN_SCORE]
        best = max(grown, key=_get_score).segment if grown else ()
        inputs = tuple(one for one in best if not one.column.is_label)
        if len(inputs) in {0, len(best)}:
            return best
        # A class helps to find inputs, but the loss in one class may be a gain in another.
        columns = [one for one in self._columns if not one.is_label]
        excess = self._excess[match(inputs, self._rows)]
        if excess.sum() > _SPLIT_SCORE * np.linalg.norm(excess):
            return self._grow(inputs, columns).segment
        others = (
            one if one.segment[0].column.is_label else self._grow(one.segment, columns)
            for one in seeds
        )
        return max((self.adjust(one.segment) for one in others), key=_get_score).segment

    def _grow(self, segment: Segment, columns: Sequence[BinnedColumn]) -> _Scored:
        best = self.adjust(segment)
        while True:
            used = {one.column.name for one in best.segment if not one.column.is_label}
            has_class = len(used) < len(best.segment)
            free = [
                one
                for one in columns
                if (not has_class if one.is_label else one.name not in used)
                and (one.is_label or len(used) < _MAX_INPUTS)
            ]
            found = max(self._extend(best.segment, free, _COVERAGE), key=_get_score, default=best)
            if found.score <= best.score or not self._is_needed(found.segment, -1):
                break
            best = self.adjust(found.segment)
        for place in reversed(range(len(best.segment))):  # a seed may be only a proxy of the fault
            if 1 < len(best.segment) > place and not self._is_needed(best.segment, place):
                best = self.adjust(_remove(best.segment, place))
        return best

    def adjust(self, segment: Segment) -> _Scored:
        """Choose the values of each condition again, given the others."""
        score = 0.0
        for one in segment:
            others = tuple(other for other in segment if other is not one)
            views = [view for view in self._columns if view.name == one.column.name]
            found = self._extend(others, views, _COVERAGE)
            score, segment = max(found, key=_get_score, default=(score, segment))
        return _Scored(score, segment)

    def _is_needed(self, segment: Segment, place: int) -> bool:
        """Return whether a condition leaves out rows that clearly have little of the loss."""
        is_inside = match(segment, self._rows)
        is_wider = match(_remove(segment, place), self._rows)
        inside, outside = self._excess[is_inside], self._excess[is_wider & ~is_inside]
        if not 0 < len(inside) <= _MAX_ROW_SHARE * is_wider.sum():
            return False
        error = self._excess[is_wider].std() * sqrt(1 / len(inside) + 1 / len(outside))
        usual = self._excess[~is_inside].mean()
        kept, lost = (float((one - usual).sum()) for one in (inside, outside))
        is_clear = inside.mean() - outside.mean() > _SPLIT_SCORE * error
        return bool(is_clear) and kept >= _KEPT_LOSS * (kept + lost)

    def _extend(
        self, segment: Segment, columns: Sequence[BinnedColumn], power: float
    ) -> Iterator[_Scored]:
        """Yield the segment with the best further condition on each column."""
        is_inside = match(segment, self._rows)
        rows, excess = self._rows[is_inside], self._excess[is_inside]
        for column in columns:
            bins, size = column.bins.take(rows).astype(np.intp), FIRST + len(column.values)
            sums = np.stack((np.bincount(bins, excess, size), np.bincount(bins, minlength=size)))
            score, chosen = (
                self._choose_range(sums, power)
                if column.is_ordered
                else self._choose_categories(sums, power, may_join=column.is_text)
            )
            if score > 0:
                yield _Scored(score, (*segment, Condition(column, chosen)))

    def _choose_range(self, sums: FloatArray, power: float) -> tuple[float, tuple[int, ...]]:
        starts, ends = _list_ranges(sums.shape[1])
        below = sums.cumsum(axis=1)
        scores = self._rate(below[:, ends] - below[:, starts - 1], power)
        best, missing = int(scores.argmax()), float(self._rate(sums[:, :RARE], power)[0])
        if missing >= scores[best]:
            return missing, (MISSING,)
        return float(scores[best]), tuple(range(starts[best], ends[best] + 1))

    def _choose_categories(
        self, sums: FloatArray, power: float, *, may_join: bool
    ) -> tuple[float, tuple[int, ...]]:
        """Choose the best category, with those that are about as bad beyond doubt."""
        scores = self._rate(sums, power)
        scores[RARE] = 0.0
        best, means = int(scores.argmax()), sums[0] / np.maximum(sums[1], 1)
        is_alike = (self._rate(sums, 0.5) > _SPLIT_SCORE) & (means > means[best] / 2)
        is_alike[:FIRST], is_alike[best] = False, True
        together = float(self._rate(sums[:, is_alike].sum(axis=1, keepdims=True), power)[0])
        if best == MISSING or not may_join or together <= scores[best]:
            return float(scores[best]), (best,)
        return together, tuple(sorted(np.flatnonzero(is_alike).tolist(), key=lambda b: -scores[b]))

    def _rate(self, sums: FloatArray, power: float) -> FloatArray:
        """Rate segments by their excess and size. With a power of 0.5, this is a normal score."""
        excess, counts = sums
        rows = len(self._rows)
        is_allowed = (counts >= MIN_ROWS) & (counts <= _MAX_ROW_SHARE * rows)
        scores: FloatArray = (
            is_allowed * excess / np.maximum(counts * (1 - counts / rows), 1) ** power
        )
        return scores


def _get_score(found: _Scored) -> float:
    return found.score


def _remove(segment: Segment, place: int) -> Segment:
    return tuple(one for one in segment if one is not segment[place])


@cache
def _list_ranges(size: int) -> tuple[Places, Places]:
    """Return the first and last bin of every range. Of equal ranges, an open one is chosen."""
    starts, ends = np.triu_indices(size - FIRST)
    order = np.argsort((starts > 0) & (ends < size - FIRST - 1), kind="stable")
    return starts[order] + FIRST, ends[order] + FIRST
