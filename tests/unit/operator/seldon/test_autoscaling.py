"""Autoscalers size Servers and predictors. A Model never requests more Pods than are ready."""

import random
from dataclasses import replace

import pytest
from sluice_core.api.serving import Autoscaling
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import (
    AUTOSCALER,
    SELDON_DEPLOYMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    STATEFUL_SET,
)
from sluice_operator.backend.seldon.server_capacity import find_capacity
from sluice_operator.backend.seldon.version import V1, V2
from support.messages import assert_message
from support.seldon.world import DEPLOYMENT, NAMESPACE, ONE, TWO, SeldonWorld

KEEPS_ROUTES = "StatefulSetOrDeploymentReady"
ADOPTED = DesiredTraffic(stable=ONE, epoch=1)
PREPARING = DesiredTraffic(stable=ONE, candidate=TWO, epoch=2)


def configure(world, replicas=None, **fields):
    scaling = Autoscaling(**fields) if fields else None
    world.place = replace(world.place, replicas=replicas, autoscaling=scaling)


def adopt(version=V2, **fields):
    world = SeldonWorld(dialect=version)
    configure(world, **fields)
    world.run(ADOPTED)
    return world


def read_spec(world, kind, name=ONE.name):
    return world.body(kind, name)["spec"]


def read_bounds(world):
    spec = read_spec(world, AUTOSCALER)
    return spec["minReplicas"], spec["maxReplicas"]


def report(world, kind, status, name=ONE.name):
    world.store.put(kind, world.cluster.paint(kind, NAMESPACE, name, status))


def set_pods(world, pods, ready):
    """Set the Server's scale as the autoscaler would, and report some Pods as ready."""
    server = world.cluster.edit(
        SELDON_SERVER, NAMESPACE, ONE.name, lambda body: body["spec"].update(replicas=pods)
    )
    if not world.names(STATEFUL_SET):
        metadata = {key: server["metadata"][key] for key in ("name", "namespace", "labels")}
        world.cluster.create(STATEFUL_SET, {"metadata": metadata})
    report(world, STATEFUL_SET, {"readyReplicas": ready})
    world.watch()


@pytest.fixture
def grown():
    """Provide a world with four replicas on five Pods."""
    world = adopt(max_replicas=6)
    set_pods(world, 5, 5)
    world.run(ADOPTED)
    return world


def test_a_revision_gets_a_server_with_a_spare_pod_that_takes_no_other_model():
    world = adopt(min_replicas=2, max_replicas=6)
    server, model = world.body(SELDON_SERVER, ONE.name), read_spec(world, SELDON_MODEL)
    assert (server["spec"]["replicas"], model["replicas"], read_bounds(world)) == (3, 2, (3, 7))
    assert model["requirements"] == server["spec"]["capabilities"] == [ONE.name]
    assert find_capacity([server], ()) is None


def test_a_model_grows_only_into_pods_that_are_ready(grown):
    set_pods(grown, 7, 6)
    assert_message(grown.run(ADOPTED).limit, 7)
    assert read_spec(grown, SELDON_MODEL)["replicas"] == 5
    assert read_spec(grown, SELDON_SERVER)["replicas"] == 7
    assert grown.writes_of(ADOPTED) == 0


def test_the_spare_pod_is_kept_while_another_is_down(grown):
    assert read_bounds(grown) == (4, 7)
    set_pods(grown, 5, 4)
    grown.run(ADOPTED)
    assert read_bounds(grown) == (5, 7)


@pytest.mark.parametrize("seed", range(5))
def test_no_order_of_events_leaves_a_model_with_too_few_pods(grown, seed):
    """The autoscaler picks any size within its bounds, also while the operator is unavailable."""
    chance, pods, ready = random.Random(seed), 5, 5
    for _ in range(150):
        match chance.choice(("scale", "start", "operator", "edit")):
            case "scale":
                pods = chance.randint(*read_bounds(grown))
            case "start":
                ready += 2
            case "operator":
                grown.run(ADOPTED, turns=1)
            case "edit":
                most = chance.randint(1, 8)
                configure(grown, min_replicas=chance.randint(1, most), max_replicas=most)
        ready = min(ready, pods)
        set_pods(grown, pods, ready)
        assert read_spec(grown, SELDON_MODEL)["replicas"] <= ready


def test_without_load_the_bounds_shrink_to_the_minimum(grown):
    for _ in range(3):
        fewest, _most = read_bounds(grown)
        set_pods(grown, fewest, fewest)
        grown.run(ADOPTED)
    assert (read_spec(grown, SELDON_MODEL)["replicas"], read_bounds(grown)) == (1, (2, 7))


def test_a_later_release_uses_every_pod(grown):
    report(grown, SELDON_SERVER, {"conditions": [{"type": KEEPS_ROUTES, "status": "True"}]})
    grown.run(ADOPTED)
    assert (read_spec(grown, SELDON_MODEL)["replicas"], read_bounds(grown)) == (5, (1, 6))


def test_a_candidate_starts_as_large_as_stable_and_reads_the_same_load(grown):
    grown.run(PREPARING)
    assert read_spec(grown, SELDON_MODEL, TWO.name)["replicas"] == 4
    assert read_spec(grown, SELDON_SERVER, TWO.name)["replicas"] == 5
    assert (
        read_spec(grown, AUTOSCALER, TWO.name)["metrics"] == read_spec(grown, AUTOSCALER)["metrics"]
    )
    grown.run(replace(ADOPTED, epoch=3), turns=20)
    assert grown.names(AUTOSCALER) == grown.names(SELDON_SERVER) == [ONE.name]


