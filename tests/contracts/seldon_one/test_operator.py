"""When Seldon Core 1 moves traffic, and which changes make it restart Pods."""

import pytest
from sluice_core.types import Routes
from sluice_kube.resources import SELDON_DEPLOYMENT
from support.seldon_one.world import DEPLOYMENT, TEMPLATE, World, predictor

ONE, TWO = "churn-aaaaaaaa", "churn-bbbbbbbb"
STABLE, CANDIDATE = (f"churn-{name}-0-model" for name in (ONE, TWO))
SHADOW = f"churn-{TWO}-0-shadow"


def split(weight, replicas=3):
    """Both revisions, the candidate with some weight."""
    return predictor(ONE, 100 - weight, replicas), predictor(TWO, weight, replicas)


def shared(weight):
    return Routes(weights={ONE: 100 - weight, TWO: weight})


@pytest.fixture
def canary(world: World) -> World:
    """Three replicas of each, half of the traffic for the candidate."""
    world.ask(*split(50))
    for name in (STABLE, CANDIDATE):
        world.report(name, available=3)
    world.becomes(world.routes, shared(50))
    return world


def test_traffic_is_split_once_every_replica_is_available(world):
    world.ask(*split(10))
    world.report(STABLE, available=3)
    world.report(CANDIDATE, available=2, missing=1)
    world.attended()
    assert world.routes() is None
    world.report(CANDIDATE, available=3)
    world.becomes(world.routes, shared(10))
    assert world.body(DEPLOYMENT, CANDIDATE)["spec"]["replicas"] == 3


def test_a_change_of_weights_is_applied(canary):
    canary.ask(*split(10))
    canary.becomes(canary.routes, shared(10))


@pytest.mark.parametrize("name", [STABLE, CANDIDATE])
def test_one_missing_replica_of_three_keeps_the_traffic_as_it_was(canary, name):
    canary.report(name, available=2, missing=1)
    canary.ask(*split(10))
    canary.attended()
    assert canary.routes() == shared(50)
    canary.report(name, available=3)
    canary.becomes(canary.routes, shared(10))


def test_a_predictor_that_lacks_a_replica_loses_its_traffic_when_removed(canary):
    canary.report(CANDIDATE, available=2, missing=1)
    canary.ask(predictor(ONE, replicas=3))
    canary.becomes(canary.routes, Routes(weights={ONE: 100}))
    canary.becomes(lambda: canary.names(f"churn-{TWO}"), [])


def test_a_removed_predictor_keeps_its_traffic_while_another_lacks_a_replica(canary):
    canary.report(STABLE, available=2, missing=1)
    canary.ask(predictor(ONE, replicas=3))
    canary.attended()
    assert canary.routes() == shared(50)
    assert canary.names(f"churn-{TWO}") == [CANDIDATE]
    canary.ask(predictor(ONE, replicas=2))
    canary.becomes(lambda: canary.body(DEPLOYMENT, STABLE)["spec"]["replicas"], 2)
    canary.report(STABLE, available=2)
    canary.becomes(canary.routes, Routes(weights={ONE: 100}))


def test_the_status_counts_replicas_and_reports_stalled_progress(canary):
    canary.becomes(lambda: canary.status()["state"], "Available")
    canary.report(CANDIDATE, available=2, missing=1)
    canary.becomes(lambda: canary.status()["state"], "Creating")
    counts = canary.status()["deploymentStatus"][CANDIDATE]
    assert counts == {"replicas": 3, "availableReplicas": 2}
    canary.report(CANDIDATE, available=0, missing=3, gave_up=True)
    canary.becomes(lambda: canary.status()["state"], "Failed")
    assert "no longer progressing" in canary.status()["description"]
    assert canary.status()["deploymentStatus"][CANDIDATE] == {"replicas": 3}


def template(world, name):
    """Return the Pod template, which the double stores alongside the object."""
    body = world.body(DEPLOYMENT, name)
    return body["metadata"]["annotations"].get(TEMPLATE) or body["spec"]["template"]


def test_changing_weights_or_replicas_restarts_no_pod(canary):
    before = {name: template(canary, name) for name in (STABLE, CANDIDATE)}
    canary.ask(*split(10, replicas=5))
    canary.becomes(lambda: canary.body(DEPLOYMENT, STABLE)["spec"]["replicas"], 5)
    canary.attended()
    assert {name: template(canary, name) for name in before} == before


def test_reordering_predictors_restarts_pods_unless_they_name_their_metrics_port(world):
    port = {"name": "metrics", "containerPort": 6000, "protocol": "TCP"}
    named = {"componentSpecs": [{"spec": {"containers": [{"name": "model", "ports": [port]}]}}]}
    for more, stays in (({}, False), (named, True)):
        pair = predictor(ONE, 50, **more), predictor(TWO, 50, **more)
        world.ask(*pair)
        world.deployment(CANDIDATE)
        world.attended()
        before = template(world, CANDIDATE)
        world.ask(*reversed(pair))
        world.attended()
        assert (template(world, CANDIDATE) == before) is stays


def test_a_predictor_that_becomes_a_shadow_restarts_its_pods(canary):
    before = template(canary, CANDIDATE)
    canary.ask(predictor(ONE, replicas=3), predictor(TWO, 20, 3, shadow=True))
    canary.becomes(lambda: template(canary, CANDIDATE) != before, wanted=True)


def test_renamed_pods_start_alongside_the_old_ones_and_then_get_the_traffic(canary):
    named = {"componentSpecs": [{"metadata": {"name": "shadow"}}]}
    canary.ask(predictor(ONE, replicas=3), predictor(TWO, 20, 3, shadow=True, **named))
    canary.deployment(SHADOW)
    canary.attended()
    assert canary.routes() == shared(50)
    assert canary.names(f"churn-{TWO}") == [CANDIDATE, SHADOW]
    canary.report(SHADOW, available=3)
    canary.becomes(canary.routes, Routes(weights={ONE: 100}, mirror={TWO: 20}))
    canary.becomes(lambda: canary.names(f"churn-{TWO}"), [SHADOW])
    canary.becomes(lambda: CANDIDATE in canary.status()["deploymentStatus"], wanted=False)


def test_an_added_container_is_in_the_deployment_name(world):
    containers = [{"name": "model"}, {"name": "logs", "image": "logs:1"}]
    world.ask(predictor(ONE, componentSpecs=[{"spec": {"containers": containers}}]))
    world.deployment(f"churn-{ONE}-0-model-logs")


def test_a_predictor_without_replicas_inherits_the_top_level_count(world):
    one = predictor(ONE)
    del one["replicas"]
    world.ask(one)
    world.deployment(STABLE)
    body = world.body(SELDON_DEPLOYMENT)
    world.cluster.replace(SELDON_DEPLOYMENT, {**body, "spec": {**body["spec"], "replicas": 4}})
    world.becomes(lambda: world.body(DEPLOYMENT, STABLE)["spec"].get("replicas"), 4)
