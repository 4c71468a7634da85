"""Selects the samples that a gate query needs, and sums them per revision since a cursor."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from sluice_core.api.v1alpha1 import Metric
from sluice_core.errors import SpecError
from sluice_core.types import Arm, Counters, ScrapeOffset

from sluice_operator.evidence.latency_buckets import describe_missing_edge
from sluice_operator.evidence.prometheus.client import PrometheusClient, format_time
from sluice_operator.evidence.prometheus.counters import (
    MAX_CATCH_UP_MS,
    MAX_SCRAPE_MS,
    STALE_MS,
    CounterGroup,
    CounterInterval,
    Cursor,
    Gains,
    Labels,
    deduplicate_targets,
    intervals_since,
    last_complete_time,
)
from sluice_operator.evidence.prometheus.periods import Counts, Period, Processes
from sluice_operator.evidence.prometheus.queries import (
    BUCKET,
    SEPARATOR,
    CounterQuery,
    CustomCounterQuery,
    ErrorQuery,
    LatencyQuery,
    MetricFamily,
)
from sluice_operator.evidence.prometheus.response import (
    LabelInterner,
    NoRequestsError,
    PrometheusAwayError,
    PrometheusError,
)
from sluice_operator.evidence.prometheus.sample_cache import SampleSnapshot

CountersByRevision = Mapping[str, Sequence[CounterGroup]]
"""The counters of each revision that a query counts."""


NOTHING = Arm(total=0, bad=0)

_SELECTOR = re.compile(r"\s*([A-Za-z_:][A-Za-z0-9_:]*)\s*(?:\{(.*)\})?\s*", re.DOTALL)
_LABEL = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


@dataclass(frozen=True, slots=True, kw_only=True)
class SampleHistory:
    """The samples that Prometheus has for some revisions."""

    api: PrometheusClient
    query: CounterQuery
    snapshot: SampleSnapshot
    """The recent samples of all revisions."""
    revisions: tuple[str, ...]
    labels: Mapping[str, str]
    """Further labels that these revisions' series must have. Shared samples are filtered here."""
    common_labels: Mapping[str, str]
    """Labels that every queried series must have."""
    warm_ms: int = 0
    """How long Prometheus must have scraped before counting begins."""
    metric: str = ""
    """The metric of the gate, which decides what a comparison of two revisions counts."""

    def measure(self, gained: Gains) -> Counts:
        """Return the counts that the gate compares."""
        query = self.query
        if isinstance(query, LatencyQuery):
            return Counts(query.arm(gained).total, query.slow(gained))
        if isinstance(query, ErrorQuery):
            arm = query.count_requests(gained).to_arm(self.metric)
        else:
            arm = query.arm(gained)
        return Counts(arm.total, (arm.bad,))

    def recent_counters(self) -> CountersByRevision:
        """Return the recent counters of each revision.

        Raises:
            PrometheusError: A series is invalid.
        """
        arms = self._select_counters(self.snapshot)
        problems = (group.problem for groups in arms.values() for group in groups)
        if problem := next(filter(None, problems), ""):
            raise PrometheusError(f"{self.query.family.metric}{problem}", code="InvalidSeries")
        return arms

    def counters_since(self, cursor: Cursor) -> tuple[CountersByRevision, int]:
        """Return each revision's counters since the cursor, and the time up to which they reach.

        Raises:
            PrometheusError: A series is invalid or cannot be fetched.
        """
        assert self.snapshot.newest is not None
        arms, begin = self.recent_counters(), cursor.at - STALE_MS
        if begin >= self.snapshot.begin or not _has_newer_samples(arms, cursor.at):
            return arms, self.snapshot.newest
        end = min(cursor.at + MAX_CATCH_UP_MS, self.snapshot.newest)
        older = SampleSnapshot(family=self.query.family, now=self.snapshot.now, begin=begin)
        while True:
            found = self.api.samples(self._selector(), LabelInterner(), begin, end)
            older = older.merge(found, older.begin, older.now)
            arms = self._select_counters(older)
            if end >= self.snapshot.newest or _has_newer_samples(arms, cursor.at):
                return arms, end
            begin, end = end, min(end + MAX_CATCH_UP_MS, self.snapshot.newest)

    def require_warm_up(self, until: int) -> None:
        """Require enough history that a process seen for the first time must be new.

        Raises:
            PrometheusAwayError: Prometheus started scraping too recently.
        """
        assert self.snapshot.oldest is not None
        warm = until - self.snapshot.oldest
        if warm < self.warm_ms:
            raise PrometheusAwayError(
                f"Prometheus has scraped {self.query.family.metric} for only {warm / 1000:.0f} s;"
                f" counting starts after {self.warm_ms / 1000:.0f} s",
                code="InsufficientHistory",
            )

    def values_before(self, cursor: Cursor) -> Mapping[Labels, float] | None:
        """Return the series' values before the cursor, or None if that time is past retention.

        Raises:
            PrometheusError: The query failed.
        """
        found = self.api.last(self._selector(), cursor.at - MAX_SCRAPE_MS)
        all_revisions = self.query.selector((), self.common_labels)
        since = cursor.at - STALE_MS
        return found if found or self.api.has_samples(all_revisions, since, cursor.at) else None

    def _selector(self) -> str:
        return self.query.selector(self.revisions, self._labels)

    @property
    def _labels(self) -> Mapping[str, str]:
        return {**self.common_labels, **self.labels}

    def _select_counters(self, snapshot: SampleSnapshot) -> CountersByRevision:
        found = {name: self._select_own(snapshot.groups.get(name, ())) for name in self.revisions}
        for group in (group for groups in found.values() for group in groups):
            if problem := self.query.problem(group):
                raise PrometheusError(
                    self._describe_missing_bucket() or problem, code="UnusableSeries"
                )
        return found

    def _select_own(self, groups: Sequence[CounterGroup]) -> Sequence[CounterGroup]:
        mine = (
            [group for group in groups if group.has_labels(self.labels)] if self.labels else groups
        )
        return deduplicate_targets(mine)

    def _describe_missing_bucket(self) -> str:
        """Return the message for a missing bucket edge, or "" if no edge is missing."""
        query = self.query
        if not isinstance(query, LatencyQuery):
            return ""
        selector = query.family.selector(self.revisions, self._labels)
        texts = self.api.label_values(selector, BUCKET, self.snapshot.now)
        known = {float(text) for text in texts if text} - {float("inf")}
        missing = [edge for edge in query.edges if edge not in known]
        return describe_missing_edge(query.family.metric, missing[0], known) if missing else ""


