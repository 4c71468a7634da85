"""Assignment and counting of users in the real local Envoy, compared with what clients saw."""

import random
import threading
from collections import Counter
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from http.client import HTTPConnection
from itertools import count

import httpx
import pytest
from sluice_core.api.serving import Fallback
from sluice_core.types import Arm, GateQuery, Routes, UserTraffic
from sluice_operator.backend.local.envoy import Envoy
from sluice_operator.backend.local.envoy_config import EnvoyLayout, GatewaySettings
from sluice_operator.backend.local.free_ports import PortPool
from sluice_operator.evidence.by_user import EvidenceByUser
from sluice_operator.evidence.envoy import EnvoyEvidence, EnvoyUserCounters
from sluice_operator.gateway.users import UserSplit
from sluice_operator.rollout.users import format_rollout_id
from sluice_streams.scoring import routes as stream_routes
from sluice_streams.scoring.records import Record
from support.eventually import eventually
from support.gateway.scripted_server import ScriptedServer

STABLE, CANDIDATE, OTHER, DEAD = "churn-a", "churn-b", "churn-c", "churn-dead"
USERS = [f"user-{number}@example.com" for number in range(300)]


class Gateway:
    def __init__(self, envoy, port, source, servers):
        self.envoy, self.source, self.servers = envoy, source, servers
        self.connection = HTTPConnection("127.0.0.1", port, timeout=30)
        self.attempt, self.candidate, self.weight = 0, CANDIDATE, 0
        self.reloads, self.instance = count(), ""

    def start_attempt(self, weight, candidate=CANDIDATE, mirror=0):
        self.route(0)
        self.attempt, self.candidate = self.attempt + 1, candidate
        self.route(weight, mirror)

    def route(self, weight, mirror=0, fallback=None):
        self.weight, shares = weight, {STABLE: 100 - weight, self.candidate: weight}
        routes = Routes(
            weights={name: share for name, share in shares.items() if share},
            mirror={self.candidate: mirror} if mirror else {},
        )
        names = {"deployment": "churn", "stable": STABLE, "candidate": self.candidate}
        split = UserSplit(**names, attempt=self.attempt, weight=weight, instance=self.instance)
        marker = f"marker-{next(self.reloads)}"
        settings = {"churn": GatewaySettings(split=split, fallback=fallback)}
        self.envoy.publish_routes(
            {"churn": routes, marker: Routes()}, settings | {marker: GatewaySettings()}
        )
        eventually(lambda: self.has_deployment(marker))

    def has_deployment(self, name):
        """Query the worker thread, which gets new routes later than the admin interface."""
        self.connection.request("GET", f"/v2/models/{name}")
        response = self.connection.getresponse()
        response.read()
        return response.status != 404

    def send(self, *users, **script):
        """Return the revision that responded, and the status."""
        self.connection.putrequest("POST", "/v2/models/churn/infer")
        for user in users:
            self.connection.putheader("x-sluice-user", user.encode())
        for name, value in {"content_length": 2, **script}.items():
            self.connection.putheader(name.replace("_", "-"), value)
        self.connection.endheaders(b"{}")
        response = self.connection.getresponse()
        response.read()
        return response.headers["x-sluice-route"], response.status

    def find_candidate_users(self, users=USERS):
        return {user for user in users if self.send(user)[0] == self.candidate}

    def open_gate(self, metric="ErrorRate", comparison="Relative", **more):
        """Return a function that reads the gate's next window."""
        query = GateQuery(
            gate="gate",
            metric=metric,
            comparison=comparison,
            stable=STABLE,
            candidate=self.candidate,
            rollout=format_rollout_id(self.candidate, self.attempt),
            is_split=self.weight > 0,
            only_copies=self.weight == 0,
            **more,
        )

        def read():
            nonlocal query
            (window,) = self.source.windows("churn", (query,))
            assert not window.error
            query = replace(query, cursor=window.cursor)
            return window

        read()
        return read

    @property
    def traffic(self):
        return self.source.find_user_traffic(format_rollout_id(self.candidate, self.attempt))

    def read_stats(self):
        return httpx.get(f"{self.envoy.admin.url}/stats/prometheus?usedonly", trust_env=False).text


