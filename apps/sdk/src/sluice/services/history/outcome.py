"""Summarizes an attempt's outcome in the sentence that opens every explanation."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import dropwhile
from typing import Any

from sluice_base.masking import hide_passwords
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Gate, GateRole, Spec
from sluice_core.message import get_code
from sluice_core.model_name import format_model
from sluice_core.phase import Outcome
from sluice_core.text import format_count
from sluice_core.types import Verdict
from sluice_judge.segment_findings import (
    describe_gaps,
    format_figures,
    is_harmed_overall,
    list_findings,
)
from sluice_judge.verdict import summarize
from sluice_operator.controller.figures import summarize_gates
from sluice_operator.controller.stored_messages import get_param
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.gates import (
    find_enforced_gates,
    find_harmful_gate,
    get_verdict,
    with_baseline,
)
from sluice_operator.rollout.quality import JUDGED_CODES, find_quality_gates
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.status import GateState, Status

from sluice.services.rollouts.hypotheses import describe_goal, describe_harm, describe_segment_harm
from sluice.services.rollouts.log_only import describe_log_ending

ENDINGS: dict[str, str] = {
    Outcome.ROLLED_BACK: "was rolled back",
    Outcome.UNDONE: "was rolled back after its promotion",
    Outcome.SUPERSEDED: "was superseded",
    Outcome.REVERTED: "was reverted",
    Outcome.WITHDRAWN: "was withdrawn",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class AttemptOutcome:
    """The outcome of an attempt, or its current state."""

    result: str
    """An outcome such as `Promoted`, or the phase of an attempt that has not ended."""
    candidate: str
    stable: str
    """The URI of the stable model, or empty if the candidate is the first model."""
    gate: str
    """The deciding gate; empty if no gate decided."""
    lead: str
    reason: str
    """Why the attempt ended or is waiting; empty for the first model."""

    @property
    def sentence(self) -> str:
        """The outcome with its reason."""
        return f"{self.lead}: {self.reason}." if self.reason else f"{self.lead}."

    def to_dict(self) -> dict[str, str]:
        """Return the outcome as JSON values."""
        names = ("result", "candidate", "stable", "gate", "sentence")
        return {name: getattr(self, name) for name in names}


def find_outcome(
    replay: Sequence[ReplayedDecision], attempt: int, later_events: Sequence[tuple[str, str]] = ()
) -> AttemptOutcome:
    """Return the outcome of an attempt, given its replayed decisions and any later findings."""
    last = replay[-1].decision.status
    ended = next((one for one in last.history if one.number == attempt), None)
    judging = [one for one in replay if one.decision.status.judged_revision] or replay
    spec, status = apply_defaults(judging[-1].spec), judging[-1].decision.status
    judged = ended.revision if ended else status.judged_revision
    baseline = status.baseline_revision
    candidate = judged.uri if judged else ""
    stable = baseline.uri if baseline and baseline != judged else ""
    gate, reason = None, ""
    if ended is None:
        beside = f" beside {stable}" if stable else ""
        lead, reason = f"{candidate} has no outcome yet{beside}", _describe_wait(spec, last)
    elif ended.outcome is not Outcome.PROMOTED:
        gate = find_harmful_gate(spec, status) if get_code(ended.cause) == "GateHarm" else None
        reason = _describe_harm(gate, status) if gate else ended.cause
        lead = f"{candidate} {ENDINGS[ended.outcome]} and {stable} stays"
    elif stable:
        recorded = judging[-1].recorded
        figures = recorded.figures if recorded else summarize_gates(spec, status)
        gate, reason = _describe_promotion(spec, status, replay, figures)
        lead = f"{candidate} was promoted and replaced {stable}"
        events = ((event.reason, event.message) for one in replay for event in one.decision.events)
        if finding := find_overturned((*events, *later_events)):
            reason += f". {finding}"
    else:
        lead = f"{candidate} was promoted as the first model, with nothing to compare it with"
    if ended and spec.is_external:
        lead = describe_log_ending(format_model(candidate), ended.outcome, format_model(stable))
    return AttemptOutcome(
        result=ended.outcome.value if ended else last.shown_phase,
        candidate=hide_passwords(candidate),
        stable=hide_passwords(stable),
        gate=gate.name if gate else "",
        lead=hide_passwords(lead, whole=reason),
        reason=hide_passwords(reason, whole=lead),
    )


def _describe_wait(spec: Spec, status: Status) -> str:
    gate = find_harmful_gate(spec, status)
    return _describe_harm(gate, status) if gate else f"{status.shown_phase} ({status.message})"


def _describe_harm(gate: Gate, status: Status) -> str:
    state = status.gates[gate.name]
    return f"{_name_proof(gate, state)} {describe_proven_harm(gate, state)}"


def _name_proof(gate: Gate, state: GateState) -> str:
    basis = " in a backtest" if state.rests_on_backtest else ""
    return f"gate {gate.name} proved{basis} that the candidate"


def describe_proven_harm(gate: Gate, state: GateState, *, is_brief: bool = False) -> str:
    """Return the harm that a gate proved, without blaming one segment for a wider loss."""
    test, evidence = state.deciding.test, state.deciding.evidence
    harmed = [one for one in list_findings(test, evidence) if one.verdict is Verdict.HARM]
    overall = describe_harm(gate, is_brief=is_brief)
    if not harmed:
        return overall
    worst, *others = harmed
    if is_harmed_overall(test, evidence):
        return (
            f"{overall} overall. The segment with the strongest evidence is"
            f" {worst.name}: {format_figures(test, worst)}"
        )
    also = f". It also proved harm in {format_count(len(others), 'other segment')}"
    return describe_segment_harm(gate, worst) + (also if others else "")


def describe_proven_safety(gate: Gate, state: GateState, measured: str = "") -> str:
    """Return the proven limit with the measurement, which can be far better than the limit."""
    state = with_baseline(gate.name, state.deciding)
    measured = measured or summarize(state.test, state.evidence)
    return f"{describe_goal(gate, state)}. Measured {measured}"


def find_overturned(events: Iterable[tuple[str, str]]) -> str:
    """Return how late labels contradict a promotion, given its events' reasons and messages."""
    finding = ""
    # Findings before the promotion are about the model that it replaced.
    for reason, message in dropwhile(lambda event: event[0] != "Promoted", events):
        if reason == OVERTURNED:
            # The command may no longer apply when a record is read.
            finding = get_param(message, "without_command") or str(message)
        elif reason == "VerdictRestored":
            finding = ""
        elif reason == "Accepted" and finding:
            finding += ". A user accepted this"
    return finding


