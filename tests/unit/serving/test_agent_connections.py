"""A candidate yields the connections of Seldon's agent, and stable never does."""

import asyncio

import pytest
from sluice_serving.agent_connections import CROWDED, AgentConnections, Yield
from sluice_serving.errors import HttpError

STABLE, CANDIDATE = "churn-aaaaaaaa", "churn-bbbbbbbb"


class Pod:
    def __init__(self, weight, candidate_seconds=0.01):
        self.now, self.weight = 100.0, weight
        self.connections = AgentConnections(lambda: self.now)
        for revision, seconds in [(STABLE, 0.01), (CANDIDATE, candidate_seconds)] * 5:
            earlier = self.open(revision)
            self.now += seconds
            self.connections.close(earlier)

    def open(self, revision, request_id=""):
        headers = {"seldon-internal-model": f"{revision}_1", "x-request-id": request_id}
        if self.weight is not None:
            headers["x-sluice-candidate"] = f"{CANDIDATE}={self.weight}"
        return self.connections.open(headers)

    def crowd(self, revision, seconds=0.0):
        for _ in range(CROWDED):
            self.open(revision)
        self.now += seconds

    def decide(self, revision, request_id=""):
        return self.connections.decide(self.open(revision, request_id), can_detach=True)


def test_a_copy_yields_only_once_connections_run_short():
    pod = Pod(weight=0)
    pod.open(STABLE, "one")
    assert pod.decide(CANDIDATE, "one") is None
    pod.crowd(STABLE)
    assert pod.decide(CANDIDATE, "one") is Yield.DETACH


def test_a_client_is_not_mistaken_for_a_copy_while_the_gateway_has_the_old_weight():
    pod = Pod(weight=0)
    pod.crowd(STABLE)
    assert pod.decide(CANDIDATE, "its-own") is None


@pytest.mark.parametrize(
    ("weight", "usual", "waited", "verdict"),
    [
        (50, 0.05, 0.6, Yield.FAIL),
        (None, 0.05, 0.6, Yield.FAIL),
        (50, 0.01, 4, Yield.FAIL),
        (50, 0.01, 0.6, None),
        (50, 0.05, 0.1, None),
        (100, 0.05, 4, None),
    ],
)
def test_a_backlog_fails_requests_only_if_the_candidate_is_slower_or_hangs(
    weight, usual, waited, verdict
):
    pod = Pod(weight, usual)
    pod.crowd(CANDIDATE, waited)
    assert pod.decide(CANDIDATE) is verdict


def test_requests_that_yielded_do_not_make_a_slow_candidate_seem_fast():
    pod = Pod(weight=50, candidate_seconds=0.05)
    pod.crowd(CANDIDATE, seconds=0.6)
    headers = {"seldon-internal-model": f"{CANDIDATE}_1", "x-sluice-candidate": f"{CANDIDATE}=50"}
    for _ in range(20):
        with pytest.raises(HttpError, match="cannot keep up"):
            asyncio.run(pod.connections.serve(headers, lambda: asyncio.sleep(0), None))


def test_a_hanging_canary_yields_to_other_deployments_but_not_if_it_is_alone():
    pod = Pod(weight=50)
    pod.crowd(CANDIDATE, seconds=60)
    assert pod.decide(CANDIDATE) is None
    pod.open("fraud-cccccccc")
    assert pod.decide(CANDIDATE) is Yield.FAIL


def test_a_stall_of_the_whole_process_is_not_blamed_on_the_candidate():
    pod = Pod(weight=50)
    pod.open(STABLE)
    pod.crowd(CANDIDATE, seconds=5)
    assert pod.decide(CANDIDATE) is None


@pytest.mark.parametrize("weight", [0, 50, None])
def test_a_slow_stable_keeps_its_queue(weight):
    pod = Pod(weight)
    pod.connections.stable["churn"] = STABLE
    pod.crowd(STABLE, seconds=5)
    pod.connections.close(pod.open(CANDIDATE, "one"))
    assert pod.decide(STABLE, "one") is None