@pytest.fixture(scope="module")
def gateway(tmp_path_factory):
    folder, pool = tmp_path_factory.mktemp("users"), PortPool()
    layout = EnvoyLayout(port=pool.acquire(), admin_port=pool.acquire(), folder=folder)
    envoy = Envoy(layout, folder / "envoy.log")
    servers = {name: ScriptedServer(name) for name in (STABLE, CANDIDATE, OTHER)}
    for server in servers.values():
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    envoy.publish_clusters({n: s.server_port for n, s in servers.items()} | {DEAD: pool.acquire()})
    envoy.publish_access({})
    envoy.publish_routes({})
    supervisor = envoy.supervisor()
    supervisor.start()
    try:
        eventually(envoy.admin.is_ready, within=30)
        with (
            closing(EnvoyEvidence(envoy.admin.url)) as requests,
            closing(EnvoyUserCounters(envoy.admin.url)) as users,
        ):
            found = Gateway(envoy, layout.port, EvidenceByUser(requests, users), servers)
            with closing(found.connection):
                yield found
        assert "[lua]" not in (folder / "envoy.log").read_text()
    finally:
        supervisor.stop()
        supervisor.join()
        envoy.admin.close()
        for server in servers.values():
            server.shutdown()
            server.server_close()


def test_rising_weights_only_add_users_and_a_rollback_moves_all(gateway):
    gateway.start_attempt(10)
    few = gateway.find_candidate_users()
    assert few == gateway.find_candidate_users()
    gateway.route(50)
    many = gateway.find_candidate_users()
    assert few < many
    assert 15 <= len(few) <= 45
    assert 125 <= len(many) <= 175
    gateway.route(0)
    assert {gateway.send(user) for user in many} == {(STABLE, 200)}
    gateway.start_attempt(10, candidate=OTHER)
    assert len(few & gateway.find_candidate_users()) < len(few) / 2
    assert "example.com" not in gateway.read_stats()


def test_stream_scorer_assigns_users_as_the_gateway_does(gateway):
    gateway.start_attempt(30)
    users = [*USERS[:60], *(f"Zoë-{number}" for number in range(20))]
    routes = stream_routes.Routes(deployment="churn", candidate=CANDIDATE, weight=30)
    records = [Record(None, "id", b"{}", user) for user in users]
    _, share = stream_routes.split_records(records, routes, stream_routes.UserHash(routes.salt))
    assert {record.user for record in share} == gateway.find_candidate_users(users)


def test_counts_equal_those_that_the_clients_saw(gateway):
    gateway.start_attempt(30)
    errors, rejections = gateway.open_gate(), gateway.open_gate("RejectionRate")
    limit, ratio = gateway.open_gate(comparison="Absolute"), gateway.open_gate("SampleRatio")
    rng, log = random.Random(4), []
    for _ in range(640):
        user, status = rng.choice(USERS[:150]), rng.choices((200, 422, 500), (8, 1, 1))[0]
        log.append((user, *gateway.send(user, churn_a=status, churn_b=status)))
    log += [(number, *gateway.send(churn_a=500, churn_b=500)) for number in range(128)]

    def count_users(*statuses):
        found = Counter(by for _, by in {(u, by) for u, by, status in log if status in statuses})
        return found[STABLE], found[CANDIDATE]

    for window, status in ((errors(), 500), (rejections(), 422)):
        assert window.by_user
        assert (window.stable.bad, window.candidate.bad) == count_users(status)
    window = ratio()
    assert (window.stable.total, window.candidate.total) == count_users(200, 422, 500)
    requests = Counter(status for _, by, status in log if by == CANDIDATE)
    window = limit()
    assert not window.by_user
    assert window.candidate == Arm(total=requests[200] + requests[500], bad=requests[500])
    assert gateway.traffic == UserTraffic(gateways=1)


def test_a_user_is_one_event_per_attempt_also_after_moving(gateway):
    gateway.start_attempt(1)
    read, user = gateway.open_gate(), USERS[0]
    assert gateway.send(user, churn_a=500) == (STABLE, 500)
    gateway.route(99)
    assert gateway.send(user, churn_b=500) == (CANDIDATE, 500)
    window = read()
    assert (window.stable, window.candidate) == (Arm(total=1, bad=1), Arm(total=0, bad=0))
    gateway.start_attempt(99)
    read = gateway.open_gate()
    gateway.send(user, churn_b=500)
    assert read().candidate == Arm(total=1, bad=1)


@pytest.mark.parametrize(("on_stable", "events", "probes"), [(200, 3, 5), (422, 1, 1)])
def test_a_user_whom_only_the_candidate_rejects_counts_with_each_request(
    gateway, on_stable, events, probes
):
    gateway.start_attempt(99)
    read = gateway.open_gate("RejectionRate")
    revisions = [gateway.send(USERS[0], churn_a=on_stable, churn_b=422)[0] for _ in range(12)]
    assert revisions == [CANDIDATE] * 5 + [STABLE] * probes + [CANDIDATE] * (7 - probes)
    window = read()
    assert (window.stable.bad, window.candidate.bad) == (0, events)


