"""Reads the ledger's pair log for the gates that are judged on a tally.

Labels of a class that neither revision has must not shrink the difference between them.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from datetime import timedelta

import numpy as np
from sluice_base.tags import name_weight_tag
from sluice_core.api.scalars import format_with_days
from sluice_core.api.v1alpha1 import Comparison
from sluice_core.errors import SpecError
from sluice_core.tally import ReviewRows, TallyQuery
from sluice_core.types import Arm, GateQuery, Window
from sluice_judge.pairs.reader import ReadPage, read_window
from sluice_judge.pairs.rows import UNKNOWN_CLASS, PairPage, Values
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.pair_log import PairLogPage
from sluice_ledger.queries import (
    CohortOutcomesQuery,
    CohortUnknownQuery,
    PairLogQuery,
    RenamedClassQuery,
    ReviewedPairsQuery,
)
from sluice_ledger.retention import compute_needed_days
from sluice_ledger.rollout_reviews import name_sample
from sluice_ledger.score import parse_score
from sluice_ledger.segments import CohortSegments
from sluice_ledger.ticks import TICK_SECONDS

from sluice_operator.rollout.anchor import ANCHOR_REVISION


class PairLog:
    """The pair log in one pass. Gates at the same position share its pages."""

    def __init__(self) -> None:
        self._pages: dict[tuple[PairLogQuery, bool, bool], tuple[PairPage, PairLogPage]] = {}
        self._last: int | None = None
        self._reviewed: dict[ReviewedPairsQuery, dict[str, PairLogPage]] = {}

    def read(self, ledger: Ledger, name: str, question: GateQuery) -> Window:
        """Return the window of one gate.

        Raises:
            SpecError: The gate does not fit the models or the ledger's retention period.
        """
        assert question.tally
        tally, positive = question.tally, question.tally.positive or ""
        if question.stable.endswith(ANCHOR_REVISION):
            _check_anchor(ledger, name, question.candidate)
        marks: dict[int, str] = {}

        def read_drawn(rows: ReviewRows, since: int) -> PairPage | None:
            query = ReviewedPairsQuery(
                deployment=name,
                stable=question.stable,
                candidate=question.candidate,
                since=since,
                columns=question.by,
            )
            if query not in self._reviewed:
                self._reviewed[query] = ledger.query(query).samples
            found = self._reviewed[query].get(name_sample(question.stable, rows, positive))
            return _to_arrays(found, tally) if found else None

        if self._last is None:
            self._last = ledger.last_arrival()
        read_page = self.open(ledger, name, question, marks)
        return read_window(read_page, self._last, question, marks.__getitem__, read_drawn)

    def open(
        self, ledger: Ledger, name: str, question: GateQuery, marks: dict[int, str]
    ) -> ReadPage:
        """Return the reader of a gate's pages, which adds the log's marks to `marks`."""
        assert question.tally
        weight = question.tally.weight and name_weight_tag(question.tally.weight)
        # The ledger returns the candidate's weights, but only mirrored rows have one.
        order = -1 if weight and question.mirrors_stable else 1
        stable, candidate = (question.stable, question.candidate)[::order]

        def read_page(cursor: int, since: int) -> PairPage:
            query = PairLogQuery(
                deployment=name,
                stable=stable,
                candidate=candidate,
                cursor=cursor,
                since=since,
                columns=(weight,) if weight else question.by,
            )
            page, found = self._read_page(ledger, query, question)
            _check_retention(question.maturity, found.retention_seconds)
            marks.update(zip((cursor, found.cursor), found.marks, strict=True))
            if weight:
                return replace(
                    page,
                    predictions=page.predictions[::order],
                    confidences=page.confidences[::order],
                    segments={},
                    weights=to_numbers(found.segments[weight]),
                )
            return page

        return read_page

    def _read_page(
        self, ledger: Ledger, query: PairLogQuery, question: GateQuery
    ) -> tuple[PairPage, PairLogPage]:
        tally = question.tally
        assert tally
        if (key := (query, tally.is_numeric, tally.is_multiclass)) not in self._pages:
            found = ledger.query(query)
            if found.unknown_classes:
                _refuse_renamed(ledger, query.deployment, question)
            self._pages[key] = _to_arrays(found, tally), found
        return self._pages[key]


def _check_anchor(ledger: Ledger, name: str, candidate: str) -> None:
    key = DocumentKey(kind=DocumentKind.ANCHOR_PROBLEM, deployment=name, name=candidate)
    with suppress(LedgerError, ValueError):  # only explains why a batch recorded no pairs
        if (found := ledger.get_document(key)) and (problem := json.loads(found.body)):
            raise SpecError(str(problem), code="UnusableAnchor")


def _to_arrays(page: PairLogPage, query: TallyQuery) -> PairPage:
    """A third label beside two classes may mean "undecided", so it counts as missing."""

    def mark_unknown(labels: Sequence[str | None]) -> Sequence[str | None]:
        mark = UNKNOWN_CLASS if query.is_multiclass else None
        return [mark if one in unknown else one for one in labels] if unknown else labels

    convert, unknown = to_numbers if query.is_numeric else to_texts, set(page.unknown_classes)
    return PairPage(
        cursor=page.cursor,
        has_more=page.has_more,
        now=page.tick * TICK_SECONDS,
        times=np.array(page.ticks, dtype=np.intp) * TICK_SECONDS,
        delays=np.array(page.delays, dtype=np.intp) * TICK_SECONDS,
        is_new=np.array(page.is_new, dtype=bool),
        predictions=np.stack((convert(page.stable), convert(page.candidate))),
        confidences=np.array((page.stable_confidences, page.candidate_confidences), dtype=float),
        previous_labels=convert(mark_unknown(page.previous_labels)),
        labels=convert(mark_unknown(page.labels)),
        segments={column: to_texts(names) for column, names in page.segments.items()},
        users=np.array(page.users, dtype=np.intp) if any(page.users) else None,
    )


def to_numbers(texts: Sequence[str | None]) -> Values:
    """Return recorded numbers, with NaN for the missing ones."""
    return np.array(list(map(parse_score, texts)), dtype=float)


def to_texts(texts: Sequence[str | None]) -> Values:
    """Return recorded classes, with "" for the missing ones."""
    return np.array([one or "" for one in texts], dtype=object)


def _check_retention(maturity: timedelta | None, seconds: float | None) -> None:
    if maturity and seconds and maturity > (kept := timedelta(seconds=seconds)):
        raise SpecError(
            f"labels.maturity is {format_with_days(maturity)}, but the ledger deletes predictions"
            f" after {format_with_days(kept)}, so late labels would be lost; raise its retention"
            f" period to {compute_needed_days(maturity)} days",
            code="MaturityAboveRetention",
        )


def read_errors(
    ledger: Ledger, due: CohortOutcomesQuery, found: CohortSegments, query: GateQuery
) -> Arm:
    """Return a cohort's labels and errors. Only an Absolute gate counts the unknown classes.

    Raises:
        SpecError: See `_refuse_renamed`.
    """
    unknown = 0
    if found.total.wrong and query.comparison != Comparison.ABSOLUTE and query.only_class is None:
        other = query.candidate if due.revision == query.stable else query.stable
        asked = CohortUnknownQuery(**asdict(due), other=other, until=found.cursor)
        if unknown := ledger.query(asked).wrong:
            _refuse_renamed(ledger, due.deployment, query)
    return Arm(total=found.total.labelled - unknown, bad=found.total.wrong - unknown)


def _refuse_renamed(ledger: Ledger, name: str, query: GateQuery) -> None:
    """Check the labels of unknown classes before a gate leaves them out.

    Raises:
        SpecError: They seem to be another name for a known class.
    """
    asked = RenamedClassQuery(deployment=name, stable=query.stable, candidate=query.candidate)
    if problem := ledger.query(asked).problem:
        raise SpecError(
            f"{problem}; submit these labels again with the model's name and --correct",
            code="UnmatchedClass",
        )
