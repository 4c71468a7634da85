"""Adds a deployment's stream to its reconcile pass, so that gates count requests and records.

HTTP requests and stream records are split by the same weights, so their counts can be added.
Latency is the exception: the scorer times equally many records of both revisions. Adding those to
requests would make a healthy candidate look slow whenever records are slower than requests. A
latency window therefore holds one kind of traffic, and the two take turns. Each window also states
which of its counts are records, so that `judge.sources` can test each kind for harm.
"""

import json
import zlib
from base64 import b64decode, b64encode
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from sluice_core.api.v1alpha1 import Metric, Spec
from sluice_core.phase import Phase
from sluice_core.types import (
    Arm,
    CategoryCounts,
    DesiredTraffic,
    GateQuery,
    ServingStatus,
    UserTraffic,
    Window,
)
from sluice_kube.resources import Object, name_of, namespace_of, status_of

from sluice_operator.evidence.by_user import EvidenceByUser
from sluice_operator.evidence.latency_buckets import NO_STABLE_TRAFFIC
from sluice_operator.rollout.interfaces import Clients, EvidenceSource, ServingEngine
from sluice_operator.streams.evidence import RECORD_METRICS, RecordEvidence, has_counts
from sluice_operator.streams.report import WAITING, Report
from sluice_operator.streams.watch import StreamWatch

MIN_ALARMING_FAILURES, MIN_ALARMING_RATE, MIN_ALARMING_RATIO = 10, 0.05, 2.0
_SEPARATOR = " records "
_REQUESTS, _RECORDS = 0, 1
_EMPTY = Arm(total=0, bad=0)

STILL_SCORING = "the stream scorer has not confirmed the rollback yet"


class _Cursor(NamedTuple):
    sources: tuple[str, str]
    """The cursors of requests and of records."""
    last: int = _RECORDS
    """The source of the last latency window."""
    names: tuple[str, ...] = ()
    """The names of the latency edges in the gate's evidence."""

    @property
    def text(self) -> str:
        """The cursor as text. Replicas repeat the names of counters, so it is compressed."""
        rest = json.dumps([self.sources[_RECORDS], self.last, self.names], separators=(",", ":"))
        packed = b64encode(zlib.compress(rest.encode())).decode()
        return f"{self.sources[_REQUESTS]}{_SEPARATOR}{packed}"


def _parse_cursor(text: str) -> _Cursor:
    requests, _, rest = text.partition(_SEPARATOR)
    try:
        records, last, names = json.loads(zlib.decompress(b64decode(rest)))
        return _Cursor((requests, str(records)), int(last), tuple(map(str, names)))
    except (ValueError, TypeError, zlib.error):
        return _Cursor((requests, ""))


