"""Builds the windows on which gates are evaluated, from simulated counts."""

from bisect import bisect_right
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import numpy as np
from sluice_core.tally import Tally
from sluice_core.types import (
    Arm,
    CategoryCounts,
    Cohort,
    GateQuery,
    Kpi,
    KpiSums,
    Pairs,
    Window,
)

from sluice_operator.rollout.anchor import ANCHOR_REVISION
from sluice_operator.simulation.behaviour import Traffic
from sluice_operator.simulation.tallies import (
    SIZES,
    choose_population,
    find_usable_seconds,
    get_builder,
)
from sluice_operator.simulation.traffic import (
    CLASSES,
    DIFFERENT_PREDICTIONS,
    ERROR_SIZES,
    ERROR_TILTS,
    ERRORS,
    INPUTS,
    KPI_VALUES,
    LABELS,
    LATENCY_EDGES,
    PAIR_ERRORS,
    PAIRS,
    REQUESTS,
    SLOW,
    SLOW_BY_EDGE,
    BehaviourOf,
    Counts,
    Rates,
    SimulatedUsers,
)

_ZERO = timedelta(0)
_NO_NEWS = Tally(is_partial=True)
_KINDS = {
    "Accuracy": LABELS,
    "MeanAbsoluteError": ERRORS,
    "LabelCoverage": LABELS,
    "PredictionShift": CLASSES,
    "FeatureDrift": INPUTS,
    "BusinessKPI": KPI_VALUES,
}
"""Maps a metric to its kind of counts for unpaired comparisons. Other metrics count requests."""
_NEVER_BAD = frozenset({"RejectionRate", "FeatureSkew"})
"""Simulated clients send valid requests only, and simulated features are correct."""
_PAIRED_KINDS = {"PredictionShift": DIFFERENT_PREDICTIONS, "MeanAbsoluteError": PAIR_ERRORS}


@dataclass(frozen=True, slots=True, kw_only=True)
class WindowRange:
    """The range of polls that one window covers."""

    users: SimulatedUsers
    first: int
    """The number of polls before counting began."""
    begin: int
    end: int
    last: int | None = None
    """The number of polls after which counting ended."""

    def counts(self, kind: str, revision: str, width: int) -> tuple[int, ...]:
        """Return the counts in the window, or zeros for a revision without any."""
        return self.users.counts(kind, revision, self.begin, self.end) or (0,) * width

    def matured(self, age: timedelta) -> "WindowRange":
        """Return the range of polls that reached `age` during the window."""
        users = self.users
        begin, end = (
            users.polls_before(users.ends[at - 1] - age, at) if at else 0
            for at in (self.begin, self.end)
        )
        first, end = self.first, end if self.last is None else min(end, self.last)
        return WindowRange(users=users, first=first, begin=max(begin, first), end=max(end, first))


def build_window(
    users: SimulatedUsers, question: GateQuery, end: int, behaviour: BehaviourOf, traffic: Traffic
) -> Window:
    """Build the window that a query returns after `end` polls."""
    if question.tally:
        return _build_tally_window(users, question, end, behaviour)
    first, begin = _parse_cursor(question.cursor) or (end, end)
    span = WindowRange(users=users, first=first, begin=begin, end=end)
    if part := question.split_part:
        now, counted = (users.ends[at - 1] if at else users.start for at in (end, begin))
        first = max(first, users.polls_before(counted - _find_maturity(question, traffic), begin))
        first, last = part.select(first, users.polls_before(now - part.ended, end))
        span = WindowRange(users=users, first=first, begin=0, end=end, last=last)
    found = _READERS[find_kind(question)](span, question, behaviour, traffic)
    return Window(gate=question.gate, cursor=f"poll={end};first={first}", **found)


