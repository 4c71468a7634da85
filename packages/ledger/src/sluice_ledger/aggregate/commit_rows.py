"""Value types for what a commit reads and writes: numbered rows and their aggregates."""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import date
from functools import partial
from itertools import chain
from typing import NamedTuple

from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.label_parser import LabelParser
from sluice_ledger.monitoring import ReviewReason
from sluice_ledger.records import SHARED, KpiEvent, Label, Prediction
from sluice_ledger.scopes import UNASSIGNED

CORRECTED = ".corrected"
"""The suffix of a revision's name under which `read_activity` reports its corrected labels."""


class LedgerPosition(NamedTuple):
    """The ledger's position at the start of a commit."""

    last: int
    """Sequence number of the latest record."""
    day: date
    tick: int
    """The tick assigned to records that arrive now. See `sluice_ledger.ticks`."""
    log_start: int = 0
    """The pair log and the counts by true class cover what was predicted after this number."""


class RowKey(NamedTuple):
    """One row of one request."""

    request_id: str
    row: int


class UnmatchedLabel(NamedTuple):
    """The namespace, request and scope of labels that have no prediction."""

    namespace: str
    request_id: str
    scope: str


class LabelKey(NamedTuple):
    """A row with the scope of one of its labels, or with the deployment of its review."""

    request_id: str
    row: int
    deployment: str


def identify_label(label: Label) -> LabelKey:
    """Return the key of a label whose `deployment` is its scope."""
    return LabelKey(label.request_id, label.row, label.deployment)


class Answer(NamedTuple):
    """One revision's prediction for a row."""

    deployment: str
    prediction: str
    mirrored: bool
    day: date
    tick: int
    confidence: float | None = None
    at: float = 0.0
    seen: int = 0
    """Tick of the previous prediction of the same user and deployment; see `ticks.NEW_USER`.
    A mirrored prediction is no visit, and has the bucket of its user instead."""
    sequence: int = 0
    segments: Mapping[str, str] | None = None


# These skip the Python code of the constructors, which matters once per row. Pass every field.
build_key: Callable[[Iterable[object]], RowKey] = partial(tuple.__new__, RowKey)
build_answer: Callable[[Iterable[object]], Answer] = partial(tuple.__new__, Answer)


class Completion(NamedTuple):
    """A served prediction that has received its label."""

    sequence: int
    """Sequence number of the prediction or the label, whichever arrived last."""
    key: RowKey
    revision: str
    answer: Answer
    label: str


class KpiEventValue(NamedTuple):
    """The fields of a KPI event that aggregation needs."""

    key: RowKey
    name: str
    value: float
    deployment: str = SHARED


class Conflict(NamedTuple):
    """A record that conflicts with a stored one."""

    kind: str
    key: RowKey
    witness: str
    """Revision of a prediction, id of an event, empty for a label."""
    kept: str
    refused: str
    at: float


