"""Report whether a rollout has judged the quality of the candidate's predictions."""

from sluice_core.api.gate import OnHarm
from sluice_core.api.metric import LABEL_METRICS, WEIGHTED_METRICS
from sluice_core.api.v1alpha1 import Gate, Metric, Spec
from sluice_core.backtest import RefitResult
from sluice_core.message import Message
from sluice_core.tally import ROW_NOUNS
from sluice_core.text import format_count
from sluice_core.types import ModelComparison, Verdict
from sluice_judge.gates import can_tally
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.assessment import describe_coverage
from sluice_judge.pairs.findings import describe_label_problem
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.policy import DETECT
from sluice_judge.segment_findings import (
    describe_gaps,
    find_harmed_segment,
    is_harmed_overall,
)

from sluice_operator.rollout.backtest import find_required_gates
from sluice_operator.rollout.concerns import find_concerns, find_excused_gates, format_concerns
from sluice_operator.rollout.gates import (
    adapts_maturity,
    find_enforced_gates,
    find_unproven,
    get_gate_state,
    get_verdict,
    with_baseline,
)
from sluice_operator.rollout.refits import get_refit
from sluice_operator.rollout.segment_columns import supports_segments
from sluice_operator.rollout.status import GateState, Status
from sluice_operator.rollout.users import DOMINANT_USER, is_dominated

JUDGED_CODES = frozenset({"QualitySafe", "QualityHarm"})
_NOT_JUDGED = "prediction quality was not judged"
_UNCHECKED = " (selective labels were not checked for, because the objective was unknown)"
_COLUMNS_UNKNOWN = (
    "the candidate's segment columns are unknown, because its interface is unreadable"
)


def find_quality_gates(spec: Spec, *, with_kpi: bool = True) -> tuple[Gate, ...]:
    """Return the enforced gates that compare predictions with labels or business events."""
    metrics = LABEL_METRICS | {Metric.BUSINESS_KPI} if with_kpi else LABEL_METRICS
    return tuple(gate for gate in find_enforced_gates(spec) if gate.metric in metrics)


def assess_quality(
    spec: Spec, status: Status, comparison: ModelComparison | None = None
) -> Message:
    """Return what the gates of this attempt have proven about prediction quality."""
    found, inherited = (
        _assess_own_proof(spec, status, comparison),
        describe_inherited_proof(spec, status),
    )
    if not inherited or found.code in {"QualityHarm", "QualityTradeOff"}:
        return found
    return Message("RoutineRefit", f"the model has no proof of its own, and is {inherited}")


def describe_inherited_proof(spec: Spec, status: Status) -> str:
    """Return "a refit of a recipe that ..." if that replaces a proof by the gates, or else ""."""
    check = get_refit(status)
    if check is None or check.result is not RefitResult.ROUTINE:
        return ""
    is_unproven = find_unproven(status, (one.name for one in find_required_gates(spec)))
    return f"a refit of a recipe that {check.reason}" if is_unproven else ""


def _assess_own_proof(spec: Spec, status: Status, comparison: ModelComparison | None) -> Message:
    gates, weight = find_quality_gates(spec), status.objective and status.objective.weight
    if not weight:
        return _assess_gates(spec, status, gates, comparison)
    weighted = tuple(one for one in find_enforced_gates(spec) if one.metric in WEIGHTED_METRICS)
    for some in (weighted + gates, weighted):
        found = _assess_gates(spec, status, some, comparison)
        if found.code in {"QualityHarm", "QualityTradeOff"}:
            return found
    if found.code in JUDGED_CODES:
        return found
    return Message(
        "WeightsNotJudged",
        f"{_NOT_JUDGED} by the weight {weight!r}, which needs a shadow with labels and this column"
        " in its requests, or `sluice rollout backtest` with a table that has the column",
    )