def _build_tally_window(
    users: SimulatedUsers, question: GateQuery, end: int, behaviour: BehaviourOf
) -> Window:
    """Return a new tally if the usable pairs have reached the next of `SIZES`.

    The cursor holds the position in `SIZES` instead of the last poll.
    """
    assert question.tally
    first, known = _parse_cursor(question.cursor) or (end, 0)
    usable = _count_usable_polls(users, question.maturity, first, end)
    level = bisect_right(SIZES, sum(users.counts(PAIRS, question.candidate, first, usable))) - 1
    tally = _NO_NEWS
    if level > known and not question.stable.endswith(ANCHOR_REVISION):  # there are no batches
        models = behaviour(question.stable), behaviour(question.candidate)
        population = choose_population(question.metric, *models)
        tally = get_builder(question.metric, question.tally, population).sample(level, users.seed)
    return Window(gate=question.gate, cursor=f"poll={max(level, known)};first={first}", tally=tally)


def _count_usable_polls(
    users: SimulatedUsers, maturity: timedelta | None, first: int, end: int
) -> int:
    """Return how many polls have labels and are in a mature cohort, and at least `first`."""
    began, now = (users.ends[at - 1] if at else users.start for at in (first, end))
    polls = users.labelled_before(now, end)
    if maturity:
        seconds = find_usable_seconds((now - began).total_seconds(), maturity.total_seconds())
        polls = min(polls, users.polls_before(began + timedelta(seconds=seconds), end))
    return max(polls, first)


def build_columns(
    users: SimulatedUsers, question: GateQuery, polls: int, traffic: Traffic
) -> Counts | None:
    """Return the counts of each upcoming poll, in the columns of the plain test families.

    Return None for a query that another test family evaluates.
    """
    kind, relative = find_kind(question), question.comparison == "Relative"
    start, begin = _parse_cursor(question.cursor) or (users.polls, users.polls)
    ends = [begin, *range(users.polls + 1, users.polls + polls + 1)]
    if kind in {REQUESTS, SLOW}:
        who = (question.stable, question.candidate) if relative else (question.candidate,)
        kept = (1, int(question.metric not in _NEVER_BAD))
        return np.hstack([_get_rows(users, kind, name, ends, 2) * kept for name in who])
    if kind == PAIRS and not question.tally:
        labelled = [users.labelled_before(users.ends[at - 1], at) if at else 0 for at in ends]
        first = max(labelled[0], _count_labelled_before_start(users, question))
        known = [max(at, first) for at in labelled]
        return _get_rows(users, kind, question.candidate, known, 3)[:, [0, 2, 1]]
    if kind == LABELS and question.adapts_maturity:
        aged = [
            max(users.polls_before(users.ends[at - 1] - traffic.label_delay, at), start)
            if at
            else 0
            for at in ends
        ]
        who = (question.stable, question.candidate)
        return np.hstack([_get_rows(users, kind, name, aged, 3)[:, 1:] for name in who])
    return None


def _get_rows(
    users: SimulatedUsers, kind: str, revision: str, polls: list[int], width: int
) -> Counts:
    rows = users.each(kind, revision, polls)
    return np.zeros((len(polls) - 1, width), dtype=np.int64) if rows is None else rows


def _count_labelled_before_start(users: SimulatedUsers, question: GateQuery) -> int:
    """Count the polls that had their labels before the query first ran."""
    first, _ = _parse_cursor(question.cursor) or (users.polls, users.polls)
    return users.labelled_before(users.ends[first - 1], first) if first else 0


def find_kind(question: GateQuery) -> str:
    """Return the kind of counts that a query needs."""
    if question.comparison == "Paired":
        return PAIRS if question.tally else _PAIRED_KINDS.get(question.metric, PAIRS)
    if question.metric == "LatencyExceedance":
        return SLOW_BY_EDGE if question.threshold is None else SLOW
    return _KINDS.get(question.metric, REQUESTS)


