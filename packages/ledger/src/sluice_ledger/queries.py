"""The queries that gates and the monitor run. Pass one to `Ledger.query`.

Each query is defined once, by a class in this module. Its fields are the parameters of its HTTP
endpoint, its type argument is the response, and `evaluate` computes the result in either database.
A query sums the counts that commits have stored after its cursor, along one index.
"""

from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from itertools import pairwise
from math import inf
from typing import Annotated, Any, ClassVar, Final, Generic, TypeVar, get_args

from pydantic import AfterValidator, Field
from typing_extensions import override

from sluice_ledger import archive_status as archive
from sluice_ledger import balance, label_diagnostics, logs, sums
from sluice_ledger.feedback import FeedbackOutcomes, PerUser, sum_feedback
from sluice_ledger.label_diagnostics import Pairing, RenamedClass, read_pairing, read_renamed
from sluice_ledger.monitoring import DocumentKind
from sluice_ledger.namespaces import OWNER, qualify
from sluice_ledger.pair_log import PairLogPage
from sluice_ledger.pair_pages import read_page
from sluice_ledger.prediction_log import RequestPart, RequestParts
from sluice_ledger.records import (
    SHARED,
    ArmOutcomes,
    BinnedScores,
    CohortErrors,
    CohortOutcomes,
    KpiDefinition,
    KpiOutcomes,
    PairedErrors,
    PairedOutcomes,
    PairedPredictions,
    PredictedClasses,
    Score,
    ScoreBins,
    ScoreDeciles,
    WorthOutcomes,
)
from sluice_ledger.rollout_reviews import (
    ReviewedPairs,
    RolloutQueue,
    read_queue,
    read_reviewed_pairs,
)
from sluice_ledger.scopes import strip_namespace
from sluice_ledger.score import MAX_EDGES, compute_deciles
from sluice_ledger.segments import MAX_COLUMNS, CohortSegments, PairedSegments, list_replacements
from sluice_ledger.served_rows import SkewOutcomes, SkewVerdict
from sluice_ledger.snapshot import Snapshot
from sluice_ledger.ticks import (
    SHOWN_CLASSES,
    TICK_SECONDS,
    age_in_ticks,
    last_matured_tick,
    to_tick,
)
from sluice_ledger.validation import Name

MAX_MATURITY_SECONDS = 366 * 86_400.0
_NEVER = 2**62
"""A tick after which no user has been seen, so that every prediction counts."""


def _require_rising(edges: tuple[float, ...]) -> tuple[float, ...]:
    if not all(lower < upper for lower, upper in pairwise([*edges, inf])):
        raise ValueError("edges must be numbers in strictly ascending order")
    return edges


# The service enforces these limits.
Cursor = Annotated[int, Field(ge=0)]
Columns = Annotated[tuple[str, ...], Field(max_length=MAX_COLUMNS)]
Edges = Annotated[tuple[float, ...], Field(max_length=MAX_EDGES), AfterValidator(_require_rising)]
Bound = Annotated[float | None, Field(ge=-1e100, le=1e100)]
HighestError = Annotated[float | None, Field(gt=0, le=1e100)]
Result = TypeVar("Result")
QUERIES: Final[list[type["Query[Any]"]]] = []
"""Every query that the service offers."""


@dataclass(frozen=True, kw_only=True)
class Query(ABC, Generic[Result]):
    """A query about one deployment. The class keyword `name` publishes a subclass over HTTP."""

    path: ClassVar[str]
    result_type: ClassVar[type]
    needs_current_tick: ClassVar[bool] = False
    """Whether the ledger must advance its clock first, so that predictions mature when idle."""

    deployment: Name

    @override
    def __init_subclass__(cls, name: str = "") -> None:
        super().__init_subclass__()
        if name:
            cls.path = f"/v1/outcomes/{name}"
            (cls.result_type,) = get_args(vars(cls)["__orig_bases__"][0])
            QUERIES.append(cls)

    @abstractmethod
    def evaluate(self, snapshot: Snapshot) -> Result:
        """Compute the result."""

    def to_dict(self) -> dict[str, Any]:
        """Return the fields by name."""
        return {one.name: getattr(self, one.name) for one in fields(self)}


@dataclass(frozen=True, kw_only=True)
class OfRevision(Query[Result]):
    """A query about the records of one revision that arrived after a cursor."""

    revision: Name
    cursor: Cursor
    """The sequence number up to which records have already been counted."""


