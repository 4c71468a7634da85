"""Weighs evidence in days and groups. A proof must hold for them, and for the rows."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from math import log
from statistics import NormalDist

from sluice_judge.e_values import FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.one_look import log_inverse_p, sum_gains
from sluice_judge.pairs.unit_variance import Spread, sum_units

_BEST_DAYS, _DAY_PRICE, _GROUP_PRICE = 28, 2.5, 8.0
"""A shadow looks many times, so it divides 1/p by a price. For days, that is lowest at four weeks.

Source: checked by simulation, in `tests/properties/judge/test_units.py`.
"""
_SAME_SIDE = 0.9
"""The p-value of n periods that all gain is this to the power of n, which is 5% at 29 periods.

Source: checked by simulation with a correlation of 0.9 between adjacent periods, in the same file.
"""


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
    """The losses of each day or block of a table. See `unit_variance` for their order."""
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
