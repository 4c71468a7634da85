"""Runs the operator's reconcile loop in a simulated world, and skips polls that change nothing.

Between two verdicts a poll only adds counts. A forecast computes the state of all gates for
hundreds of such polls at once. Time then advances to the first poll at which a verdict changes or
`decide` would change anything.

The judge's tests are sums over polls, so the three plain test families are computed for hundreds of
polls at once, with bit-identical results. For every other gate the core processes one window at a
time.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any

import numpy as np
from sluice_core.api.v1alpha1 import Metric, Spec
from sluice_core.types import GateQuery, Observation, Verdict, Window
from sluice_judge.burst_proof import is_safe_despite_bursts, log_burst_proof
from sluice_judge.bursts import NO_BURST_SUMS, accumulate_burst_sums
from sluice_judge.e_values import (
    GREATEST_E,
    POINTS,
    BoolArray,
    FloatArray,
    exceeds_threshold,
    log_e_value,
)
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import ABSOLUTE, REJECTIONS, GateHypotheses
from sluice_judge.late_harm import (
    HOLDING_E,
    SUSPICIOUS_E,
    accumulate_late_bets,
    log_late_e_value,
)
from sluice_judge.paired_accuracy import PairedAccuracyTest
from sluice_judge.rate import RateTest
from sluice_judge.ratio import RatioTest
from sluice_judge.rejections import RejectionTest

from sluice_operator.rollout.decide import apply_rules
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.reconcile import (
    DesiredState,
    Intervals,
    Memory,
    Reconciliation,
    reconcile,
)
from sluice_operator.rollout.shared_outage import FAILED_SHARE
from sluice_operator.rollout.status import GateState, Status
from sluice_operator.rollout.status_update import update_status
from sluice_operator.simulation.traffic import Counts
from sluice_operator.simulation.world import World

MIN_HORIZON = 48
"""The polls to forecast after a recent change, when the next one is usually near."""

PlainTest = RatioTest | RateTest | PairedAccuracyTest

_PLAIN_TESTS: dict[str, PlainTest] = {
    "Relative": RatioTest(),
    "Absolute": RateTest(),
    "Paired": PairedAccuracyTest(),
}
_PLAIN_METRICS = frozenset({"ErrorRate", "Counters", "Accuracy"})
_PAIR_COLUMNS = 3


def _find_plain_test(test: GateHypotheses) -> PlainTest | None:
    """Return the test of a gate if it can be computed for many polls at once, or else None."""
    metric = test.metric.partition(" ")[0]
    if metric == "RejectionRate":
        return RejectionTest()
    if test.comparison == "Paired":
        return _PLAIN_TESTS["Paired"] if metric == "Accuracy" else None
    one_edge = metric == "LatencyExceedance" and " " in test.metric  # no threshold: many edges
    return _PLAIN_TESTS[test.comparison] if one_edge or metric in _PLAIN_METRICS else None


class StepwiseForecast:
    """The states of one gate, which the core computes one window at a time."""

    def __init__(self, now: GateState, coming: Iterator[tuple[Window, GateState]]) -> None:
        self.states = [now]
        """The state after each poll before the next change. Polls count from 1, and 0 is now."""
        self.windows: list[Window] = []
        """The window that follows each of these states."""
        findings = _list_findings(now)
        for window, state in coming:
            self.windows.append(window)
            if state is not self.states[-1] and _list_findings(state) != findings:
                break
            self.states.append(state)


def _list_findings(state: GateState) -> tuple[object, ...]:
    """Return everything about a gate that the rules act on."""
    evidence = state.evidence
    is_confirmed = _may_confirm(state) and is_safe_despite_bursts(state.test, evidence)
    concern = evidence.paired.concern if evidence.paired else evidence.has_period_loss
    return evidence.verdict, bool(state.error), is_confirmed, concern, state.suspects_harm


def _may_confirm(state: GateState) -> bool:
    """Return whether a step may be waiting for the gate's proof for bursts."""
    test = state.test
    has_limit = test.comparison == ABSOLUTE or test.kind == REJECTIONS
    return has_limit and test.max_burst > 1 and state.evidence.verdict is Verdict.SAFE


