"""Runs the operator's reconcile loop in a simulated world, and skips polls that change nothing.

Between two verdicts a poll only adds counts. A forecast computes the state of all gates for
hundreds of such polls at once. Time then advances to the first poll at which a verdict changes or
`decide` would change anything.

The judge's tests are sums over polls, so the three plain test families are computed for hundreds of
polls at once, with bit-identical results. For every other gate the core processes one window at a
time.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any, Protocol

import numpy as np
from sluice_core.api.v1alpha1 import Spec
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
from sluice_operator.rollout.status import GateState, Status
from sluice_operator.rollout.status_update import update_status
from sluice_operator.simulation.traffic import Counts
from sluice_operator.simulation.world import World

MIN_HORIZON = 48
"""The polls to forecast after a recent change, when the next one is usually near."""

PlainTest = RatioTest | RateTest | PairedAccuracyTest
WindowOf = Callable[[int, int], Window]
"""Returns a gate's window between two polls, where 0 is now."""

_PLAIN_TESTS: dict[str, PlainTest] = {
    "Relative": RatioTest(),
    "Absolute": RateTest(),
    "Paired": PairedAccuracyTest(),
}
_PLAIN_METRICS = frozenset({"ErrorRate", "Counters", "Accuracy"})
_PAIR_COLUMNS = 3


class GateForecast(Protocol):
    """The state of one gate after each upcoming poll. Polls count from 1, and 0 is now."""

    @property
    def next_change(self) -> int:
        """The first poll that changes a finding or the availability of counts."""
        ...

    def window(self, poll: int) -> Window:
        """Return the window that the gate receives at a poll, after all earlier polls."""
        ...

    def merged_window(self, poll: int) -> Window | None:
        """Return all windows up to a poll as one, or None if they cannot be merged."""
        ...

    def state(self, poll: int, counted: GateState) -> GateState:
        """Return the state after a poll before `next_change`, given the core's merged count."""
        ...


def _find_plain_test(test: GateHypotheses) -> PlainTest | None:
    """Return the test of a gate if it can be computed for many polls at once, or else None."""
    metric = test.metric.partition(" ")[0]
    if metric == "RejectionRate":
        return RejectionTest()
    if test.comparison == "Paired":
        return _PLAIN_TESTS["Paired"] if metric == "Accuracy" else None
    one_edge = metric == "LatencyExceedance" and " " in test.metric  # no threshold: many edges
    return _PLAIN_TESTS[test.comparison] if one_edge or metric in _PLAIN_METRICS else None


