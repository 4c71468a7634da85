"""Shadows of rows drawn from a population, through the real rules, with patterns of labels."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import numpy as np
from shadow_rollout import ShadowRollout, SimulatedPairs
from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import Phase
from sluice_core.tally import ModelObjective
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs.rows import Values
from sluice_ledger.pair_log import USER_BUCKETS
from sluice_operator.rollout.status import CONCERN_PAUSES

DAY = 86_400
LATE = 30 * DAY
PROMOTED, ROLLED_BACK, PAUSED, OPEN = "promoted", "rolled back", "paused", "open"
PATTERNS = ("complete", "random 30%", "only positives", "positives late", "approved", "provisional")


@dataclass(frozen=True, kw_only=True)
class Population:
    """Both models' predictions and the true labels. Shapes are those of `SimulatedPairs`."""

    predictions: Values
    confidences: FloatArray
    labels: Values
    usual: str | float
    """The outcome that is not reported, or provisional. Any other counts as a positive."""
    is_approved: BoolArray
    segments: Mapping[str, Values] = field(default_factory=dict)
    is_positive: BoolArray | None = None
    """Needed only if several classes are not reported."""
    most_repetitions: int = 0
    """If set, each draw is a named user, who sends the row between once and this often."""

    @classmethod
    def from_scores(cls, scores: FloatArray, flags: BoolArray, truth: BoolArray) -> "Population":
        """Build the population of two binary classifiers."""
        return cls(
            predictions=np.where(flags, "1", "0"),
            confidences=np.where(flags, scores, 1 - scores),
            labels=np.where(truth, "1", "0"),
            usual="0",
            is_approved=~flags[0],
        )

    def split_class(self, name: str) -> "Population":
        """Replace a class by four equal copies, which both models tell apart without errors."""
        parts = np.array([f"{name}{letter}" for letter in "abcd"]).repeat(len(self.labels))
        predictions, labels = np.tile(self.predictions, 4), np.tile(self.labels, 4)
        return replace(
            self,
            predictions=np.where(predictions == name, parts, predictions),
            confidences=np.tile(self.confidences, 4),
            labels=np.where(labels == name, parts, labels),
            is_approved=np.tile(self.is_approved, 4),
            is_positive=labels != self.usual,
        )

    def draw(self, rng: np.random.Generator, rows: int, days: int, pattern: str) -> SimulatedPairs:
        """Draw rows with replacement. A late label takes 15 to 30 days, alike for one user."""
        drawn, users = rng.integers(len(self.labels), size=rows), None
        luck = rng.random(rows)
        if self.most_repetitions:
            repetitions = rng.integers(self.most_repetitions, size=rows) + 1
            senders = np.arange(rows).repeat(repetitions)[:rows]
            users = rng.integers(USER_BUCKETS, size=rows)[senders] + 1
            drawn, luck = drawn[senders], luck[senders]
        labels, late = self.labels[drawn], (1 + luck) * LATE / 2
        is_positive = labels != self.usual if self.is_positive is None else self.is_positive[drawn]
        delays: dict[str, Callable[[], FloatArray]] = {
            "complete": lambda: np.zeros(rows),
            "random 30%": lambda: np.where(luck < 0.3, 0, np.inf),
            "only positives": lambda: np.where(is_positive, late, np.inf),
            "only positives, at once": lambda: np.where(is_positive, 0, np.inf),
            "positives late": lambda: late * is_positive,
            "negatives late": lambda: late * ~is_positive,
            "approved": lambda: np.where(self.is_approved[drawn], 0, np.inf),
            "provisional": lambda: late * is_positive,
        }
        return SimulatedPairs(
            times=np.arange(rows) * (days * DAY) // rows,
            predictions=self.predictions.take(drawn, axis=1),
            confidences=self.confidences.take(drawn, axis=1),
            labels=labels,
            delays=delays[pattern](),
            provisional=np.full(rows, self.usual) if pattern == "provisional" else None,
            segments={name: one[drawn] for name, one in self.segments.items()},
            users=users,
        )


class Run(NamedTuple):
    """How a shadow ended."""

    outcome: str
    samples: int
    """Labels or positives of the gate `quality`."""
    days: float


def create_rollout(
    gates: Sequence[Mapping[str, Any]], objective: ModelObjective, *, has_guardrails: bool = False
) -> ShadowRollout:
    """Return a deployment whose only step is a shadow that waits for these gates."""
    analysis = {"gates": [one["name"] for one in gates], "maxDuration": "8760h"}
    steps = [{"mirror": {"percent": 100}}, {"analysis": analysis}]
    plain = {
        "model": {"uri": "sim://1"},
        "strategy": {"type": "Shadow", "steps": steps, "ungated": not has_guardrails},
        "rollback": {"bake": "0s"},
        "gates": list(gates),
    }
    return ShadowRollout(Spec.model_validate(plain), objective)


def list_checks(first: float, last: float, growth: float) -> list[int]:
    """Return times in seconds that grow by a factor, given the first and the last day."""
    count = int(np.log(last / first) / np.log(growth)) + 2
    return [int(day * DAY) for day in np.geomspace(first, last, count)]


def follow(rollout: ShadowRollout, checks: Sequence[int]) -> Iterator[Run]:
    """Yield the state at each remaining check, until the shadow ends."""
    for at in (one for one in checks if one > rollout.seconds):
        rollout.advance(at - rollout.seconds)
        status = rollout.status
        is_paused = status.pause is not None and status.pause.reason in CONCERN_PAUSES
        ended = {Phase.HEALTHY: PROMOTED, Phase.ROLLED_BACK: ROLLED_BACK}.get(status.phase)
        outcome = ended or (PAUSED if is_paused else OPEN)
        yield Run(outcome, status.gates["quality"].evidence.samples, at / DAY)
        if ended:
            return


def run_until_stopped(rollout: ShadowRollout, checks: Sequence[int]) -> Run:
    """Return the first verdict or pause, or else the last state."""
    run = Run(OPEN, 0, 0.0)
    for run in follow(rollout, checks):
        if run.outcome != OPEN:
            break
    return run


def summarize(runs: Sequence[Run]) -> dict[str, float]:
    """Return the share of each outcome, and the median samples and days."""
    counts = Counter(one.outcome for one in runs)
    shares = {name: counts[name] / len(runs) for name in (PROMOTED, ROLLED_BACK, PAUSED, OPEN)}
    samples, days = np.median([one[1:] for one in runs], axis=0).tolist()
    return shares | {"samples": samples, "days": days}


def format_summary(found: Mapping[str, float]) -> str:
    """Format the result of `summarize` in one line."""
    outcomes = (PROMOTED, ROLLED_BACK, PAUSED, OPEN)
    shares = ", ".join(f"{name} {found[name]:.1%}" for name in outcomes if found[name])
    return f"{shares}; {found['samples']:,.0f} samples, day {found['days']:.0f}"
