"""The state of a gate that is judged on a tally of paired predictions."""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Annotated

from pydantic import Field
from sluice_core.fields import OmitEmpty
from sluice_core.rules_version import FIRST_RULES
from sluice_core.tally import ReviewRows, Tally

MAX_GROUPS = 128
"""Classes that are judged separately. Each gets the same part of alpha."""


class Concern(StrEnum):
    """A finding that stops a rollout without a rollback, until it is resolved or accepted."""

    HARM = "Harm"
    """A gate with `onHarm: Pause` has proven harm."""
    FLAGS_MOVED = "FlagsMoved"
    """The candidate trades recall against precision."""
    TOTAL_MOVED = "TotalMoved"
    OUTLIERS = "Outliers"
    """Some of the candidate's predictions are so large that the gate limits them."""
    LARGE_ERRORS = "LargeErrors"
    """The candidate is within the margin only because the gate limits its largest errors."""
    PERIOD_LOSS = "PeriodLoss"
    """The candidate loses in the latest period, but is not proven worse overall."""
    RECENT_LOSS = "RecentLoss"
    """The candidate loses on newer predictions, whose labels are not mature yet."""
    CUMULATIVE_LOSS = "CumulativeLoss"
    """The candidate and earlier promotions together lose more than the margin."""
    NO_ANCHOR = "NoAnchor"
    """The candidate cannot be compared with the best earlier model."""
    UNTRUSTED = "Untrusted"
    """A backtest without a trusted author reports one of the findings above."""
    CONSTANT_STABLE = "ConstantStable"
    """A server's recorded predictions never vary, so Safe is withheld."""
    STABLE_AT_CHANCE = "StableAtChance"
    """A server's recorded predictions are no better than chance, so Safe is withheld."""
    UNRELATED_LABELS = "UnrelatedLabels"
    OTHER_UNIT = "OtherUnit"
    PLACEHOLDER_LABEL = "PlaceholderLabel"
    UNLABELLED_DAYS = "UnlabelledDays"
    COMMON_CLASS = "CommonClass"
    """These five withhold Safe. See `validity.flaws`."""
    REPEATED_ROWS = "RepeatedRows"
    """A gate on split traffic is Safe only if copies of a row count as new evidence."""
    UNWEIGHTED = "Unweighted"
    """A gate on split traffic is Safe, but nothing has judged the objective's weight."""
    LOSS_NOT_JUDGED = "LossNotJudged"
    """A gate on split traffic is Safe, but nothing has judged the objective's custom loss."""
    SHARED_FAILURES = "SharedFailures"
    """Both servers exceed a limit on errors alike, so Harm is withheld."""
    WITHDRAWN = "Withdrawn"
    """Later or corrected labels have removed the proof of safety."""
    SUSPECTED = "Suspected"
    """The results point to harm or a trade-off, but do not prove it yet."""


READING_CONCERNS = (
    Concern.CONSTANT_STABLE,
    Concern.STABLE_AT_CHANCE,
    Concern.UNRELATED_LABELS,
    Concern.OTHER_UNIT,
    Concern.PLACEHOLDER_LABEL,
)
"""Accepting one of these confirms the setup. It concedes nothing about the candidate."""
LIMIT_CONCERNS = (Concern.OUTLIERS, Concern.LARGE_ERRORS)
"""Accepting one of these ends the veto of the textbook metric."""
_ASK = "accept this only if the response fields and the labels are right"
_CORRECT = "correct the labels, or accept this if they are right"
FINDINGS = {
    Concern.HARM: "proved that the candidate is worse by its metric",
    Concern.FLAGS_MOVED: "found a trade-off between recall and precision",
    Concern.TOTAL_MOVED: "found that the predicted total has moved, and no labels justify it yet",
    Concern.OUTLIERS: "found predictions that are over 100 times as large as the usual ones",
    Concern.LARGE_ERRORS: "found very large errors, with which the loss exceeds the margin",
    Concern.PERIOD_LOSS: "found a loss in the latest period, which alone proves no harm",
    Concern.RECENT_LOSS: "found a loss on newer predictions, whose labels are not mature yet",
    Concern.CUMULATIVE_LOSS: "found that this and earlier releases together lose over its margin",
    Concern.NO_ANCHOR: "cannot compare the candidate with the best earlier model",
    Concern.UNTRUSTED: "has a finding from an untrusted backtest",
    Concern.CONSTANT_STABLE: f"gives no verdict, because stable always predicts the same; {_ASK}",
    Concern.STABLE_AT_CHANCE: f"gives no verdict, because stable is no better than chance; {_ASK}",
    Concern.UNRELATED_LABELS: (
        "gives no verdict, because neither model is better than chance, so the labels may have"
        f" other class codes or belong to other rows; {_CORRECT}"
    ),
    Concern.OTHER_UNIT: (
        f"gives no verdict, because labels seem to have another unit than both models; {_CORRECT}"
    ),
    Concern.PLACEHOLDER_LABEL: (
        f"gives no verdict, because a label such as -999 seems to mean unknown; {_CORRECT}"
    ),
    Concern.UNLABELLED_DAYS: (
        "gives no verdict, because the models differ much more on days without any label; submit"
        " or wait for the labels of those days"
    ),
    Concern.COMMON_CLASS: (
        "gives no verdict, because the positive class is the more common one, and the candidate is"
        " not proven safe for the other; make the rare class positive, or wait for more labels"
    ),
    Concern.REPEATED_ROWS: (
        "gives no verdict, because most labelled rows are copies of others; send more distinct rows"
    ),
    Concern.UNWEIGHTED: (
        "gives no verdict, because split traffic cannot be judged by the objective's weight; add a"
        " shadow that waits for a Paired gate, or accept the unweighted result"
    ),
    Concern.LOSS_NOT_JUDGED: (
        "gives no verdict, because split traffic cannot be judged by the objective's custom loss;"
        " add a shadow that waits for a CustomLoss gate, or accept the result by this metric"
    ),
    Concern.SHARED_FAILURES: "found that stable fails as often as the candidate, above the limit",
    Concern.WITHDRAWN: "is no longer Safe, because of later or corrected labels",
    Concern.SUSPECTED: "suspects harm or a trade-off, and needs more data",
}
"""What a gate with each concern has found."""


