"""Weighs evidence in days and groups. A proof must hold for them, and for the rows.

The variance of a sum is estimated from its units: days or groups, whose rows may resemble each
other. A unit is a row of three sums: its count, and the losses of stable and of the candidate.

Source: MacKinnon, Nielsen, Webb 2023 (cluster jackknife); Imbens, Kolesar 2016 (degrees of
freedom); Wilson, Hilferty 1931 (the normal score of a variance ratio).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from math import copysign, log, sqrt
from statistics import NormalDist
from typing import NamedTuple

import numpy as np

from sluice_judge.e_values import FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.one_look import convert_t, log_inverse_p, sum_gains
from sluice_judge.pairs.rows import Places
from sluice_judge.pairs.unit_keys import WEEK_DAYS

_BEST_DAYS, _DAY_PRICE, _GROUP_PRICE = 28, 2.5, 8.0
"""A shadow looks many times, so it divides 1/p by a price. For days, that is lowest at four weeks.

Source: checked by simulation, in `tests/properties/judge/test_units.py`.
"""
_SAME_SIDE = 0.9
"""The p-value of n periods that all gain is this to the power of n, which is 5% at 29 periods.

Source: checked by simulation with a correlation of 0.9 between adjacent periods, in the same file.
"""

_MAX_CORRELATION = 0.8
_CAUTION, _GROUP_CAUTION, _MAX_CAUTION = 14.0, 7.0, 1.5
"""Source: chosen on the design tables of `tools/bench/judge/real_traffic.py`."""
_ROUNDING = 1e-9


class Spread(NamedTuple):
    """How much both models' sums would vary between samples of as many units."""

    covariance: FloatArray
    """The variance of stable's sum, that of the candidate's, and their covariance."""
    freedom: float
    effect: float
    """The design effect: the variance of the gain, divided by that of independent rows."""
    dependence: float
    """The normal score against "the rows are independent"."""
    caution: float = 0.0
    """Added for groups, because a sample also tends to lack the few very large ones."""

    def find_variance(self, gain: Gain) -> float:
        """Return the variance of the summed gain."""
        weights = (gain.stable**2, gain.candidate**2, 2 * gain.stable * gain.candidate)
        return max(float((self.covariance * weights).sum()), 0.0)

    def score(self, total: float, variance: float) -> float:
        """Return the normal score of a sum, given its variance.

        Few units often lack the rare ones with large losses, such as a storm. As far as units
        differ at all, t is therefore moved towards 0.
        """
        t = abs(total) / sqrt(max(variance, _ROUNDING * total**2) or 1.0)
        caution = min(_CAUTION / self.freedom**1.5 + self.caution / self.freedom, _MAX_CAUTION)
        caution *= 1 - 1 / max(self.effect, 1.0)
        return copysign(convert_t(max(t - caution, t / 2), self.freedom), total)


def sum_units(units: FloatArray, gain: Gain) -> FloatArray:
    """Return the summed gain of each unit."""
    sums: FloatArray = (units[:, :3] * (gain.constant, gain.stable, gain.candidate)).sum(axis=1)
    return sums


def find_residuals(units: FloatArray, total: FloatArray) -> FloatArray:
    """Return how far both sums of each unit are from its share of the total."""
    residuals: FloatArray = units[:, 1:3] - units[:, :1] * total[1:3] / max(total[0], 1.0)
    return residuals


def measure_groups(
    counts: FloatArray,
    residuals: FloatArray,
    total: FloatArray,
    gain: Gain,
    rest: FloatArray | None = None,
) -> Spread:
    """Return the spread of independent units.

    Args:
        counts: The rows of each unit.
        residuals: See `find_residuals`.
        total: The moments of all rows.
        gain: The quantity whose dependence is measured.
        rest: The moments of the rows that belong to no unit.
    """
    shares = counts / max(total[0], 1.0)
    kept = np.maximum(1 - shares, _ROUNDING)
    covariance = _sum_products(residuals / kept[:, None]) * (1 - np.square(shares).sum())
    if rest is not None:
        (first, second), (count, stable, candidate) = total[1:3] / max(total[0], 1.0), rest[:3]
        covariance += rest[3:] + count * np.array((first**2, second**2, first * second))
        covariance -= (
            2 * first * stable,
            2 * second * candidate,
            first * candidate + second * stable,
        )
    spread, independent = Spread(covariance, 1.0, 1.0, 0.0), sum_gains(total, gain)[1]
    is_constant = independent <= _ROUNDING * (total[3] + total[4])
    effect = 1.0 if is_constant else spread.find_variance(gain) / independent
    correlation = max(effect - 1, 0.0) / max(float((shares * counts).sum()), _ROUNDING)
    step = 2 / 9 / _count_freedom(counts, total[0], 0.0)
    return Spread(
        covariance,
        _count_freedom(counts, total[0], correlation),
        effect,
        (effect ** (1 / 3) - 1 + step) / sqrt(step),
        _GROUP_CAUTION,
    )


def measure_days(
    counts: FloatArray, residuals: FloatArray, total: FloatArray, gain: Gain, cycle: FloatArray
) -> Spread:
    """Return the spread of units in time order, whose effects may last into the next ones.

    Args:
        counts: The rows of each unit.
        residuals: See `find_residuals`.
        total: The moments of all rows.
        gain: The quantity whose dependence is measured.
        cycle: The part of the residuals that repeats each week. It is no noise in whole weeks.
    """
    days, raw = len(counts), measure_groups(counts, residuals, total, gain)
    spread, left = raw, 1.0
    if cycle.any():
        left = (days - WEEK_DAYS) / (days - 1)
        spread = measure_groups(counts, (residuals - cycle) / sqrt(left), total, gain)
    series = ((residuals - cycle) * gain[:2]).sum(axis=1)
    lagged = float((series[1:] * series[:-1]).sum() / (np.square(series).sum() or 1.0))
    # Independent rows add no correlation, and can reach this design effect by chance.
    shared = 1 - 1 / max(spread.effect / (1 + sqrt(2 / spread.freedom)), 1.0)
    correlation = min(max(lagged + (1 + 3 * lagged) / days, 0.0), shared, _MAX_CORRELATION)
    factor = (1 + correlation) / (1 - correlation)
    surplus = cycle[: days % WEEK_DAYS].sum(axis=0, keepdims=True)
    return Spread(
        factor * spread.covariance + _sum_products(surplus),
        max(left * spread.freedom / factor, 1.0),
        factor * spread.effect,
        raw.dependence,
    )


