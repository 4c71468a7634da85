"""Labels that arrive after a promotion continue to count for its shadow, or else its canary.

After a rollout without a shadow, late labels count for the requests that its canary split. Each
gate keeps the evidence that it had at the promotion. Every pass adds all labels of the remaining
requests to that again, and saves the result only if it proves harm.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.api.metric import LABEL_METRICS
from sluice_core.api.v1alpha1 import Comparison, Metric, Spec
from sluice_core.message import Message
from sluice_core.phase import IDLE_PHASES, Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import (
    SPLIT_PARTS,
    Event,
    GateQuery,
    Observation,
    Revision,
    SplitPart,
    Verdict,
    Window,
)
from sluice_judge.gates import can_tally
from sluice_judge.pair_evidence import Concern, LabelProblem
from sluice_judge.pairs.unit_limits import is_harm_withheld
from sluice_judge.update import problem_of, update

from sluice_operator.rollout.concerns import (
    Concerns,
    accept_concerns,
    find_concerns,
    format_concerns,
    needs_proof,
)
from sluice_operator.rollout.earlier_refits import (
    list_earlier_refits,
    list_judged_refits,
    update_earlier_refits,
    withdraw_on_harm,
)
from sluice_operator.rollout.gates import find_enforced_gates, find_harmful_gate, get_gate_state
from sluice_operator.rollout.quality import describe_inherited_proof
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.scoring import find_scored_harm, start_scoring
from sluice_operator.rollout.status import ALL_TRAFFIC, FollowedGate, FollowUp, GateState, Status
from sluice_operator.rollout.undo_obstacles import needs_undo, note_undo_obstacle

PERIOD = timedelta(days=90)
"""How long labels count after the last compared request, in addition to their maturity."""
OVERTURNED, RESTORED, UNFOLLOWED = "VerdictOverturned", "VerdictRestored", "VerdictUnfollowed"
LATE_HARM = "LateHarm"
"""The code of the messages of an automatic undo."""
_PREFIX = "follow-up/"
"""Distinguishes the windows of followed gates. No gate's name contains a slash."""
_CHANGES_WITH_TIME = frozenset(
    {LabelProblem.IMMATURE, LabelProblem.PROVISIONAL, LabelProblem.SILENT_FEED}
)

_SPLIT_PREFIX = "split/"
_CYCLE_SECONDS, _READING_SECONDS = 300, 10
"""Rollouts have a pass every few seconds, so they read the split only at the start of a cycle."""


def start_follow_up(spec: Spec, status: Status, seen: Observation) -> FollowUp | None:
    """Return the follow-up for a candidate that is being promoted, if labels can judge it."""
    is_refit = bool(describe_inherited_proof(spec, status))
    maturities = [
        state.test.maturity
        for state in status.gates.values()
        if state.evidence.paired and (state.evidence.paired.tally.cohorts or is_refit)
    ]
    if status.stable is None or (status.going_back and seen.rules >= PROOF_RULES):
        return None
    if not maturities:
        return _follow_split(spec, status, seen) if seen.rules >= PROOF_RULES else None
    scoring = start_scoring(spec, status, seen)
    until = (scoring.until if scoring else seen.now) + PERIOD + timedelta(seconds=max(maturities))
    return FollowUp(
        baseline=status.stable.name,
        attempt=status.attempt,
        until=until,
        scoring=scoring,
        is_refit=is_refit,
        earlier=list_earlier_refits(status, seen.now) if is_refit else (),
    )


def _follow_split(spec: Spec, status: Status, seen: Observation) -> FollowUp | None:
    """There is no scoring, because copies of requests may have side effects or lack fair labels."""
    assert status.stable is not None
    if not (gates := copy_split_gates(spec, status)):
        return None
    maturity = max(one.query.maturity or timedelta(0) for one in gates.values())
    return FollowUp(
        baseline=status.stable.name,
        attempt=status.attempt,
        until=seen.now + PERIOD + maturity,
        split_end=seen.now,
        gates=gates,
    )