def test_errors_and_timeouts_that_envoy_generates_count(gateway):
    gateway.start_attempt(99, candidate=DEAD)
    read = gateway.open_gate()
    assert {gateway.send(user) for user in USERS[:3] * 2} == {(DEAD, 503)}
    assert read().candidate == Arm(total=3, bad=3)
    gateway.start_attempt(99)
    read = gateway.open_gate("LatencyExceedance", threshold=timedelta(seconds=10))
    gateway.send(USERS[1])
    gateway.route(98, fallback=Fallback.model_validate({"previous": False, "timeout": "500ms"}))
    for _ in range(2):
        sent = gateway.send(USERS[0], churn_b="hangs")
        assert sent == (CANDIDATE, 504)
    assert read().candidate == Arm(total=2, bad=1)


@pytest.mark.parametrize("user", ["x" * 30_000, "Zoë 山田", "a.b=c|%REQ(x)%"], ids=len)
def test_unusual_keys_are_sticky_and_arrive_unchanged(gateway, user):
    gateway.start_attempt(50)
    revision, _ = gateway.send(user)
    other = STABLE if revision == CANDIDATE else CANDIDATE
    assert {gateway.send(user, str(n), x_sluice_route=other)[0] for n in range(12)} == {revision}
    assert gateway.servers[revision].users[-1] == [user, "11"]


def test_requests_without_a_user_are_counted_as_before(gateway):
    gateway.start_attempt(50)
    read = gateway.open_gate()
    assert {gateway.send("")[0] for _ in range(40)} == {STABLE, CANDIDATE}
    window = read()
    assert (window.stable.total + window.candidate.total, window.by_user) == (40, False)
    assert gateway.traffic is None
    for _ in range(10):
        gateway.send(x_sluice_route=CANDIDATE)
    assert gateway.traffic == UserTraffic(has_unnamed_sticky_clients=True)


def test_a_shadow_copies_the_user_and_excuses_errors_of_a_dominant_user(gateway):
    gateway.start_attempt(0, mirror=100)
    limit = gateway.open_gate(comparison="Absolute")
    for _ in range(5):
        gateway.send("copied", churn_a=500, churn_b=500)
    eventually(lambda: gateway.servers[CANDIDATE].users.count(["copied"]) == 5)
    assert limit().candidate == Arm(total=0, bad=0)


def test_errors_of_a_dominant_user_on_both_revisions_break_no_limit(gateway):
    gateway.start_attempt(50)
    dominant = min(gateway.find_candidate_users(USERS[:20]))
    limit = gateway.open_gate(comparison="Absolute")
    for user in USERS[20:220]:
        gateway.send(dominant, churn_a=500, churn_b=500)
        gateway.send(user)
    assert limit().candidate.bad <= 1
    assert gateway.traffic.has_dominant_user
    for user in USERS[20:] * 3:
        gateway.send(user)
    assert not gateway.traffic.has_dominant_user
    assert limit().candidate.bad == 0


def test_a_candidate_that_fails_a_single_back_end_is_charged_with_it(gateway):
    gateway.start_attempt(50)
    back_end = min(gateway.find_candidate_users(USERS[:20]))
    limit, errors = gateway.open_gate(comparison="Absolute"), gateway.open_gate()
    for _ in range(200):
        gateway.send(back_end, churn_b=500)
    for window in (limit(), errors()):
        assert window.candidate.bad >= 30
        assert window.stable.bad == 0


def test_a_limit_waits_until_it_is_known_whether_a_failing_user_dominates(gateway):
    gateway.start_attempt(99)
    limit = gateway.open_gate(comparison="Absolute")
    for _ in range(4):
        gateway.send(USERS[0], churn_b=500)
    assert limit().candidate == Arm(total=0, bad=0)
    for user in USERS[1:70]:
        gateway.send(user)
    assert limit().candidate.bad == 4


def test_abandoned_requests_stop_the_counting_of_users(gateway):
    gateway.start_attempt(99)
    gateway.send(USERS[0])
    read, headers = gateway.open_gate(), {STABLE: "hangs", CANDIDATE: "hangs"}
    received = [server.users for server in gateway.servers.values()]
    for _ in range(3):
        before = sum(map(len, received))
        with closing(HTTPConnection("127.0.0.1", gateway.connection.port)) as client:
            client.request("POST", "/v2/models/churn/infer", b"{}", headers)
            eventually(lambda before=before: sum(map(len, received)) > before)
    eventually(lambda: gateway.send() and gateway.traffic.has_lost_requests, within=30, every=0.5)
    assert not read().by_user


def test_a_recreated_deployment_inherits_no_counts_history_or_flags(gateway):
    gateway.start_attempt(99)
    gateway.send(USERS[0], churn_b=500)
    for _ in range(60):
        gateway.send(USERS[0])
    assert gateway.traffic.has_dominant_user
    gateway.instance = "recreated"
    gateway.route(99)
    read = gateway.open_gate()
    gateway.send(USERS[0], churn_b=500)
    assert read().candidate == Arm(total=1, bad=1)
    assert not gateway.traffic.has_dominant_user