@dataclass(frozen=True, kw_only=True)
class OfPairs(Query[Result]):
    """A query about the rows that two revisions have both predicted."""

    stable: Name
    candidate: Name
    cursor: Cursor
    """The sequence number up to which pairs have already been counted."""

    def _build_values(self) -> dict[str, Any]:
        first, second = sorted((self.stable, self.candidate))
        return {**self.to_dict(), "first": first, "second": second}

    def _count(
        self, snapshot: Snapshot, columns: Sequence[str], highest: float | None
    ) -> PairedSegments:
        values = self._build_values()
        classifiers = sums.find_classifiers(snapshot, values, self.stable, self.candidate)
        limit = _choose_limit(highest, classifiers)
        return PairedSegments(
            total=sums.sum_pairs(snapshot, values, limit),
            columns=sums.sum_pair_segments(snapshot, values, columns, limit),
            cursor=snapshot.last,
            classifiers=classifiers,
        )


@dataclass(frozen=True, kw_only=True)
class OfCohort(Query[Result]):
    """A query about one revision's served predictions that matured after a cursor.

    Whether a label or event is on time depends on when it and its prediction arrived, not on when
    the query runs.
    """

    needs_current_tick: ClassVar[bool] = True

    revision: Name
    maturity_seconds: Annotated[float, Field(ge=0, le=MAX_MATURITY_SECONDS)]
    """Time from a prediction's arrival until it is counted, rounded up to whole ticks."""
    cursor: Cursor
    """The last tick whose predictions have already been counted."""
    users_since: Annotated[int | None, Field(ge=0, le=_NEVER)] = None
    """If set, each subject counts once: with the first prediction that any revision of the
    deployment served to it after this tick. Predictions without a subject always count."""

    def _build_values(self, snapshot: Snapshot) -> dict[str, Any]:
        return {
            **self.to_dict(),
            "age": age_in_ticks(self.maturity_seconds),
            "since": _NEVER if self.users_since is None else self.users_since,
            "horizon": last_matured_tick(snapshot.tick, self.maturity_seconds),
        }

    def _find_cursor(self, snapshot: Snapshot) -> int:
        return max(self.cursor, last_matured_tick(snapshot.tick, self.maturity_seconds))

    def _count(self, snapshot: Snapshot, highest: float | None) -> CohortSegments:
        values = self._build_values(snapshot)
        classifiers = sums.find_classifiers(snapshot, values, self.revision)
        return CohortSegments(
            total=sums.sum_cohort(snapshot, values, _choose_limit(highest, classifiers)),
            columns={},
            cursor=self._find_cursor(snapshot),
            classifiers=classifiers,
        )


def _choose_limit(highest: float | None, classifiers: Sequence[str]) -> float | None:
    """Return the value that errors are clipped to, or None if there are no errors to sum."""
    if classifiers:
        return None
    return inf if highest is None else highest


@dataclass(frozen=True, kw_only=True)
class PairedOutcomesQuery(OfPairs[PairedOutcomes], name="paired"):
    """Count the pairs that became complete after the cursor, by which revision was correct."""

    @override
    def evaluate(self, snapshot: Snapshot) -> PairedOutcomes:
        found = sums.sum_pairs(snapshot, self._build_values())
        return PairedOutcomes(
            worse=found.worse,
            same=found.same,
            better=found.better,
            unlabelled=found.unlabelled,
            cursor=snapshot.last,
            both_wrong=found.both_wrong,
        )


@dataclass(frozen=True, kw_only=True)
class PairedErrorsQuery(OfPairs[PairedErrors], name="paired-errors"):
    """Sum both revisions' errors on the pairs that became complete after the cursor."""

    highest: HighestError = None
    """Greater errors are clipped to this value."""

    @override
    def evaluate(self, snapshot: Snapshot) -> PairedErrors:
        found = self._count(snapshot, (), self.highest)
        return PairedErrors(
            count=0 if found.classifiers else found.total.labelled,
            sums=found.total.sums,
            unlabelled=found.total.unlabelled,
            cursor=found.cursor,
            classifiers=found.classifiers,
        )


