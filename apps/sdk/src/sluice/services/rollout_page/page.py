"""Assembles the page of an attempt, for the console and for reports."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import chain, groupby
from pathlib import Path
from typing import Final

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.incident import IncidentState
from sluice_core.api.status import AttemptStatus
from sluice_core.errors import SpecError
from sluice_core.model_name import EXTERNAL_PREFIX
from sluice_judge.explain.result import Explanation
from sluice_kube.errors import SluiceError
from sluice_operator.controller.model_names import add_model_names
from sluice_operator.controller.monitor_states import MONITOR_OK
from sluice_operator.controller.restore import parse_status
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.controller.stored_messages import restore_message
from sluice_operator.rollout.default_quality import require_quality
from sluice_operator.rollout.gates import find_awaited_gates
from sluice_operator.rollout.status import Status
from sluice_package.atomic_write import write_text_atomically
from sluice_ui.charts import Chart
from sluice_ui.formats import capitalize

from sluice.services.history.explain import NumberedDecision, decisions_to_dict
from sluice.services.history.outcome import find_outcome
from sluice.services.history.source import ReplayedAttempt
from sluice.services.installation.target import Target
from sluice.services.messages.templates import render_report
from sluice.services.monitor.incidents import read_incidents
from sluice.services.overview.attention import Finding, Inspection, Topic, describe_incident
from sluice.services.rollout_page.charts import draw_traffic
from sluice.services.rollout_page.headline import (
    FAILURES,
    Advice,
    Headline,
    choose_advice,
    describe_ending,
    describe_status,
)
from sluice.services.rollout_page.offers import Offer, list_offers, read_spec
from sluice.services.rollout_page.record import (
    AttemptRecord,
    Plain,
    build_record,
    read_record,
    refine_record,
)
from sluice.services.rollout_page.steps import StepRow, list_steps
from sluice.services.rollout_page.tiles import GateTile, build_tiles, list_final_gates
from sluice.services.rollouts.gate_line import fold_gates, is_starting
from sluice.services.rollouts.routes import Route
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.status import open_rollouts, take_snapshot
from sluice.services.rollouts.summary import (
    Note,
    RevisionRow,
    list_notes,
    list_revision_rows,
    summarize_rollout,
)
from sluice.services.rollouts.undos import find_undos, read_history

_TONES: Final = {
    **dict.fromkeys(
        ("GateHarm", "RollingBack", "Failed", "Stopped", "VerdictOverturned", *FAILURES), "bad"
    ),
    **dict.fromkeys(("Paused", "ActionIgnored", "WaitingForClearance"), "warn"),
    **dict.fromkeys(("GateSafe", "Promoted", "Adopted", "VerdictRestored"), "good"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class TimelineEntry:
    """One decision, with the names of its models."""

    at: datetime
    tone: str
    message: str
    action: Plain


@dataclass(frozen=True, slots=True, kw_only=True)
class AttemptPage:
    """The sections that the screen and the reports share."""

    record: AttemptRecord
    steps: Sequence[StepRow]
    traffic: Chart | None
    tiles: Sequence[GateTile]
    timeline: Sequence[TimelineEntry]
    """The decisions, newest first."""

    @property
    def main_tile(self) -> GateTile | None:
        """The gate whose chart leads the page: a finding, or else the most relevant comparison."""
        drawn = [one for one in self.tiles if one.chart and one.status.estimate is not None]
        findings = (one for one in drawn if one.is_deciding or one.concern)
        comparisons = (one for one in drawn if one.compares and not one.is_quiet)
        awaited = (one for one in drawn if one.is_awaited)
        proofs = (one for one in drawn if one.compares and one.line.tone == "good")
        is_open = any(one.is_awaited for one in self.tiles)  # another gate's proof would mislead
        return next(chain(findings, comparisons, awaited, () if is_open else proofs), None)

    @property
    def quiet_gates(self) -> str:
        """The line into which the console folds the gates that decide nothing, if any."""
        return fold_gates(one.line for one in self.tiles if one.is_quiet)


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutPage:
    """The rollout screen, for the current attempt or an earlier one."""

    snapshot: Snapshot
    headline: Headline
    advice: Advice
    alerts: Sequence[Finding]
    """Open incidents and limits of the serving model, the most harmful first."""
    routes: Sequence[Route] = ()
    estimate: str
    timeout: str
    attempt: AttemptPage
    is_current: bool
    offers: Sequence[Offer]
    revisions: Sequence[RevisionRow]
    notes: Sequence[Note]
    history: Sequence[AttemptStatus]
    """The finished attempts, newest first."""
    last_rollback: AttemptStatus | None
    """The previous attempt, if it was rolled back and the current one is still running."""
    why: Explanation | None = None
    """Where the candidate was worse."""


def build_attempt_page(record: AttemptRecord) -> AttemptPage:
    """Return the sections of an attempt from its record alone."""
    return _assemble(record, None, build_tiles(record, list(list_final_gates(record))))


def _assemble(
    record: AttemptRecord, status: Status | None, tiles: Sequence[GateTile]
) -> AttemptPage:
    has_rollout = not record.is_first_model
    return AttemptPage(
        record=record,
        steps=list_steps(record, status),
        traffic=draw_traffic(record)
        if has_rollout and record.decisions and not record.is_log_only
        else None,
        tiles=tiles if has_rollout else (),
        timeline=_list_timeline(record),
    )


def _list_timeline(record: AttemptRecord) -> list[TimelineEntry]:
    """Return the decisions, newest first, without immediate repetitions."""
    runs = groupby(record.decisions, lambda one: (one.message or one.reason, one.action))
    return [
        TimelineEntry(
            at=one.at,
            tone=_TONES.get(one.reason, "plain"),
            message=add_model_names(one.message or one.reason, record.models),
            action=one.action,
        )
        for one in reversed([next(run) for _, run in runs])
    ]


def read_rollout_page(target: Target, name: str, attempt: int = 0) -> RolloutPage:
    """Read the rollout screen of a deployment. Attempt 0 is the current one.

    Raises:
        SpecError: The deployment or the attempt does not exist.
        StatusFormatError: The deployment's status is damaged.
    """
    rollouts = open_rollouts(target)
    body = rollouts.find(name)
    status, snapshot = parse_status(body), take_snapshot(target, body)
    record = _read_attempt(rollouts, snapshot, attempt or status.attempt)
    refine_record(record)
    undos = find_undos(rollouts, snapshot)
    if (undo := undos.get(record.number, {})).get("outcome") in FAILURES:
        record.ending = {**record.ending, **undo}
    is_current, summary = record.number == status.attempt, summarize_rollout(snapshot)
    if is_current:
        page = _build_current(snapshot, status, record)
        headline = describe_status(snapshot, summary, page.tiles)
    else:
        page = build_attempt_page(record)
        headline = describe_ending(record, page.tiles)
    history = [*{one.number: one for one in read_history(snapshot, undos)}.values()][::-1]
    was_rejected = bool(history) and history[0].outcome in FAILURES
    is_later = was_rejected and is_current and history[0].number != record.number
    is_live = is_current and snapshot.is_running
    alerts = _list_alerts(rollouts, snapshot) if is_live else []
    is_alarm = is_live and snapshot.find_condition(MONITOR_OK).reason == "Alarm"
    return RolloutPage(
        snapshot=snapshot,
        headline=replace(headline, tone="plain")
        if (alerts or is_alarm) and headline.tone == "good"
        else headline,
        advice=choose_advice(target, snapshot, summary.action, alerts) if is_current else Advice(),
        alerts=alerts,
        routes=snapshot.routes if is_live else (),
        estimate=summary.estimate if is_current else "",
        timeout=summary.timeout if is_current else "",
        attempt=page,
        is_current=is_current,
        offers=list_offers(target, body) if is_current else (),
        revisions=list_revision_rows(snapshot) if is_current else (),
        notes=_list_notes(snapshot),
        history=history,
        why=snapshot.find_explanation(
            _find_explained(status, undos) if is_current else record.number
        ),
        last_rollback=history[0] if is_later and not record.is_log_only else None,
    )


def _find_explained(status: Status, undos: Mapping[int, Mapping[str, str]]) -> int:
    """Return the attempt that the current headline is about. It can be an earlier promotion."""
    if status.follow_up and status.is_overturned and (status.going_back or not status.on_trial):
        return status.follow_up.attempt
    if undos.get(status.attempt, {}).get("outcome") == "Restored":
        return max(one for one in undos if one < status.attempt)
    return status.attempt


def _list_notes(snapshot: Snapshot) -> list[Note]:
    """Omit what the gates could not judge while the candidate is still starting."""
    early = {"NoLabels", "NoQualityData", "NoSkewData", "TooFewRows"}
    hidden = early if is_starting(snapshot.status) else set()
    return [one for one in list_notes(snapshot, snapshot.message) if one.reason not in hidden]


def _list_alerts(rollouts: Rollouts, snapshot: Snapshot) -> list[Finding]:
    found = [one for one in Inspection(snapshot).check_conditions() if one.topic is Topic.CAPACITY]
    if (monitor := snapshot.find_condition(MONITOR_OK)).type and not monitor.is_true:
        with suppress(SluiceError):  # rollout actions must work without access to incidents
            found += [
                describe_incident(one, rollouts.namespace)
                for one in read_incidents(rollouts, snapshot.name)[0]
                if one.status.state is not IncidentState.CLOSED
            ]
    return sorted((one for one in found if one.topic <= Topic.CAPACITY), key=lambda one: one.topic)


def read_attempt(target: Target, name: str, attempt: int) -> AttemptRecord:
    """Read the record of an attempt of an existing deployment.

    Raises:
        SpecError: The deployment or the attempt does not exist.
    """
    rollouts = open_rollouts(target)
    return _read_attempt(rollouts, Snapshot(body=rollouts.find(name)), attempt)


def _read_attempt(rollouts: Rollouts, snapshot: Snapshot, number: int) -> AttemptRecord:
    """Read a record, and complete it from the deployment's status, which is written first."""
    name, status, latest = snapshot.name, snapshot.status, snapshot.status.attempt
    if not 0 <= number <= latest:
        raise SpecError(
            f"{name}: there is no attempt {number}; the latest is {latest}", code="AttemptNotFound"
        )
    record = read_record(rollouts, name, number) if number else AttemptRecord(name=name, number=0)
    is_missing = number and not record.candidate and not record.notes
    record.models |= snapshot.model_names
    for past in (one for one in status.history if one.number == number):
        stored, record.candidate = (
            past.model_dump(by_alias=True, exclude_defaults=True),
            past.revision.name,
        )
        record.ending = {
            "outcome": past.outcome,
            "cause": restore_message(past.cause, stored),
            "peakWeight": past.peak_weight,
            "isLogged": past.revision.uri.startswith(EXTERNAL_PREFIX),
        }
    if is_missing and (record.ending or number < latest):
        record.notes.append(
            f"Attempt {number} has no record. `spec.revisionHistoryLimit` sets how many are kept."
        )
    if number == latest and status.candidate and status.stable:
        record.candidate, record.stable = status.candidate.name, status.stable.name
    if record.spec is None and number == latest:  # This lacks templates and built-in gates.
        with suppress(SpecError):
            record.spec = require_quality(apply_defaults(read_spec(snapshot.body)))
    return record


