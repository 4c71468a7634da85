"""Builds the status of a ModelDeployment: for users, and for the next start of the operator."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from typing import Any

from pydantic.alias_generators import to_camel
from sluice_base.times import format_micro_timestamp, format_timestamp
from sluice_core.api.approval import NO_REJECTION
from sluice_core.api.holds import MAX_HOLDS, Hold, build_change_hold
from sluice_core.api.serving import INPUTS_RECORDED
from sluice_core.api.status import MAX_BACKTEST_NOTES, MAX_SHOWN_SEGMENTS, RegistryStatus
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.backtest import WAITING, RefitCheck
from sluice_core.message import Message, get_code
from sluice_core.phase import DEGRADED, Outcome, Phase
from sluice_core.text import format_message, to_one_line
from sluice_core.types import Observation, Revision, ServingStatus, Verdict
from sluice_judge.bursts import find_burst_size
from sluice_judge.segment_findings import list_findings, list_unjudged_columns
from sluice_judge.verdict import estimate_effect, find_warning
from sluice_kube.interface import Plain
from sluice_kube.resources import Object, list_conditions, status_of

from sluice_operator.controller import log_status
from sluice_operator.controller.clearance_status import format_waiting_change
from sluice_operator.controller.forecast import Forecaster, add_waits, measurement_to_dict
from sluice_operator.controller.model_names import name_model
from sluice_operator.controller.recording import count_recorded_labels
from sluice_operator.controller.server_limits import describe_identity
from sluice_operator.controller.state import ExternalStatus, StallReason
from sluice_operator.controller.stored_messages import store_code
from sluice_operator.controller.stored_records import dump_record
from sluice_operator.gateway.policy import ACCESS_ENFORCED
from sluice_operator.rollout.backtest import summarize_backtest
from sluice_operator.rollout.batches import describe_missing_requests, find_gates_without_requests
from sluice_operator.rollout.concerns import get_concern
from sluice_operator.rollout.conditions import (
    COMPATIBLE,
    QUALITY_JUDGED,
    Condition,
    build_attempt_conditions,
    build_conditions,
    format_failing_requests,
    is_between_attempts,
)
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.gates import (
    describe_live_check,
    find_enforced_gates,
    format_findings,
    with_baseline,
)
from sluice_operator.rollout.refits import get_refit
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.failover import format_outage
from sluice_operator.rollout.rules.rejections import VERSION_REJECTED
from sluice_operator.rollout.skew import FEATURES_VERIFIED
from sluice_operator.rollout.status import ALL_TRAFFIC, GateState, Status
from sluice_operator.rollout.users import USERS_COUNTED

SIGNIFICANT_DIGITS = 6
_WORD = 128
_FIGURE = re.compile(r"\d[\d.,]*")


@dataclass(frozen=True, kw_only=True)
class StatusView:
    """What a ModelDeployment and its RolloutRun show after a pass; each part is computed once."""

    spec: Spec
    status: Status
    seen: Observation
    stall: StallReason = field(default_factory=StallReason)
    external: ExternalStatus = field(default_factory=ExternalStatus)

    @cached_property
    def conditions(self) -> tuple[Condition, ...]:
        """Conditions of the ModelDeployment."""
        conditions = build_conditions(self.spec, self.status, self.seen.serving, self.seen.now)
        conditions += describe_identity(self.status, self.seen.serving)
        # Otherwise, GitOps tools would report an outcome.
        if is_between_attempts(self.spec, self.status) or self._held_fields:
            conditions = tuple(
                replace(one, status=True) if one.type == "Reconciling" else one
                for one in conditions
            )
        conditions += build_attempt_conditions(self.spec, self.status, self.seen.comparison)
        if self.spec.is_external:
            conditions = log_status.show_conditions(conditions, self.status, self.seen.serving)
        replaced = {one.type for one in self.external.conditions} & {USERS_COUNTED}
        conditions = tuple(one for one in conditions if one.type not in replaced)
        conditions += self.external.conditions
        if not self.stall.reason:
            return conditions
        stalled = Condition(
            type="Stalled", status=True, reason=self.stall.reason, message=self.stall.message
        )
        return tuple(stalled if one.type == "Stalled" else one for one in conditions)

    @cached_property
    def gates(self) -> Mapping[str, Plain]:
        """The status of each gate, by name."""
        gates = self.status.gates
        return {gate.name: gate_to_dict(gate, gates.get(gate.name)) for gate in self.spec.gates}

    @property
    def _held_fields(self) -> tuple[str, ...]:
        governance = self.external.governance
        return governance.settings.waiting if governance and governance.settings else ()

    @property
    def urgent_fields(self) -> tuple[object, ...]:
        """The fields whose change triggers a write: conditions, observed traffic and failures."""
        facts = tuple((one.type, one.status, one.reason) for one in self.conditions)
        weight = observed_weight(self.status, self.seen)
        external = self.external
        troubles = (_FIGURE.sub("", c.message) for c in external.conditions if c.status is False)
        serving = self.seen.serving
        failures = serving.error, serving.route_error, self.stall.message, *troubles
        texts = tuple(
            c.message for c in external.conditions if c.type in {ACCESS_ENFORCED, INPUTS_RECORDED}
        )
        reports = external.registry, external.notifications, external.stream, external.governance
        texts += tuple(one.details for one in external.explanations)
        backtests = (one.backtest.facts.at for one in self.status.gates.values() if one.backtest)
        waits = (
            get_code(self.status.message) == WAITING,
            next(backtests, None),
            get_refit(self.status),
        )
        idle = find_gates_without_requests(self.spec, self.status, self.seen.now)
        holds = tuple((one.key, one.blocking, one.actions) for one in self.status.holds)
        return (*facts, *waits, holds, idle, weight, external.backend, *reports, *failures, *texts)

    def to_dict(self, body: Object) -> Plain:
        """Return the status subresource as plain JSON, omitting fields without a value."""
        spec, status, seen = self.spec, self.status, self.seen
        decided = format_message(status.message)
        message = _message(status, seen.serving, self.stall)
        is_rejected = status.phase is Phase.ROLLED_BACK and self.stall.reason != VERSION_REJECTED
        if is_rejected and (advice := format_earlier_rejection(spec, status)):
            is_repeated = message == decided and get_code(status.message) == "StillRejected"
            message = format_message(advice if is_repeated else f"{message}. {advice}")
        if advice := describe_missing_requests(spec, status, seen.now):
            message = format_message(f"{message}. {advice}")
        if (waiting := self._held_fields) and not self.stall.reason:
            message = format_message(f"{message}; {format_waiting_change(waiting)}")
        gates = list(self.gates.values()) if _is_judging(status) or status.is_following else []
        before, gates = status_of(body), add_waits(spec, status, gates, seen.now)
        forecaster = Forecaster(spec=spec, status=status, gates=gates, before=before, now=seen.now)
        registry, generation = self.external.registry, body["metadata"].get("generation", 0)
        if self.external.is_resolving:
            generation = before.get("observedGeneration", 0)
        shown = {
            "observedGeneration": generation,
            "phase": phase_shown(status, seen.serving),
            "message": message,
            **store_code(status.message),
            "decided": None if decided == message else decided,
            **_store_state(status, registry),
            "backend": self.external.backend,
            "attempt": status.attempt,
            "step": _step(spec, status),
            "traffic": _traffic(status, seen),
            "serving": _serving(status, seen.serving) or None,
            "holds": [dump_record(one) for one in self._list_holds(forecaster)] or None,
            "forecast": forecaster.estimate(),
            "verdict": _verdict(spec, status),
            "gates": forecaster.list_gates() or before.get("gates"),
            "backtest": self._show_backtest(body),
            "backtestGates": json.dumps([gate.to_dict() for gate in spec.gates])
            if get_code(status.message) == WAITING and spec.starts_backtests
            else None,
            "recordedLabels": count_recorded_labels(self.external.conditions) or None,
            "explanations": [one.to_dict() for one in self.external.explanations] or None,
            "registry": registry.to_dict() if registry else None,
            "notifications": [one.to_dict() for one in self.external.notifications] or None,
            "notifiedStall": forecaster.find_notified_stall(),
            "lastMonitorEvent": self.external.last_monitor_event or None,
            "stream": self.external.stream.to_dict() if self.external.stream else None,
            "governance": _governance(status, self.external),
            "conditions": _with_transition_times(
                self._keep_checks(body), seen.now, body, generation
            ),
        }
        if spec.is_external:
            shown |= log_status.show_fields(shown, status, seen.serving)
        return _without_none(shown)

    def _list_holds(self, forecaster: Forecaster) -> list[Hold]:
        """Return the candidate's holds, followed by any hold on a change of settings."""
        holds, governance = list(forecaster.list_holds()), self.external.governance
        if governance and self._held_fields:
            unmet = {one.name for one in governance.requirements if not one.met}
            holds.append(build_change_hold(self._held_fields, is_rejected=NO_REJECTION in unmet))
        return holds[:MAX_HOLDS]

    def _show_backtest(self, body: Object) -> Plain | None:
        """Return the attempt's backtest, which stays visible until the next attempt."""
        is_over = not (self.status.on_trial or self.status.phase is Phase.ROLLING_BACK)
        if is_over or self.spec.strategy.backtest is None:
            return status_of(body).get("backtest") if is_over else None
        found = summarize_backtest(self.spec, self.status)
        if found is None:
            return None
        return {
            "verdict": found.verdict,
            "message": format_message(found.message),
            "source": format_message(found.facts.source),
            "labels": found.facts.labels,
            "submission": found.facts.submission,
            "at": format_timestamp(found.facts.at),
            "notes": list(map(format_message, found.facts.notes[:MAX_BACKTEST_NOTES])),
        } | (_refit(found.refit) if found.refit else {})

    def _keep_checks(self, body: Object) -> tuple[Condition, ...]:
        """Return the conditions, plus the last attempt's checks if they are about this model."""
        status = self.status
        was_promoted = bool(status.history) and status.history[-1].outcome is Outcome.PROMOTED
        if status.judged_revision or not (was_promoted or status.phase is Phase.ROLLED_BACK):
            return self.conditions
        wanted = build_revision(status.deployment, self.spec)
        if not status.history or status.history[-1].revision.name != wanted.name:
            return self.conditions
        kept = (
            Condition(
                type=one["type"],
                status={"True": True, "False": False}.get(one["status"]),
                reason=one.get("reason", ""),
                message=one.get("message", ""),
            )
            for one in list_conditions(body)
            if one["type"] in {QUALITY_JUDGED, COMPATIBLE, FEATURES_VERIFIED, USERS_COUNTED}
            and one.get("reason") != OVERTURNED  # a user has accepted it
            and all(one["type"] != current.type for current in self.conditions)
        )
        own = len(self.conditions) - len(self.external.conditions)
        return (*self.conditions[:own], *kept, *self.conditions[own:])