def _assess_gates(
    spec: Spec, status: Status, gates: tuple[Gate, ...], comparison: ModelComparison | None
) -> Message:
    if concerns := find_concerns(spec, status, Concern.SUSPECTED):
        return Message("QualityTradeOff", format_concerns(status.gates, concerns))
    states = {gate.name: get_gate_state(gate, status) for gate in _select_main(gates, status)}
    bases = {name: " in a backtest" * one.rests_on_backtest for name, one in states.items()}
    states = {name: with_baseline(name, state.deciding) for name, state in states.items()}
    verdicts = {name: state.evidence.verdict for name, state in states.items()}
    is_unread = comparison is not None and bool(comparison.unknown) and not comparison.task
    lacks_columns = is_unread and any(
        supports_segments(gate) and gate.by is None and not states[gate.name].evidence.segments
        for gate in gates
        if gate.name in states
    )
    unknown = _COLUMNS_UNKNOWN if lacks_columns else ""
    if harm := [name for name, verdict in verdicts.items() if verdict is Verdict.HARM]:
        where = _locate_harm(states[harm[0]])
        text = f"gate {harm[0]} proved{bases[harm[0]]} that predictions are worse{where}"
        return Message("QualityHarm", text)
    if safe := [name for name, verdict in verdicts.items() if verdict is Verdict.SAFE]:
        text = f"gate {safe[0]} proved{bases[safe[0]]} that prediction quality is within its margin"
        text += _UNCHECKED if _assumes_random_labels(spec.gate(safe[0]), states[safe[0]]) else ""
        text += f", after a user accepted {', '.join(status.accepted)}" if status.accepted else ""
        if coverage := describe_coverage(states[safe[0]].test, states[safe[0]].evidence):
            text += f" ({coverage})"
        text += _describe_review(spec, status, states[safe[0]])
        return Message("QualitySafe", _add_gaps(text, [states[name] for name in safe], unknown))
    return _explain_no_verdict(states, unknown)


def _describe_review(spec: Spec, status: Status, state: GateState) -> str:
    """Return what a proof without ordinary labels rests on, and what it leaves unjudged."""
    review = state.evidence.review
    if review.basis is None:
        return ""
    text = f", from reviewed {ROW_NOUNS[review.basis]}s"
    if review.is_label_free:
        text = ", without labels, because the models almost never disagree"
    excused = find_excused_gates(spec, status)
    paired = (gate.name for gate in find_enforced_gates(spec) if can_tally(gate))
    groups = {
        "not judged on labels, because the models' outputs are similar": excused,
        "no verdict from": [one for one in find_unproven(status, paired) if one not in excused],
    }
    return text + "".join(f"; {why}: {', '.join(names)}" for why, names in groups.items() if names)


def _assumes_random_labels(gate: Gate, state: GateState) -> bool:
    """Return whether a Paired gate counts labels as they arrive, for want of an objective."""
    return can_tally(gate) and state.evidence.paired is None


def _select_main(gates: tuple[Gate, ...], status: Status) -> list[Gate]:
    """Leave out the gates whose Safe verdict alone does not show that quality is as good."""
    is_detector = status.objective is not None and status.objective.goal == DETECT
    main = [
        gate
        for gate in gates
        if gate.on_harm is not OnHarm.PAUSE
        and not (
            is_detector and adapts_maturity(gate) and get_verdict(status, gate.name) is Verdict.SAFE
        )
    ]
    return main or [gate for gate in gates if gate.on_harm is OnHarm.PAUSE]


def _explain_no_verdict(states: dict[str, GateState], unknown: str) -> Message:
    problems = (describe_label_problem(state.test, state.evidence) for state in states.values())
    if problem := next(filter(None, problems), ""):
        return Message("UnusableLabels", f"{_NOT_JUDGED}: {problem}")
    if samples := max((state.evidence.samples for state in states.values()), default=0):
        fullest = max(states.values(), key=lambda state: state.evidence.samples)
        counts_positives = fullest.evidence.paired and MEASURES[fullest.test.kind].only_positives
        noun = "positive" if counts_positives else "labelled prediction"
        if (review := fullest.evidence.review).basis:
            samples, noun = review.labels, f"reviewed {ROW_NOUNS[review.rows]}"
        text = f"{_NOT_JUDGED}: no verdict after {format_count(samples, noun)}"
        text += f"; {DOMINANT_USER}" if is_dominated(fullest) else ""
        return Message("QualityInconclusive", _add_gaps(text, [fullest], unknown))
    if errors := [state.error for state in states.values() if state.error]:
        return Message("NoQualityData", f"{_NOT_JUDGED}: {errors[0]}")
    if states:
        return Message("NoLabels", f"{_NOT_JUDGED}: there are no labelled predictions to compare")
    return Message("NoQualityGate", f"{_NOT_JUDGED}: no gate compares predictions with labels")


def _locate_harm(state: GateState) -> str:
    segment = find_harmed_segment(state.test, state.evidence)
    if segment is None:
        return ""
    is_overall = is_harmed_overall(state.test, state.evidence)
    return " overall" if is_overall else f" in segment {segment.name}"


def _add_gaps(text: str, states: list[GateState], unknown: str) -> str:
    gaps = dict.fromkeys(describe_gaps(state.test, state.evidence) for state in states)
    return "; ".join(filter(None, (text, *gaps, unknown)))
