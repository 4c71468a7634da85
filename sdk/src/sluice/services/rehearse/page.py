"""Renders a rehearsal as a self-contained HTML page."""

from datetime import timedelta
from importlib.resources import files
from pathlib import Path

from jinja2 import Environment, StrictUndefined
from markupsafe import Markup
from sluice_package.atomic_write import write_text_atomically

from sluice.services.durations import format_seconds
from sluice.services.rehearse.plot import plot_lost_answers, plot_outcomes, plot_times
from sluice.services.rehearse.report import COLUMNS, RehearsalReport, format_row


def write_report(path: Path, report: RehearsalReport) -> None:
    """Write the page."""
    samples = [sample for sample in report.samples if sample.runs]
    environment = Environment(autoescape=True, undefined=StrictUndefined)
    template = environment.from_string(
        (files("sluice.services.rehearse") / "page.html.jinja").read_text(encoding="utf-8")
    )
    text = template.render(
        name=report.name,
        setting=report.setting,
        policy=report.policy,
        advices=report.advices,
        prospects=report.prospects,
        head=COLUMNS,
        rows=[format_row(sample) for sample in samples],
        ends=_mark_safe(plot_outcomes(samples)),
        times=_mark_safe(plot_times(samples)),
        hurt=_mark_safe(plot_lost_answers(samples))
        if any(s.candidate.is_worse for s in samples)
        else "",
        span=_format_wait,
    )
    write_text_atomically(path, text)


def _mark_safe(svg: str) -> Markup:
    return Markup(svg)  # noqa: S704 - generated here, not user input


def _format_wait(time: timedelta | None) -> str:
    return "more than 90 days" if time is None else format_seconds(time.total_seconds())
