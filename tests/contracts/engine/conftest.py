"""The environments that must pass the engine contract. test_routing.py runs on all of them."""

from collections.abc import Iterator

import pytest
from support.gateway.kubernetes_world import kubernetes_world
from support.gateway.seldon_world import seldon_world
from support.local.engine_world import EngineWorld, real_world, standin_world

MAKERS = {
    "stand-in": standin_world,
    "real": real_world,
    "kubernetes": kubernetes_world,
    "seldon": seldon_world,
}


@pytest.fixture(scope="package", params=["stand-in", "real"])
def running(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EngineWorld]:
    """One engine for the whole suite: model servers take seconds to start."""
    folder = tmp_path_factory.mktemp(request.param)
    with MAKERS[request.param](folder) as world:
        yield world


@pytest.fixture
def world(running: EngineWorld) -> EngineWorld:
    """Both revisions ready, and all traffic with revision one."""
    running.settle(running.both())
    return running