def format_earlier_rejection(spec: Spec, status: Status) -> str:
    """Explain why the model of the spec starts no rollout, or return "" if it does."""
    wanted = build_revision(status.deployment, spec)
    if wanted in {status.stable, status.candidate} or wanted.name not in status.rejected:
        return ""
    if spec.is_external:
        retry = f"run `sluice rollout retry {status.deployment}` to evaluate it again"
        is_declared = spec.model.first.uri == wanted.uri and spec.model.baseline
        return "" if is_declared else f"version {spec.model.version} is not recommended; {retry}"
    past = next((one for one in reversed(status.history) if one.revision == wanted), None)
    when = f"in attempt {past.number} of this deployment" if past else "earlier"
    if past and past.outcome is Outcome.PROMOTED:
        when = f"by an undo after its promotion {when}"
    return (
        f"{wanted.uri} was rolled back {when}; run `sluice rollout retry {status.deployment}` to"
        " try it again"
    )


def observed_weight(status: Status, seen: Observation) -> int | None:
    """Return the percentage of traffic routed to the candidate, or None if it is unknown."""
    routes = seen.serving.routes
    if routes is None or status.is_external:
        return None
    judged = status.candidate
    return routes.weights.get(judged.name, 0) if judged else 0


def _without_none(shown: Mapping[str, Any]) -> Plain:
    return {name: value for name, value in shown.items() if value is not None}