def _describe_promotion(
    spec: Spec, status: Status, replay: Sequence[ReplayedDecision], figures: Mapping[str, Any]
) -> tuple[Gate | None, str]:
    """Return the deciding gate and the reason for a promotion. Quality gates take precedence."""
    awaited = {name for one in spec.strategy.plan if one.analysis for name in one.analysis.gates}
    gate = next(
        (
            gate
            for gate in (*find_quality_gates(spec), *find_enforced_gates(spec))
            if (gate.name in awaited or gate.role is GateRole.OBJECTIVE)
            and get_verdict(status, gate.name) is Verdict.SAFE
        ),
        None,
    )
    parts = []
    if gate:
        state = status.gates[gate.name]
        safety = describe_proven_safety(gate, state, figures["measured"].get(gate.name, ""))
        parts.append(f"{_name_proof(gate, state)} {safety}")
        if gaps := describe_gaps(state.deciding.test, state.deciding.evidence):
            parts.append(gaps)
    if any(event.reason == "SteppedByHand" for one in replay for event in one.decision.events):
        parts.append("a user approved or skipped steps")
    if status.accepted:
        parts.append(f"a user accepted {', '.join(status.accepted)}")
    code, quality = figures["quality"]
    if code not in JUDGED_CODES:
        parts.append(quality)
    return gate, "; ".join(parts) or quality
