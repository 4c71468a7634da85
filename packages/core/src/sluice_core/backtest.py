"""The stored result of scoring past rows. It has sums only, so the operator judges it itself."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum

from pydantic import TypeAdapter

from sluice_core.fields import OmitEmpty
from sluice_core.tally import Tally, TallyQuery

WAITING = "WaitingForBacktest"
"""The status code of a backtest step that has no result yet."""
PROMOTED_AS_REFIT = "PromotedAsRefit"
"""The code of the outcome of a promotion that rests on the recipe's proof."""
PROBATION = timedelta(days=28)
"""After proven harm, a recipe must be proven on this much newer data before it counts again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BacktestSums:
    """The candidate against both baselines, for every gate with this metric and query."""

    metric: str
    query: TallyQuery
    stable: Tally
    anchor: Tally | None = None


class RefitResult(StrEnum):
    """Whether a candidate may pass on the proof of its recipe. Only `Routine` allows that."""

    ROUTINE = "Routine"
    UNUSUAL = "Unusual"
    """The run looks unlike the earlier ones."""
    UNPROVEN = "Unproven"
    """The recipe has no proof, or has lost it."""
    EXCLUDED = "Excluded"
    """The recipe has changed, or a policy requires a proof for each model."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RefitCheck:
    """How a training run compares with the one that produced the stable model."""

    result: RefitResult
    reason: str
    """For a routine refit, a clause that follows "a recipe that". Otherwise, why it is not one."""
    trained_until: datetime | None = None
    max_change: float = 0.0
    """The limit for `judge.backtest.bound_change` on live pairs."""

    def describe(self) -> str:
        """Return the result as a clause about the candidate."""
        if self.result is RefitResult.ROUTINE:
            return f"is a routine refit of a recipe that {self.reason}"
        return f"needs its own proof, because {self.reason}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Backtest:
    """What was tested, and the sums. One that could not run has only `at` and `against_safe`."""

    at: datetime
    source: str = ""
    stable: str = ""
    """The digest of the package with which the candidate was compared."""
    anchor: str = ""
    """The name of the anchor's revision, if the deployment had one."""
    anchor_problem: str = ""
    """Why the anchor could not score the rows."""
    rows: int = 0
    labels: int = 0
    maturity: float = 0.0
    """The minimum age of the rows in seconds."""
    submission: int = 1
    """One more than the number of earlier backtests with these rows or this candidate."""
    notes: tuple[str, ...] = ()
    against_safe: tuple[str, ...] = ()
    against_harm: tuple[str, ...] = ()
    """Why the rows prove no safety, or no harm."""
    sums: tuple[BacktestSums, ...] = ()
    refit: OmitEmpty[RefitCheck | None] = None
    explanation: OmitEmpty[str] = ""
    """Where the candidate is worse, from `Explanation.to_json`. No verdict depends on it."""
    is_untrusted: OmitEmpty[bool] = False
    """Whether a training job could have written it. The reader sets this, never the author."""


BACKTEST: TypeAdapter[Backtest] = TypeAdapter(Backtest)


def name_failure(candidate: str, attempt: int) -> str:
    """Return the name of the document in which the monitor reports why a backtest did not run."""
    return f"{candidate}_{attempt}"
