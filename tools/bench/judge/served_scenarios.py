"""The scenarios of `served.py`: training data and the arrival of labels."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import numpy as np
import pandas as pd
from matrix_models import PROBLEMS, Problem
from served_figures import BAD, GOOD, Values

LATE_SECONDS = 30
"""A day lasts a second, so a late label takes 15 to 30 seconds."""
MAX_LIVE_ROWS = 150_000

Fault = Callable[[pd.DataFrame], pd.DataFrame]


def shuffle(column: str) -> Fault:
    """Return a fault that mixes up one input, as a wrong join does."""
    return lambda rows: rows.assign(**{column: np.roll(rows[column], 1)})


def thin_out(label: object, step: int) -> Fault:
    """Return a fault that keeps only every `step`th row of one class."""
    return lambda rows: rows[(rows["y"] != label) | (rows.groupby("y").cumcount() % step == 0)]


def cap_target(highest: float) -> Fault:
    """Return a fault that removes the target's tail, as careless outlier handling does."""
    return lambda rows: rows.assign(y=rows["y"].clip(upper=highest))


@dataclass(frozen=True, kw_only=True)
class Scenario:
    """One problem with one pattern of labels."""

    name: str
    problem_name: str
    pattern: str
    goal: str
    """The objective that the draft should choose."""
    usual: object
    """The outcome that is not reported, early or provisional. Any other counts as a positive."""
    fault: Fault
    """What happens to the training data of the bad candidate."""
    has_more_data: bool
    """Whether the good candidate has 2.5 times the rows. Otherwise a fifth of them are new."""
    batch: int
    """Rows per request during the shadow."""

    @property
    def problem(self) -> Problem:
        """The table and its sizes."""
        return next(one for one in PROBLEMS if one.name == self.problem_name)

    @property
    def allows_verdict(self) -> bool:
        """Whether the labels can show which model is better."""
        return self.pattern != "approved"

    @property
    def label_options(self) -> dict[str, Any]:
        """The arguments of `deploy` that declare how labels arrive."""
        declared = {"label_maturity": f"{LATE_SECONDS}s", "label_default": self.usual}
        return declared if self.pattern == "only positives" else {}

    def split(self, seed: int) -> tuple[dict[str, pd.DataFrame], pd.DataFrame]:
        """Return the training rows of each model, and the live rows."""
        rows = self.problem.read().sample(frac=1, random_state=seed).reset_index(drop=True)
        size = self.problem.training_rows
        retrained, more = rows[size // 5 :][:size], rows[: 5 * size // 2]
        parts = {
            "stable": rows[:size],
            BAD: self.fault(retrained),
            GOOD: more if self.has_more_data else retrained,
        }
        return parts, rows[len(more) :][:MAX_LIVE_ROWS].reset_index(drop=True)

    def draw_delays(self, labels: Values, served: Values, rng: np.random.Generator) -> Values:
        """Return the seconds until each true label arrives, which are infinite if it never does."""
        late = rng.uniform(LATE_SECONDS / 2, LATE_SECONDS, len(labels))
        is_positive = labels != self.usual
        match self.pattern:
            case "random 30%":
                return np.where(rng.random(len(labels)) < 0.3, 0, np.inf)
            case "only positives":
                return np.where(is_positive, late, np.inf)
            case "positives late" | "provisional":
                return np.where(is_positive, late, 0)
            case "approved":
                return np.where(served.astype(str) == str(self.usual), 0, np.inf)
            case _:
                return np.zeros(len(labels))


SCENARIOS = (
    Scenario(
        name="balanced",
        problem_name="balanced",
        pattern="provisional",
        goal="classify",
        usual="no",
        fault=shuffle("whrswk"),
        has_more_data=False,
        batch=5,
    ),
    Scenario(
        name="classes",
        problem_name="many classes",
        pattern="complete",
        goal="classify",
        usual="DM",
        fault=thin_out("PM", 12),
        has_more_data=True,
        batch=10,
    ),
    Scenario(
        name="scores",
        problem_name="scores",
        pattern="approved",
        goal="score",
        usual=0,
        fault=thin_out(0, 3),
        has_more_data=True,
        batch=10,
    ),
    Scenario(
        name="amounts",
        problem_name="amounts",
        pattern="random 30%",
        goal="amount",
        usual=0.0,
        fault=cap_target(15),
        has_more_data=False,
        batch=40,
    ),
    Scenario(
        name="rare",
        problem_name="2% positives",
        pattern="positives late",
        goal="detect",
        usual=0,
        fault=shuffle("hours_late"),
        has_more_data=False,
        batch=40,
    ),
    Scenario(
        name="very-rare",
        problem_name="0.4% positives",
        pattern="only positives",
        goal="detect",
        usual=0,
        fault=shuffle("hours_late"),
        has_more_data=True,
        batch=200,
    ),
)
