"""Decides in which units a tally is judged, and whether it has enough of them."""

from dataclasses import dataclass, replace

import numpy as np
from sluice_core.rules_version import PROOF_RULES
from sluice_core.tally import Tally

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pair_evidence import PairEvidence
from sluice_judge.pairs import table
from sluice_judge.pairs.measure import Measure, Sample
from sluice_judge.pairs.rows import Places
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.pairs.units import (
    Spread,
    Unit,
    Units,
    find_cycle,
    find_residuals,
    measure_days,
    measure_groups,
)

MOMENT_SECONDS = 3 * 3600
"""A shadow up to this length, such as a batch, is judged on its rows. It covers only that time."""
FEWEST_DAYS, FEWEST_VARYING_DAYS, FEWEST_GROUPS = 4, 7, 5
LIKELY_DEPENDENCE, _CLEAR = 1.3, 3.5
"""Scores of dependence at which a verdict needs more, and from which a shadow counts days."""
STRAY_SHARE = 0.01
"""A period with less than this share of the largest one's labels says little about its days."""
_DIFFERENCE = Gain(1.0, -1.0, 0.0)
_ROUNDING = 1e-9


@dataclass(frozen=True, slots=True)
class Timeline:
    """Periods in time order. Each has the count and both sums of its values and of its losses."""

    starts: Places
    """The day on which each begins, counted from the first."""
    sums: FloatArray
    days: int = 0
    """The number of days that they cover."""

    @property
    def values(self) -> FloatArray:
        """The sums that need no label."""
        return self.sums[:, :3]

    @property
    def losses(self) -> FloatArray:
        """The sums of the labelled rows."""
        return self.sums[:, 3:]

    @property
    def strays(self) -> int:
        """The number of periods with almost no labels."""
        counts = self.losses[:, 0]
        return int(np.count_nonzero(counts < STRAY_SHARE * counts.max(initial=0)))


