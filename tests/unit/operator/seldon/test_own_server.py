"""Servers that are dedicated to one revision (`isolation: Server`)."""

from dataclasses import replace

import pytest
from sluice_core.api.v1alpha1 import Backend, Isolation
from sluice_core.governance import compute_policy_digest
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import SELDON_MODEL, SELDON_SERVER, VOLUME_CLAIM
from support.local.simulated import wanted
from support.seldon.world import DEPLOYMENT, NAMESPACE, ONE, TWO, SeldonWorld, revision

KEEPS_ROUTES = "StatefulSetOrDeploymentReady"
ADOPTED = DesiredTraffic(stable=ONE, epoch=1)


def test_a_candidate_keeps_its_dedicated_server_after_promotion():
    world = SeldonWorld(backend=Backend(isolation=Isolation.SERVER))
    two = revision("b", "sklearn")
    world.run(ADOPTED)
    assert world.names(SELDON_SERVER) == []
    world.run(DesiredTraffic(stable=ONE, candidate=two, epoch=2))
    assert world.body(SELDON_SERVER, two.name)["spec"] == {
        "serverConfig": "mlserver",
        "replicas": 1,
        "capabilities": ["sklearn"],
    }
    world.run(DesiredTraffic(stable=ONE, candidate=two, weight=100, epoch=3))
    world.run(DesiredTraffic(stable=two, epoch=4), turns=12)
    assert world.names(SELDON_MODEL) == [DEPLOYMENT, two.name]
    assert world.body(SELDON_MODEL, two.name)["spec"]["server"] == two.name
    assert "server" not in world.body(SELDON_MODEL)["spec"]
    assert world.names(SELDON_SERVER) == [two.name]


@pytest.mark.parametrize("name", ["sluice", "gpu"])
def test_a_dedicated_server_inherits_the_config_and_pod_spec_of_the_shared_one(name: str):
    world = SeldonWorld(
        backend=Backend(isolation=Isolation.SERVER, server="gpu" if name == "gpu" else None)
    )
    pod = {"containers": [{"name": "rclone", "env": [{"name": "KEYS", "value": "ours"}]}]}
    spec = {"serverConfig": "tuned", "podSpec": pod, "replicas": 7, "capabilities": ["sluice"]}
    world.cluster.create(SELDON_SERVER, server(name, spec))
    candidate = DesiredTraffic(stable=ONE, candidate=revision("b", "sklearn"), epoch=2)
    world.run(ADOPTED)
    world.run(candidate)
    made = {**spec, "replicas": 1, "capabilities": ["sklearn"]}
    assert world.body(SELDON_SERVER, TWO.name)["spec"] == made
    world.cluster.edit(SELDON_SERVER, NAMESPACE, name, lambda body: body["spec"].pop("podSpec"))
    assert world.writes_of(candidate) == 0
    assert world.body(SELDON_SERVER, TWO.name)["spec"] == made


@pytest.mark.parametrize(("condition", "pods"), [("StatefulSetReady", 3), (KEEPS_ROUTES, 2)])
def test_a_dedicated_server_can_lose_a_pod_without_losing_its_model(condition: str, pods: int):
    world = SeldonWorld(backend=Backend(isolation=Isolation.SERVER))
    world.place = replace(world.place, replicas=2)
    world.cluster.create(SELDON_SERVER, server("sluice", {"replicas": 3}))
    status = {"conditions": [{"type": condition, "status": "True"}]}
    world.cluster.paint(SELDON_SERVER, NAMESPACE, "sluice", status)
    world.watch()
    world.run(ADOPTED)
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    assert world.body(SELDON_SERVER, TWO.name)["spec"]["replicas"] == pods
    assert world.body(SELDON_MODEL, TWO.name)["spec"]["replicas"] == 2


def server(name: str, spec: dict[str, object]) -> dict[str, object]:
    return {
        "apiVersion": SELDON_SERVER.api_version,
        "kind": SELDON_SERVER.kind,
        "metadata": {"namespace": NAMESPACE, "name": name},
        "spec": spec,
    }


def test_a_server_is_deleted_after_its_model():
    world = SeldonWorld(backend=Backend(isolation=Isolation.SERVER))
    world.run(ADOPTED)
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    over = DesiredTraffic(stable=ONE, epoch=3)
    world.run(over, turns=20)
    assert world.names(SELDON_MODEL) == [DEPLOYMENT, ONE.name]
    assert world.names(SELDON_SERVER) == []


