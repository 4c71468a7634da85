"""Replaces counts of requests with the gateway's counts of users, once requests name their users.

`gateway/users.lua` publishes the counters.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from sluice_core.api.v1alpha1 import Comparison, Metric
from sluice_core.types import Arm, GateQuery, UserTraffic, Window
from sluice_kube.errors import ExternalError

from sluice_operator.evidence.latency_buckets import threshold_seconds
from sluice_operator.gateway.users import EDGES_MS
from sluice_operator.rollout.interfaces import EvidenceSource

MIN_STICKY_REQUESTS = 10
"""Fewer requests than this that choose their revision are treated as manual checks."""
WARM_UP_REQUESTS = 250
"""After this many requests, the gateway has recognized a user who sends 20% of them."""
_SEPARATOR = " users "
"""Separates the cursor of the request counts from the cursor of the gateway's counters."""
_ROLES = ("stable", "candidate")
_OUTCOMES = ("ok", "rejected", "failed")
_KINDS: Mapping[str, str] = {Metric.ERROR_RATE: "errors", Metric.REJECTION_RATE: "rejections"}
_METRICS = frozenset({*_KINDS, Metric.LATENCY_EXCEEDANCE, Metric.SAMPLE_RATIO})


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewayCounts:
    """The counters of one attempt."""

    totals: Sequence[Counter[str]] = ()
    """The current values in each gateway process."""
    gains: Counter[str] | None = None
    """The increase since the cursor. None while no requests pass the gateway."""
    cursor: str = ""


_Readings = dict[tuple[str, str, bool], GatewayCounts]


class GatewayCounters(Protocol):
    """Reads the counters of the gateway's user filter."""

    def read_users(self, rollout: str, cursor: str, *, one_replica: bool = False) -> GatewayCounts:
        """Return the counters of an attempt. An empty cursor is the start of the attempt.

        With `one_replica`, the gains come from one process, because several would count a user more
        than once.

        Raises:
            ExternalError: The counters cannot be read.
        """
        ...


