"""Checks whether the labels of predictions that are not mature yet contradict the mature ones.

Early labels can be a selected or provisional sample, so they prove neither safety nor harm. They
count here only where a gate without a maturity could use them, and can only pause a rollout.
"""

from dataclasses import replace
from math import sqrt

import numpy as np
from sluice_core.rules_version import SIXTH_RULES

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.one_look import convert_t
from sluice_judge.pair_evidence import PairEvidence, RecentLoss
from sluice_judge.pairs import table
from sluice_judge.pairs.rows import Places
from sluice_judge.pairs.sample import UsableTally, find_ages
from sluice_judge.pairs.unit_keys import DAY_SECONDS

_RAISED, _KEPT = 3.0, 2.0
"""Scores at which a loss is reported, and below which it ends. The first allows for the search."""
_FEWEST_UNITS = 6
"""With fewer days, cohorts take their place. With fewer cohorts, the rows decide alone."""
_LEAST_STABLE_LOSS = 0.85
"""Early positives are suspect if stable loses less than this multiple of its mature loss."""
_DIGITS = 4


def find_recent_loss(
    test: GateHypotheses, paired: PairEvidence, mature: UsableTally
) -> RecentLoss | None:
    """Return the latest period in which immature labels show a loss beyond the margin, if any."""
    measure, tally = mature.measure, mature.tally
    if paired.rules < SIXTH_RULES or tally.extent or measure.by_class or not measure.needs_labels:
        return None
    is_young = find_ages(tally, len(mature.sums)) < test.maturity
    if not (test.maturity and mature.sums[is_young, table.RECEIVED].any()):
        return None
    undeclared = replace(test, maturity=0.0, assumes_random_labels=False)
    early = UsableTally(undeclared, tally, effects=mature.effects)
    is_newer = is_young & early.selection.usable & ~_rests_on_defaults(mature)
    places = np.flatnonzero((is_newer | mature.selection.usable) & _has_losses(mature))
    starts = np.flatnonzero(is_newer[places])
    if not len(starts):
        return None
    cohorts = _Cohorts(test, early, places)
    fair = [one for one in starts.tolist() if not _favours_stable(mature, places[one:])]
    scores = {one: cohorts.score(one) for one in (fair if test.detects_late_harm else [0])}
    start = max(scores, key=scores.__getitem__, default=0)
    if not fair or scores[start] < (_KEPT if paired.recent_loss else _RAISED):
        return None
    return cohorts.measure(start)


def _has_losses(usable: UsableTally) -> BoolArray:
    return usable.sums[:, table.LOSSES.start] > 0


def _rests_on_defaults(usable: UsableTally) -> BoolArray:
    """Return the cohorts whose losses include default labels, which later ones may replace."""
    counted = table.MARKED if usable.measure.only_positives else table.LABELLED
    return usable.sums[:, counted] > usable.sums[:, table.RECEIVED]


def _favours_stable(mature: UsableTally, places: Places) -> bool:
    """Return whether the positives that stable found may have been confirmed first."""
    if not mature.measure.only_positives:
        return False
    known, known_loss = mature.sample.losses[:2]
    count, loss = mature.sums[places, table.LOSSES].sum(axis=0)[:2]
    return bool(not known or loss * known < _LEAST_STABLE_LOSS * known_loss * count)


class _Cohorts:
    """By how much the candidate's loss exceeds the margin in each cohort with usable labels."""

    def __init__(self, test: GateHypotheses, usable: UsableTally, places: Places) -> None:
        self._test, self._usable = test, usable
        self._times = places * table.find_cohort_length(usable.tally.newest)
        sums = usable.sums[places]
        self._losses = sums[:, table.LOSSES]
        gain = usable.measure.build_gain(test, usable.sample, test.margin).opposite
        self._excess, self._squares = gain.sums(self._losses)
        if usable.measure.subtracts_values:  # each cohort's ranks have their own mean
            values, total = sums[:, table.VALUES], usable.sample.values
            shifts = values[:, 1:3] / values[:, :1] - total[1:3] / total[0]
            self._excess = self._excess - self._losses[:, 0] * (shifts @ gain[:2])

    def score(self, start: int) -> float:
        """Return the normal score of the excess from this cohort on, by rows and by days."""
        excess, rows = self._excess[start:].sum(), self._losses[start:, 0].sum()
        noise = self._squares[start:].sum() * self._usable.effects[0]
        if excess <= 0 or noise <= 0:
            return 0.0
        days = self._times // DAY_SECONDS
        keys = days if len(set(days.tolist())) >= _FEWEST_UNITS else self._times
        parts = [self._find_residuals(keys, one) for one in (slice(start), slice(start, None))]
        residuals = np.concatenate(parts)
        if len(residuals) < _FEWEST_UNITS or not residuals.any():
            return float(excess / sqrt(noise))
        freedom = len(residuals) - sum(len(one) > 0 for one in parts)
        spread = rows * np.square(residuals).sum() / freedom
        return float(min(excess / sqrt(noise), convert_t(excess / sqrt(spread), freedom)))

    def _find_residuals(self, keys: Places, part: slice) -> FloatArray:
        """Return how far each unit is from the mean of this part, on the scale of one row."""
        _, units = np.unique(keys[part], return_inverse=True)
        rows, excess = (np.bincount(units, one[part]) for one in (self._losses[:, 0], self._excess))
        residuals: FloatArray = (excess - rows * excess.sum() / max(rows.sum(), 1)) / np.sqrt(rows)
        return residuals

    def measure(self, start: int) -> RecentLoss:
        """Return the loss from this cohort on."""
        test, usable, losses = self._test, self._usable, self._losses[start:].sum(axis=0)
        at_zero, at_one = (
            usable.measure.build_gain(test, usable.sample, one).sums(losses)[0] for one in (0, 1)
        )
        beyond = self._excess[start:].sum() / (at_one - at_zero) if at_one > at_zero else None
        return RecentLoss(
            since=int(self._times[start]),
            labels=round(losses[0]),
            loss=None if beyond is None else round(test.margin + float(beyond), _DIGITS),
        )
