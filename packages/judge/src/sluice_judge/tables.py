"""Turns a table of labels and two models' predictions into tallies, in any order of its rows."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, fields, replace
from functools import cached_property
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray
from sluice_core.api.metric import Metric
from sluice_core.tally import Extent, Tally, TallyQuery

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs import table
from sluice_judge.pairs.label_gaps import find_gaps, is_ordinary
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.reader import build_checked_reference, get_reference_limit
from sluice_judge.pairs.rows import (
    PairPage,
    Places,
    Values,
    compute_scores,
    find_top_cuts,
    is_present,
    rank_values,
)
from sluice_judge.pairs.table_sums import Cells, SortedPage, TableSums
from sluice_judge.pairs.unit_keys import MAX_BLOCKS, MAX_BUCKETS, assign_buckets, assign_days
from sluice_judge.pairs.weighted import scale_weights

_PERIODS: Final = table.MAX_COHORTS // table.GROUP_SPAN
"""Rows are split by time into this many cohorts, which shows late labels."""
_PAGE_ROWS: Final = 16_384
_MUCH_LATER: Final = 2**31 - 1
"""A time at which every cohort is mature, because the immature rows are left out already."""


class _Layout(NamedTuple):
    """The rows in the order of their cells. Keys of 16 bits hold all cells, and sort fastest."""

    pages: list[Places]
    cell_of_row: NDArray[np.uint16]
    cells: Cells
    extent: Extent


@dataclass(frozen=True, kw_only=True)
class PairTable:
    """The mature rows on which two models are compared. See `PairPage` for the shapes."""

    labels: Values
    predictions: Values
    confidences: FloatArray
    hashes: NDArray[np.uint64]
    """A uniform hash of each row, which depends on no label."""
    times: FloatArray | None = None
    """Seconds since 1970."""
    groups: NDArray[np.uint64] | None = None
    """Equal for rows that are not independent, and 0 for rows without a group."""
    segments: Mapping[str, Values] = field(default_factory=dict)
    weights: FloatArray | None = None
    """The values of the objective's weight column."""
    losses: FloatArray | None = None
    """The custom loss of stable, the candidate and a perfect prediction, if it is known already."""
    repeats: float = 0.0
    """See `Tally.repeats`."""

    def tally(self, metric: str, query: TallyQuery, columns: Collection[str] = ()) -> Tally:
        """Return the sums of one metric, overall and for the segments of these columns.

        Raises:
            SpecError: The metric does not fit the models.
        """
        return self.tally_all([(metric, query, columns)])[0]

    def tally_all(self, requests: Iterable[tuple[str, TallyQuery, Collection[str]]]) -> list[Tally]:
        """Return the result of `tally` for each request, in one pass over the rows.

        The `gaps` are left out, unless a default label covers them.
        """
        requests = list(requests)
        has_default = any(query.default_label is not None for _, query, _ in requests)
        rows = self if has_default else self._without_gaps or self
        return rows._sum(requests)  # noqa: SLF001 - own class

    @cached_property
    def all_gaps(self) -> BoolArray | None:
        """The rows on days without any label, or None if there are none."""
        return find_gaps(self.labels, self.times)

    @cached_property
    def gaps(self) -> BoolArray | None:
        """The rows that are left out: `all_gaps`, unless they are unusual."""
        found, outputs = self.all_gaps, (self.predictions, self.confidences)
        is_left_out = found is not None and is_ordinary(found, outputs, self.segments.values())
        return found if is_left_out else None

    @cached_property
    def _without_gaps(self) -> "PairTable | None":
        return None if self.gaps is None else self.select(~self.gaps)

    def _sum(self, requests: Iterable[tuple[str, TallyQuery, Collection[str]]]) -> list[Tally]:
        layout, sums = self._layout, [self._start_sums(*one) for one in requests]
        columns = {name for one in sums for name in one.columns}
        for places in layout.pages:
            page = SortedPage(self._build_page(places, columns), layout.cell_of_row.take(places))
            for one in sums:
                one.add(page, places)
        base = Tally(
            now=_MUCH_LATER,
            newest=int(layout.cells.cohorts[-1]) * table.SHORTEST_COHORT_SECONDS,
            extent=layout.extent,
            repeats=self.repeats,
        )
        return [
            one.to_tally(
                replace(
                    base, is_numeric=one.query.is_numeric, matches_flags=one.query.matches_flags
                )
            )
            for one in sums
        ]

    def select(self, is_kept: BoolArray) -> "PairTable":
        """Return the table of some rows."""
        given = {one.name: getattr(self, one.name) for one in fields(self)}
        arrays: dict[str, Any] = {
            name: one.compress(is_kept, axis=-1)
            for name, one in given.items()
            if isinstance(one, np.ndarray)
        }
        return replace(
            self, **arrays, segments={name: one[is_kept] for name, one in self.segments.items()}
        )

    def _start_sums(self, metric: str, query: TallyQuery, columns: Collection[str]) -> TableSums:
        sample = self._by_hash[:: max(len(self.labels) // get_reference_limit(query), 1)]
        reference = build_checked_reference(
            metric, query, self.predictions[:, sample], self.confidences[:, sample]
        )
        if query.capacity:  # a sample would give the models unequal numbers of rows
            scores = compute_scores(query, self.predictions, self.confidences)
            reference = reference._replace(cut=find_top_cuts(scores, query.capacity))
        return TableSums(
            measure=MEASURES[metric],
            query=query,
            reference=reference,
            columns=columns,
            weights=self._scale_weights(metric, query),
            ranks=self._rank(query) if metric == Metric.RANKING else None,
            cells=self._layout.cells,
        )

    def _rank(self, query: TallyQuery) -> FloatArray:
        scores = compute_scores(query, self.predictions, self.confidences)
        return np.stack(list(map(rank_values, scores)))

    def _scale_weights(self, metric: str, query: TallyQuery) -> FloatArray | None:
        if not query.weight:
            return None
        is_labelled, default = is_present(self.labels), query.default_label
        is_counted = is_labelled | (default is not None)
        if MEASURES[metric].only_positives:
            is_counted = np.where(
                is_labelled, self.labels == query.positive, default == query.positive
            )
        return scale_weights(query.weight, self.weights, is_counted)

    @cached_property
    def _by_hash(self) -> Places:
        """The rows in the order of their hashes. Sorting packed values is faster than argsort."""
        places = np.arange(len(self.hashes), dtype=np.uint64)
        mask = np.uint64(2 ** len(places).bit_length() - 1)
        places |= self.hashes & ~mask
        places.sort()
        is_tied = np.append(False, (places[1:] ^ places[:-1]) <= mask)
        places &= mask
        order, tied = places.view(np.intp), np.flatnonzero(is_tied | np.roll(is_tied, -1))
        # The bits that the places have replaced decide among these rows.
        order[tied] = order[tied][np.argsort(self.hashes[order[tied]], kind="stable")]
        return order

    @cached_property
    def _layout(self) -> _Layout:
        days, extent = assign_days(self.times)
        buckets, groups = assign_buckets(self.groups)
        keys, blocks = np.zeros(len(self.labels), dtype=np.uint16), np.zeros(1, dtype=np.intp)
        if self.times is not None and days is not None:
            for edge in np.sort(self.times)[np.arange(1, _PERIODS) * (len(keys) - 1) // _PERIODS]:
                keys += self.times > edge
            blocks, places = _number(days)
            keys = keys * MAX_BLOCKS + places
        keys *= MAX_BUCKETS + 1
        if buckets is not None:
            keys += buckets.astype(np.uint16)
        known, cell_of_row = _number(keys)
        periods, block, users = np.unravel_index(known, (_PERIODS, MAX_BLOCKS, MAX_BUCKETS + 1))
        cells = Cells(
            periods * table.GROUP_SPAN,
            None if days is None else blocks[block],
            None if buckets is None else users,
        )
        order = self._by_hash.take(np.argsort(cell_of_row.take(self._by_hash), kind="stable"))
        cohorts = np.split(
            order, np.bincount(cell_of_row).cumsum()[np.flatnonzero(np.diff(periods))]
        )
        pages = [
            one[at : at + _PAGE_ROWS] for one in cohorts for at in range(0, len(one), _PAGE_ROWS)
        ]
        return _Layout(pages, cell_of_row, cells, replace(extent, groups=groups))

    def _build_page(self, places: Places, columns: Collection[str]) -> PairPage:
        labels, zeros = self.labels.take(places), np.zeros_like(places)
        return PairPage(
            cursor=0,
            now=_MUCH_LATER,
            times=zeros,
            delays=zeros,
            is_new=np.ones(len(places), dtype=bool),
            predictions=np.stack([one[places] for one in self.predictions]),
            confidences=np.stack([one[places] for one in self.confidences]),
            previous_labels=np.broadcast_to(
                np.nan if labels.dtype.kind == "f" else "", len(places)
            ),
            labels=labels,
            losses=None if self.losses is None else self.losses.take(places, axis=1),
            segments={name: self.segments[name][places] for name in columns},
        )


def _number(keys: NDArray[np.integer[Any]]) -> tuple[Places, NDArray[np.uint16]]:
    """Return the distinct keys, which are small, and each key's place among them."""
    is_used = np.bincount(keys) > 0
    return np.flatnonzero(is_used), (is_used.cumsum() - 1).astype(np.uint16).take(keys)