def detach_follow_up(spec: Spec, status: Status, rules: int) -> FollowUp | None:
    """Return the follow-up with its own copy of the gates, which the next attempt will reset.

    They keep their limits, because those of the next release must not undo this one.
    """
    if status.follow_up is None or not status.is_following:
        return status.follow_up
    queries = {one.gate: one for one in build_queries(spec, status) if one.tally}
    states = {gate: get_gate_state(gate, status) for gate in find_enforced_gates(spec)}
    if rules >= PROOF_RULES:
        known = ((gate, status.gates.get(gate.name)) for gate in states)
        states = {
            gate: old for gate, old in known if old and old.test.kind == states[gate].test.kind
        }
    gates = {
        gate.name: FollowedGate(
            query=replace(queries[gate.name], gate=_PREFIX + gate.name, cursor="", tagged=()),
            state=_drop_unused_backtest(state),
            ignored=(
                *(one for one in Concern if status.has_accepted(gate.name, one)),
                *(() if needs_proof(spec, gate) else (Concern.WITHDRAWN,)),
            ),
        )
        for gate, state in states.items()
        if gate.name in queries
    }
    counted = {name for name, state in status.gates.items() if state.evidence.paired}
    if status.follow_up.overturned and not counted <= queries.keys():
        gates = {}  # the spec lacks a gate, and the others must not end its finding
    return replace(status.follow_up, gates=gates)


def _drop_unused_backtest(state: GateState) -> GateState:
    """Keep only a backtest that justifies a moved total, to save space in the checkpoint."""
    return state if state.test.kind == Metric.PREDICTED_TOTAL else replace(state, backtest=None)


def build_follow_up_queries(status: Status, now: datetime) -> tuple[GateQuery, ...]:
    """Return the queries for late labels, unless they belong to the gates of the last attempt."""
    if status.follow_up and status.follow_up.split_end:
        return tuple(build_split_queries(status, now))
    return tuple(
        replace(one.query, cursor=one.state.cursor, mirror_percent=percent)
        for part, percent in (
            (status.follow_up, 0),
            (status.scoring, status.routing.standby_mirror),
            *((refit, 0) for refit in list_judged_refits(status)),
        )
        if part
        for one in part.gates.values()
    )


def has_news(old: GateState | None, new: GateState | None, window: Window) -> bool:
    """Return whether a window after the bake is worth a write. Any other is simply read again."""
    if old is None or new is None or window.tally is None:
        return window.tally is not None
    is_waiting = old.evidence.paired and old.evidence.paired.problem in _CHANGES_WITH_TIME
    has_matured = is_waiting and old.evidence.samples != new.evidence.samples
    has_reviews = window.tally.review and window.tally.review.samples
    return bool(window.tally.cohorts or window.tally.is_partial or has_matured or has_reviews)


def find_contradictions(spec: Spec, status: Status) -> tuple[Concerns, str]:
    """Return the findings against a promotion, and their description.

    During the bake, harm rolls the promotion back instead.
    """
    if scored := find_scored_harm(status):
        return {scored[0]: Concern.HARM}, scored[1]
    if status.follow_up and not status.is_following:
        gates = status.follow_up.gates
        states: Mapping[str, GateState] = {name: one.state for name, one in gates.items()}
        found: Concerns = {key: one for key, gate in gates.items() if (one := _find_concern(gate))}
    elif status.phase is not Phase.BAKING and (harmful := find_harmful_gate(spec, status)):
        states, found = status.gates, {harmful.name: Concern.HARM}
    else:
        states = status.gates
        found = {
            name: Concern.PERIOD_LOSS
            for name in find_concerns(spec, status)
            if is_harm_withheld(states[name].test, states[name].evidence)
            and not status.has_accepted(name, Concern.PERIOD_LOSS)
        } | dict(find_concerns(spec, status, Concern.SUSPECTED))
    found = {name: one for name, one in found.items() if not _is_only_early(one, states[name])}
    if status.follow_up and status.follow_up.is_refit:  # its brief shadow has no verdict to lose
        found = {name: one for name, one in found.items() if one is Concern.HARM}
    return found, format_concerns(states, found)


def accept_finding(status: Status, concerns: Concerns, rules: int) -> Status:
    """Waive the findings against a promotion. Only accepting proven harm ends the follow-up."""
    assert status.follow_up is not None
    after = accept_concerns(status, concerns) if status.is_following else status
    if status.follow_up.harm_proven or rules < PROOF_RULES:
        return replace(after, follow_up=None)
    gates = {
        name: replace(one, ignored=(*one.ignored, concerns[name])) if name in concerns else one
        for name, one in status.follow_up.gates.items()
    }
    return replace(after, follow_up=replace(status.follow_up, overturned="", gates=gates))


def _is_only_early(concern: Concern, state: GateState) -> bool:
    """Return whether Safe is withdrawn only because further corrections may arrive."""
    paired = state.evidence.paired
    return concern is Concern.WITHDRAWN and paired is not None and paired.holds_provisionally


