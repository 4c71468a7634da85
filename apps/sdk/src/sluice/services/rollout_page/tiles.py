"""A tile for each gate and segment. Verdicts come from the record, never from the bounds."""

import math
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from sluice_core.api.metric import METRICS, RATIO_BY_CONSTANT, get_baseline
from sluice_core.api.status import GateStatus, ModelDeploymentStatus
from sluice_core.api.v1alpha1 import Comparison, Gate, GateRole, Metric
from sluice_judge.gates import build_hypotheses
from sluice_judge.pairs.findings import list_pair_figures
from sluice_judge.pairs.measure import Figure
from sluice_judge.segment_findings import format_limit
from sluice_judge.segments import get_overall_test, get_segment_alpha, list_columns
from sluice_operator.controller.status import gate_to_dict
from sluice_operator.rollout.segment_columns import supports_segments
from sluice_operator.rollout.status import GateState
from sluice_ui.charts import Chart, Rule
from sluice_ui.formats import format_number, format_percent

from sluice.services.history.outcome import describe_proven_harm
from sluice.services.messages.durations import format_seconds
from sluice.services.rollout_page import charts
from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.series import GatePoint
from sluice.services.rollouts.gate_line import (
    SHARE_METRICS,
    GateLine,
    describe_concern,
    describe_gate,
)
from sluice.services.rollouts.hypotheses import describe_goal, describe_harm

MAX_FIGURES: Final = 6
"""Of many classes, those that lose the most recall are shown."""
MAX_SEGMENT_TILES: Final = 6
"""Further segments of a gate are rows in a table."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EvidenceBar:
    """An e-value on its way to the threshold of a verdict."""

    label: str
    value: float
    needed: float
    colour: str

    @property
    def fraction(self) -> float:
        """The position on a log scale from 1 to the threshold."""
        return min(math.log(max(self.value, 1.0)) / math.log(self.needed), 1.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentTile:
    """One segment of a gate."""

    name: str
    verdict: str
    is_thin: bool
    facts: Sequence[tuple[str, str]]
    bar: EvidenceBar | None
    chart: Chart | None


@dataclass(frozen=True, slots=True, kw_only=True)
class GateTile:
    """One gate. Its definition is unknown if neither the record nor the spec has it."""

    status: GateStatus
    """The gate as a ModelDeployment's status shows it."""
    line: GateLine
    sentence: str = ""
    note: str = ""
    """Explains an estimate that could be misread."""
    is_awaited: bool = False
    concern: str = ""
    """The label of a finding that pauses the rollout instead of rolling it back."""
    facts: Sequence[tuple[str, str]] = ()
    figures: Sequence[Figure] = ()
    """Both models' values, such as recall and precision."""
    bars: Sequence[EvidenceBar] = ()
    chart: Chart | None = None
    compares: bool = False
    """Whether the chart shows a difference between two models, instead of one model's value."""
    more_charts: Sequence[Chart] = ()
    segments: Sequence[SegmentTile] = ()

    @property
    def baseline(self) -> str:
        """The label of the model that the gate compares the candidate with."""
        return get_baseline(self.status.name).removeprefix("the ")

    @property
    def is_deciding(self) -> bool:
        """Whether the gate has proven harm, and that causes a rollback."""
        is_enforced = self.status.role != GateRole.OBSERVE
        return self.status.verdict == "Harm" and is_enforced and not self.concern

    @property
    def is_quiet(self) -> bool:
        """Whether the gate neither holds the rollout nor has found anything."""
        return self.line.is_quiet and not self.is_awaited

    @property
    def is_notable(self) -> bool:
        """Whether the gate explains the state of the rollout, or has a problem."""
        has_warning = self.status.warning_code or self.status.unjudged_columns
        return bool(self.is_awaited or has_warning or self.line.tone in {"bad", "warn"})