@dataclass(frozen=True, kw_only=True)
class PairedSegmentsQuery(OfPairs[PairedSegments], name="paired-segments"):
    """Sum the outcomes and errors of pairs, in total and by the candidate's segments."""

    columns: Columns = ()
    highest: HighestError = None

    @override
    def evaluate(self, snapshot: Snapshot) -> PairedSegments:
        return self._count(snapshot, self.columns, self.highest)


@dataclass(frozen=True, kw_only=True)
class PairedPredictionsQuery(OfPairs[PairedPredictions], name="agreement"):
    """Count agreeing and differing pairs whose second prediction arrived after the cursor."""

    @override
    def evaluate(self, snapshot: Snapshot) -> PairedPredictions:
        ((same, different),) = snapshot.select(sums.AGREEMENT, self._build_values())
        return PairedPredictions(same=int(same), different=int(different), cursor=snapshot.last)


@dataclass(frozen=True, kw_only=True)
class PairLogQuery(OfPairs[PairLogPage], name="pair-log"):
    """Read a page of the new pairs, labels and corrections after the cursor, in arrival order."""

    needs_current_tick: ClassVar[bool] = True

    since: Cursor
    """Pairs that got their second prediction up to this sequence number are ignored."""
    columns: Columns = ()
    """The columns for which to return the candidate's segments."""

    @override
    def evaluate(self, snapshot: Snapshot) -> PairLogPage:
        return read_page(snapshot, self._build_values())


@dataclass(frozen=True, kw_only=True)
class ReviewedPairsQuery(Query[ReviewedPairs], name="reviewed-pairs"):
    """Read the pairs that were drawn for review, with the reviewers' labels."""

    stable: Name
    candidate: Name
    since: Cursor
    columns: Columns = ()
    """See `PairLogQuery` for both."""

    @override
    def evaluate(self, snapshot: Snapshot) -> ReviewedPairs:
        return read_reviewed_pairs(snapshot, self.to_dict())


@dataclass(frozen=True, kw_only=True)
class RolloutQueueQuery(Query[RolloutQueue], name="rollout-queue"):
    """Read a page of the rows that decide a rollout, with their inputs and without predictions."""

    cursor: Cursor = 0
    draws: bool = False
    """Whether to draw the rows that the request still lacks first."""

    @override
    def evaluate(self, snapshot: Snapshot) -> RolloutQueue:
        return read_queue(snapshot, self.deployment, self.cursor)


@dataclass(frozen=True, kw_only=True)
class PairingQuery(OfPairs[Pairing], name="pairing"):
    """Count a sample of the labels after the cursor by whether, and why, they have no pair."""

    since: Cursor
    """See `PairLogQuery.since`."""

    @override
    def evaluate(self, snapshot: Snapshot) -> Pairing:
        return read_pairing(snapshot, self._build_values())


@dataclass(frozen=True, kw_only=True)
class ArmOutcomesQuery(OfRevision[ArmOutcomes], name="arm"):
    """Count one revision's predictions that were labelled after the cursor."""

    @override
    def evaluate(self, snapshot: Snapshot) -> ArmOutcomes:
        ((total, wrong),) = snapshot.select(sums.ARM, self.to_dict())
        return ArmOutcomes(total=int(total), wrong=int(wrong), cursor=snapshot.last)


@dataclass(frozen=True, kw_only=True)
class KpiOutcomesQuery(OfRevision[KpiOutcomes], name="kpi"):
    """Sum the events that were joined to one revision's served predictions after the cursor."""

    name: Name

    @override
    def evaluate(self, snapshot: Snapshot) -> KpiOutcomes:
        ((count, total, squares),) = snapshot.select(sums.KPI, self.to_dict())
        return KpiOutcomes(
            count=int(count), total=float(total), squares=float(squares), cursor=snapshot.last
        )


@dataclass(frozen=True, kw_only=True)
class PredictedClassesQuery(OfRevision[PredictedClasses], name="classes"):
    """Count one revision's predictions by class after the cursor, including mirrored ones."""

    @override
    def evaluate(self, snapshot: Snapshot) -> PredictedClasses:
        counts = snapshot.count_classes(self.to_dict())
        named = [(name, count) for name, count in counts.items() if name is not None]
        shown = sorted(named, key=lambda one: (-one[1], one[0]))[:SHOWN_CLASSES]
        rest = sum(counts.values()) - sum(count for _, count in shown)
        return PredictedClasses(counts=tuple(shown), rest=rest, cursor=snapshot.last)


