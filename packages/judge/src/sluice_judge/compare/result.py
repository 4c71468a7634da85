"""The result of a comparison."""

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any, Final, Self

import numpy as np
from sluice_core.tally import ModelObjective
from sluice_core.types import Verdict

from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.label import describe_mismatch
from sluice_judge.outcome import TRADE_OFF, GateOutcome, combine_outcomes
from sluice_judge.pair_evidence import FINDINGS, LabelProblem
from sluice_judge.pairs.assessment import Assessment, assess, format_loss
from sluice_judge.pairs.findings import describe_label_problem, list_pair_figures
from sluice_judge.pairs.measure import Figure
from sluice_judge.pairs.rows import is_present
from sluice_judge.pairs.sample import UsableTally
from sluice_judge.segment_findings import (
    SegmentFinding,
    describe_gaps,
    find_harmed_segment,
    format_figures,
    list_findings,
)
from sluice_judge.tables import PairTable
from sluice_judge.verdict import summarize

_LABEL_PROBLEMS: Final[dict[LabelProblem | None, str]] = {
    LabelProblem.ONE_OUTCOME: (
        "a verdict needs more labels of each outcome, because one has almost none"
    ),
    LabelProblem.SELECTIVE: (
        "which rows have a label depends on the predictions, so add the missing labels"
    ),
}
"""The remedies for a table, which has no gate to edit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DailyLoss:
    """The loss on one day in UTC. In a long table, it covers the days until the next entry."""

    day: str
    labels: int
    loss: float


@dataclass(frozen=True, slots=True, kw_only=True)
class GateResult(Assessment):
    """What one gate has found."""

    name: str
    metric: str
    verdict: str
    concern: str | None
    is_required: bool
    """Whether the gate must be Safe. Other gates only have to find nothing."""
    objects: bool
    """Whether the gate keeps the comparison from being Safe."""
    margin: float
    tolerance: float
    """Safe requires `high` to be below the margin, and Harm `low` to be above the tolerance."""
    figures: tuple[Figure, ...]
    segments: tuple[SegmentFinding, ...]
    message: str


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """The verdict on a candidate, with the findings of each gate."""

    verdict: str
    """`Safe`, `Harm`, `TradeOff` or `Inconclusive`."""
    message: str
    """The reason for the verdict."""
    need: str
    """What an Inconclusive comparison lacks."""
    coverage: str
    """The days and groups to which the verdict applies."""
    objective: str
    positive: str | None
    rows: int
    labels: int
    gates: tuple[GateResult, ...]
    """The gate on the objective's main metric is first."""
    days: tuple[DailyLoss, ...]
    """The losses of the first gate."""

    def to_dict(self) -> dict[str, Any]:
        """Return the values as `sluice compare -o json` prints them."""
        values = asdict(self)
        for gate in values["gates"]:
            gate["figures"] = [one._asdict() for one in gate["figures"]]
        return values

    def withhold_safety(self, reason: str, need: str) -> Self:
        """Return the result for rows that cannot prove safety."""
        if self.verdict not in {Verdict.SAFE, Verdict.INCONCLUSIVE}:
            return self
        need, verdict = _join(need, self.need), Verdict.INCONCLUSIVE.value
        gates = tuple(
            replace(one, verdict=verdict, objects=one.is_required, message=reason)
            if one.verdict == Verdict.SAFE
            else one
            for one in self.gates
        )
        return replace(self, verdict=verdict, message=_join(reason, need), need=need, gates=gates)


def build_comparison(
    table: PairTable, objective: ModelObjective, outcomes: Sequence[GateOutcome]
) -> Comparison:
    """Return the result of these gates."""
    verdict, name = combine_outcomes(outcomes)
    gates = tuple(map(_build_gate, outcomes))
    deciding = [one.name for one in gates].index(str(name))
    reason = _give_reason(outcomes[deciding], gates[deciding])
    if verdict == TRADE_OFF and gates[deciding].verdict == Verdict.HARM:
        reason = _join(reason, "this is not the main metric, so decide whether you accept the loss")
    return Comparison(
        verdict=verdict,
        message=reason,
        need=gates[deciding].need,
        coverage=gates[0].coverage,
        objective=objective.goal,
        positive=objective.positive,
        rows=len(table.labels),
        labels=int(is_present(table.labels).sum()),
        gates=gates,
        days=() if gates[0].loss is None else tuple(_iter_days(outcomes[0])),
    )


