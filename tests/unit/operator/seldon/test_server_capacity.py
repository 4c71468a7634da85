"""How many replicas are requested from Seldon, and readiness while some are unavailable."""

from dataclasses import replace

import pytest
from sluice_core.api.v1alpha1 import Backend, Isolation
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import SELDON_MODEL, SELDON_SERVER
from sluice_operator.backend.seldon.server_capacity import find_capacity
from support.messages import assert_message
from support.seldon.states import Manner
from support.seldon.world import (
    BEGINNING,
    DEPLOYMENT,
    NAMESPACE,
    ONE,
    THREE,
    TWO,
    SeldonWorld,
    revision,
)

KEEPS_ROUTES = "StatefulSetOrDeploymentReady"
ADOPTED = DesiredTraffic(stable=ONE, epoch=1)
NEWER, OLDER = KEEPS_ROUTES, "StatefulSetReady"


def server(name, pods, condition=OLDER, **spec):
    metadata = {"name": name, "namespace": NAMESPACE}
    status = {"conditions": [{"type": condition, "status": "True"}]}
    wanted = {"serverConfig": "mlserver", "replicas": pods, **spec}
    return {"metadata": metadata, "spec": wanted, "status": status}


def serve(world, body):
    """Create the Server with the status that Seldon would set."""
    world.cluster.create(SELDON_SERVER, body)
    world.cluster.paint(SELDON_SERVER, NAMESPACE, body["metadata"]["name"], body["status"])
    world.watch()


@pytest.fixture
def world():
    return SeldonWorld(manner=Manner(load_seconds=2.0))


def wants(world, replicas):
    world.place = replace(world.place, replicas=replicas)


def replicas_of(world, name):
    return world.body(SELDON_MODEL, name)["spec"].get("replicas")


def scale(world, name, replicas):
    """Set the scale of a Model, as an HPA would."""
    change = {"replicas": replicas}
    world.cluster.edit(SELDON_MODEL, NAMESPACE, name, lambda body: body["spec"].update(change))
    world.watch()


@pytest.mark.parametrize(("condition", "most"), [(OLDER, 2), (NEWER, 3)])
def test_a_model_requests_no_more_replicas_than_its_servers_can_hold(world, condition, most):
    serve(world, server("shared", 3, condition))
    wants(world, 5)
    assert str(most) in world.run(ADOPTED).limit
    assert {replicas_of(world, name) for name in (DEPLOYMENT, ONE.name)} == {most}


def test_a_replica_count_that_fits_reports_no_limit(world):
    serve(world, server("shared", 3, NEWER))
    wants(world, 3)
    assert world.run(ADOPTED).limit == ""
    assert replicas_of(world, ONE.name) == 3


@pytest.mark.parametrize(
    ("condition", "wanted", "asked"), [(OLDER, 2, 2), (NEWER, 2, 4), (NEWER, 1, 1)]
)
def test_a_model_with_several_replicas_has_nowhere_to_move_in_newer_releases(
    world, condition, wanted, asked
):
    """Seldon would keep sending requests to the Pod that the Model left, which returns 404."""
    serve(world, server("shared", 4, condition))
    wants(world, wanted)
    assert world.run(ADOPTED).limit == ""
    assert {replicas_of(world, name) for name in (DEPLOYMENT, ONE.name)} == {asked}


def test_the_entry_gets_no_new_package_while_a_pod_is_missing(world):
    """No server would load the package, and the entry would lose its route."""
    body = server("shared", 3, NEWER)
    serve(world, body)
    wants(world, 2)
    world.run(ADOPTED)
    body["status"]["conditions"][0]["status"] = "False"
    world.cluster.paint(SELDON_SERVER, NAMESPACE, "shared", body["status"])
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=100, epoch=2))
    world.run(DesiredTraffic(stable=TWO, epoch=3), turns=12)
    before = world.body(SELDON_MODEL)["spec"]["storageUri"]
    body["status"]["conditions"][0]["status"] = "True"
    world.cluster.paint(SELDON_SERVER, NAMESPACE, "shared", body["status"])
    world.watch()
    world.run(DesiredTraffic(stable=TWO, epoch=3), turns=12)
    assert world.body(SELDON_MODEL)["spec"]["storageUri"] != before


def test_a_limit_names_the_server_and_the_number_that_it_needs(world):
    serve(world, server("shared", 2))
    wants(world, 2)
    limit = world.run(ADOPTED).limit
    assert_message(limit, "model.replicas", "Server shared", 2, 3)


def test_a_new_replica_count_is_written_while_a_candidate_has_traffic(world):
    world.run(ADOPTED)
    trial = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2)
    world.run(trial)
    wants(world, 3)
    world.route(trial)
    assert {replicas_of(world, one.name) for one in (ONE, TWO)} == {3}