@dataclass(frozen=True, kw_only=True)
class ScoreDecilesQuery(Query[ScoreDeciles], name="deciles"):
    """Compute the deciles of the scores of one revision's latest predictions."""

    revision: Name
    score: Score

    @override
    def evaluate(self, snapshot: Snapshot) -> ScoreDeciles:
        scores, rest = snapshot.read_latest_scores(self.score, self.to_dict())
        return ScoreDeciles(edges=compute_deciles(scores), scores=len(scores), rest=rest)


@dataclass(frozen=True, kw_only=True)
class BinnedScoresQuery(OfRevision[BinnedScores], name="bins"):
    """Count one revision's scores by bin after the cursor, including mirrored predictions."""

    score: Score
    edges: Edges = ()
    """Ascending edges. A bin includes only its upper edge, and the last bin is unbounded."""

    @override
    def evaluate(self, snapshot: Snapshot) -> BinnedScores:
        bins = ScoreBins(score=self.score, edges=self.edges)
        counts, rest = snapshot.count_bins(bins, self.to_dict())
        return BinnedScores(counts=counts, rest=rest, cursor=snapshot.last)


@dataclass(frozen=True, kw_only=True)
class CohortOutcomesQuery(OfCohort[CohortOutcomes], name="cohort"):
    """Count each prediction that matured after the cursor once, with its label if on time."""

    @override
    def evaluate(self, snapshot: Snapshot) -> CohortOutcomes:
        found = sums.sum_cohort(snapshot, self._build_values(snapshot))
        return CohortOutcomes(
            matured=found.matured,
            labelled=found.labelled,
            wrong=found.wrong,
            cursor=self._find_cursor(snapshot),
            users=found.users,
        )


@dataclass(frozen=True, kw_only=True)
class CohortClassQuery(OfCohort[CohortOutcomes], name="cohort-class"):
    """Count the mature predictions, and the labelled and wrong ones of one true class."""

    label: str
    """The true class, in any spelling that is valid for a label."""

    @override
    def evaluate(self, snapshot: Snapshot) -> CohortOutcomes:
        values = self._build_values(snapshot)
        found = sums.sum_cohort(snapshot, values)
        labelled, wrong = sums.sum_cohort_class(snapshot, values)
        return CohortOutcomes(
            matured=found.matured,
            labelled=labelled,
            wrong=wrong,
            cursor=self._find_cursor(snapshot),
            users=found.users,
        )


@dataclass(frozen=True, kw_only=True)
class CohortUnknownQuery(OfCohort[CohortOutcomes], name="cohort-unknown"):
    """Count only the mature predictions whose true class neither of two revisions has."""

    other: Name
    until: Cursor
    """The last tick to count, which an earlier query about the same cohort has returned."""

    @override
    def evaluate(self, snapshot: Snapshot) -> CohortOutcomes:
        count = sums.count_unknown(snapshot, self._build_values(snapshot) | {"horizon": self.until})
        return CohortOutcomes(matured=count, labelled=count, wrong=count, cursor=self.until)


@dataclass(frozen=True, kw_only=True)
class RenamedClassQuery(Query[RenamedClass], name="renamed-class"):
    """Find a label that neither revision knows, and that seems to mean one of stable's classes."""

    stable: Name
    candidate: Name

    @override
    def evaluate(self, snapshot: Snapshot) -> RenamedClass:
        return read_renamed(snapshot, self.to_dict())


@dataclass(frozen=True, kw_only=True)
class CohortErrorsQuery(OfCohort[CohortErrors], name="cohort-errors"):
    """Sum one revision's errors on the predictions that matured after the cursor."""

    highest: HighestError = None
    """Greater errors are clipped to this value."""

    @override
    def evaluate(self, snapshot: Snapshot) -> CohortErrors:
        found = self._count(snapshot, self.highest)
        return CohortErrors(
            matured=found.total.matured,
            labelled=found.total.labelled,
            users=found.total.users,
            sums=found.total.sums,
            cursor=found.cursor,
            classifiers=found.classifiers,
        )


@dataclass(frozen=True, kw_only=True)
class CohortSegmentsQuery(OfCohort[CohortSegments], name="cohort-segments"):
    """Sum the outcomes and errors of mature predictions, in total and by segment."""

    defined_by: Name
    """The revision whose package defines the segments."""
    columns: Columns = ()
    highest: HighestError = None

    @override
    def evaluate(self, snapshot: Snapshot) -> CohortSegments:
        found, values = self._count(snapshot, self.highest), self._build_values(snapshot)
        limit = _choose_limit(self.highest, found.classifiers)
        return replace(
            found, columns=sums.sum_cohort_segments(snapshot, values, self.columns, limit)
        )