class EvidenceByUser:
    """An `EvidenceSource` that changes nothing until a request names its user."""

    def __init__(self, requests: EvidenceSource, gateway: GatewayCounters) -> None:
        self._requests, self._gateway = requests, gateway

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`.

        The gateway is read last, so that it knows the user of every request that was counted.
        """
        windows = self._requests.windows(name, tuple(map(_strip_cursor, questions)))
        known: _Readings = {}
        return tuple(self._convert(*pair, known) for pair in zip(questions, windows, strict=True))

    def format_query(self, question: GateQuery) -> str:
        """See `EvidenceSource.format_query`."""
        query = self._requests.format_query(_strip_cursor(question))
        if _SEPARATOR not in question.cursor:
            return query
        return f"{query} # on split traffic: the gateway's sluice_users of {question.rollout}"

    def find_user_traffic(self, rollout: str) -> UserTraffic | None:
        """Return what is known about the users of an attempt, or None if nothing is known."""
        try:
            totals = self._gateway.read_users(rollout, "").totals
        except ExternalError:
            return None
        users = UserTraffic(
            gateways=sum(one["named"] > 0 for one in totals),
            has_dominant_user=_is_set(totals, "dominant"),
            has_unnamed_sticky_clients=sum(one["sticky"] for one in totals) >= MIN_STICKY_REQUESTS,
            has_lost_requests=_is_set(totals, "incomplete"),
            has_missed_pins=_is_set(totals, "unpinned"),
        )
        return None if users == UserTraffic() else users

    def _convert(self, question: GateQuery, window: Window, known: _Readings) -> Window:
        if question.metric not in _METRICS or not question.rollout:
            return window
        if window.error:
            return replace(window, cursor=question.cursor)
        cursor, by_user = question.cursor.partition(_SEPARATOR)[2], not _is_limit(question)
        key = question.rollout, cursor, by_user
        try:
            counts = known[key] = known.get(key) or self._gateway.read_users(
                question.rollout, cursor, one_replica=by_user
            )
        except ExternalError as error:
            return question.no_data(str(error)) if cursor or not question.cursor else window
        has_named = any(one["named"] for one in counts.totals)
        if cursor or has_named:
            window = replace(window, cursor=f"{window.cursor}{_SEPARATOR}{counts.cursor}")
        # A new gate starts at the current totals, as it does for requests.
        if not (has_named and question.cursor):
            return window
        return _choose_counts(question, window, counts)


def _strip_cursor(question: GateQuery) -> GateQuery:
    cursor, found, _ = question.cursor.partition(_SEPARATOR)
    return replace(question, cursor=cursor) if found else question


def _is_set(totals: Sequence[Counter[str]], flag: str) -> bool:
    return any(one[f"{flag}_set"] > one[f"{flag}_cleared"] for one in totals)


def _choose_counts(question: GateQuery, window: Window, counts: GatewayCounts) -> Window:
    """Choose between request and gateway counts.

    The gateway sees no response to a mirrored request, so it counts only split traffic.
    """
    gains = counts.gains
    if gains is None:
        return window
    if question.is_split or _has_split_counts(gains):
        choose = _choose_for_limit if _is_limit(question) else _choose_for_comparison
        return choose(question, window, counts.totals, gains)
    # A dominant user whose requests are bad on stable too must not break a limit in a shadow.
    flag = "own_errors" if question.metric == Metric.ERROR_RATE else "dominant"
    if question.only_copies and _is_limit(question) and _is_set(counts.totals, flag):
        return replace(window, candidate=Arm(total=0, bad=0))
    return window


def _has_split_counts(gains: Counter[str]) -> bool:
    return any(name.startswith(_ROLES) for name in +gains)


def _choose_for_comparison(
    question: GateQuery, window: Window, totals: Sequence[Counter[str]], gains: Counter[str]
) -> Window:
    """Choose the counts for a gate that compares revisions.

    SampleRatio always counts users, because the weight is not a share of their requests.
    """
    if _is_set(totals, "incomplete") and question.metric != Metric.SAMPLE_RATIO:
        return window
    if gains["unsplit"] and not _has_split_counts(gains):
        return question.no_data("the gateway has not assigned any users to the revisions yet")
    return build_window(question, window, gains)


def _choose_for_limit(
    question: GateQuery, window: Window, totals: Sequence[Counter[str]], gains: Counter[str]
) -> Window:
    """Choose the counts for a gate with an absolute limit.

    The gateway misses abandoned requests, so its counts apply only while nothing can be Safe.
    """
    counted = build_window(question, window, gains)
    if _is_set(totals, "incomplete"):
        return window
    if _is_set(totals, "dominant"):
        return counted
    if _is_warming_up(totals) and _count_bad(window) > _count_bad(counted):
        # These may be a dominant user's requests. The next window includes them again.
        return replace(build_window(question, window, Counter()), cursor=question.cursor)
    return window


def _is_warming_up(totals: Sequence[Counter[str]]) -> bool:
    """Return whether the gateway holds back requests and has seen too few to judge their sender."""
    every = sum(totals, Counter[str]())
    counted = sum(every[f"{role}_requests_{end}"] for role in _ROLES for end in _OUTCOMES)
    is_holding = every["named"] + every["unnamed"] - every["unsplit"] > counted
    is_early = max(one["named"] + one["unnamed"] for one in totals) < WARM_UP_REQUESTS
    return is_holding and is_early


def _count_bad(window: Window) -> int:
    return window.candidate.bad if window.candidate else 0


def _is_limit(question: GateQuery) -> bool:
    return question.comparison == Comparison.ABSOLUTE and question.metric != Metric.SAMPLE_RATIO


def build_window(question: GateQuery, window: Window, gains: Counter[str]) -> Window:
    """Return a window with the gateway's counts, or with request counts if it lacks the edge."""
    columns = [_select_role(gains, role) for role in _ROLES]
    table = window.table
    if question.metric == Metric.LATENCY_EXCEEDANCE:
        seconds = map(float, table.names) if table else (threshold_seconds(question),)
        edges = [round(edge * 1000, 3) for edge in seconds]
        if edges[0] not in EDGES_MS:
            return window
        count = _count_slow_requests if _is_limit(question) else _count_slow_users
        stable, candidate = (count(column, edges[0]) for column in columns)
        if table:
            slow = [
                tuple(min(arm.total, count(column, e).bad) if e in EDGES_MS else 0 for e in edges)
                for arm, column in zip((stable, candidate), columns, strict=True)
            ]
            table = replace(table, stable=slow[0], candidate=slow[1])
    else:
        stable, candidate = (_count_outcomes(question, column) for column in columns)
    by_user = not _is_limit(question)
    # One gateway process counts both revisions, so they have the same period.
    window = replace(window, table=table, by_user=by_user, offset=None)
    return replace(window, stable=stable, candidate=candidate)


def _select_role(gains: Counter[str], role: str) -> Counter[str]:
    parts = ((name.partition("_"), gain) for name, gain in gains.items())
    return Counter({name: gain for (owner, _, name), gain in parts if owner == role})


def _count_outcomes(question: GateQuery, gains: Counter[str]) -> Arm:
    if question.metric == Metric.SAMPLE_RATIO:
        return Arm(total=gains["new"], bad=0)
    if _is_limit(question):
        failed = gains["requests_failed"]
        return Arm(total=gains["requests_ok"] + failed, bad=failed)
    kind = _KINDS[question.metric]
    bad = gains[f"{kind}_bad"]
    # Envoy reads its counters one after the other, so an event may arrive before its total.
    return Arm(total=max(gains[f"{kind}_total"], bad), bad=bad)


def _count_slow_requests(gains: Counter[str], edge_ms: float) -> Arm:
    levels = [gains[f"requests_level_{level}"] for level in range(len(EDGES_MS) + 1)]
    return Arm(total=sum(levels), bad=sum(levels[EDGES_MS.index(edge_ms) + 1 :]))


def _count_slow_users(gains: Counter[str], edge_ms: float) -> Arm:
    edge = EDGES_MS.index(edge_ms)
    later = gains[f"slow_later_{edge}"]
    total = sum(gains[f"level_{level}"] for level in range(edge + 1)) + later
    bad = gains[f"slow_{edge}"] + later
    return Arm(total=max(total, bad), bad=bad)
