"""Splits a model's predictions and labels in two, for the test in `skill`."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
from sluice_ledger.monitoring import LabelledAnswer
from sluice_package.bins import NumberBins
from sluice_package.holdout import OUTCOMES, HoldoutPerformance
from sluice_package.holdout_measures import Kind
from sluice_package.objective import Goal, Objective
from sluice_package.reference import PREDICTION, Reference
from sluice_package.shares import Floats

from sluice_monitor.performance.scores import parse_amount

USUAL_SKILL: Final = 2.0
"""The skill that is assumed, with a variance of 1, as far as a small hold-out leaves it open."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Split:
    """Defines which labels are positive, and which predictions flag a row as positive."""

    subject: str = ""
    """The positive class. Empty for a regression."""
    limit: float | None = None
    """The probability or number above which a row is flagged. None uses the predicted class."""
    skill: float
    """The skill that the hold-out suggests."""

    def count(self, answers: Sequence[LabelledAnswer]) -> Floats:
        """Return 1 for each usable row, then whether it is a hit, miss, false flag or none."""
        if not self.subject:
            pairs = [(parse_amount(one.label), parse_amount(one.prediction)) for one in answers]
            numbers = np.array(pairs)
            (truth, flags), is_used = self.limit < numbers.T, np.isfinite(numbers).all(axis=1)
        else:
            names = np.array([(one.label, one.prediction) for one in answers], dtype=object)
            truth, flags = np.equal(names.T, self.subject)
            is_used = np.ones(len(answers), dtype=bool)
        if self.subject and self.limit is not None:
            stated = np.array([one.confidence for one in answers], dtype=np.float64)
            flags, is_used = np.where(flags, stated, 1 - stated) > self.limit, stated > 0
        cells = np.eye(4)[2 * ~truth + ~flags]
        return np.column_stack([is_used, cells * is_used[:, None]])

    def describe(self, table: Floats) -> str:
        """Describe how often positives and other rows were flagged."""
        hits, misses, false, rest = table
        if not self.subject:
            said, which = f"over {self.limit:.4g}", "with such a label"
        else:
            likely = "" if self.limit is None else f"a probability over {self.limit:.2g} of "
            said, which = f"{likely}{self.subject!r}", "of that class"
        return (
            f"it predicted {said} for {hits / max(hits + misses, 1):.1%} of the latest"
            f" {hits + misses:,.0f} rows {which}, and for {false / max(false + rest, 1):.1%} of"
            " the others"
        )


def choose_split(reference: Reference, objective: Objective) -> Split | None:
    """Return a detector's own split, or else one by probability, or else the clearest class."""
    if (holdout := reference.performance) is None:
        return None
    if not reference.contract.classes:
        bins = reference.answers.get(PREDICTION)
        return _split_numbers(bins, holdout) if isinstance(bins, NumberBins) else None
    found = []
    for subject, limit, table in _list_tables(holdout):
        skill, error = map(float, measure_skill(table))
        is_own = objective.goal is Goal.DETECT and (subject, limit) == (objective.positive, None)
        assumed = (skill + USUAL_SKILL * error**2) / (1 + error**2)
        rank = is_own, limit is not None, round(skill / error, 6), -table[:2].sum()
        found.append((rank, Split(subject=subject, limit=limit, skill=assumed)))
    return max(found, key=lambda one: one[0])[1] if found else None


def measure_skill(tables: Floats) -> tuple[Floats, Floats]:
    """Return log odds ratios and their standard errors. The last axis has the four cells."""
    cells = tables + 1 / 2
    return np.log(cells) @ np.array([1, -1, -1, 1]), np.sqrt((1 / cells).sum(axis=-1))


def _list_tables(holdout: HoldoutPerformance) -> Iterator[tuple[str, float | None, Floats]]:
    if (known := holdout.calibration) is None:
        return
    confusion = np.zeros((known.shape[1],) * 2)
    for cell, sums in known.sums.items():
        confusion[cell // known.levels] += sums[OUTCOMES:]
    for k, name in enumerate(known.classes):
        hits, positives, flags = confusion[k, k], confusion[:, k].sum(), confusion[k].sum()
        rest = confusion.sum() - positives - flags + hits
        yield name, None, np.array([hits, positives - hits, flags - hits, rest])
    halves = [one for one in holdout.measures if one.kind in {Kind.HIGH, Kind.LOW} and one.rows]
    if halves[1:] and (subject := halves[0].subject):
        rows, rates = np.array([(one.rows, one.scale) for one in halves]).T
        yield subject, halves[0].limit, np.append(rows * rates, rows * (1 - rates))


def _split_numbers(bins: NumberBins, holdout: HoldoutPerformance) -> Split:
    """Split at the median prediction.

    A package has no such table. With normal errors, skill is about 1.5 times the interquartile
    range of the predictions divided by the mean error. Overfitting lowers it, so this assumes 1.
    """
    below = np.cumsum(bins.counts[1:-1]) / max(sum(bins.counts[1:]), 1)
    low, median, high = np.interp([1 / 4, 1 / 2, 3 / 4], below, bins.edges).tolist()
    loss = holdout.loss / min(holdout.quantile or 1, 1 - (holdout.quantile or 0))
    return Split(limit=median, skill=(high - low) / loss if loss else USUAL_SKILL)
