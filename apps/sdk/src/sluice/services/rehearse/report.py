"""The report of a rehearsal, which summarizes its simulated rollouts and gives advice."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field
from datetime import timedelta
from math import sqrt
from typing import Any

from sluice_core.text import format_count
from sluice_operator.simulation.time_to_verdict import StepFeasibility, TimeToVerdict
from sluice_operator.simulation.trial import RolloutResult, TrialOutcome, Users

from sluice.services.messages.durations import format_seconds
from sluice.services.rehearse.candidate import SimulatedCandidate

COLUMNS = (
    "candidate",
    "rolled back",
    "promoted",
    "paused",
    "duration",
    "p95",
    "served",
    "extra bad",
    "p95",
)

_Z = 1.959964
"""The z-score for a 95% confidence interval."""

MAX_PROMOTED_IF_WORSE = 0.05
"""A warning is shown if a worse candidate is promoted more often than this."""
NARROW_INTERVAL = 0.15
"""The width of an interval at which more rollouts are not worth the wait."""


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


@dataclass(frozen=True, slots=True, kw_only=True)
class RehearsalReport:
    """The results of a rehearsal."""

    name: str
    setting: str
    """A summary of the assumptions."""
    policy: str
    samples: Sequence[TrialStatistics]
    prospects: Sequence[StepFeasibility]
    advices: Sequence[tuple[bool, str]]
    """Whether each piece of advice is a warning, and its text."""

    def to_dict(self) -> dict[str, Any]:
        """Return the results as JSON-compatible values."""
        return {
            "name": self.name,
            "setting": self.setting,
            "candidates": [sample.to_dict() for sample in self.samples],
            "proofs": [_prospect_to_dict(one) for one in self.prospects],
            "advice": [sentence for _, sentence in self.advices],
        }


def format_proportion(proportion: Proportion) -> str:
    """Format a probability with its interval."""
    low, high = _format_percent(proportion.low), _format_percent(proportion.high)
    return f"{_format_percent(proportion.share)} [{low}-{high}]"


def _format_percent(share: float) -> str:
    """Format a percentage, with one decimal place near 0 and 100."""
    percent = 100 * share
    near = 0.05 <= percent < 10 or 90 < percent < 99.95  # noqa: PLR2004 - rounding limits
    return f"{percent:.1f}" if near else f"{percent:.0f}"


def format_row(sample: TrialStatistics) -> tuple[str, ...]:
    """Return the table row of one candidate."""
    if not sample.runs:
        return (sample.candidate.title, *("-" for _ in COLUMNS[1:]))
    usual = sample.most_common_end
    lost = sample.lost_answers(0.5)
    exposed = sorted(one.exposed for one in sample.endings)[sample.runs // 2]
    return (
        sample.candidate.title,
        format_proportion(sample.proportion(TrialOutcome.ROLLED_BACK)),
        format_proportion(sample.proportion(TrialOutcome.PROMOTED)),
        format_proportion(sample.proportion(TrialOutcome.PAUSED)),
        format_seconds(sample.seconds(usual, 0.5)),
        format_seconds(sample.seconds(usual, 0.95)),
        f"{exposed:,}",
        f"{lost:,.1f}" if lost < 10 else f"{lost:,.0f}",  # noqa: PLR2004
        f"{sample.lost_answers(0.95):,.0f}",
    )


def _prospect_to_dict(one: StepFeasibility) -> dict[str, Any]:
    def seconds(time: Any) -> float | None:
        return None if time is None else time.total_seconds()

    return {
        "step": one.step + 1,
        "gate": one.gate,
        "traffic": asdict(one.place),
        "medianSeconds": seconds(one.wait.median),
        "p90Seconds": seconds(one.wait.most),
        "allowedSeconds": seconds(one.allowed),
        "chanceInTime": one.wait.within,
        "insteadMedianSeconds": {how: seconds(wait.median) for how, wait in one.alternatives},
    }


def needs_more_runs(sample: TrialStatistics) -> bool:
    """Return whether a candidate's outcomes differ, and are too uncertain for any advice yet."""
    if len({one.end for one in sample.endings}) == 1 or any(_candidate_advice(sample)):
        return False
    return any(one.high - one.low > NARROW_INTERVAL for one in map(sample.proportion, TrialOutcome))


