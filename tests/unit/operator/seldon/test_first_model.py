"""A first model that never loads on Seldon Core 2, and its replacement."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import SELDON_MODEL
from support.seldon.states import Manner
from support.seldon.world import BEGINNING, DEPLOYMENT, ONE, TWO, SeldonWorld, only

HOUR = timedelta(hours=1)


@pytest.mark.parametrize("version", ["2.6.0", "2.10.2"])
def test_a_missing_first_model_does_not_block_its_replacement(version):
    nowhere = {ONE.uri: "directory not found"}
    world = SeldonWorld(manner=Manner(version=version, load_seconds=2.0, failing=nowhere))
    world.run(DesiredTraffic(stable=ONE, epoch=1))
    assert not world.observe().ready
    assert world.run(DesiredTraffic(stable=TWO, epoch=2), turns=4).routes == only(TWO.name)


@pytest.mark.parametrize("version", ["2.6.0", "2.10.2"])
def test_a_package_that_appears_later_is_loaded_after_a_retry(version):
    failing = {ONE.uri: "directory not found"}
    world = SeldonWorld(manner=Manner(version=version, load_seconds=2.0, failing=failing))
    first = DesiredTraffic(stable=ONE, epoch=1)
    assert "directory not found" in asked(world, first, seconds=5).failed[ONE.name]
    failing.clear()  # the package now exists
    assert ONE.name in asked(world, first, seconds=60).failed
    again = replace(first, preparing_since=BEGINNING + HOUR)
    assert asked(world, again, seconds=10).routes == only(ONE.name)


def test_a_package_that_is_still_missing_is_requested_once_per_retry():
    world = SeldonWorld(manner=Manner(load_seconds=2.0, failing={ONE.uri: "directory not found"}))
    asked(world, DesiredTraffic(stable=ONE, epoch=1), seconds=5)
    again = DesiredTraffic(stable=ONE, epoch=1, preparing_since=BEGINNING + HOUR)
    before = world.body(SELDON_MODEL, ONE.name)["metadata"]["generation"]
    assert ONE.name in asked(world, again, seconds=60).failed
    assert world.body(SELDON_MODEL, ONE.name)["metadata"]["generation"] == before + 1


def asked(world, routing, seconds):
    """Observe and then route with the same engine each second, as the operator does."""
    for _ in range(seconds):
        engine = world.engine()
        engine.observe(DEPLOYMENT)
        engine.route(DEPLOYMENT, routing)
        world.paint()
    return world.observe()
