"""The local engine reports the package that a real server has loaded, and enforces a pin."""

from dataclasses import replace

import pytest
from sluice_core.types import DesiredTraffic
from support.eventually import eventually
from support.local.engine_world import real_world

pytestmark = pytest.mark.integration
OTHER = f"sha256:{'a' * 64}"


def test_a_server_reports_its_package_and_refuses_one_that_is_not_pinned(tmp_path):
    with real_world(tmp_path) as world:
        one, two = (replace(it, digest="") for it in (world.one, world.two))
        routing = DesiredTraffic(stable=one, candidate=two, pins={two.name: OTHER})
        world.engine.route("loans", routing)
        eventually(lambda: world.engine.observe("loans").failed, within=120)
        eventually(lambda: world.engine.observe("loans").ready, within=120)
        serving = world.engine.observe("loans")
    assert serving.identities == {one.name: f"{world.one.digest}#"}
    assert f"{OTHER} was expected" in serving.failed[two.name]
