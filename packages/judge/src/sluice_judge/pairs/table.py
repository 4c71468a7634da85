"""The columns of a tally, and how pages of pairs are added to it.

A tally has at most 32 cohorts of equal length, which doubles as the attempt continues. Its size is
therefore bounded, and its counts do not depend on the order in which labels arrive.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import zip_longest
from operator import add

import numpy as np
from sluice_core.tally import Cohorts, ReviewTally, Tally, TallyQuery

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pair_evidence import MAX_GROUPS
from sluice_judge.pairs.custom import start_checks, sum_checks
from sluice_judge.pairs.measure import SUMS, Measure, find_corrections
from sluice_judge.pairs.rows import (
    FLAGGED_LEVEL,
    PairRows,
    Places,
    Values,
    is_comparable,
    is_present,
)
from sluice_judge.segments import OTHER

SHORTEST_COHORT_SECONDS = 10
MAX_COHORTS = 32
GROUP_SPAN = 4
"""A cohort of a segment or class covers this many cohorts of the tally."""
CLASSES = ""
"""The column whose groups are the true classes."""
_NAME_LENGTH = 128

# These positions are a stored format.
VALUES = slice(0, 6)
"""Moments of `Measure.compute_values`. The first is the number of pairs."""
PAIRS = 0
STRATA = slice(6, 12)
"""Pairs at each of `PairRows.levels`, then with each of `PairRows.changes`."""
LOSSES = slice(12, 18)
LABELLED_STRATA = slice(18, 24)
LABELLED, MARKED, MARKED_FLAGGED, RECEIVED, CORRECTED, DELAY, DELAY_FLAGGED = range(24, 31)
"""Labels including defaults; those that `PairRows.mark` selects; those of them that stable flagged;
labels other than defaults; corrections; and the summed delays of the two kinds of marked label."""
WIDTH = 31
LOWER, HIGHER = 4, 5
"""The places of `PairRows.changes` among the strata."""
GROUP_WIDTH = 7
"""A group has its number of pairs, and the moments of its losses."""
USER_VALUES, USER_LOSSES = slice(0, 6), slice(6, 12)
"""The columns of a bucket of users."""
DAY_COLUMNS = [0, 1, 2, 12, 13, 14]
"""A block of days has the count and both sums of `VALUES`, and then those of `LOSSES`."""


def find_cohort_length(newest: int) -> int:
    """Return the length of a cohort in seconds, given the time of the latest pair."""
    doublings = (newest // (SHORTEST_COHORT_SECONDS * MAX_COHORTS)).bit_length()
    return SHORTEST_COHORT_SECONDS << doublings


def to_matrix(cohorts: Cohorts, count: int, width: int = WIDTH) -> FloatArray:
    """Return the sums as an array with one row for each of `count` cohorts."""
    matrix = np.zeros((count, width))
    for cohort, sums in cohorts.items():
        matrix[cohort] = sums
    return matrix


def sum_cohorts(cohorts: Cohorts) -> FloatArray:
    """Return each column's sum over all cohorts."""
    total: FloatArray = to_matrix(cohorts, MAX_COHORTS).sum(axis=0)
    return total


def count_missed_by_stable(tally: Tally) -> int:
    """Return the number of labels of an Accuracy gate if stable missed all of them, or else 0."""
    count, missed = sum_cohorts(tally.cohorts)[LOSSES][:2].tolist()
    return round(count) if missed == count else 0


