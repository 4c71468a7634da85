"""Gate evidence from the ledger: labels, classes and events, paired or per revision.

Queries with a maturity use ticks of the ledger's clock as cursors. Other queries use arrival
numbers. Each revision has its own cursor, because records may arrive between two calls. A tick
cursor ends with the tick after which each user counts once, because users are assigned to a
revision as a whole.

The classes or edges to count are chosen once from stable's predictions and stored in the cursor, so
they survive a restart. Nothing is counted or lost until then: the first counts include everything
since the first query.
"""

import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from datetime import timedelta
from functools import partial
from itertools import pairwise
from typing import ClassVar, NamedTuple

from sluice_core.api.metric import PAIRED_ONLY
from sluice_core.api.v1alpha1 import AnswerPart, Comparison, Metric
from sluice_core.errors import SpecError
from sluice_core.text import format_count
from sluice_core.types import Arm, CategoryCounts, Cohort, GateQuery, KpiSums, Pairs, Window
from sluice_judge.pairs.reader import read_position
from sluice_ledger.errors import LedgerError
from sluice_ledger.feedback import FeedbackOutcomes
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey
from sluice_ledger.queries import (
    ArmOutcomesQuery,
    BinnedScoresQuery,
    CohortOutcomesQuery,
    FeedbackQuery,
    PairedOutcomesQuery,
    PairedPredictionsQuery,
    PredictedClassesQuery,
    ScoreDecilesQuery,
    SkewOutcomesQuery,
    WorthOutcomesQuery,
)
from sluice_ledger.records import (
    BinnedScores,
    ErrorSums,
    PredictedClasses,
    Score,
    ScoreDeciles,
    WorthOutcomes,
)
from sluice_ledger.retention import request_retention
from sluice_ledger.rollout_reviews import ReviewRequest, locate_request
from sluice_ledger.segments import CohortCounts, CohortSegments, request_segments
from sluice_ledger.served_rows import SkewOutcomes
from sluice_ledger.ticks import TICK_SECONDS

from sluice_operator.evidence.label_checks import ClassCoverage, LabelChecks
from sluice_operator.evidence.ledger_pairs import PairLog, read_errors
from sluice_operator.evidence.ledger_segments import (
    read_cohort,
    read_pairs,
    split_cohorts,
    split_pairs,
)
from sluice_operator.evidence.missing_pairs import PairingChecks, ScoringGaps

LedgerQuery = Callable[[Ledger, str, GateQuery], Window]


LAST_COPIES_TICKS = 1
"""Ticks in which responses to mirrored requests may still arrive after live traffic starts."""


MAX_CLASSES = 11
"""The number of classes counted separately. With `REST`, they fill a gate's evidence."""
MAX_CLASS_LENGTH = 64
ENOUGH_ANSWERS = 100
"""The number of stable predictions required before the classes or edges are chosen."""
ENOUGH_LABELS, ENOUGH_COVERAGE = 100, 0.5
"""Labels of the candidate, or their share, at which a gate without a maturity counts a cohort."""
ENOUGH_POSITIVES = 5
"""The same for a gate that counts the labels of one class."""
MAX_CHECK_DELAY = timedelta(minutes=3)
"""How long a logged row may wait before the monitor is reported as missing."""
RENEW_RETENTION_SECONDS = 3600.0
"""The interval at which a gate's maturity is sent to the ledger again."""
_UNKNOWN_POSITION = 2**62
REST = "(rest)"
SCORES = {"Number": Score.NUMBER, "Confidence": Score.CONFIDENCE}
"""Maps the part of a prediction that a gate counts to the ledger's score type."""
_NOTHING = Arm(total=0, bad=0)
_EDGE_DIGITS = range(3, 18)
"""The numbers of significant digits to try in bin names, until all edges are distinct."""
Column = tuple[int, ...]


