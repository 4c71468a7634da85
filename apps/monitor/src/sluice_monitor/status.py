"""Builds the status of a ModelMonitor. Performs no I/O."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final, Literal

from sluice_core.api.modelmonitor import (
    EARLIER_DECAYED,
    MAX_SEGMENTS,
    MonitorStatus,
    SegmentState,
    Signal,
)
from sluice_core.api.status import ConditionStatus
from sluice_core.text import format_message

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.finding import Finding
from sluice_monitor.performance.history import to_datetime
from sluice_monitor.performance.segments import name_segment
from sluice_monitor.state import MonitorState
from sluice_monitor.wording import format_names

_WAITING: Final = frozenset({"TooFewRows", "WarmingUp", "NoReference", "NoRevision", "CatchingUp"})
"""Reasons that resolve without intervention."""
_UNVERIFIED: Final = "No alarm, but prediction quality is not verified"
_STATUS: Final[dict[bool | None, Literal["True", "False", "Unknown"]]] = {
    True: "True",
    False: "False",
    None: "Unknown",
}


def build_status(
    deployment: Deployment,
    found: Assessment,
    state: MonitorState | None,
    before: MonitorStatus,
    now: datetime,
) -> MonitorStatus:
    """Build the status, except for incident and retraining. `state` is None if unreadable."""
    word, message = _sum_up(found)
    last_row = state.pauses.last_row_at if state and state.summary_cursor else 0
    last_event = state.clock.latest if state else None
    applies = {
        Signal.KPI_DECLINE: bool(deployment.spec.kpis),
        Signal.FEATURE_SKEW: any(one.revision == deployment.stable.name for one in found.skew),
    }
    shown = (one for one in found.findings if applies.get(one.signal, True))
    return MonitorStatus(
        state=word,
        message=format_message(message),
        revision=deployment.stable.name,
        uri=deployment.stable.uri,
        model=deployment.model,
        since=state.since if state else None,
        checked_at=now,
        last_row_at=datetime.fromtimestamp(last_row, UTC) if last_row else None,
        last_event_time=None if last_event is None else to_datetime(last_event),
        rows=state.rows if state else 0,
        inputs=found.inputs,
        input_count=found.input_count,
        answers=found.answers,
        performance=found.performance,
        measures=found.measures,
        segments=found.segments[:MAX_SEGMENTS],
        segment_count=len(found.segments),
        earlier_revisions=found.earlier,
        kpis=found.kpis,
        skew=found.skew,
        history=state.history if state else (),
        conditions=tuple(_build_condition(finding, before, now) for finding in shown),
    )


def _sum_up(found: Assessment) -> tuple[str, str]:
    suspicion = next((one.message for one in found.findings if one.is_suspected), "")
    if found.alarms:
        worst = found.alarms[0]
        # a minor alarm must not hide a suspicion that matters more
        is_hiding = worst.is_minor and suspicion
        return "Alarm", f"{worst.message.rstrip('.')}. {suspicion}" if is_hiding else worst.message
    if suspicion:
        return "Suspected", suspicion
    unknown = {one.signal: one for one in found.findings if one.alarm is None}
    inputs = unknown.get(Signal.INPUT_DRIFT)
    if inputs and inputs.reason == "LogOnly":
        inputs = unknown.get(Signal.ANSWER_DRIFT)
    if inputs:
        return "Waiting" if inputs.reason in _WAITING else "Unknown", inputs.message
    decay = unknown.get(Signal.DECAY)
    if decay and (found.has_labels or decay.reason == EARLIER_DECAYED):
        return "Unverified", f"{_UNVERIFIED}. {decay.message}"
    message = _describe_ok(unknown)
    unproven = [name_segment(one) for one in found.segments if one.state == SegmentState.UNPROVEN]
    if unproven and Signal.DECAY not in unknown:
        message += f". Unproven segments: {format_names(unproven)}"
    if drifted := [one.name for one in found.inputs if one.informational]:
        message += f". Drifted with little or no effect on predictions: {format_names(drifted)}"
    return "Ok", message


def _describe_ok(unknown: Mapping[Signal, Finding]) -> str:
    """Name the signals that were not checked, so that Ok claims nothing about them."""
    names = ", ".join(f"{signal} ({one.reason})" for signal, one in unknown.items())
    if Signal.DECAY in unknown:
        return f"{_UNVERIFIED}. Not checked: {names}"
    return f"No alarm. Not checked: {names}" if unknown else "No alarm"


def _build_condition(finding: Finding, before: MonitorStatus, now: datetime) -> ConditionStatus:
    status = _STATUS[finding.alarm]
    same = (one for one in before.conditions if (one.type, one.status) == (finding.signal, status))
    return ConditionStatus(
        type=finding.signal,
        status=status,
        reason=finding.reason,
        message=format_message(finding.message),
        last_transition_time=next((one.last_transition_time for one in same), now),
    )
