"""Reads a pair log into windows. All state is in the cursor, so a restart changes no count."""

import zlib
from collections.abc import Callable, Iterator
from dataclasses import astuple, replace
from itertools import islice
from math import isfinite
from typing import NamedTuple

import numpy as np
from pydantic import TypeAdapter, ValidationError
from sluice_core.api.metric import Metric
from sluice_core.errors import SpecError
from sluice_core.tally import ReviewedSample, ReviewRows, ReviewTally, Tally, TallyQuery
from sluice_core.types import GateQuery, Window

from sluice_judge.e_values import FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.review_sums import find_deciding_rows, sum_sample, take_census
from sluice_judge.pairs.rows import (
    PairPage,
    PairRows,
    Reference,
    Values,
    build_reference,
    is_present,
)
from sluice_judge.pairs.table import add_tallies, tally_page

ReadPage = Callable[[int, int], PairPage]
"""Returns the changes after a position, for the pairs that were predicted after a second one."""
FindMark = Callable[[int], str]
"""Identifies the log up to the start or end of a page that was read. Empty if that is unknown."""
ReadDrawn = Callable[[ReviewRows, int], PairPage | None]
"""Returns the rows drawn for review in the attempt that began at a position, in their order."""
MAX_PAGES = 5
"""Pages per window, which limits the duration of a pass."""
REFERENCE_PAIRS, CUT_PAIRS = 2**11, 2**16
"""The reference is rebuilt whenever the pairs have doubled, up to this many. Matching the flagged
rows of a rare class needs the second number."""
_FIRST_FIELDS = 8
"""Stored cursors have a checksum of this many fields of `TallyQuery`, unless a later one is set."""


class _Cursor(NamedTuple):
    since: int
    position: int
    settings: int
    """A checksum of what determines the sums."""
    first: int = 0
    """The time of the first pair."""
    newest: int = 0
    pairs: int = 0
    reference: Reference = Reference()
    mark: str = ""
    """The log's mark at `position`."""
    reviews: int | None = None
    """A checksum of the reviewed labels, or None if the tally has no census."""
    has_plain: bool = False
    """Whether `Tally.plain` covers all pairs. Earlier releases did not count it."""


_CURSOR = TypeAdapter(_Cursor)


def read_window(
    read: ReadPage,
    last: int,
    query: GateQuery,
    find_mark: FindMark = lambda _: "",
    read_drawn: ReadDrawn = lambda *_: None,
) -> Window:
    """Return the changes since the query's cursor, given the log's last position.

    Raises:
        SpecError: The gate does not fit the models.
    """
    assert query.tally
    cursor = _parse_cursor(query, last)
    pages = _read_next(read, cursor, query.until)
    if cursor.mark and find_mark(cursor.position) not in {"", cursor.mark}:
        # The ledger was restored, and new records have taken it past the position again.
        cursor = _Cursor(cursor.since, cursor.since, cursor.settings)
        pages = _read_next(read, cursor, query.until)
    pairs = min(cursor.pairs + _count_pairs(pages), get_reference_limit(query.tally))
    if pairs >= max(2 * cursor.reference.pairs, 1):
        cursor = _start_again(read, query, cursor)
        pages = _read_next(read, cursor, query.until)
    tally = Tally(
        since=cursor.since,
        now=pages[-1].now - cursor.first if pairs else 0,
        newest=cursor.newest,
        is_numeric=query.tally.is_numeric,
        matches_flags=query.tally.matches_flags,
        is_recount=not cursor.pairs,
        review=_start_review(query, cursor),
    )
    for page in pages:
        if cursor.reference.pairs and len(page.times):
            rows = PairRows(page, query.tally, cursor.reference)
            more = tally_page(MEASURES[query.metric], rows, cursor.first, tally)
            if tally.review:
                is_new = page.is_new & (page.times >= cursor.first)
                census = take_census(MEASURES[query.metric], rows, is_new) if is_new.any() else {}
                more = replace(more, review=replace(tally.review, census=census))
            tally = add_tallies(tally, more)
    reviews = None
    if tally.review:
        samples, reviews = _read_samples(read_drawn, query, cursor)
        tally = replace(tally, review=replace(tally.review, samples=samples))
    later = cursor._replace(
        position=pages[-1].cursor,
        newest=tally.newest,
        pairs=cursor.pairs + _count_pairs(pages),
        mark=find_mark(pages[-1].cursor),
        reviews=reviews,
        has_plain=cursor.has_plain or not cursor.pairs,
    )
    return Window(
        gate=query.gate,
        cursor=_CURSOR.dump_json(later).decode(),
        tally=replace(tally, is_partial=pages[-1].has_more),
    )


def read_position(query: GateQuery, last: int) -> int:
    """Return the position up to which a gate has counted the log, given the log's last position."""
    return _parse_cursor(query, last).position


def _start_review(query: GateQuery, cursor: _Cursor) -> ReviewTally | None:
    """Return None unless the census can cover all pairs."""
    assert query.tally
    is_unsupported = query.tally.weight or query.tally.custom_loss
    if query.review is None or is_unsupported or (cursor.pairs and cursor.reviews is None):
        return None
    return ReviewTally(only_class=query.tally.positive if query.tally.only_positive_class else None)


