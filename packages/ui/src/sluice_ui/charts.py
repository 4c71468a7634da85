"""Charts as SVG and HTML, each with a table of its values.

Text keeps its size at any width, because only the inner drawing of a chart is stretched.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final, Literal, TypeVar

from markupsafe import Markup

from sluice_ui.environment import load_environment
from sluice_ui.formats import format_moment, format_number, to_datetime

Colour = Literal["stable", "candidate", "good", "bad", "warn", "muted"]
Formatter = Callable[[float], str]
MAX_BUCKETS: Final = 120
"""A longer series is thinned to the extremes of this many parts."""
MAX_ROWS: Final = 20
"""The table of a longer series has evenly spaced rows."""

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


def _split_at_gaps(points: Sequence[Point]) -> list[list[Point]]:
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Line:
    """Points in the order of x. A y of None is drawn as a gap."""

    label: str
    points: Sequence[tuple[float, float | None]]
    colour: Colour = "candidate"
    is_stepped: bool = False
    is_dashed: bool = False
    has_dots: bool = False
    radii: Sequence[float] = ()
    """The radius of each point in pixels. It makes a scatter plot, whose points have no order."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Band:
    """An interval for each x. An infinite bound is drawn open, and None as a gap."""

    label: str
    points: Sequence[tuple[float, float | None, float | None]]
    colour: Colour = "candidate"


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """A labelled reference line: horizontal in `Chart.levels`, and vertical in `Chart.marks`."""

    label: str
    at: float
    colour: Colour = "muted"


@dataclass(frozen=True, slots=True, kw_only=True)
class Chart:
    """A line chart, which a template shows with `{{ chart }}`."""

    title: str
    lines: Sequence[Line] = ()
    bands: Sequence[Band] = ()
    levels: Sequence[Rule] = ()
    marks: Sequence[Rule] = ()
    format_y: Formatter = format_number
    y_range: tuple[float, float] | None = None
    """The range to show. Values beyond it are clipped. By default, all finite values fit."""
    format_x: Formatter | None = None
    """Formats a numeric x. By default, x is in seconds since the epoch."""
    x_label: str = "Time (UTC)"
    x_step: float = 0.0
    """The distance between the ticks of a numeric x. By default, it is a round number."""
    empty: str = "No data"
    """The text to show if there are no values."""

    def __html__(self) -> str:
        """Render the chart with its legend and table."""
        series: list[Line | Band] = [*self.lines, *self.bands]
        points = [point for one in series for point in one.points]
        x = Scale.fit(point[0] for point in points)
        values = [value for point in points for value in point[1:]]
        y = Scale.fit(self.y_range or [*values, *(rule.at for rule in self.levels)], padding=0.08)
        return _render_macro(
            "chart",
            chart=self,
            x=x,
            y=y,
            x_ticks=self._list_x_ticks(x),
            lines=[(line, *_trace_line(line, x, y)) for line in self.lines],
            bands=[(band, _trace_band(band, x, y)) for band in self.bands],
            rows=list(self._tabulate(series)),
            is_empty=all(value is None for value in values),
        )

    def _list_x_ticks(self, x: Scale) -> list[tuple[float, str]]:
        if self.format_x is None:
            return x.list_time_ticks()
        return [(at, self.format_x(at)) for at in x.list_ticks(self.x_step)]

    def _tabulate(self, series: Sequence[Line | Band]) -> Iterator[list[str]]:
        columns = [{point[0]: point[1:] for point in one.points} for one in series]
        positions = sorted({at for column in columns for at in column}, reverse=True)
        for at in positions[:: math.ceil(len(positions) / MAX_ROWS) or 1]:
            cells = (self._format_cell(column.get(at, ())) for column in columns)
            yield [(self.format_x or format_moment)(at), *cells]

    def _format_cell(self, values: Sequence[float | None]) -> str:
        known = [value for value in values if value is not None and not math.isnan(value)]
        if len(known) < len(values):
            return "no data"
        return " to ".join("unbounded" if math.isinf(v) else self.format_y(v) for v in known)


@dataclass(frozen=True, slots=True, kw_only=True)
class BarSeries:
    """One value for each label of a `Bars` chart."""

    label: str
    values: Sequence[float | None]
    colour: Colour = "candidate"


@dataclass(frozen=True, slots=True, kw_only=True)
class Bars:
    """Horizontal bars for values of zero or more, as a table with one column for each series."""

    title: str
    heading: str
    labels: Sequence[str]
    series: Sequence[BarSeries]
    format_value: Formatter = format_number

    def __html__(self) -> str:
        """Render the table."""
        scale = Scale.fit([0.0, *(value for one in self.series for value in one.values)])
        return _render_macro("bars", bars=self, longest=scale.high)


@dataclass(frozen=True, slots=True, kw_only=True)
class Intervals:
    """Estimates with their intervals, as a table with one row for each label."""

    title: str
    heading: str
    rows: Sequence[tuple[str, float, float, float]]
    """Each label with its estimate, lower bound and upper bound."""
    mark: Rule

    def __html__(self) -> str:
        """Render the table."""
        x = Scale.fit([self.mark.at, *(value for row in self.rows for value in row[1:])], 0.03)
        return _render_macro("intervals", chart=self, x=x, format_value=format_number)


@dataclass(frozen=True, slots=True, kw_only=True)
class Matrix:
    """A square table of counts. A cell's shade shows its share of the row."""

    title: str
    heading: str
    labels: Sequence[str]
    counts: Sequence[Sequence[int]]

    def __html__(self) -> str:
        """Render the table."""
        return _render_macro("matrix", chart=self)


def _trace_line(line: Line, x: Scale, y: Scale) -> tuple[str, list[tuple[float, float, float]]]:
    """Return a line's path, and its dots. A point between two gaps is always a dot."""
    if line.radii:
        points = zip(line.points, line.radii, strict=True)
        return "", [(x.place(at), _flip(y, v), r) for (at, v), r in points if v is not None]
    path, dots = [], []
    for run in _list_runs(line.points):
        placed = [(x.place(at), _flip(y, value)) for at, value in run]
        dots += placed if line.has_dots or len(placed) == 1 else []
        joint = "H{} V{}" if line.is_stepped else "L{} {}"
        path.append("M{} {}".format(*placed[0]))
        path += [joint.format(*point) for last, point in pairwise(placed) if point != last]
    return "".join(path), [(*dot, 3) for dot in dots if 0 <= dot[1] <= 100]  # noqa: PLR2004 - %


def _trace_band(band: Band, x: Scale, y: Scale) -> str:
    """Return a band's path. A point between two gaps becomes a narrow bar."""
    path = []
    for run in _list_runs(band.points):
        placed = [(x.place(at), low, high) for at, low, high in run]
        if len(placed) == 1:
            ((at, low, high),) = placed
            placed = [(round(at + side, 2), low, high) for side in (-1, 1)]
        outline = [(at, high) for at, _, high in placed] + [
            (at, low) for at, low, _ in placed[::-1]
        ]
        path.append(f"M{'L'.join(f'{at} {_flip(y, value)}' for at, value in outline)}Z")
    return "".join(path)


def _list_runs(points: Sequence[Any]) -> list[list[Any]]:
    return [thin(run, len(points) // MAX_BUCKETS) for run in _split_at_gaps(points)]


def _flip(y: Scale, value: float) -> float:
    return round(100 - y.place(value), 2)


def _render_macro(name: str, **arguments: Any) -> Markup:
    module = load_environment().get_template("ui/charts.html").module
    rendered: Markup = getattr(module, name)(**arguments)
    return rendered