def _optional(moment: datetime | None) -> str | None:
    return format_micro_timestamp(moment) if moment else None


def phase_shown(status: Status, serving: ServingStatus) -> str:
    """Return the displayed phase. A deployment that does not respond is never `Healthy`."""
    if status.is_external:
        return log_status.show_phase(status, serving)
    is_down = _is_silent(status, serving) or bool(serving.outages)
    degraded = status.phase is Phase.HEALTHY and is_down
    return DEGRADED if degraded else status.shown_phase


def _is_silent(status: Status, serving: ServingStatus) -> bool:
    """Return whether the stable revision is not ready and no failover has replaced it."""
    stable = status.stable
    return stable is not None and stable.name not in serving.ready and not status.has_failed_over


def _message(status: Status, serving: ServingStatus, stall: StallReason) -> str:
    """Return the status message: any current problem, followed by the last decision."""
    said, why = format_message(status.message), format_message(stall.message)
    both = why if why.startswith(said) else format_message(f"{said}; {why}")
    said = said if why in said else both
    if status.stable is None:
        return said
    earlier = _find_described_outage(status.message)
    if earlier and status.stable.name not in serving.ready:
        said = format_message(said.replace(earlier, format_outage(status.stable.name, serving), 1))
    answering = status.candidate if status.live_weight == ALL_TRAFFIC else None
    if _is_silent(status, serving):
        silence = format_outage(status.stable.name, serving)
        if earlier:
            return said
    elif not (silence := format_failing_requests((answering or status.stable).name, serving)):
        return said
    if status.phase is Phase.HEALTHY:
        return format_message(silence if not why or why in silence else f"{silence}; {why}")
    if status.phase is Phase.PREPARING and status.candidate is not None:
        silence += f"; once {status.candidate.name} is ready, `promote --full` makes it stable"
    return format_message(f"{silence}; {said}")


