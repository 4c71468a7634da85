"""Collects the findings about one revision and their metrics. Performs no I/O."""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from sluice_core.api.modelmonitor import (
    DATA_SIGNALS,
    MAX_COLUMNS,
    ColumnStatus,
    EarlierRevisionStatus,
    FigureStatus,
    MonitoredSegment,
    Signal,
    SkewStatus,
)
from sluice_core.api.monitor import Monitor
from sluice_core.api.scalars import format_with_days
from sluice_package.reference import Reference

from sluice_monitor.drift import DriftReport
from sluice_monitor.finding import Finding
from sluice_monitor.performance.check import report_performance
from sluice_monitor.performance.kpi import report_kpis
from sluice_monitor.silence import judge_silence
from sluice_monitor.state import MonitorState
from sluice_monitor.wording import Terms

PLOTTED_COLUMNS: Final = 8
"""The number of inputs whose bins are included in the status."""
UNREADABLE_SECONDS: Final = 900
"""How long drift stays unknown after a summary could not be read."""
_OF_ROWS: Final = frozenset({Signal.REFUSED_ROWS, Signal.INPUT_DRIFT, Signal.ANSWER_DRIFT})
_OF_TIME: Final = frozenset({Signal.SILENCE, Signal.STALE})


@dataclass(frozen=True, slots=True, kw_only=True)
class Assessment:
    """The result of one check."""

    findings: tuple[Finding, ...]
    inputs: tuple[ColumnStatus, ...] = ()
    input_count: int = 0
    answers: tuple[ColumnStatus, ...] = ()
    impact: float = 0
    performance: FigureStatus | None = None
    measures: tuple[FigureStatus, ...] = ()
    segments: tuple[MonitoredSegment, ...] = ()
    kpis: tuple[FigureStatus, ...] = ()
    skew: tuple[SkewStatus, ...] = ()
    earlier: tuple[EarlierRevisionStatus, ...] = ()
    diagnosis: tuple[str, ...] = ()
    """See `IncidentStatus.diagnosis`."""
    has_labels: bool = False
    """Whether any prediction of the revision has a label, even one that cannot be evaluated."""

    @property
    def verdicts(self) -> dict[Signal, tuple[bool | None, bool]]:
        """Return whether each signal is in alarm, and whether it is suspected."""
        return {one.signal: (one.alarm, one.is_suspected) for one in self.findings}

    @property
    def alarms(self) -> tuple[Finding, ...]:
        """Return the findings that are in alarm, the most important first."""
        raised = (one for one in self.findings if one.alarm)
        return tuple(sorted(raised, key=lambda one: (one.is_minor, [*Signal].index(one.signal))))


def assess_data(
    state: MonitorState, reference: Reference, drift: DriftReport, spec: Monitor, terms: Terms
) -> Assessment:
    """Return the assessment of the rows, labels and events."""
    performance = report_performance(state.performance, reference, spec, terms)
    decline, kpis = report_kpis(state.kpis, spec)
    no_bins = dict.fromkeys(("bins", "expected", "observed"), ())
    listed = (one.model_copy(update=no_bins) for one in drift.inputs[PLOTTED_COLUMNS:MAX_COLUMNS])
    return Assessment(
        findings=(*performance.findings, *([decline] if spec.kpis else []), *drift.findings),
        inputs=(*drift.inputs[:PLOTTED_COLUMNS], *listed),
        input_count=len(reference.inputs),
        answers=drift.answers,
        impact=drift.impact,
        performance=performance.figure,
        measures=performance.measures,
        segments=performance.segments,
        kpis=kpis,
        has_labels=state.performance.has_labels,
    )


def assess_unknown(reason: str, message: str) -> Assessment:
    """Return an assessment in which every signal is unknown for the same reason."""
    findings = (
        Finding(signal=one, alarm=None, reason=reason, message=message) for one in DATA_SIGNALS
    )
    return Assessment(findings=tuple(findings))


def assess_time(
    found: Assessment, state: MonitorState, spec: Monitor, now: datetime, terms: Terms
) -> Assessment:
    """Add the findings for silence and model age.

    Row-based signals without an alarm become unknown if the rows are old or incomplete.
    """
    silence = judge_silence(state.pauses, spec, terms)
    doubt = (
        (silence.reason, "No recent rows")
        if silence.alarm
        else _find_doubt(found, state, now, terms)
    )
    findings = (
        Finding(signal=one.signal, alarm=None, reason=doubt[0], message=doubt[1])
        if doubt and not one.alarm and one.signal in _OF_ROWS
        else one
        for one in found.findings
        if one.signal not in _OF_TIME
    )
    return replace(found, findings=(*findings, silence, _judge_age(state.since, spec.max_age, now)))


def _find_doubt(
    found: Assessment, state: MonitorState, now: datetime, terms: Terms
) -> tuple[str, str] | None:
    if abs(now.timestamp() - state.unreadable_at) < UNREADABLE_SECONDS:
        return "UnreadableSummary", (
            "Some traffic summaries do not match the model's profile; run the same version of"
            " Sluice in the model servers and the monitor"
        )
    refused = (one for one in found.alarms if one.signal is Signal.REFUSED_ROWS)
    if any(one.causes["rows"] > 1 / 2 for one in refused):
        return "RowsRefused", f"Most rows {terms.are_rejected}, so they cannot be checked"
    return None


def _judge_age(since: datetime, limit: timedelta, now: datetime) -> Finding:
    message = f"The model has been serving since {since:%Y-%m-%d}"
    if not limit or now - since <= limit:
        return Finding(signal=Signal.STALE, alarm=False, reason="WithinMaxAge", message=message)
    return Finding(
        signal=Signal.STALE,
        alarm=True,
        reason="TooOld",
        message=f"{message}, longer than monitor.maxAge of {format_with_days(limit)}",
        causes={"age": (now - since) / limit},
        is_minor=True,
    )
