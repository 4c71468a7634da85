"""Renders the findings for a deployment or batch as a self-contained HTML page."""

from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING, Any

from jinja2 import Environment, StrictUndefined
from sluice_core.api.modelmonitor import MonitorStatus
from sluice_core.text import hide_passwords
from sluice_kube.errors import ClusterError
from sluice_package.atomic_write import write_text_atomically

from sluice.services.monitor import plot, wording
from sluice.services.monitor.incidents import read_incidents
from sluice.services.monitor.view import OUTDATED, MonitorView
from sluice.services.rollouts import open_rollouts
from sluice.services.target import Target

if TYPE_CHECKING:
    from sluice_monitor.drift import DriftReport


def render_report(target: Target, view: MonitorView) -> str:
    """Return the report of a deployment. If its incidents cannot be read, the report states why."""
    try:
        incidents, problems = read_incidents(open_rollouts(target), view.name)
    except ClusterError as error:
        incidents, problems = [], [str(error)]
    status = view.status or MonitorStatus()
    return _render(
        title=view.name,
        view=view,
        uri=hide_passwords(status.uri),
        signals=wording.format_signals(status, is_outdated=view.state == OUTDATED),
        inputs=wording.rank_columns(status.inputs),
        input_count=status.input_count,
        answers=status.answers,
        incidents=incidents,
        problems=problems,
    )


def render_batch_report(title: str, report: "DriftReport") -> str:
    """Return the drift report of a batch prediction."""
    return _render(
        title=hide_passwords(title),
        view=None,
        signals=wording.format_findings(report.findings),
        inputs=wording.rank_columns(report.inputs),
        input_count=len(report.inputs),
        answers=report.answers,
    )


def write_page(path: Path, page: str) -> None:
    """Write a report atomically, and create its folder if necessary."""
    path.parent.mkdir(parents=True, exist_ok=True)
    write_text_atomically(path, page)


def _render(**values: Any) -> str:
    environment = Environment(autoescape=True, undefined=StrictUndefined)
    template = environment.from_string(
        (files("sluice.services.monitor") / "report.html.jinja").read_text(encoding="utf-8")
    )
    return template.render(plot=plot, wording=wording, **values)
