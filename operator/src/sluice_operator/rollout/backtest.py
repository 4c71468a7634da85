"""Judges a candidate's backtest with the gates of the rollout."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from sluice_core.api.gate import OnHarm
from sluice_core.api.metric import VS_ANCHOR, Metric
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.backtest import Backtest, BacktestSums, RefitCheck, RefitResult
from sluice_core.message import Message
from sluice_core.rules_version import CURRENT_RULES, FIRST_RULES, PROOF_RULES
from sluice_core.tally import Tally
from sluice_core.text import format_count
from sluice_core.types import Observation, Verdict
from sluice_judge.backtest import (
    MAX_SUBMISSIONS,
    charge_submission,
    check_live_pairs,
    proves_change,
)
from sluice_judge.evidence import Evidence
from sluice_judge.gates import can_tally
from sluice_judge.label import describe_mismatch
from sluice_judge.outcome import TRADE_OFF, GateOutcome, combine_outcomes, get_proven_concern
from sluice_judge.pair_evidence import FINDINGS, Concern, LabelProblem, PairEvidence
from sluice_judge.pairs.assessment import assess, describe_coverage
from sluice_judge.pairs.findings import (
    CLIPPED,
    describe_label_problem,
    is_clipped,
    list_pair_figures,
)
from sluice_judge.pairs.measure import Figure
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.table import CLASSES
from sluice_judge.pairs.update import update_pairs
from sluice_judge.segment_findings import describe_gaps, find_harmed_segment
from sluice_judge.segments import list_columns
from sluice_judge.verdict import summarize

from sluice_operator.rollout.concerns import accept_limits, find_concerns, needs_proof
from sluice_operator.rollout.gates import WAIVED, find_enforced_gates, get_gate_state
from sluice_operator.rollout.losses import get_earlier_loss
from sluice_operator.rollout.queries import build_tally_query
from sluice_operator.rollout.status import GateBacktest, GateState, Status
from sluice_operator.rollout.users import is_dominated

_OUTDATED = "the gate or the anchor has changed since the backtest; run it again"
UNTRUSTED = (
    "it has no trusted author, which the GovernancePolicy requires; run it again, in a cluster with"
    " the ledger's backtest-token"
)
_WITHOUT_DAYS = "an earlier release ran this backtest without comparing days; run it again"
_WORN_OUT = (
    f"these rows or this candidate have been in {MAX_SUBMISSIONS} backtests already; use newer rows"
)

_ONE_OUTCOME = (
    "nearly all labels have the same outcome; include the rows with other outcomes, or set"
    " labels.default on the gate if their label is empty"
)


def accepts_backtest(spec: Spec, status: Status) -> bool:
    """Return whether a backtest counts for the current candidate."""
    return status.on_trial and not status.going_back and spec.strategy.backtest is not None


def list_backtest_gates(spec: Spec) -> tuple[Gate, ...]:
    """Return the gates that can be judged on past rows."""
    return tuple(one for one in spec.gates if can_tally(one) and not one.name.endswith(VS_ANCHOR))


def find_required_gates(spec: Spec) -> tuple[Gate, ...]:
    """Return the gates that must be Safe for a Safe backtest."""
    names = {gate.name for gate in list_backtest_gates(spec)}
    gates = [gate for gate in find_enforced_gates(spec) if gate.name in names]
    awaited = tuple(gate for gate in gates if needs_proof(spec, gate))
    return awaited or tuple(gate for gate in gates if gate.on_harm is not OnHarm.PAUSE)


def is_judged(spec: Spec, status: Status, backtest: Backtest) -> bool:
    """Return whether every gate has judged this backtest on its current terms."""
    found, required = {}, find_required_gates(spec)
    for gate in list_backtest_gates(spec):
        state = get_gate_state(gate, status)
        past, terms = state.backtest, _list_terms(status, state, is_required=gate in required)
        if past is None or (past.facts.at, past.terms) != (backtest.at, terms):
            return False
        if past.facts.is_untrusted != backtest.is_untrusted:
            return False
        found[gate.name] = past
    has_passed = _has_passed(spec, status, found)
    return all(one.has_passed == has_passed for one in found.values())


def _list_terms(status: Status, state: GateState, *, is_required: bool) -> tuple[str, ...]:
    return ("required" if is_required else "", *list_columns(state.evidence), *status.accepted)


def _has_passed(spec: Spec, status: Status, found: Mapping[str, GateBacktest]) -> bool:
    if any(one.obstacle == UNTRUSTED for one in found.values()):
        return False
    return combine_outcomes(_list_outcomes(spec, status, found))[0] == Verdict.SAFE


def judge_backtest(
    spec: Spec, status: Status, backtest: Backtest, rules: int = CURRENT_RULES
) -> Status:
    """Return the status in which every gate on labelled pairs has judged the backtest."""
    gates, required = list_backtest_gates(spec), find_required_gates(spec)
    if any(one.stable.extent is None for one in backtest.sums):
        if rules >= PROOF_RULES:
            backtest = replace(backtest, against_safe=(*backtest.against_safe, _WITHOUT_DAYS))
        rules = FIRST_RULES  # a sharper test needs the sums by day, which earlier releases omit
    found = {
        one.name: _judge(one, status, backtest, rules, is_required=one in required) for one in gates
    }
    has_passed = _has_passed(spec, status, found)
    states = {
        gate.name: replace(
            get_gate_state(gate, status), backtest=replace(found[gate.name], has_passed=has_passed)
        )
        for gate in gates
    }
    return replace(status, gates={**status.gates, **states})


def _list_outcomes(
    spec: Spec, status: Status, found: Mapping[str, GateBacktest]
) -> list[GateOutcome]:
    """Return what the enforced gates have found, and what users have accepted."""
    required = find_required_gates(spec)

    def build(gate: Gate, one: GateBacktest) -> GateOutcome:
        concern = one.evidence.paired.concern if one.evidence.paired else None
        return GateOutcome(
            gate=gate,
            evidence=one.evidence,
            is_required=gate in required,
            concern=one.concern,
            has_obstacle=bool(one.obstacle),
            is_waived=status.has_accepted(gate.name, *WAIVED),
            is_concern_accepted=concern is not None and status.has_accepted(gate.name, concern),
        )

    return [build(one, found[one.name]) for one in find_enforced_gates(spec) if one.name in found]


def _judge(
    gate: Gate, status: Status, backtest: Backtest, rules: int, *, is_required: bool
) -> GateBacktest:
    state, sums = get_gate_state(gate, status), _find_sums(gate, status, backtest)
    test = charge_submission(state.test, backtest.submission, rules)
    columns = (
        replace(one, segments=(), untagged=0, untagged_waiting=0) for one in state.evidence.segments
    )
    found = GateBacktest(
        facts=replace(backtest, sums=()),
        terms=_list_terms(status, state, is_required=is_required),
        test=test,
        evidence=Evidence(segments=tuple(columns)),
    )
    if sums is None:
        return replace(found, obstacle=_join(backtest.against_safe) or _OUTDATED)
    has_anchor = is_required and status.anchor is not None and not status.has_accepted(gate.name)
    earlier = 0.0 if has_anchor else get_earlier_loss(status, gate.name, state)
    start = accept_limits(status, gate.name, found.evidence, rules)
    evidence = update_pairs(test, start, sums.stable, earlier, rules)
    assert evidence.paired
    found = replace(
        found,
        evidence=evidence,
        total_loss=earlier + evidence.paired.loss,
        is_best=proves_change(test, evidence, is_gain=True),
    )
    found = _apply_doubts(found)
    if has_anchor and evidence.verdict is not Verdict.HARM:
        found = _compare_with_anchor(found, sums.anchor, rules)
    return _drop_accepted(gate.name, status, _finish(found))


def _find_sums(gate: Gate, status: Status, backtest: Backtest) -> BacktestSums | None:
    is_mature = backtest.maturity >= get_gate_state(gate, status).test.maturity
    if not is_mature or backtest.anchor != (status.anchor.name if status.anchor else ""):
        return None
    wanted = gate.metric, build_tally_query(gate, status)
    return next((one for one in backtest.sums if (one.metric, one.query) == wanted), None)


def _apply_doubts(found: GateBacktest) -> GateBacktest:
    """Remove the findings that the rows cannot support."""
    facts, evidence = found.facts, found.evidence
    concern = evidence.paired.concern if evidence.paired else None
    if facts.against_harm and (concern or evidence.verdict is Verdict.HARM):
        return _withhold(found, _join(facts.against_harm), None)
    is_worn_out = facts.submission > MAX_SUBMISSIONS and not evidence.looks_once
    reasons = (*facts.against_safe, *([_WORN_OUT] if is_worn_out else []))
    if reasons and evidence.verdict is not Verdict.HARM:
        return _withhold(found, _join(reasons), concern)
    return found


def _compare_with_anchor(found: GateBacktest, tally: Tally | None, rules: int) -> GateBacktest:
    """Require the margin against the anchor too. A clear loss to it needs an acceptance."""
    facts, is_safe = found.facts, found.evidence.verdict is Verdict.SAFE
    if tally is None:
        why = f"the anchor {facts.anchor} is unusable: {facts.anchor_problem}"
        return _withhold(found, why, Concern.NO_ANCHOR) if is_safe else found
    test = replace(found.test, tolerance=found.test.margin)
    assert found.evidence.paired
    start = Evidence(paired=PairEvidence(accepts_limits=found.evidence.paired.accepts_limits))
    evidence = update_pairs(test, start, tally, 0.0, rules)
    assert evidence.paired
    loss, is_best = evidence.paired.loss, proves_change(test, evidence, is_gain=True)
    found = replace(found, total_loss=loss, is_best=is_best)
    concern = found.evidence.paired.concern if found.evidence.paired else None
    if evidence.e_safe * test.alpha_safe >= 1 or concern not in {None, Concern.SUSPECTED}:
        return found
    why = (
        f"it is not proven to be within the margin of {test.margin:g} of the anchor"
        f" {facts.anchor}, to which it loses about {loss:.3g}"
    )
    has_lost = loss > test.margin / 2 and proves_change(test, evidence, is_gain=False)
    if has_lost and not facts.against_harm:
        return _withhold(found, why, Concern.CUMULATIVE_LOSS)
    return _withhold(found, why, None) if is_safe else found


def _withhold(found: GateBacktest, obstacle: str, concern: Concern | None) -> GateBacktest:
    assert found.evidence.paired
    paired = replace(found.evidence.paired, concern=concern)
    evidence = replace(found.evidence, verdict=Verdict.INCONCLUSIVE, paired=paired)
    return replace(found, evidence=evidence, obstacle=obstacle)


def _finish(found: GateBacktest) -> GateBacktest:
    """Set the concern that stops a rollout, and drop the sums that the segments already have."""
    paired = found.evidence.paired
    assert paired
    groups = {name: one for name, one in paired.tally.groups.items() if name == CLASSES}
    paired = replace(paired, tally=replace(paired.tally, groups=groups))
    concern = get_proven_concern(found.evidence)
    return replace(found, concern=concern, evidence=replace(found.evidence, paired=paired))


def _drop_accepted(gate: str, status: Status, found: GateBacktest) -> GateBacktest:
    """Let live pairs decide again after an acceptance that does not replace the proof."""
    if found.concern and found.concern not in WAIVED and status.has_accepted(gate, found.concern):
        return replace(found, concern=None)
    return found


def update_backtest(spec: Spec, status: Status, seen: Observation) -> Status:
    """Judge a new backtest, and compare a Safe one with the live pairs."""
    if seen.backtest is not None:
        status = judge_backtest(spec, status, seen.backtest, seen.rules)
    if not status.on_trial or not any(state.backtest for state in status.gates.values()):
        return status
    if seen.clearance is not None:
        status = _discount_untrusted(spec, status)
    is_wanted = accepts_backtest(spec, status)
    gates = {
        name: replace(state, backtest=_check_live(spec, status, name) if is_wanted else None)
        for name, state in status.gates.items()
    }
    return replace(status, gates=gates)


def _discount_untrusted(spec: Spec, status: Status) -> Status:
    """Let an untrusted backtest stop a candidate, but never replace live labels.

    Its findings have their own concern, because accepting any other waives or relaxes the gate.
    """
    pausing = {gate.name for gate in spec.gates if gate.on_harm is OnHarm.PAUSE}

    def discount(gate: str, past: GateBacktest | None) -> GateBacktest | None:
        if past is None or not past.facts.is_untrusted or past.evidence.paired is None:
            return past
        past = replace(past, has_passed=False, is_best=False, matches_live=None)
        is_harm = past.evidence.verdict is Verdict.HARM
        if is_harm and gate not in pausing:
            return replace(past, obstacle=past.obstacle or UNTRUSTED)
        claim = past.claim or (Concern.HARM if is_harm else past.concern)
        is_open = claim and not status.has_accepted(gate, claim, Concern.UNTRUSTED)
        concern = Concern.UNTRUSTED if is_open else None
        return replace(_withhold(past, UNTRUSTED, concern), concern=concern, claim=claim)

    gates = {
        name: replace(one, backtest=discount(name, one.backtest))
        for name, one in status.gates.items()
    }
    return replace(status, gates=gates)


def _check_live(spec: Spec, status: Status, gate: str) -> GateBacktest | None:
    """Keep a match until live pairs contradict it, so that the last few pairs cannot undo it."""
    state = status.gates[gate]
    past = state.backtest and _drop_accepted(gate, status, state.backtest)
    if past is None or not past.is_safe:
        return past
    is_required = any(one.name == gate for one in find_required_gates(spec))
    if past.terms != _list_terms(status, state, is_required=is_required):
        return None  # the gate was removed, or the ledger is unavailable
    is_multiclass = status.objective is not None and status.objective.positive is None
    found = (
        None
        if is_dominated(state)
        else check_live_pairs(past.test, past.evidence, state.evidence, is_multiclass=is_multiclass)
    )
    return past if found is None and past.matches_live else replace(past, matches_live=found)


def _join(reasons: tuple[str, ...]) -> str:
    return ". ".join(one.removesuffix(".") for one in reasons)


@dataclass(frozen=True, slots=True)
class BacktestFinding:
    """The result of a whole backtest."""

    facts: Backtest
    verdict: str
    """A `Verdict`, or `TRADE_OFF`."""
    reason: str
    refit: RefitCheck | None = None

    @property
    def message(self) -> Message:
        """One sentence with the verdict and its reason."""
        labels = f" on {format_count(self.facts.labels, 'label')}" if self.facts.labels else ""
        result = "found a trade-off" if self.verdict == TRADE_OFF else f"is {self.verdict}"
        result = "proved harm" if self.verdict == Verdict.HARM else result
        text = f"The backtest{labels} {result}: {self.reason.removesuffix('.')}"
        if self.refit:
            refit = f"The candidate {self.refit.describe()}"
            text = f"{text}. {refit}" if self.facts.labels else refit
        return Message("Backtested", text, verdict=self.verdict, labels=self.facts.labels)


def summarize_backtest(spec: Spec, status: Status) -> BacktestFinding | None:
    """Return the result of the attempt's backtest, if the gates have judged one."""
    states = ((gate.name, get_gate_state(gate, status)) for gate in list_backtest_gates(spec))
    found = {name: state.backtest for name, state in states if state.backtest}
    if not found:
        return None
    verdict, name = combine_outcomes(_list_outcomes(spec, status, found))
    reason = _give_reason(name, found[name]) if name else "no enforced gate uses labels"
    if verdict == Verdict.SAFE and any(one.obstacle == UNTRUSTED for one in found.values()):
        verdict, reason = Verdict.INCONCLUSIVE.value, UNTRUSTED  # a user has waived its gates
    first = next(iter(found.values()))
    refit = first.refit or first.facts.refit
    if refit and refit.result is RefitResult.ROUTINE and (concerns := find_concerns(spec, status)):
        gate, concern = next(iter(concerns.items()))
        why = f"gate {gate} {FINDINGS[concern]}"
        refit = replace(refit, result=RefitResult.UNUSUAL, reason=why)
    return BacktestFinding(first.facts, verdict, reason, refit)


