"""Adds what a commit counts to the segments that its predictions are tagged with."""

from collections.abc import Mapping, Sequence
from datetime import date
from operator import add

from sluice_ledger.aggregate.commit_rows import (
    Answer,
    CohortKey,
    CohortSum,
    Outcome,
    PairChange,
    PairOfErrors,
    PairSegment,
    PairSum,
    SegmentRows,
    build_cohort,
)

Pair = Mapping[str, Answer]
"""Two predictions for one row, by revision."""


def identify_cohort(revision: str, answer: Answer) -> CohortKey:
    """Return the cohort of a prediction."""
    return build_cohort((answer.deployment, revision, answer.tick, answer.seen))


def find_cohort_sums(rows: SegmentRows, revision: str, answer: Answer) -> list[CohortSum]:
    """Return the sums of each segment of a prediction, for the caller to add to."""
    if not answer.segments:
        return []
    cohort = identify_cohort(revision, answer)
    return [rows.cohorts.setdefault((cohort, *tag), CohortSum()) for tag in answer.segments.items()]


def add_waiting(rows: SegmentRows, two: Pair, day: date, change: int) -> None:
    """Change the number of unlabelled pairs in each segment of a pair."""
    for segment in _list_segments(two):
        rows.waiting[segment, day] += change


def add_pair(
    rows: SegmentRows, two: Pair, outcome: Outcome, errors: Sequence[PairOfErrors]
) -> None:
    """Count a labelled pair. `outcome` and `errors` are ordered by revision name."""
    for segment in _list_segments(two):
        new, total = _orient(segment, outcome, errors), rows.pairs.setdefault(segment, PairSum())
        total.outcome = Outcome(*map(add, total.outcome, new.outcome))
        total.errors += new.errors


def correct_pair(rows: SegmentRows, two: Pair, change: PairChange) -> None:
    """Apply a corrected label to each segment of a pair."""
    for segment in _list_segments(two):
        rows.corrections.append((change, segment, _orient(segment, change.change, change.errors)))


def _list_segments(two: Pair) -> Sequence[PairSegment]:
    (first, one), (second, other) = two.items()
    if not (one.segments or other.segments):
        return ()
    return [
        PairSegment(answer.deployment, revision, partner, *tag)
        for revision, partner, answer in ((first, second, one), (second, first, other))
        for tag in (answer.segments or {}).items()
    ]


def _orient(segment: PairSegment, outcome: Outcome, errors: Sequence[PairOfErrors]) -> PairSum:
    if segment.other < segment.revision:
        return PairSum(outcome, list(errors))
    swapped = outcome._replace(worse=outcome.better, better=outcome.worse)
    return PairSum(swapped, [(second, first) for first, second in errors])