def build_advice(
    found: Sequence[StepFeasibility], samples: Sequence[TrialStatistics], users: Users
) -> Iterator[tuple[bool, str]]:
    """Yield each piece of advice as a pair: whether it is a warning, and its text."""
    for prospect in found:
        if not prospect.is_feasible:
            yield True, _format_too_slow(prospect, users)
    for sample in samples:
        if sample.runs:
            yield from _candidate_advice(sample)
    if found and all(prospect.is_feasible for prospect in found):
        slowest = max(found, key=lambda one: one.wait.median or timedelta(0))
        yield False, _format_in_time(slowest)


def _format_too_slow(found: StepFeasibility, users: Users) -> str:
    rate = users.traffic.per_second
    bursts = "" if found.earlier is None else " and to rule out bursts (confirmBursts)"
    outlook = (
        f"is inconclusive in {1 - found.wait.within:.0%} of rollouts"
        if found.wait.within
        else "cannot finish in time"
    )
    return (
        f"Step {found.step + 1} ({found.title} at {found.place.words}) {outlook}: at {rate:g}"
        f" request{'' if rate == 1 else 's'}/s, gate {found.gate} needs {_format_wait(found.wait)}"
        f" to pass a candidate as good as stable{bursts}, but the step ends after"
        f" {format_seconds(found.allowed.total_seconds())} (then {found.on_inconclusive.value})."
        f" {_format_alternatives(found)}"
    )


def _format_wait(wait: TimeToVerdict) -> str:
    if wait.median is None:
        return "more than 90 days"
    most = "more than 90 days" if wait.most is None else format_seconds(wait.most.total_seconds())
    return f"about {format_seconds(wait.median.total_seconds())} (one in ten takes {most} or more)"


def _format_alternatives(found: StepFeasibility) -> str:
    ways = [
        f"{how}: {format_seconds(wait.median.total_seconds())}"
        for how, wait in found.alternatives
        if wait.median is not None
        and (found.wait.median is None or wait.median < found.wait.median)
    ]
    longer = (
        [f"a maxDuration of {format_seconds((found.wait.most - found.maturity).total_seconds())}"]
        if found.wait.most
        else []
    )
    if not ways and not longer:
        return (
            "Neither another traffic split nor a larger margin helps; use a different gate in this"
            " step."
        )
    return f"Alternatives: {'; '.join([*ways, *longer])}."


def _format_in_time(slowest: StepFeasibility) -> str:
    median = format_seconds((slowest.wait.median or timedelta(0)).total_seconds())
    return (
        "Every gate that a step waits for can reach a verdict in time; the slowest is"
        f" {slowest.gate} in step {slowest.step + 1}: about {median} of the"
        f" {format_seconds(slowest.allowed.total_seconds())} that the step allows."
    )


def _candidate_advice(sample: TrialStatistics) -> Iterator[tuple[bool, str]]:
    title = sample.candidate.title
    promoted, back = (
        sample.proportion(TrialOutcome.PROMOTED),
        sample.proportion(TrialOutcome.ROLLED_BACK),
    )
    if not sample.candidate.is_worse:
        if promoted.high < 0.5:  # noqa: PLR2004 - more often than not
            cause = sample.causes[0][0]
            share = f"only {promoted.share:.0%} of rollouts"
            yield True, f"A candidate {title} is promoted in {share}: {cause}."
        elif back.low > MAX_PROMOTED_IF_WORSE:
            cause = sample.causes[0][0]
            yield (
                True,
                f"A candidate {title} is rolled back in {back.share:.0%} of rollouts: {cause}.",
            )
        return
    if promoted.low > MAX_PROMOTED_IF_WORSE:
        lost = sample.lost_answers(0.5)
        harm = (
            f", with a median of {format_count(round(lost), 'extra bad response')}"
            if lost >= 1
            else ""
        )
        yield (
            True,
            f"A worse candidate ({title}) is promoted in {promoted.share:.0%} of rollouts{harm}.",
        )
