"""Chooses the lags and moving averages of a forecast, and writes them as feature views."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_core.api.scalars import format_with_days

from sluice_components.errors import DataError

_DAY, _WEEK, _MONTH = timedelta(days=1), timedelta(days=7), timedelta(days=30.4375)
_YEAR: Final = timedelta(weeks=52)
_REGULAR: Final = 0.9
"""The least share of the gaps between times that must be whole periods."""
_LONGEST_LAG: Final = 0.4
"""A lag's limit, as a share of the history. The first fit has only the older two thirds."""
_LEAST_STEPS: Final = 20


@dataclass(frozen=True, slots=True)
class Period:
    """The time between two rows of a series."""

    length: timedelta
    months: int = 0
    """The number of calendar months, if the length varies with them."""

    def count_steps(self, duration: timedelta) -> int:
        """Return the periods that cover a duration. 31 days are one month."""
        return max(1, math.ceil(duration / self.length - 0.1 * bool(self.months)))

    def format_length(self, steps: int, less: timedelta = timedelta(0)) -> str:
        """Return the shortest duration of some periods, as the project file spells it."""
        if not self.months:
            text = format_with_days(steps * self.length - less)
            return text.replace("24h", "1d", self.length == _DAY and not less)
        starts = np.datetime64("2001-01") + np.arange(48)
        days = (starts + steps * self.months).astype("M8[D]") - starts.astype("M8[D]")
        return format_with_days(days.min().item() - less)

    def name(self, steps: int) -> str:
        """Return the length of some periods for a feature's name, such as `7d` or `12mo`."""
        return f"{steps * self.months}mo" if self.months else self.format_length(steps)

    def list_seasons(self) -> list[int]:
        """Return the lengths of the seasons in periods, the most useful first."""
        if self.months:
            return [12 // self.months] if 12 % self.months == 0 else []
        cycles = (one for one in (_WEEK, _DAY, _YEAR) if one > self.length)
        return [one // self.length for one in cycles if not one % self.length]


def find_period(times: "pd.Series[Any]") -> Period:
    """Return the most frequent gap between the distinct times of a table.

    Raises:
        DataError: There are too few times, or they are irregular.
    """
    gaps = times.drop_duplicates().sort_values().diff().dropna()
    if len(gaps) + 1 < _LEAST_STEPS:
        raise DataError(
            f"{times.name!r} has {len(gaps) + 1} times, but a forecast needs {_LEAST_STEPS}",
            hint="use a longer history",
            code="TooFewRows",
        )
    usual = gaps.mode()[0].to_pytimedelta()
    months = round(usual / _MONTH)
    is_calendar = months and abs(usual - months * _MONTH) < 3 * _DAY and (gaps % usual).any()
    period = Period(months * _MONTH, months) if is_calendar else Period(usual)
    steps = gaps.dt.total_seconds() / period.length.total_seconds()
    is_whole = (steps - steps.round().clip(lower=1)).abs() <= (0.1 if is_calendar else 1e-9)
    if is_whole.mean() < _REGULAR or usual.microseconds:
        raise DataError(
            f"the times in {times.name!r} are irregular, so rows have no lags",
            hint="aggregate the table to one row per series and hour, day, week or month",
            code="IrregularSeries",
        )
    return period


@dataclass(frozen=True, slots=True, kw_only=True)
class Lags:
    """The earlier values of a target that a forecast uses. All numbers count periods."""

    target: str
    period: Period
    horizon: int
    steps: tuple[int, ...]
    """The lags. The first is the baseline."""
    windows: tuple[int, ...]
    """The lengths of the moving averages, which end one horizon before the row."""
    clock_change: timedelta = timedelta(0)
    """How much closer than their periods two rows can be because of daylight saving time."""

    @property
    def names(self) -> list[str]:
        """The features, with the baseline first."""
        lags = [self._name("lag", one) for one in self.steps]
        return lags + [self._name("mean", one) for one in self.windows]

    def iter_views(self, shared: dict[str, Any]) -> Iterator[dict[str, Any]]:
        """Yield a view for each lag. `max_age` keeps an older value from filling a gap."""
        length = self.period.format_length
        half = timedelta(days=15) if self.period.months else self.period.length / 2
        means = [
            {"name": self._name("mean", one), "mean": self.target, "over": length(one)}
            for one in self.windows
        ]
        for step in self.steps:
            yield {
                "name": f"lag-{self.period.name(step)}",
                **shared,
                "delay": length(step, self.clock_change),
                "inclusive": True,
                "max_age": format_with_days(timedelta(seconds=math.ceil(half.total_seconds()))),
                "latest": [self.target],
                "rename": {self.target: self._name("lag", step)},
            } | ({"aggregates": means} if step == self.horizon else {})

    def _name(self, kind: str, steps: int) -> str:
        return f"{self.target}_{kind}_{self.period.name(steps)}"


def choose_lags(target: str, times: "pd.Series[Any]", horizon: timedelta) -> Lags:
    """Return the newest value that is known at the horizon, and those of earlier seasons.

    Raises:
        DataError: The times are irregular, or the history is too short for the horizon.
    """
    period = find_period(times)
    ahead, history = period.count_steps(horizon), period.count_steps(times.max() - times.min())
    longest = _LONGEST_LAG * history
    if ahead > longest:
        raise DataError(
            f"a horizon of {period.name(ahead)} needs a history of"
            f" {period.name(math.ceil(ahead / _LONGEST_LAG))}, but the table has"
            f" {period.name(history)}",
            hint="use a longer history or a shorter horizon",
            code="TooFewRows",
        )
    firsts = {one: math.ceil(ahead / one) * one for one in period.list_seasons()}
    firsts = {season: first for season, first in firsts.items() if first <= longest} or {1: ahead}
    season, baseline = next(iter(firsts.items()))
    steps = (*range(baseline, baseline + 4 * season, season), *firsts.values(), ahead)
    is_yearly = season * period.length >= _YEAR
    if is_yearly:  # with the newest value, this one shows the growth over a year
        steps = (baseline, baseline + season, ahead, ahead + season)
    window = max(2, season // 4 if is_yearly else season)
    changes_clocks = period.length >= _DAY and times.dt.hour.min() < times.dt.hour.max()
    return Lags(
        target=target,
        period=period,
        horizon=ahead,
        steps=tuple(one for one in dict.fromkeys(steps) if one <= longest),
        windows=(window, 4 * window),
        clock_change=timedelta(hours=int(changes_clocks)),
    )