@dataclass(frozen=True, kw_only=True)
class WorthOutcomesQuery(OfCohort[WorthOutcomes], name="worth"):
    """Sum the values of mature predictions. A value is the clipped sum of the on-time events."""

    name: Name
    lowest: Bound = None
    highest: Bound = None

    @override
    def evaluate(self, snapshot: Snapshot) -> WorthOutcomes:
        kpi = KpiDefinition(name=self.name, lowest=self.lowest, highest=self.highest)
        values = self._build_values(snapshot) | {"lowest": kpi.clip(-inf), "highest": kpi.clip(inf)}
        ((count, total, squares),) = snapshot.select(sums.WORTH, values)
        initial = kpi.clip(0.0)  # each prediction has this value before its first event
        return WorthOutcomes(
            count=int(count),
            total=total + int(count) * initial,
            squares=squares + int(count) * initial * initial,
            cursor=self._find_cursor(snapshot),
        )


@dataclass(frozen=True, kw_only=True)
class FeedbackQuery(OfCohort[FeedbackOutcomes], name="feedback"):
    """Sum one value for each user whose first request has matured, from the events so far."""

    name: Name
    per_user: PerUser = "Sum"
    lowest: Bound = None
    highest: Bound = None

    @override
    def evaluate(self, snapshot: Snapshot) -> FeedbackOutcomes:
        values, cursor = self._build_values(snapshot), self._find_cursor(snapshot)
        values |= {"listed": f" {strip_namespace(self.deployment)} ", "shared": SHARED}
        rows = snapshot.read_user_events(values) if snapshot.select(sums.ANY_MATURE, values) else ()
        return sum_feedback(rows, self.per_user, self.lowest, self.highest, cursor)


@dataclass(frozen=True, kw_only=True)
class SkewOutcomesQuery(OfRevision[SkewOutcomes], name="skew"):
    """Count the monitor's verdicts on one revision's served features after the cursor."""

    needs_current_tick: ClassVar[bool] = True

    logged_after: Annotated[int, Field(ge=0, le=_NEVER)] = 0
    """Rows up to this sequence number are ignored, also as earlier rows of a wrong key."""

    @override
    def evaluate(self, snapshot: Snapshot) -> SkewOutcomes:
        values, now = self.to_dict(), snapshot.seconds
        ((last, checked),) = snapshot.select(sums.SKEW_LOG, values) or ((0, 0),)
        counts = {row[0]: row[1] for row in snapshot.select(sums.SKEW_VERDICTS, values)}
        equal, lag, _, unknown, wrong = (int(counts.get(one, 0)) for one in SkewVerdict)
        ((culprits,),) = snapshot.select(sums.SKEW_NEW_CULPRITS, values)
        ((waiting, oldest),) = snapshot.select(sums.SKEW_WAITING, values)
        documents = {row[0]: row[1] for row in snapshot.select(sums.SKEW_DOCUMENTS, values)}
        return SkewOutcomes(
            equal=equal,
            lag=lag,
            unknown=unknown,
            wrong=wrong,
            repeats=wrong - culprits,
            cursor=checked,
            last_logged=last,
            waiting=waiting,
            waited_seconds=max(now - oldest, 0.0) if waiting else 0.0,
            is_logging=DocumentKind.VIEWS in documents,
            problem=documents.get(DocumentKind.SKEW_PROBLEM, ""),
        )


@dataclass(frozen=True, kw_only=True)
class RequestQuery(Query[RequestParts], name="request"):
    """Find the revisions that handled one request, and when."""

    request: Name

    @override
    def evaluate(self, snapshot: Snapshot) -> RequestParts:
        values = self.to_dict()
        ((namespace,),) = snapshot.select(OWNER, values) or (("",),)
        rows = snapshot.count_request(values | {"qualified": qualify(namespace, self.request)})
        counts, times = Counter[tuple[bool, str]](), dict[tuple[bool, str], float]()
        replaced = defaultdict[tuple[bool, str], Counter[str]](Counter)
        for revision, mirrored, count, at, repeats, tags in rows:
            key = bool(mirrored), revision
            replaced[key].update(list_replacements(tags) * repeats)
            counts[key] += count
            times[key] = min(at, times.get(key, inf))
        return RequestParts(
            parts=tuple(
                RequestPart(
                    revision=key[1],
                    mirrored=key[0],
                    rows=counts[key],
                    at=times[key],
                    replaced=dict(replaced[key]),
                )
                for key in sorted(counts)
            )
        )