def _give_reason(name: str, found: GateBacktest) -> str:
    if found.obstacle == UNTRUSTED and (found.concern or found.evidence.verdict is Verdict.HARM):
        return f"{_give_reason(name, replace(found, obstacle=''))}; its author is not trusted"
    if found.obstacle and found.concern in {None, Concern.NO_ANCHOR, Concern.CUMULATIVE_LOSS}:
        return found.obstacle
    figures = ", ".join(
        f"{one.name} {_format_value(one, one.candidate)} vs {_format_value(one, one.stable)}"
        for one in list_pair_figures(found.test, found.evidence)[:2]
    )
    finding = f"{FINDINGS[found.claim or found.concern]}, with" if found.concern else "measured"
    text = (
        f"gate {name} {finding} {figures} for stable"
        if figures
        else f"gate {name} has no usable labels"
    )
    coverage = describe_coverage(found.test, found.evidence)
    return "; ".join(filter(None, (describe_gate(found, text), coverage)))


def _format_value(figure: Figure, value: float) -> str:
    text = format(value, ".1%" if figure.is_share else ".4g")
    return f"{float(text):,.0f}" if "e+0" in text else text


def describe_gate(found: GateBacktest, figures: str = "") -> str:
    """Give one gate's figures, and what it lacks for a verdict."""
    test, evidence = found.test, found.evidence
    if evidence.paired is None:
        return "not judged"
    figures = figures or summarize(test, evidence)
    is_earlier = evidence.paired.rules < PROOF_RULES and test.kind == Metric.MEAN_ABSOLUTE_ERROR
    if evidence.samples and (is_earlier or is_clipped(test, evidence)) and CLIPPED not in figures:
        figures += CLIPPED
    if evidence.verdict is Verdict.HARM:
        segment = find_harmed_segment(test, evidence)
        return f"{figures}; most clearly worse for {segment.name}" if segment else figures
    need, assessment = "", assess(test, evidence)
    if evidence.verdict is Verdict.INCONCLUSIVE and not (found.obstacle or found.concern):
        unit = "positives" if MEASURES[test.kind].only_positives else "labels"
        is_uniform = evidence.paired.problem is LabelProblem.ONE_OUTCOME
        problem = _ONE_OUTCOME if is_uniform else describe_label_problem(test, evidence)
        need = describe_mismatch(test, evidence) or problem
        need = need or assessment.need or f"a verdict needs more {unit}"
    return "; ".join(
        filter(None, (figures, need, assessment.period, describe_gaps(test, evidence)))
    )
