"""Sums the rows of a complete table, with the result of `table.tally_page`.

A table has no corrections or delays, and its rows can be sorted into *cells*: the rows with the
same cohort, day and bucket. Each column is therefore summed once, which is several times faster.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from sluice_core.tally import Cohorts, Tally, TallyQuery

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs import table
from sluice_judge.pairs.custom import start_checks, sum_checks
from sluice_judge.pairs.measure import Measure, find_corrections
from sluice_judge.pairs.rows import (
    FLAGGED_LEVEL,
    PairPage,
    PairRows,
    Places,
    Reference,
    Values,
    is_comparable,
    is_present,
)


class Cells(NamedTuple):
    """The keys of each cell in a tally."""

    cohorts: Places
    days: Places | None
    users: Places | None


class _Reading(NamedTuple):
    """What the measures with the same query share."""

    rows: PairRows
    labels: Values
    is_compared: BoolArray
    is_marked: BoolArray
    counts: FloatArray
    outliers: tuple[int, int]


class SortedPage:
    """Rows of one cohort, in the order of their cells."""

    def __init__(self, page: PairPage, cells: NDArray[np.uint16]) -> None:
        self._page, self._readings = page, dict[tuple[TallyQuery, Reference], _Reading]()
        self._starts = np.flatnonzero(np.append(True, cells[1:] != cells[:-1]))
        self.cells = cells[self._starts]
        self.segments = {name: table.index_names(one) for name, one in page.segments.items()}

    def sum(self, values: FloatArray | BoolArray) -> FloatArray:
        """Return the sum of each cell."""
        sums: FloatArray = np.add.reduceat(
            values, self._starts, axis=-1, dtype=np.int32 if values.dtype == bool else None
        )
        return sums

    def read(self, query: TallyQuery, reference: Reference) -> _Reading:
        """Return the labels, and the columns that depend on no measure."""
        shared = replace(query, costs=None, error_cap=None, custom_loss=None)
        key = replace(shared, only_positive_class=False), reference
        if key not in self._readings:
            self._readings[key] = self._count(PairRows(self._page, query, reference))
        found = self._readings[key]
        return (
            found
            if found.rows.query == query
            else found._replace(rows=replace(found.rows, query=query))
        )

    def _count(self, rows: PairRows) -> _Reading:
        labels = table.fill_labels(rows.query, self._page.labels)
        is_labelled, strata = is_present(labels), table.find_strata(rows)
        is_marked = rows.mark(labels) & is_labelled
        is_received = is_labelled if labels is self._page.labels else is_present(self._page.labels)
        counts = np.zeros((table.WIDTH, len(self.cells)))
        counts[table.PAIRS] = self.sum(self._page.is_new)
        counts[table.STRATA] = self.sum(strata)
        counts[table.LABELLED_STRATA] = (
            counts[table.STRATA] if is_labelled.all() else self.sum(strata & is_labelled)
        )
        marks = is_labelled, is_marked, is_marked & strata[FLAGGED_LEVEL], is_received
        counts[table.LABELLED : table.CORRECTED] = self.sum(np.stack(marks))
        outliers = rows.count_outliers(self._page.is_new)
        return _Reading(rows, labels, is_comparable(labels), is_marked, counts, outliers)


@dataclass(kw_only=True)
class TableSums:
    """The sums of one metric, to which the pages of a table are added."""

    measure: Measure
    query: TallyQuery
    reference: Reference
    columns: Collection[str]
    weights: FloatArray | None
    ranks: FloatArray | None
    cells: Cells
    _groups: dict[str, dict[str, dict[int, FloatArray]]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._sums = np.zeros((table.WIDTH, len(self.cells.cohorts)))
        self._outliers, self._excess = np.zeros(2, dtype=np.intp), np.zeros(4)
        self._plain, self._cubes, self._checks = Tally(), 0.0, start_checks(self.query)

    def add(self, page: SortedPage, places: Places) -> None:
        """Add the rows that are at these places in the table."""
        rows, labels, is_compared, is_marked, counts, outliers = page.read(
            self.query, self.reference
        )
        if self.weights is not None:
            rows = replace(rows, page=replace(rows.page, weights=self.weights[places]))
        if self.ranks is not None:
            rows = replace(rows, page=replace(rows.page, ranks=self.ranks.take(places, axis=1)))
        sums, measure, every = counts.copy(), self.measure, rows.page.is_new
        if (values := measure.compute_values(rows)) is not None:
            sums[table.VALUES] = list(map(page.sum, _iter_moments(values, every)))
        is_counted = is_marked if measure.only_positives else is_compared
        limited = measure.compute_losses(rows, labels)
        losses = list(_iter_moments(limited, is_counted))
        sums[table.LOSSES] = list(map(page.sum, losses))
        self._sums[:, page.cells] += sums
        self._outliers += outliers
        self._cubes += table.sum_cubes(self.query, limited, is_counted)
        self._checks += sum_checks(rows, labels, is_counted, 1.0)
        self._excess += measure.sum_excess(rows, labels, is_counted)
        cohort = int(self.cells.cohorts[page.cells[0]])
        span = cohort // table.GROUP_SPAN
        found = find_corrections(measure, rows, labels, limited, is_counted)
        segments = {one: rows.page.segments[one] for one in self.columns}
        more = table.sum_plain(*found, np.broadcast_to(cohort, len(places)), segments)
        self._plain = table.add_plain(more, self._plain)
        for column in sorted(self.columns):
            self._add_groups(column, span, page.segments[column], [every, *losses])
        if measure.by_class and is_compared.any():
            if self.query.only_positive_class:
                names, codes = table.index_names(np.array(["", self.query.positive]))
                index = names, codes[is_marked.astype(np.intp)]
            else:
                index = table.index_names(labels)
            self._add_groups(table.CLASSES, span, index, [is_counted, *losses])

    def _add_groups(
        self,
        column: str,
        span: int,
        index: tuple[list[str], Places],
        values: list[FloatArray | BoolArray],
    ) -> None:
        (names, codes), groups = index, self._groups.setdefault(column, {})
        totals = np.column_stack([np.bincount(codes, one, len(names)) for one in values])
        for name, total in zip(names, totals, strict=True):
            if name and total[0]:
                spans = groups.setdefault(name, {})
                spans[span] = spans.get(span, 0.0) + total

    def to_tally(self, base: Tally) -> Tally:
        """Return `base` with the sums."""
        (cohorts, days, users), (stable, candidate) = self.cells, self._outliers.tolist()
        groups: Mapping[str, Mapping[str, Cohorts]] = {
            column: {
                name: {span: tuple(one.tolist()) for span, one in names[name].items()}
                for name in sorted(names)
            }
            for column, names in self._groups.items()
            if names or column != table.CLASSES
        }
        tally = replace(
            table.add_plain(base, self._plain),
            cohorts=table.sum_by(cohorts, self._sums),
            groups=groups,
            users=table.sum_users(users, self._sums),
            days={} if days is None else table.sum_by(days, self._sums[table.DAY_COLUMNS]),
            cubes=self._cubes,
            loss_checks=tuple(self._checks.tolist()),
            outliers=(stable, candidate),
            excess=tuple(self._excess.tolist()),
        )
        return table.limit_groups(base, tally)


def _iter_moments(
    values: FloatArray | BoolArray, is_counted: BoolArray
) -> Iterator[FloatArray | BoolArray]:
    """Yield the rows of `table.compute_moments`, without converting truth values."""
    if not is_counted.all():
        values = (
            np.logical_and(values, is_counted)
            if values.dtype == bool
            else np.where(is_counted, values, 0.0)
        )
    stable, candidate = values
    yield from (is_counted, stable, candidate)
    yield from (stable * stable, candidate * candidate, stable * candidate)
