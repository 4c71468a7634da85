"""The result of a reconcile pass, and the records to write in addition to the status."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from typing import Any

from sluice_base.times import format_micro_timestamp
from sluice_core.api.rolloutrun import MAX_ROWS
from sluice_core.api.v1alpha1 import Spec
from sluice_core.controller.metadata import is_from_velero
from sluice_core.message import get_code
from sluice_core.phase import LOG_WORDS, Outcome, Phase
from sluice_core.text import format_message
from sluice_core.types import Event, GateQuery, Observation
from sluice_kube.interface import Plain
from sluice_kube.resources import Object, name_of

from sluice_operator.controller.figures import compute_figures
from sluice_operator.controller.journal import MOST_WAITING
from sluice_operator.controller.model_names import add_model_names, name_models
from sluice_operator.controller.pending_actions import parse_action
from sluice_operator.controller.stage_claims import record_promotion
from sluice_operator.controller.state import (
    DeploymentState,
    ExternalStatus,
    ModelEvent,
    PendingWrites,
    StallReason,
    persistent_part,
)
from sluice_operator.controller.status import StatusView
from sluice_operator.controller.stored_messages import store_params
from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.follow_up import OVERTURNED, RESTORED, UNFOLLOWED
from sluice_operator.rollout.gates import compute_shares
from sluice_operator.rollout.rules.actions import format_superseded
from sluice_operator.rollout.status import Attempt, GateState, Status

IGNORED = "ActionIgnored"
RESTARTED = "executed before the operator restarted; see the RolloutRun for the result"
_ABOUT_CANDIDATE = frozenset(
    {
        "Accepted",
        "Backtested",
        "GateHarm",
        "GateSafe",
        "Paused",
        "PreviewEnded",
        "PreviewUnavailable",
        "Resumed",
        "RollingBack",
        "SteppedByHand",
        "StepStarted",
        "TrafficReturned",
        "TrafficWithheld",
    }
)
"""Reasons of events that are about the judged revision, but do not always mention it."""
_GATE_FIELDS = (
    "name",
    "estimate",
    "lower",
    "upper",
    "eHarm",
    "eSafe",
    "verdict",
    "error",
    "errorCode",
)


@dataclass(frozen=True, kw_only=True)
class ReconcileResult:
    """What was observed in one pass, and what was decided."""

    spec: Spec
    before: Status
    seen: Observation
    decision: Decision
    waiting: Sequence[Object] = ()
    """The pending RolloutActions of the deployment."""
    queries: tuple[GateQuery, ...] = ()
    """The queries that the gates made."""
    format_query: Callable[[GateQuery], str] = str
    """Formats a query that a user can run to see a gate's counts."""
    stall: StallReason = field(default_factory=StallReason)
    """Why the deployment was stalled before this pass."""
    external: ExternalStatus = field(default_factory=ExternalStatus)

    @cached_property
    def view(self) -> StatusView:
        """The user-facing view of the result."""
        return StatusView(
            spec=self.spec,
            status=self.after,
            seen=self.seen,
            stall=self.stall,
            external=self.external,
        )

    @cached_property
    def models(self) -> Mapping[str, str]:
        """The model name of each revision."""
        registry = self.external.registry
        return name_models(self.before, registry) | name_models(self.after, registry)

    @property
    def after(self) -> Status:
        """The status that was decided."""
        return self.decision.status

    @property
    def executed_action(self) -> Object | None:
        """The action that this pass executed or rejected."""
        if self.before.last_action == self.after.last_action:
            return None
        done = self.after.last_action
        return next((body for body in self.waiting if parse_action(body).id == done), None)

    @property
    def superseded_actions(self) -> list[Object]:
        """Earlier actions that were skipped and will never be executed."""
        first, last = self.before.last_action, self.after.last_action
        return [body for body in self.waiting if first < parse_action(body).id < last]


def pending_writes(result: ReconcileResult) -> PendingWrites:
    """Return the RolloutRun entry, events and action results, or nothing if nothing changed."""
    before, after = result.before, result.after
    if _strip_scoring(before) == _strip_scoring(after) and not result.decision.events:
        return PendingWrites()
    ended = after.history[-1] if after.history else None
    news = ended is not None and ended.number == after.attempt and ended not in before.history
    return PendingWrites(
        decisions=[*_list_late_findings(result), (after.attempt, decision_to_dict(result))],
        outcomes={ended.number: _outcome_to_dict(ended, result)} if news and ended else {},
        events=[_name_event_model(event, result) for event in result.decision.events],
        actions=_build_action_results(result),
        checkpoint=bool(after.gates or after.follow_up),
    )


