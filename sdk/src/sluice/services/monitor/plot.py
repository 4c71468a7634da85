"""Plots of the monitor's findings, as inline SVG."""

import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime

import matplotlib as mpl
import numpy as np
from matplotlib.axes import Axes
from matplotlib.dates import AutoDateLocator, ConciseDateFormatter, date2num
from matplotlib.figure import Figure
from matplotlib.ticker import PercentFormatter, StrMethodFormatter
from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import (
    ColumnStatus,
    DriftPoint,
    FigureStatus,
    Measurement,
    MonitorStatus,
)
from sluice_core.text import to_one_line

from sluice.services.svg import CANDIDATE, HARM, REST, STABLE, to_svg, use_style

MAX_BINS = 26
"""Enough for all bins of a numeric column. For categories, those that differ most are shown."""
MAX_LABEL = 28
_HOURS = 24
_MINUTE = 1 / (_HOURS * 60)
"""One minute in days, which is matplotlib's time unit."""
_YEARS = range(1800, 3000)
"""The margins of an axis must stay within the years that matplotlib can format."""
_SOFT = "#5b6b7b"


@contextmanager
def _keep_text() -> Iterator[None]:
    """Disable math parsing of text like `$5 to $9`, and let the browser render all glyphs."""
    with (
        use_style(),
        mpl.rc_context({"text.parse_math": False, "svg.fonttype": "none"}),
        warnings.catch_warnings(),
    ):
        warnings.filterwarnings("ignore", message="Glyph .* missing|Matplotlib currently does not")
        yield


@_keep_text()
def plot_bins(column: ColumnStatus) -> str:
    """Plot each bin's share in the reference and in recent rows. Return "" without bins."""
    every = zip(column.bins, column.expected, column.observed, strict=False)
    filled = [one for one in every if one[1] or one[2]]
    if not filled:
        return ""
    clearest = sorted(filled, key=lambda one: -abs(one[1] - one[2]))[:MAX_BINS]
    names, expected, observed = zip(*(one for one in filled if one in clearest), strict=True)
    figure = Figure(figsize=(4.7, 0.8 + 0.18 * len(names)), layout="constrained")
    axes, rows = figure.subplots(), np.arange(len(names))
    colour = HARM if column.alarm and not column.ignored else STABLE
    axes.barh(rows - 0.2, expected, height=0.4, color=REST, label="expected")
    axes.barh(rows + 0.2, observed, height=0.4, color=colour, label="observed")
    axes.set_yticks(rows, [_shorten(name) for name in names], fontsize=8)
    axes.set_ylim(len(names) - 0.4, -0.6)
    axes.xaxis.set_major_formatter(PercentFormatter(1))
    axes.locator_params(axis="x", nbins=5)
    if len(names) < len(filled):
        axes.set_xlabel(f"the {len(names)} of {len(filled)} bins that differ most")
    axes.spines[["top", "right"]].set_visible(False)
    figure.legend(loc="outside upper right", ncols=2, frameon=False)
    return to_svg(figure)


@_keep_text()
def plot_history(status: MonitorStatus, incidents: Sequence[Incident]) -> str:
    """Plot drift above traffic, which is in rows per hour because older points span more time."""
    points = [point for point in status.history if point.at]
    if not points:
        return ""
    if status.checked_at:  # show the idle period since the last row
        points.append(DriftPoint(at=status.checked_at))
    ends = np.array([_to_days(point.at) for point in points])
    # The first rows may predate the monitor's first check.
    first = min(_to_days(status.since or points[0].at), ends[0] - _MINUTE)
    starts = np.array([first, *ends[:-1]])
    rows = np.array([point.rows for point in points])
    # A period without rows has unknown drift, not zero, so leave a gap in the line.
    impact = np.where(rows > 0, [point.impact for point in points], np.nan)
    alarms = np.array([point.alarm for point in points])
    figure = Figure(figsize=(9.5, 3.8), layout="constrained")
    drift, traffic = figure.subplots(2, sharex=True, height_ratios=(3, 2))
    drift.plot(ends, impact, ".-", color=STABLE, label="all inputs")
    if alarms.any():
        drift.plot(ends[alarms], impact[alarms], "o", ms=4, color=HARM, label="with an alarm")
    drift.set_ylim(0, max(1.15 * np.nan_to_num(impact).max(), 0.01))
    drift.yaxis.set_major_formatter(PercentFormatter(1))
    drift.set_ylabel("drift x importance")
    lasts = ends > starts
    days = (ends - starts)[lasts]
    traffic.bar(starts[lasts], rows[lasts] / days / _HOURS, days, align="edge", color=REST)
    traffic.yaxis.set_major_formatter(StrMethodFormatter("{x:,.10g}"))
    traffic.set_ylabel("rows per hour")
    _draw_time(traffic, ())
    _draw_time(drift, incidents)
    figure.legend(loc="outside upper right", ncols=2, frameon=False)
    return to_svg(figure)


