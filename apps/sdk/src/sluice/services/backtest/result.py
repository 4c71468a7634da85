"""The result of a backtest, as every front end shows it."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

from sluice_judge.explain.result import Explanation, flatten_explanation

from sluice._display import format_card, format_table


@dataclass(frozen=True, slots=True, kw_only=True)
class BacktestGate:
    """How one gate has judged a backtest.

    Attributes:
        name: The name of the gate.
        metric: Its metric.
        verdict: `Safe`, `Harm` or `Inconclusive`.
        concern: A finding that needs an acceptance, such as `FlagsMoved`, or "".
        required: Whether the gate must be Safe. Any other must only find no harm.
        stable: The figures of the stable model by name, such as `accuracy`.
        candidate: The same figures of the candidate.
        message: The figures, and what a verdict lacks.
    """

    name: str
    metric: str
    verdict: str
    concern: str
    required: bool
    stable: Mapping[str, float]
    candidate: Mapping[str, float]
    message: str = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class BacktestResult:
    """A candidate's result on past labels.

    Attributes:
        verdict: `Safe`, `Harm`, `TradeOff` or `Inconclusive`.
        message: The verdict and its reason.
        effect: What the result means for a rollout.
        candidate: The URI of the candidate.
        digest: The digest of its package.
        stable: The URI of the stable model.
        anchor: The URI of the best proven earlier model, or "" if that is stable.
        source: Where the rows came from.
        rows: The number of mature rows that no model has learned from.
        labels: How many of them have a label.
        left_out: The numbers of the other rows, by reason.
        submission: One more than the number of earlier backtests with these rows or this candidate.
            0 if there were no labels to judge.
        gates: The result of each gate.
        notes: What was tested, and what was assumed.
        refit: Under `retraining`, `Routine` if the candidate can pass on its recipe's proof, or
            else `Unusual`, `Unproven` or `Excluded`. Empty if it has no validation on history.
        why: Where the candidate is worse, unless it is Safe.
    """

    verdict: str
    message: str
    effect: str = field(repr=False)
    candidate: str
    digest: str = field(repr=False)
    stable: str
    anchor: str = field(repr=False)
    source: str = field(repr=False)
    rows: int = field(repr=False)
    labels: int
    left_out: Mapping[str, int] = field(repr=False)
    submission: int = field(repr=False)
    gates: tuple[BacktestGate, ...] = field(repr=False)
    notes: tuple[str, ...] = field(repr=False)
    refit: str = field(default="", repr=False)
    why: Explanation | None = field(default=None, repr=False)

    @property
    def is_stored(self) -> bool:
        """Whether there was anything for a rollout to judge."""
        return bool(self.submission or self.refit)

    def summarize(self) -> dict[str, str]:
        """Return what was tested, as text by title."""
        fields = {
            "candidate": self.candidate,
            "stable": self.stable,
            "anchor": self.anchor,
            "source": self.source,
            "rows": f"{self.rows:,} tested, {self.labels:,} with a label",
            "left out": format_left_out(self.left_out),
            "submission": str(self.submission or ""),
        }
        return {title: text for title, text in fields.items() if text}

    def to_dict(self) -> dict[str, Any]:
        """Return the values as `sluice rollout backtest -o json` prints them."""
        return asdict(self) | flatten_explanation(self.why)

    def _repr_html_(self) -> str:
        rows = ((one.name, one.concern or one.verdict, one.message) for one in self.gates)
        why = (self.why.summary,) if self.why else ()
        notes = format_table(("note",), ((one,) for one in (*why, *self.notes, self.effect)))
        gates = format_table(("gate", "verdict", "figures"), rows)
        return format_card(self.message, self.summarize(), gates, notes)


def format_left_out(counts: Mapping[str, int]) -> str:
    """List the numbers of rows that do not count, with their reasons."""
    return ", ".join(f"{count:,} {reason}" for reason, count in counts.items())
