"""Summarizes simulated rollouts as probabilities, durations and extra bad responses."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from math import sqrt
from typing import Any

from sluice_operator.simulation.trial import RolloutResult, TrialOutcome

from sluice.services.rehearse.candidate import SimulatedCandidate

_Z = 1.959964
"""The z-score for a 95% confidence interval."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Proportion:
    """A probability with its 95% confidence interval."""

    share: float
    low: float
    high: float

    @classmethod
    def of(cls, hits: int, runs: int) -> "Proportion":
        """Return the proportion `hits / runs` with its Wilson score interval.

        Source: Wilson 1927; https://doi.org/10.2307/2276774
        """
        if not runs:
            return cls(share=0.0, low=0.0, high=1.0)
        share, square = hits / runs, _Z**2
        middle = (share + square / (2 * runs)) / (1 + square / runs)
        spread = _Z * sqrt(share * (1 - share) / runs + square / (4 * runs**2))
        spread /= 1 + square / runs
        return cls(share=share, low=max(middle - spread, 0.0), high=min(middle + spread, 1.0))


@dataclass(slots=True, kw_only=True)
class TrialStatistics:
    """All rollouts of one candidate so far."""

    candidate: SimulatedCandidate
    endings: list[RolloutResult] = field(default_factory=list)

    @property
    def runs(self) -> int:
        """The number of rollouts."""
        return len(self.endings)

    def proportion(self, end: TrialOutcome) -> Proportion:
        """Return the probability of an outcome."""
        return Proportion.of(sum(one.end is end for one in self.endings), self.runs)

    @property
    def most_common_end(self) -> TrialOutcome:
        """The most frequent outcome."""
        return Counter(one.end for one in self.endings).most_common(1)[0][0]

    @property
    def causes(self) -> list[tuple[str, int]]:
        """The causes of the rollouts that were not promoted, most frequent first."""
        causes = [one.cause for one in self.endings if one.end is not TrialOutcome.PROMOTED]
        return Counter(causes).most_common()

    def seconds(self, end: TrialOutcome, share: float) -> float | None:
        """Return a quantile of the time to an outcome."""
        return quantile([one.seconds for one in self.endings if one.end is end], share)

    def lost_answers(self, share: float) -> float:
        """Return a quantile of the number of extra bad responses that users received."""
        return quantile([one.hurt for one in self.endings], share) or 0.0

    def to_dict(self) -> dict[str, Any]:
        """Return the statistics as JSON-compatible values."""
        return {
            "candidate": self.candidate.name,
            "runs": self.runs,
            "ends": {end.value: self._end(end) for end in TrialOutcome},
            "causes": dict(self.causes),
            "requests": self._spread("requests"),
            "answeredByCandidate": self._spread("exposed"),
            "hurt": self._spread("hurt"),
            "peakWeight": self._spread("peak_weight"),
        }

    def _end(self, end: TrialOutcome) -> dict[str, Any]:
        proportion = self.proportion(end)
        return {
            "probability": proportion.share,
            "low": proportion.low,
            "high": proportion.high,
            "seconds": {"median": self.seconds(end, 0.5), "p95": self.seconds(end, 0.95)},
        }

    def _spread(self, name: str) -> dict[str, float | None]:
        values = [float(getattr(one, name)) for one in self.endings]
        mean = sum(values) / len(values) if values else None
        return {"mean": mean, "median": quantile(values, 0.5), "p95": quantile(values, 0.95)}


def quantile(values: Sequence[float], share: float) -> float | None:
    """Return the `share` quantile without interpolation, or None if there are no values."""
    if not values:
        return None
    return sorted(values)[min(int(share * len(values)), len(values) - 1)]