def build_tiles(
    record: AttemptRecord,
    gates: Sequence[GateStatus],
    awaited: Collection[str] = (),
    status: ModelDeploymentStatus | None = None,
) -> list[GateTile]:
    """Return the tiles for gates in the format of a status, with the deciding ones first."""
    defined = {gate.name: gate for gate in record.spec.gates} if record.spec else {}
    marks = charts.list_marks(record)
    tiles = [
        _build_tile(record, defined[shown.name], shown, marks, status)
        if shown.name in defined
        else GateTile(
            status=shown, line=describe_gate(shown, status), facts=_list_facts(shown, None)
        )
        for shown in gates
    ]
    tiles = [
        replace(
            one,
            is_awaited=one.status.name in awaited and one.status.verdict != "Safe",
            concern=describe_concern(one.status, status.accepted if status else ()),
        )
        for one in tiles
    ]
    steps = record.spec.strategy.plan if record.spec else ()
    required = {name for step in steps if step.analysis for name in step.analysis.gates}
    return sorted(
        tiles,
        key=lambda one: (
            not one.is_deciding,
            not one.concern,
            not one.is_awaited,
            one.status.verdict != "Harm",
            one.status.role != GateRole.OBJECTIVE,
            one.status.name not in required,
            not one.status.samples,
        ),
    )


def list_final_gates(record: AttemptRecord) -> Iterator[GateStatus]:
    """Yield each gate's last recorded evidence, in the format of a status."""
    decided = {gate["name"]: (one.at, gate) for one in record.decisions for gate in one.gates}
    defined = {gate.name: gate for gate in record.spec.gates} if record.spec else {}
    for name in {**defined, **decided}:
        gate, state = defined.get(name), record.states.get(name)
        saved = gate_to_dict(gate, state) if gate else {}
        at, last = decided.get(name, (None, saved))
        is_newer = state is not None and state.seen_at and at and state.seen_at >= at
        if not (saved and (is_newer or saved.get("eHarm") == last.get("eHarm"))):
            # the next attempt started before the evidence was saved
            kept = ("role", "metric", "concern")
            saved = {key: one for key, one in saved.items() if key in kept} | dict(last)
        yield GateStatus.model_validate(saved)


def _build_tile(
    record: AttemptRecord,
    gate: Gate,
    shown: GateStatus,
    marks: list[Rule],
    status: ModelDeploymentStatus | None,
) -> GateTile:
    state = record.states.get(gate.name) or GateState(test=build_hypotheses(gate))
    if state.seen_at and not state.error:
        record.series.add_point(gate.name, state.seen_at.timestamp(), GatePoint.from_state(state))
    state = state.deciding
    unit, points = charts.find_unit(gate), record.series.list_points(gate.name)
    harm, safety = (
        1 / get_overall_test(state.test, state.evidence).alpha_harm,
        1 / state.test.alpha_safe,
    )
    has_segments = bool(list_columns(state.evidence))
    segment = 1 / get_segment_alpha(state.test, state.evidence) if has_segments else None
    waits = gate.labels or gate.kpi
    maturity = format_seconds(waits.maturity.total_seconds()) if waits else ""
    tile = GateTile(
        status=shown,
        line=describe_gate(shown, status, maturity=maturity),
        sentence=_describe_verdict(gate, state, shown),
        figures=list_pair_figures(state.test, state.evidence)[:MAX_FIGURES],
        note=_explain_estimate(gate, state, shown),
        facts=_list_facts(shown, unit),
        segments=list(_build_segments(gate, shown, segment, points, marks)),
    )
    if not shown.samples or shown.e_harm is None or shown.e_safe is None:
        return tile
    colour = "good" if tile.line.tone == "good" else "muted"
    more = (
        charts.draw_rates(gate, points, marks),
        charts.draw_evidence(points, marks, harm, safety, segment),
    )
    kind = "Overall evidence" if tile.segments else "Evidence"
    bars = [
        EvidenceBar(label=f"{kind} of harm", value=shown.e_harm, needed=harm, colour="bad"),
        EvidenceBar(label=f"{kind} of safety", value=shown.e_safe, needed=safety, colour=colour),
    ]
    if gate.metric is Metric.PREDICTED_TOTAL:  # it has no test of harm
        del bars[0]
    if of_segments := [one.bar for one in tile.segments if one.bar]:
        worst = max(of_segments, key=lambda bar: bar.value)
        bars.insert(0, replace(worst, label="Evidence of harm in the worst segment"))
    if shown.from_backtest:  # it has no course over time
        return replace(tile, bars=bars)
    chart = charts.draw_estimate(unit, points, marks)
    if gate.comparison is Comparison.RELATIVE and METRICS[gate.metric].predicate:
        chart = replace(chart, empty=f"No ratio until stable has {METRICS[gate.metric].noun}")
    return replace(
        tile,
        bars=bars,
        chart=replace(chart, title=f"{chart.title}, over all segments") if tile.segments else chart,
        compares=unit.no_change is not None and gate.metric not in RATIO_BY_CONSTANT,
        more_charts=[one for one in more if one is not None],
    )


