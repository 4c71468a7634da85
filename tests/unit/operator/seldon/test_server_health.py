"""Seldon reports a Model as ready while Envoy cannot reach its Pods."""

from dataclasses import replace

import pytest
from sluice_core.api.serving import Autoscaling
from sluice_core.api.v1alpha1 import Backend, Isolation
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import SELDON_MODEL, SELDON_SERVER, STATEFUL_SET
from sluice_operator.backend.seldon.server_capacity import read_size
from support.seldon.world import NAMESPACE, ONE, TWO, SeldonWorld

ADOPTED = DesiredTraffic(stable=ONE, epoch=1)
HALF = DesiredTraffic(stable=ONE, candidate=TWO, weight=50, epoch=2)
BEFORE, LOADED, AFTER = (f"2026-01-01T00:0{minute}:00Z" for minute in range(3))
UNREADY = "StatefulSet replicas does not match desired replicas"


def start(isolation=Isolation.SERVER, **target):
    world = SeldonWorld(backend=Backend(isolation=isolation))
    world.place = replace(world.place, **target)
    world.run(ADOPTED)
    world.route(HALF)
    return world


def report(world, kind, name, status):
    world.store.put(kind, world.cluster.paint(kind, NAMESPACE, name, status))


def set_ready_pods(world, ready):
    if not world.names(STATEFUL_SET):
        labels = world.body(SELDON_SERVER, TWO.name)["metadata"]["labels"]
        metadata = {"name": TWO.name, "namespace": NAMESPACE, "labels": labels}
        world.cluster.create(STATEFUL_SET, {"metadata": metadata})
    report(world, STATEFUL_SET, TWO.name, {"readyReplicas": ready})


def add_server(world, name, pods=1):
    spec = {"serverConfig": "mlserver", "replicas": pods}
    metadata = {"name": name, "namespace": NAMESPACE}
    world.cluster.create(SELDON_SERVER, {"metadata": metadata, "spec": spec})


def lose_pod(world, server, since=AFTER, reason=UNREADY):
    """Mark the Server as unready while the candidate's Model still reports that it is ready."""
    loaded = {"type": "ModelReady", "status": "True", "lastTransitionTime": LOADED}
    report(world, SELDON_MODEL, TWO.name, {"conditions": [loaded]})
    unready = {"type": "Ready", "status": "False", "reason": reason, "lastTransitionTime": since}
    report(world, SELDON_SERVER, server, {"conditions": [unready]})


@pytest.mark.parametrize(
    ("target", "needed"),
    [
        ({"replicas": 1}, 1),
        ({"replicas": 2}, 2),
        ({"replicas": None, "autoscaling": Autoscaling(max_replicas=3)}, 2),
    ],
    ids=["one Pod", "two of three", "a spare Pod, which Seldon may pick"],
)
def test_a_model_is_created_once_a_ready_pod_is_guaranteed(target, needed):
    world = start(**target)
    set_ready_pods(world, needed - 1)
    status = world.run(HALF)
    assert TWO.name not in world.names(SELDON_MODEL)
    assert f"kubectl get pods -l seldon-server-name={TWO.name}" in status.waiting[TWO.name]
    set_ready_pods(world, needed)
    assert world.run(HALF).routes.weights[TWO.name] == 50


def test_a_server_that_never_got_its_model_is_deleted_with_the_candidate():
    world = start()
    set_ready_pods(world, 0)
    world.run(HALF)
    world.run(replace(ADOPTED, epoch=3), turns=10)
    assert world.names(SELDON_SERVER) == []


@pytest.mark.parametrize(("ready", "answers"), [(0, False), (1, True)])
def test_a_revision_is_unready_once_all_its_model_servers_have_died(ready, answers):
    world = start(replicas=2)
    world.run(HALF)
    set_ready_pods(world, ready)
    lose_pod(world, TWO.name)
    assert (TWO.name in world.observe().ready) == answers


@pytest.mark.parametrize(
    ("pods", "loss", "answers"),
    [
        ([1], {}, False),
        ([2], {}, True),
        ([1, 1], {}, True),
        ([1], {"since": BEFORE}, True),
        ([1], {"reason": "rpc error: code = Unavailable"}, True),
    ],
    ids=["its only Pod", "one of two", "another Server", "a new Pod", "the scheduler is away"],
)
def test_a_shared_server_counts_only_if_the_model_surely_died_with_it(pods, loss, answers):
    world = start(Isolation.SHARED)
    for index, count in enumerate(pods):
        add_server(world, f"shared-{index}", count)
    world.run(HALF)
    lose_pod(world, "shared-0", **loss)
    assert (TWO.name in world.observe().ready) == answers


def test_a_terminating_server_is_not_an_alternative_host_for_the_model():
    world = start(Isolation.SHARED)
    add_server(world, "shared")
    metadata = {"name": "former", "namespace": NAMESPACE, "finalizers": ["seldon.server.finalizer"]}
    spec = {"serverConfig": "mlserver"}
    world.cluster.create(SELDON_SERVER, {"metadata": metadata, "spec": spec})
    world.run(HALF)
    world.cluster.delete(SELDON_SERVER, NAMESPACE, "former")
    world.watch()
    lose_pod(world, "shared")
    assert "former" in world.names(SELDON_SERVER)
    assert TWO.name not in world.observe().ready


def test_an_unready_pod_counts_as_a_change_of_its_server():
    unready = {"conditions": [{"type": "Ready", "status": "False", "reason": UNREADY}]}
    assert read_size({"status": unready}) != read_size({})