def _has_newer_samples(arms: CountersByRevision, at: int) -> bool:
    """Return whether every revision has a sample after the given time."""
    return all(any(group.newest > at for group in groups) for groups in arms.values())


@dataclass(frozen=True, slots=True, kw_only=True)
class CountResult:
    """The counts for one query, and the next cursor."""

    cursor: Cursor
    arms: Mapping[str, Arm]
    """The counts by revision."""
    gains: Mapping[str, Gains] = field(default_factory=dict)
    """The increases by revision and by the label in which the counters differ."""
    offset: ScrapeOffset | None = None
    """See `Window.offset`."""
    age: float = 0.0
    """See `Window.age`."""


def start_counting(history: SampleHistory) -> CountResult:
    """Start counting now, including for a revision without requests, so that none is missed.

    Raises:
        PrometheusError: A series cannot be read, or Prometheus has only just begun to scrape.
    """
    assert history.snapshot.newest is not None
    since = history.snapshot.newest - STALE_MS
    arms = {
        name: [g for g in groups if g.newest > since]
        for name, groups in history.recent_counters().items()
    }
    until = last_complete_time(tuple(arms.values()), history.snapshot.newest)
    history.require_warm_up(until)
    return CountResult(
        cursor=Cursor.of(until, _flatten(arms)), arms=dict.fromkeys(history.revisions, NOTHING)
    )


def continue_counting(history: SampleHistory, cursor: Cursor) -> CountResult:
    """Count all samples since the cursor that are final.

    Raises:
        PrometheusError: A revision is not scraped, or a series cannot be read.
    """
    assert history.snapshot.newest is not None
    arms, end = history.counters_since(cursor)
    for name, groups in arms.items():
        _require_recent_samples(name, groups, history, cursor)
    complete = min(end, last_complete_time(tuple(arms.values()), history.snapshot.newest))
    until, offset, age = choose_end(history, _build_period(history, cursor, arms), complete)
    return replace(_count_until(history, cursor, arms, until), offset=offset, age=age)


