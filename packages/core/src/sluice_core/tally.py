"""The values that gates on paired predictions exchange with their evidence source."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Annotated

from pydantic import Field

from sluice_core.fields import OmitEmpty

MAX_LOSS_LENGTH = 500
"""Characters in the expression of a custom loss."""
Cohorts = Mapping[int, tuple[float, ...]]
"""Sums by cohort. A cohort holds the pairs that were predicted in one period."""
Sums = Mapping[str, Mapping[str, tuple[float, ...]]]
"""Sums by kind of group and by group."""


class Unpaired(StrEnum):
    """Why a Paired gate has no labelled pairs, although labels arrive."""

    DIFFERENT_IDS = "DifferentRequestIds"
    UNMATCHED = "UnmatchedLabels"
    NO_SHADOW = "NoShadowPredictions"
    NOT_MIRRORED = "UnmirroredLabels"
    EARLIER = "EarlierLabels"


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelObjective:
    """What a model is for, as far as rollouts need it. See `sluice_package.objective`."""

    goal: str
    """`detect`, `classify`, `score` or `amount`."""
    positive: str | None = None
    costs: tuple[float, float] | None = None
    """The costs of a false positive and of a false negative."""
    has_probabilities: bool = False
    """Whether both revisions are binary classifiers that record a probability."""
    loss: str | None = None
    error_cap: float | None = None
    has_total: bool = False
    minority: str | None = None
    """The one of two classes that had fewer training rows, if that is known."""
    quantile: OmitEmpty[float | None] = None
    capacity: OmitEmpty[float | None] = None
    weight: OmitEmpty[str | None] = None
    custom_loss: OmitEmpty[str | None] = None


@dataclass(frozen=True, slots=True, kw_only=True)
class TallyQuery:
    """How pairs become sums. After a change, the source counts the attempt's pairs again."""

    is_numeric: bool = False
    """Whether the models predict numbers instead of classes."""
    is_multiclass: bool = False
    positive: str | None = None
    only_positive_class: bool = False
    """Whether a metric by class ignores the other classes."""
    costs: tuple[float, float] | None = None
    error_cap: float | None = None
    default_label: str | None = None
    matches_flags: bool = False
    """Whether stable's scores are cut so that it flags as many rows as the candidate."""
    quantile: OmitEmpty[float | None] = None
    capacity: OmitEmpty[float | None] = None
    weight: OmitEmpty[str | None] = None
    """These three are the objective's, if the metric uses them."""
    weighted_metric: OmitEmpty[str | None] = None
    """The metric whose losses are multiplied by the weights."""
    custom_loss: OmitEmpty[str | None] = None