def _find_proof_changes(state: GateState, counts: FloatArray) -> BoolArray:
    """Return the polls at which the proof for bursts differs from now. It can also lapse."""
    stable, candidate = state.evidence.stable, state.evidence.candidate
    now = np.array([stable.total, stable.bad, candidate.total, candidate.bad], dtype=np.float64)
    totals = np.tile(now, (len(counts) + 1, 1))
    totals[1:, -counts.shape[1] :] += counts.cumsum(axis=0)
    holds = exceeds_threshold(log_burst_proof(state.test, totals), state.test.alpha_safe)
    return np.asarray(holds[1:] != holds[0])


@dataclass(frozen=True, slots=True, kw_only=True)
class VectorizedForecast:
    """The states of one gate, which are computed for all windows at once."""

    before: Evidence
    question: GateQuery
    harm: FloatArray
    safe: FloatArray
    """Log wealth after each poll. Shape: (polls, points)."""
    e_harm: FloatArray
    e_safe: FloatArray
    """Shape: (polls,)."""
    optional: dict[str, FloatArray]
    """`bets`, `starts` and `bursts` after each poll, if the test keeps them."""
    next_change: int
    """The first poll that changes a finding, or that may show an outage."""

    @classmethod
    def of(
        cls, plain_test: PlainTest, now: GateState, rows: Counts, question: GateQuery
    ) -> "VectorizedForecast":
        """Build the forecast of a gate from the counts of each poll."""
        test, evidence = now.test, now.evidence
        counts = rows.astype(np.float64)
        factors = plain_test.harm(test, counts)
        harm = _running_sums(evidence.harm, factors)
        optional: dict[str, FloatArray] = {}
        if test.max_burst:
            first = np.array(evidence.bursts or NO_BURST_SUMS)
            sums = accumulate_burst_sums(first, plain_test.select_series(counts), counts)
            optional["bursts"] = sums[1:]
        if test.max_burst > 1:
            factors, safe_factors = plain_test.allow_for_bursts(test, counts, sums[:-1])
        else:
            safe_factors = plain_test.safe(test, counts)
        safe = _running_sums(evidence.safe, safe_factors)
        bets, log_harm = _forecast_bets(test, evidence, factors, harm)
        log_safe = log_e_value(safe)
        samples = np.cumsum(rows.sum(axis=1) if rows.shape[1] == _PAIR_COLUMNS else rows[:, -2])
        enough = samples + evidence.safe_samples >= test.min_samples
        if test.detects_late_harm:
            enough &= log_harm <= np.log(SUSPICIOUS_E)
        harmful = exceeds_threshold(log_harm, test.alpha_harm)
        changes = {
            Verdict.HARM: np.zeros_like(harmful),
            Verdict.SAFE: harmful,
            Verdict.INCONCLUSIVE: harmful | (enough & exceeds_threshold(log_safe, test.alpha_safe)),
        }[evidence.verdict]
        e_harm = _e_values(log_harm)
        if evidence.verdict is not Verdict.HARM:
            peaks = np.maximum(np.maximum.accumulate(e_harm), evidence.e_harm_max)
            suspects = (e_harm > SUSPICIOUS_E) & (peaks > HOLDING_E)
            changes = changes | (suspects != now.suspects_harm)
        if _may_confirm(now):
            changes = changes | _find_proof_changes(now, counts)
        if test.kind == Metric.ERROR_RATE:
            requests, failures = rows[:, ::2], rows[:, 1::2]
            changes = changes | (failures >= np.maximum(FAILED_SHARE * requests, 1)).any(axis=1)
        return cls(
            before=evidence,
            question=question,
            harm=harm,
            safe=safe,
            e_harm=e_harm,
            e_safe=_e_values(log_safe),
            optional=optional | bets,
            next_change=int(changes.argmax()) + 1 if changes.any() else len(rows) + 1,
        )

    def state(self, poll: int, counted: GateState) -> GateState:
        """Return the state after a poll, given the core's count of all windows as one.

        Intervals and late bets may differ in their last digits.
        """
        before, row = self.before, poll - 1
        optional: dict[str, Any] = {
            name: tuple(values[row].tolist()) if values.ndim > 1 else int(values[row])
            for name, values in self.optional.items()
        }
        evidence = replace(
            counted.evidence,
            **optional,
            verdict=before.verdict,
            harm=tuple(self.harm[row].tolist()),
            safe=tuple(self.safe[row].tolist()),
            e_harm=float(self.e_harm[row]),
            e_safe=float(self.e_safe[row]),
            e_harm_max=max(before.e_harm_max, float(self.e_harm[:poll].max())),
            e_safe_max=max(before.e_safe_max, float(self.e_safe[:poll].max())),
            windows=before.windows + poll,
        )
        return replace(counted, evidence=evidence)


