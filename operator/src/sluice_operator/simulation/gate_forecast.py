"""Evidence of one gate at the coming polls, and the first one at which its verdict changes.

The tests of the judge are sums along the polls, so those of the three plain families are computed
for hundreds of polls at once, with the same bits; for every other gate the core counts window by
window.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Protocol

import numpy as np

from sluice_operator.judge.e_values import GREATEST_E, FloatArray, exceeds_threshold, log_e_value
from sluice_operator.judge.evidence import Evidence
from sluice_operator.judge.hypothesis import GateHypotheses
from sluice_operator.judge.paired_accuracy import PairedAccuracyTest
from sluice_operator.judge.rate import RateTest
from sluice_operator.judge.ratio import RatioTest
from sluice_operator.judge.rejections import RejectionTest
from sluice_operator.rollout.status import GateState
from sluice_operator.simulation.traffic import Counts
from sluice_operator.types import Verdict, Window

PlainTest = RatioTest | RateTest | PairedAccuracyTest
WindowOf = Callable[[int, int], Window]
"""What a gate is told at a poll if it was told last at another; 0 is now."""

_PLAIN_TESTS: dict[str, PlainTest] = {
    "Relative": RatioTest(),
    "Absolute": RateTest(),
    "Paired": PairedAccuracyTest(),
}
_PLAIN_METRICS = frozenset({"ErrorRate", "Counters"})
_PAIR_COLUMNS = 3


class GateForecast(Protocol):
    """What one gate will know after each of the coming polls, from 1 on; 0 is now."""

    @property
    def next_change(self) -> int:
        """The first poll that changes the verdict, or whether there are counts at all."""
        ...

    def window(self, poll: int) -> Window:
        """What it is told at a poll, after all polls before."""
        ...

    def merged_window(self, poll: int) -> Window | None:
        """All that it is told until a poll as one window; None where windows cannot be joined."""
        ...

    def state(self, poll: int, counted: GateState) -> GateState:
        """The gate after a poll before the news, from the core's own count of the whole."""
        ...


def find_plain_test(test: GateHypotheses) -> PlainTest | None:
    """The test that judges a gate, if it is one that can be computed for many polls at once."""
    metric = test.metric.partition(" ")[0]
    if metric == "RejectionRate":
        return RejectionTest()
    if test.comparison == "Paired":
        return _PLAIN_TESTS["Paired"] if metric == "Accuracy" else None
    one_edge = metric == "LatencyExceedance" and " " in test.metric  # without threshold: several
    return _PLAIN_TESTS[test.comparison] if one_edge or metric in _PLAIN_METRICS else None


@dataclass(slots=True)
class StepwiseForecast:
    """Window by window, as the core counts them."""

    _states: list[GateState]
    _windows: list[Window]

    def __init__(self, now: GateState, coming: Iterator[tuple[Window, GateState]]) -> None:
        self._states, self._windows = [now], []
        for window, state in coming:
            self._windows.append(window)
            if _get_verdict_and_error(state) != _get_verdict_and_error(now):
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


def _get_verdict_and_error(state: GateState) -> tuple[Verdict, bool]:
    return state.evidence.verdict, bool(state.error)


@dataclass(frozen=True, slots=True, kw_only=True)
class VectorizedForecast:
    """All windows at once."""

    before: Evidence
    window_of: WindowOf
    harm: FloatArray
    safe: FloatArray
    """Log wealth after each poll. Shape: (polls, points)."""
    e_harm: FloatArray
    e_safe: FloatArray
    """Shape: (polls,)."""
    next_change: int

    @classmethod
    def of(
        cls, plain_test: PlainTest, now: GateState, rows: Counts, window_of: WindowOf
    ) -> "VectorizedForecast":
        """The forecast of a gate from the counts of each poll."""
        test, evidence = now.test, now.evidence
        counts = rows.astype(np.float64)
        harm = _running_sums(evidence.harm, plain_test.harm(test, counts))
        safe = _running_sums(evidence.safe, plain_test.safe(test, counts))
        log_harm, log_safe = log_e_value(harm), log_e_value(safe)
        samples = np.cumsum(rows.sum(axis=1) if rows.shape[1] == _PAIR_COLUMNS else rows[:, -2])
        enough = samples + evidence.safe_samples >= test.min_samples
        harmful = exceeds_threshold(log_harm, test.alpha_harm)
        changes = {
            Verdict.HARM: np.zeros_like(harmful),
            Verdict.SAFE: harmful,
            Verdict.INCONCLUSIVE: harmful | (enough & exceeds_threshold(log_safe, test.alpha_safe)),
        }[evidence.verdict]
        return cls(
            before=evidence,
            window_of=window_of,
            harm=harm,
            safe=safe,
            e_harm=_e_values(log_harm),
            e_safe=_e_values(log_safe),
            next_change=int(changes.argmax()) + 1 if changes.any() else len(rows) + 1,
        )

    def window(self, poll: int) -> Window:
        """See `GateForecast`."""
        return self.window_of(poll - 1, poll)

    def merged_window(self, poll: int) -> Window | None:
        """See `GateForecast`."""
        return self.window_of(0, poll)

    def state(self, poll: int, counted: GateState) -> GateState:
        """See `GateForecast`; only an interval may differ from the core's in its last digits."""
        before, row = self.before, poll - 1
        evidence = replace(
            counted.evidence,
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


def _running_sums(start: tuple[float, ...], steps: FloatArray) -> FloatArray:
    """Running sums in the order in which the judge adds: the same bits."""
    return np.cumsum(np.vstack([np.array([start]), steps]), axis=0)[1:]


def _e_values(log_e_values: FloatArray) -> FloatArray:
    return np.exp(np.minimum(log_e_values, np.log(GREATEST_E)))