def _find_described_outage(message: str) -> str:
    """Return the outage as a pause described it when it began, or "" for other messages."""
    if isinstance(message, Message) and message.code in {"StableAway", "StableAwayInShadow"}:
        outage = message.params.get("detail")  # a restored message has no such text
        return format_message(outage) if isinstance(outage, str) else ""
    return ""


def _store_state(status: Status, registry: RegistryStatus | None) -> Plain:
    """Return the stored fields of the state, with the values that are derived for display."""
    stored = dump_record(status)
    for name, value in vars(status).items():
        if isinstance(value, Revision):
            stored[to_camel(name)]["model"] = name_model(value, registry)
    if status.pause:
        stored["pause"]["phase"] = status.phase.value
    if status.scoring:
        stored["followUp"]["scoring"]["labels"] = status.scoring.labels
    return stored


def _governance(status: Status, external: ExternalStatus) -> Plain | None:
    if external.governance is None:
        return None
    shown = external.governance.to_dict()
    if status.waiting is not None:
        shown["waiting"] = waiting = dump_record(status.waiting)
        waiting["revision"]["model"] = name_model(status.waiting.revision, external.registry)
    return shown


def _step(spec: Spec, status: Status) -> Plain | None:
    if not status.on_trial and not status.step:
        return None
    plan = spec.strategy.plan
    title = plan[status.step].title if status.step < len(plan) else ""
    display = f"{min(status.step + 1, len(plan))}/{len(plan)} {title}".strip()
    return _without_none(
        {
            "index": status.step,
            "total": len(plan),
            "title": title,
            "display": display if status.on_trial and not status.going_back else "",
            "since": _optional(status.step_since),
        }
    )


def _traffic(status: Status, seen: Observation) -> Plain:
    return _without_none(
        {
            "desiredWeight": status.live_weight,
            "withheldWeight": status.weight if status.is_withheld else None,
            "withholdings": status.withholdings or None,
            "observedWeight": observed_weight(status, seen),
            "mirrorPercent": status.mirror,
            "peakWeight": status.peak_weight,
            "epoch": status.epoch,
            "error": format_message(seen.serving.error or seen.serving.route_error) or None,
        }
    )


def _serving(status: Status, serving: ServingStatus) -> list[Plain]:
    """Return the engine's status for every revision that should be running."""
    routes = serving.routes
    return [
        _without_none(
            {
                "name": name,
                "ready": name in serving.ready,
                "failed": name in serving.failed or None,
                "message": format_message(_silence(name, serving)) or None,
                "observedWeight": None if routes is None else routes.weights.get(name, 0),
                "observedMirror": None if routes is None else routes.mirror.get(name),
            }
        )
        for name in (revision.name for revision in status.routing.revisions)
    ]


def _silence(name: str, serving: ServingStatus) -> str:
    """Return the engine's reason why a revision is not ready or has failed a request, if any."""
    if name in serving.ready:
        return serving.failed.get(name) or serving.problems.get(name, "")
    return serving.failed.get(name) or serving.waiting.get(name) or ""


def _refit(check: RefitCheck) -> Plain:
    message = format_message(f"The candidate {check.describe()}")
    return {"refit": check.result.value, "refitMessage": message}


def _is_judging(status: Status) -> bool:
    return status.on_trial or status.phase in {Phase.BAKING, Phase.ROLLING_BACK}