def test_a_serving_model_moves_once_its_pods_are_ready_and_no_rollout_is_running():
    world = adopt(replicas=2)
    configure(world, max_replicas=6)
    world.run(ADOPTED)
    assert "server" not in read_spec(world, SELDON_MODEL)
    set_pods(world, 3, 3)
    world.run(PREPARING)
    assert "server" not in read_spec(world, SELDON_MODEL)
    world.run(replace(ADOPTED, epoch=3))
    model = read_spec(world, SELDON_MODEL)
    assert (model["server"], model["replicas"]) == (ONE.name, 2)


def test_a_fixed_number_takes_over_replicas_first_and_restarts_no_pod(grown):
    annotations = grown.body(SELDON_SERVER, ONE.name)["metadata"]["annotations"]
    configure(grown, replicas=1)
    for pods in (4, 2):
        grown.run(replace(ADOPTED, epoch=7), turns=1)
        assert read_spec(grown, SELDON_SERVER)["replicas"] == pods
    assert grown.names(AUTOSCALER) == []
    assert grown.body(SELDON_SERVER, ONE.name)["metadata"]["annotations"] == annotations


def test_a_deleted_deployment_leaves_no_autoscaler(grown):
    grown.run(DesiredTraffic(epoch=2))
    assert grown.names(AUTOSCALER) == grown.names(SELDON_SERVER) == []


@pytest.mark.parametrize(
    ("kind", "status", "cause", "reason", "names"),
    [
        ("ScalingActive", "False", "FailedGetExternalMetric", "MetricUnavailable", ["adapter"]),
        ("AbleToScale", "False", "FailedGetScale", "AutoscalerFailed", ["describe hpa"]),
        ("ScalingLimited", "True", "TooManyReplicas", "MaxReplicasReached", ["maxReplicas", 6]),
    ],
)
def test_the_reason_that_an_autoscaler_is_limited_is_reported(kind, status, cause, reason, names):
    second, first = adopt(max_replicas=6), adopt(V1, max_replicas=6)
    set_pods(second, 2, 2)
    owner = {"kind": SELDON_DEPLOYMENT.kind, "name": DEPLOYMENT, "uid": "1"}
    metadata = {"name": ONE.name, "namespace": NAMESPACE, "ownerReferences": [owner]}
    first.cluster.create(AUTOSCALER, {"metadata": metadata})
    for world in (first, second):
        assert not world.observe().limit
        report(
            world, AUTOSCALER, {"conditions": [{"type": kind, "status": status, "reason": cause}]}
        )
        assert world.observe().limit_reason == reason
        assert_message(world.observe().limit, *names)


def test_keda_is_named_if_it_holds_the_external_metrics():
    world = adopt(max_replicas=6)
    set_pods(world, 2, 2)
    condition = {"type": "ScalingActive", "status": "False", "reason": "FailedGetExternalMetric"}
    message = "unable to fetch metrics: rpc error: desc = scaledObject name is not specified"
    report(world, AUTOSCALER, {"conditions": [condition | {"message": message}]})
    assert "KEDA" in world.observe().limit


def read_hpa_specs(world):
    predictors = read_spec(world, SELDON_DEPLOYMENT, DEPLOYMENT)["predictors"]
    return [one["componentSpecs"][0].get("hpaSpec") for one in predictors]


def report_replicas(world, *counts):
    """Report the (desired, available) replicas of stable and candidate."""
    found = {
        f"{DEPLOYMENT}-{one.name}-0-model": {"replicas": wanted, "availableReplicas": available}
        for one, (wanted, available) in zip((ONE, TWO), counts, strict=False)
    }
    report(world, SELDON_DEPLOYMENT, {"state": "Available", "deploymentStatus": found}, DEPLOYMENT)


def test_a_predictor_has_an_hpa_spec_only_while_autoscaling_is_configured():
    world = adopt(V1, min_replicas=2, max_replicas=6)
    (spec,) = read_hpa_specs(world)
    assert (spec["minReplicas"], spec["maxReplicas"]) == (2, 6)
    assert world.writes_of(ADOPTED) == 0
    configure(world, replicas=2)
    world.run(ADOPTED)
    assert read_hpa_specs(world) == [None]


def test_a_candidate_of_seldon_1_is_ready_only_with_the_replicas_of_stable():
    world = adopt(V1, max_replicas=6)
    report_replicas(world, (4, 4))
    world.route(PREPARING)
    assert [one["minReplicas"] for one in read_hpa_specs(world)] == [1, 4]
    report_replicas(world, (4, 4), (1, 1))
    assert TWO.name not in world.observe().ready
    report_replicas(world, (4, 4), (4, 4))
    assert TWO.name in world.observe().ready


def test_a_rollback_on_seldon_1_does_not_wait_for_pods_that_the_autoscaler_requested():
    world = adopt(V1, max_replicas=6)
    world.run(replace(PREPARING, weight=50))
    report_replicas(world, (5, 3), (3, 3))
    for _ in range(2):
        world.route(replace(PREPARING, epoch=3))
        assert read_hpa_specs(world)[0] is None
    assert read_spec(world, SELDON_DEPLOYMENT, DEPLOYMENT)["predictors"][0]["replicas"] == 3
    world.run(replace(ADOPTED, epoch=4))
    assert read_hpa_specs(world)[0]["maxReplicas"] == 6