def _build_current(snapshot: Snapshot, status: Status, record: AttemptRecord) -> AttemptPage:
    saved, is_stopped = snapshot.status, not snapshot.is_running
    awaited = find_awaited_gates(record.spec, status) if record.spec and status.attempt else ()
    shown = saved.gates or list(list_final_gates(record))
    is_in_step = status.phase.value in {"Shadowing", "Progressing"} and not is_stopped
    tiles = build_tiles(record, shown, awaited if is_in_step else (), saved)
    page = _assemble(record, status, tiles)
    steps = [
        replace(one, state="Interrupted") if one.state == "Running" else one for one in page.steps
    ]
    return replace(page, steps=steps) if is_stopped else page


def write_report(
    path: Path, record: ReplayedAttempt, decisions: Sequence[NumberedDecision]
) -> None:
    """Write the page."""
    whole = build_record(record.name, record.attempt, record.replay, record.checkpoint)
    page = build_attempt_page(whole)
    explanation, ending = decisions_to_dict(record, decisions), describe_ending(page.record, ())
    outcome = find_outcome(record.replay, record.attempt, record.later_events)
    reason = capitalize(outcome.reason and f"{outcome.reason}.")
    text = render_report(
        "rollout/report.html",
        page=page,
        headline=Headline(ending.tone, f"{outcome.lead}.", [reason]),
        explanation=explanation,
        why=record.why,
        is_replayed=record.is_replayed,
        count=len(record.replay),
        equal=not any(record.mismatched),
    )
    write_text_atomically(path, text)
