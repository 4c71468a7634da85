"""Lists every reason why a candidate may not advance. `rollout.guard` enforces the list.

Holds are derived in each pass. Their texts have no figures or countdowns, so that the list changes
only when a hold does.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import Any

from sluice_core.api.compatibility import UNCHECKED
from sluice_core.api.defaults import QUALITY_STEP
from sluice_core.api.holds import (
    DRAFT_STEPS,
    MAX_HOLD_TEXT,
    MAX_HOLDS,
    OPT_OUT,
    Forbids,
    Hold,
    HoldKind,
)
from sluice_core.api.scalars import format_with_days
from sluice_core.api.v1alpha1 import Spec, Step, StrategyType
from sluice_core.clearance import Effect
from sluice_core.phase import ActionVerb, Phase
from sluice_core.text import format_count
from sluice_core.types import Observation
from sluice_judge.gates import can_tally
from sluice_judge.pair_evidence import Concern, LabelProblem

from sluice_operator.rollout.concerns import find_concerns, find_holding_gates, find_open_gates
from sluice_operator.rollout.findings import describe_finding, find_findings, is_catching_up
from sluice_operator.rollout.gates import (
    find_awaited_gates,
    find_blocking,
    find_missing_sources,
    find_needed_gates,
    find_objectives,
    get_gate_state,
    iter_harmful_gates,
)
from sluice_operator.rollout.hold_keys import (
    build_concern_key,
    build_key,
    build_step_key,
    build_steps_key,
    hash_briefly,
    is_waived,
)
from sluice_operator.rollout.model_interface import find_unaccepted
from sluice_operator.rollout.new_inputs import is_unchecked, may_mirror
from sluice_operator.rollout.progress import (
    EDITED,
    build_edit_key,
    build_proof_key,
    find_lost_proofs,
)
from sluice_operator.rollout.servers import is_correction
from sluice_operator.rollout.status import (
    ALL_TRAFFIC,
    CONCERN_PAUSES,
    STEP_PAUSES,
    PauseReason,
    Status,
)
from sluice_operator.rollout.step_conditions import (
    RUNNING_PHASES,
    find_next_step,
    find_next_weight,
    get_step,
    is_at_preview,
    is_step_done,
    may_end_preview,
)

_ORDER = {kind.value: place for place, kind in enumerate(HoldKind)}
_ACCEPT, _RESUME, _FULL = ActionVerb.ACCEPT, ActionVerb.RESUME, ActionVerb.PROMOTE_FULL
_MAX_SUBJECTS, _MAX_SUBJECT = 64, 512


def list_holds(spec: Spec, status: Status, seen: Observation) -> tuple[Hold, ...]:
    """Return all holds, the most pressing first. The result depends only on the arguments."""
    holds = [*_list_clearance(status, seen), *_list_readiness(spec, status, seen)]
    if status.on_trial:
        holds += (*_list_pauses(spec, status), *_list_outages(spec, status, seen))
    if status.on_trial and not status.going_back:
        steps = tuple(_list_current_step(spec, status, seen))
        holds += (
            *steps,
            *_list_incompatibility(spec, status, seen),
            *_list_harm(spec, status),
            *_list_findings(spec, status),
            *_list_suspicions(spec, status, steps),
            *list_later_holds(spec, status, seen),
        )
    if status.manual_pause:
        holds = list(map(_reserve_resume, holds))
    return tuple(sorted(holds, key=lambda one: (not one.blocking, _ORDER[one.kind])))[:MAX_HOLDS]


def forbids_next_step(spec: Spec, status: Status, hold: Hold) -> bool:
    """Return whether a hold forbids the next step, or the promotion if no step is left."""
    if hold.max_weight is None or find_next_step(spec, status) >= len(spec.strategy.plan):
        return True
    return find_next_weight(spec, status) > hold.max_weight


def _hold(
    kind: HoldKind, key: str, message: str, remedy: str, subjects: Iterable[str] = (), **more: Any
) -> Hold:
    """Build a hold. With `max_weight`, it only limits traffic."""
    is_total = more.get("max_weight") is None
    defaults = {"forbids": Forbids.ADVANCE if is_total else Forbids.TRAFFIC, "blocking": is_total}
    return Hold(
        kind=kind,
        key=key,
        message=message[:MAX_HOLD_TEXT],
        remedy=remedy[:MAX_HOLD_TEXT],
        subjects=tuple(one[:_MAX_SUBJECT] for one in subjects)[:_MAX_SUBJECTS],
        **defaults | more,
    )


def _reserve_resume(hold: Hold) -> Hold:
    """During a manual pause, Resume ends that pause and nothing else."""
    if hold.kind == HoldKind.MANUAL_PAUSE:
        return hold
    return hold.model_copy(update={"actions": tuple(one for one in hold.actions if one != _RESUME)})


def _list_step_verbs(spec: Spec, status: Status) -> tuple[ActionVerb, ...]:
    """Return the actions that can end the current step now."""
    if status.phase not in RUNNING_PHASES or spec.suspend:
        return ()
    if status.interruption or (status.progress and status.progress.edited):
        return (_FULL,)
    step = get_step(spec, status)
    waits = status.pause or (step and step.approval)
    return (*((ActionVerb.PROMOTE,) if waits else ()), ActionVerb.SKIP_STEP, _FULL)


def _list_clearance(status: Status, seen: Observation) -> Iterator[Hold]:
    is_new = status.on_trial and not (status.going_back or status.was_candidate_stable)
    if seen.clearance is None or seen.clearance.override or not (is_new or status.waiting):
        return
    for one in seen.clearance.unmet:
        is_later = is_new and one.effect in {Effect.FREEZE, Effect.SIGN_OFF}
        limit = Forbids.TRAFFIC if is_later else Forbids.ADVANCE
        yield _hold(
            HoldKind.CLEARANCE,
            build_key(status, "clearance", one.name),
            f"{one.name}: {one.message}",
            "The rollout continues when this requirement of the GovernancePolicy is met",
            (one.name,),
            forbids=limit if is_new else Forbids.START,
            max_weight=status.weight if is_later else None,
            blocking=status.waiting is not None or not is_later,
            needs_user=one.effect in {Effect.STOP, Effect.SIGN_OFF},
        )


def _skips_steps(spec: Spec, status: Status, seen: Observation) -> bool:
    is_immediate = spec.strategy.type is StrategyType.IMMEDIATE
    return status.going_back or is_immediate or is_correction(status, seen)


def _list_readiness(spec: Spec, status: Status, seen: Observation) -> Iterator[Hold]:
    if status.phase not in {Phase.PREPARING, Phase.INITIALIZING} or status.candidate is None:
        return
    key, comparison = build_key(status, "ready"), seen.comparison
    is_checked = not (status.going_back or is_correction(status, seen))
    if status.candidate.name not in seen.serving.ready or status.stable is None:
        texts = "The model is not ready", "Wait for it to start"
        if spec.is_external:
            texts = "The version has no logs yet", "Log its predictions"
        yield _hold(HoldKind.NOT_READY, key, *texts)
    elif not _skips_steps(spec, status, seen) and (
        away := find_missing_sources(spec, seen.windows)
    ):
        yield _build_metrics_hold(spec, status, tuple(away))
    elif is_checked and comparison and comparison.is_pending:
        text = "The interfaces of the models cannot be compared yet"
        yield _hold(HoldKind.NOT_READY, key, text, "Wait for the stable model to start")
    elif is_checked and is_unchecked(spec, status, seen):
        text = "The interfaces of the models cannot be read, so compatibility cannot be checked"
        remedy = f"Fix the cause, or add {UNCHECKED!r} to spec.compatibility.accept"
        yield _hold(HoldKind.NOT_READY, key, text, remedy, needs_user=True)


def _list_pauses(spec: Spec, status: Status) -> Iterator[Hold]:
    if pause := status.manual_pause:
        yield _hold(
            HoldKind.MANUAL_PAUSE,
            build_key(status, "pause", hash_briefly(pause.action)),
            pause.message or "A user has paused the rollout",
            "Resume the rollout",
            needs_user=True,
            actions=(_RESUME, *_list_step_verbs(spec, status)),
        )
    if spec.suspend and not status.going_back:
        yield _hold(
            HoldKind.SUSPENDED,
            build_key(status, "suspend"),
            "The rollout is suspended by spec.suspend",
            "Remove spec.suspend and apply the deployment",
            needs_user=True,
        )


def _list_outages(spec: Spec, status: Status, seen: Observation) -> Iterator[Hold]:
    if status.phase is Phase.PREPARING:
        return
    reason = status.pause_reason
    if status.interruption:
        yield _hold(
            HoldKind.SHARED_OUTAGE,
            build_key(status, "outage", str(status.outages)),
            "Both revisions failed at once, so the candidate has no traffic",
            "Wait until they have recovered, or resume the rollout",
            actions=(_RESUME, *_list_step_verbs(spec, status)),
        )
    if reason is PauseReason.STABLE_AWAY:
        yield _hold(
            HoldKind.STABLE_AWAY,
            build_key(status, "stable"),
            "The stable model is unavailable",
            "Restore the stable model, or promote the candidate fully",
            actions=_list_step_verbs(spec, status)[-1:],
        )
    if status.drift_since or reason is PauseReason.TRAFFIC_DRIFT:
        texts = "The router has not applied the traffic split", "If this lasts, check the router"
        if spec.is_external:
            texts = "The logs are not complete yet", "If this lasts, check the ledger"
        yield _hold(
            HoldKind.ROUTER,
            build_step_key(status, "router"),
            *texts,
            needs_user=reason is PauseReason.TRAFFIC_DRIFT,
            actions=_list_step_verbs(spec, status),
        )
    if status.blind_since or reason is PauseReason.NO_METRICS:
        awaited = find_needed_gates(spec, status, seen)
        blind = (name for name, one in status.gates.items() if one.blind_since and name in awaited)
        yield _build_metrics_hold(spec, status, tuple(blind))
    elif reason in CONCERN_PAUSES and is_catching_up(status):
        paired = (name for name, one in status.gates.items() if one.evidence.paired)
        yield _build_metrics_hold(spec, status, tuple(paired))


def _build_metrics_hold(spec: Spec, status: Status, gates: tuple[str, ...]) -> Hold:
    return _hold(
        HoldKind.NO_METRICS,
        build_step_key(status, "metrics"),
        f"Metrics are missing for {', '.join(sorted(gates)) or 'a gate'}",
        "If this lasts, fix the cause that the gate's status reports",
        sorted(gates),
        needs_user=status.pause_reason is PauseReason.NO_METRICS,
        actions=_list_step_verbs(spec, status),
    )


def _list_incompatibility(spec: Spec, status: Status, seen: Observation) -> Iterator[Hold]:
    comparison, names = seen.comparison, status.new_inputs
    is_paused = status.pause_reason is PauseReason.INCOMPATIBLE
    is_total = is_paused and not names
    if comparison and status.phase is not Phase.PROMOTING and not is_correction(status, seen):
        found = find_unaccepted(spec, comparison)
        if found and not may_mirror(spec, status, comparison):
            names, is_total = tuple(one.name for one in found), True
    if names or is_total:
        yield _hold(
            HoldKind.INCOMPATIBLE,
            build_key(status, "interface", hash_briefly(names)),
            f"The candidate differs from the stable model in {', '.join(names) or 'its interface'}",
            "If clients are ready for this, add the differences to spec.compatibility.accept",
            names,
            max_weight=None if is_total else 0,
            blocking=is_total or is_paused,
            needs_user=True,
            actions=() if status.new_inputs else _list_step_verbs(spec, status)[-1:],
        )


def _list_harm(spec: Spec, status: Status) -> Iterator[Hold]:
    """Yield the harm that has caused no rollback, because the stable server is gone."""
    for gate in iter_harmful_gates(spec, status):
        key = build_concern_key(status, gate.name, Concern.HARM)
        is_listed = find_findings(spec, status).get(gate.name) is Concern.HARM
        if not (is_listed or is_waived(status, key)):
            yield _hold(
                HoldKind.FINDING,
                key,
                f"Gate {gate.name} has proven harm, but the stable server is unavailable",
                "Restore the stable server for a rollback, or promote the candidate fully",
                (gate.name,),
                needs_user=True,
                actions=_list_step_verbs(spec, status)[-1:],
            )


def _list_findings(spec: Spec, status: Status) -> Iterator[Hold]:
    for gate, concern in find_findings(spec, status).items():
        remedy = "Accept the finding to continue with this candidate, or abort the rollout"
        if status.is_withheld:
            remedy += ". Until then, stable serves all requests"
        yield _hold(
            HoldKind.FINDING,
            build_concern_key(status, gate, concern),
            f"Gate {describe_finding(status, gate, concern)}",
            remedy,
            (gate,),
            max_weight=0 if status.phase is Phase.PREPARING else None,
            needs_user=concern is not Concern.TOTAL_MOVED or status.pause is not None,
            actions=(_ACCEPT, *_list_step_verbs(spec, status)),
        )


def _list_suspicions(spec: Spec, status: Status, steps: tuple[Hold, ...]) -> Iterator[Hold]:
    """A strong suspicion holds every step that waits, and a weak one the analysis of a shadow."""
    step = get_step(spec, status)
    if not (step and (step.analysis or step.pause or step.approval)):
        return
    for gate, concern in find_concerns(spec, status).items():
        if gate in find_findings(spec, status):
            continue
        is_awaited = status.mirror and any(gate in one.subjects for one in steps)
        key = build_concern_key(status, gate, concern)
        if (is_awaited or gate in find_holding_gates(spec, status)) and not is_waived(status, key):
            yield _hold(
                HoldKind.SUSPICION,
                key,
                f"Gate {describe_finding(status, gate, concern)}",
                "Wait for more data, accept the risk, or abort the rollout",
                (gate,),
                actions=(_ACCEPT, *(steps[0].actions if steps else _list_step_verbs(spec, status))),
            )


def _list_current_step(spec: Spec, status: Status, seen: Observation) -> Iterator[Hold]:
    if status.progress and status.progress.edited:
        yield _hold(
            HoldKind.STEPS_EDITED,
            build_edit_key(spec, status),
            EDITED,
            "Restore the steps, or resume the rollout to continue with the edited ones",
            needs_user=True,
            actions=(_RESUME, *_list_step_verbs(spec, status)),
        )
    elif status.phase in RUNNING_PHASES and is_at_preview(spec, status):
        yield from _list_preview(spec, status, seen)
    elif (step := get_step(spec, status)) and not is_waived(status, build_step_key(status)):
        has_paused = status.pause_reason in STEP_PAUSES - {PauseReason.UNPROVEN}
        if has_paused or not is_step_done(spec, status, step, seen.now):
            yield _build_step_hold(spec, status, step)


def _list_preview(spec: Spec, status: Status, seen: Observation) -> Iterator[Hold]:
    preview = status.preview
    is_ending = spec.strategy.preview is None or may_end_preview(preview, seen)
    is_urgent = preview and preview.action is _FULL and status.stable_away
    if is_ending and preview and (is_urgent or not status.is_previewing):
        return
    texts = "The preview waits for a sign-off", "A tester signs off or rejects the candidate"
    if is_ending:
        texts = "The preview is ending", "Wait until gates cannot count the requests of testers"
    if seen.preview and seen.preview.problem:
        texts = f"The preview's route has a problem: {seen.preview.problem}", "Fix it, or abort"
    elif seen.sign_off and seen.sign_off.problem and not is_ending:
        texts = f"Testers cannot sign off: {seen.sign_off.problem}", "Fix it, or abort"
    yield _hold(
        HoldKind.PREVIEW,
        build_step_key(status),
        *texts,
        needs_user=not is_ending,
        actions=_list_step_verbs(spec, status),
    )


def _build_step_hold(spec: Spec, status: Status, step: Step) -> Hold:
    verbs, needs_user = _list_step_verbs(spec, status), True
    gates = find_open_gates(spec, status) if step.analysis else ()
    if step.approval:
        kind, what, remedy = HoldKind.APPROVAL, "approval", "Approve it by promoting the rollout"
    elif step.pause and step.pause.duration is None:
        kind, what, remedy = HoldKind.PAUSE_STEP, "a user", "Resume the rollout"
        verbs = (_RESUME, *verbs) if status.pause_reason is PauseReason.STEP and verbs else verbs
    elif step.backtest:
        kind, what, remedy = HoldKind.BACKTEST, "a Safe backtest", "Run a backtest, or skip it"
        needs_user = status.pause_reason is PauseReason.INCONCLUSIVE or not spec.starts_backtests
        remedy = remedy if needs_user else "Wait for the monitor to run the backtest"
    else:
        kind, what = HoldKind.ANALYSIS, "its minDuration"
        if step.pause and step.pause.duration:
            kind, what = HoldKind.PAUSE_STEP, format_with_days(step.pause.duration)
        what = f"a verdict from {', '.join(gates)}" if gates else what
        remedy = "Wait for more requests or labels" if gates else "Wait until the time has passed"
        if needs_user := status.pause_reason is PauseReason.INCONCLUSIVE:
            remedy = "The time limit has passed. Provide more data, skip the step, or abort"
        if advice := _advise_backtest(spec, status, gates):
            remedy, needs_user = advice, True
    if step.name == QUALITY_STEP and (gates or step.approval):
        remedy += f". {OPT_OUT}"
    text = f"Step {status.step + 1} ({step.title}) waits for {what}"
    key = build_step_key(status)
    return _hold(kind, key, text, remedy, gates, needs_user=needs_user, actions=verbs)


def _advise_backtest(spec: Spec, status: Status, gates: Collection[str]) -> str:
    """Return the remedy if one of the gates has neither weights nor a Safe backtest, or else ""."""
    states = (get_gate_state(one, status) for one in spec.gates if one.name in gates)
    backtests = (
        one.backtest
        for one in states
        if one.evidence.paired and one.evidence.paired.problem is LabelProblem.NO_WEIGHTS
    )
    if all(one and one.is_safe for one in backtests):
        return ""
    has_step = spec.strategy.backtest is not None
    start = "Run" if has_step else "Add the step `backtest: {}` before the mirror, and run"
    if not has_step and any(one.name == QUALITY_STEP for one in spec.strategy.steps):
        start = f"Default steps cannot use a backtest, so {DRAFT_STEPS}, and run"
    return f"{start} a backtest on a table with the weight column, which the requests lack"


def list_later_holds(spec: Spec, status: Status, seen: Observation) -> Iterator[Hold]:
    """Yield the holds that limit the weight and the promotion, but not the current step."""
    is_direct = status.phase is Phase.PREPARING and _skips_steps(spec, status, seen)
    is_full = status.preview is not None and status.preview.action is _FULL
    if status.phase is Phase.PROMOTING or is_direct or is_full:
        return
    index, weight = find_next_step(spec, status), status.earned_traffic[0]
    for proof in find_lost_proofs(spec, status):
        key = build_proof_key(spec, status, proof)
        if not is_waived(status, key):
            limit = max(weight, proof.weight)
            yield _build_gate_hold(spec, status, HoldKind.PROOF, key, proof.gate, limit=limit)
    for gate in find_blocking(spec, status, find_objectives(spec), index):
        key = build_key(status, "objective", gate)
        waived = (one.max_weight or 0 for one in status.waivers if one.key == key)
        if (limit := max((spec.strategy.max_weight_before_objectives, *waived))) < ALL_TRAFFIC:
            limit = max(weight, limit)
            yield _build_gate_hold(spec, status, HoldKind.OBJECTIVE, key, gate, limit=limit)
    if (left := len(spec.strategy.plan) - index) > 0:
        yield _hold(
            HoldKind.LATER_STEPS,
            build_steps_key(spec, status),
            f"{format_count(left, 'more step')} must finish",
            "The steps run in order, unless you promote the candidate fully",
            max_weight=max(weight, find_next_weight(spec, status)),
            actions=_list_step_verbs(spec, status)[-1:],
        )


def _build_gate_hold(
    spec: Spec, status: Status, kind: HoldKind, key: str, gate: str, *, limit: int
) -> Hold:
    """Ending a step waives a gate only if that gate is what the rollout visibly waits for."""
    text = f"The Objective {gate} is not proven safe"
    if kind is HoldKind.PROOF:
        text = f"Gate {gate} is no longer proven safe, and a finished step rested on it"
    remedy = "Wait for the gate's verdict, or promote the candidate without it"
    if all(one.name != gate for one in spec.gates):
        remedy = "Restore the gate, or promote the candidate without this proof"
    elif advice := _advise_backtest(spec, status, (gate,)):
        remedy = advice
    elif can_tally(spec.gate(gate)) and status.weight and not status.mirror:
        remedy = (
            "The shadow has ended, so only late labels can decide. Revert any edit of the gate,"
            " abort and retry the rollout, or promote the candidate without this proof"
        )
    verbs = _list_step_verbs(spec, status)
    hold = _hold(kind, key, text, remedy, (gate,), max_weight=limit, actions=verbs[-1:])
    is_paused = status.pause_reason is PauseReason.UNPROVEN
    is_awaited = is_paused or gate in find_awaited_gates(spec, status)
    if not (is_awaited and forbids_next_step(spec, status, hold)):
        return hold
    actions = tuple(one.value for one in verbs)
    return hold.model_copy(
        update={"actions": actions, "blocking": is_paused, "needs_user": is_paused}
    )
