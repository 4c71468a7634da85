"""Time series of one attempt, built only from its record."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from sluice_core.types import Event, Verdict, Window
from sluice_operator.judge.segments import get_overall_test, get_segment_alpha, list_columns
from sluice_operator.judge.verdict import estimate_effect
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.status import GateState


@dataclass(slots=True, kw_only=True)
class GateTimeSeries:
    """One gate over time."""

    at: list[float] = field(default_factory=list)
    e_harm: list[float] = field(default_factory=list)
    e_safe: list[float] = field(default_factory=list)
    estimate: list[float | None] = field(default_factory=list)
    low: list[float | None] = field(default_factory=list)
    high: list[float | None] = field(default_factory=list)
    windows: list[Window] = field(default_factory=list)
    alpha: float = 0.0
    """The alpha of the overall test, which is half of the gate's if the gate has segments."""
    segment_e_harm: list[float | None] = field(default_factory=list)
    """The strongest evidence of harm in any segment so far, or None while there is no segment."""
    segment_alpha: float | None = None
    """The alpha of each segment's test, or None if the gate has no segment columns."""
    verdict: Verdict = Verdict.INCONCLUSIVE
    """The latest verdict."""

    def add(self, at: float, state: GateState, window: Window) -> None:
        """Append the results of one pass."""
        evidence, effect = state.evidence, estimate_effect(state.test, state.evidence)
        self.alpha = get_overall_test(state.test, evidence).alpha_harm
        if list_columns(evidence):
            self.segment_alpha = get_segment_alpha(state.test, evidence)
        segments = (one for column in evidence.segments for one in column.segments)
        self.segment_e_harm.append(max((one.e_harm for one in segments), default=None))
        self.verdict = evidence.verdict
        self.at.append(at)
        self.e_harm.append(evidence.e_harm)
        self.e_safe.append(evidence.e_safe)
        self.estimate.append(effect.est)
        self.low.append(effect.lo)
        self.high.append(effect.hi)
        self.windows.append(window)


@dataclass(slots=True, kw_only=True)
class AttemptTimeSeries:
    """The time series of one attempt. Times are in seconds since its start."""

    began: float
    at: list[float] = field(default_factory=list)
    wanted: list[int] = field(default_factory=list)
    observed: list[int | None] = field(default_factory=list)
    mirrored: list[int | None] = field(default_factory=list)
    gates: dict[str, GateTimeSeries] = field(default_factory=dict)
    events: list[tuple[float, Event]] = field(default_factory=list)


def build_time_series(replay: Sequence[ReplayedDecision], candidate: str) -> AttemptTimeSeries:
    """Build the time series from a replayed record."""
    series = AttemptTimeSeries(began=replay[0].seen.now.timestamp())
    for replayed in replay:
        _add_decision(series, replayed, candidate)
    return series


def _add_decision(series: AttemptTimeSeries, replayed: ReplayedDecision, candidate: str) -> None:
    at = replayed.seen.now.timestamp() - series.began
    status, routes = replayed.decision.status, replayed.seen.serving.routes
    stable = status.stable is not None and status.stable.name == candidate
    series.at.append(at)
    series.wanted.append(100 if stable else status.weight)
    series.observed.append(None if routes is None else routes.weights.get(candidate, 0))
    series.mirrored.append(None if routes is None else routes.mirror.get(candidate, 0))
    series.events += [(at, event) for event in replayed.decision.events]
    for window in replayed.seen.windows:
        state = status.gates.get(window.gate)
        if state is not None and not window.error:
            gate = series.gates.setdefault(window.gate, GateTimeSeries())
            gate.add(at, state, window)


def compute_error_rates(
    windows: Sequence[Window], span: int
) -> tuple[list[float | None], list[float | None]]:
    """Return the rolling error rates of stable and candidate over `span` windows."""
    stable: list[float | None] = []
    candidate: list[float | None] = []
    for end in range(1, len(windows) + 1):
        recent = windows[max(0, end - span) : end]
        stable.append(_error_rate([w.stable for w in recent]))
        candidate.append(_error_rate([w.candidate for w in recent]))
    return stable, candidate


def _error_rate(arms: Sequence[object]) -> float | None:
    total = sum(getattr(arm, "total", 0) for arm in arms)
    return sum(getattr(arm, "bad", 0) for arm in arms) / total if total else None