class LabelProblem(StrEnum):
    """Why a gate cannot use some of its labels."""

    IMMATURE = "ImmatureLabels"
    PROVISIONAL = "ProvisionalLabels"
    ONE_OUTCOME = "OneOutcome"
    SELECTIVE = "SelectiveLabels"
    UNEVEN_DELAYS = "UnevenDelays"
    SILENT_FEED = "SilentFeed"
    INVERTED = "InvertedLabels"
    NO_WEIGHTS = "NoWeights"
    INVALID_LOSS = "InvalidLoss"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReviewEvidence:
    """What reviewed rows have shown, and which ones the gate would need next."""

    basis: ReviewRows | None = None
    """The sample that the gate's verdict and figures rest on, or None for ordinary labels."""
    is_label_free: bool = False
    """Whether the gate is Safe even if the candidate is wrong in every disagreement."""
    is_similar: bool = False
    """Whether the predictions are so close that a guardrail need not wait for labels."""
    weak_class: str | None = None
    """A class that the candidate may have lost."""
    random_labels: int = 0
    """Labelled rows that represent all traffic, from any source."""
    rows: ReviewRows = ReviewRows.RANDOM
    labels: int = 0
    skipped: int = 0
    needed: int = 0
    offered: int = 0
    """See `ReviewedSample` and `ReviewQuery`."""

    @property
    def remaining(self) -> int:
        """About how many more labels a verdict needs."""
        return max(self.needed - self.labels, 1) if self.needed else 0


@dataclass(frozen=True, slots=True, kw_only=True)
class RecentLoss:
    """What the labels of the latest predictions show before they are mature."""

    since: int
    """When the period began, on the tally's clock."""
    labels: int
    loss: float | None
    """In the unit of the margin. None if that is a share of stable's value, which is 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PairEvidence:
    """The sums of the attempt, and what their latest evaluation found."""

    tally: Tally = field(default_factory=Tally)
    problem: LabelProblem | None = None
    concern: Concern | None = None
    selective_since: int | None = None
    """When the labels were first found to be selective or provisional, on the tally's clock."""
    safe_after: int | None = None
    """Pairs up to this time prove no safety, because one user sent too many of them."""
    corrections: int = 0
    holds_provisionally: bool = False
    """Whether the labels would prove safety if those that may still be corrected were final."""
    proven_samples: int = 0
    """The samples with which the gate last became Safe."""
    loss: float = 0.0
    """The candidate's estimated loss against stable, in the unit of the margin."""
    earlier_loss: float = 0.0
    """What the promotions that led to stable have lost, in the same unit."""
    design_effect: float = 1.0
    """How many labelled rows are worth one independent row, because they share a user or a day."""
    review: OmitEmpty[ReviewEvidence | None] = None
    rules: Annotated[int, Field(exclude_if=lambda one: one == FIRST_RULES)] = FIRST_RULES
    """The version of the rules that evaluated the sums."""
    varies_by_day: OmitEmpty[bool] = False
    is_tentative: OmitEmpty[bool] = False
    day_effect: Annotated[float, Field(exclude_if=lambda one: one == 1)] = 1.0
    """See `pairs.units.Units` for all three."""
    accepts_limits: OmitEmpty[bool] = False
    """Whether a user has accepted that the gate judges only the limited errors."""
    recent_loss: OmitEmpty[RecentLoss | None] = None