def add_tallies(before: Tally, more: Tally) -> Tally:
    """Return the sum of two tallies, with the times of the later one."""
    if more.is_recount:
        before = Tally(newest=more.newest, is_recount=True)
    factor = find_cohort_length(more.newest) // find_cohort_length(before.newest)
    return replace(
        add_plain(more, before, factor),
        cohorts=_add_cohorts(before.cohorts, more.cohorts, factor),
        groups=_add_columns(before.groups, more.groups, factor),
        users=_add_cohorts(before.users, more.users, 1),
        days=_add_cohorts(before.days, more.days, 1),
        correction_delay=max(before.correction_delay, more.correction_delay),
        outliers=(before.outliers[0] + more.outliers[0], before.outliers[1] + more.outliers[1]),
        excess=tuple(map(add, before.excess, more.excess)),
        weighted=(before.weighted[0] + more.weighted[0], before.weighted[1] + more.weighted[1]),
        unweighted=tuple(map(add, before.unweighted, more.unweighted)),
        cubes=before.cubes + more.cubes,
        loss_checks=tuple(map(sum, zip_longest(before.loss_checks, more.loss_checks, fillvalue=0))),
        repeats=more.repeats or before.repeats,
        is_recount=before.is_recount,
        review=more.review and _add_reviews(before.review or ReviewTally(), more.review),
    )


def add_plain(more: Tally, before: Tally, factor: int = 1) -> Tally:
    """Return `more` with the corrections of both tallies."""
    return replace(
        more,
        plain=_add_cohorts(before.plain, more.plain, factor),
        plain_groups=_add_columns(before.plain_groups, more.plain_groups, 1),
    )


def sum_plain(
    places: Places, corrections: FloatArray, cohorts: Places, segments: Mapping[str, Values]
) -> Tally:
    """Return a tally that has only the result of `find_corrections`."""
    if not len(places):
        return Tally()
    groups = {
        column: sum_groups(names[places], np.zeros_like(places), corrections[SUMS])
        for column, names in segments.items()
    }
    return Tally(plain=sum_by(cohorts[places], corrections), plain_groups=groups)


def _add_reviews(before: ReviewTally, more: ReviewTally) -> ReviewTally:
    """Add the censuses. As in the pair log, an erasure takes no label away."""
    census = {kind: dict(groups) for kind, groups in before.census.items()}
    for kind, groups in more.census.items():
        known = census.setdefault(kind, {})
        for name, sums in sorted(groups.items(), key=lambda one: (-sum(one[1]), one[0])):
            key = name if name in known or len(known) < MAX_GROUPS else OTHER
            known[key] = tuple(map(add, known[key], sums)) if key in known else sums
    samples = dict(before.samples)
    for rows, sample in more.samples.items():
        if sample.labels >= samples.get(rows, sample).labels:
            samples[rows] = sample
    return replace(
        more,
        census={kind: dict(sorted(census[kind].items())) for kind in sorted(census)},
        samples=dict(sorted(samples.items())),
    )


def drop_until(tally: Tally, time: int) -> Tally:
    """Return the tally without the cohorts that began by this time."""
    last = time // find_cohort_length(tally.newest)
    return replace(tally, cohorts={key: one for key, one in tally.cohorts.items() if key > last})


def limit_groups(before: Tally, more: Tally) -> Tally:
    """Move the classes for which the evidence has no room to `(other)`."""
    known = {OTHER, *(() if more.is_recount else before.groups.get(CLASSES, ()))}
    classes = dict(more.groups.get(CLASSES, {}))
    surplus = sorted(classes.keys() - known)[MAX_GROUPS - len(known) :]
    for name in surplus:
        classes[OTHER] = _add_cohorts(classes.get(OTHER, {}), classes.pop(name), 1)
    return replace(more, groups={**more.groups, CLASSES: classes}) if surplus else more


def _add_columns(
    before: Mapping[str, Mapping[str, Cohorts]],
    more: Mapping[str, Mapping[str, Cohorts]],
    factor: int,
) -> Mapping[str, Mapping[str, Cohorts]]:
    columns = sorted({*before, *more})
    return {one: _add_groups(before.get(one, {}), more.get(one, {}), factor) for one in columns}


def _add_groups(
    before: Mapping[str, Cohorts], more: Mapping[str, Cohorts], factor: int
) -> Mapping[str, Cohorts]:
    names = sorted({*before, *more})
    return {name: _add_cohorts(before.get(name, {}), more.get(name, {}), factor) for name in names}