@pytest.mark.parametrize("stable", [ONE, None], ids=["rollback", "deletion"])
def test_only_the_volume_claims_of_a_deleted_server_are_deleted(stable):
    world = SeldonWorld(backend=Backend(isolation=Isolation.SERVER))
    world.run(ADOPTED)
    servers = {"first": TWO.name, "second": TWO.name, "shared": "sluice", "database": None}
    for name, server in servers.items():
        labels = {"seldon-server-name": server} if server else {}
        metadata = {"name": name, "namespace": NAMESPACE, "labels": labels}
        world.cluster.create(VOLUME_CLAIM, {"metadata": metadata})
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    assert len(world.names(VOLUME_CLAIM)) == len(servers)
    world.run(DesiredTraffic(stable=stable, epoch=3), turns=20)
    assert world.names(VOLUME_CLAIM) == ["database", "shared"]


@pytest.mark.parametrize("stable", [ONE, None], ids=["rollback", "deletion"])
def test_a_server_whose_status_still_counts_a_model_is_released(stable):
    world = SeldonWorld(backend=Backend(isolation=Isolation.SERVER))
    world.run(ADOPTED)
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    held = ["seldon.server.finalizer", "example.com/audit"]
    world.cluster.set_finalizers(SELDON_SERVER, world.body(SELDON_SERVER, TWO.name), held)
    world.cluster.paint(SELDON_SERVER, NAMESPACE, TWO.name, {"loadedModels": 1})
    world.watch()
    world.run(DesiredTraffic(stable=stable, epoch=3), turns=20)
    metadata = world.body(SELDON_SERVER, TWO.name)["metadata"]
    assert metadata["deletionTimestamp"]
    assert metadata["finalizers"] == ["example.com/audit"]


def start_candidate(backend=None, candidate=TWO, name=DEPLOYMENT, replicas=None, **servers):
    world = SeldonWorld(backend=backend or Backend())
    world.place = replace(world.place, replicas=replicas, deployment=name)
    for one, spec in servers.items():
        world.cluster.create(SELDON_SERVER, server(one, {"serverConfig": "mlserver", **spec}))
    world.watch()
    world.run(ADOPTED)
    world.run(DesiredTraffic(stable=ONE, candidate=candidate, mirror=100, epoch=2), turns=12)
    return world


@pytest.mark.parametrize(("shared", "pods"), [(1, 1), (5, 2)])
@pytest.mark.parametrize("replicas", [None, 1])
def test_by_default_a_candidate_gets_a_server_that_no_other_model_requires(shared, pods, replicas):
    world = start_candidate(replicas=replicas, sluice={"replicas": shared})
    own, model = (world.body(kind, TWO.name)["spec"] for kind in (SELDON_SERVER, SELDON_MODEL))
    assert (own["capabilities"], own["replicas"]) == ([TWO.name], pods)
    assert (model["server"], model["requirements"]) == (TWO.name, [TWO.name])
    for other in (ONE.name, DEPLOYMENT):
        assert world.body(SELDON_MODEL, other)["spec"]["server"] == "sluice"
    assert world.observe().routes.mirror == {TWO.name: 100}
    assert world.writes_of(DesiredTraffic(stable=ONE, candidate=TWO, mirror=100, epoch=2)) == 0


@pytest.mark.parametrize("field", ["capabilities", "extraCapabilities"])
def test_the_default_copies_the_server_that_meets_the_requirements(field):
    gpu = {field: ["gpu"], "podSpec": {"nodeSelector": {"gpu": "yes"}}}
    world = start_candidate(None, revision("b", "gpu"), sluice={field: ["a"]}, gpu=gpu)
    assert world.body(SELDON_SERVER, TWO.name)["spec"]["podSpec"] == gpu["podSpec"]


@pytest.mark.parametrize(
    "case",
    [
        {"backend": Backend(isolation=Isolation.SHARED)},
        {"backend": Backend(server="sluice")},
        {"candidate": revision("b", "gpu")},
        {"name": "7-day-churn"},
        {"name": "a" * 44},
    ],
    ids=["opted out", "named server", "nothing to copy", "no Service name", "long name"],
)
def test_the_default_shares_a_server_where_it_cannot_create_one(case):
    assert start_candidate(**case, sluice={"capabilities": ["a"]}).names(SELDON_SERVER) == [
        "sluice"
    ]


def test_the_new_default_reloads_nothing_during_a_rollout_and_needs_no_new_approval():
    shared = Backend(isolation=Isolation.SHARED)
    world = start_candidate(shared, sluice={})
    world.place = replace(world.place, backend=Backend())
    assert world.writes_of(DesiredTraffic(stable=ONE, candidate=TWO, mirror=100, epoch=2)) == 0
    spec = wanted("1").spec
    assert compute_policy_digest(spec) == compute_policy_digest(
        spec.model_copy(update={"backend": shared})
    )