def _parse_cursor(cursor: str) -> tuple[int, int] | None:
    """Return the first and last poll, or None for an empty or foreign cursor."""
    last, _, first = cursor.partition(";")
    numbers = first.removeprefix("first="), last.removeprefix("poll=")
    if not all(number.isdecimal() for number in numbers):
        return None
    return int(numbers[0]), int(numbers[1])


def _build_arms(stable: tuple[int, ...], candidate: tuple[int, ...]) -> dict[str, Any]:
    return {
        "stable": Arm(total=stable[0], bad=stable[1]),
        "candidate": Arm(total=candidate[0], bad=candidate[1]),
    }


def _read_requests(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    who, kind = (question.stable, question.candidate), find_kind(question)
    counts = [span.counts(kind, name, 2) for name in who]
    if question.metric in _NEVER_BAD:
        counts = [(total, 0) for total, _ in counts]
    return _build_arms(*counts)


def _read_pairs(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    """Read the pairs that were labelled during the window. Later ones count as unlabelled."""
    users, candidate = span.users, question.candidate
    begin, end = _find_labelled(span)
    counted = users.counts(PAIRS, candidate, begin, end) or (0, 0, 0)
    waiting = users.counts(PAIRS, candidate, end, span.end)
    worse, better, same = counted
    pairs = Pairs(worse=worse, same=same, better=better, unlabelled=sum(waiting))
    return {"pairs": pairs}


def _find_labelled(span: WindowRange) -> tuple[int, int]:
    """Return the range of polls whose labels arrived during the window."""
    users = span.users
    begin, end, first = (
        users.labelled_before(users.ends[at - 1], at) if at else 0
        for at in (span.begin, span.end, span.first)
    )
    return max(begin, first), max(end, first)


def _read_pair_errors(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    """Read the errors of both revisions on the pairs that were labelled during the window."""
    counted = span.users.counts(PAIR_ERRORS, question.candidate, *_find_labelled(span))
    sizes = np.repeat(ERROR_SIZES, len(ERROR_TILTS))
    stable, candidate = (
        _cut_errors(behaviour(name).mean_error * tilted, question)
        for name, tilted in (
            (question.stable, sizes),
            (question.candidate, sizes * np.tile(ERROR_TILTS, len(ERROR_SIZES))),
        )
    )
    counts = np.array(counted or (0,) * len(sizes))
    return {
        "worth": (_sum_errors(counts, stable), _sum_errors(counts, candidate)),
        "products": float((counts * stable * candidate).sum()),
    }


def _read_errors(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    """Read the errors of mature predictions. Labels that arrive after maturity are ignored."""
    maturity = _find_maturity(question, traffic)
    aged, is_late = span.matured(maturity), traffic.label_delay > maturity
    sums, cohorts = [], []
    for name in (question.stable, question.candidate):
        matured, *counted = aged.counts(ERRORS, name, 1 + len(ERROR_SIZES))
        counts = np.array(counted) * (not is_late)
        errors = _cut_errors(behaviour(name).mean_error * np.array(ERROR_SIZES), question)
        sums.append(_sum_errors(counts, errors))
        cohorts.append(Cohort(matured=matured, labelled=sums[-1].count, wrong=0))
    return {"worth": tuple(sums), "coverage": tuple(cohorts)}


def _find_maturity(question: GateQuery, traffic: Traffic) -> timedelta:
    return traffic.label_delay if question.adapts_maturity else question.maturity or _ZERO


def _cut_errors(errors: Rates, question: GateQuery) -> Rates:
    return errors if question.highest_error is None else np.minimum(errors, question.highest_error)


def _sum_errors(counts: Counts, errors: Rates) -> KpiSums:
    return KpiSums(
        count=int(counts.sum()),
        total=float((counts * errors).sum()),
        squares=float((counts * errors**2).sum()),
    )


def _read_different_predictions(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    differ, equal = span.counts(DIFFERENT_PREDICTIONS, question.candidate, 2)
    return {"pairs": Pairs(worse=differ, same=equal, better=0)}


def _read_labels(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    """Read the labels of mature predictions. Labels that arrive after maturity are ignored."""
    maturity = _find_maturity(question, traffic)
    aged = span.matured(maturity)
    cohorts = []
    for name in (question.stable, question.candidate):
        matured, labelled, wrong = aged.counts(LABELS, name, 3)
        late = traffic.label_delay > maturity
        cohorts.append(
            Cohort(matured=matured, labelled=0 if late else labelled, wrong=0 if late else wrong)
        )
    found: dict[str, Any] = {"coverage": tuple(cohorts)}
    if question.metric == "Accuracy":
        found |= _build_arms(*((cohort.labelled, cohort.wrong) for cohort in cohorts))
    return found


def _read_latency_edges(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    who = (question.stable, question.candidate)
    stable, candidate = (span.counts(SLOW_BY_EDGE, name, 1 + len(LATENCY_EDGES)) for name in who)
    table = CategoryCounts(names=LATENCY_EDGES, stable=stable[1:], candidate=candidate[1:])
    return {**_build_arms(stable, candidate), "table": table}


def _read_classes(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    who, kind = (question.stable, question.candidate), find_kind(question)
    stable, candidate = (span.counts(kind, name, 0) for name in who)
    width = max(len(stable), len(candidate))
    stable, candidate = stable or (0,) * width, candidate or (0,) * width
    table = CategoryCounts(
        names=tuple(f"x|{n}" if kind == INPUTS else str(n) for n in range(width)),
        stable=stable,
        candidate=candidate,
        shares=(1 / width,) * width if kind == INPUTS and width else (),
    )
    return {**_build_arms((sum(stable), 0), (sum(candidate), 0)), "table": table}


def _read_kpi_values(
    span: WindowRange, question: GateQuery, behaviour: BehaviourOf, traffic: Traffic
) -> dict[str, Any]:
    aged = span.matured(question.maturity or _ZERO)
    who = (question.stable, question.candidate)
    stable, candidate = (_sum_kpi_values(aged, name, question.kpi, behaviour) for name in who)
    if question.kpi and question.kpi.per_user:
        rated = Arm(total=stable.count + candidate.count, bad=0)
        return {"worth": (stable, candidate), "feedback": rated}
    return {"worth": (stable, candidate)}


def _sum_kpi_values(
    span: WindowRange, revision: str, kpi: Kpi | None, behaviour: BehaviourOf
) -> KpiSums:
    """Sum the values, clipped to the bounds of the KPI as in the ledger."""
    counts = span.counts(KPI_VALUES, revision, 0)
    if not counts:
        return KpiSums(count=0, total=0.0, squares=0.0)
    values = [
        _clip_to_bounds(value, kpi) for value in (0.0, *(v for v, _ in behaviour(revision).worth))
    ]
    pairs = tuple(zip(counts, values, strict=True))
    return KpiSums(
        count=sum(counts),
        total=sum(count * value for count, value in pairs),
        squares=sum(count * value**2 for count, value in pairs),
    )


def _clip_to_bounds(value: float, kpi: Kpi | None) -> float:
    if kpi is None:
        return value
    if kpi.per_user not in {"", "Sum"}:  # a simulated rating is at either end of its scale
        return (kpi.highest if value > 0 else kpi.lowest) or 0.0
    low = value if kpi.lowest is None else max(value, kpi.lowest)
    return low if kpi.highest is None else min(low, kpi.highest)


_READERS = {
    REQUESTS: _read_requests,
    SLOW: _read_requests,
    PAIRS: _read_pairs,
    ERRORS: _read_errors,
    PAIR_ERRORS: _read_pair_errors,
    DIFFERENT_PREDICTIONS: _read_different_predictions,
    LABELS: _read_labels,
    SLOW_BY_EDGE: _read_latency_edges,
    CLASSES: _read_classes,
    INPUTS: _read_classes,
    KPI_VALUES: _read_kpi_values,
}
