"""Stores which steps have finished, and finds the rollout's place in steps that were edited.

The rollout continues at the first step that no finished step covers, and runs all later ones.
Nothing here changes traffic: to do that, it returns to the step that sets the traffic.
"""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime, timedelta
from functools import lru_cache

from sluice_core.api.defaults import QUALITY_STEP, has_default_steps
from sluice_core.api.holds import MAX_POSTPONED, HoldKind, Progress, Proof, StepRecord, Waiver
from sluice_core.api.metric import BURST_METRICS, VS_ANCHOR
from sluice_core.api.v1alpha1 import Gate, Spec, Step
from sluice_core.message import Message
from sluice_core.types import Event
from sluice_judge.backtest import count_pairs

from sluice_operator.rollout.batches import needs_requests
from sluice_operator.rollout.concerns import find_open_gates
from sluice_operator.rollout.gates import WAIVED, find_unproven
from sluice_operator.rollout.hold_keys import build_key, build_step_key, hash_briefly, is_waived
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import STEP_PAUSES, Pause, PauseReason, Status
from sluice_operator.rollout.step_conditions import RUNNING_PHASES, get_step, has_usable_backtest
from sluice_operator.rollout.users import reset_step_safety

Plan = tuple[StepRecord, ...]
Followed = tuple[Status, tuple[Event, ...]]
EDITED = (
    "The steps were edited so that the candidate would skip the running step or one of its gates,"
    " or get more traffic before that step ends"
)
_END = "end"
"""The kind of the record that follows the last step."""
_MAX_PROOFS = 64
_SETS_TRAFFIC = frozenset({"set_weight", "mirror"})


@lru_cache(maxsize=256)
def _describe(steps: tuple[Step, ...]) -> Plan:
    records, weight, mirror = [], 0, 0
    for step in steps:
        if step.set_weight or step.mirror:
            weight, mirror = step.set_weight or 0, step.mirror.percent if step.mirror else 0
        span = step.pause.duration if step.pause else timedelta(0)
        span = step.analysis.min_duration if step.analysis else span
        gates = step.analysis.gates if step.analysis else ()
        record = StepRecord(
            name=step.name or "",
            kind="open_pause" if span is None else step.kinds[0],
            weight=weight,
            mirror=mirror,
            seconds=int(span.total_seconds()) if span else 0,
            gates=tuple(sorted(one for one in gates if not one.endswith(VS_ANCHOR))),
        )
        records.append(record)
    return (*records, StepRecord(kind=_END, weight=weight, mirror=mirror))


def build_edit_key(spec: Spec, status: Status) -> str:
    """Return the key with which a user confirms exactly these steps."""
    plan = [one.model_dump(exclude_defaults=True) for one in _describe(spec.strategy.plan)]
    return build_step_key(status, "edited", hash_briefly(plan))


def adopt_progress(spec: Spec, status: Status) -> Status:
    """Derive the progress of a rollout that earlier rules have started from its step index."""
    if status.progress or status.phase not in RUNNING_PHASES:
        return status
    plan, weight = _describe(spec.strategy.plan)[:-1], status.earned_traffic[0]
    if status.step >= len(plan) or plan[status.step].weight > weight:  # the steps were edited
        return replace(status, progress=Progress(current=StepRecord(kind="unknown")))
    finished = plan[: status.step]
    proofs = _add_proofs(spec, status, (), finished)
    progress = Progress(finished=finished, current=plan[status.step], proofs=proofs)
    return replace(status, progress=progress)


def follow_edits(spec: Spec, status: Status, now: datetime) -> Followed:
    """Move the rollout to its place in the spec's steps, or pause it if it has none."""
    if (progress := status.progress) is None:
        return status, ()
    plan = _describe(spec.strategy.plan)
    is_same = plan[: status.step + 1] == (*progress.finished, progress.current)
    ahead = _drop_resumed(spec, status, progress.postponed, plan[status.step :])
    is_same = is_same and not progress.edited and ahead == progress.postponed
    if is_same or status.candidate != build_revision(status.deployment, spec):
        return status, ()
    first = _count_finished(plan, progress)
    found = _find_current(spec, status, plan, first)
    postponed = tuple(
        one for one in progress.postponed if _list_alike(spec, status, one, plan[first:])
    )
    is_lost = found is None or postponed != progress.postponed
    is_confirmed = is_waived(status, build_edit_key(spec, status)) or _has_opted_out(spec, progress)
    if is_lost and not is_confirmed:
        return _pause_for_edit(status, progress, now)
    index = first if found is None else min(first, found)
    if (plan[index].weight, plan[index].mirror) != status.earned_traffic:
        index = max((i for i in range(index + 1) if plan[i].kind in _SETS_TRAFFIC), default=index)
    is_waiting = progress.current.kind not in {*_SETS_TRAFFIC, _END}
    if is_waiting and found is not None and index < found and found >= first:
        postponed = tuple(dict.fromkeys((*postponed, plan[found])))[:MAX_POSTPONED]
    moved = {"finished": plan[:index], "current": plan[index], "edited": False}
    moved["postponed"] = _drop_resumed(spec, status, postponed, plan[index:])
    if index == found == first and _is_same_run(status, progress.current, plan[index]):
        status = _end_step_pause(status, now) if progress.edited else status
        return replace(status, step=index, progress=progress.model_copy(update=moved)), ()
    restarted = progress.model_copy(update=moved | {"serial": progress.serial + 1})
    return _restart_at(spec, _end_step_pause(status, now), restarted, now)