def _strip_scoring(status: Status) -> Status:
    """A year of retries and outages of the scoring would displace the rollout's decisions."""
    if status.follow_up and status.scoring:
        follow_up = replace(status.follow_up, scoring=None)
        status = replace(status, follow_up=follow_up, standby=None, epoch=0)
    return persistent_part(status)


def _list_late_findings(result: ReconcileResult) -> list[tuple[int, Plain]]:
    """Return the entries for the record of a promotion that later attempts have followed."""
    followed, after = result.before.follow_up, result.after
    if (
        not followed
        or not 0 < after.attempt - followed.attempt < result.spec.revision_history_limit
    ):
        return []
    is_accepted = followed.overturned and not after.is_overturned
    reasons = {OVERTURNED, RESTORED, UNFOLLOWED, *(("Accepted",) if is_accepted else ())}
    ended = {"phase": Phase.HEALTHY.value, "step": 0, "weight": 0, "mirror": 0}
    entries = (
        {
            "at": format_micro_timestamp(one.at),
            "reason": one.reason,
            "message": format_message(one.message),
            **store_params(one.message),
        }
        for one in result.decision.events
        if one.reason in reasons
    )
    return [(followed.attempt, entry | ended) for entry in entries]


def _name_event_model(event: Event, result: ReconcileResult) -> Event:
    """Return the event with the names of the models that it is about."""
    text, judged = add_model_names(event.message, result.models), result.after.judged_revision
    reason = LOG_WORDS.get(event.reason, event.reason) if result.spec.is_external else event.reason
    if judged and event.reason in _ABOUT_CANDIDATE and judged.name not in text:
        model = result.models[judged.name]
        return ModelEvent(
            at=event.at, reason=reason, message=text, warning=event.warning, model=model
        )
    return replace(event, reason=reason, message=text)


def journal_entry(
    state: DeploymentState, result: ReconcileResult, writes: PendingWrites
) -> PendingWrites:
    """Return the journal entry of a pass with these writes, or nothing if it changed nothing."""
    if result.after.attempt == 0 or (result.before == result.after and not result.decision.events):
        return PendingWrites()
    if state.buffer.journal_length >= MOST_WAITING:
        state.buffer.drop_journal()
        state.encoder.reset()
    shown = writes.decisions[-1][1] if writes.decisions else None
    inputs = result.spec, result.before, result.seen

    def describe(is_complete: bool) -> Plain:
        return compute_figures(*inputs, result.after, is_complete=is_complete)

    line = state.encoder.line(*inputs, result.decision, shown, describe)
    return PendingWrites(journal=[line])


def _outcome_to_dict(ended: Attempt, result: ReconcileResult) -> Plain:
    shown: Plain = {
        "outcome": ended.outcome.value,
        "cause": format_message(ended.cause),
        **store_params(ended.cause),
        "peakWeight": ended.peak_weight,
        "endedAt": format_micro_timestamp(ended.ended_at),
    }
    before, clearance = result.before, result.seen.clearance
    if ended.outcome is Outcome.PROMOTED and not before.going_back:
        policy_digest = clearance.policy_digest if clearance else ""
        record = record_promotion(result.spec, before, policy_digest, ended.ended_at)
        shown["promotion"] = record.to_dict()
    return shown


def decision_to_dict(result: ReconcileResult) -> Plain:
    """Return the RolloutRun entry of a decision, including any RolloutAction and queries."""
    after, events = result.after, result.decision.events
    if after.is_following:
        events = tuple(one for one in events if one.reason in {OVERTURNED, RESTORED}) or events
    message = events[-1].message if events else after.message
    entry: Plain = {
        "at": format_micro_timestamp(result.seen.now),
        "reason": events[-1].reason if events else after.phase.value,
        "message": format_message(message),
        "phase": after.shown_phase,
        "step": after.step,
        "weight": 0 if after.is_external else after.live_weight,
        "mirror": 0 if after.is_external else after.mirror,
    }
    if code := get_code(message):
        entry |= {"code": code, **store_params(message)}
    if gates := _gates_to_list(result):
        entry["gates"] = gates
    if (done := result.executed_action) is not None:
        action = parse_action(done)
        entry["action"] = {
            "id": name_of(done),
            "verb": action.verb.value,
            "by": action.by,
            "reason": action.reason,
        }
    return entry