def _build_period(
    history: SampleHistory,
    cursor: Cursor,
    arms: CountersByRevision,
    bad_arms: CountersByRevision | None = None,
) -> Period | None:
    """Return the scrapes to compare, or None if the gate counts one revision."""
    if len(arms) == 1:
        return None
    stable, candidate = (
        Processes(arms[name], history.measure, bad_arms[name] if bad_arms else None)
        for name in history.revisions
    )
    is_split = history.metric == Metric.SAMPLE_RATIO
    return Period(stable=stable, candidate=candidate, start=cursor.at, is_split=is_split)


def choose_end(
    history: SampleHistory, period: Period | None, complete: int
) -> tuple[int, ScrapeOffset | None, float]:
    """Return a window's end, offset and age. It does not wait for scrapes that have stopped."""
    now, newest = history.snapshot.now, history.snapshot.newest
    assert newest is not None
    if period is None:
        return complete, None, 0.0
    until, offset = period.choose_end(complete, newest)
    if until <= period.start < complete < now - STALE_MS:
        until, offset = complete, period.force_end(complete)
    needs_age = period.is_split or (offset and offset.step_bad)
    return until, offset, (now - period.find_begin()) / 1000 if needs_age else 0.0


def _count_until(
    history: SampleHistory, cursor: Cursor, arms: CountersByRevision, until: int
) -> CountResult:
    """Count from the cursor to `until`. `arms` must have all samples up to that time.

    Raises:
        PrometheusError: A query failed, or the counters are inconsistent.
    """
    if until <= cursor.at:
        return CountResult(cursor=cursor, arms=dict.fromkeys(history.revisions, NOTHING))
    due = {name: intervals_since(groups, cursor, until) for name, groups in arms.items()}
    are_new = any(interval.before is None for found in due.values() for interval in found)
    older = history.values_before(cursor) if are_new else {}
    if older is None:
        return start_counting(history)
    gains = {name: _sum_increases(mine, older, history) for name, mine in due.items()}
    return CountResult(
        cursor=Cursor.of(until, _flatten(arms), cursor),
        arms={name: _count_requests(name, history, mine) for name, mine in gains.items()},
        gains=gains,
    )


def _sum_increases(
    found: Iterable[CounterInterval], older: Mapping[Labels, float], history: SampleHistory
) -> Gains:
    """Sum the increases of all processes of a revision."""
    part, total = history.query.family.part, Counter[str]()
    for interval in found:
        field_name = dict(interval.group.labels).get(part, "").replace(SEPARATOR, "/")
        head = f"{field_name}{SEPARATOR}" if part else ""
        total.update({f"{head}{name}": gain for name, gain in interval.increase(older).items()})
    return total


def _count_requests(name: str, history: SampleHistory, gained: Gains) -> Arm:
    arm = history.query.arm(gained)
    if not 0 <= arm.bad <= arm.total:
        raise PrometheusError(
            f"{history.query.family.metric} of {name} is inconsistent: {arm.bad} of {arm.total}"
            " requests are counted as bad; check that no server is scraped twice",
            code="InconsistentCounters",
        )
    return arm


def _require_recent_samples(
    name: str, groups: Iterable[CounterGroup], history: SampleHistory, cursor: Cursor
) -> None:
    """Require that a revision is scraped. Missing samples do not mean zero requests.

    Raises:
        PrometheusError: The revision has no recent samples.
    """
    metric = history.query.family.metric
    newest = max((group.newest for group in groups), default=None)
    if newest is None:
        raise NoRequestsError(
            f"Prometheus has no {metric} for {name}; check that the revision has received a request"
            " and is scraped",
            code="MissingSeries",
        )
    if newest <= cursor.at and history.snapshot.now - newest > STALE_MS:
        raise PrometheusError(
            f"Prometheus has had no {metric} for {name} since {format_time(newest)}; check that the"
            " revision is still scraped",
            code="StaleSeries",
        )


def _flatten(arms: CountersByRevision) -> list[CounterGroup]:
    return [group for groups in arms.values() for group in groups]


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
        _require_recent_samples(name, groups, total, cursor.total)
    bad_arms, bad_end = _bad_since(bad, cursor.bad, end)
    complete = min(
        *(end, bad_end, last_complete_time(tuple(arms.values()), total.snapshot.newest)),
        _complete_until(bad_arms, total.snapshot.newest),
    )
    period = _build_period(total, cursor.total, arms, bad_arms)
    until, offset, age = choose_end(total, period, complete)
    every = _count_until(total, cursor.total, arms, until)
    failed = _count_until(bad, cursor.bad, bad_arms, until) if until > cursor.bad.at else None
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
