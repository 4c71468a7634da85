"""Fallbacks in the local engine, and how its gates count them."""

from contextlib import closing
from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.serving import Fallback
from sluice_core.types import Arm, DesiredTraffic, GateQuery
from sluice_operator.backend.local.envoy_config import GatewaySettings
from sluice_operator.evidence.envoy import EnvoyEvidence
from support.eventually import eventually
from support.local.engine_world import DEPLOYMENT, LOAN, standin_world
from support.local.standin_runtime import behave, received

DEFAULT = {"value": "0", "datatype": "INT64"}


@pytest.fixture
def world(tmp_path):
    with standin_world(tmp_path) as world, world.client:
        yield world


@pytest.fixture
def start_gate(world):
    """Start counting a metric. The returned function gives the counts of stable and candidate."""

    def start(metric, **more):
        names = {"stable": world.one.name, "candidate": world.two.name}
        query = GateQuery(gate="gate", metric=metric, comparison="Relative", **names, **more)
        cursor = eventually(lambda: source.windows(DEPLOYMENT, (query,))[0].cursor, within=30)

        def count():
            (window,) = source.windows(DEPLOYMENT, (replace(query, cursor=cursor),))
            return window.stable, window.candidate

        return count

    with closing(EnvoyEvidence(world.engine.admin_url)) as source:
        yield start


def configure(world, **fallback):
    world.engine.configure(DEPLOYMENT, GatewaySettings(fallback=Fallback.model_validate(fallback)))


def ask(world):
    """Send a request and return the fallback that responded, if any."""
    answer = world.client.post(f"{world.url}/v2/models/{DEPLOYMENT}/infer", json=LOAN)
    return answer.headers.get("x-sluice-fallback")


def test_failures_count_against_the_candidate_and_not_for_the_fallback(world, start_gate):
    standby = world.another("loans-old")
    configure(world)
    world.settle(replace(world.both(weight=100), standby=standby))
    count = start_gate("ErrorRate")
    assert ask(world) is None
    behave(world.two, status=500)
    assert ask(world) == world.one.name
    behave(world.one, status=500)
    assert ask(world) == standby.name
    assert count() == (Arm(total=0, bad=0), Arm(total=3, bad=2))


def test_mlflow_and_kserve_paths_are_mirrored_counted_and_fall_back(world, start_gate):
    urls = [f"{world.url}/v2/models/loans/invocations", f"{world.url}/v1/models/loans:predict"]
    body = {"instances": [[1], [2]]}
    configure(world, default=DEFAULT)
    world.settle(world.both(mirror=100))
    for url in urls:
        world.client.post(url, json=body).raise_for_status()
    eventually(lambda: sum("instances" in one["body"] for one in received(world.two)) == 2)

    world.settle(world.both(weight=100))
    count = start_gate("ErrorRate")
    behave(world.two, status=500)
    sources = {world.client.post(url, json=body).headers["x-sluice-fallback"] for url in urls}
    assert sources == {world.one.name}
    assert count() == (Arm(total=0, bad=0), Arm(total=2, bad=2))
    paths = {one["path"] for revision in (world.one, world.two) for one in received(revision)}
    assert paths == {"/v2/models/loans/infer"}
    behave(world.one, status=500)
    assert world.client.post(urls[1], json=body).json()["predictions"] == [0, 0]


def test_a_timeout_counts_as_an_error_and_as_slow(world, start_gate):
    configure(world, previous=False, default=DEFAULT, timeout="100ms")
    world.settle(world.both(weight=100))
    errors = start_gate("ErrorRate")
    slow = start_gate("LatencyExceedance", threshold=timedelta(milliseconds=50))
    behave(world.two, delay_seconds=60)
    assert ask(world) == "default"
    assert errors() == slow() == (Arm(total=0, bad=0), Arm(total=1, bad=1))


def test_the_default_responds_without_any_server_until_it_is_removed(world):
    behave(world.one, ready=False)
    configure(world, default=DEFAULT)
    world.route(DesiredTraffic(stable=world.one))
    eventually(lambda: ask(world) == "default", within=30)
    world.engine.configure(DEPLOYMENT, GatewaySettings())
    eventually(lambda: world.ask().status == 503, within=30)
