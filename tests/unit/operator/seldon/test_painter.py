"""The simulated Seldon behaves as Seldon's source code specifies."""

import json

import pytest
from sluice_core.types import DesiredTraffic, Routes
from sluice_kube.resources import SELDON_EXPERIMENT, SELDON_MODEL
from sluice_operator.backend.seldon.route_table import RouteTable
from support.seldon.dump import data, dump, mirror_for, mirrors, routes_for
from support.seldon.painter import paint
from support.seldon.states import Manner, model_routes, refusal
from support.seldon.world import DEPLOYMENT, NAMESPACE, ONE, TWO, SeldonWorld, only

STABLE = {"name": ONE.name, "weight": 90}
CANDIDATE = {"name": TWO.name, "weight": 10}
ENTRY = {"name": DEPLOYMENT, "weight": 0}


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"default": DEPLOYMENT, "candidates": [STABLE]}, "is not among the candidates"),
        ({"candidates": []}, "neither candidates nor mirror"),
        ({"candidates": [STABLE, STABLE]}, "is there twice"),
        ({"candidates": [STABLE], "mirror": {"name": ONE.name, "percent": 1}}, "is there twice"),
        ({"default": "taken", "candidates": [{"name": "taken"}]}, "default of another"),
        ({"default": ONE.name, "candidates": [STABLE, CANDIDATE]}, ""),
        ({"candidates": [], "mirror": {"name": ONE.name, "percent": 1}}, ""),
    ],
)
def test_the_scheduler_rejects_the_same_experiments_as_seldon(spec, words):
    found = refusal(spec, [{"default": "taken"}])
    assert words in found
    assert bool(found) == bool(words)


def test_one_unavailable_candidate_sends_all_traffic_to_the_default():
    spec = {"default": DEPLOYMENT, "candidates": [ENTRY, STABLE, CANDIDATE]}
    assert model_routes(DEPLOYMENT, spec, {DEPLOYMENT, ONE.name}) == only(DEPLOYMENT)
    assert model_routes(DEPLOYMENT, spec, {ONE.name, TWO.name}) == Routes()
    every = {DEPLOYMENT, ONE.name, TWO.name}
    assert model_routes(DEPLOYMENT, spec, every) == Routes(weights={ONE.name: 90, TWO.name: 10})


@pytest.mark.parametrize("mirrored", [False, True])
def test_simulated_routes_match_the_envoy_dump(mirrored):
    candidates = [ENTRY, {**STABLE, "weight": 90 + 10 * mirrored}]
    candidates += [] if mirrored else [CANDIDATE]
    spec = {"default": DEPLOYMENT, "candidates": candidates}
    spec |= {"mirror": {"name": TWO.name, "percent": 20}} if mirrored else {}
    painted = model_routes(DEPLOYMENT, spec, {DEPLOYMENT, ONE.name, TWO.name})
    weights = {f"{one['name']}_1": one["weight"] for one in candidates}
    tables = [data(routes_for(DEPLOYMENT, weights, mirror=20 if mirrored else None))]
    tables += [mirrors(mirror_for(DEPLOYMENT, f"{TWO.name}_1", 20))] if mirrored else []
    assert painted == RouteTable(json.dumps(dump(*tables))).routes(DEPLOYMENT)


@pytest.mark.parametrize(("version", "stray"), [("2.6.0", True), ("2.10.2", False)])
def test_a_rejected_edit_is_reported_by_one_version_only_and_changes_no_route(version, stray):
    world = SeldonWorld(manner=Manner(version=version))
    world.run(DesiredTraffic(stable=ONE, epoch=1))
    world.cluster.edit(
        SELDON_EXPERIMENT,
        NAMESPACE,
        DEPLOYMENT,
        lambda body: body["spec"].update(default="somebody"),
    )
    world.paint()
    conditions = {one["type"] for one in world.body(SELDON_EXPERIMENT)["status"]["conditions"]}
    assert ("ModelReady" in conditions) is stray
    assert world.observe().routes == only(ONE.name)
    world.run(DesiredTraffic(stable=ONE, epoch=1))
    conditions = {one["type"] for one in world.body(SELDON_EXPERIMENT)["status"]["conditions"]}
    assert ("ModelReady" in conditions) is stray  # it also remains after a valid edit


def test_a_model_without_its_server_is_not_scheduled():
    world = SeldonWorld()
    metadata = {"namespace": NAMESPACE, "name": "m"}
    spec = {"storageUri": "s3://x", "server": "nowhere"}
    world.cluster.create(SELDON_MODEL, {"metadata": metadata, "spec": spec})
    paint(world.cluster, lambda: 0.0)
    condition = world.body(SELDON_MODEL, "m")["status"]["conditions"][0]
    assert (condition["status"], condition["message"]) == ("False", "ScheduleFailed")


def test_a_changed_model_serves_its_last_good_version_while_it_loads():
    world = SeldonWorld(manner=Manner(load_seconds=5.0))
    world.run(DesiredTraffic(stable=ONE, epoch=1), turns=10)
    world.cluster.edit(
        SELDON_MODEL, NAMESPACE, ONE.name, lambda body: body["spec"].update(memory="1Gi")
    )
    world.paint()
    condition = world.body(SELDON_MODEL, ONE.name)["status"]["conditions"][0]
    assert condition["status"] == "False"
    assert world.observe().ready == {ONE.name}
    assert world.observe().routes == only(ONE.name)


def test_nothing_is_written_twice():
    world = SeldonWorld()
    world.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=1))
    before = world.writes()
    for _ in range(5):
        world.paint()
    assert world.writes() == before