def _find_concern(gate: FollowedGate) -> Concern | None:
    evidence = gate.state.deciding.evidence
    concern = evidence.paired.concern if evidence.paired else None
    concern = Concern.HARM if evidence.verdict is Verdict.HARM else concern
    is_open = concern in {None, Concern.SUSPECTED} and Concern.SUSPECTED not in gate.ignored
    if is_open and is_harm_withheld(gate.state.test, evidence):  # no further days can arrive
        concern = Concern.PERIOD_LOSS
    return None if concern in {Concern.SUSPECTED, *gate.ignored} else concern


def update_follow_up(
    spec: Spec, status: Status, seen: Observation, *, is_saved: bool = False
) -> tuple[Status, tuple[Event, ...]]:
    """Add late labels, and report their finding together with what prevents an undo.

    If the status `is_saved` anyway, windows without news move their cursors too.
    """
    known = status.follow_up.obstacle if status.follow_up else ""
    status, events = _judge_promotion(spec, status, seen, is_saved=is_saved)
    status, earlier = update_earlier_refits(status, seen)
    status, withdrawn = withdraw_on_harm(spec, status, seen.now)
    status, events = note_undo_obstacle(spec, status, seen), (*events, *earlier, *withdrawn)
    if status.follow_up is None or status.follow_up.obstacle in {"", known}:
        return status, events
    message = Message(OVERTURNED, status.follow_up.finding)
    return status, (Event(at=seen.now, reason=OVERTURNED, message=message, warning=True),)


def _judge_promotion(
    spec: Spec, status: Status, seen: Observation, *, is_saved: bool
) -> tuple[Status, tuple[Event, ...]]:
    """Report when the gates no longer support the last promotion, or support it again."""
    if status.follow_up is None or status.stable is None:
        return status, ()
    if seen.now > status.follow_up.until:
        return status if status.follow_up.overturned else replace(status, follow_up=None), ()
    if not (status.follow_up.overturned or _has_gates(spec, status)):
        message = _format_unfollowed(status.stable)
        ended = Event(at=seen.now, reason=UNFOLLOWED, message=message, warning=True)
        return replace(status, follow_up=None), (ended,)
    stable, before = status.stable, _add_windows(status.follow_up, seen, is_saved=is_saved)
    status = replace(status, follow_up=before)
    concerns, found = find_contradictions(spec, status)
    is_harm = Concern.HARM in concerns.values()
    is_unchanged = bool(concerns) == bool(before.overturned) and not is_harm
    if before.harm_proven or is_unchanged or not (concerns or _is_current(status, seen)):
        return status, ()
    status = replace(status, follow_up=replace(before, harm_proven=is_harm))
    message = _format_overturned(status, found, seen) if concerns else _format_restored(stable)
    event = Event(at=seen.now, reason=message.code, message=message, warning=bool(concerns))
    after = replace(before, overturned=str(message) if concerns else "", harm_proven=is_harm)
    return replace(status, follow_up=after), (event,)


def _format_unfollowed(stable: Revision) -> Message:
    if stable.is_external:
        return Message(UNFOLLOWED, "Late labels no longer count, because their gates were removed")
    text = (
        f"Late labels no longer count for the promotion of {stable.name}, because its gates were"
        " removed from the spec, or their saved evidence was lost"
    )
    return Message(UNFOLLOWED, text)


def _format_restored(stable: Revision) -> Message:
    subject = "recommendation" if stable.is_external else f"promotion of {stable.name}"
    return Message(RESTORED, f"The labels support the {subject} again")


def _format_overturned(status: Status, found: str, seen: Observation) -> Message:
    assert status.stable is not None
    assert status.follow_up is not None
    if status.is_external:
        text = f"Late labels contradict the recommendation. The {found}"
        return Message(OVERTURNED, text, detail=found)
    lead = f"Labels that arrived after the promotion of {status.stable.name} contradict it."
    if needs_undo(status, seen):
        return Message(OVERTURNED, f"{lead} The {found}", detail=found)
    undo = (
        f"To return to {status.follow_up.baseline}, run `sluice rollout undo {status.deployment}`."
    )
    text = f"{lead} {undo} The {found}"
    return Message(OVERTURNED, text, detail=found, without_command=f"{lead} The {found}")


def _has_gates(spec: Spec, status: Status) -> bool:
    """Return whether any gate can still count. Built-in gates return with the objective."""
    if status.scoring and status.scoring.gates:
        return True
    if status.follow_up and not status.is_following:
        return bool(status.follow_up.gates)
    return status.objective is None or any(map(can_tally, spec.gates))


