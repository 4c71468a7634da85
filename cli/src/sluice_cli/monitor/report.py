"""Renders the findings for a deployment or batch as a self-contained HTML page."""

from collections.abc import Sequence
from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING, Any

from jinja2 import Environment, StrictUndefined
from sluice.services.monitor import plot, wording
from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import MonitorStatus
from sluice_core.text import hide_passwords
from sluice_package.atomic_write import write_text_atomically

from sluice_cli.monitor.view import OUTDATED, MonitorView

if TYPE_CHECKING:
    from sluice_monitor.drift import DriftReport

_STATES = {True: wording.ALARM, None: wording.UNKNOWN, False: wording.OK}


def write_report(
    path: Path, view: MonitorView, incidents: Sequence[Incident], problems: Sequence[str] = ()
) -> None:
    """Write the report of a deployment. `problems` explain why incidents are missing."""
    status = view.status or MonitorStatus()
    _write_page(
        path,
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


def write_batch_report(path: Path, title: str, report: "DriftReport") -> None:
    """Write the drift report of a batch prediction."""
    _write_page(
        path,
        title=hide_passwords(title),
        view=None,
        signals=[
            (one.signal, wording.STATES_BY_REASON.get(one.reason, _STATES[one.alarm]), one.message)
            for one in report.findings
        ],
        inputs=wording.rank_columns(report.inputs),
        input_count=len(report.inputs),
        answers=report.answers,
    )


def _write_page(path: Path, **values: Any) -> None:
    environment = Environment(autoescape=True, undefined=StrictUndefined)
    template = environment.from_string(
        (files("sluice_cli.monitor") / "report.html.jinja").read_text(encoding="utf-8")
    )
    path.parent.mkdir(parents=True, exist_ok=True)
    write_text_atomically(path, template.render(plot=plot, wording=wording, **values))