class ReviewRows(StrEnum):
    """The pairs from which the review queue draws at random."""

    DISAGREEMENTS = "Disagreements"
    FLAGGED = "Flagged"
    """Either model predicted the class of interest."""
    RANDOM = "Random"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReviewQuery:
    """How a gate reads reviewed rows, and how many it requests."""

    gain: tuple[float, float, float]
    """The gate's `Gain` at its margin, which determines the worst label of a skipped row."""
    rows: ReviewRows = ReviewRows.RANDOM
    needed: int = 0
    """The expected size of the whole sample. At most one gate requests rows at a time."""
    offered: int = 0
    """The part of it that may be drawn from the pairs so far."""
    since: int = 0
    """See `Tally.since`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReviewedSample:
    """The rows that were drawn for review. The sums cover the first `size` of them."""

    labels: int = 0
    skipped: int = 0
    """Unlabelled rows that the reviewers have passed."""
    size: int = 0
    design_effect: float = 1.0
    census: Sums = field(default_factory=dict)
    known: Sums = field(default_factory=dict)
    """The losses of the labelled rows."""
    bounds: tuple[Sums, ...] = ()
    """The losses if the unlabelled rows have extreme labels, the worst first and the best last."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReviewTally:
    """What a gate needs to decide from reviewed rows. `judge.pairs.review_sums` defines it."""

    census: Sums = field(default_factory=dict)
    """Sums over all pairs that need no label."""
    samples: Mapping[ReviewRows, ReviewedSample] = field(default_factory=dict)
    """A window has only those that changed, and they replace the earlier ones."""
    only_class: OmitEmpty[str | None] = None
    """See `TallyQuery.only_positive_class`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Extent:
    """What the rows of a table cover."""

    days: int = 0
    """The number of days with rows, or 0 if the rows have no time."""
    first_day: int = 0
    last_day: int = 0
    """Both are counted from 1970-01-01."""
    groups: int = 0
    """The number of groups including single rows, or 0 if no rows share a group."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tally:
    """Sums over pairs, by the time of their prediction. `judge.pairs.table` defines the columns.

    In a window they are changes, which a corrected label can make negative. Times are in seconds
    since the first pair.
    """

    since: int = 0
    """The ledger's position when the attempt began."""
    now: int = 0
    newest: int = 0
    """The time of the latest pair, which determines the length of a cohort."""
    correction_delay: int = 0
    """The longest time from a prediction to a correction of its label."""
    cohorts: Cohorts = field(default_factory=dict)
    groups: OmitEmpty[Mapping[str, Mapping[str, Cohorts]]] = field(default_factory=dict)
    """Sums by column and segment, or by class, in longer cohorts."""
    users: OmitEmpty[Cohorts] = field(default_factory=dict)
    """Sums by bucket of named users, instead of by cohort."""
    days: OmitEmpty[Cohorts] = field(default_factory=dict)
    """Sums of a table by block of days. A key is the block's distance from `extent.first_day`."""
    extent: OmitEmpty[Extent | None] = None
    """Present for a table, which is judged once. Backtests of earlier releases lack it."""
    outliers: tuple[int, int] = (0, 0)
    """How many predictions of stable, and of the candidate, were far above all usual ones."""
    excess: Annotated[tuple[float, ...], Field(exclude_if=lambda one: not any(one))] = (0.0,) * 4
    """What the limit on a row's error has taken from the losses of stable and of the candidate,
    followed by the number of rows in which it has taken more from each than from the other."""
    plain: OmitEmpty[Cohorts] = field(default_factory=dict)
    """What the moments of the losses lack because errors are limited. See `judge.pairs.measure`."""
    plain_groups: OmitEmpty[Mapping[str, Mapping[str, Cohorts]]] = field(default_factory=dict)
    """What both sums of losses lack, by column and segment, in one cohort."""
    cubes: OmitEmpty[float] = 0.0
    """For weighted amounts and custom losses: the summed cubes of the candidate's extra loss."""
    ranking_loss: OmitEmpty[float] = 0.0
    """In a shadow, whose ranks are approximate: the exact loss of ROC AUC on its latest pairs."""
    repeats: OmitEmpty[float] = 0.0
    """How many labelled pairs are worth one, because they are copies. A window without this number
    keeps the earlier one."""
    weighted: Annotated[tuple[int, int], Field(exclude_if=lambda one: not any(one))] = (0, 0)
    """For a weighted metric in a shadow: how many pairs have a valid weight, and how many none."""
    unweighted: Annotated[tuple[float, ...], Field(exclude_if=lambda one: not any(one))] = (0, 0)
    """For the pairs without a weight: the sum of the candidate's extra loss, and of its squares."""
    loss_checks: Annotated[tuple[float, ...], Field(exclude_if=lambda one: not any(one))] = (0,) * 5
    """For a custom loss: its sums for stable, the candidate and perfect predictions, the rows in
    which it is invalid, the squares that corrections have subtracted, and then how often each
    quoted class occurs."""
    is_numeric: OmitEmpty[bool] = False
    matches_flags: OmitEmpty[bool] = False
    """See `TallyQuery` for both."""
    is_recount: OmitEmpty[bool] = False
    """Whether these sums replace all earlier ones."""
    is_partial: OmitEmpty[bool] = False
    """Whether the source has further changes, so that the sums cannot be judged yet."""
    review: OmitEmpty[ReviewTally | None] = None
    """Absent in backtests and in earlier records, which are judged without it."""


ROW_NOUNS: dict[str, str] = {
    ReviewRows.DISAGREEMENTS: "disagreement",
    ReviewRows.FLAGGED: "flagged row",
    ReviewRows.RANDOM: "random row",
}
