"""Charts of the monitor's findings, for the console and the report."""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import ColumnStatus, FigureStatus, Measurement, MonitorStatus
from sluice_core.text import to_one_line
from sluice_ui.charts import Band, Bars, BarSeries, Chart, Colour, Line, Rule
from sluice_ui.formats import format_percent

MAX_BINS: Final = 26
"""Enough for all bins of a numeric column. For categories, those that differ most are shown."""
_YEARS: Final = range(1800, 3000)
"""The margins of an axis must stay within the years that Python can format."""
_MINUTE, _HOUR = 60, 3600
_TITLES: Final = {
    "accuracy": "Accuracy",
    "mae": "Mean absolute error",
    "pinball": "Pinball loss",
    "custom-loss": "Custom loss",
    "total-ratio": "Predicted / true total",
}
_CLASS_TITLES: Final = {
    "recall": "Recall of class",
    "precision": "Precision of class",
    "calibration-high": "Predicted / observed, higher probabilities of class",
    "calibration-low": "Predicted / observed, lower probabilities of class",
}


def chart_bins(column: ColumnStatus) -> Bars | None:
    """Return each bin's share in the reference and in recent rows, or None without bins."""
    every = zip(column.bins, column.expected, column.observed, strict=False)
    filled = [one for one in every if one[1] or one[2]]
    if not filled:
        return None
    clearest = sorted(filled, key=lambda one: -abs(one[1] - one[2]))[:MAX_BINS]
    names, expected, observed = zip(*(one for one in filled if one in clearest), strict=True)
    title = "Share of rows"
    if len(names) < len(filled):
        title += f" in the {len(names)} of {len(filled)} bins that differ most"
    colour: Colour = "bad" if column.alarm and not column.ignored else "stable"
    return Bars(
        title=title,
        heading="Value",
        labels=[to_one_line(name) for name in names],
        series=[
            BarSeries(label="Expected", values=expected, colour="muted"),
            BarSeries(label="Observed", values=observed, colour=colour),
        ],
        format_value=lambda share: f"{share:.1%}",
    )


def chart_history(status: MonitorStatus, incidents: Sequence[Incident]) -> list[Chart]:
    """Return drift and traffic, which is in rows per hour because older points span more time."""
    points = [(one.at.timestamp(), one) for one in status.history if one.at]
    if not points:
        return []
    # A period without rows has unknown drift, not zero, so the line has a gap.
    impact = [(at, one.impact if one.rows else None) for at, one in points]
    alarms = [(at, one.impact if one.rows and one.alarm else None) for at, one in points]
    periods = [(at, one.rows) for at, one in points]
    if status.checked_at and status.checked_at.timestamp() > points[-1][0]:
        periods.append((status.checked_at.timestamp(), 0))  # the idle period since the last row
        impact.append((status.checked_at.timestamp(), None))
    # The first rows may predate the monitor's first check.
    start = min(status.since.timestamp() if status.since else points[0][0], points[0][0] - _MINUTE)
    rates = []
    for end, rows in periods:
        if end > start:
            rates.append((start, rows * _HOUR / (end - start)))
            start = end
    lines = [Line(label="All inputs", points=impact, colour="stable")]
    if any(value is not None for _, value in alarms):
        lines.append(Line(label="With an alarm", points=alarms, colour="bad", has_dots=True))
    traffic = [*rates, (start, rates[-1][1])]
    return [
        Chart(
            title="Drift times importance",
            lines=lines,
            marks=_mark_incidents(incidents),
            format_y=format_percent,
            y_range=(0, max(0.01, *(one.impact for _, one in points))),
        ),
        Chart(
            title="Rows per hour",
            lines=[Line(label="Traffic", points=traffic, colour="stable", is_stepped=True)],
            y_range=(0, max(1, *(rate for _, rate in rates))),
        ),
    ]


def chart_figure(figure: FigureStatus, incidents: Sequence[Incident]) -> Chart:
    """Return the measured and estimated values of a metric with their intervals."""
    is_replay = _is_one_replay(figure.measured) and _is_one_replay(figure.estimated)
    series: tuple[tuple[str, str, Colour, Sequence[Measurement]], ...] = (
        ("Measured", "90% interval", "stable", figure.measured),
        ("Estimated without labels", "90% interval of the estimate", "candidate", figure.estimated),
    )
    lines, bands = [], []
    for label, interval, colour, points in series:
        times = (one.event_time if is_replay else one.at for one in points)
        dated = [(at.timestamp(), one) for at, one in zip(times, points, strict=True) if at]
        if dated:
            values = [(at, one.value) for at, one in dated]
            bounds = [(at, one.lower, one.upper) for at, one in dated]
            is_estimate = colour == "candidate"
            line = Line(
                label=label,
                points=values,
                colour=colour,
                is_dashed=is_estimate,
                has_dots=not is_estimate,
            )
            lines.append(line)
            bands.append(Band(label=interval, points=bounds, colour=colour))
    return Chart(
        title=_format_title(figure.name),
        lines=lines,
        bands=bands,
        levels=[] if figure.expected is None else [Rule(label="Expected", at=figure.expected)],
        marks=[] if is_replay else _mark_incidents(incidents),
        x_label="Event time (UTC)" if is_replay else "Time (UTC)",
    )


def _format_title(name: str) -> str:
    kind, _, subject = name.partition(":")
    if subject and kind in _CLASS_TITLES:
        return f"{_CLASS_TITLES[kind]} {subject}"
    return _TITLES.get(name, name)


def _is_one_replay(points: Sequence[Measurement]) -> bool:
    """Return whether all points have event times that are in order and can be drawn."""
    times = [one.event_time for one in points if one.event_time and one.event_time.year in _YEARS]
    return len(times) == len(points) and times == sorted(times)


def _mark_incidents(incidents: Sequence[Incident]) -> list[Rule]:
    events: list[tuple[datetime | None, str, Colour]] = []
    for one in incidents:
        events.append((one.status.opened_at, f"Incident {one.spec.number}", "bad"))
        events.append((one.status.closed_at, f"{one.spec.number} closed", "muted"))
    marks = (
        Rule(label=text, at=at.timestamp(), colour=colour) for at, text, colour in events if at
    )
    return sorted(marks, key=lambda mark: mark.at)