def count_paired_accuracy(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count labelled pairs by which revision was correct."""
    found = read_pairs(ledger, _pair_query(ledger, name, question), question)
    pairs = Pairs(
        worse=found.total.worse,
        same=found.total.same,
        better=found.total.better,
        unlabelled=found.total.unlabelled,
        both_wrong=found.total.both_wrong,
    )
    segments = split_pairs(found, question)
    return Window(gate=question.gate, cursor=str(found.cursor), pairs=pairs, segments=segments)


def _pair_query(ledger: Ledger, name: str, question: GateQuery) -> PairedOutcomesQuery:
    (cursor,) = _parse_arrivals(ledger, question.cursor, 1)
    return PairedOutcomesQuery(
        deployment=name, stable=question.stable, candidate=question.candidate, cursor=cursor
    )


def count_paired_predictions(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count pairs by whether both revisions agreed, without waiting for labels."""
    found = ledger.query(PairedPredictionsQuery(**asdict(_pair_query(ledger, name, question))))
    pairs = Pairs(worse=found.different, same=found.same, better=0)
    return Window(gate=question.gate, cursor=str(found.cursor), pairs=pairs)


def count_accuracy(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count each revision's labelled predictions as their labels arrive."""
    starts = _parse_arrivals(ledger, question.cursor, 2)
    outcomes = partial(ArmOutcomesQuery, deployment=name)
    stable = ledger.query(outcomes(revision=question.stable, cursor=starts[0]))
    candidate = ledger.query(outcomes(revision=question.candidate, cursor=starts[1]))
    return Window(
        gate=question.gate,
        cursor=f"{stable.cursor},{candidate.cursor}",
        stable=Arm(total=stable.total, bad=stable.wrong),
        candidate=Arm(total=candidate.total, bad=candidate.wrong),
    )


def count_matured_accuracy(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count the labelled and wrong predictions among the mature ones, with label coverage."""
    stable, candidate, cursor = _count_matured(ledger, name, question)
    old, new = _maturity_queries(ledger, name, question)
    return Window(
        gate=question.gate,
        cursor=cursor,
        stable=read_errors(ledger, old, stable, question),
        candidate=read_errors(ledger, new, candidate, question),
        coverage=(_to_cohort(stable.total), _to_cohort(candidate.total)),
        segments=split_cohorts(stable, candidate, question),
    )


def count_label_coverage(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count mature predictions and how many of them have no label."""
    stable, candidate, cursor = _count_matured(ledger, name, question)
    return Window(
        gate=question.gate,
        cursor=cursor,
        stable=_count_unlabelled(stable.total),
        candidate=_count_unlabelled(candidate.total),
        coverage=(_to_cohort(stable.total), _to_cohort(candidate.total)),
    )


def sum_paired_errors(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Sum both revisions' errors on labelled pairs.

    Raises:
        SpecError: A revision predicts classes, or an error is infinite.
    """
    found = read_pairs(ledger, _pair_query(ledger, name, question), question)
    _refuse_classifiers(found.classifiers)
    sums = (found.total.sums.stable, found.total.sums.candidate)
    return Window(
        gate=question.gate,
        cursor=str(found.cursor),
        worth=_to_means(question, (found.total.labelled,) * 2, sums),
        products=found.total.sums.products,
        segments=split_pairs(found, question),
    )


def sum_matured_errors(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Sum each revision's errors on mature predictions, with label coverage.

    Raises:
        SpecError: A revision predicts classes, or an error is infinite.
    """
    stable, candidate, cursor = _count_matured(ledger, name, question)
    _refuse_classifiers((*stable.classifiers, *candidate.classifiers))
    old, new = stable.total, candidate.total
    return Window(
        gate=question.gate,
        cursor=cursor,
        worth=_to_means(question, (old.labelled, new.labelled), (old.sums, new.sums)),
        unclipped=_sum_unclipped(ledger, name, question) if question.highest_error else None,
        coverage=(replace(_to_cohort(old), wrong=0), replace(_to_cohort(new), wrong=0)),
        segments=split_cohorts(stable, candidate, question),
    )


def _sum_unclipped(ledger: Ledger, name: str, question: GateQuery) -> tuple[KpiSums, KpiSums]:
    *cohorts, _ = _count_matured(ledger, name, replace(question, highest_error=None, by=()))
    stable, candidate = (
        KpiSums(
            count=one.labelled - one.sums.infinite, total=one.sums.total, squares=one.sums.squares
        )
        for one in (cohort.total for cohort in cohorts)
    )
    return stable, candidate


def count_when_labelled(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count the older half of the uncounted time once it has enough labels.

    The maturity is the length of that half, so it grows until it exceeds the label delay. Both
    revisions are counted over the same time and at the same age, and only the number of labels
    decides when. The cursor holds the last counted tick, the last arrival, the candidate's
    uncounted labels, the tick of the last attempt to count, and the tick for users.
    """
    present, is_accuracy = ledger.present_tick(), question.metric == Metric.ACCURACY
    none = KpiSums(count=0, total=0.0, squares=0.0)
    empty = Window(gate=question.gate, cursor=question.cursor, stable=_NOTHING, candidate=_NOTHING)
    empty = empty if is_accuracy else Window(gate=question.gate, worth=(none, none))
    cursor = _parse_ticks(question.cursor, 4)
    if question.only_copies or not cursor or cursor[0] > present + LAST_COPIES_TICKS:
        start = present + LAST_COPIES_TICKS if question.only_copies else present - 1
        return replace(empty, cursor=f"{start},{ledger.last_arrival()},0,{present},{start}")
    counted, arrival, waiting, tried, users = cursor
    if tried == present:
        return replace(empty, cursor=question.cursor)
    new = ledger.query(
        ArmOutcomesQuery(
            deployment=name,
            revision=question.candidate,
            cursor=_known_arrival(arrival, ledger.last_arrival()),
        )
    )
    waiting += new.total
    if waiting:  # without labels, the cohort would be scanned in vain
        age = timedelta(seconds=TICK_SECONDS * max((present - counted) // 2, 1))
        due = replace(question, maturity=age, cursor=f"{counted},{counted},{users}")
        window = (count_matured_accuracy if is_accuracy else sum_matured_errors)(ledger, name, due)
        assert window.coverage
        cohort = window.coverage[1]
        if _is_countable(ledger, name, due, cohort):
            until = max(_parse_ticks(window.cursor, 2)[:2])
            left = max(waiting - cohort.labelled, 0)
            return replace(window, cursor=f"{until},{new.cursor},{left},{present},{users}")
    return replace(empty, cursor=f"{counted},{new.cursor},{waiting},{present},{users}")


def _is_countable(ledger: Ledger, name: str, due: GateQuery, cohort: Cohort) -> bool:
    """Return whether a cohort has enough labels. Those of only one of two classes mislead."""
    if due.only_class is not None:
        return cohort.labelled >= ENOUGH_POSITIVES
    if cohort.labelled < min(ENOUGH_LABELS, ENOUGH_COVERAGE * cohort.matured):
        return False
    if due.positive is None or not cohort.labelled:
        return True
    _, candidate = _maturity_queries(ledger, name, due)
    positives = read_cohort(ledger, candidate, replace(due, only_class=due.positive))
    return 0 < positives.total.labelled < cohort.labelled


def count_split_part(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count the labels of one period of a finished split, unless all are of one of two classes."""
    assert question.split_part
    present = ledger.present_tick()
    if question.adapts_maturity:
        ticks = _parse_ticks(question.cursor, 4)[::4]
    else:
        ticks = _parse_ticks(question.cursor, 2)
    if not ticks:
        return question.no_data("the cursor is from another source")
    last = present - int(question.split_part.ended.total_seconds()) // TICK_SECONDS - 1
    begin, end = question.split_part.select(max(ticks[:-1]), last)
    age = timedelta(seconds=TICK_SECONDS * (present - end - 1))
    if begin == end or age < (question.maturity or timedelta(0)):
        return question.no_data("the period has no mature predictions")
    due = replace(question, maturity=age, cursor=f"{begin},{begin},{ticks[-1]}", only_copies=False)
    count = count_matured_accuracy if question.metric == Metric.ACCURACY else sum_matured_errors
    window = count(ledger, name, due)
    labels = sum(one.labelled for one in window.coverage or ())
    if labels and due.adapts_maturity and due.positive is not None and due.only_class is None:
        arms, positive = _maturity_queries(ledger, name, due), replace(due, only_class=due.positive)
        if sum(read_cohort(ledger, one, positive).total.labelled for one in arms) in {0, labels}:
            return question.no_data("all labels of the period have the same class")
    return window


def count_skew(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count the monitor's verdicts on the features that were served since the first query.

    The cursor holds the last counted batch of verdicts, and the last row before the first query.
    """
    checked, since = _parse_numbers(question.cursor, 2) or (_UNKNOWN_POSITION,) * 2
    query = SkewOutcomesQuery(
        deployment=name, revision=question.candidate, cursor=checked, logged_after=since
    )
    found = ledger.query(query)
    if since == _UNKNOWN_POSITION:
        since = found.last_logged
    elif checked > found.cursor or since > found.last_logged:  # the ledger is new
        since, found = 0, ledger.query(replace(query, cursor=0, logged_after=0))
    decided = found.equal + found.lag + found.wrong
    if question.cursor and not (decided or found.unknown) and (why := _explain_no_checks(found)):
        return question.no_data(f"the features of {question.candidate} are not checked: {why}")
    return Window(
        gate=question.gate,
        cursor=f"{found.cursor},{since}",
        candidate=Arm(total=decided, bad=found.wrong),
        repeats=found.repeats,
        undecided=found.unknown,
    )


def _explain_no_checks(found: SkewOutcomes) -> str:
    """Return why no verdicts arrive, or "" if they can be expected."""
    if not found.is_logging:
        return (
            "its model servers log none; the model needs feature views, and"
            " SLUICE_FEATURE_LOG_RATE must not be 0"
        )
    if found.problem or found.waited_seconds < MAX_CHECK_DELAY.total_seconds():
        return found.problem
    return (
        f"the monitor has not checked {format_count(found.waiting, 'logged row')}, the oldest for"
        f" over {MAX_CHECK_DELAY.seconds // 60} minutes; make sure that it is running and that"
        " spec.monitor.enabled is not false"
    )


def _refuse_classifiers(classifiers: tuple[str, ...]) -> None:
    if classifiers:
        verb = "predicts" if len(classifiers) == 1 else "predict"
        raise SpecError(
            f"{' and '.join(classifiers)} {verb} classes, so there is no mean error; set metric:"
            f" {Metric.ACCURACY}",
            code="MetricTaskMismatch",
        )


def _to_means(
    question: GateQuery, counts: tuple[int, int], sums: tuple[ErrorSums, ErrorSums]
) -> tuple[KpiSums, KpiSums]:
    """Return the error sums of stable and of the candidate.

    Raises:
        SpecError: An error is infinite. Omitting it would make a broken model look good.
    """
    for revision, one in zip((question.stable, question.candidate), sums, strict=True):
        if one.infinite:
            raise SpecError(
                f"{revision} has an infinite error on"
                f" {format_count(one.infinite, 'labelled prediction')}: the prediction is not a"
                " finite number, or the label is extreme; correct such labels, or set error.highest"
                " to clip the errors",
                code="InfiniteLoss",
            )
    stable, candidate = (
        KpiSums(count=count, total=one.total, squares=one.squares)
        for count, one in zip(counts, sums, strict=True)
    )
    return stable, candidate


def sum_business_kpi(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Sum the business metric over mature predictions.

    Raises:
        SpecError: The query names no business metric.
    """
    if question.kpi is None:
        raise SpecError(
            f"gate {question.gate} has no business metric; set kpi.name", code="MissingKpi"
        )
    kpi = question.kpi
    figure = partial(WorthOutcomesQuery, name=kpi.name, lowest=kpi.lowest, highest=kpi.highest)
    queries = _maturity_queries(ledger, name, question)
    stable, candidate = (ledger.query(figure(**asdict(due))) for due in queries)
    return Window(
        gate=question.gate,
        cursor=f"{stable.cursor},{candidate.cursor},{queries[0].users_since}",
        stable=Arm(total=stable.count, bad=0),
        candidate=Arm(total=candidate.count, bad=0),
        worth=(_to_moments(stable), _to_moments(candidate)),
    )


def sum_feedback(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Sum one value for each user whose first request has matured."""
    assert question.kpi
    fields = asdict(question.kpi)
    # Before the split, every request of a user would count as their first.
    queries = [
        replace(due, cursor=max(due.cursor, due.users_since or 0))
        for due in _maturity_queries(ledger, name, question)
    ]
    stable, candidate = (ledger.query(FeedbackQuery(**asdict(due), **fields)) for due in queries)
    return Window(
        gate=question.gate,
        cursor=f"{stable.cursor},{candidate.cursor},{queries[0].users_since}",
        stable=Arm(total=stable.count, bad=0),
        candidate=Arm(total=candidate.count, bad=0),
        worth=(_to_moments(stable), _to_moments(candidate)),
        feedback=Arm(total=stable.rated + candidate.rated, bad=stable.outside + candidate.outside),
    )


def _count_matured(
    ledger: Ledger, name: str, question: GateQuery
) -> tuple[CohortSegments, CohortSegments, str]:
    """Return the cohorts of stable and of the candidate, and the next cursor."""
    queries = _maturity_queries(ledger, name, question)
    stable, candidate = (read_cohort(ledger, due, question) for due in queries)
    return stable, candidate, f"{stable.cursor},{candidate.cursor},{queries[0].users_since}"


def _maturity_queries(
    ledger: Ledger, name: str, question: GateQuery
) -> tuple[CohortOutcomesQuery, CohortOutcomesQuery]:
    """Return the queries for the mature predictions of stable and of the candidate.

    Raises:
        SpecError: The query has no maturity.
    """
    if question.maturity is None:
        raise SpecError(
            f"gate {question.gate} does not specify how long to wait for labels or events; set"
            " maturity",
            code="MissingMaturity",
        )
    seconds = question.maturity / timedelta(seconds=1)
    present = ledger.present_tick()
    starts = _parse_ticks(question.cursor, 2)
    # a future tick is from another clock, so counting starts now, as without a cursor
    since = starts if starts and max(starts) <= present + LAST_COPIES_TICKS else (present - 1,) * 3
    if question.only_copies:
        since = (since[0], present + LAST_COPIES_TICKS, present + LAST_COPIES_TICKS)
    stable, candidate = (
        CohortOutcomesQuery(
            deployment=name,
            revision=revision,
            maturity_seconds=seconds,
            cursor=cursor,
            users_since=since[2],
        )
        for revision, cursor in zip((question.stable, question.candidate), since[:2], strict=True)
    )
    return stable, candidate


def _to_cohort(found: CohortCounts) -> Cohort:
    return Cohort(
        matured=found.matured, labelled=found.labelled, wrong=found.wrong, users=found.users
    )


def _count_unlabelled(found: CohortCounts) -> Arm:
    return Arm(total=found.matured, bad=found.matured - found.labelled)


def _to_moments(found: WorthOutcomes | FeedbackOutcomes) -> KpiSums:
    return KpiSums(count=found.count, total=found.total, squares=found.squares)


def _parse_arrivals(ledger: Ledger, cursor: str, count: int) -> tuple[int, ...]:
    """Return the start positions: now without a cursor, or the beginning of a new ledger."""
    last = ledger.last_arrival()
    found = _parse_numbers(cursor, count)
    return tuple(_known_arrival(one, last) for one in found) if found else (last,) * count


def _known_arrival(cursor: int, last: int) -> int:
    """Return the cursor, or 0 if it is past the last arrival, which means the ledger is new."""
    return cursor if cursor <= last else 0


def _parse_ticks(cursor: str, count: int) -> tuple[int, ...]:
    """Return `count` numbers and the tick for users, which a cursor of an earlier version lacks."""
    earlier = _parse_numbers(cursor, count)
    return (*earlier, earlier[0]) if earlier else _parse_numbers(cursor, count + 1)


def _parse_numbers(cursor: str, count: int) -> tuple[int, ...]:
    """Parse a cursor of `count` numbers. Return () if it has a different format."""
    parts = cursor.split(",")
    if len(parts) != count or not all(part.isdecimal() for part in parts):
        return ()
    return tuple(map(int, parts))


def count_classes(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count how often each class was predicted."""
    since = _PredictionCursor.parse(ledger, question, str)
    predicted = partial(PredictedClassesQuery, deployment=name)
    if not since.categories:
        found = ledger.query(predicted(revision=question.stable, cursor=0))
        since = replace(since, categories=_most_common_classes(found))
    if not since.categories:
        return _empty_window(question, since)
    classes = tuple(map(str, since.categories))
    stable = ledger.query(predicted(revision=question.stable, cursor=since.stable))
    candidate = ledger.query(predicted(revision=question.candidate, cursor=since.candidate))
    # a mapping from an earlier rollout, whose new names are now stable's, no longer applies
    renamed = {} if {new for new, _ in question.classes} <= {*classes} else dict(question.classes)
    columns = (_class_column(stable, classes, {}), _class_column(candidate, classes, renamed))
    later = replace(since, stable=stable.cursor, candidate=candidate.cursor)
    return _prediction_window(question, later, classes, columns)


def count_scores(ledger: Ledger, name: str, question: GateQuery) -> Window:
    """Count each revision's scores in bins bounded by stable's deciles.

    Raises:
        SpecError: Stable has predictions, but its scores yield no deciles.
    """
    score = SCORES[question.answer]
    since = _PredictionCursor.parse(ledger, question, float)
    if not since.categories:
        found = ledger.query(
            ScoreDecilesQuery(deployment=name, revision=question.stable, score=score)
        )
        since = replace(since, categories=_choose_edges(found, question))
    if not since.categories:
        return _empty_window(question, since)
    edges = tuple(map(float, since.categories))
    binned = partial(BinnedScoresQuery, deployment=name, score=score, edges=edges)
    stable = ledger.query(binned(revision=question.stable, cursor=since.stable))
    candidate = ledger.query(binned(revision=question.candidate, cursor=since.candidate))
    columns = (_bin_column(stable), _bin_column(candidate))
    later = replace(since, stable=stable.cursor, candidate=candidate.cursor)
    return _prediction_window(question, later, format_bins(edges), columns)


def format_bins(edges: tuple[float, ...]) -> tuple[str, ...]:
    """Return the bin names in ascending order: `<= 0.31`, `0.31-0.44`, `> 0.44`.

    Edges are rounded to the fewest digits that keep them distinct, and at least three.
    """
    texts = next(
        words
        for digits in _EDGE_DIGITS
        if len(set(words := _round_edges(edges, digits))) == len(edges)
    )
    between = (
        f"{low} to {high}" if "-" in low + high else f"{low}-{high}"
        for low, high in pairwise(texts)
    )
    return (f"<= {texts[0]}", *between, f"> {texts[-1]}")


@dataclass(frozen=True, slots=True)
class _PredictionCursor:
    """The cursor of a query for classes or bins."""

    stable: int
    candidate: int
    categories: tuple[str | float, ...] = ()
    """The classes or edges to count. Empty until they are chosen."""

    @classmethod
    def parse(
        cls, ledger: Ledger, question: GateQuery, kind: type[str | float]
    ) -> "_PredictionCursor":
        """Parse the query's cursor. If it is invalid or of another kind, start counting now."""
        last = ledger.last_arrival()
        try:
            stable, candidate, *categories = json.loads(question.cursor)
        except (ValueError, TypeError):
            return cls(last, last)
        if not all(_is_number(one) for one in (stable, candidate)):
            return cls(last, last)
        if not all(isinstance(one, kind) for one in categories):
            return cls(last, last)
        return cls(_known_arrival(stable, last), _known_arrival(candidate, last), tuple(categories))

    @property
    def text(self) -> str:
        return json.dumps([self.stable, self.candidate, *self.categories], separators=(",", ":"))


def _is_number(cursor: object) -> bool:
    return isinstance(cursor, int) and cursor >= 0


def _most_common_classes(so_far: PredictedClasses) -> tuple[str, ...]:
    """Return stable's most common classes, or () if it has too few predictions."""
    if sum(often for _, often in so_far.counts) + so_far.rest < ENOUGH_ANSWERS:
        return ()
    names = [one for one, _ in so_far.counts if one != REST and len(one) <= MAX_CLASS_LENGTH]
    # for a model with continuous outputs everything is in the rest, so nothing is detected
    return tuple(names[:MAX_CLASSES])


def _choose_edges(found: ScoreDeciles, question: GateQuery) -> tuple[float, ...]:
    """Return the decile edges, or () while there are too few predictions.

    Raises:
        SpecError: There are enough predictions, but too few scores or only identical ones.
    """
    if found.scores >= ENOUGH_ANSWERS and found.edges:
        return found.edges
    if max(found.scores, found.rest) < ENOUGH_ANSWERS:
        return ()
    few = (
        f"only {found.scores:,} of stable's latest {found.scores + found.rest:,} predictions have a"
    )
    alike = f"stable's latest {found.scores:,} predictions have the same"
    problem = alike if found.scores >= ENOUGH_ANSWERS else few
    raise SpecError(
        f"{problem} {question.answer.lower()}, so they cannot be split into deciles yet; if this"
        f" persists, set `answer` to something other than {question.answer}",
        code="NoDeciles",
    )


def _empty_window(question: GateQuery, since: _PredictionCursor) -> Window:
    return _prediction_window(question, since, (), ((), ()))


def _prediction_window(
    question: GateQuery,
    since: _PredictionCursor,
    names: tuple[str, ...],
    columns: tuple[Column, Column],
) -> Window:
    stable, candidate = columns
    return Window(
        gate=question.gate,
        cursor=since.text,
        stable=Arm(total=sum(stable), bad=0),
        candidate=Arm(total=sum(candidate), bad=0),
        table=CategoryCounts(
            names=(*names, REST) if names else (), stable=stable, candidate=candidate
        ),
    )


def _class_column(
    found: PredictedClasses, classes: Iterable[str], renamed: Mapping[str, str]
) -> Column:
    counts = Counter[str]()
    for name, count in found.counts:
        counts[renamed.get(name, name)] += count
    named = tuple(counts.get(one, 0) for one in classes)
    return (*named, sum(counts.values()) + found.rest - sum(named))


def _bin_column(found: BinnedScores) -> Column:
    return (*found.counts, found.rest)


def _round_edges(edges: tuple[float, ...], digits: int) -> tuple[str, ...]:
    """Format edges with the given significant digits, avoiding exponents where possible."""
    return tuple(repr(float(f"{edge:.{digits}g}")).removesuffix(".0") for edge in edges)


class _Shadow(NamedTuple):
    attempt: tuple[str, str, int]
    coverage: ClassCoverage
    was_mirrored: bool


class LedgerEvidence:
    """An `EvidenceSource` for gates on labels, predictions and events."""

    METRICS: ClassVar = (
        Metric.ACCURACY,
        Metric.MEAN_ABSOLUTE_ERROR,
        Metric.LABEL_COVERAGE,
        Metric.PREDICTION_SHIFT,
        Metric.BUSINESS_KPI,
        Metric.FEATURE_SKEW,
        *sorted(PAIRED_ONLY),
    )
    """The metrics that the ledger provides."""

    def __init__(
        self, open_ledger: Callable[[], Ledger], clock: Callable[[], float] = time.monotonic
    ) -> None:
        """The ledger is opened on the first query and reopened after an error."""
        self._open_ledger = open_ledger
        self._pairing, self._clock = PairingChecks(clock), clock
        self._gaps = ScoringGaps(clock)
        self._checks: dict[str, dict[bool, LabelChecks]] = {}
        self._coverage: dict[str, _Shadow] = {}
        self._ledger: Ledger | None = None
        self._tagged: dict[str, tuple[str, ...]] = {}
        """For each deployment, the revisions and columns of the last request for tags."""
        self._policies: dict[str, set[tuple[str, str]]] = {}
        """For each deployment, the pairs of stable and candidate whose policy is not withdrawn."""
        self._retained: dict[tuple[str, str], tuple[object, float]] = {}
        """For each deployment and gate, the last request for retention and when to renew it."""
        self._requests: dict[str, tuple[str, float]] = {}
        """For each deployment, the published request for labels and when to renew it."""

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`. A query without a cursor starts counting now."""
        pairs = PairLog()
        if not any(one.objective for one in questions):
            self._checks.pop(name, None)
        return tuple(self._window(name, question, pairs) for question in questions)

    def format_query(self, question: GateQuery) -> str:
        """Return the ledger call for a query, because the ledger has no query language."""
        stable, candidate = repr(question.stable), repr(question.candidate)
        if question.metric == Metric.FEATURE_SKEW:
            return f"ledger: SkewOutcomesQuery({candidate})"
        if question.tally:
            return f"ledger: PairLogQuery({stable}, {candidate})"
        if question.adapts_maturity:
            question = replace(question, adapts_maturity=False, maturity=timedelta.max)
        call = _LEDGER_METHODS.get(_find_query(question), "")
        if question.comparison == Comparison.PAIRED:
            return f"ledger: {call}({stable}, {candidate})" if call else ""
        return f"ledger: {call}({stable}), {call}({candidate})" if call else ""

    def connect(self) -> Ledger:
        """Return the open ledger. Call `close` after it raises an error."""
        if self._ledger is None:
            self._ledger = self._open_ledger()
        return self._ledger

    def read_document(self, key: DocumentKey) -> str:
        """Return a document's body, or "" if it is missing. The gates report an outage."""
        with suppress(LedgerError, OSError):
            if self._ledger is not None and (found := self._ledger.get_document(key)):
                return found.body
        return ""

    def request_reviews(self, name: str, questions: tuple[GateQuery, ...]) -> None:
        """Publish the labels that a rollout needs. After an error, the next call retries."""
        if name not in self._requests and not any(one.review for one in questions):
            return
        bodies = map(_format_review_request, reversed(questions))  # an anchor's gate goes first
        body, now = next(filter(None, bodies), ""), time.monotonic()
        sent, due = self._requests.setdefault(name, ("unknown", now))
        if sent == body and (now < due or not body):
            return
        with suppress(LedgerError, OSError):
            if body:
                self.connect().put_document(locate_request(name), body)
            else:
                self.connect().delete_document(locate_request(name))
            self._requests[name] = body, now + RENEW_RETENTION_SECONDS

    def withdraw_tags(self, name: str) -> None:
        """Withdraw the segment policies of a deployment. After an error, the next call retries."""
        self._tagged.pop(name, None)
        with suppress(LedgerError, OSError):
            for stable, candidate in self._policies.get(name, ()):
                request_segments(
                    self.connect(), name, stable=stable, candidate=candidate, columns=()
                )
            self._policies.pop(name, None)

    def close(self) -> None:
        """Close the ledger."""
        ledger, self._ledger, self._tagged = self._ledger, None, {}
        self._retained = {}
        if ledger is not None:
            ledger.close()

    def _window(self, name: str, question: GateQuery, pairs: PairLog) -> Window:
        try:
            if self._ledger is None:
                self._ledger = self._open_ledger()
            if question.by and question.tagged:
                self._request_tags(self._ledger, name, question)
            if question.maturity:
                self._request_retention(self._ledger, name, question)
            read = pairs.read if question.tally else _find_query(question) or _refuse_metric
            window = read(self._ledger, name, question)
            if gap := self._find_class_gap(self._ledger, name, question, window):
                return question.no_data(gap)
            if question.objective and not window.error:
                checks = self._find_checks(name, question)
                window = checks.explain(self._ledger, name, question, window, pairs)
            pairing = self._gaps if question.mirrors_stable else self._pairing
            return pairing.explain(self._ledger, name, question, window)
        except SpecError as error:
            return question.no_data(str(error))
        except (LedgerError, OSError) as error:
            self.close()
            return question.no_data(str(error), away=True)

    def _find_checks(self, name: str, gate: GateQuery) -> LabelChecks:
        """The scoring after a promotion has its own checks, because it outlasts later attempts."""
        known, is_scoring = self._checks.setdefault(name, {}), gate.mirrors_stable
        if is_scoring not in known or known[is_scoring].rollout != gate.rollout:
            known[is_scoring] = LabelChecks(gate.rollout, self._clock)
        return known[is_scoring]

    def _find_class_gap(self, ledger: Ledger, name: str, gate: GateQuery, window: Window) -> str:
        """Check the rows that were mirrored. A gate's cursor never passes a gap that was found."""
        is_due = gate.copies is not None and gate.only_copies
        if not (is_due and window.tally and gate.tally) or gate.tally.is_numeric:
            return ""
        attempt = gate.stable, gate.candidate, window.tally.since
        known = self._coverage.get(name)
        if known is None or known.attempt != attempt:
            start = read_position(gate, ledger.last_arrival())
            coverage = ClassCoverage(name, gate.stable, gate.candidate, start)
            known = _Shadow(attempt, coverage, gate.is_mirrored)
        self._coverage[name] = known._replace(was_mirrored=gate.is_mirrored)
        if not (gate.is_mirrored and known.was_mirrored):
            return known.coverage.skip(ledger.last_arrival())
        return known.coverage.find_gap(ledger, gate.copies or 0)

    def _request_retention(self, ledger: Ledger, name: str, question: GateQuery) -> None:
        """Make the ledger keep predictions until they are mature, unless its period is fixed."""
        assert question.maturity
        revisions, now = (question.stable, question.candidate), time.monotonic()
        wanted = question.maturity, revisions
        sent, due = self._retained.get((name, question.gate), (None, now))
        if sent == wanted and now < due:
            return
        with suppress(LedgerError):  # the next pass tries again
            request_retention(
                ledger, name, gate=question.gate, maturity=question.maturity, revisions=revisions
            )
            self._retained[name, question.gate] = wanted, now + RENEW_RETENTION_SECONDS

    def _request_tags(self, ledger: Ledger, name: str, question: GateQuery) -> None:
        """Make both model servers record the segment columns, once for each attempt."""
        stable, candidate = question.stable, question.candidate
        wanted = (stable, candidate, *question.tagged)
        if question.cursor and self._tagged.get(name) == wanted:
            return
        with suppress(LedgerError):  # the next pass tries again
            request_segments(
                ledger, name, stable=stable, candidate=candidate, columns=question.tagged
            )
            self._tagged[name] = wanted
            self._policies.setdefault(name, set()).add((stable, candidate))


def _format_review_request(question: GateQuery) -> str:
    review = question.review
    if not (review and review.needed and question.tally):
        return ""
    return ReviewRequest(
        stable=question.stable,
        candidate=question.candidate,
        since=review.since,
        rows=review.rows.value,
        positive=question.tally.positive or "",
        needed=review.needed,
        offered=review.offered,
    ).model_dump_json()


def _refuse_metric(ledger: Ledger, name: str, question: GateQuery) -> Window:
    raise SpecError(
        f"the ledger does not provide the metric {question.metric} with comparison"
        f" {question.comparison}; available metrics: {', '.join(LedgerEvidence.METRICS)}",
        code="UnsupportedMetric",
    )


def _find_query(question: GateQuery) -> LedgerQuery | None:
    """Return the function for a query. Accuracy without a maturity counts labels on arrival."""
    if question.comparison == Comparison.PAIRED:
        return _PAIRED_QUERIES.get(question.metric)
    if question.split_part or question.adapts_maturity:
        return count_split_part if question.split_part else count_when_labelled
    if question.metric == Metric.ACCURACY:
        return count_matured_accuracy if question.maturity else count_accuracy
    if question.metric == Metric.PREDICTION_SHIFT:
        return _PREDICTION_QUERIES[question.answer]
    is_per_user = question.kpi and question.kpi.per_user
    return sum_feedback if is_per_user else _MATURITY_QUERIES.get(question.metric)


_PAIRED_QUERIES: dict[str, LedgerQuery] = {
    Metric.ACCURACY: count_paired_accuracy,
    Metric.MEAN_ABSOLUTE_ERROR: sum_paired_errors,
    Metric.PREDICTION_SHIFT: count_paired_predictions,
}
_MATURITY_QUERIES: dict[str, LedgerQuery] = {
    Metric.MEAN_ABSOLUTE_ERROR: sum_matured_errors,
    Metric.LABEL_COVERAGE: count_label_coverage,
    Metric.BUSINESS_KPI: sum_business_kpi,
    Metric.FEATURE_SKEW: count_skew,
}
_PREDICTION_QUERIES: dict[str, LedgerQuery] = {
    AnswerPart.CLASS: count_classes,
    AnswerPart.NUMBER: count_scores,
    AnswerPart.CONFIDENCE: count_scores,
}
_LEDGER_METHODS: dict[LedgerQuery | None, str] = {
    count_paired_accuracy: "paired_outcomes",
    count_accuracy: "arm_outcomes",
    count_matured_accuracy: "cohort_outcomes",
    count_label_coverage: "cohort_outcomes",
    sum_paired_errors: "paired_errors",
    sum_matured_errors: "cohort_errors",
    count_paired_predictions: "paired_predictions",
    count_classes: "predicted_classes",
    count_scores: "binned_scores",
    sum_business_kpi: "worth_outcomes",
    sum_feedback: "FeedbackQuery",
}
