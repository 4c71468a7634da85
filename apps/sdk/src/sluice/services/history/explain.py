"""Explains the decisions of one attempt, as text and as JSON."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from sluice_core.api.metric import GateRole
from sluice_core.api.v1alpha1 import Gate
from sluice_core.errors import SpecError
from sluice_core.message import get_code
from sluice_core.phase import LOG_WORDS
from sluice_core.tally import Tally
from sluice_core.text import escape_controls, format_count
from sluice_core.types import KpiSums, Pairs, Verdict, Window
from sluice_judge.explain.result import flatten_explanation
from sluice_judge.pairs import table
from sluice_operator.controller.figures import describe_gates
from sluice_operator.controller.model_names import name_models
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.rules import NAMES_IN_JSON

from sluice.services.history.counterfactual import changed_anything, find_counterfactuals
from sluice.services.history.outcome import find_outcome
from sluice.services.history.source import ReplayedAttempt
from sluice.services.rollouts.hypotheses import describe_goal, describe_harm, describe_verdicts

DIFFERENCE_LABEL = "DIFFERS from what was recorded"
_STATISTICS = re.compile(r" \(e-value [^()]*\)|\n    (query|this poll|now)\b.*")
"""The parts of a decision that a summary omits."""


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
        **(flatten_explanation(record.why) if record.why else {}),
        "notes": list(record.notes),
        "decisions": [explain_decision(record, one) for one in decisions],
    }


def explain_decision(record: ReplayedAttempt, decision: NumberedDecision) -> dict[str, Any]:
    """Return one decision with its rule, its gates and what would have changed it."""
    replayed, status = decision.replayed, decision.replayed.decision.status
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
        "rule": _rule_to_dict(replayed),
        "gates": [_gate_to_dict(record, replayed, *one) for one in list_gates(replayed)],
        "otherwise": list(find_counterfactuals(replayed)),
    }


def _rule_to_dict(replayed: ReplayedDecision) -> dict[str, str]:
    """Return the rule that decided. Its `name` is that of the first release."""
    name, sentence = replayed.decision.rule
    title = name.replace("_", " ")
    return {"name": NAMES_IN_JSON.get(name, name), "title": title, "sentence": sentence}


def list_gates(replayed: ReplayedDecision) -> Iterator[tuple[Gate, Window, Mapping[str, Any]]]:
    """Yield each gate that was evaluated in a pass, with its window and its figures."""
    spec, seen, status = replayed.spec, replayed.seen, replayed.decision.status
    figures = replayed.recorded and replayed.recorded.figures
    found = figures["gates"] if figures else describe_gates(spec, replayed.before, seen, status)
    earlier = {"asOf": figures["at"]} if figures and figures["at"] != seen.now.isoformat() else {}
    gates = {gate.name: gate for gate in spec.gates if gate.name in found.keys() & status.gates}
    for window in (one for one in seen.windows if one.gate in gates):
        yield gates[window.gate], window, found[window.gate] | earlier


def _gate_to_dict(
    record: ReplayedAttempt,
    replayed: ReplayedDecision,
    gate: Gate,
    window: Window,
    figures: Mapping[str, Any],
) -> dict[str, Any]:
    return {
        "name": gate.name,
        "asked": _format_question(gate, figures["candidate"]),
        "harmIf": describe_harm(gate),
        "safeIf": describe_goal(gate, replayed.decision.status.gates[gate.name].deciding),
        "source": record.sources.get(gate.name, ""),
        "window": format_counts(window),
        **{key: one for key, one in figures.items() if key not in {"candidate", "hasColumns"}},
    }


def _format_question(gate: Gate, candidate: str) -> str:
    """Return both hypotheses of a gate."""
    return f"{gate.metric} of {candidate}: {describe_verdicts(gate)}"


def format_outcome(record: ReplayedAttempt) -> str:
    """Return one sentence on how the attempt ended, or where it is now."""
    outcome = find_outcome(record.replay, record.attempt, record.later_events)
    return escape_controls(outcome.sentence)


def format_decision(record: ReplayedAttempt, decision: NumberedDecision) -> tuple[str, str]:
    """Return the title and the text of a decision."""
    lines = *_list_lines(record, decision), *_list_difference(record, decision)
    return _format_title(record, decision), "\n".join(lines)


def summarize_decisions(
    record: ReplayedAttempt, decisions: Sequence[NumberedDecision]
) -> Iterator[tuple[str, str]]:
    """Yield the title and the events of each decision, with the evidence for only the main one.

    That is the decision to roll back, or else the last one for which a gate was evaluated. The
    text has no queries or e-values, and names models instead of revisions.
    """
    judged = (one for one in reversed(decisions) if any(list_gates(one.replayed)))
    retreats = (one for one in decisions if _starts_rollback(one.replayed))
    main = next(retreats, None) or next(judged, None)
    for one in decisions:
        gates = _select_main_gates(one.replayed) if one is main else None
        lines = _list_events(one.replayed) if gates is None else _list_lines(record, one, gates)
        text = _STATISTICS.sub("", "\n".join(lines))
        for revision, model in name_models(one.replayed.decision.status).items():
            text = text.replace(revision, model)
        yield _format_title(record, one), "\n".join((text, *_list_difference(record, one)))


def _starts_rollback(replayed: ReplayedDecision) -> bool:
    return any(one.reason == "RollingBack" for one in replayed.decision.events)


def _select_main_gates(replayed: ReplayedDecision) -> set[str]:
    """Return the gates that have found something, or else the objectives, or else all."""
    evaluated = list(list_gates(replayed))
    gates = [gate for gate, _, _ in evaluated]
    findings = [
        gate
        for gate, _, found in evaluated
        if gate.role != GateRole.OBSERVE
        and (found["verdict"] == Verdict.HARM or found["error"] or "concern" in found)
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
    status, rule = replayed.decision.status, _rule_to_dict(replayed)
    yield f"  now {status.shown_phase}, weight {status.live_weight}, mirror {status.mirror}"
    yield f"  rule '{rule['title']}': {rule['sentence']}"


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
    for gate, window, found in list_gates(replayed):
        if gates is not None and gate.name not in gates:
            continue
        yield f"  gate {gate.name}: {_format_question(gate, found['candidate'])}"
        if source := record.sources.get(gate.name):
            yield f"    query: {source}"
        yield f"    this poll: {format_counts(window)}"
        yield from _list_findings(found)
    changes = list(find_counterfactuals(replayed))
    for change in changes:
        yield f"  what if: {change}"


def _list_difference(record: ReplayedAttempt, decision: NumberedDecision) -> Iterator[str]:
    if difference := record.difference(decision.number):
        label = "NOT VERIFIED" if record.is_unverifiable(decision.number) else DIFFERENCE_LABEL
        yield f"  {label}: {difference}"


def _list_findings(found: Mapping[str, Any]) -> Iterator[str]:
    basis = "backtest" if "fromBacktest" in found else "total"
    if earlier := found.get("asOf"):
        basis += f" at {datetime.fromisoformat(earlier):%H:%M:%S}"
    yield f"    {basis}: {found['found']}"
    if found["verdict"] != Verdict.INCONCLUSIVE:
        harm = f"harm e={found['eHarm']:.3g} of {found['eHarmNeeded']:.3g}"
        safe = f"safety e={found['eSafe']:.3g} of {found['eSafeNeeded']:.3g}"
        yield f"    now{', over all segments:' if found['hasColumns'] else ''} {harm}, {safe}"
    yield from (f"    segment {line}" for line in found.get("bySegment", ()))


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
