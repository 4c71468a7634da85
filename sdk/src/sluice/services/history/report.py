"""Renders the explanation of an attempt as a self-contained HTML page."""

from collections.abc import Sequence
from importlib.resources import files
from pathlib import Path

from jinja2 import Environment, StrictUndefined
from markupsafe import Markup
from sluice_package.atomic_write import write_text_atomically

from sluice.services.demo.plot import plot_timeline
from sluice.services.demo.time_series import build_time_series
from sluice.services.history.explain import NumberedDecision, decisions_to_dict
from sluice.services.history.source import ReplayedAttempt


def write_report(
    path: Path, record: ReplayedAttempt, decisions: Sequence[NumberedDecision]
) -> None:
    """Write the page."""
    environment = Environment(autoescape=True, undefined=StrictUndefined)
    template = environment.from_string(
        (files("sluice.services.history") / "report.html.jinja").read_text(encoding="utf-8")
    )
    statuses = [replayed.decision.status for replayed in record.replay]
    candidate = next((s.candidate.name for s in statuses if s.candidate is not None), "")
    series = build_time_series(record.replay, candidate)
    timeline = plot_timeline(record.replay[-1].spec, series)
    text = template.render(
        explanation=decisions_to_dict(record, decisions),
        count=len(record.replay),
        equal=not any(record.mismatched),
        plot=Markup(timeline),  # noqa: S704 - generated here, not user input
    )
    write_text_atomically(path, text)