@dataclass(slots=True)
class StepwiseForecast:
    """A forecast that the core computes one window at a time."""

    _states: list[GateState]
    _windows: list[Window]

    def __init__(self, now: GateState, coming: Iterator[tuple[Window, GateState]]) -> None:
        self._states, self._windows = [now], []
        findings = _list_findings(now)
        for window, state in coming:
            self._windows.append(window)
            if state is not self._states[-1] and _list_findings(state) != findings:
                break
            self._states.append(state)

    @property
    def next_change(self) -> int:
        """See `GateForecast`."""
        return len(self._states)

    def window(self, poll: int) -> Window:
        """See `GateForecast`."""
        return self._windows[poll - 1]

    def merged_window(self, poll: int) -> Window | None:
        """See `GateForecast`."""
        return None

    def state(self, poll: int, counted: GateState) -> GateState:
        """See `GateForecast`."""
        return self._states[poll]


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
    """A forecast that is computed for all windows at once."""

    before: Evidence
    window_of: WindowOf
    harm: FloatArray
    safe: FloatArray
    """Log wealth after each poll. Shape: (polls, points)."""
    e_harm: FloatArray
    e_safe: FloatArray
    """Shape: (polls,)."""
    optional: dict[str, FloatArray]
    """`bets`, `starts` and `bursts` after each poll, if the test keeps them."""
    next_change: int

    @classmethod
    def of(
        cls, plain_test: PlainTest, now: GateState, rows: Counts, window_of: WindowOf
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
        return cls(
            before=evidence,
            window_of=window_of,
            harm=harm,
            safe=safe,
            e_harm=e_harm,
            e_safe=_e_values(log_safe),
            optional=optional | bets,
            next_change=int(changes.argmax()) + 1 if changes.any() else len(rows) + 1,
        )

    def window(self, poll: int) -> Window:
        """See `GateForecast`."""
        return self.window_of(poll - 1, poll)

    def merged_window(self, poll: int) -> Window | None:
        """See `GateForecast`."""
        return self.window_of(0, poll)

    def state(self, poll: int, counted: GateState) -> GateState:
        """See `GateForecast`. Intervals and late bets may differ in their last digits."""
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
        if serving.error or not steady or not questions:
            return status
        polls = min(self._precompute(questions), most, self._horizon)
        coming = PrecomputedPolls(runner=self, spec=spec, status=status, forecasts={}, polls=polls)
        for question in questions:
            if (state := status.gates.get(question.gate)) is not None:
                coming.forecasts[question.gate] = coming.build_forecast(state, question)
        poll = coming.find_next_change()
        before = coming.before(poll)  # compute this before the precomputed polls are consumed
        self.world.skip(poll - 1, self.poll_interval)
        self.polls += poll - 1
        self._horizon = max(MIN_HORIZON, 4 * poll)
        return before

    def _precompute(self, questions: tuple[GateQuery, ...]) -> int:
        """Precompute the upcoming polls, and return their number."""
        for question in questions:  # a new kind of count must be enabled before sampling
            self.world.window(question)
        return self.world.precompute(self.poll_interval)


@dataclass(frozen=True, slots=True, kw_only=True)
class PrecomputedPolls:
    """The upcoming polls, which stay valid as long as nothing changes."""

    runner: FastForward
    spec: Spec
    status: Status
    forecasts: dict[str, GateForecast]
    polls: int

    def build_forecast(self, state: GateState, question: GateQuery) -> GateForecast:
        """Build the forecast of one gate."""
        world, test = self.runner.world, _find_plain_test(state.test)
        rows = None if test is None or state.error else world.columns(question, self.polls)
        if test is None or rows is None:
            return StepwiseForecast(state, self._count_each(question))

        def window_of(begin: int, end: int) -> Window:
            cursor = world.window(question, ahead=begin).cursor if begin else question.cursor
            return world.window(replace(question, cursor=cursor), ahead=end)

        return VectorizedForecast.of(test, state, rows, window_of)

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

    def before(self, poll: int) -> Status:
        """Return the status just before a poll."""
        past = poll - 1
        if past == 0:
            return self.status
        whole = filter(None, (forecast.merged_window(past) for forecast in self.forecasts.values()))
        seen = self._observe(past, *whole)
        counted = update_status(self.spec, self.status, seen).status.gates
        gates = {
            name: forecast.state(past, counted[name]) for name, forecast in self.forecasts.items()
        }
        return replace(self.status, gates={**self.status.gates, **gates})

    def find_next_change(self) -> int:
        """Return the first poll at which a verdict changes or the core acts, else the last one.

        Before a verdict, a concern or a proof for bursts changes, only elapsed time can make the
        core act, and a deadline that has passed stays passed. If the core does not act at one poll,
        it therefore acts at no earlier one.
        """
        news = min(self.polls, *(forecast.next_change for forecast in self.forecasts.values()))
        stays, moves = 0, news
        if news > 1 and self._stays(news - 1):
            return news
        while moves - stays > 1:
            middle = (stays + moves) // 2
            stays, moves = (middle, moves) if self._stays(middle) else (stays, middle)
        return moves

    def _stays(self, poll: int) -> bool:
        """Return whether the core would only update counts at a poll."""
        before = self.before(poll)
        seen = self._observe(poll, *(forecast.window(poll) for forecast in self.forecasts.values()))
        decision = apply_rules(self.spec, before, seen)
        return not decision.events and _without_counts(decision.status) == _without_counts(before)


def _without_counts(status: Status) -> Status:
    return replace(status, gates={}, holds=(), message="")