def _forecast_bets(
    test: GateHypotheses, evidence: Evidence, factors: FloatArray, harm: FloatArray
) -> tuple[dict[str, FloatArray], FloatArray]:
    """Return the fields that decide harm after each poll, and the log e-values."""
    first = evidence.bets or (0.0,) * POINTS
    if test.detects_late_harm:
        bets, starts = accumulate_late_bets(np.array(first), evidence.starts, factors)
        return {"bets": bets, "starts": starts}, log_late_e_value(bets, starts)
    if test.max_burst > 1:
        bets = _running_sums(first, factors)
        return {"bets": bets}, log_e_value(bets)
    return {}, log_e_value(harm)


def _running_sums(start: tuple[float, ...], steps: FloatArray) -> FloatArray:
    """Return running sums, added in the judge's order so that they are bit-identical."""
    return np.cumsum(np.vstack([np.array([start]), steps]), axis=0)[1:]


def _e_values(log_e_values: FloatArray) -> FloatArray:
    return np.exp(np.minimum(log_e_values, np.log(GREATEST_E)))


@dataclass(slots=True, kw_only=True)
class FastForward:
    """One deployment in a world whose models and users do not change."""

    world: World
    desired: DesiredState
    """The desired state, which may be changed between passes."""
    poll_interval: timedelta = timedelta(seconds=5)
    """The interval between polls while gates are evaluated."""
    skips_polls: bool = True
    """Whether to skip polls that change nothing. The result is the same either way."""
    polls: int = 0
    """The number of polls so far, including skipped ones."""
    _intervals: Intervals = field(init=False)
    _horizon: int = field(init=False, default=MIN_HORIZON)

    def __post_init__(self) -> None:
        self._intervals = Intervals(judging=self.poll_interval)

    def run(self, status: Status, until: timedelta) -> Iterator[Reconciliation]:
        """Yield every pass that is not skipped, until the rollout is idle or `until` has passed."""
        memory, end = Memory(status=status), self.world.now + until
        while True:
            result = reconcile(self.desired, memory, self.world.clients)
            self.polls += 1
            yield result
            wait = self._intervals.until_next_pass(result.decision)
            if wait == timedelta(0):
                continue
            if result.decision.requeue_after is None or self.world.now >= end:
                return
            is_polling = wait == self.poll_interval and not self._is_asked(memory.status)
            if self.skips_polls and is_polling:
                left = (end - self.world.now) / self.poll_interval
                memory.status = self._skip_quiet_polls(
                    result.spec, memory.status, max(int(left), 1)
                )
            self.world.advance(wait)

    def _is_asked(self, status: Status) -> bool:
        """Return whether a user action is pending."""
        return any(action.id > status.last_action for action in self.desired.actions)

    def _skip_quiet_polls(self, spec: Spec, status: Status, most: int) -> Status:
        """Advance time to just before the next relevant poll, and return the status there."""
        serving = self.world.observe(status.deployment)
        questions = build_queries(spec, status)
        steady = not status.stable_away and self.world.running.keys() <= serving.ready
        if serving.error or status.interruption or not steady or not questions:
            return status
        polls = min(self._precompute(questions), most, self._horizon)
        coming = PrecomputedPolls(runner=self, spec=spec, status=status, polls=polls)
        for question in questions:
            if coming.polls > 1 and (state := status.gates.get(question.gate)) is not None:
                coming.add_forecast(state, question)
        quiet, status = coming.count_quiet_polls()
        self.world.skip(quiet, self.poll_interval)
        self.polls += quiet
        self._horizon = max(MIN_HORIZON, 4 * (quiet + 1))
        return status

    def _precompute(self, questions: tuple[GateQuery, ...]) -> int:
        """Precompute the upcoming polls, and return their number."""
        for question in questions:  # a new kind of count must be enabled before sampling
            self.world.window(question)
        return self.world.precompute(self.poll_interval)


