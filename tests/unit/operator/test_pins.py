"""Each cluster backend hands a revision's first digest to its servers, without an outage."""

import json
from dataclasses import replace

import pytest
from sluice_core.api.backends import name_server
from sluice_core.api.status import RegistryStatus
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import (
    CONFIG_MAP,
    DEPLOYMENT,
    SELDON_DEPLOYMENT,
    SELDON_MODEL,
    SELDON_SERVER,
)
from sluice_operator.backend.seldon.retry import get_parameter
from sluice_operator.backend.seldon.version import V1
from sluice_operator.registry.sync import RegistrySync
from sluice_operator.rollout.status import Status
from support.kube.workloads import WorkloadWorld
from support.local.simulated import NAME, revision_name, wanted
from support.seldon.world import NAMESPACE, ONE, TWO, SeldonWorld, only

KEEPS_ROUTES = "StatefulSetOrDeploymentReady"
FIRST, SECOND = (f"sha256:{one * 64}" for one in "ab")
ALONE = DesiredTraffic(stable=ONE, epoch=1)
PINNED = replace(ALONE, pins={ONE.name: FIRST})
CANARY = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2)


def read_digest(world, name):
    if world.dialect is V1:
        predictors = world.body(SELDON_DEPLOYMENT)["spec"]["predictors"]
        return get_parameter(
            next(one for one in predictors if one["name"] == name)["graph"], "digest"
        )
    return get_parameter(world.body(SELDON_MODEL, name)["spec"], "digest")


@pytest.fixture(params=["Core 1", "Core 2"])
def seldon(request):
    world = SeldonWorld(dialect=V1) if request.param == "Core 1" else SeldonWorld()
    world.run(ALONE)
    return world


def test_kubernetes_pins_later_pods_without_replacing_the_running_ones():
    world = WorkloadWorld()
    world.run(ALONE)
    before = world.body(DEPLOYMENT, name_server(ONE.name))["spec"]
    assert world.run(PINNED).routes == only(ONE.name)
    assert world.body(DEPLOYMENT, name_server(ONE.name))["spec"] == before
    (variable,) = world.read_pod(ONE)["initContainers"][0]["env"]
    source = variable["valueFrom"]["configMapKeyRef"]
    assert (variable["name"], source["optional"]) == ("SLUICE_PINS", True)
    assert json.loads(world.body(CONFIG_MAP, source["name"])["data"][source["key"]]) == PINNED.pins
    assert world.writes_of(PINNED) == 0


def test_seldon_pins_stable_between_rollouts_and_keeps_its_route(seldon):
    for _ in range(8):
        assert seldon.run(PINNED, turns=1).routes == only(ONE.name)
    assert read_digest(seldon, ONE.name) == FIRST
    assert seldon.dialect is V1 or read_digest(seldon, NAME) == FIRST
    assert seldon.writes_of(PINNED) == 0


def test_seldon_reloads_nothing_while_gates_compare_the_revisions(seldon):
    seldon.run(CANARY)
    assert seldon.writes_of(replace(CANARY, pins={ONE.name: FIRST, TWO.name: SECOND})) == 0


def test_a_registered_digest_applies_from_the_first_load_and_outlasts_the_operator(seldon):
    place = seldon.place
    seldon.place = replace(place, registered={TWO.name: SECOND})
    seldon.run(CANARY)
    assert read_digest(seldon, TWO.name) == SECOND
    seldon.place = place
    assert seldon.writes_of(CANARY) == 0


def test_no_model_is_reloaded_while_its_server_lacks_a_pod():
    world = SeldonWorld()
    spec = {"serverConfig": "mlserver", "replicas": 2}
    world.cluster.create(
        SELDON_SERVER, {"metadata": {"name": "sluice", "namespace": NAMESPACE}, "spec": spec}
    )
    world.run(ALONE)
    status = {"conditions": [{"type": KEEPS_ROUTES, "status": "False"}]}
    world.cluster.paint(SELDON_SERVER, NAMESPACE, "sluice", status)
    world.watch()
    assert world.writes_of(PINNED) == 0


def test_a_model_that_reserves_memory_is_pinned_only_while_it_is_down():
    world = SeldonWorld()
    world.place = replace(world.place, memory="1Gi")
    world.run(ALONE)
    assert world.writes_of(PINNED) == 0
    world.painter.advance = world.painter.look = lambda **_: None
    world.cluster.paint(
        SELDON_MODEL, NAMESPACE, ONE.name, {"conditions": [], "availableReplicas": 0}
    )
    world.painter.routes = lambda _: None
    world.watch()
    world.route(PINNED)
    assert read_digest(world, ONE.name) == FIRST


def test_the_registry_provides_the_digest_of_a_version():
    class Registry:
        def get_tags(self, name, version):
            return {"sluice.digest": FIRST}

    sync, key = RegistrySync(Registry(), read_only=True), (NAMESPACE, NAME)
    for _ in range(2):
        resolved = sync.resolve(key, wanted("1").spec, Status(deployment=NAME), RegistryStatus())
        sync.run_once()
    assert resolved.spec.model.digest == ""
    assert sync.get_registered(key) == {revision_name("1"): FIRST}