def _has_opted_out(spec: Spec, progress: Progress) -> bool:
    """Return whether the edit is the one that the hold of the running step has named."""
    is_waiting = any(one.name == QUALITY_STEP for one in (progress.current, *progress.postponed))
    return is_waiting and spec.strategy.wait_for_quality is False and has_default_steps(spec)


def _count_finished(plan: Plan, progress: Progress) -> int:
    """Return how many of the leading steps are covered by finished steps, in the same order."""
    unused, names = list(progress.finished), {one.name for one in plan if one.name}
    for index, step in enumerate(plan):
        is_current = bool(step.name) and step.name == progress.current.name
        usable = (
            one for one in unused if one.name == step.name or not (is_current or one.name in names)
        )
        done = next((one for one in usable if _covers(one, step)), None)
        if done is None:
            return index
        del unused[: unused.index(done) + 1]
    raise AssertionError("no finished step covers the end")


def _covers(done: StepRecord, step: StepRecord) -> bool:
    """Return whether a finished step required at least as much, under at least as much traffic."""
    return (
        done.kind == step.kind
        and (done.name == step.name or step.kind not in {"approval", "open_pause"})
        and done.weight >= step.weight
        and bool(done.mirror) == bool(step.mirror)
        and done.seconds >= step.seconds
        and set(done.gates) >= set(step.gates)
    )


def _find_current(spec: Spec, status: Status, plan: Plan, first: int) -> int | None:
    """Return the step that continues the running one, preferably among the unfinished steps."""
    assert status.progress is not None
    current = status.progress.current
    if current.kind == _END:
        return len(plan) - 1
    alike = _list_alike(spec, status, current, plan)
    if named := [one for one in alike if current.name and plan[one].name == current.name]:
        return next((one for one in named if one >= first), named[-1])
    taken = {one.name for one in status.progress.finished if one.name}
    alike = [
        one
        for one in alike
        if plan[one].name not in taken
        and (plan[one].seconds >= current.seconds or (one == status.step and not current.name))
        and (one >= first or plan[one].weight == current.weight)
    ]
    return next((one for one in alike if one >= first), max(alike, default=None))


def _list_alike(spec: Spec, status: Status, begun: StepRecord, plan: Plan) -> list[int]:
    """Return the steps that wait for the same as one that has begun, at no higher weight."""
    owed = {one for one in find_unproven(status, begun.gates) if not _is_moot(spec, status, one)}
    return [
        index
        for index, step in enumerate(plan)
        if step.kind == begun.kind and step.weight <= begun.weight and owed <= set(step.gates)
    ]


def _drop_resumed(spec: Spec, status: Status, postponed: Plan, rest: Plan) -> Plan:
    """Return the postponed steps that still lie ahead, after the first step of `rest`."""
    return tuple(one for one in postponed if _list_alike(spec, status, one, rest[1:]))


def _is_moot(spec: Spec, status: Status, gate: str) -> bool:
    """Return whether a gate waited in vain for requests to a model that only scores batches."""
    state = status.gates.get(gate)
    is_idle = state and state.test.metric in BURST_METRICS and not state.evidence.samples
    has_pairs = any(
        count_pairs(one.evidence) for one in status.gates.values() if one.evidence.paired
    )
    return bool(is_idle) and has_pairs and not (status.peak_weight or needs_requests(spec))


def _is_same_run(status: Status, old: StepRecord, new: StepRecord) -> bool:
    """Return whether the step keeps its timer, and the actions that were requested for it."""
    if is_waived(status, build_step_key(status)) or old.name != new.name:
        return _covers(old, new) and _covers(new, old)
    return set(old.gates) >= set(new.gates)


def _pause_for_edit(status: Status, progress: Progress, now: datetime) -> Followed:
    status = replace(status, progress=progress.model_copy(update={"edited": True}))
    if status.pause and (progress.edited or status.pause.reason not in STEP_PAUSES):
        return status, ()
    text = (
        f"{EDITED}. Restore the steps, or run `sluice rollout resume {status.deployment}` to"
        " continue with the edited ones"
    )
    message = Message("StepsEdited", text)
    pause = Pause(reason=PauseReason.STEP, since=now, message=message)
    event = Event(at=now, reason="Paused", message=message, warning=True)
    return replace(_end_step_pause(status, now), pause=pause, message=message), (event,)