def build_timeline(tally: Tally, used: FloatArray) -> Timeline:
    """Return the days with labels, given the sums of the usable cohorts."""
    if tally.extent:
        starts = np.array(sorted(tally.days), dtype=np.intp)
        sums = np.array([tally.days[one] for one in starts.tolist()]).reshape(-1, 6)
        is_kept = _find_usable(sums[:, 0], tally, used) & (sums[:, 3] > 0)
        days = tally.extent.days * int(is_kept.sum()) // max(len(starts), 1)
        return Timeline(starts[is_kept], sums[is_kept], days)
    length, kept = table.find_cohort_length(tally.newest), np.flatnonzero(used[:, table.LABELLED])
    if not len(kept):
        return Timeline(kept, np.zeros((0, 6)))
    ends = np.minimum((kept + 1) * length - 1, tally.newest) // DAY_SECONDS
    starts, firsts = np.unique(ends, return_index=True)
    sums = np.add.reduceat(used[kept][:, table.DAY_COLUMNS], firsts)
    return Timeline(starts, sums, max(len(starts), (len(kept) - 1) * length // DAY_SECONDS + 1))


def _find_usable(pairs: FloatArray, tally: Tally, used: FloatArray) -> BoolArray:
    """Return whether each day's middle row is in a usable cohort. Both are in time order."""
    ends = table.to_matrix(tally.cohorts, len(used))[:, table.PAIRS].cumsum()
    is_usable: BoolArray = used[np.searchsorted(ends, pairs.cumsum() - pairs / 2), table.PAIRS] > 0
    return is_usable


class UnitChoice:
    """Measures the dependence between the rows of one gate's sample."""

    def __init__(
        self, test: GateHypotheses, measure: Measure, sample: Sample, timeline: Timeline
    ) -> None:
        self._test, self._measure, self._sample, self._timeline = test, measure, sample, timeline
        self._gain = measure.build_gain(test, sample, test.margin)

    def choose(self, tally: Tally, used: FloatArray, paired: PairEvidence) -> Units:
        """Return the units, given the usable cohorts."""
        if tally.extent:
            units = self._count_table_days(self._timeline.strays, has_times=bool(tally.days))
        else:
            units = self._count_shadow_days(tally, used, paired)
        if not tally.users:
            return units
        buckets = np.array([tally.users[one] for one in sorted(tally.users)])
        total, counts = (
            table.sum_cohorts(tally.cohorts)[table.LOSSES],
            buckets[:, table.USER_LOSSES.start],
        )
        lacking = FEWEST_GROUPS - int(np.count_nonzero(counts)) - round(total[0] - counts.sum())
        if lacking > 0:
            return _add_lack(units, Unit.GROUP, lacking)
        return _add_spreads(units, Unit.GROUP, self._measure_groups(buckets, total))

    def _count_table_days(self, strays: int, *, has_times: bool) -> Units:
        """A table counts days whenever it has times, and needs times if the gate has `minDays`."""
        days, least = self._timeline.days, self._test.min_days
        if least == 0 or not (has_times or least):
            return Units(looks_once=True, days=days)
        dependence = self._score_dependence(self._timeline.sums, 1.0)[0]
        units = Units(looks_once=True, days=days, varies_by_day=dependence > _CLEAR)
        fewest = FEWEST_VARYING_DAYS if dependence > LIKELY_DEPENDENCE else FEWEST_DAYS
        if (lacking := max(fewest - len(self._timeline.starts) + strays, (least or 0) - days)) > 0:
            return _add_lack(units, Unit.DAY, lacking)
        return _add_spreads(units, Unit.DAY, self._measure_days())

    def _count_shadow_days(self, tally: Tally, used: FloatArray, paired: PairEvidence) -> Units:
        """Count days if they are known or found to differ. Otherwise the rows pay nothing."""
        days, least, is_known = self._timeline.days, self._test.min_days, paired.varies_by_day
        if least == 0 or not (least or is_known or tally.newest > MOMENT_SECONDS):
            return Units(days=days)
        scales = (self._timeline.sums, used[:, table.DAY_COLUMNS])
        dependence, effect = max(self._measure_periods(one, paired.rules) for one in scales)
        units = Units(days=days, varies_by_day=is_known or dependence > _CLEAR)
        if not (least or is_known or dependence > LIKELY_DEPENDENCE):
            return replace(units, is_tentative=days < FEWEST_DAYS)
        if (lacking := (least or FEWEST_VARYING_DAYS) - days) > 0:
            if paired.rules >= PROOF_RULES and not (least or units.varies_by_day):
                # One in ten shadows of independent rows gets here, and more labels can settle it.
                return replace(units, is_tentative=True, suspected_effect=effect)
            return _add_lack(units, Unit.DAY, lacking)
        if min(days, len(self._timeline.starts)) < FEWEST_DAYS:
            return units  # the gate accepts fewer days than show their variance
        return _add_spreads(units, Unit.DAY, self._measure_days())

    def _measure_periods(self, sums: FloatArray, rules: int) -> tuple[float, float]:
        """Return `_score_dependence` for a shadow, whose periods can have very unequal sizes.

        The jackknife then doubles the variance of independent rows. Scaled residuals are unbiased.

        Source: Bell, McCaffrey 2002 (bias-reduced linearization).
        """
        shares = sums[:, 3:4] / max(self._sample.losses[0], 1.0)
        scale = np.sqrt((1 - shares).clip(0) / max(1 - np.square(shares).sum(), _ROUNDING))
        users = self._sample.design_effect
        return self._score_dependence(sums, users, scale if rules >= PROOF_RULES else 1.0)

    def _score_dependence(
        self, sums: FloatArray, users_effect: float, scale: FloatArray | float = 1.0
    ) -> tuple[float, float]:
        """Return the score and the design effect of what named users do not explain."""
        if np.count_nonzero(sums[:, 3]) <= 1:
            return 0.0, 1.0
        total = self._sample.losses
        residuals = scale * self._find_residuals(sums, total) / users_effect**0.5
        spread = measure_groups(sums[:, 3], residuals, total, self._gain)
        return spread.dependence, spread.effect

    def _find_residuals(self, sums: FloatArray, total: FloatArray) -> FloatArray:
        residuals, values = find_residuals(sums[:, 3:], total), self._sample.values
        if self._measure.subtracts_values:
            residuals -= total[0] / values[0] * find_residuals(sums[:, :3], values)
        return residuals

    def _measure_days(self) -> tuple[Spread, Spread]:
        line, sample = self._timeline, self._sample

        def measure(units: FloatArray, rest: FloatArray, total: FloatArray, gain: Gain) -> Spread:
            return measure_days(units[:, 0], rest, total, gain, find_cycle(line.starts, rest, gain))

        losses = self._find_residuals(line.sums, sample.losses)
        values = find_residuals(line.values, sample.values)
        return (
            measure(line.losses, losses, sample.losses, self._gain),
            measure(line.values, values, sample.values, _DIFFERENCE),
        )

    def _measure_groups(self, buckets: FloatArray, total: FloatArray) -> tuple[Spread, Spread]:
        def measure(units: FloatArray, rest: FloatArray, total: FloatArray, gain: Gain) -> Spread:
            return measure_groups(units[:, 0], rest, total, gain, total - units.sum(axis=0))

        values, losses = buckets[:, table.USER_VALUES], buckets[:, table.USER_LOSSES]
        residuals = self._find_residuals(np.hstack((values[:, :3], losses[:, :3])), total)
        all_values, spread = self._sample.values, measure(losses, residuals, total, self._gain)
        usable = self._sample.losses[0] / total[0]  # the buckets also have the unusable labels
        return (
            spread._replace(covariance=usable * spread.covariance),
            measure(values, find_residuals(values, all_values), all_values, _DIFFERENCE),
        )


def _add_lack(units: Units, unit: Unit, count: int) -> Units:
    return replace(units, lacking={**units.lacking, unit: count}, is_tentative=True)


def _add_spreads(units: Units, unit: Unit, spreads: tuple[Spread, Spread]) -> Units:
    losses, values = spreads
    return replace(
        units, losses={**units.losses, unit: losses}, values={**units.values, unit: values}
    )
