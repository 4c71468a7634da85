"""Reads labels from the ledger in total and by segment, with one call for both.

A gate without segment columns uses the queries without segments.
"""

from collections.abc import Iterable
from dataclasses import asdict

from sluice_core.api.v1alpha1 import Metric
from sluice_core.types import ColumnCounts, GateQuery, LabelSums, SegmentCounts
from sluice_ledger.interface import Ledger
from sluice_ledger.queries import (
    CohortClassQuery,
    CohortErrorsQuery,
    CohortOutcomesQuery,
    CohortSegmentsQuery,
    PairedErrorsQuery,
    PairedOutcomesQuery,
    PairedSegmentsQuery,
)
from sluice_ledger.segments import CohortCounts, CohortSegments, PairedCounts, PairedSegments


def read_pairs(ledger: Ledger, pairs: PairedOutcomesQuery, query: GateQuery) -> PairedSegments:
    """Return the outcomes or the errors of the pairs, as the gate's metric requires."""
    if query.by:
        return ledger.query(
            PairedSegmentsQuery(**asdict(pairs), columns=query.by, highest=query.highest_error)
        )
    if query.metric == Metric.MEAN_ABSOLUTE_ERROR:
        errors = ledger.query(PairedErrorsQuery(**asdict(pairs), highest=query.highest_error))
        total = PairedCounts(same=errors.count, sums=errors.sums)
        return PairedSegments(
            total=total, columns={}, cursor=errors.cursor, classifiers=errors.classifiers
        )
    found = ledger.query(pairs)
    total = PairedCounts(
        worse=found.worse,
        same=found.same,
        better=found.better,
        both_wrong=found.both_wrong,
        unlabelled=found.unlabelled,
    )
    return PairedSegments(total=total, columns={}, cursor=found.cursor)


def read_cohort(ledger: Ledger, due: CohortOutcomesQuery, query: GateQuery) -> CohortSegments:
    """Return the outcomes or the errors of one revision's mature predictions."""
    if query.by and query.only_class is None:
        return ledger.query(
            CohortSegmentsQuery(
                **asdict(due),
                defined_by=query.candidate,
                columns=query.by,
                highest=query.highest_error,
            )
        )
    if query.metric == Metric.MEAN_ABSOLUTE_ERROR:
        errors = ledger.query(CohortErrorsQuery(**asdict(due), highest=query.highest_error))
        total = CohortCounts(
            matured=errors.matured, labelled=errors.labelled, sums=errors.sums, users=errors.users
        )
        return CohortSegments(
            total=total, columns={}, cursor=errors.cursor, classifiers=errors.classifiers
        )
    if query.only_class is None:
        found = ledger.query(due)
    else:
        found = ledger.query(CohortClassQuery(**asdict(due), label=query.only_class))
    total = CohortCounts(
        matured=found.matured, labelled=found.labelled, wrong=found.wrong, users=found.users
    )
    return CohortSegments(total=total, columns={}, cursor=found.cursor)


def split_pairs(found: PairedSegments, query: GateQuery) -> tuple[ColumnCounts, ...]:
    """Return the pairs of each of the gate's columns."""
    return tuple(
        _build_column(
            column,
            (
                SegmentCounts(value, one.labelled, one.unlabelled, _sum_pairs(one, query))
                for value, one in found.columns.get(column, {}).items()
            ),
            found.total.labelled,
            found.total.unlabelled,
        )
        for column in query.by
    )


def split_cohorts(
    stable: CohortSegments, candidate: CohortSegments, query: GateQuery
) -> tuple[ColumnCounts, ...]:
    """Return both cohorts for each of the gate's columns.

    Only stable's predictions are counted, so a column that only the candidate tags is untagged.
    """
    columns = []
    for column in query.by:
        old, new = stable.columns.get(column, {}), candidate.columns.get(column, {})
        segments = []
        for value in {*old, *new}:
            one, other = old.get(value, CohortCounts()), new.get(value, CohortCounts())
            sums = LabelSums(*_sum_cohort(one, query), *_sum_cohort(other, query))
            segments.append(SegmentCounts(value, one.matured, 0, sums))
        columns.append(_build_column(column, segments, stable.total.matured, 0))
    return tuple(columns)


def _build_column(
    column: str, counts: Iterable[SegmentCounts], predictions: int, waiting: int
) -> ColumnCounts:
    segments = tuple(sorted(counts))
    return ColumnCounts(
        column=column,
        segments=segments,
        untagged=predictions - sum(one.predictions for one in segments),
        untagged_waiting=waiting - sum(one.waiting for one in segments),
    )


def _sum_pairs(pairs: PairedCounts, query: GateQuery) -> LabelSums:
    count = float(pairs.labelled)
    if query.metric == Metric.ACCURACY:
        both = float(pairs.both_wrong)
        old, new = pairs.better + both, pairs.worse + both
        return LabelSums(count, old, old, count, new, new, both)
    stable, candidate = pairs.sums.stable, pairs.sums.candidate
    return LabelSums(
        *(count, stable.total, stable.squares),
        *(count, candidate.total, candidate.squares),
        pairs.sums.products,
    )


def _sum_cohort(cohort: CohortCounts, query: GateQuery) -> tuple[float, float, float]:
    if query.metric == Metric.ACCURACY:
        return float(cohort.labelled), float(cohort.wrong), float(cohort.wrong)
    return float(cohort.labelled), cohort.sums.total, cohort.sums.squares