def _build_gate(outcome: GateOutcome) -> GateResult:
    gate, evidence, test = outcome.gate, outcome.evidence, build_hypotheses(outcome.gate)
    found, figures = assess(test, evidence), list_pair_figures(test, evidence)
    if outcome.objects and evidence.verdict is Verdict.INCONCLUSIVE and not outcome.concern:
        problem = _find_label_problem(test, evidence)
    else:
        problem = ""
    if problem is not None:
        found = replace(found, need=problem, more_labels=0, more_days=0, more_groups=0)
    elif not found.need:
        found = replace(found, need="a verdict needs more labels")
    return GateResult(
        **asdict(found),
        name=gate.name,
        metric=gate.metric.value,
        verdict=evidence.verdict.value,
        concern=outcome.concern,
        is_required=outcome.is_required,
        objects=outcome.objects,
        margin=test.margin,
        tolerance=test.tolerance,
        figures=tuple(
            one._replace(stable=float(one.stable), candidate=float(one.candidate))
            for one in figures
        ),
        segments=tuple(list_findings(test, evidence)),
        message=str(summarize(test, evidence)),
    )


def _find_label_problem(test: GateHypotheses, evidence: Evidence) -> str | None:
    assert evidence.paired
    problem = _LABEL_PROBLEMS.get(evidence.paired.problem) or describe_label_problem(test, evidence)
    return str(describe_mismatch(test, evidence) or problem) or None


def _give_reason(outcome: GateOutcome, gate: GateResult) -> str:
    evidence, test = outcome.evidence, build_hypotheses(outcome.gate)
    noun = gate.figures[0].name if gate.figures else gate.metric
    if outcome.concern:
        return _join(f"gate {gate.name} {FINDINGS[outcome.concern]}", gate.period, gate.message)
    if evidence.verdict is Verdict.HARM:
        return _explain_harm(test, evidence, gate, noun)
    if evidence.verdict is Verdict.INCONCLUSIVE:
        lacks_units = bool(gate.more_days or gate.more_groups)
        is_explained = lacks_units if gate.high is None else gate.high >= gate.margin
        details = "" if is_explained or not gate.figures else gate.message
        estimate = _describe_estimate(test, gate) if is_explained and gate.high is None else ""
        finding = _join(f"gate {gate.name} is undecided on {noun}", estimate, gate.need, details)
    elif gate.high is None:
        finding = f"the candidate loses less than {format_loss(test, gate.margin)} in {noun}"
    elif gate.high < 0:
        finding = f"the candidate improves {noun} by at least {format_loss(test, -gate.high)}"
    else:
        high, margin = (format_loss(test, one) for one in (gate.high, gate.margin))
        finding = f"the candidate loses at most {high} in {noun}, and the margin is {margin}"
    return _join(
        finding,
        gate.period and f"in its worst period, {gate.period}",
        describe_gaps(test, evidence),
    )


def _explain_harm(test: GateHypotheses, evidence: Evidence, gate: GateResult, noun: str) -> str:
    if gate.low is not None and gate.low >= gate.tolerance:
        low, tolerance = (format_loss(test, one) for one in (gate.low, gate.tolerance))
        return f"the candidate loses at least {low} in {noun}, and the tolerance is {tolerance}"
    if segment := find_harmed_segment(test, evidence):
        return f"the candidate is worse for {segment.name}: {format_figures(test, segment)}"
    if gate.loss is not None and gate.loss > test.gross_loss:
        loss, gross = (format_loss(test, one) for one in (gate.loss, test.gross_loss))
        return (
            f"the candidate loses {loss} in {noun} on these rows, and a loss above {gross} is"
            " harm however much days or groups differ"
        )
    if evidence.paired and UsableTally.read(test, evidence.paired).selection.bounded.any():
        return f"the candidate is worse in {noun}, even if every missing label favours it"
    return f"the candidate is worse by gate {gate.name}; {gate.message}"


def _describe_estimate(test: GateHypotheses, gate: GateResult) -> str:
    if not gate.loss:
        return ""
    change = f"{'loses' if gate.loss > 0 else 'gains'} {format_loss(test, abs(gate.loss))}"
    unit = "days" if gate.more_days else "groups"
    return f"the candidate {change} on these rows, but other {unit} could differ too much"


def _iter_days(outcome: GateOutcome) -> Iterator[DailyLoss]:
    test, paired = build_hypotheses(outcome.gate), outcome.evidence.paired
    assert paired
    assert paired.tally.extent
    usable = UsableTally.read(test, paired)
    for day, sums in paired.tally.days.items():
        count, stable, candidate = sums[3:]
        if count:
            part = replace(usable.sample, cohorts=np.array([[count, stable, candidate, 0, 0, 0]]))
            yield DailyLoss(
                day=str(np.datetime64(paired.tally.extent.first_day + day, "D")),
                labels=round(count),
                loss=usable.measure.estimate_loss(test, part),
            )


def _join(*parts: str) -> str:
    return "; ".join(filter(None, parts))