@dataclass(slots=True, kw_only=True)
class ExistingRows:
    """The stored data for the rows that incoming records refer to."""

    answers: dict[RowKey, dict[str, Answer]] = field(default_factory=dict)
    labels: dict[RowKey, dict[str, str]] = field(default_factory=dict)
    """The labels of each row by scope. See `sluice_ledger.scopes`."""
    events: dict[str, KpiEventValue] = field(default_factory=dict)
    events_about: dict[RowKey, list[KpiEventValue]] = field(default_factory=dict)
    parsers: Mapping[tuple[str, str], LabelParser] = field(default_factory=dict)
    """Label parsers by deployment and revision."""
    words: dict[tuple[str, str], set[str | None]] = field(default_factory=dict)
    """Recent predictions of revisions without declared classes. None represents the values that are
    not counted by name.
    """
    erased: Mapping[str, Collection[int]] = field(default_factory=dict)
    """The erased rows of each request, which may be `ALL_ROWS`."""
    recorded: Mapping[tuple[str, int], Sequence[tuple[int, str]]] = field(default_factory=dict)
    """The blocks and deployments that have recorded the inputs of incoming labels. These can
    outlive predictions."""
    hidden_users: Mapping[str, set[str]] = field(default_factory=dict)
    """For each deployment, the others that may have predicted its rows outside their sample."""
    reviewed: dict[RowKey, set[str]] = field(default_factory=dict)
    """The deployments that have each row in their review queue."""
    drawn: dict[LabelKey, str | None] = field(default_factory=dict)
    """The reviewer's label of each row that was drawn for a rollout."""
    users: Mapping[str, bytes] = field(default_factory=dict)
    """The keyed digest of each `Prediction.subject`."""
    visits: dict[tuple[bytes, str], int] = field(default_factory=dict)
    """The tick of the latest prediction, by subject digest and deployment."""

    def add_label(self, request: str, row: int, scope: str, label: str) -> None:
        """Add a stored label."""
        self.labels.setdefault(RowKey(request, row), {})[scope] = label

    def add_review(self, key: LabelKey, reason: str, label: str | None) -> None:
        """Add a row of the review queue."""
        self.reviewed.setdefault(RowKey(key.request_id, key.row), set()).add(key.deployment)
        if reason == ReviewReason.ROLLOUT:
            self.drawn[key] = label

    def find_label(self, key: RowKey, scope: str) -> str | None:
        """Return the label that counts for a deployment, or the one that has another scope."""
        if not (labels := self.labels.get(key)):
            return None
        return labels.get(scope, None if scope == UNASSIGNED else labels.get(SHARED))

    def is_in_scope(self, key: RowKey, scope: str, deployment: str) -> bool:
        """Return whether the row's label with this scope counts for a deployment."""
        if scope == SHARED:
            return deployment not in self.labels.get(key, ())
        return scope == deployment

    def select_answers(self, key: RowKey, scope: str) -> dict[str, Answer]:
        """Return the predictions that the row's label with this scope judges."""
        answers = self.answers.get(key, {}).items()
        return {by: one for by, one in answers if self.is_in_scope(key, scope, one.deployment)}

    def list_users(self, key: RowKey) -> set[str]:
        """Return the deployments that have a prediction, a review or recorded inputs of a row."""
        users = {one.deployment for one in self.answers.get(key, {}).values()}
        recorded = (deployment for _, deployment in self.recorded.get(key, ()))
        return users.union(recorded, self.reviewed.get(key, ()))

    def add_event(self, event_id: str, event: KpiEventValue) -> None:
        """Add a stored event, unless it has been loaded already."""
        if event_id not in self.events:
            self.events[event_id] = event
            self.events_about.setdefault(event.key, []).append(event)

    def list_requests(self) -> set[str]:
        """Return the requests that have a prediction, a label, an event or a tombstone."""
        keys = chain(self.answers, self.labels, self.events_about)
        return {key.request_id for key in keys}.union(self.erased)

    def list_undeclared(self, predictions: Iterable[Prediction]) -> list[tuple[str, str]]:
        """Return the revisions of the stored and the new predictions that have no parser."""
        involved = {(one.deployment, one.revision) for one in predictions}
        for by in self.answers.values():
            involved |= {(answer.deployment, revision) for revision, answer in by.items()}
        return sorted(involved - self.parsers.keys())


class RevisionPair(NamedTuple):
    """Two revisions of a deployment, sorted by name."""

    deployment: str
    first: str
    second: str


class Outcome(NamedTuple):
    """One pair's contribution to the `paired` table, or the change from a correction."""

    worse: int = 0
    """Only the second revision was wrong."""
    same: int = 0
    better: int = 0
    both_wrong: int = 0
    """The part of `same` in which both revisions were wrong."""


PairOfErrors = tuple[float, float]
"""Absolute errors of the first and the second revision on one row."""


PairEntry = tuple[int, Answer, Answer, str | None, str | None]
"""A change's sequence number, the predictions by revision name, and the label before and after."""


class AccuracyChange(NamedTuple):
    """A prediction that a corrected label has made wrong (1) or right (-1)."""

    key: RowKey
    deployment: str
    revision: str
    change: int


class PairChange(NamedTuple):
    """A change to a pair's outcome caused by a corrected label."""

    key: RowKey
    pair: RevisionPair
    change: Outcome
    errors: tuple[PairOfErrors, ...] = ()
    """Errors to append: the negated old errors, which cancel them, and the new errors."""


class KpiKey(NamedTuple):
    """One KPI of one revision."""

    deployment: str
    revision: str
    name: str


@dataclass(slots=True)
class ValueSum:
    """Count, total and sum of squares of values."""

    count: int = 0
    total: float = 0.0
    squares: float = 0.0

    def add(self, value: float) -> None:
        """Add one value."""
        self.count += 1
        self.total += value
        self.squares += value * value


class KpiIncrease(NamedTuple):
    """The sum of one prediction's event values before and after a commit."""

    answer: Answer
    before: float
    after: float


class NewBlock(NamedTuple):
    """Predictions that are stored together, because no other record refers to their rows."""

    sequence: int
    """Sequence number of the first row."""
    block: PredictionBlock
    seen: int
    """`Answer.seen` of the first row."""
    later: int
    """`Answer.seen` of the other rows."""


class CohortKey(NamedTuple):
    """Predictions that are counted together when they mature."""

    deployment: str
    revision: str
    tick: int
    seen: int


build_cohort: Callable[[Iterable[object]], CohortKey] = partial(tuple.__new__, CohortKey)


class PairSegment(NamedTuple):
    """One segment of the pairs of two revisions, by the tags of the first."""

    deployment: str
    revision: str
    other: str
    key: str
    segment: str


@dataclass(slots=True)
class CohortSum:
    """What a commit adds to one segment of a cohort."""

    answers: int = 0
    labelled: int = 0
    wrong: int = 0
    errors: list[float] = field(default_factory=list)


