"""Renders a rehearsal as a self-contained HTML page."""

from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from typing import Final

from sluice_operator.simulation.trial import TrialOutcome
from sluice_package.atomic_write import write_text_atomically
from sluice_ui.charts import Bars, BarSeries, Colour
from sluice_ui.formats import format_percent

from sluice.services.messages.durations import format_seconds
from sluice.services.messages.templates import render_report
from sluice.services.rehearse.report import COLUMNS, RehearsalReport, TrialStatistics, format_row

# Promotion is not green, because it is the wrong outcome for a worse candidate.
_OUTCOMES: Final[dict[TrialOutcome, tuple[str, Colour]]] = {
    TrialOutcome.PROMOTED: ("promoted", "candidate"),
    TrialOutcome.ROLLED_BACK: ("rolled back", "stable"),
    TrialOutcome.PAUSED: ("paused for manual action", "warn"),
    TrialOutcome.UNFINISHED: ("unfinished after 30 days", "muted"),
}
_QUANTILES: Final[tuple[tuple[str, float, Colour], ...]] = (
    ("5th percentile", 0.05, "muted"),
    ("Median", 0.5, "stable"),
    ("95th percentile", 0.95, "muted"),
)


def write_report(path: Path, report: RehearsalReport) -> None:
    """Write the page."""
    samples = [sample for sample in report.samples if sample.runs]
    worse = [sample for sample in samples if sample.candidate.is_worse]
    text = render_report(
        "rehearse/report.html",
        report=report,
        warnings=[sentence for is_warning, sentence in report.advices if is_warning],
        remarks=[sentence for is_warning, sentence in report.advices if not is_warning],
        is_partial=len({sample.runs for sample in report.samples}) > 1 or not samples,
        head=COLUMNS,
        rows=[format_row(sample) for sample in samples],
        outcomes=_chart_outcomes(samples),
        times=_chart_times(samples),
        impact=_chart_impact(worse) if worse else None,
        format_wait=_format_wait,
    )
    write_text_atomically(path, text)


def _chart_outcomes(samples: Sequence[TrialStatistics]) -> Bars:
    series = []
    for end, (label, colour) in _OUTCOMES.items():
        shares = [sample.proportion(end).share for sample in samples]
        if any(shares):
            series.append(BarSeries(label=label.capitalize(), values=shares, colour=colour))
    return Bars(
        title="Share of the simulated rollouts",
        heading="Candidate",
        labels=[sample.candidate.title for sample in samples],
        series=series,
        format_value=format_percent,
    )


def _chart_times(samples: Sequence[TrialStatistics]) -> Bars:
    cases = [(one, end) for one in samples for end in _OUTCOMES if one.proportion(end).share]
    return Bars(
        title="Time from the start of a rollout to its outcome",
        heading="Candidate",
        labels=[f"{one.candidate.title}: {_OUTCOMES[end][0]}" for one, end in cases],
        series=[
            BarSeries(label=label, values=[one.seconds(end, at) for one, end in cases], colour=hue)
            for label, at, hue in _QUANTILES[1:]
        ],
        format_value=format_seconds,
    )


def _chart_impact(worse: Sequence[TrialStatistics]) -> Bars:
    return Bars(
        title="Extra bad responses compared with stable",
        heading="Candidate",
        labels=[sample.candidate.title for sample in worse],
        series=[
            BarSeries(label=label, values=[one.lost_answers(at) for one in worse], colour=hue)
            for label, at, hue in _QUANTILES
        ],
        format_value=lambda count: f"{count:,.0f}",
    )


def _format_wait(time: timedelta | None) -> str:
    return "more than 90 days" if time is None else format_seconds(time.total_seconds())