def _describe_verdict(gate: Gate, state: GateState, shown: GateStatus) -> str:
    verdict = shown.verdict
    if verdict == "Harm":
        harm = describe_harm(gate, is_brief=True)
        if state.evidence.verdict == verdict:
            harm = describe_proven_harm(gate, state, is_brief=True)
        elif supports_segments(gate) and gate.by != ():  # only saved evidence has the segments
            harm += ", overall or in a segment"
        return f"The candidate {harm}."
    if verdict == "Safe" and not (shown.wait or shown.concern):
        return f"The candidate {describe_goal(gate, state)}."
    if shown.wait:
        return f"This step must prove that the candidate {describe_goal(gate, state)}."
    return f"It is not proven that the candidate {describe_goal(gate, state)}."


def _explain_estimate(gate: Gate, state: GateState, shown: GateStatus) -> str:
    if state.evidence.paired and state.evidence.paired.tally.matches_flags:
        baseline = get_baseline(gate.name).capitalize()
        return f"{baseline}'s threshold is moved here, so that both models flag as many rows."
    wait = shown.wait
    if wait and (wait.progress or 0) >= 1 and wait.samples < wait.min_samples:
        return "Good bounds are not enough: the step also needs its minimum number of samples."
    is_by_bin = gate.metric is Metric.FEATURE_DRIFT or (
        gate.metric is Metric.PREDICTION_SHIFT and gate.comparison is Comparison.RELATIVE
    )
    if not is_by_bin or shown.estimate != 0 or shown.verdict == "Harm":
        return ""
    return (
        "The estimate describes a single class or bin, which is still empty for the candidate."
        " That is common for a rare one, and is not proof of harm."
    )


def _format_briefly(value: float, style: Callable[[float], str]) -> str:
    """Format a value, with fewer digits for a percentage that is close to zero."""
    if not style(value).endswith("%"):
        return style(value)
    return style(round(value, 4) or round(float(f"{value:.1g}"), 6))


def _list_facts(shown: GateStatus, unit: charts.Unit | None) -> list[tuple[str, str]]:
    title = "Samples in the backtest" if shown.from_backtest else "Samples in all steps"
    facts = [(title, format_number(shown.samples))]
    if not shown.samples:
        return facts
    style = unit.format if unit else format_number
    estimate, lower, upper = (
        None if value is None else _format_briefly(value, style)
        for value in (shown.estimate, shown.lower, shown.upper)
    )
    if (shown.metric, shown.scale) == (Metric.ACCURACY, "Difference"):
        estimate, lower, upper = (
            one and one.replace("%", " points") for one in (estimate, lower, upper)
        )
    facts.append(("Estimate", estimate or "unknown"))
    if lower and upper:
        facts.append(("Bounds", f"{lower} to {upper}"))
    elif lower or upper:
        facts.append(("Bounds", f"at least {lower}" if lower else f"at most {upper}"))
    return facts


def _build_segments(
    gate: Gate, shown: GateStatus, needed: float | None, points: charts.Points, marks: list[Rule]
) -> Iterator[SegmentTile]:
    test = build_hypotheses(gate)
    style = "{:.1%}".format if gate.metric in SHARE_METRICS else "{:.4g}".format
    for index, one in enumerate(shown.segments):
        name, is_tile = f"{one.column}={one.value}", index < MAX_SEGMENT_TILES
        yield SegmentTile(
            name=name,
            verdict=one.verdict,
            is_thin=one.thin,
            facts=[
                ("Share", format_percent(one.share)),
                ("Labels", format_number(one.labels)),
                *(
                    (who, "unknown" if value is None else style(value))
                    for who, value in (("Stable", one.stable), ("Candidate", one.candidate))
                ),
                ("Margin", format_limit(test, one.margin)),
            ],
            bar=EvidenceBar(label="Evidence of harm", value=one.e_harm, needed=needed, colour="bad")
            if needed
            else None,
            chart=charts.draw_segment(gate, name, points, marks) if is_tile else None,
        )