@dataclass(slots=True, kw_only=True)
class PrecomputedPolls:
    """The upcoming polls, which stay valid as long as nothing changes."""

    runner: FastForward
    spec: Spec
    status: Status
    polls: int
    """The first poll that cannot be skipped. Each forecast can lower it for the next ones."""
    _stepwise: dict[str, StepwiseForecast] = field(default_factory=dict)
    _vectorized: dict[str, VectorizedForecast] = field(default_factory=dict)

    def add_forecast(self, state: GateState, question: GateQuery) -> None:
        """Build the forecast of one gate."""
        world, test = self.runner.world, _find_plain_test(state.test)
        rows = None if test is None or state.error else world.columns(question, self.polls)
        if test is None or rows is None:
            steps = StepwiseForecast(state, self._count_each(question))
            self._stepwise[question.gate], change = steps, len(steps.states)
        else:
            whole = VectorizedForecast.of(test, state, rows, question)
            self._vectorized[question.gate], change = whole, whole.next_change
        self.polls = min(self.polls, change)

    def _count_each(self, question: GateQuery) -> Iterator[tuple[Window, GateState]]:
        """Yield each window of one gate with the state that the core computes from it."""
        status = self.status
        for poll in range(1, self.polls + 1):
            window = self.runner.world.window(question, ahead=poll)
            if poll == 1 or not (window.tally and window.tally.is_partial):
                status = update_status(self.spec, status, self._observe(poll, window)).status
                question = replace(question, cursor=status.gates[question.gate].cursor)
            yield window, status.gates[question.gate]

    def _observe(self, poll: int, *windows: Window) -> Observation:
        runner = self.runner
        return Observation(
            now=runner.world.now + poll * runner.poll_interval,
            serving=runner.world.observe(self.status.deployment),
            windows=windows,
        )

    def count_quiet_polls(self) -> tuple[int, Status]:
        """Return how many polls would only add counts, and the status after them.

        Before a verdict, a concern or a proof for bursts changes, only elapsed time can make the
        core act, and a deadline that has passed stays passed. If the core does not act at one poll,
        it therefore acts at no earlier one.
        """
        quiet, status, acting, poll = 0, self.status, self.polls, self.polls - 1
        while acting - quiet > 1:
            if (later := self._skip_to(poll)) is None:
                acting = poll
            else:
                quiet, status = poll, later
            poll = (quiet + acting) // 2
        return quiet, status

    def _skip_to(self, poll: int) -> Status | None:
        """Return the status after a poll, or None if the core would act at that poll."""
        world, status, stepwise = self.runner.world, self.status, self._stepwise
        merged = (world.window(one.question, ahead=poll) for one in self._vectorized.values())
        counted = update_status(self.spec, status, self._observe(poll, *merged)).status.gates
        gates = dict(status.gates)
        gates |= {name: one.state(poll, counted[name]) for name, one in self._vectorized.items()}
        earlier = gates | {name: one.states[poll - 1] for name, one in stepwise.items()}
        seen = self._observe(poll, *(one.windows[poll - 1] for one in stepwise.values()))
        decision = apply_rules(self.spec, replace(status, gates=earlier), seen)
        if decision.events or _without_counts(decision.status) != _without_counts(status):
            return None
        gates |= {name: one.states[poll] for name, one in stepwise.items()}
        return replace(status, gates=gates)


def _without_counts(status: Status) -> Status:
    return replace(status, gates={}, holds=(), message="")