@dataclass(frozen=True, kw_only=True)
class LogCountsQuery(OfPairs[logs.LogCounts], name="log-counts"):
    """Count both revisions' logged predictions, failures and pairs after the cursor."""

    @override
    def evaluate(self, snapshot: Snapshot) -> logs.LogCounts:
        values = self._build_values()

        def count(revision: str) -> int:
            return sum(snapshot.count_classes(values | {"revision": revision}).values())

        return logs.LogCounts(
            stable=count(self.stable),
            candidate=count(self.candidate),
            stable_failed=count(self.stable + logs.FAILED),
            candidate_failed=count(self.candidate + logs.FAILED),
            pairs=int(sum(snapshot.select(sums.AGREEMENT, values)[0])),
            cursor=snapshot.last,
        )


@dataclass(frozen=True, kw_only=True)
class LogStartQuery(OfPairs[logs.LogStart], name="log-start"):
    """Find when stable logged the first requests that the candidate logged after the cursor."""

    @override
    def evaluate(self, snapshot: Snapshot) -> logs.LogStart:
        return logs.read_start(snapshot, self.to_dict())


@dataclass(frozen=True, kw_only=True)
class SteadySplitQuery(OfCohort[logs.LogStart], name="steady-split"):
    """Find the tick after which the revision's share of the mature rows shows no change."""

    stable: Name

    @override
    def evaluate(self, snapshot: Snapshot) -> logs.LogStart:
        ticks = snapshot.select(logs.SERVED_BY_TICK, self._build_values(snapshot))
        return logs.LogStart(cursor=logs.find_last_change(ticks) or self.cursor)


@dataclass(frozen=True, kw_only=True)
class BalanceQuery(OfCohort[balance.Balance], name="balance"):
    """Compare the logged context, or the labels, of the revision's mature rows with stable's."""

    stable: Name
    of_labels: bool = False

    @override
    def evaluate(self, snapshot: Snapshot) -> balance.Balance:
        read = balance.read_label_balance if self.of_labels else balance.read_context_balance
        return read(snapshot, self._build_values(snapshot))


@dataclass(frozen=True, kw_only=True)
class FitQuery(OfRevision[label_diagnostics.LatestLabels], name="fit"):
    """Read the latest served predictions with their labels, if any came after the cursor."""

    @override
    def evaluate(self, snapshot: Snapshot) -> label_diagnostics.LatestLabels:
        return label_diagnostics.read_latest(snapshot, self.to_dict())


@dataclass(frozen=True, kw_only=True)
class ServedAgesQuery(Query[logs.ServedAges], name="served-ages"):
    """Find how long ago each revision last served a row."""

    needs_current_tick: ClassVar[bool] = True

    revisions: Annotated[tuple[str, ...], Field(max_length=64)] = ()

    @override
    def evaluate(self, snapshot: Snapshot) -> logs.ServedAges:
        seconds, scope = {}, archive.find_scope(snapshot.select, self.deployment)
        for revision in self.revisions:
            values = {"deployment": self.deployment, "revision": revision}
            ((tick,),) = snapshot.select(logs.LAST_SERVED, values)
            if arrived := snapshot.select(archive.LAST_SERVED, {**values, **scope})[0][0]:
                age = max(to_tick(snapshot.seconds) - to_tick(arrived), 0)
                tick = max(tick or 0, snapshot.tick - age)
            if tick is not None:
                seconds[revision] = (snapshot.tick - tick) * TICK_SECONDS
        return logs.ServedAges(seconds=seconds)


@dataclass(frozen=True, kw_only=True)
class ArchiveQuery(Query[archive.ArchiveStatus], name="archive"):
    """Count the archived predictions, and find the share that the database keeps."""

    @override
    def evaluate(self, snapshot: Snapshot) -> archive.ArchiveStatus:
        scope = archive.find_scope(snapshot.select, self.deployment)
        return archive.read_status(snapshot.select, snapshot.seconds, scope)
