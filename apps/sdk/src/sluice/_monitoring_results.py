"""The findings of the monitor, incidents and retraining runs."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, Self

from sluice._base import PathLike, make_absolute
from sluice._boundary import public
from sluice._display import build_frame, format_card, format_table
from sluice._options import Seconds
from sluice._rollout import parse_timeout, show_progress
from sluice.errors import RolloutError, TrainingError, UnavailableError, WaitTimeoutError
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform
from sluice.services.messages.python_wording import parse_stored, render_stored
from sluice.services.messages.text import hide_passwords

if TYPE_CHECKING:
    import pandas as pd
    from pydantic import BaseModel
    from sluice_core.api import incident
    from sluice_core.api.modelmonitor import ColumnStatus, MonitorStatus

    from sluice.services.monitor.retraining import Run
    from sluice.services.monitor.view import MonitorView

WAIT_SECONDS: Final = 3600.0


@dataclass(frozen=True, slots=True, kw_only=True)
class MonitorReport:
    """The monitor's findings for one deployment. A table is empty if there are no findings.

    Attributes:
        name: The name of the deployment.
        state: `Ok`, `Unverified`, `Suspected`, `Alarm` or `Waiting`. Without current findings, it
            is `Outdated`, `Unwatched` or `Unknown`.
        message: The main finding, or why there is none.
        model: The URI of the monitored model.
        rows: The number of rows that the findings are based on.
        checked_at: The time of the last check.
        incident: The name of the open incident, if there is one.
    """

    name: str
    state: str
    message: str
    model: str = field(repr=False)
    rows: int = field(repr=False)
    checked_at: datetime | None = field(repr=False)
    incident: str | None = field(repr=False)
    _target: Target = field(repr=False)
    _view: "MonitorView" = field(repr=False)
    _status: "MonitorStatus" = field(repr=False)

    @property
    def recording(self) -> str:
        """What `spec.recording` has stored, or an empty string."""
        return self._view.recording

    @property
    def signals(self) -> "pd.DataFrame":
        """The state and finding of each signal, alarms first. An outdated state is `was STATE`."""
        from sluice.services.monitor.wording import SIGNAL_HEAD

        return build_frame(SIGNAL_HEAD, self._list_signals()).set_index("signal")

    @property
    def inputs(self) -> "pd.DataFrame":
        """The drift of the 30 most affected inputs, alarms first."""
        return build_drift_frame(self._status.inputs)

    @property
    def outputs(self) -> "pd.DataFrame":
        """The drift of the predictions and their confidence."""
        return build_drift_frame(self._status.answers)

    @property
    def metrics(self) -> "pd.DataFrame":
        """The measured and estimated values of accuracy or error, and of each business metric."""
        from sluice.services.monitor.wording import list_figures

        names = ("at", "event_time", "value", "lower", "upper", "rows")
        rows = [
            (figure.name, kind, *values, figure.expected)
            for figure in list_figures(self._status)
            for kind in ("measured", "estimated")
            for values in _list_fields(getattr(figure, kind), names)
        ]
        return build_frame(("metric", "kind", *names, "expected"), rows)

    @property
    def segments(self) -> "pd.DataFrame":
        """The accuracy or error of the 50 most affected segments."""
        names = ("column", "segment", "state", "measured", "expected", "rows", "message")
        return build_frame(names, _list_fields(self._status.segments, names))

    @property
    def history(self) -> "pd.DataFrame":
        """The number of rows and the impact of drift over time."""
        names = ("at", "rows", "impact", "alarm")
        return build_frame(names, _list_fields(self._status.history, names))

    def to_dict(self) -> dict[str, Any]:
        """Return all findings, as `sluice monitor NAME -o json` prints them."""
        return self._view.to_dict()

    @public
    def to_html(self, path: PathLike | None = None) -> str:
        """Return a self-contained page with charts and incidents, and write it to `path` if set."""
        from sluice.services.monitor.report import render_report, write_page

        page = render_report(self._target, self._view)
        if path is not None:
            write_page(make_absolute(path), page)
        return page

    def _list_signals(self) -> list[tuple[str, ...]]:
        from sluice.services.monitor.view import OUTDATED
        from sluice.services.monitor.wording import format_signals

        status = self._view.status
        rows = format_signals(status, is_outdated=self.state == OUTDATED) if status else []
        return [tuple(map(render_stored, row)) for row in rows]

    def _repr_html_(self) -> str:
        from sluice.services.monitor import wording

        status, fields = self._status, {"state": self.state, "finding": self.message}
        if self._view.status:
            fields |= {"model": self.model, "traffic": wording.format_traffic(status)}
            fields["incident"] = self.incident or "none open"
        if self.recording:
            fields["recorded inputs"] = self.recording
        columns = wording.format_inputs(wording.rank_columns(status.inputs))
        tables = {
            wording.SIGNAL_HEAD: self._list_signals(),
            wording.COLUMN_HEAD: columns + wording.format_answers(status.answers),
            wording.FIGURE_HEAD: wording.format_figures(status),
            wording.SEGMENT_HEAD: wording.format_segments(status),
            wording.EARLIER_HEAD: wording.format_earlier(status),
            wording.SKEW_HEAD: wording.format_skew(status),
            wording.SKEW_EXAMPLE_HEAD: wording.format_skew_examples(status),
        }
        sections = (format_table(head, rows) for head, rows in tables.items() if rows)
        return format_card(f"Monitor of {self.name}", fields, *sections)


def build_report(target: Target, view: "MonitorView") -> MonitorReport:
    """Return the public form of a deployment's findings."""
    from sluice_core.api.modelmonitor import MonitorStatus

    status = view.status or MonitorStatus()
    return MonitorReport(
        name=view.name,
        state=view.state,
        message=render_stored(view.message),
        model=hide_passwords(status.uri),
        rows=status.rows,
        checked_at=status.checked_at,
        incident=status.incident or None,
        _target=target,
        _view=view,
        _status=status,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident:
    """The record of an alarm on a deployed model.

    Attributes:
        name: The name of the incident, such as `churn-1`.
        deployment: The name of the deployment.
        state: `Open`, `Acknowledged` or `Closed`.
        severity: `warning`, or `info` if the change barely affects the model.
        summary: The change and its impact.
        signals: The signals that raised an alarm.
        opened_at: The time of the first alarm.
        closed_at: When the incident was closed.
        resolution: Why it was closed, such as `Recovered` or `Dismissed`.
        pending: The actions that the monitor has not processed yet, such as `Close`.
    """

    name: str
    deployment: str = field(repr=False)
    state: str
    severity: str
    summary: str
    signals: tuple[str, ...] = field(repr=False)
    opened_at: datetime | None = field(repr=False)
    closed_at: datetime | None = field(repr=False)
    resolution: str = field(repr=False)
    pending: tuple[str, ...]
    _incident: "incident.Incident" = field(repr=False)

    @property
    def diagnosis(self) -> tuple[str, ...]:
        """Sentences on why the model got worse, and whether retraining is likely to help."""
        return self._incident.status.diagnosis

    @property
    def evidence(self) -> "pd.DataFrame":
        """The drifted columns, each as of its alarm."""
        return build_drift_frame(self._incident.status.evidence)

    @property
    def timeline(self) -> "pd.DataFrame":
        """Alarms, actions and training runs, oldest first. A pending action has no time."""
        from sluice.services.monitor.incidents import list_pending

        status, pending = self._incident.status, list_pending(self._incident)
        done = [(one.at, one.by or "monitor", one.reason, one.message) for one in status.timeline]
        rows = [*done, *((None, one.by, one.verb.value, one.reason) for one in pending)]
        return build_frame(("at", "by", "event", "message"), rows)

    def to_dict(self) -> dict[str, Any]:
        """Return all fields, as `sluice incidents get NAME -o json` prints them."""
        from sluice.services.monitor.incidents import incident_to_dict

        return incident_to_dict(self._incident)

    def _repr_html_(self) -> str:
        from sluice.services.monitor import wording

        details = wording.format_facts(self._incident)
        evidence = wording.format_inputs(self._incident.status.evidence)
        summary = " ".join((self.summary, *self.diagnosis))
        return format_card(
            f"Incident {self.name}",
            {"state": self.state, "summary": summary, "details": details},
            format_table(wording.COLUMN_HEAD, evidence) if evidence else "",
            format_table(wording.TIMELINE_HEAD, wording.format_timeline(self._incident)),
        )


def build_incident(found: "incident.Incident") -> Incident:
    """Return the public form of an Incident object."""
    from sluice.services.monitor.incidents import list_pending

    status = found.status
    return Incident(
        name=found.metadata.name,
        deployment=found.spec.deployment,
        state=status.state.value,
        severity=status.severity,
        summary=status.summary,
        signals=status.signals,
        opened_at=status.opened_at,
        closed_at=status.closed_at,
        resolution=status.resolution,
        pending=tuple(one.verb.value for one in list_pending(found)),
        _incident=found,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Retraining:
    """A retraining run of a deployment, as of when it was read.

    Attributes:
        name: The name of the TrainingRun, such as `churn-1`.
        deployment: The name of the deployment.
        outcome: The verdict on the new model, such as `Promoted`, or else the state of the run.
        model: The URI of the new model, if there is one.
        cause: What requested the run.
        message: The latest message about the run.
        started_at: When training started.
        is_finished: Whether both training and the rollout of its model have ended.
    """

    name: str
    deployment: str = field(repr=False)
    outcome: str
    model: str | None
    cause: str = field(repr=False)
    message: str = field(repr=False)
    started_at: datetime | None = field(repr=False)
    is_finished: bool = field(repr=False)
    _target: Target = field(repr=False)
    _run: "Run" = field(repr=False)

    @public
    def refresh(self) -> "Retraining":
        """Return the current state of the run."""
        from sluice.services.monitor.retraining import read_run

        return build_retraining(self._target, read_run(self._target, self._run))

    @public
    def wait(
        self, *, timeout: Seconds | None = WAIT_SECONDS, progress: bool = False
    ) -> "Retraining":
        """Wait until the new model is promoted or proves unchanged, and return the finished run.

        A timeout or Ctrl-C ends only the wait, and the run continues.

        Args:
            timeout: The limit in seconds or as `10m`, or None for no limit.
            progress: Whether to print each change to standard error.

        Raises:
            TrainingError: The run produced no model.
            RolloutError: The new model was not promoted.
            UnavailableError: Sluice is not running.
            WaitTimeoutError: The timeout expired.
        """
        from sluice.services.monitor import retraining
        from sluice.services.monitor.view import is_down

        timeout = parse_timeout(timeout)
        target, shown, seconds = self._target, "", math.inf if timeout is None else timeout
        with show_progress(is_shown=progress):
            for run in retraining.follow_run(target, self._run, seconds):
                for line in retraining.list_news(target, run, shown):
                    inform(parse_stored(shown := line))
                if run.settled_at:
                    return build_retraining(target, run)._require_success()  # noqa: SLF001 - same class
        if is_down(target):
            raise UnavailableError(retraining.explain_stop(target, run), code="NotRunning")
        raise WaitTimeoutError(
            f"{self.name}: timed out in the state {run.outcome}, but the run continues",
            hint="call `wait()` again, or pass a longer `timeout`",
        )

    def _require_success(self) -> Self:
        if self._run.is_in_charge:
            return self
        kind = RolloutError if self._run.status.verdict else TrainingError
        text = ": ".join(filter(None, (self.name, self.outcome, self.message)))
        raise kind(text, code=self.outcome)

    def _repr_html_(self) -> str:
        fields = {name: getattr(self, name) for name in ("outcome", "model", "cause", "message")}
        return format_card(f"Retraining {self.name}", {k: v for k, v in fields.items() if v})


def build_retraining(target: Target, run: "Run") -> Retraining:
    """Return the public form of a TrainingRun object."""
    from sluice.services.monitor.retraining import format_cause, format_detail

    return Retraining(
        name=run.name,
        deployment=run.spec.deployment,
        outcome=str(run.outcome),
        model=run.status.model or None,
        cause=format_cause(run),
        message=render_stored(format_detail(run)),
        started_at=run.status.started_at,
        is_finished=run.settled_at is not None,
        _target=target,
        _run=run,
    )


def build_drift_frame(columns: Iterable["ColumnStatus"]) -> "pd.DataFrame":
    """Return one row per column, alarms first. Without rows, its drift is unknown instead of 0."""
    from sluice.services.monitor.wording import name_state, rank_columns

    rows = [
        (c.name, name_state(c), c.change if c.rows else math.nan, c.importance, c.rows, c.message)
        for c in rank_columns(columns)
    ]
    names = ("column", "state", "drift", "importance", "rows", "message")
    return build_frame(names, rows).set_index("column")


def _list_fields(objects: Iterable["BaseModel"], names: Sequence[str]) -> list[list[object]]:
    return [[getattr(one, name) for name in names] for one in objects]