def _read_samples(
    read: ReadDrawn, query: GateQuery, cursor: _Cursor
) -> tuple[dict[ReviewRows, ReviewedSample], int]:
    """Return the reviewed samples if their labels have changed, and the checksum of those."""
    assert query.tally
    assert query.review
    measure, gain = MEASURES[query.metric], Gain(*query.review.gain)
    kinds = {
        find_deciding_rows(measure, matches_flags=query.tally.matches_flags),
        ReviewRows.RANDOM,
    }
    pages = {
        kind: page
        for kind in (sorted(kinds) if cursor.reference.pairs else ())
        if (page := read(kind, cursor.since)) and is_present(page.labels).any()
    }
    checksum = zlib.crc32("".join(repr(page.labels.tolist()) for page in pages.values()).encode())
    return {
        kind: sum_sample(measure, PairRows(page, query.tally, cursor.reference), gain)
        for kind, page in pages.items()
        if checksum != cursor.reviews
    }, checksum


def _parse_cursor(query: GateQuery, last: int) -> _Cursor:
    """Return where to continue, or the start of the attempt if the sums are no longer valid."""
    assert query.tally
    fields = astuple(query.tally)[: None if query.tally.custom_loss else -1]
    fields = fields if any(fields[_FIRST_FIELDS:]) else fields[:_FIRST_FIELDS]
    settings = zlib.crc32(repr((fields, query.by)).encode())
    try:
        cursor = _CURSOR.validate_json(query.cursor)
    except ValidationError:
        since = min(last if query.since is None else query.since, last)
        return _Cursor(since, since, settings)
    if cursor.position > last:  # the ledger is new, or was restored
        since = cursor.since if cursor.since <= last else 0
        return _Cursor(since, since, settings)
    is_limited = query.tally.is_numeric or query.metric == Metric.LOG_LOSS
    lacks_plain = query.objective and is_limited and not cursor.has_plain
    is_valid = cursor.settings == settings and not lacks_plain
    return cursor if is_valid else _Cursor(cursor.since, cursor.since, settings)


def _read_next(read: ReadPage, cursor: _Cursor, until: int | None) -> list[PairPage]:
    """Return the pages of one window, without the pairs that were predicted after a time."""
    pages = islice(_read_pages(read, cursor.position, cursor.since), MAX_PAGES)
    if until is None or not cursor.reference.pairs:
        return list(pages)
    return [one.select(one.times <= cursor.first + until) for one in pages]


def _read_pages(read: ReadPage, position: int, since: int) -> Iterator[PairPage]:
    while True:
        yield (page := read(position, since))
        if not page.has_more:
            return
        position = page.cursor


def _count_pairs(pages: list[PairPage]) -> int:
    return sum(int(page.is_new.sum()) for page in pages)


def get_reference_limit(query: TallyQuery) -> int:
    """Return how many pairs a complete reference has."""
    return CUT_PAIRS if query.matches_flags or query.capacity else REFERENCE_PAIRS


def _start_again(read: ReadPage, query: GateQuery, cursor: _Cursor) -> _Cursor:
    """Return a cursor at the start of the attempt, with a reference from its first pairs."""
    assert query.tally
    pages, limit = list[PairPage](), get_reference_limit(query.tally)
    for page in _read_pages(read, cursor.since, cursor.since):
        pages += [page] if page.is_new.any() else []
        if _count_pairs(pages) >= limit:
            break
    start = _Cursor(cursor.since, cursor.since, cursor.settings)
    if not pages:  # they have expired
        return start
    count = 1 << min(_count_pairs(pages), limit).bit_length() - 1
    predictions = np.hstack([page.predictions[:, page.is_new] for page in pages])[:, :count]
    confidences = np.hstack([page.confidences[:, page.is_new] for page in pages])[:, :count]
    reference = build_checked_reference(query.metric, query.tally, predictions, confidences)
    return start._replace(first=int(pages[0].times[pages[0].is_new][0]), reference=reference)


def build_checked_reference(
    metric: str, query: TallyQuery, predictions: Values, confidences: FloatArray
) -> Reference:
    """Return the reference of these pairs.

    Raises:
        SpecError: The gate does not fit the models.
    """
    reference = build_reference(query, predictions, confidences)
    _check_task(metric, query)
    _check_default(query, reference)
    return reference


def _check_task(metric: str, query: TallyQuery) -> None:
    measure = MEASURES[metric]
    if measure.is_numeric not in {None, query.is_numeric}:
        found, remedy = (
            ("numbers", "MeanSquaredError") if query.is_numeric else ("classes", "Accuracy")
        )
        raise SpecError(
            f"the models predict {found}, so {metric} does not apply; set metric: {remedy}",
            code="MetricTaskMismatch",
        )
    if measure.needs_setting and getattr(query, measure.needs_setting) is None:
        raise SpecError(
            f"{metric} needs a model whose objective fits it and has a `{measure.needs_setting}`;"
            " declare that when you train or import the model, or change the metric",
            code="MetricTaskMismatch",
        )
    if measure.needs_positive and not query.is_numeric and query.positive is None:
        raise SpecError(
            f"{metric} needs a class of interest, but the models do not have exactly two known"
            " classes; use Accuracy, ClassRecall, or Detection with `positive`",
            code="MissingPositiveClass",
        )


def _check_default(query: TallyQuery, reference: Reference) -> None:
    default = query.default_label
    if default is None or default in reference.classes:
        return
    if not (query.is_numeric and _is_number(default)):
        known = " or ".join(map(repr, reference.classes)) or "a number"
        raise SpecError(
            f"labels.default is {default!r}, which neither model has predicted; use {known}",
            code="InvalidDefaultLabel",
        )


def _is_number(text: str) -> bool:
    try:
        return isfinite(float(text))
    except ValueError:
        return False
