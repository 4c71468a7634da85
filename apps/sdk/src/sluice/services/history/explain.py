"""Explains the decisions of one attempt, as text and as JSON."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from typing import Any

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.metric import GateRole
from sluice_core.api.v1alpha1 import Gate
from sluice_core.errors import SpecError
from sluice_core.message import get_code
from sluice_core.phase import LOG_WORDS
from sluice_core.tally import Tally
from sluice_core.text import escape_controls, format_count
from sluice_core.types import GateQuery, KpiSums, Pairs, Verdict, Window
from sluice_judge.bursts import find_burst_size
from sluice_judge.evidence import Evidence
from sluice_judge.pairs import table
from sluice_judge.segment_findings import format_figures, format_limit, list_findings
from sluice_judge.segments import get_overall_test, list_columns
from sluice_judge.verdict import estimate_effect, find_warning
from sluice_operator.controller.status import segments_to_dict
from sluice_operator.rollout.concerns import get_concern
from sluice_operator.rollout.decide import find_rule
from sluice_operator.rollout.gates import with_baseline
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.rules import NAMES_IN_JSON
from sluice_operator.rollout.status import GateState
from sluice_operator.rollout.users import explain_gate

from sluice.services.history.counterfactual import changed_anything, find_counterfactuals
from sluice.services.history.outcome import find_outcome
from sluice.services.history.source import ReplayedAttempt
from sluice.services.rollouts.hypotheses import describe_harm
from sluice.services.rollouts.verdict_wording import describe_goal, describe_verdicts

DIFFERENCE_LABEL = "DIFFERS from what was recorded"


@dataclass(frozen=True, slots=True, kw_only=True)
class NumberedDecision:
    """One decision with its number in the record."""

    number: int
    replayed: ReplayedDecision


def select_decisions(
    record: ReplayedAttempt, at: str, option: str = "--at"
) -> tuple[NumberedDecision, ...]:
    """Return the decision with the number or time `at`, or else all that changed something.

    Raises:
        SpecError: There is no such decision, or `at` is neither a number nor a time.
    """
    numbered = [
        NumberedDecision(number=n, replayed=replayed)
        for n, replayed in enumerate(record.replay, start=1)
    ]
    if not at:
        return tuple(one for one in numbered if changed_anything(one.replayed))
    if at.isdecimal():
        if not 1 <= int(at) <= len(numbered):
            raise SpecError(
                f"{option} {at}: no such decision; the record has decisions 1 to {len(numbered)}",
                code="DecisionNotFound",
            )
        return (numbered[int(at) - 1],)
    moment = _parse_moment(at, numbered[0].replayed.seen.now, option)
    before = [one for one in numbered if one.replayed.seen.now <= moment]
    if not before:
        raise SpecError(
            f"{option} {at}: the record begins at {numbered[0].replayed.seen.now}",
            code="DecisionNotFound",
        )
    return (before[-1],)


def _parse_moment(text: str, day: datetime, option: str) -> datetime:
    """Parse a full timestamp, or a time of day on the date that the attempt started."""
    try:
        if "-" not in text:
            text = f"{day:%Y-%m-%d}T{text}"
        moment = datetime.fromisoformat(text)
    except ValueError as error:
        raise SpecError(
            f"{option} {text}: expected a decision number, or a time such as 14:03:27 or"
            " 2026-01-31T14:03:27Z",
            code="InvalidTimestamp",
        ) from error
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)


def decisions_to_dict(
    record: ReplayedAttempt, decisions: Sequence[NumberedDecision]
) -> dict[str, Any]:
    """Return the decisions as JSON-compatible values."""
    return {
        "name": record.name,
        "attempt": record.attempt,
        "outcome": find_outcome(record.replay, record.attempt, record.later_events).to_dict(),
        "notes": list(record.notes),
        "decisions": [explain_decision(record, one) for one in decisions],
    }


def explain_decision(record: ReplayedAttempt, decision: NumberedDecision) -> dict[str, Any]:
    """Return one decision with its rule, its gates and what would have changed it."""
    replayed, rule = decision.replayed, find_deciding_rule(decision.replayed)
    status = replayed.decision.status
    return {
        "number": decision.number,
        "at": replayed.seen.now.isoformat(),
        "equal": not record.difference(decision.number),
        "difference": record.difference(decision.number),
        "events": [
            {"reason": _show(replayed, e.reason), "message": e.message, "code": get_code(e.message)}
            for e in replayed.decision.events
        ],
        "message": status.message,
        "code": get_code(status.message),
        "phase": _show(replayed, status.shown_phase),
        "step": status.step,
        "weight": None if status.is_external else status.live_weight,
        "mirror": None if status.is_external else status.mirror,
        "rule": asdict(rule),
        "gates": [_gate_to_dict(record, *asked) for asked in list_questions(replayed)],
        "otherwise": list(find_counterfactuals(replayed)),
    }


@dataclass(frozen=True, slots=True, kw_only=True)
class DecidingRule:
    """The rule that decided."""

    name: str
    """The stable, machine-readable name from the first release."""
    title: str
    sentence: str


def find_deciding_rule(replayed: ReplayedDecision) -> DecidingRule:
    """Return the first rule that returns a decision."""
    rule = find_rule(replayed.spec, replayed.before, replayed.seen)
    name = rule.__name__
    return DecidingRule(
        name=NAMES_IN_JSON.get(name, name),
        title=name.replace("_", " "),
        sentence=(rule.__doc__ or "").partition("\n")[0],
    )


def list_questions(
    replayed: ReplayedDecision,
) -> Iterator[tuple[ReplayedDecision, Gate, GateQuery, Window]]:
    """Yield each gate that was evaluated in a pass, with its query and window."""
    before = replace(
        replayed.before, objective=replayed.before.get_objective(replayed.seen.comparison)
    )
    queries = build_queries(apply_defaults(replayed.spec), before)
    questions = {one.gate: one for one in queries if one.gate in replayed.decision.status.gates}
    for window in replayed.seen.windows:
        gate = next((gate for gate in replayed.spec.gates if gate.name == window.gate), None)
        if gate is not None and window.gate in questions:
            yield replayed, gate, questions[window.gate], window


def _gate_to_dict(
    record: ReplayedAttempt,
    replayed: ReplayedDecision,
    gate: Gate,
    question: GateQuery,
    window: Window,
) -> dict[str, Any]:
    state = with_baseline(gate.name, replayed.decision.status.gates[gate.name])
    basis, state = {"fromBacktest": True} if state.rests_on_backtest else {}, state.deciding
    evidence, effect = state.evidence, estimate_effect(state.test, state.evidence)
    return {
        "name": gate.name,
        "asked": format_question(gate, question),
        "harmIf": describe_harm(gate),
        "safeIf": describe_goal(gate, state),
        "source": record.sources.get(gate.name, ""),
        "window": format_counts(window),
        "found": explain_gate(state),
        "byUser": state.by_user,
        "burstSize": find_burst_size(evidence.bursts),
        "warningCode": get_code(find_warning(state.test, evidence)),
        "estimate": effect.est,
        "lower": effect.lo,
        "upper": effect.hi,
        "eHarm": evidence.e_harm,
        "eHarmNeeded": 1 / get_overall_test(state.test, evidence).alpha_harm,
        "eSafe": evidence.e_safe,
        "eSafeNeeded": 1 / state.test.alpha_safe,
        **basis,
        "verdict": evidence.verdict.value,
        **({"concern": concern.value} if (concern := get_concern(gate, state)) else {}),
        **segments_to_dict(state),
        **({"bySegment": lines} if (lines := format_segments(state)) else {}),
        "error": state.error,
        "errorCode": get_code(state.error),
    }


def format_question(gate: Gate, question: GateQuery) -> str:
    """Return both hypotheses of a gate."""
    return f"{gate.metric} of {question.candidate}: {describe_verdicts(gate)}"


def format_outcome(record: ReplayedAttempt) -> str:
    """Return one sentence on how the attempt ended, or where it is now."""
    outcome = find_outcome(record.replay, record.attempt, record.later_events)
    return escape_controls(outcome.sentence)


def format_decision(record: ReplayedAttempt, decision: NumberedDecision) -> tuple[str, str]:
    """Return the title and the text of a decision."""
    return _format_title(record, decision), "\n".join(_list_lines(record, decision))


def summarize_decisions(
    record: ReplayedAttempt, decisions: Sequence[NumberedDecision]
) -> Iterator[tuple[str, str]]:
    """Yield the title and the events of each decision, with the evidence for only the main one.

    That is the decision to roll back, or else the last one for which a gate was evaluated.
    """
    judged = [one for one in decisions if any(list_questions(one.replayed))]
    retreats = [one for one in decisions if _starts_rollback(one.replayed)]
    main = next(iter(retreats or judged[-1:]), None)
    for one in decisions:
        lines = (
            _list_lines(record, one, _select_main_gates(one.replayed))
            if one is main
            else (*_list_events(one.replayed), *_list_difference(record, one))
        )
        yield _format_title(record, one), "\n".join(lines)


def _starts_rollback(replayed: ReplayedDecision) -> bool:
    return any(one.reason == "RollingBack" for one in replayed.decision.events)


def _select_main_gates(replayed: ReplayedDecision) -> set[str]:
    """Return the gates that have found something, or else the objectives, or else all."""
    states = replayed.decision.status.gates
    gates = [gate for _, gate, _, _ in list_questions(replayed)]
    findings = [
        gate
        for gate in gates
        if gate.role != GateRole.OBSERVE
        and (
            states[gate.name].deciding.evidence.verdict is Verdict.HARM
            or states[gate.name].error
            or get_concern(gate, states[gate.name].deciding)
        )
    ]
    objectives = [gate for gate in gates if gate.role == GateRole.OBJECTIVE]
    return {gate.name for gate in findings or objectives or gates}


def _format_title(record: ReplayedAttempt, decision: NumberedDecision) -> str:
    now = decision.replayed.seen.now
    after = (now - record.replay[0].seen.now).total_seconds()
    return f"decision {decision.number}, {now:%Y-%m-%d %H:%M:%S} (+{after:.0f} s)"


def _show(replayed: ReplayedDecision, word: str) -> str:
    return LOG_WORDS.get(word, word) if replayed.spec.is_external else word


def _describe_rule(replayed: ReplayedDecision) -> Iterator[str]:
    status, rule = replayed.decision.status, find_deciding_rule(replayed)
    yield f"  now {status.shown_phase}, weight {status.live_weight}, mirror {status.mirror}"
    yield f"  rule '{rule.title}': {rule.sentence}"


def _list_events(replayed: ReplayedDecision) -> Iterator[str]:
    status = replayed.decision.status
    for event in replayed.decision.events:
        yield f"  {_show(replayed, event.reason)}: {event.message}"
    if not replayed.decision.events:
        yield f"  {_show(replayed, status.shown_phase)}: {status.message}"


def _list_lines(
    record: ReplayedAttempt, decision: NumberedDecision, gates: Collection[str] | None = None
) -> Iterator[str]:
    replayed = decision.replayed
    yield from _list_events(replayed)
    yield from () if replayed.decision.status.is_external else _describe_rule(replayed)
    for _, gate, question, window in list_questions(replayed):
        if gates is not None and gate.name not in gates:
            continue
        state = with_baseline(gate.name, replayed.decision.status.gates[gate.name])
        yield f"  gate {gate.name}: {format_question(gate, question)}"
        if source := record.sources.get(gate.name):
            yield f"    query: {source}"
        yield f"    this poll: {format_counts(window)}"
        basis, state = "backtest" if state.rests_on_backtest else "total", state.deciding
        yield f"    {basis}: {explain_gate(state)}"
        if state.evidence.verdict is not Verdict.INCONCLUSIVE:
            alpha = get_overall_test(state.test, state.evidence).alpha_harm
            scope = ", over all segments:" if list_columns(state.evidence) else ""
            yield f"    now{scope} {format_evidence(state.evidence, alpha, state.test.alpha_safe)}"
        yield from (f"    segment {line}" for line in format_segments(state))
    changes = list(find_counterfactuals(replayed))
    for change in changes:
        yield f"  what if: {change}"
    yield from _list_difference(record, decision)


def _list_difference(record: ReplayedAttempt, decision: NumberedDecision) -> Iterator[str]:
    if difference := record.difference(decision.number):
        label = "NOT VERIFIED" if record.is_unverifiable(decision.number) else DIFFERENCE_LABEL
        yield f"  {label}: {difference}"


def format_segments(state: GateState) -> list[str]:
    """Return one line for each segment of a gate."""
    test, lines = state.test, []
    for one in list_findings(test, state.evidence):
        verdict = "unproven" if one.verdict is Verdict.INCONCLUSIVE else one.verdict.value
        figures = format_figures(test, one) if one.labels else "no labels"
        lines.append(
            f"{one.name}: {verdict}{' (thin)' if one.thin else ''}; {one.share:.1%} of the"
            f" predictions; {figures}; tolerance {format_limit(test, one.tolerance)}, margin"
            f" {format_limit(test, one.margin)}"
        )
    return lines


def format_evidence(evidence: Evidence, alpha: float, alpha_safe: float) -> str:
    """Format the current e-values and their thresholds, regardless of earlier verdicts."""
    harm, safe = evidence.e_harm, evidence.e_safe
    return f"harm e={harm:.3g} of {1 / alpha:.3g}, safety e={safe:.3g} of {1 / alpha_safe:.3g}"


def format_counts(window: Window) -> str:
    """Format the counts in a window."""
    if window.error:
        return f"no counts: {window.error}"
    if window.tally is not None:
        return _format_tally(window.tally)
    if (pairs := window.pairs) is not None:
        return _format_pairs(pairs)
    arms = (("candidate", window.candidate), ("stable", window.stable))
    if window.worth is not None and window.candidate is None:
        return _format_errors(*window.worth)
    unit = " users" if window.by_user else ""
    known = [f"{who} {arm.bad:,} of {arm.total:,}{unit}" for who, arm in arms if arm is not None]
    return ", ".join(known) or "metric-specific counts"


def _format_tally(tally: Tally) -> str:
    columns = {"pair": table.PAIRS, "label": table.RECEIVED, "correction": table.CORRECTED}
    counts = ", ".join(
        format_count(round(sum(sums[column] for sums in tally.cohorts.values())), noun)
        for noun, column in columns.items()
    )
    if tally.review and (labels := sum(one.labels for one in tally.review.samples.values())):
        counts += f", and a total of {format_count(labels, 'reviewed row')}"
    return f"{counts} since the start of the attempt" if tally.is_recount else counts


def _format_errors(stable: KpiSums, candidate: KpiSums) -> str:
    """Format the mean errors of both revisions."""
    means = (
        f"{who} mean {f'{one.total / one.count:.4g}' if one.count else 'unknown'} (n={one.count:,})"
        for who, one in (("candidate", candidate), ("stable", stable))
    )
    return ", ".join(means)


def _format_pairs(pairs: Pairs) -> str:
    return f"{pairs.worse:,} lost, {pairs.better:,} won, {pairs.same:,} tied"
