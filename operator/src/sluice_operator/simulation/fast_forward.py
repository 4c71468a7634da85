"""Runs the operator's reconcile loop in a simulated world, and skips polls that change nothing.

Between two verdicts a poll only adds counts. `gate_forecast` computes the state of all gates for
hundreds of such polls at once. Time then advances to the first poll at which a verdict changes or
`decide` would change anything.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import timedelta

from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import GateQuery, Observation, Window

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
from sluice_operator.simulation.gate_forecast import (
    GateForecast,
    StepwiseForecast,
    VectorizedForecast,
    find_plain_test,
)
from sluice_operator.simulation.world import World

MIN_HORIZON = 48
"""The polls to forecast after a recent change, when the next one is usually near."""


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
        world, test = self.runner.world, find_plain_test(state.test)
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
