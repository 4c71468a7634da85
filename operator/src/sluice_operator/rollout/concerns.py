"""Findings that stop a rollout without a rollback: trade-offs, suspicions and withdrawn proofs."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from sluice_core.api.gate import OnHarm
from sluice_core.api.metric import WEIGHTED_METRICS
from sluice_core.api.v1alpha1 import Gate, GateRole, Metric, OnInconclusive, Spec
from sluice_core.message import Message
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Verdict
from sluice_judge.backtest import count_labels
from sluice_judge.evidence import Evidence
from sluice_judge.gates import can_tally
from sluice_judge.hypothesis import ACCURACY
from sluice_judge.late_harm import SUSPICIOUS_E
from sluice_judge.pair_evidence import FINDINGS, LIMIT_CONCERNS, Concern, PairEvidence
from sluice_judge.pairs.assessment import assess, describe_recent_loss
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.review_update import ENOUGH_ROWS
from sluice_judge.verdict import summarize

from sluice_operator.rollout.doubts import confirm_reading, needs_checks
from sluice_operator.rollout.gates import (
    find_awaited_gates,
    find_blocking,
    find_enforced_gates,
    find_objectives,
    get_verdict,
    with_baseline,
)
from sluice_operator.rollout.status import GateState, Status

Concerns = Mapping[str, Concern]
"""Concerns by the name of their gate."""


def get_concern(gate: Gate, state: GateState | None) -> Concern | None:
    """Return the concern of one gate, whether or not it is accepted."""
    if state is None:
        return None
    if state.doubt:
        return state.doubt
    concern = _get_mature_concern(gate, state.deciding)
    if state.is_refit and _follows_from_drift(concern, state.deciding):
        concern = None
    is_mild = concern in {None, Concern.SUSPECTED}
    return Concern.RECENT_LOSS if is_mild and _is_contradicted(gate, state) else concern


def _follows_from_drift(concern: Concern | None, state: GateState) -> bool:
    """A refit is meant to move its predictions with the data. `rollout.refits` limits how far."""
    live = state.evidence
    lacks_labels = count_labels(live) < max(state.test.min_samples, ENOUGH_ROWS)
    is_moved = concern in {Concern.SUSPECTED, Concern.TOTAL_MOVED} and live.e_harm <= SUSPICIOUS_E
    return is_moved and lacks_labels


def _is_contradicted(gate: Gate, state: GateState) -> bool:
    """Return whether newer labels show a loss, although the gate would let the candidate pass."""
    live, verdict = state.evidence, state.deciding.evidence.verdict
    if not (live.paired and live.paired.recent_loss) or verdict is Verdict.HARM:
        return False
    return verdict is Verdict.SAFE or (gate.role is GateRole.GUARDRAIL and live.samples > 0)


def drop_recent_losses(status: Status) -> Status:
    """Leave it to mature labels to overturn a promotion."""
    gates = {
        name: replace(one, evidence=replace(one.evidence, paired=replace(paired, recent_loss=None)))
        for name, one in status.gates.items()
        if not status.on_trial and (paired := one.evidence.paired) and paired.recent_loss
    }
    return replace(status, gates={**status.gates, **gates}) if gates else status


def _get_mature_concern(gate: Gate, state: GateState) -> Concern | None:
    if state.evidence.verdict is Verdict.HARM and gate.on_harm is OnHarm.PAUSE:
        return Concern.HARM
    if state.evidence.paired and state.evidence.paired.concern:
        return state.evidence.paired.concern
    if state.evidence.has_period_loss:
        return Concern.PERIOD_LOSS
    holds = gate.hold_on_suspicion and gate.role is not GateRole.OBSERVE
    return Concern.SUSPECTED if holds and state.suspects_harm else None


def find_concerns(spec: Spec, status: Status, *ignored: Concern) -> Concerns:
    """Return the concerns of the enforced gates that no user has accepted."""
    found = {}
    for gate in find_enforced_gates(spec):
        concern = get_concern(gate, status.gates.get(gate.name))
        if concern is Concern.WITHDRAWN and not needs_proof(spec, gate):
            concern = Concern.SUSPECTED
        if concern and concern not in ignored and not status.has_accepted(gate.name, concern):
            found[gate.name] = concern
    return found


def find_holding_gates(spec: Spec, status: Status) -> tuple[str, ...]:
    """Return the gates that hold any timed step, because they have nearly proven harm."""
    return tuple(
        name
        for name in find_concerns(spec, status)
        if spec.gate(name).hold_on_suspicion and status.gates[name].suspects_harm
    )


def needs_proof(spec: Spec, gate: Gate) -> bool:
    """Return whether a promotion rests on the gate's Safe verdict, so that losing it matters."""
    awaited = (name for step in spec.strategy.plan if step.analysis for name in step.analysis.gates)
    return gate.role is GateRole.OBJECTIVE or gate.name in awaited