@_keep_text()
def plot_figure(status: FigureStatus, incidents: Sequence[Incident]) -> str:
    """Plot measured and estimated values with their intervals. Return "" without values."""
    if not any(point.at for point in (*status.measured, *status.estimated)):
        return ""
    figure = Figure(figsize=(9.5, 2.6), layout="constrained")
    axes = figure.subplots()
    estimated, measured = status.estimated, status.measured
    if _is_one_replay(estimated) and _is_one_replay(measured):
        estimated, measured = _move_to_event_time(estimated), _move_to_event_time(measured)
        axes.set_xlabel("event time")
    _draw_series(axes, estimated, CANDIDATE, "estimated without labels")
    _draw_series(axes, measured, STABLE, "measured")
    if status.expected is not None:
        axes.axhline(status.expected, color=_SOFT, ls=":", label="expected")
    axes.set_ylabel(_shorten(status.name))
    axes.margins(y=0.15)
    _draw_time(axes, incidents)
    figure.legend(loc="outside upper right", ncols=3, frameon=False)
    return to_svg(figure)


def _is_one_replay(points: Sequence[Measurement]) -> bool:
    """Return whether all points have event times that are in order and can be plotted."""
    times = [one.event_time for one in points if one.event_time and one.event_time.year in _YEARS]
    return len(times) == len(points) and times == sorted(times)


def _move_to_event_time(points: Sequence[Measurement]) -> tuple[Measurement, ...]:
    return tuple(one.model_copy(update={"at": one.event_time}) for one in points)


def _draw_series(axes: Axes, points: Sequence[Measurement], colour: str, label: str) -> None:
    rows = [(_to_days(one.at), one.value, one.lower, one.upper) for one in points if one.at]
    if rows:
        days, values, lower, upper = np.array(rows, dtype=np.float64).T
        axes.vlines(days, lower, upper, color=colour, alpha=0.3, lw=4)
        axes.plot(days, values, ".-", color=colour, lw=1, label=label)


def _draw_time(axes: Axes, incidents: Sequence[Incident]) -> None:
    """Format the date axis, and shade the period of each incident."""
    first, last = axes.dataLim.intervalx
    if first == last:  # matplotlib would pad a single point by years
        axes.set_xlim(first - 1 / _HOURS, last + 1 / _HOURS)
    left, right = axes.set_xlim(axes.get_xlim())
    for incident in (one for one in incidents if one.status.opened_at):
        closed = incident.status.closed_at
        start = max(_to_days(incident.status.opened_at), left)
        end = min(_to_days(closed), right) if closed else right
        if start <= end:
            axes.axvspan(start, end, color=HARM, alpha=0.08, lw=0)
            above = axes.get_xaxis_transform()
            axes.text(start, 1.02, f"#{incident.spec.number}", transform=above, color=HARM)
    locator = AutoDateLocator(tz=UTC, minticks=3, maxticks=9)
    axes.xaxis.set_major_locator(locator)
    axes.xaxis.set_major_formatter(ConciseDateFormatter(locator, tz=UTC))
    axes.spines[["top", "right"]].set_visible(False)


def _to_days(moment: datetime | None) -> float:
    return float(date2num(moment))


def _shorten(text: str) -> str:
    line = to_one_line(text)
    return line if len(line) <= MAX_LABEL else f"{line[: MAX_LABEL - 1]}…"
