"""Axis ranges and ticks, and the thinning of long series."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, TypeVar

from sluice_ui.formats import to_datetime

Point = TypeVar("Point", bound=tuple[float | None, ...])
_MINUTE, _HOUR, _DAY = 60, 3600, 86400
_TIME_STEPS: Final = (
    *(1, 2, 5, 10, 15, 30),
    *(_MINUTE * count for count in (1, 2, 5, 10, 15, 30)),
    *(_HOUR * count for count in (1, 2, 3, 6, 12)),
)
_TICKS: Final = 4


@dataclass(frozen=True, slots=True)
class Scale:
    """A linear axis."""

    low: float
    high: float

    @classmethod
    def fit(cls, values: Iterable[float | None], padding: float = 0.0) -> "Scale":
        """Return the axis that contains all finite values."""
        finite = [value for value in values if value is not None and math.isfinite(value)]
        low, high = min(finite, default=0.0), max(finite, default=1.0)
        if math.isclose(low, high, rel_tol=1e-12):
            extra = min(abs(low) / 10, 1.0) or 1.0
        else:
            extra = (high - low) * padding
        return cls(low - extra, high + extra)

    def place(self, value: float) -> float:
        """Return the position of a value from 0 to 100. It can be up to 100 beyond either end."""
        return round(max(-100.0, min(200.0, 100 * (value - self.low) / (self.high - self.low))), 2)

    def list_ticks(self, step: float = 0.0) -> list[float]:
        """Return the multiples of a step on the axis. The default step is a round number."""
        step = step or _round_up((self.high - self.low) / (_TICKS + 1))
        first, last = math.ceil(self.low / step - 1e-9), math.floor(self.high / step + 1e-9)
        return [index * step for index in range(first, last + 1)]

    def list_time_ticks(self) -> list[tuple[float, str]]:
        """Return round times in UTC with their labels, for an axis in seconds since the epoch."""
        span = self.high - self.low
        days = _DAY * math.ceil(span / _TICKS / _DAY)
        step = next((step for step in _TIME_STEPS if span / step <= _TICKS), days)
        pattern = "%H:%M:%S" if step < _MINUTE else "%H:%M" if step < _DAY else "%b %d"
        return [
            (at, to_datetime(at).strftime(pattern if at % _DAY else "%b %d"))
            for at in self.list_ticks(step)
        ]


def _round_up(step: float) -> float:
    power = 10.0 ** math.floor(math.log10(step))
    return next(factor * power for factor in (1, 2, 5, 10, 20) if factor * power >= step)


def split_at_gaps(points: Sequence[Point]) -> list[list[Point]]:
    """Return the runs of consecutive points that have no missing value."""
    runs: list[list[Point]] = [[]]
    for point in points:
        if not any(value is None or math.isnan(value) for value in point):
            runs[-1].append(point)
        elif runs[-1]:
            runs.append([])
    return [run for run in runs if run]


def thin(run: Sequence[Point], size: int) -> list[Point]:
    """Keep the ends of a run, and the extremes of each value among every `size` points."""
    if size <= 1:
        return list(run)
    kept = {0, len(run) - 1}
    for start in range(0, len(run), size):
        for column in [*zip(*run[start : start + size], strict=True)][1:]:
            kept |= {start + column.index(min(column)), start + column.index(max(column))}
    return [run[index] for index in sorted(kept)]
