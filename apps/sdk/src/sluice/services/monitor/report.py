"""Collects what a page shows about a deployment or batch, and renders it as a report."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice_base.masking import hide_passwords
from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import ColumnStatus, MonitorStatus
from sluice_kube.errors import ClusterError
from sluice_package.atomic_write import write_text_atomically

from sluice.services.installation.target import Target
from sluice.services.messages import templates
from sluice.services.monitor import charts, wording
from sluice.services.monitor.incidents import read_incidents
from sluice.services.monitor.view import OUTDATED, MonitorView
from sluice.services.rollouts.status import open_rollouts

if TYPE_CHECKING:
    from sluice_monitor.drift import DriftReport

HELPERS: Final[dict[str, Any]] = {"charts": charts, "summary": wording, "wording": wording}
"""The context that the macros in `monitor/parts.html` require."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Findings:
    """The content of the monitor screen and of the report. A batch has no `view`."""

    conclusion: wording.Conclusion
    signals: Sequence[wording.Row]
    inputs: Sequence[ColumnStatus]
    input_count: int
    answers: Sequence[ColumnStatus]
    view: MonitorView | None = None
    incidents: Sequence[Incident] = ()
    problems: Sequence[str] = ()
    """Why some or all incidents could not be read."""

    @property
    def status(self) -> MonitorStatus | None:
        """The status of the ModelMonitor, if there is one."""
        return self.view.status if self.view else None

    @property
    def is_outdated(self) -> bool:
        """Whether the findings may no longer be true."""
        return self.view is not None and self.view.state == OUTDATED

    @property
    def uri(self) -> str:
        """The URI of the monitored model, without credentials."""
        return hide_passwords(self.status.uri) if self.status else ""

    def select_column(self, name: str) -> ColumnStatus | None:
        """Return the input with this name, or else the first one."""
        return min(self.inputs, key=lambda column: column.name != name, default=None)


def collect_findings(target: Target, view: MonitorView) -> Findings:
    """Return the findings of a deployment with its incidents, or why these cannot be read."""
    try:
        incidents, problems = read_incidents(open_rollouts(target), view.name)
    except ClusterError as error:
        incidents, problems = [], [str(error)]
    status = view.status or MonitorStatus()
    signals = wording.format_signals(status, is_outdated=view.state == OUTDATED)
    inputs = wording.rank_columns(status.inputs)
    return Findings(
        conclusion=wording.conclude(view.state, signals, inputs),
        signals=signals if view.status else [],
        inputs=inputs,
        input_count=status.input_count,
        answers=status.answers,
        view=view,
        incidents=incidents,
        problems=problems,
    )


def render_report(target: Target, view: MonitorView) -> str:
    """Return the report of a deployment. If its incidents cannot be read, the report states why."""
    return _render(view.name, collect_findings(target, view))


def render_batch_report(title: str, report: "DriftReport") -> str:
    """Return the drift report of a batch prediction."""
    signals, inputs = wording.format_findings(report.findings), wording.rank_columns(report.inputs)
    found = Findings(
        conclusion=wording.conclude_batch(signals, inputs),
        signals=signals,
        inputs=inputs,
        input_count=len(inputs),
        answers=report.answers,
    )
    return _render(hide_passwords(title), found)


def write_page(path: Path, page: str) -> None:
    """Write a report atomically, and create its folder if necessary."""
    path.parent.mkdir(parents=True, exist_ok=True)
    write_text_atomically(path, page)


def _render(title: str, found: Findings) -> str:
    return templates.render_report("monitor/report.html", title=title, found=found, **HELPERS)
