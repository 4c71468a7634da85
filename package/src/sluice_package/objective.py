"""What a model is for. Training, rollouts and the monitor choose their measures from it."""

from enum import StrEnum
from typing import Final, Literal

from pydantic import BaseModel, ConfigDict, Field

RARE_SHARE: Final = 0.1
"""A binary classifier detects a rare class if that class has less than this share of the rows."""


class Goal(StrEnum):
    """The kind of result that users of a model depend on."""

    DETECT = "detect"
    """Find the rows of one rare class. Measured by recall and precision."""
    CLASSIFY = "classify"
    """Predict the right class. Measured by accuracy and the recall of each class."""
    SCORE = "score"
    """Estimate the probability of one of two classes. Measured by Brier score and ranking."""
    AMOUNT = "amount"
    """Estimate a number. Measured by squared or absolute error, and the predicted total."""


class Costs(BaseModel):
    """The costs of a binary classifier's errors, in any one unit."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    false_positive: float = Field(gt=0)
    false_negative: float = Field(gt=0)


class Objective(BaseModel):
    """The goal of a packaged model, and the facts that its measures need."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    goal: Goal
    is_declared: bool = False
    """Whether the user's project or call stated the goal. Otherwise it was inferred."""
    positive: str | None = None
    """The class of interest. Every binary classifier has one."""
    costs: Costs | None = None
    has_probabilities: bool = False
    loss: Literal["squared", "absolute"] | None = None
    """The error that a regression minimizes."""
    error_cap: float | None = Field(default=None, gt=0)
    """About the 99th percentile of a regression's absolute hold-out errors, if it is known."""
    has_total: bool = False
    """Whether the target is never negative, so that the sum of the predictions is meaningful."""
