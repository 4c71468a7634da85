"""The load generator of the demo, which counts responses on the client side."""

import itertools
import threading
from datetime import date
from pathlib import Path
from types import SimpleNamespace

import pytest
from sluice.services.demo.load_generator import MAX_IN_FLIGHT, LoadGenerator, Request
from sluice.services.demo.scenario import Traffic
from sluice_ledger.records import Prediction
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.backend.local.free_ports import PortPool
from support.eventually import eventually
from support.ledger.outcomes import arm_outcomes
from support.servers.answering_server import answering

pytestmark = pytest.mark.load

FAST = 1000.0


def traffic(**changes) -> Traffic:
    plan = {
        "file": Path("traffic.parquet"),
        "id": "id",
        "asked": "asked",
        "label": "label",
        "known": "known",
        "per_second": FAST,
    }
    return Traffic.model_validate(plan | changes)


def requests(count, *, label="1", delay=0.0):
    return (
        Request(id=f"r{n}", body=b"{}", asked=float(n), label=label, known=n + delay)
        for n in range(count)
    )


@pytest.fixture
def ledger(tmp_path):
    return SqliteLedger(tmp_path / "ledger.db")


def crowd(ledger, url, some, **changes) -> LoadGenerator:
    return LoadGenerator(url=url, plan=traffic(**changes), requests=some, ledger=ledger)


def played(one: LoadGenerator) -> LoadGenerator:
    """Send all requests of the table and wait for their responses."""
    one.start()
    eventually(lambda: one.exhausted)
    one.stop()
    return one


def test_every_response_is_recorded_with_its_route_and_status(ledger):
    bad = {"r3", "r7"}
    with answering(lambda asked: (500, "b") if asked.id in bad else (200, "a")) as server:
        one = played(crowd(ledger, server.url, requests(20)))
    assert {asked.id for asked in server.asked} == {f"r{n}" for n in range(20)}
    assert sorted(answer.ok for answer in one.responses) == [False] * 2 + [True] * 18
    assert {answer.route for answer in one.responses if not answer.ok} == {"b"}


def test_a_request_without_a_response_is_a_failure_without_a_route(ledger):
    one = played(crowd(ledger, f"http://127.0.0.1:{PortPool().acquire()}/", requests(3)))
    assert [(answer.status, answer.route) for answer in one.responses] == [(0, "")] * 3
    assert all("ConnectError" in answer.error for answer in one.responses)


def test_no_connection_expires_when_the_process_stalls(ledger, monkeypatch):
    minutes = itertools.count(step=60)
    clock = SimpleNamespace(monotonic=lambda: next(minutes))
    monkeypatch.setattr("httpcore._async.http11.time", clock)
    monkeypatch.setattr("sluice.services.demo.load_generator.MAX_IN_FLIGHT", 1)
    with answering(lambda asked: (200, "a"), keeps_connections=True) as server:
        played(crowd(ledger, server.url, requests(3)))
    assert [asked.port for asked in server.asked] == [server.asked[0].port] * 3


@pytest.mark.slow
def test_sticky_users_send_the_route_that_they_were_given(ledger):
    with answering(lambda asked: (200, asked.route or "first")) as server:
        played(crowd(ledger, server.url, requests(60), sticky_users=1, sticky_share=1.0))
    assert {asked.route for asked in server.asked} == {"", "first"}


@pytest.mark.slow
def test_non_sticky_users_send_no_route(ledger):
    with answering(lambda asked: (200, "first")) as server:
        played(crowd(ledger, server.url, requests(30), sticky_users=5, sticky_share=0.0))
    assert {asked.route for asked in server.asked} == {""}


def test_rows_before_the_day_that_the_traffic_skips_to_are_not_sent(ledger):
    rows = (
        Request(id=f"r{n}", body=b"{}", asked=n * 43_200, label=None, known=0) for n in range(6)
    )
    with answering(lambda asked: (200, "a")) as server:
        generator = crowd(ledger, server.url, rows)
        generator.skip_to(date(1970, 1, 3))
        played(generator)
    assert {asked.id for asked in server.asked} == {"r4", "r5"}


def predicted(ledger, count):
    ledger.append_predictions(
        Prediction(
            request_id=f"r{n}",
            row=0,
            deployment="d",
            revision="d-1",
            prediction="1",
            confidence=None,
            mirrored=False,
            at=float(n),
        )
        for n in range(count)
    )


def test_labels_are_submitted_when_the_replay_time_reaches_them(ledger):
    predicted(ledger, 20)
    with answering(lambda asked: (200, "a")) as server:
        one = played(crowd(ledger, server.url, requests(20, delay=5.0)))
    assert one.replay_time == 19.0
    assert one.labels == arm_outcomes(ledger, "d", "d-1", 0).total == 15  # r0 to r14


def test_a_row_without_ground_truth_submits_no_label(ledger):
    with answering(lambda asked: (200, "a")) as server:
        assert played(crowd(ledger, server.url, requests(5, label=None))).labels == 0


@pytest.mark.slow
def test_requests_in_flight_are_limited(ledger):
    free = threading.Event()
    with answering(lambda asked: (200, "a") if free.wait(60) else (503, "a")) as server:
        one = crowd(ledger, server.url, requests(10 * MAX_IN_FLIGHT))
        one.start()
        eventually(lambda: server.waiting == MAX_IN_FLIGHT)
        free.set()
        eventually(lambda: one.exhausted)
        one.stop()
    assert server.most_waiting <= MAX_IN_FLIGHT
    assert len(one.responses) == 10 * MAX_IN_FLIGHT


def test_a_stopped_generator_sends_no_more_requests_and_awaits_pending_responses(ledger):
    with answering(lambda asked: (200, "a")) as server:
        one = crowd(ledger, server.url, requests(100_000), per_second=200)
        one.start()
        eventually(lambda: len(one.responses) > 10)
        one.stop()
        assert len(one.responses) == len(server.asked) < 100_000
    assert not one.exhausted


def test_a_response_may_arrive_while_labels_are_collected(ledger):
    generator = crowd(ledger, "", iter(()))
    due, later, arriving = requests(3)

    class Interrupted:
        """A request whose every use is interrupted by the thread that receives responses."""

        def __getattribute__(self, name):
            generator._unlabelled.append(arriving)
            return getattr(later, name)

    generator._unlabelled.extend((Interrupted(), due))
    generator._submit_labels()
    assert generator.labels == 1
    assert {one.id for one in tuple(generator._unlabelled)} == {later.id, arriving.id}


def test_a_crash_while_submitting_labels_stops_the_generator():
    broken = SimpleNamespace(append_labels=lambda _: 1 / 0)
    with answering(lambda asked: (200, "a")) as server:
        generator = crowd(broken, server.url, requests(100_000), per_second=5)
        with generator.run():
            eventually(lambda: generator.failure)
    assert isinstance(generator.failure, ZeroDivisionError)
