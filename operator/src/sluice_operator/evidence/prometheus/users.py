"""Reads the counters of the user filter from the Prometheus that scrapes the gateway."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from typing_extensions import override

from sluice_operator.evidence.by_user import GatewayCounts
from sluice_operator.evidence.prometheus.counters import (
    MAX_INTERVAL_MS,
    STALE_MS,
    CounterGroup,
    Cursor,
    intervals_since,
    last_complete_time,
    series_id,
)
from sluice_operator.evidence.prometheus.counting import SampleHistory, continue_counting
from sluice_operator.evidence.prometheus.queries import CustomCounterQuery, MetricFamily
from sluice_operator.evidence.prometheus.source import PrometheusCache

GATEWAY_USERS = MetricFamily(
    metric="envoy_http_lua_sluice_users", revision="rollout", outcome="count"
)


@dataclass(frozen=True, slots=True)
class _AttemptQuery(CustomCounterQuery):
    """Selects one attempt, because a gateway exports those that have ended until it restarts."""

    rollout: str

    @override
    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector((self.rollout,), labels)


@dataclass(frozen=True, slots=True)
class PrometheusUserCounters:
    """`GatewayCounters` of one namespace, whose cursor is `REPLICA@TIME`."""

    prometheus: PrometheusCache
    labels: Mapping[str, str]

    def read_users(self, rollout: str, cursor: str, *, one_replica: bool = False) -> GatewayCounts:
        """See `GatewayCounters.read_users`."""
        query = _AttemptQuery(GATEWAY_USERS, rollout)
        snapshot = self.prometheus.snapshot(query)
        history = SampleHistory(
            api=self.prometheus.api,
            query=query,
            snapshot=snapshot,
            revisions=(rollout,),
            labels=self.labels,
            common_labels=self.prometheus.labels,
        )
        since = snapshot.now - STALE_MS
        groups = [one for one in history.recent_counters()[rollout] if one.newest > since]
        if snapshot.newest is None or not groups:
            return GatewayCounts(cursor=cursor)
        totals = [_read_totals(group) for group in groups]
        replica, _, time = cursor.rpartition("@")
        if one_replica:
            groups = [_choose_replica(groups, replica, since)]
            replica = series_id(groups[0].labels)
            history = replace(history, labels=dict(groups[0].labels))
        if start := Cursor.parse(time):
            found = continue_counting(history, start)
            end, gains = found.cursor, Counter(found.gains.get(rollout, {}))
        else:
            end, gains = _count_from_zero(groups, snapshot.begin, snapshot.newest)
        is_used = gains["named"] or any(_has_requests(group, since) for group in groups)
        return GatewayCounts(
            totals=totals, gains=gains if is_used else None, cursor=f"{replica}@{end.text}"
        )


def _read_totals(group: CounterGroup) -> Counter[str]:
    return Counter({name: int(value) for name, value in group.values(group.newest).items()})


def _choose_replica(groups: Sequence[CounterGroup], chosen: str, since: int) -> CounterGroup:
    """Keep the chosen replica while it is scraped and gets requests, or else take the busiest."""
    recent = max(group.newest for group in groups) - MAX_INTERVAL_MS
    return max(
        groups,
        key=lambda group: (
            group.newest > recent and _has_requests(group, since),
            series_id(group.labels) == chosen,
            _read_totals(group)["named"],
        ),
    )


def _count_from_zero(
    groups: Sequence[CounterGroup], begin: int, newest: int
) -> tuple[Cursor, Counter[str]]:
    """Count everything from zero, because the series belong to a single attempt."""
    until = last_complete_time((groups,), newest)
    intervals = intervals_since(groups, Cursor(at=begin - STALE_MS), until)
    return Cursor.of(until, groups), sum((one.increase({}) for one in intervals), Counter[str]())


def _has_requests(group: CounterGroup, since: int) -> bool:
    """Return whether the group has received named requests since the given time.

    One old named request must not hide requests that use another replica or no gateway.
    """
    named = group.members.get("named")
    return named is not None and named.values[-1] != named.at(named.before(since))
