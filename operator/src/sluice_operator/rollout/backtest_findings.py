"""Summarizes how the gates have judged a backtest."""

from dataclasses import dataclass, replace

from sluice_core.api.metric import Metric
from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import Backtest, RefitCheck, RefitResult
from sluice_core.message import Message
from sluice_core.rules_version import PROOF_RULES
from sluice_core.text import format_count
from sluice_core.types import Verdict
from sluice_judge.label import describe_mismatch
from sluice_judge.outcome import TRADE_OFF, combine_outcomes
from sluice_judge.pair_evidence import FINDINGS, Concern, LabelProblem
from sluice_judge.pairs.assessment import assess, describe_coverage
from sluice_judge.pairs.findings import (
    CLIPPED,
    describe_label_problem,
    is_clipped,
    list_pair_figures,
)
from sluice_judge.pairs.measure import Figure
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.segment_findings import describe_gaps, find_harmed_segment
from sluice_judge.verdict import summarize

from sluice_operator.rollout.backtest import (
    UNTRUSTED,
    list_backtest_gates,
    list_outcomes,
)
from sluice_operator.rollout.concerns import find_concerns
from sluice_operator.rollout.gates import get_gate_state
from sluice_operator.rollout.status import GateBacktest, Status

_ONE_OUTCOME = (
    "nearly all labels have the same outcome; include the rows with other outcomes, or set"
    " labels.default on the gate if their label is empty"
)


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
    verdict, name = combine_outcomes(list_outcomes(spec, status, found))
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