def doubt_unweighted(
    spec: Spec, status: Status, gate: Gate, state: GateState, rules: int
) -> Concern | None:
    """Withhold a Safe verdict on split traffic that would replace a proof that needs pairs."""
    objective = status.objective
    if not (objective and rules >= PROOF_RULES and needs_checks(status, gate)):
        return None
    if can_tally(gate) or state.evidence.verdict is not Verdict.SAFE or not needs_proof(spec, gate):
        return None
    if not (objective.weight or objective.custom_loss):
        return None
    concern = Concern.UNWEIGHTED if objective.weight else Concern.LOSS_NOT_JUDGED
    is_settled = status.has_accepted(gate.name, concern) or any(
        one.role is GateRole.OBSERVE
        or get_verdict(status, one.name) is Verdict.SAFE
        or status.has_accepted(one.name)
        for one in spec.gates
        if (one.metric in WEIGHTED_METRICS if objective.weight else one.loss)
    )
    return None if is_settled else concern


def find_open_gates(spec: Spec, status: Status) -> tuple[str, ...]:
    """Return the gates that the current analysis still waits for.

    No pairs arrive after a shadow, so it also waits for weak suspicions and missing labels.
    """
    awaited = find_awaited_gates(spec, status)
    blocking = find_blocking(spec, status, awaited, status.step + 1)
    if reviewed := _find_reviewed_gates(status, (*awaited, *find_objectives(spec))):
        blocking = _add_unlabelled_gates(spec, status, blocking, reviewed)
    if not status.mirror:
        return tuple(dict.fromkeys((*blocking, *find_holding_gates(spec, status))))
    starved = () if blocking else _find_starved_gates(spec, status, awaited)
    unconfirmed = _find_unconfirmed_gates(spec, status)
    return tuple(dict.fromkeys((*blocking, *find_concerns(spec, status), *starved, *unconfirmed)))


def _find_unconfirmed_gates(spec: Spec, status: Status) -> tuple[str, ...]:
    """Return the guardrails that need live labels, although a backtest decides another gate."""
    states = {
        one: status.gates[one.name] for one in find_enforced_gates(spec) if one.name in status.gates
    }
    if not any(one.rests_on_backtest and needs_proof(spec, gate) for gate, one in states.items()):
        return ()
    names = (
        gate.name
        for gate, one in states.items()
        if one.backtest
        and one.backtest.matches_live is False
        and not (needs_proof(spec, gate) or one.evidence.review.is_similar)
        and one.evidence.review.random_labels < ENOUGH_ROWS
    )
    return find_blocking(spec, status, names, status.step + 1)


def _find_reviewed_gates(status: Status, names: Iterable[str]) -> tuple[str, ...]:
    """Return the gates that are Safe without ordinary labels."""
    states = ((name, status.gates[name].deciding) for name in names if name in status.gates)
    return tuple(
        name
        for name, state in states
        if state.evidence.review.basis and state.evidence.verdict is Verdict.SAFE
    )


def find_excused_gates(spec: Spec, status: Status) -> tuple[str, ...]:
    """Return the guardrails that need no labels beside a review, because the models are similar.

    Of the gates that a step names, that applies only to a ClassRecall gate that pauses.
    """
    if not _find_reviewed_gates(status, (one.name for one in spec.gates if needs_proof(spec, one))):
        return ()
    return tuple(
        gate.name
        for gate in spec.gates
        if gate.role is GateRole.GUARDRAIL
        and (state := status.gates.get(gate.name))
        and state.evidence.review.is_similar
        and state.deciding.evidence.verdict is Verdict.INCONCLUSIVE
        and not get_concern(gate, state)
        and (
            not needs_proof(spec, gate)
            or (gate.metric is Metric.CLASS_RECALL and gate.on_harm is OnHarm.PAUSE)
        )
    )