def test_externally_scaled_replicas_are_kept_if_the_deployment_specifies_none(world):
    wants(world, None)
    world.run(ADOPTED)
    scale(world, ONE.name, 8)
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    assert replicas_of(world, ONE.name) == 8
    assert replicas_of(world, TWO.name) == 8, "a new Model begins with as many as stable has"
    scale(world, TWO.name, 2)
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=20, epoch=3))
    assert replicas_of(world, TWO.name) == 2


def test_a_memory_change_alone_does_not_update_the_entry(world):
    world.run(ADOPTED)
    world.place = replace(world.place, memory="64Gi")
    world.run(ADOPTED)
    assert world.body(SELDON_MODEL, ONE.name)["spec"]["memory"] == "64Gi"
    assert "memory" not in world.body(SELDON_MODEL)["spec"]


def test_a_revision_with_traffic_stays_ready_while_one_replica_is_not(world):
    trial = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2)
    world.run(ADOPTED)
    world.run(trial)
    not_ready(world, TWO.name, "ModelProgressing")
    assert TWO.name in world.observe().ready
    not_ready(world, TWO.name, "ModelFailed")
    seen = world.observe()
    assert TWO.name in seen.ready
    assert seen.failed == {}


def test_a_revision_without_traffic_waits_for_all_of_its_replicas(world):
    world.run(ADOPTED)
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    not_ready(world, TWO.name, "ModelProgressing")
    assert TWO.name not in world.observe().ready


def test_available_replicas_count_while_the_router_cannot_be_read(world):
    world.run(ADOPTED)
    world.painter.unreadable = "no answer"
    not_ready(world, ONE.name, "ScheduleFailed")
    assert world.observe().ready == frozenset()
    not_ready(world, ONE.name, "ScheduleFailed", availableReplicas=1)
    assert world.observe().ready == {ONE.name}


def test_a_failure_is_reported_only_once_it_persists(world):
    world.run(ADOPTED)
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2), turns=2)
    not_ready(world, TWO.name, "ModelFailed", since="2026-01-01T00:00:08Z")
    world.seconds = 30.0
    seen = world.observe()
    assert seen.failed == {}
    assert "ModelFailed" in seen.waiting[TWO.name]
    world.seconds = 40.0
    assert set(world.observe().failed) == {TWO.name}


def test_a_server_with_the_required_capability_precedes_one_that_declares_none():
    one = revision("a", "special")
    silent, other = server("any", 9), server("triton", 9, serverConfig="triton")
    sure = server("own", 2, capabilities=["special"])
    assert find_capacity([silent, other], one.requirements).server == "any"
    assert find_capacity([silent, other, sure], one.requirements).server == "own"
    assert find_capacity([silent, sure], one.requirements, "any").server == "any"
    assert find_capacity([other], one.requirements) is None


def test_a_dedicated_server_that_does_not_start_reports_the_secrets_that_it_needs():
    world = SeldonWorld(backend=Backend(isolation=Isolation.SERVER))
    login = {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "store-keys", "key": "key"}}}
    token = {"name": "token", "secret": {"secretName": "ledger-token"}}
    pod = {"containers": [{"name": "rclone", "env": [login]}], "volumes": [token]}
    serve(world, server("sluice", 1, podSpec=pod))
    world.run(ADOPTED)
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    not_ready(world, TWO.name, "ScheduleFailed")
    said = world.observe().waiting[TWO.name]
    assert_message(said, f"Server {TWO.name}", "ledger-token", "store-keys")


def test_a_candidate_is_scheduled_again_once_the_standby_has_freed_its_memory(world):
    world.place = replace(world.place, memory="1Gi")
    world.run(DesiredTraffic(stable=ONE, standby=THREE, standby_mirror=10, epoch=1))
    rollout = DesiredTraffic(stable=ONE, candidate=TWO, epoch=2, preparing_since=BEGINNING)
    world.run(rollout, turns=1)
    generations = set()
    for _ in range(12):
        not_ready(world, TWO.name, "ScheduleFailed")
        is_loaded = THREE.name in world.names(SELDON_MODEL)
        world.route(rollout)
        generations.add((is_loaded, world.body(SELDON_MODEL, TWO.name)["metadata"]["generation"]))
        world.paint()
    assert generations == {(True, 1), (False, 2)}


def not_ready(world, name, message, since="2025-12-31T00:00:00Z", **status):
    condition = {"type": "ModelReady", "status": "False", "message": message}
    conditions = [{**condition, "lastTransitionTime": since}]
    world.cluster.paint(SELDON_MODEL, NAMESPACE, name, {"conditions": conditions, **status})
    world.watch()
