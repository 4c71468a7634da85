"""The gateway's counters, read through Prometheus, replace counts of requests."""

from collections import Counter
from dataclasses import replace
from types import SimpleNamespace

import pytest
from sluice_core.types import Arm, CategoryCounts, UserTraffic, Window
from sluice_operator.evidence.by_user import EvidenceByUser, GatewayCounts, build_window
from sluice_operator.evidence.prometheus.users import GATEWAY_USERS, PrometheusUserCounters
from sluice_operator.gateway.users import EDGES_MS
from support.prometheus.asking import Scraped, counts, question, source_on

ROLLOUT = "churn-b_2"


class Gate:
    """An error gate that is read after each scrape. Every scrape adds 900 and 100 requests."""

    def __init__(self, **edit):
        self.scraped, self.seconds = Scraped(), 0
        self.query = question(rollout=ROLLOUT, is_split=True, **edit)
        requests = source_on(self.scraped.memory)
        self.source = EvidenceByUser(requests, PrometheusUserCounters(requests._prometheus, {}))
        self.read()

    def read(self, **pods):
        self.seconds += 15
        self.scraped.both(self.seconds, 60 * self.seconds, 100 * self.seconds // 15)
        for pod, values in pods.items():
            for name, value in values.items():
                labels = {"rollout": ROLLOUT, "count": name, "pod": pod}
                at = self.scraped.at(self.seconds)
                self.scraped.memory.add(GATEWAY_USERS.metric, labels, at, value)
        self.scraped.go(self.seconds)
        (window,) = self.source.windows("churn", (self.query,))
        self.query = replace(self.query, cursor=window.cursor)
        return window


def users(total, bad=0, **more):
    arms = {"stable_errors_total": 9 * total, "candidate_errors_total": total}
    return {"named": 20 * total, "candidate_errors_bad": bad, **arms, **more}


@pytest.fixture
def gate():
    return Gate()


def test_requests_are_counted_until_one_names_its_user(gate):
    window = gate.read()
    assert (counts(window), window.by_user) == (((900, 0), (100, 0)), False)
    assert gate.source.find_user_traffic(ROLLOUT) is None
    window = gate.read(a=users(10, 2))
    assert (counts(window), window.by_user) == (((90, 0), (10, 2)), True)
    assert counts(gate.read(a=users(15, 3))) == ((45, 0), (5, 1))
    assert gate.source.find_user_traffic(ROLLOUT) == UserTraffic(gateways=1)


def test_an_outage_and_a_restart_lose_no_count(gate):
    gate.read(a=users(10, 2))
    gate.scraped.memory.away = True
    assert gate.read(a=users(20, 4)).error
    gate.scraped.memory.away = False
    assert counts(gate.read(a=users(3, 1), b=users(4, 1, dominant_set=1)))[1] == (13, 3)
    assert gate.source.find_user_traffic(ROLLOUT) == UserTraffic(gateways=2, has_dominant_user=True)


def test_users_are_counted_at_one_replica_until_it_is_gone(gate):
    assert counts(gate.read(a=users(10, 2), b=users(5, 2)))[1] == (10, 2)
    assert counts(gate.read(a=users(11, 2), b=users(50, 9)))[1] == (1, 0)
    windows = [gate.read(b=users(50 + step, 9)) for step in range(1, 7)]
    assert counts(windows[-1])[1] == (1, 0)


def test_a_limit_uses_the_counts_of_all_replicas_only_while_a_user_dominates():
    gate = Gate(comparison="Absolute")
    assert gate.read(a={"named": 1}, b={"named": 1}).candidate == Arm(total=100, bad=0)
    one = {"named": 100, "candidate_requests_ok": 8, "candidate_requests_failed": 2}
    window = gate.read(a=one | {"dominant_set": 1}, b=one)
    assert (window.candidate, window.by_user) == (Arm(total=20, bad=4), False)
    lossy = one | {"dominant_set": 1, "incomplete_set": 1}
    assert gate.read(a=lossy, b=one).candidate == Arm(total=100, bad=0)


def test_requests_are_counted_while_the_gateway_misses_responses(gate):
    window = gate.read(a=users(10, incomplete_set=1))
    assert (counts(window), window.by_user) == (((900, 0), (100, 0)), False)
    assert gate.source.find_user_traffic(ROLLOUT).has_lost_requests
    assert counts(gate.read(a=users(12, incomplete_set=1, incomplete_cleared=1)))[1] == (2, 0)


def test_an_edited_gate_starts_at_the_current_totals(gate):
    gate.read(a=users(10, 2))
    gate.query = replace(gate.query, cursor="")
    assert counts(gate.read(a=users(20, 4))) == ((0, 0), (0, 0))
    assert counts(gate.read(a=users(25, 5)))[1] == (5, 1)


def test_requests_are_counted_again_when_none_names_a_user(gate):
    windows = [gate.read(a=users(1, unnamed=step)) for step in range(8)]
    assert (counts(windows[-1]), windows[-1].by_user) == (((900, 0), (100, 0)), False)


def test_requests_are_counted_after_a_restart_of_the_gateway(gate):
    gate.read(a=users(10))
    restarted = GatewayCounts(totals=(Counter(),), gains=Counter(), cursor="new")
    gate.source._gateway = SimpleNamespace(read_users=lambda *_, **__: restarted)
    assert counts(gate.read()) == ((900, 0), (100, 0))


def test_series_of_other_attempts_are_not_fetched(gate):
    labels = {"rollout": "churn-a_1", "count": "named", "pod": "a"}
    gate.scraped.memory.add(GATEWAY_USERS.metric, labels, gate.scraped.at(20), 1)
    gate.read(a=users(10))
    snapshots = [one.snapshot() for one in gate.source._gateway.prometheus._caches.values()]
    assert [set(one.series) for one in snapshots if one.family == GATEWAY_USERS] == [{ROLLOUT}]


def test_requests_are_counted_again_when_clients_bypass_the_gateway(gate):
    windows = [gate.read(a=users(1)) for _ in range(8)]
    assert windows[0].by_user
    assert counts(windows[-1]) == ((900, 0), (100, 0))


def test_a_gateway_without_the_new_weight_gives_an_error_instead_of_zeros(gate):
    assert gate.read(a={"named": 50, "unsplit": 50}).error
    assert counts(gate.read(a=users(10, unsplit=50)))[1] == (10, 0)


def test_a_user_who_was_slow_is_no_longer_at_risk_at_that_edge():
    edge = EDGES_MS.index(100)
    gains = Counter(
        {
            f"candidate_level_{edge}": 30,
            f"candidate_level_{edge + 1}": 500,
            f"candidate_slow_{edge}": 2,
            f"candidate_slow_later_{edge}": 1,
            f"candidate_slow_{edge + 1}": 7,
            "stable_level_0": 200,
        }
    )
    table = CategoryCounts(names=("0.1", "0.25"), stable=(9, 9), candidate=(9, 9))
    requests = Window(gate="latency", table=table)
    window = build_window(question(metric="LatencyExceedance"), requests, gains)
    assert (window.stable, window.candidate) == (Arm(total=200, bad=0), Arm(total=31, bad=3))
    assert window.table == replace(table, stable=(0, 0), candidate=(3, 7))