def _add_unlabelled_gates(
    spec: Spec, status: Status, blocking: tuple[str, ...], reviewed: tuple[str, ...]
) -> tuple[str, ...]:
    """Also wait for the guardrails to which ordinary labels would have given enough rows.

    The reviewed gates then stay open too, so that the step's `onInconclusive` applies.
    """
    names = (
        gate.name
        for gate in find_enforced_gates(spec)
        if can_tally(gate)
        and MEASURES[gate.metric].needs_labels
        and (state := status.gates.get(gate.name))
        and state.evidence.review.random_labels < ENOUGH_ROWS
    )
    is_due = status.mirror or not set(reviewed).isdisjoint(find_awaited_gates(spec, status))
    lacking = find_blocking(spec, status, names, status.step + 1) if is_due else ()
    excused = find_excused_gates(spec, status)
    left = tuple(name for name in dict.fromkeys((*blocking, *lacking)) if name not in excused)
    return (*left, *reviewed[:1]) if left and set(left).isdisjoint(blocking) else left


def _find_starved_gates(spec: Spec, status: Status, awaited: tuple[str, ...]) -> tuple[str, ...]:
    """Return the undecided gates on labels, if only a worst-case proof would end the shadow.

    Accuracy can be Safe on selective labels, which no other metric can use.
    """
    if not any(_has_only_worst_case_proof(status.gates[name]) for name in awaited):
        return ()
    analysis = spec.strategy.plan[status.step].analysis
    if analysis is None or analysis.on_inconclusive is OnInconclusive.PROCEED:
        return ()
    names = (gate.name for gate in find_enforced_gates(spec) if can_tally(gate))
    return find_blocking(spec, status, names, status.step + 1)


def _has_only_worst_case_proof(state: GateState) -> bool:
    evidence, pairs = state.evidence, state.evidence.pairs
    if state.test.kind != ACCURACY or not evidence.paired or evidence.verdict is not Verdict.SAFE:
        return False
    return not evidence.review.basis and pairs.total < state.test.min_samples


def accept_concerns(status: Status, concerns: Concerns) -> Status:
    """Return the status in which these concerns no longer stop the attempt."""
    names = tuple(f"{gate}/{concern}" for gate, concern in concerns.items())
    return confirm_reading(replace(status, accepted=(*status.accepted, *names)))


def accept_limits(status: Status, gate: str, evidence: Evidence, rules: int) -> Evidence:
    """Return a gate's evidence, which is judged on limited errors if a user has accepted that."""
    if rules < PROOF_RULES or not status.has_accepted(gate, *LIMIT_CONCERNS):
        return evidence
    return replace(evidence, paired=replace(evidence.paired or PairEvidence(), accepts_limits=True))


def format_concerns(states: Mapping[str, GateState], concerns: Concerns) -> Message:
    """Describe each concern with the figures of both models."""
    text = "; ".join(
        f"gate {name} {FINDINGS[concern]}"
        f" ({_format_figures(with_baseline(name, states[name]), concern)})"
        for name, concern in concerns.items()
    )
    return Message("Concerns", text, gates=tuple(concerns), concerns=tuple(concerns.values()))


def _format_figures(state: GateState, concern: Concern) -> str:
    recent = state.evidence.paired and state.evidence.paired.recent_loss
    if concern is Concern.RECENT_LOSS and recent:
        return describe_recent_loss(state.test, recent)
    return _format_mature_figures(state, concern)


def _format_mature_figures(state: GateState, concern: Concern) -> str:
    if state.backtest and state.rests_on_backtest:
        if claim := state.backtest.claim:
            return (
                f"by that result, it {FINDINGS[claim]}; {_format_figures(state.deciding, concern)}"
            )
        is_about_anchor = concern in {Concern.CUMULATIVE_LOSS, Concern.NO_ANCHOR}
        found = is_about_anchor and state.backtest.obstacle
        return f"in the backtest, {found or _format_figures(state.deciding, concern)}"
    figures, paired = summarize(state.test, state.evidence), state.evidence.paired
    if paired and concern is Concern.CUMULATIVE_LOSS:
        return (
            f"{paired.earlier_loss:.3g} before and {paired.loss:.3g} now, margin"
            f" {state.test.margin:g}; {figures}"
        )
    if concern is Concern.PERIOD_LOSS and (period := assess(state.test, state.evidence).period):
        return f"{period}; overall, {figures}"
    if paired and concern is Concern.OUTLIERS:
        stable, candidate = paired.tally.outliers
        counts = f"{candidate:,} of the candidate and {stable:,} of {state.test.baseline}"
        return f"{counts}; {'with those limited, ' * (paired.rules < PROOF_RULES)}{figures}"
    return figures