def _end_step_pause(status: Status, now: datetime) -> Status:
    if (held := status.interruption) and held.pause in STEP_PAUSES:
        return replace(status, interruption=replace(held, pause=None))
    if status.pause is None or status.pause.reason not in STEP_PAUSES:
        return status
    since = status.step_since and status.step_since + (now - status.pause.since)
    return replace(status, pause=None, step_since=since)


def _restart_at(spec: Spec, status: Status, progress: Progress, now: datetime) -> Followed:
    index, steps = len(progress.finished), spec.strategy.plan
    gates = {
        name: reset_step_safety(state) if name in progress.current.gates else state
        for name, state in status.gates.items()
    }
    status = replace(
        status, step=index, progress=progress, step_since=None, blind_since=None, gates=gates
    )
    text = "The steps were edited, and none is left"
    if index < len(steps):
        title = steps[index].title
        text = f"The steps were edited; continuing with step {index + 1} of {len(steps)}: {title}"
    message = Message("StepsChanged", text, step=index + 1, steps=len(steps))
    event = Event(at=now, reason="StepsChanged", message=message)
    return replace(status, message=message), (event,)


def record_progress(spec: Spec, before: Status, after: Status, now: datetime) -> Status:
    """Store the step that a permitted result has finished, with its proofs or its waiver."""
    old, is_running = before.progress, after.phase in RUNNING_PHASES
    if old and is_running and after.step == before.step:
        return after
    if old and after.on_trial and not is_waived(after, build_step_key(before)):
        after = after.add_waivers(_list_unproven_ends(spec, before, now))
    if not is_running:
        return replace(after, progress=None) if after.progress else after
    plan = _describe(spec.strategy.plan)
    progress = Progress(
        finished=plan[: after.step],
        current=plan[after.step],
        postponed=_drop_resumed(spec, after, old.postponed, plan[after.step :]) if old else (),
        serial=old.serial + 1 if old else 1,
        proofs=_add_proofs(spec, before, old.proofs, (old.current,)) if old else (),
    )
    return replace(after, progress=progress)


def _list_unproven_ends(spec: Spec, status: Status, now: datetime) -> tuple[Waiver, ...]:
    """Return the waiver of a step that has ended through `onInconclusive: Proceed`."""
    step = get_step(spec, status)
    gates = find_open_gates(spec, status) if step and step.analysis else ()
    if not (gates or (step and step.backtest and not has_usable_backtest(spec, status))):
        return ()
    kind = HoldKind.ANALYSIS if gates else HoldKind.BACKTEST
    return (Waiver(key=build_step_key(status), kind=kind, subjects=gates, verb="Proceed", at=now),)


def _add_proofs(
    spec: Spec, status: Status, known: tuple[Proof, ...], finished: Iterable[StepRecord]
) -> tuple[Proof, ...]:
    gates = {gate.name: gate for gate in spec.gates}
    new = (
        Proof(gate=name, definition=hash_gate(gates[name]), weight=step.weight)
        for step in finished
        for name in step.gates
        if name in gates and not find_unproven(status, (name,))
    )
    kept = (one for one in known if one.gate in gates or _is_held_for(status, one))
    return tuple({one.gate: one for one in (*kept, *new)}.values())[-_MAX_PROOFS:]


def _is_held_for(status: Status, proof: Proof) -> bool:
    return any((one.kind, one.subjects) == (HoldKind.PROOF, (proof.gate,)) for one in status.holds)


def build_proof_key(spec: Spec, status: Status, proof: Proof) -> str:
    """Return the key of a lost proof. A waiver does not cover a later edit of the gate."""
    definitions = (hash_gate(one) for one in spec.gates if one.name == proof.gate)
    return build_key(status, "proof", proof.gate, *definitions)


@lru_cache(maxsize=1024)
def hash_gate(gate: Gate) -> str:
    """Return a hash of the fields that determine what a Safe verdict of the gate means."""
    other = {"role", "on_harm", "on_no_data", "hold_on_suspicion"}
    return hash_briefly(gate.model_dump(mode="json", exclude_defaults=True, exclude=other))


def find_lost_proofs(spec: Spec, status: Status) -> tuple[Proof, ...]:
    """Return the proofs that an edit, later labels or a discarded backtest have removed.

    A gate on windows starts again in each analysis, which does not affect its earlier proof.
    Changing a gate's role or removing it does not restore a proof.
    """
    if not (status.progress and status.progress.proofs):
        return ()
    gates = {gate.name: gate for gate in spec.gates}

    def is_lost(proof: Proof) -> bool:
        gate, state = gates.get(proof.gate), status.gates.get(proof.gate)
        if status.has_accepted(proof.gate, *WAIVED):
            return False
        if gate is None:
            return _is_held_for(status, proof)
        if not find_unproven(status, (gate.name,)):
            return False
        is_revisable = state is not None and state.evidence.paired is not None
        return is_revisable or hash_gate(gate) != proof.definition

    return tuple(filter(is_lost, status.progress.proofs))
