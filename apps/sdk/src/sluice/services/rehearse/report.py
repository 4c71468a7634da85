"""The results of a rehearsal, as table rows and as JSON-compatible values."""

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any

from sluice_operator.simulation.time_to_verdict import StepFeasibility
from sluice_operator.simulation.trial import TrialOutcome

from sluice.services.messages.durations import format_seconds
from sluice.services.rehearse.statistics import Proportion, TrialStatistics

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
