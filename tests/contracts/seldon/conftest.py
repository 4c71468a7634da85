"""The suite runs on a double of each release, or on the real Seldon that SELDON_MESH points to."""

import os
from collections.abc import Iterator

import pytest
from sluice_kube.resources import SELDON_MODEL
from support.eventually import eventually
from support.seldon.double_real import PAIR, real_world
from support.seldon.double_world import (
    GIVE_UP_SECONDS,
    Pair,
    SeldonWorld,
)
from support.seldon.running_double import run_double
from support.seldon_double.double import SeldonDouble
from support.seldon_double.release import RELEASES

REAL = "SELDON_MESH" in os.environ
TARGETS = [os.environ.get("SELDON_VERSION", "2.6.0")] if REAL else list(RELEASES)
POWERS = {
    "scheduler": "SELDON_STOP_SCHEDULER",
    "operator": "SELDON_RESTART_OPERATOR",
    "pair": PAIR,
}
"""The variable that enables each fixture on a real Seldon."""


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the tests that the selected Seldon does not support."""
    impossible = {name for name, given in POWERS.items() if REAL and given not in os.environ}
    impossible |= {"double"} if REAL else set()
    out = [item for item in items if _is_out(item, impossible)]
    if out:
        config.hook.pytest_deselected(items=out)
        items[:] = [item for item in items if item not in out]


def _is_out(item: pytest.Item, impossible: set[str]) -> bool:
    """MLServer is slow to start and the same behind both releases, so one release is enough."""
    first = not REAL and f"[{TARGETS[0]}]" in item.name
    twice = first and item.path.name == "test_mlserver.py"
    return twice or bool(impossible & set(getattr(item, "fixturenames", ())))


@pytest.fixture(scope="package", params=TARGETS)
def shared(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[SeldonWorld]:
    folder = tmp_path_factory.mktemp(f"seldon-{request.param}")
    if REAL:
        yield real_world(RELEASES[request.param], folder)
        return
    with run_double(folder, request.param) as world:
        yield world


@pytest.fixture(scope="module", autouse=True)
def fresh_operator(shared: SeldonWorld) -> None:
    """Restart Seldon's operator. In 2.6.0 it gets no Model events after about 500 state changes."""
    shared.restart_operator()


@pytest.fixture
def world(shared: SeldonWorld) -> Iterator[SeldonWorld]:
    shared.fresh()
    yield shared
    shared.clear()


@pytest.fixture
def double(world: SeldonWorld) -> SeldonDouble:
    """For tests that only the double supports."""
    assert world.double is not None
    return world.double


@pytest.fixture
def pair(world: SeldonWorld) -> Iterator[Pair]:
    """For tests that stop and start model server Pods. Both accept models when a test begins.

    While a stopped Pod is still restarting, 2.6.0 gives a Model with two replicas no route.
    """
    assert world.pair is not None
    both = world.ask_for_model_of_pair("both")
    eventually(lambda: world.is_true(SELDON_MODEL, both), GIVE_UP_SECONDS)
    world.delete(SELDON_MODEL, both)
    yield world.pair
    for index in range(2):
        world.pair.start(index)


@pytest.fixture
def scheduler(world: SeldonWorld) -> Iterator[SeldonWorld]:
    """For tests that stop and start the scheduler. It is running again afterwards."""
    yield world
    world.start_scheduler()


@pytest.fixture
def operator(world: SeldonWorld) -> SeldonWorld:
    """For tests that restart Seldon's operator."""
    return world
