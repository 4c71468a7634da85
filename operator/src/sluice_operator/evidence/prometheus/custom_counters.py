"""Counts a pair of user-defined counters over the same time range."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from sluice_core.errors import SpecError
from sluice_core.types import Arm, Counters, ScrapeOffset

from sluice_operator.evidence.prometheus.counters import MAX_SCRAPE_MS
from sluice_operator.evidence.prometheus.counting import (
    CountersByRevision,
    CountResult,
    SampleHistory,
    build_period,
    choose_end,
    count_until,
    require_recent_samples,
    start_counting,
)
from sluice_operator.evidence.prometheus.increase import Cursor, last_complete_time
from sluice_operator.evidence.prometheus.metric_names import MetricFamily
from sluice_operator.evidence.prometheus.queries import CustomCounterQuery
from sluice_operator.evidence.prometheus.response import PrometheusError

_SELECTOR = re.compile(r"\s*([A-Za-z_:][A-Za-z0-9_:]*)\s*(?:\{(.*)\})?\s*", re.DOTALL)
_LABEL = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


@dataclass(frozen=True, slots=True, kw_only=True)
class CustomCounterCursor:
    """The position of both counters. They share a time, but each has its own processes."""

    total: Cursor
    bad: Cursor

    @classmethod
    def parse(cls, text: str) -> "CustomCounterCursor | None":
        """Parse a cursor. Return None if it is empty or has a different format."""
        total, found, bad = text.partition("/")
        both = (Cursor.parse(total), Cursor.parse(bad))
        if not found or both[0] is None or both[1] is None:
            return None
        return cls(total=both[0], bad=both[1])

    @property
    def text(self) -> str:
        """The serialized cursor, which `parse` reads."""
        return f"{self.total.text}/{self.bad.text}"


@dataclass(frozen=True, slots=True, kw_only=True)
class CustomCountResult:
    """The counts for one query, and the next cursor."""

    cursor: CustomCounterCursor
    arms: Mapping[str, Arm]
    offset: ScrapeOffset | None = None
    age: float = 0.0


def parse_counters(counters: Counters) -> tuple[CustomCounterQuery, CustomCounterQuery]:
    """Return the queries for all events and for bad events.

    Raises:
        SpecError: A selector is invalid.
    """
    total = _parse_selector(counters.total, counters.label)
    return total, _parse_selector(counters.bad, counters.label)


def start_counting_custom(total: SampleHistory, bad: SampleHistory) -> CustomCountResult:
    """Start counting now.

    Raises:
        PrometheusError: A series cannot be read, or Prometheus has only just begun to scrape.
    """
    first = start_counting(total)
    at = first.cursor.at
    groups = [group for mine in bad.recent_counters().values() for group in mine]
    cursor = CustomCounterCursor(total=first.cursor, bad=Cursor.of(at, groups))
    return CustomCountResult(cursor=cursor, arms=first.arms)


def continue_counting_custom(
    total: SampleHistory, bad: SampleHistory, cursor: CustomCounterCursor
) -> CustomCountResult:
    """Count all samples since the cursor that are final.

    A revision without bad events may have no `bad` series. A revision without a `total` series is
    not scraped and has no counts.

    Raises:
        PrometheusError: A revision is not scraped, or a series cannot be read.
    """
    assert total.snapshot.newest is not None
    arms, end = total.counters_since(cursor.total)
    for name, groups in arms.items():
        require_recent_samples(name, groups, total, cursor.total)
    bad_arms, bad_end = _bad_since(bad, cursor.bad, end)
    complete = min(
        *(end, bad_end, last_complete_time(tuple(arms.values()), total.snapshot.newest)),
        _complete_until(bad_arms, total.snapshot.newest),
    )
    period = build_period(total, cursor.total, arms, bad_arms)
    until, offset, age = choose_end(total, period, complete)
    every = count_until(total, cursor.total, arms, until)
    failed = count_until(bad, cursor.bad, bad_arms, until) if until > cursor.bad.at else None
    return CustomCountResult(
        cursor=CustomCounterCursor(total=every.cursor, bad=failed.cursor if failed else cursor.bad),
        arms={name: _combine(name, arm, failed) for name, arm in every.arms.items()},
        offset=offset,
        age=age,
    )


def _bad_since(bad: SampleHistory, cursor: Cursor, end: int) -> tuple[CountersByRevision, int]:
    if bad.snapshot.newest is None:
        return dict.fromkeys(bad.revisions, ()), end
    arms, bad_end = bad.counters_since(cursor)
    return arms, end if bad_end == bad.snapshot.newest else bad_end


def _complete_until(arms: CountersByRevision, newest: int) -> int:
    """Return the time up to which all bad events are visible. A silent process may be gone."""
    certain = newest - MAX_SCRAPE_MS
    groups = [group for mine in arms.values() for group in mine]
    return min((max(group.newest, certain) for group in groups), default=newest)


def _combine(name: str, arm: Arm, failed: CountResult | None) -> Arm:
    bad = failed.arms[name].total if failed and name in failed.arms else 0
    if bad > arm.total:
        raise PrometheusError(
            f"counters.bad exceeds counters.total for {name} ({bad} of {arm.total}); check that the"
            " total includes the bad events, and that the same processes export both",
            code="InconsistentCounters",
        )
    return Arm(total=arm.total, bad=bad)


def _parse_selector(selector: str, label: str) -> CustomCounterQuery:
    found = _SELECTOR.fullmatch(selector)
    if found is None or not _LABEL.fullmatch(label):
        raise SpecError(
            f"counters: {selector!r} with the label {label!r} does not select one metric; use a"
            ' selector such as checkout_failures_total{shop="north"} and a plain label name',
            code="InvalidSelector",
        )
    matchers = (found[2] or "").strip().rstrip(",")
    return CustomCounterQuery(
        MetricFamily(metric=found[1], revision=label, outcome="", matchers=matchers)
    )
