"""Withholds verdicts that would not be about the candidate.

If the labels or the description of a server's responses are wrong, both versions look alike. If the
requests are at fault, both fail alike.
"""

from dataclasses import replace
from math import sqrt

from sluice_core.api.metric import SCORE_METRICS, TALLY_METRICS
from sluice_core.api.server import ServerGoal
from sluice_core.api.v1alpha1 import Comparison, Gate, GateRole, Metric, Spec
from sluice_core.rules_version import SIXTH_RULES
from sluice_core.types import Arm, Observation, Verdict, Window
from sluice_judge.pair_evidence import READING_CONCERNS, Concern, LabelProblem

from sluice_operator.rollout.shared_outage import list_latest_errors
from sluice_operator.rollout.status import GateState, Status

SCORES, BOTH = "scores", "both"
MIN_SHARED_FAILURES = 3
MAX_FAILURE_RATIO, MAX_DEVIATIONS = 1.25, 3.0
"""The candidate's failures are its own beyond this multiple of stable's rate, plus noise."""
_CHECKED_METRICS = TALLY_METRICS - {Metric.PREDICTED_TOTAL}


def needs_checks(status: Status, gate: Gate) -> bool:
    """Return whether a gate's labelled rows must pass the checks of validity."""
    is_compared = gate.metric in _CHECKED_METRICS and gate.comparison is not Comparison.ABSOLUTE
    is_due = status.on_trial and not status.going_back and gate.role is not GateRole.OBSERVE
    return is_compared and is_due


def choose_stable_check(spec: Spec, status: Status, gate: Gate) -> str:
    """Return `GateQuery.checks_stable`. One confirmation applies to all gates."""
    if not needs_checks(status, gate) or any(map(is_confirmation, status.accepted)):
        return ""
    if not (status.stable and status.stable.server):
        return BOTH
    is_scorer = spec.model.objective and spec.model.objective.goal is ServerGoal.SCORE
    own = (one.metric for one in spec.gates if one.role is GateRole.OBJECTIVE or one is gate)
    return "predictions" if SCORE_METRICS.isdisjoint(own) and not is_scorer else SCORES


def find_doubt(status: Status, state: GateState, window: Window) -> Concern | None:
    """Return why the Safe verdict of a gate that has counted this window is withheld."""
    evidence, paired = state.evidence, state.evidence.paired
    doubt = Concern(window.doubt) if window.doubt else None
    is_selected = evidence.review.basis or (paired and paired.problem is LabelProblem.SELECTIVE)
    if doubt is Concern.UNRELATED_LABELS and is_selected:
        doubt = None  # both models can be at chance on the rows where they disagree
    # Each copy of a row multiplies the e-value by the same factor.
    repeats = evidence.samples / window.distinct if window.distinct else 0.0
    if repeats > 1 and evidence.e_safe_max ** (1 / repeats) * state.test.alpha_safe < 1:
        doubt = doubt or Concern.REPEATED_ROWS
    is_accepted = (
        doubt and doubt not in READING_CONCERNS and status.has_accepted(window.gate, doubt)
    )
    return doubt if evidence.verdict is Verdict.SAFE and not is_accepted else None


def is_confirmation(accepted: str) -> bool:
    """Return whether an entry of `Status.accepted` confirms the fields and the labels."""
    return accepted.rpartition("/")[2] in READING_CONCERNS


def confirm_reading(status: Status) -> Status:
    """Release the withheld Safe verdicts, if a user has confirmed the fields and the labels."""
    if not any(map(is_confirmation, status.accepted)):
        return status
    gates = {
        name: replace(one, doubt=None) if one.doubt in READING_CONCERNS else one
        for name, one in status.gates.items()
    }
    return replace(status, gates=gates)


def note_shared_failures(spec: Spec, before: Status, status: Status, seen: Observation) -> Status:
    """Withhold the Harm of each limit on errors that stable exceeds as much.

    Harm is final, so it stays withheld after both servers have recovered. In a bake, the other
    server has no traffic, so it shares no new Harm.
    """
    judged = status.judged_revision
    if seen.rules < SIXTH_RULES or not (judged and judged.server):
        return status
    states = {
        gate: status.gates[gate.name]
        for gate in spec.gates
        if gate.metric is Metric.ERROR_RATE and gate.name in status.gates
    }
    arms = (*(one.evidence.stable for one in states.values()), *list_latest_errors(spec, seen))
    stable = max(arms, key=lambda one: one.total, default=Arm(total=0, bad=0))
    gates = dict(status.gates)
    for gate, state in states.items():
        if gate.comparison is Comparison.ABSOLUTE and state.evidence.verdict is Verdict.HARM:
            was_shared = before.gates.get(gate.name, state).doubt is Concern.SHARED_FAILURES
            is_over_limit = status.on_trial and stable.bad > state.test.margin * stable.total
            is_shared = (was_shared or is_over_limit) and _are_alike(
                stable, state.evidence.candidate
            )
            gates[gate.name] = replace(state, doubt=Concern.SHARED_FAILURES if is_shared else None)
    return replace(status, gates=gates)


def _are_alike(stable: Arm, candidate: Arm) -> bool:
    if stable.bad < MIN_SHARED_FAILURES:
        return False
    expected = candidate.total * stable.bad / stable.total
    return candidate.bad <= MAX_FAILURE_RATIO * expected + MAX_DEVIATIONS * sqrt(expected)