@dataclass(slots=True)
class PairSum:
    """What a commit adds to one `PairSegment`, whose `other` revision counts as the first."""

    outcome: Outcome = field(default_factory=Outcome)
    errors: list[PairOfErrors] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class SegmentRows:
    """The sums of one commit by segment."""

    cohorts: dict[tuple[CohortKey, str, str], CohortSum] = field(default_factory=dict)
    """By cohort, key and segment."""
    pairs: dict[PairSegment, PairSum] = field(default_factory=dict)
    waiting: Counter[tuple[PairSegment, date]] = field(default_factory=Counter)
    corrections: list[tuple[PairChange, PairSegment, PairSum]] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class CommitRows:
    """The rows of one commit with their sequence numbers, and their aggregates."""

    predictions: list[tuple[int, Prediction]] = field(default_factory=list)
    blocks: list[NewBlock] = field(default_factory=list)
    seen: dict[int, int] = field(default_factory=dict)
    """`Answer.seen` by the number of the prediction, unless it is 0."""
    visits: set[tuple[bytes, str]] = field(default_factory=set)
    """The keys of `ExistingRows.visits` whose tick has changed."""
    segments: SegmentRows = field(default_factory=SegmentRows)
    labels: list[tuple[int, Label]] = field(default_factory=list)
    events: list[tuple[int, KpiEvent]] = field(default_factory=list)
    event_scopes: dict[str, str] = field(default_factory=dict)
    """The extended scope of each event that was submitted again, by event ID."""
    conflicts: list[Conflict] = field(default_factory=list)
    unread_conflicts: list[Conflict] = field(default_factory=list)
    """Labels that arrived before their prediction and turned out to be invalid or superseded."""
    dropped: dict[LabelKey, int] = field(default_factory=dict)
    """The labels to delete, each with the last sequence number that is affected."""
    assigned: dict[LabelKey, str] = field(default_factory=dict)
    """The deployment that each early label now belongs to."""
    corrections: list[Label] = field(default_factory=list)
    """Labels that replace an earlier one. Those that override a shared one are in `labels` too."""
    corrected: set[tuple[str, str]] = field(default_factory=set)
    """The deployment and revision of each served prediction whose label is replaced."""
    completions: list[Completion] = field(default_factory=list)
    review_labels: dict[LabelKey, Label | None] = field(default_factory=dict)
    """The new label of each review queue row whose label this commit changes."""
    arm_changes: list[AccuracyChange] = field(default_factory=list)
    pair_changes: list[PairChange] = field(default_factory=list)
    paired: Counter[tuple[RevisionPair, Outcome]] = field(default_factory=Counter)
    arms: Counter[tuple[str, str, bool]] = field(default_factory=Counter)
    """Labelled predictions by deployment, revision and whether they were wrong."""
    kpis: dict[KpiKey, ValueSum] = field(default_factory=dict)
    waiting: Counter[tuple[RevisionPair, date]] = field(default_factory=Counter)
    """Change in the number of unlabelled pairs, by the day of the older prediction."""
    cohorts: Counter[CohortKey] = field(default_factory=Counter)
    """Served predictions by cohort."""
    labelled: Counter[tuple[CohortKey, bool]] = field(default_factory=Counter)
    """Labelled served predictions, by cohort and whether they were wrong."""
    errors: dict[CohortKey, list[float]] = field(default_factory=dict)
    """Absolute errors of regressions. A negative one cancels the error of a corrected label."""
    pair_errors: dict[RevisionPair, list[PairOfErrors]] = field(default_factory=dict)
    """Absolute errors of labelled pairs."""
    kpi_increases: dict[tuple[RowKey, str, str], KpiIncrease] = field(default_factory=dict)
    """KPI sums by row, revision and event name."""
    agreed: Counter[tuple[RevisionPair, bool]] = field(default_factory=Counter)
    """Pairs, by whether both predictions are equal."""
    pair_log: dict[RevisionPair, list[PairEntry]] = field(default_factory=lambda: defaultdict(list))
    classes: Counter[tuple[CohortKey, str, bool]] = field(default_factory=Counter)
    """Labelled served predictions, by cohort, label and whether they were wrong."""

    def list_label_rows(self) -> list[tuple[object, ...]]:
        """Return the rows of the table `label`, without the labels that were dropped."""
        return [
            (number, one.request_id, one.row, one.label, one.at, one.by, self.find_scope(one))
            for number, one in self.labels
            if not self.dropped or number > self.dropped.get(identify_label(one), 0)
        ]

    def describe(self, label: Label) -> dict[str, object]:
        """Return the fields of an accepted label, with its final scope."""
        return {**asdict(label), "deployment": self.find_scope(label)}

    def find_scope(self, label: Label) -> str:
        """Return the scope that an accepted label has at the end of the commit."""
        if not self.assigned:
            return label.deployment
        return self.assigned.get(identify_label(label), label.deployment)

    def list_event_rows(self) -> list[tuple[object, ...]]:
        """Return the rows of the table `event`."""
        return [
            (number, one.event_id, one.request_id, one.row, one.name, one.value, one.at, scope)
            for number, one in self.events
            for scope in (one.deployment or SHARED,)
        ]