@dataclass(frozen=True, slots=True)
class CombinedEvidence:
    """An `EvidenceSource` that adds records to the gates on requests."""

    requests: EvidenceSource
    records: EvidenceSource | None
    """None without an input topic. A gate that has counted records then continues without them."""

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`."""
        windows = self.requests.windows(name, tuple(_address(one, _REQUESTS) for one in questions))
        if self.records is None:
            return windows
        counted = tuple(
            _address(one, _RECORDS) for one in questions if one.metric in RECORD_METRICS
        )
        records = {window.gate: window for window in self.records.windows(name, counted)}
        return tuple(
            _combine(question, window, records[window.gate]) if window.gate in records else window
            for question, window in zip(questions, windows, strict=True)
        )

    def format_query(self, question: GateQuery) -> str:
        """See `EvidenceSource.format_query`."""
        query = self.requests.format_query(_address(question, _REQUESTS))
        if self.records is None or question.metric not in RECORD_METRICS:
            return query
        return f"{query} # and records: {self.records.format_query(_address(question, _RECORDS))}"


def _address(question: GateQuery, source: int) -> GateQuery:
    """Return the query for one source. Timed records are a sample, so they count no users."""
    if source == _REQUESTS and _SEPARATOR not in question.cursor:
        return question
    is_sample = source == _RECORDS and question.metric == Metric.LATENCY_EXCEEDANCE
    cursor = _parse_cursor(question.cursor).sources[source]
    return replace(question, cursor=cursor, rollout="" if is_sample else question.rollout)


def _combine(question: GateQuery, *windows: Window) -> Window:
    """Return one window. A source that is left out keeps its cursor, so no counts are lost."""
    cursor = _parse_cursor(question.cursor)
    used = {source: one for source, one in enumerate(windows) if not one.error}
    missing = [one for one in windows if one.error and one.error != NO_STABLE_TRAFFIC]
    if not used or (missing and not any(map(_is_alarming, used.values()))):
        away = any(one.away for one in windows)
        cause = (missing or windows)[0]
        return question.no_data(cause.error, away=away, idle=cause.idle)
    if question.metric == Metric.LATENCY_EXCEEDANCE:
        return _choose_latency(cursor, used)
    first, *others = used.values()
    for other in others:
        first = replace(
            first,
            stable=_add_arms(first.stable, other.stable),
            candidate=_add_arms(first.candidate, other.candidate),
            by_user=first.by_user or other.by_user,
        )
    is_split = question.metric == Metric.SAMPLE_RATIO
    records = None if is_split else _get_arms(used.get(_RECORDS))
    return replace(first, cursor=_advance(cursor, used).text, records=records)


def _get_arms(window: Window | None) -> tuple[Arm, Arm]:
    if window is None:
        return _EMPTY, _EMPTY
    return window.stable or _EMPTY, window.candidate or _EMPTY


def _is_alarming(window: Window) -> bool:
    """Return whether the counts must be judged although the other source is missing.

    A broker outage must not protect a candidate that fails its HTTP requests.
    """
    stable, candidate = window.stable, window.candidate
    if candidate is None or candidate.bad < MIN_ALARMING_FAILURES:
        return False
    usual = stable.bad / stable.total if stable and stable.total else 0.0
    return candidate.bad > candidate.total * max(MIN_ALARMING_RATE, MIN_ALARMING_RATIO * usual)


def _add_arms(one: Arm | None, other: Arm | None) -> Arm | None:
    if one is None or other is None:
        return one or other
    return Arm(total=one.total + other.total, bad=one.bad + other.bad)


def _advance(cursor: _Cursor, used: dict[int, Window]) -> _Cursor:
    requests, records = (
        used[source].cursor if source in used else kept
        for source, kept in enumerate(cursor.sources)
    )
    return cursor._replace(sources=(requests, records))


def _choose_latency(cursor: _Cursor, used: dict[int, Window]) -> Window:
    """Return the window whose turn it is. Each source has the edges around its own p99."""
    chosen = max(used, key=lambda source: (has_counts(used[source]), source != cursor.last))
    window, table = used[chosen], used[chosen].table
    counted = {key: one for key, one in used.items() if key == chosen or not has_counts(one)}
    names = cursor.names or next((one.table.names for one in used.values() if one.table), ())
    if table is not None:
        padding = (0,) * len(names)
        table = CategoryCounts(
            names=names,
            stable=(*table.stable, *padding)[: len(names)],
            candidate=(*table.candidate, *padding)[: len(names)],
        )
    after = _advance(cursor, counted)._replace(last=chosen, names=names)
    records = _get_arms(window if chosen == _RECORDS else None)
    return replace(window, cursor=after.text, table=table, records=records)


def add_stream(watch: StreamWatch, clients: Clients, body: Object, spec: Spec) -> Clients:
    """Return clients that count records, and that include the scorer in a rollback."""
    if spec.stream is None or spec.stream.input is None:
        return replace(clients, evidence=CombinedEvidence(clients.evidence, None))
    key, status = (namespace_of(body), name_of(body)), status_of(body)
    reading, serving = watch.read(key), clients.serving
    if status.get("phase") == Phase.ROLLING_BACK:
        epoch = status.get("traffic", {}).get("epoch", 0)
        if reading.is_pending or any(_may_use_old_routes(one, epoch) for one in reading.reports):
            serving = _UnconfirmedEngine(serving)
    counted = RecordEvidence(reading)
    records = EvidenceByUser(counted, counted)
    return replace(
        clients,
        serving=serving,
        evidence=CombinedEvidence(clients.evidence, records),
        find_outage=lambda name: clients.find_outage(name) or watch.find_outage(key, name),
        find_user_traffic=partial(_find_user_traffic, clients, records),
    )


def _may_use_old_routes(report: Report, epoch: int) -> bool:
    """Return whether the scorer can still deliver a result of the candidate."""
    if report.epoch is None or report.scorer is None or report.epoch >= epoch:
        return False
    return report.scorer.state != WAITING or report.candidate_weight > 0


def _find_user_traffic(
    clients: Clients, records: EvidenceByUser, rollout: str
) -> UserTraffic | None:
    gateway, scorer = clients.find_user_traffic(rollout), records.find_user_traffic(rollout)
    if scorer is None:
        return gateway
    users = gateway or UserTraffic()
    return replace(
        users,
        gateways=max(users.gateways, 1),
        has_dominant_user=users.has_dominant_user or scorer.has_dominant_user,
    )


@dataclass(frozen=True, slots=True)
class _UnconfirmedEngine:
    """A `ServingEngine` whose routes are unknown, because a scorer still uses earlier ones."""

    engine: ServingEngine

    def observe(self, name: str) -> ServingStatus:
        serving = self.engine.observe(name)
        return replace(serving, routes=None, error=serving.error or STILL_SCORING)

    def route(self, name: str, routing: DesiredTraffic) -> None:
        self.engine.route(name, routing)