def _verdict(spec: Spec, status: Status) -> str | None:
    """Return the verdict column: harm if any gate shows it, or else the number of safe gates."""
    gates = find_enforced_gates(spec)
    if not gates or not _is_judging(status):
        return None
    states = (status.gates.get(gate.name) for gate in gates)
    verdicts = [state.deciding.evidence.verdict for state in states if state]
    if Verdict.HARM in verdicts:
        return Verdict.HARM.value
    safe = verdicts.count(Verdict.SAFE)
    return f"{safe} safe, {len(gates) - safe} open"


def gate_to_dict(gate: Gate, state: GateState | None) -> Plain:
    """Return the user-facing status of one gate."""
    shown: Plain = {"name": gate.name, "role": gate.role.value, "metric": gate.metric.value}
    if state is None:
        return shown | {"verdict": Verdict.INCONCLUSIVE.value, "samples": 0}
    shown |= {
        "message": format_message(format_findings(with_baseline(gate.name, state))),
        "fromBacktest": state.rests_on_backtest or None,
        "backtestCheck": describe_live_check(state) or None,
    }
    state = state.deciding
    evidence, concern = state.evidence, get_concern(gate, state)
    effect = estimate_effect(state.test, evidence)
    return _without_none(
        shown
        | {
            "verdict": evidence.verdict.value,
            "samples": evidence.samples,
            "estimate": rounded(effect.est),
            **measurement_to_dict(gate, state),
            "lower": rounded(effect.lo),
            "upper": rounded(effect.hi),
            "eHarm": rounded(evidence.e_harm),
            "eSafe": rounded(evidence.e_safe),
            "burstSize": rounded(find_burst_size(evidence.bursts)),
            "warningCode": get_code(find_warning(state.test, evidence)) or None,
            "concern": concern and concern.value,
            **segments_to_dict(state, MAX_SHOWN_SEGMENTS),
            "blindSince": _optional(state.blind_since),
            "error": format_message(state.error) or None,
            "errorCode": get_code(state.error) or None,
        }
    )


def segments_to_dict(state: GateState, limit: int | None = None) -> Plain:
    """Return the fields `segments` and `unjudgedColumns` of a gate, unless they are empty."""
    segments = [
        _without_none(
            {
                "column": to_one_line(one.column)[:_WORD],
                "value": to_one_line(one.value)[:_WORD],
                "verdict": one.verdict.value,
                "thin": one.thin,
                "share": rounded(one.share),
                "labels": one.labels,
                "stable": rounded(one.stable),
                "candidate": rounded(one.candidate),
                "tolerance": rounded(one.tolerance),
                "margin": rounded(one.margin),
                "eHarm": rounded(one.e_harm),
            }
        )
        for one in list_findings(state.test, state.evidence)[:limit]
    ]
    columns = [
        {
            "column": to_one_line(one.params["column"])[:_WORD],
            "code": one.code,
            "message": format_message(one),
        }
        for one in list_unjudged_columns(state.evidence)[:limit]
    ]
    return _without_none({"segments": segments or None, "unjudgedColumns": columns or None})


def rounded(value: float | None) -> float | None:
    """Round a value to `SIGNIFICANT_DIGITS` for display."""
    return None if value is None else float(f"{value:.{SIGNIFICANT_DIGITS}g}")


def _with_transition_times(
    conditions: tuple[Condition, ...], now: datetime, body: Object, generation: int
) -> list[Plain]:
    """Return the conditions with their last transition times.

    Source: metav1.Condition, lastTransitionTime changes only with the status.
    """
    before = {c["type"]: c for c in list_conditions(body)}
    return [_condition(c, before.get(c.type), now, generation) for c in conditions]


def _condition(
    condition: Condition, before: Mapping[str, Any] | None, now: datetime, generation: int
) -> Plain:
    status = "Unknown" if condition.status is None else str(condition.status)
    same = before is not None and before["status"] == status
    is_idle = condition.type == "Reconciling" and not condition.status  # it would repeat an error
    return {
        "type": condition.type,
        "status": status,
        "reason": condition.reason,
        "message": "" if is_idle else format_message(condition.message),
        "observedGeneration": generation,
        "lastTransitionTime": before["lastTransitionTime"]
        if same and before
        else format_timestamp(now),
    }


def parse_time(text: str) -> datetime:
    """Parse an RFC 3339 time, with or without fractional seconds."""
    return datetime.fromisoformat(text)


def parse_optional_time(text: str | None) -> datetime | None:
    """Parse an RFC 3339 time, or return None if it is missing."""
    return parse_time(text) if text else None
