"""The ledger's record and query types: predictions, and the labels and events that follow."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

SHARED = "*"
"""As the deployment of a label or an event, every deployment that predicts its row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Prediction:
    """One revision's prediction for one row of one request."""

    request_id: str
    """Shared by all revisions that handled the request, which is how predictions are paired."""
    row: int
    """Zero-based position of the row in the request."""
    deployment: str
    revision: str
    prediction: str
    """Canonical text of the predicted class or value, comparable with a label."""
    confidence: float | None
    """Estimated probability of the predicted class, 0 to 1, or None if the model provides none."""
    mirrored: bool
    """Whether this was shadow traffic: the router discarded the response, so no user saw it."""
    at: float
    """When the prediction was made, in seconds since the epoch (UTC)."""
    segments: Mapping[str, str] | None = None
    """The row's segment in each column, by `sluice_ledger.segments.build_segment_key`."""
    subject: str | None = None
    """Identifies the user of the request. A ledger stores its digest, but a spool stores it as it
    is, so pass the result of `sluice_ledger.batch.digest_user`."""
    row_subject: str | None = None
    """Identifies the person that this row is about, in the same way. Erasing that person deletes
    only this row. Gates do not count it as a user. For two people, use `join_subjects`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Label:
    """The ground truth for one row of one request."""

    request_id: str
    row: int
    label: str
    """The true class or value. See `sluice_ledger.label_parser` for the accepted spellings."""
    at: float
    """When the label became known, in seconds since the epoch (UTC)."""
    correction: bool = False
    """Whether to replace an earlier label that has a different value."""
    by: str = ""
    """The source of the label, such as the name of a reviewer."""
    subject: str | None = None
    """Identifies the person that the request is about, for erasure."""
    deployment: str = ""
    """The deployment that the label judges, or `SHARED`. By default, it is the one that predicted
    the row, and the label is rejected if there are several."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The classes that a revision can predict, which determine its valid labels."""

    deployment: str
    revision: str
    classes: tuple[str, ...]
    """The classes, spelled as in `Prediction.prediction`. Empty for a regression."""
    are_texts: bool = False
    """Whether the classes are strings, which must match exactly. Otherwise, they are numbers or
    booleans.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class PairedOutcomes:
    """Outcomes of labelled rows that two revisions predicted, since a cursor."""

    worse: int
    same: int
    """Both right, or both wrong."""
    better: int
    unlabelled: int
    cursor: int
    both_wrong: int = 0
    """The rows in `same` that both revisions predicted incorrectly."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ArmOutcomes:
    """Labelled predictions of one revision, since a cursor."""

    total: int
    wrong: int
    cursor: int


@dataclass(frozen=True, slots=True, kw_only=True)
class KpiEvent:
    """A business event that followed a prediction, such as a purchase, complaint or usage time."""

    event_id: str
    """Idempotency key. Submitting the same event twice has no effect."""
    request_id: str
    row: int
    """Together with `request_id`, identifies the prediction that the event followed."""
    name: str
    """Name of the business metric, such as `purchase`."""
    value: float
    at: float
    """When it happened, in seconds since the epoch (UTC)."""
    subject: str | None = None
    """Identifies the person that the request is about, for erasure."""
    deployment: str = ""
    """The only deployment for which the event counts. By default, it counts for all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KpiOutcomes:
    """KPI events that followed one revision's served predictions, since a cursor."""

    count: int
    total: float
    squares: float
    """Sum of the squared values. With `count` and `total`, it gives the mean and variance."""
    cursor: int


@dataclass(frozen=True, slots=True, kw_only=True)
class KpiDefinition:
    """A KPI. A prediction's value is the sum of its events of this name, clipped to the bounds."""

    name: str
    lowest: float | None = None
    highest: float | None = None

    def clip(self, total: float) -> float:
        """Clip the sum of one prediction's event values to the bounds."""
        raised = total if self.lowest is None else max(total, self.lowest)
        return raised if self.highest is None else min(raised, self.highest)


@dataclass(frozen=True, slots=True, kw_only=True)
class CohortOutcomes:
    """Predictions that matured after a cursor, with the labels that had arrived by then."""

    matured: int
    labelled: int
    wrong: int
    cursor: int
    """The last tick whose predictions are mature. The next query continues from it."""
    users: int = 0
    """How many of the mature predictions have a subject, if `users_since` was set."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WorthOutcomes:
    """The KPI value of predictions that matured after a cursor, as of their maturity."""

    count: int
    """Number of predictions, including those without events."""
    total: float
    squares: float
    """Sum of the squared KPI value of each prediction."""
    cursor: int
    """The last tick whose predictions are mature."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ErrorSums:
    """Sums of absolute errors, each clipped to the query's maximum error if it has one."""

    total: float
    squares: float
    infinite: int = 0
    """Number of infinite errors, where the prediction or label is not a finite number or the error
    is too large. They are excluded from both sums. Always 0 if errors are clipped.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class PairedErrorSums:
    """Error sums of two revisions on the same rows."""

    stable: ErrorSums
    candidate: ErrorSums
    products: float
    """Sum of the products of both errors of each row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PairedErrors:
    """Errors of two revisions on rows that were labelled after a cursor."""

    count: int
    sums: PairedErrorSums
    unlabelled: int
    cursor: int
    classifiers: tuple[str, ...] = ()
    """The revisions that predict classes and therefore have no numeric errors."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CohortErrors:
    """Errors of one revision's predictions that matured after a cursor."""

    matured: int
    labelled: int
    sums: ErrorSums
    """Error sums of the labelled predictions."""
    cursor: int
    """The last tick whose predictions are mature."""
    classifiers: tuple[str, ...] = ()
    """The revision, if it predicts classes and so has no errors."""
    users: int = 0
    """How many of the mature predictions have a subject, if `users_since` was set."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PredictedClasses:
    """How often each class was predicted, since a cursor."""

    counts: tuple[tuple[str, int], ...]
    """The most common classes, by descending count and then by name."""
    rest: int
    """Total count of all other classes."""
    cursor: int


class Score(StrEnum):
    """Which numeric value of a prediction is binned."""

    NUMBER = "number"
    """The prediction itself, if it is a number."""
    CONFIDENCE = "confidence"
    """The prediction's confidence, if it has one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScoreBins:
    """A score and the bin edges to count it by."""

    score: Score
    edges: tuple[float, ...]
    """Ascending edges. A bin includes only its upper edge, and the last bin is unbounded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScoreDeciles:
    """Deciles of the scores of the latest predictions."""

    edges: tuple[float, ...]
    """At most nine distinct edges in ascending order. Empty if all scores are equal."""
    scores: int
    """Number of examined predictions that have a score."""
    rest: int
    """Number of examined predictions without a score."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BinnedScores:
    """The number of predictions in each bin, since a cursor."""

    counts: tuple[int, ...]
    """Counts in ascending bin order. There is one more bin than there are edges."""
    rest: int
    """Number of predictions without a score: not numeric, or without a confidence."""
    cursor: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PairedPredictions:
    """Agreement of two revisions on the same rows, labelled or not, since a cursor."""

    same: int
    different: int
    cursor: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Conflicts:
    """Counts of conflicting records, which are stored separately and never used."""

    predictions: int
    labels: int
    events: int = 0


def canonical_text(value: object) -> str:
    """Return the string used to compare predictions and labels: `1` for `1`, `1.0` and `True`."""
    if isinstance(value, bool):
        return str(int(value))
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return str(value)