def _add_windows(follow_up: FollowUp, seen: Observation, *, is_saved: bool) -> FollowUp:
    if follow_up.split_end:
        return add_split_windows(follow_up, seen)
    windows, gates = {one.gate: one for one in seen.windows}, dict(follow_up.gates)
    for name, gate in follow_up.gates.items():
        old, window = gate.state, windows.get(gate.query.gate)
        if window is None or problem_of(old.test, window):
            continue
        earlier_loss = old.evidence.paired.earlier_loss if old.evidence.paired else 0.0
        evidence = update(old.test, old.evidence, window, earlier_loss, seen.rules)
        new = GateState(
            test=old.test, evidence=evidence, cursor=window.cursor, backtest=old.backtest
        )
        if is_saved or has_news(old, new, window):
            gates[name] = replace(gate, state=new)
    return replace(follow_up, gates=gates)


def _is_current(status: Status, seen: Observation) -> bool:
    """Return whether the gates have all labels. A restart can leave older evidence, or none."""
    assert status.follow_up
    is_read = not any(one.error or (one.tally and one.tally.is_partial) for one in seen.windows)
    followed = (one.state for one in status.follow_up.gates.values())
    states = status.gates.values() if status.is_following else followed
    return is_read and any(one.evidence.paired and one.evidence.samples for one in states)


def copy_split_gates(spec: Spec, status: Status) -> dict[str, FollowedGate]:
    """Return the gates that compared the candidate with stable on the labels of split traffic.

    In log-only mode, Sluice does not control the weights, whose changes would bias late counts.
    """
    weights = (step.set_weight for step in spec.strategy.plan)
    if status.is_external or not any(one and one < ALL_TRAFFIC for one in weights):
        return {}
    queries = {one.gate: one for one in build_queries(spec, status, {})}
    gates = {}
    for gate in find_enforced_gates(spec):
        state = get_gate_state(gate, status)
        is_split = gate.comparison is Comparison.RELATIVE and gate.metric in LABEL_METRICS
        if is_split and state.cursor and state.evidence.verdict is not Verdict.HARM:
            query = replace(queries[gate.name], tagged=(), objective=None, is_split=False)
            gates[gate.name] = FollowedGate(
                query=query,
                state=GateState(test=state.test, evidence=state.evidence, cursor=state.cursor),
                ignored=tuple(one for one in Concern if status.has_accepted(gate.name, one)),
            )
    return gates


def build_split_queries(status: Status, now: datetime) -> Iterator[GateQuery]:
    """Yield a query for each gate and part of the split. A bake judges its own built-in gates."""
    follow_up = status.follow_up
    is_due = status.phase in IDLE_PHASES or now.timestamp() % _CYCLE_SECONDS < _READING_SECONDS
    if not (is_due and follow_up and follow_up.split_end) or follow_up.harm_proven:
        return
    for name, gate in follow_up.gates.items():
        if status.phase is Phase.BAKING and gate.query.adapts_maturity:
            continue
        for index in range(SPLIT_PARTS):
            part = SplitPart(index=index, ended=now - follow_up.split_end)
            yield replace(gate.query, gate=f"{_SPLIT_PREFIX}{name}/{index}", split_part=part)


def add_split_windows(follow_up: FollowUp, seen: Observation) -> FollowUp:
    """Return the follow-up with the new evidence of each gate that has proven harm."""
    windows = {one.gate: one for one in seen.windows}
    gates = {name: _judge(name, one, windows, seen) for name, one in follow_up.gates.items()}
    return replace(follow_up, gates=gates)


def _judge(
    name: str, gate: FollowedGate, windows: Mapping[str, Window], seen: Observation
) -> FollowedGate:
    """The rows alone do not decide if days are known to differ, or a bad one was accepted."""
    test, evidence = gate.state.test, gate.state.evidence
    now = seen.now.timestamp() if test.min_days or Concern.PERIOD_LOSS in gate.ignored else None
    for index in range(SPLIT_PARTS):
        window = windows.get(f"{_SPLIT_PREFIX}{name}/{index}")
        if window and not problem_of(test, window):
            evidence = update(test, evidence, window, rules=seen.rules, now=now)
    is_proven = evidence.verdict is Verdict.HARM and evidence.samples > gate.state.evidence.samples
    return replace(gate, state=replace(gate.state, evidence=evidence)) if is_proven else gate