def _add_cohorts(before: Cohorts, more: Cohorts, factor: int) -> Cohorts:
    merged = dict(more)
    for cohort, sums in sorted(before.items()):
        other = merged.get(cohort // factor)
        merged[cohort // factor] = tuple(map(add, sums, other)) if other else sums
    return dict(sorted(merged.items()))


def tally_page(measure: Measure, rows: PairRows, first: int, base: Tally) -> Tally:
    """Return `base` with the changes of one page as its sums. Pairs before `first` are ignored."""
    page = rows.page
    is_kept = page.times >= first
    newest = max(base.newest, int(page.times.max()) - first)
    cohorts = np.maximum(page.times - first, 0) // find_cohort_length(newest)
    strata = find_strata(rows)
    is_new, values = page.is_new & is_kept, measure.compute_values(rows)
    sums = np.zeros((WIDTH, len(cohorts)))
    sums[PAIRS], sums[STRATA] = is_new, strata & is_new
    if values is not None:
        sums[VALUES] = compute_moments(values, is_new)
    classes: Mapping[str, Cohorts] = {}
    checks = start_checks(rows.query)
    excess, unweighted, cubes, plain = np.zeros(4), np.zeros(2), 0.0, Tally()
    for sign, labels, is_labelled in _list_states(rows, is_kept):
        is_marked = rows.mark(labels) & is_labelled
        is_counted = is_marked if measure.only_positives else is_labelled & is_comparable(labels)
        unweighted += sign * _sum_unweighted(measure, rows, labels, is_counted & ~rows.has_weight)
        is_counted = is_counted & rows.has_weight
        limited = measure.compute_losses(rows, labels)
        losses = sign * compute_moments(limited, is_counted)
        places, corrections = find_corrections(measure, rows, labels, limited, is_counted)
        plain = add_plain(sum_plain(places, sign * corrections, cohorts, page.segments), plain)
        sums[LOSSES] += losses
        checks += sum_checks(rows, labels, is_counted, sign)
        cubes += sign * sum_cubes(rows.query, limited, is_counted)
        excess += sign * measure.sum_excess(rows, labels, is_counted)
        sums[LABELLED_STRATA] += sign * (strata & is_labelled)
        sums[LABELLED:RECEIVED] += sign * np.stack(
            (is_labelled, is_marked, is_marked & strata[FLAGGED_LEVEL])
        )
        if measure.by_class:
            names = np.where(is_marked, labels, "") if rows.query.only_positive_class else labels
            more = sum_groups(names, cohorts, np.vstack((losses[0], losses)))
            classes = _add_groups(classes, more, 1)
    is_correction = is_present(page.previous_labels) & is_kept
    sums[RECEIVED] = is_present(page.labels) & is_kept & ~is_correction
    sums[CORRECTED] = is_correction
    sums[DELAY:] = np.maximum(sums[MARKED:RECEIVED], 0) * page.delays
    grouped = np.vstack((sums[PAIRS], sums[LOSSES]))
    groups = {name: sum_groups(one, cohorts, grouped) for name, one in page.segments.items()}
    return replace(
        base,
        newest=newest,
        correction_delay=int(page.delays[is_correction].max(initial=0)),
        cohorts=sum_by(cohorts, sums),
        groups=groups | ({CLASSES: classes} if classes else {}),
        users=sum_users(page.users, sums),
        days={} if page.days is None else sum_by(page.days, sums[DAY_COLUMNS]),
        outliers=rows.count_outliers(is_new),
        excess=tuple(excess.tolist()),
        cubes=cubes,
        loss_checks=tuple(checks.tolist()),
        plain=plain.plain,
        plain_groups=plain.plain_groups,
        weighted=rows.count_weights(is_new),
        unweighted=tuple(unweighted.tolist()),
        is_recount=False,
    )


def _sum_unweighted(
    measure: Measure, rows: PairRows, labels: Values, is_counted: BoolArray
) -> FloatArray:
    """Return `Tally.unweighted`."""
    if not is_counted.any():
        return np.zeros(2)
    equal = replace(rows, page=replace(rows.page, weights=np.ones(len(labels))))
    extra = np.diff(measure.compute_losses(equal, labels)[:, is_counted], axis=0)
    return np.array((extra.sum(), (extra**2).sum()))


def sum_cubes(query: TallyQuery, losses: FloatArray | BoolArray, is_counted: BoolArray) -> float:
    """Return `Tally.cubes`."""
    if not ((query.weight and query.is_numeric) or query.custom_loss):
        return 0.0
    return float(np.sum(np.diff(losses[:, is_counted], axis=0) ** 3))


def sum_users(users: Places | None, sums: FloatArray) -> Cohorts:
    """Return the moments of each bucket of users."""
    if users is None:
        return {}
    moments = np.vstack((sums[VALUES], sums[LOSSES]))
    return {bucket: row for bucket, row in sum_by(users, moments).items() if bucket}


def _list_states(rows: PairRows, is_kept: BoolArray) -> Iterator[tuple[float, Values, BoolArray]]:
    """Yield the labels to add and those to subtract, each with the rows to which they apply."""
    page = rows.page
    states = ((1.0, page.labels, is_kept), (-1.0, page.previous_labels, is_kept & ~page.is_new))
    for sign, given, applies in states:
        labels = fill_labels(rows.query, given)
        is_labelled = is_present(labels) & applies
        if sign > 0 or is_labelled.any():
            yield sign, labels, is_labelled


def compute_moments(values: FloatArray | BoolArray, is_counted: BoolArray) -> FloatArray:
    """Return what each row adds to the moments of `wealth`."""
    stable, candidate = np.where(is_counted, values, 0.0)
    return np.stack((is_counted, stable, candidate, stable**2, candidate**2, stable * candidate))


def sum_by(keys: Places, sums: FloatArray) -> Cohorts:
    """Sum the columns of `sums` by key, and omit the keys that have only zeros."""
    if (keys[1:] < keys[:-1]).any():
        order = np.argsort(keys, kind="stable")
        keys, sums = keys[order], sums.take(order, axis=1)
    starts = np.flatnonzero(np.diff(keys, prepend=-1))
    totals = np.add.reduceat(sums, starts, axis=1).T.tolist()
    return {
        key: tuple(row) for key, row in zip(keys[starts].tolist(), totals, strict=True) if any(row)
    }


def sum_groups(names: Values, cohorts: Places, sums: FloatArray) -> Mapping[str, Cohorts]:
    """Sum the columns of `sums` by name and cohort. Those with an empty name are left out."""
    listed, places = index_names(names)
    groups: dict[str, dict[int, tuple[float, ...]]] = {}
    for key, row in sum_by(places * MAX_COHORTS + cohorts // GROUP_SPAN, sums).items():
        if name := listed[key // MAX_COHORTS]:
            groups.setdefault(name, {})[key % MAX_COHORTS] = row
    return groups


def index_names(names: Values) -> tuple[list[str], Places]:
    """Return the distinct names as a tally stores them, and each row's place among them."""
    known, given = dict[str, int](), names.tolist()
    place = {one: known.setdefault(one[:_NAME_LENGTH], len(known)) for one in dict.fromkeys(given)}
    places = np.fromiter(map(place.__getitem__, given), np.intp, len(given))
    return list(known), places


def find_strata(rows: PairRows) -> BoolArray:
    """Return whether each row is in each of the `STRATA`."""
    return np.vstack((rows.levels == np.arange(FLAGGED_LEVEL + 1)[:, None], rows.changes))


def fill_labels(query: TallyQuery, labels: Values) -> Values:
    """Return the labels with the query's default for the missing ones."""
    if (default := query.default_label) is None:
        return labels
    return np.where(is_present(labels), labels, float(default) if query.is_numeric else default)