def _gates_to_list(result: ReconcileResult) -> list[Plain]:
    """Return the gates queried in this pass, with the data behind each verdict."""
    asked = {window.gate for window in result.seen.windows}
    sources = {query.gate: result.format_query(query) for query in result.queries}
    states = result.after.gates
    return [
        {key: shown[key] for key in _GATE_FIELDS if key in shown}
        | counts_to_dict(states[name].deciding)
        | ({"source": sources[name]} if name in sources else {})
        for name, shown in result.view.gates.items()
        if name in asked and name in states
    ]


def counts_to_dict(state: GateState) -> Plain:
    """Return the sums behind a gate's evidence, for any metric. Tables are truncated."""
    evidence = state.evidence.to_json()
    shown: Plain = {}
    if state.evidence.pairs.total:
        shown["pairs"] = evidence["pairs"]
    else:
        shown |= {"stable": evidence["stable"], "candidate": evidence["candidate"]}
    if table := evidence.get("table"):
        shown["table"] = _table_to_dict(table)
    if worth := evidence.get("worth"):
        shown["worth"] = list(worth)
    if state.coverage:
        shown["coverage"] = [
            {"matured": one.matured, "labelled": one.labelled, "wrong": one.wrong}
            for one in state.coverage
        ]
    if split := compute_shares(state):
        shown["split"] = {"observed": round(split[0], 6), "wanted": round(split[1], 6)}
    return shown


def _table_to_dict(table: Mapping[str, Any]) -> Plain:
    """Return the rows with the highest counts, in their original order."""
    counts = list(zip(table["candidate"], table["stable"], strict=True))
    largest = sorted(range(len(counts)), key=lambda row: counts[row], reverse=True)[:MAX_ROWS]
    rows = sorted(largest)
    columns = ("names", "stable", "candidate", "shares")
    shown: Plain = {name: [table[name][row] for row in rows] for name in columns if table.get(name)}
    left_out = len(counts) - len(rows)
    return shown | ({"leftOut": left_out} if left_out else {})


def _build_action_results(result: ReconcileResult) -> list[tuple[Object, Plain]]:
    done, at = result.executed_action, result.seen.now
    if done is None:
        return []
    late = format_superseded(parse_action(done))
    skipped = [(body, _result_to_dict("Ignored", late, at)) for body in result.superseded_actions]
    return [
        (body, answer | {"model": result.models.get(body["spec"]["revision"], "")})
        for body, answer in (*skipped, (done, _build_action_result(result.decision.events, at)))
    ]


def _build_action_result(events: Sequence[Event], at: datetime) -> Plain:
    """Return the result of the executed action. Its event follows those of skipped actions."""
    if events and events[-1].reason == IGNORED:
        return _result_to_dict("Ignored", events[-1].message, at)
    said = next((event.message for event in events if event.reason != IGNORED), "")
    return _result_to_dict("Done", said, at)


def _result_to_dict(state: str, message: str, at: datetime) -> Plain:
    return {"state": state, "message": format_message(message), "at": format_micro_timestamp(at)}


def orphaned_actions(state: DeploymentState, done: ReconcileResult) -> PendingWrites:
    """Return results for actions that an earlier process executed but did not record."""
    taken = [
        action
        for action in done.waiting
        if action["metadata"]["uid"] not in state.answered
        and (not is_new(action, state) or parse_action(action).id <= done.after.last_action)
    ]
    state.answered |= {action["metadata"]["uid"] for action in taken}
    result = _result_to_dict("Done", RESTARTED, done.seen.now)
    return PendingWrites(actions=[(action, result) for action in taken])


def ignore_restored_actions(
    state: DeploymentState, waiting: Sequence[Object], now: datetime
) -> PendingWrites:
    """Return results for actions from a backup, which look pending without their status."""
    restored = (one for one in waiting if is_from_velero(one))
    taken = [one for one in restored if one["metadata"]["uid"] not in state.answered]
    state.answered |= {action["metadata"]["uid"] for action in taken}
    result = _result_to_dict("Ignored", "restored from a backup, so it is not executed again", now)
    return PendingWrites(actions=[(action, result) for action in taken])


def is_new(action: Object, state: DeploymentState) -> bool:
    """Return whether this is not the last executed action, even if it was modified since."""
    return not state.status.last_action.endswith(f".{action['metadata']['uid']}")
