"""The clusters that must keep the contract; add a maker to add one."""

import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from support.kube.control_plane import ControlPlane
from support.kube.faults import FaultPlan, FaultyCluster
from support.kube.world import ClusterWorld, folder_world, memory_world, real_world


@pytest.fixture(scope="package")
def plane() -> Iterator[ControlPlane]:
    """A real API server for the suite."""
    with tempfile.TemporaryDirectory(prefix="sluice-contract-") as folder:
        plane = ControlPlane.start(Path(folder))
        yield plane
        plane.stop()


@pytest.fixture(params=["memory", "through-no-faults", "folder", "real"])
def world(request: pytest.FixtureRequest, tmp_path: Path) -> ClusterWorld:
    """An empty namespace of each cluster in turn."""
    if request.param == "real":
        return real_world(request.getfixturevalue("plane"))
    if request.param == "folder":
        return folder_world(tmp_path)
    world = memory_world()
    if request.param == "memory":
        return world
    assert world.stranger is not None
    plan = FaultPlan()
    return replace(
        world,
        cluster=FaultyCluster(world.cluster, plan),
        stranger=FaultyCluster(world.stranger, plan),
    )
