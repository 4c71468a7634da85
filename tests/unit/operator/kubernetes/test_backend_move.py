"""A deployment moves between Seldon and the Kubernetes backend without a gap."""

from dataclasses import replace

import pytest
from sluice_core.api.backends import BackendType, name_server
from sluice_core.api.v1alpha1 import Model, Spec
from sluice_core.errors import SpecError
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import DEPLOYMENT, SELDON_MODEL
from sluice_operator.controller.backend_move import find_running, needs_relay
from sluice_operator.kube.rbac import POD_TEMPLATE, SERVER_TEMPLATE
from support.kube.workloads import WorkloadWorld
from support.messages import raises
from support.seldon.world import NAMESPACE, ONE, TWO, only
from support.seldon_double.secret import SECRET

SELDON, KUBERNETES = BackendType.SELDON_V2, BackendType.KUBERNETES
ALONE = DesiredTraffic(stable=ONE, epoch=1)
CANARY = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2)

both_ways = pytest.mark.parametrize(
    ("source", "target"), [(SELDON, KUBERNETES), (KUBERNETES, SELDON)]
)


def start_move(source, target):
    world = WorkloadWorld()
    world.wanted = source
    world.run(ALONE)
    world.wanted, world.has_served = target, True
    return world


def assert_served(world, routing, turns=50):
    for _ in range(turns):
        assert ONE.name in world.run(routing, turns=1).ready
        if world.gateway.weights:
            assert name_server(ONE.name) in world.names(DEPLOYMENT)
        else:
            assert world.painter.routes(world.place).weights.get(ONE.name)


def read_reason(world, routing=ALONE):
    return world.engine().build_condition("churn", routing).reason


@both_ways
def test_a_move_always_has_a_server_and_leaves_nothing_behind(source, target):
    world = start_move(source, target)
    assert read_reason(world) == "Moving"
    assert_served(world, ALONE)
    assert (read_reason(world), world.engine().pending_work(ALONE)) == (target, "")
    assert not (world.list_revisions() if target is SELDON else world.names(SELDON_MODEL))


@both_ways
def test_the_old_backend_stays_while_the_gateway_uses_it(source, target):
    world = start_move(source, target)
    world.is_gateway_stuck = True
    assert_served(world, ALONE)
    assert (read_reason(world), world.observe().routes) == ("Draining", None)


@both_ways
def test_a_rollout_finishes_on_the_backend_where_it_began(source, target):
    world = start_move(source, target)
    world.run(ALONE, turns=1)
    assert_served(world, CANARY)
    assert (world.engine().current, world.observe().routes) == (source, CANARY.routes)
    assert read_reason(world, CANARY) == "RolloutInProgress"


@pytest.mark.slow
@both_ways
@pytest.mark.parametrize("turns", range(1, 34, 2))
def test_a_move_can_be_reversed_at_any_time(source, target, turns):
    world = start_move(source, target)
    assert_served(world, ALONE, turns)
    world.wanted = source
    assert_served(world, ALONE)
    assert read_reason(world) == source


def test_a_backend_that_is_not_installed_does_not_fail_stable():
    world = start_move(SELDON, KUBERNETES)
    world.cluster.delete(POD_TEMPLATE, NAMESPACE, SERVER_TEMPLATE)
    world.watch()
    with raises(SpecError, "BackendNotInstalled", "global.backend") as caught:
        world.engine().route("churn", ALONE)
    assert (caught.value.revision, world.run(ALONE).routes) == ("", only(ONE.name))


@both_ways
def test_stable_moves_with_its_own_settings_while_the_spec_names_a_rejected_model(source, target):
    world = WorkloadWorld()
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "own", "namespace": NAMESPACE},
    }
    world.cluster.create(
        SECRET, secret | {"stringData": {"s3": "{name: s3, type: s3, parameters: {}}"}}
    )
    world.wanted = source
    world.place = replace(world.place, replicas=6, memory="4Gi", secret_name="own")
    world.run(ALONE)
    before = find_running(world.store, NAMESPACE, "churn")[ONE.name]
    world.place = replace(world.place, replicas=None, secret_name="other", secret_for=TWO.uri)
    world.wanted, world.has_served = target, True
    assert_served(world, ALONE)
    assert (read_reason(world), find_running(world.store, NAMESPACE, "churn")[ONE.name]) == (
        target,
        before,
    )


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({}, True),
        ({"stable": {"server": {}}}, True),
        ({"stable": {}, "standby": {"server": {}}}, True),
        ({"stable": {}, "candidate": {"server": {}}}, False),
    ],
)
def test_a_url_selects_the_kubernetes_backend_but_moves_no_package(status, expected):
    spec = Spec.model_construct(model=Model(url="http://fraud.shop", version="1"))
    assert needs_relay({"status": status}, spec) == expected