def find_cycle(days: Places, residuals: FloatArray, gain: Gain) -> FloatArray:
    """Return each day's mean residuals of its weekday, or zeros unless weekdays clearly differ."""
    count = len(days)
    if count < 2 * WEEK_DAYS or days[-1] - days[0] >= count:
        return np.zeros_like(residuals)
    means = np.array([residuals[one::WEEK_DAYS].mean(axis=0) for one in range(WEEK_DAYS)])
    cycle: FloatArray = means[np.arange(count) % WEEK_DAYS]
    between, within = (
        np.square((one * gain[:2]).sum(axis=1)).sum() for one in (cycle, residuals - cycle)
    )
    freedom = count - WEEK_DAYS
    limit = 3.5 + 60 / freedom  # about the 99.9th percentile of F
    return cycle * bool(between / (WEEK_DAYS - 1) > limit * within / freedom)


def _sum_products(residuals: FloatArray) -> FloatArray:
    products: FloatArray = (residuals[:, (0, 1, 0)] * residuals[:, (0, 1, 1)]).sum(axis=0)
    return products


def _count_freedom(counts: FloatArray, rows: float, correlation: float) -> float:
    """Return Satterthwaite's degrees of freedom, which are few if a few units dominate."""
    variances, single = counts * (1 + correlation * counts), max(rows - counts.sum(), 0.0)
    size = (variances.sum() + single) ** 2 / max(np.square(variances).sum() + single, 1.0)
    return max(float(size) - 1, 1.0)


class Unit(StrEnum):
    """What the rows of a sample can share."""

    DAY = "day"
    GROUP = "group"


@dataclass(frozen=True, slots=True, kw_only=True)
class Units:
    """The days and groups of a sample. The default is a shadow with independent rows."""

    looks_once: bool = False
    losses: Mapping[Unit, Spread] = field(default_factory=dict)
    values: Mapping[Unit, Spread] = field(default_factory=dict)
    """The spread of the losses, and of the values that need no label."""
    periods: FloatArray | None = None
    """The losses of each day or block of a table, as units."""
    days: int = 0
    varies_by_day: bool = False
    """Whether the difference between the models clearly depends on the time."""
    lacking: Mapping[Unit, int] = field(default_factory=dict)
    """How many more of them any proof of safety needs."""
    is_tentative: bool = False
    """Whether there are too few of them to prove harm that is not gross."""
    suspected_effect: float = 1.0
    """The design effect of a shadow's few periods, if chance may still explain it."""

    @property
    def effect(self) -> float:
        """A design effect for segments and classes, which is larger if it is uncertain."""
        # The rows of a shadow are already discounted for their users.
        spreads = (one for k, one in self.losses.items() if self.looks_once or k is Unit.DAY)
        return 1 + sum(max(one.effect - 1, 0.0) * (1 + 4 / one.freedom) for one in spreads)

    @property
    def day_effect(self) -> float:
        """The factor of `effect` that days cause."""
        groups: Mapping[Unit, Spread] = {
            k: one for k, one in self.losses.items() if k is Unit.GROUP
        }
        return self.effect / replace(self, losses=groups).effect

    def score(
        self, moments: FloatArray, gain: Gain, *, of_values: bool = False
    ) -> dict[Unit, float]:
        """Return the normal score by each kind of unit. Effects of the other kind add to it."""
        spreads = self.values if of_values else self.losses
        if not spreads:
            return {}
        total, independent = sum_gains(moments, gain)
        variances = {unit: one.find_variance(gain) for unit, one in spreads.items()}
        excess = sum(max(one - independent, 0.0) for one in variances.values())
        scores = {
            unit: spreads[unit].score(total, min(variance, independent) + excess)
            for unit, variance in variances.items()
        }
        if self.periods is not None and not of_values and (sum_units(self.periods, gain) > 0).all():
            # A gain whose size follows the season has a large variance, but its sign is constant.
            by_signs = -NormalDist().inv_cdf(_SAME_SIDE ** len(self.periods))
            scores[Unit.DAY] = max(scores[Unit.DAY], by_signs)
        return scores

    def weigh(self, unit: Unit, score: float) -> float:
        """Return the log evidence of a normal score."""
        if self.looks_once:
            return log_inverse_p(score)
        price = log(_GROUP_PRICE)
        if unit is Unit.DAY:
            price = log(_DAY_PRICE) + 2 * abs(log(self.days / _BEST_DAYS))
        # Evidence below 1 withdraws a Safe verdict, which the price alone must not do.
        return max(log_inverse_p(score) - price, 0.0 if score > 0 else -price)

    def divide(self, losses: float, values: float) -> "Units":
        """Return the units of a sample whose moments are divided by these numbers."""

        def scale(spreads: Mapping[Unit, Spread], by: float) -> dict[Unit, Spread]:
            return {
                k: one._replace(covariance=one.covariance / by**2) for k, one in spreads.items()
            }

        return replace(self, losses=scale(self.losses, losses), values=scale(self.values, values))
