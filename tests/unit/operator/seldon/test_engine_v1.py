"""The Seldon Core 1 engine, driven through the API server interface with a simulated Seldon."""

from dataclasses import replace

import pytest
from sluice_core.api.v1alpha1 import Backend
from sluice_core.errors import UnsupportedRoutingError
from sluice_core.types import DesiredTraffic, Routes
from sluice_kube.errors import ConflictError
from sluice_kube.resources import SELDON_DEPLOYMENT, VIRTUAL_SERVICE
from sluice_operator.backend.seldon.version import V1
from sluice_operator.backend.target import LedgerToken
from support.messages import assert_message, raises
from support.seldon.states import Manner
from support.seldon.world import DEPLOYMENT, NAMESPACE, ONE, THREE, TWO, SeldonWorld, only

ADOPTED = DesiredTraffic(stable=ONE, epoch=1)
PREPARING = DesiredTraffic(stable=ONE, candidate=TWO, epoch=2)
PORT = {"name": "metrics", "containerPort": 6000, "protocol": "TCP"}


@pytest.fixture
def world():
    return SeldonWorld(dialect=V1)


@pytest.fixture
def adopted(world):
    world.run(ADOPTED)
    return world


def predictors(world):
    return {one["name"]: one for one in world.body(SELDON_DEPLOYMENT)["spec"]["predictors"]}


def traffic(world):
    return {name: one.get("traffic", 0) for name, one in predictors(world).items()}


def test_the_first_model_is_one_predictor_with_all_traffic(world):
    assert world.writes_of(ADOPTED) == 1
    assert world.run(ADOPTED).routes == only(ONE.name)
    assert traffic(world) == {ONE.name: 100}
    assert predictors(world)[ONE.name] == {
        "name": ONE.name,
        "traffic": 100,
        "replicas": 1,
        "labels": {"version": ONE.name},
        "graph": {
            "name": "model",
            "type": "MODEL",
            "implementation": "SLUICE_SERVER",
            "modelUri": ONE.uri,
            "parameters": [
                {"name": "deployment", "value": DEPLOYMENT, "type": "STRING"},
                {"name": "revision", "value": ONE.name, "type": "STRING"},
            ],
        },
        "componentSpecs": [
            {
                "metadata": {"annotations": {"sluice.dev/metrics-port": "6000"}},
                "spec": {"containers": [{"name": "model", "ports": [PORT]}]},
            }
        ],
    }


def test_unchanged_desired_traffic_causes_no_requests(adopted):
    before = adopted.cluster.requests.copy()
    for _ in range(5):
        adopted.engine().route(DEPLOYMENT, ADOPTED)
        adopted.observe()
    assert adopted.cluster.requests == before


def test_a_candidate_starts_without_traffic_and_gets_it_once_it_is_ready(adopted):
    early = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2)
    adopted.route(early)
    assert traffic(adopted) == {ONE.name: 100, TWO.name: 0}
    assert adopted.run(early).routes == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_a_step_costs_one_write(adopted):
    adopted.run(PREPARING)
    assert adopted.writes_of(replace(PREPARING, weight=10, epoch=3)) == 1


def test_a_shadow_predictor_has_its_percentage_and_the_mirrored_parameter(adopted):
    adopted.run(PREPARING)
    mirroring = replace(PREPARING, mirror=20, epoch=3)
    seen = adopted.run(mirroring, turns=2)
    assert (seen.routes, TWO.name in seen.ready) == (only(ONE.name), True)  # the old Pods serve
    seen = adopted.run(mirroring, turns=2)
    assert seen.routes == Routes(weights={ONE.name: 100}, mirror={TWO.name: 20})
    shadow = predictors(adopted)[TWO.name]
    assert (shadow["shadow"], shadow["traffic"]) == (True, 20)
    assert {"name": "mirrored", "value": "true", "type": "STRING"} in shadow["graph"]["parameters"]


def test_mirroring_ends_without_waiting_for_new_pods(adopted):
    adopted.run(replace(PREPARING, mirror=20, epoch=3))
    ended = replace(PREPARING, epoch=4)
    assert adopted.run(ended, turns=1).routes == only(ONE.name)
    assert TWO.name not in predictors(adopted)
    seen = adopted.run(ended)  # recreated for its next role, without traffic
    assert (seen.routes, seen.ready) == (only(ONE.name), {ONE.name, TWO.name})
    assert "shadow" not in predictors(adopted)[TWO.name]
    assert "mirrored" not in str(predictors(adopted)[TWO.name]["graph"]["parameters"])


def test_a_shadow_becomes_a_canary_once_its_new_pods_are_ready(adopted):
    adopted.run(replace(PREPARING, mirror=20, epoch=3))
    canary = replace(PREPARING, weight=10, epoch=4)
    seen = adopted.run(canary, turns=1)
    assert (seen.routes.mirror, TWO.name in seen.ready) == ({TWO.name: 20}, True)
    assert_message(seen.waiting[TWO.name], 0, 1)
    assert adopted.run(canary).routes == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_a_ready_candidate_keeps_its_predictor_without_traffic(adopted):
    adopted.run(replace(PREPARING, weight=50))
    seen = adopted.run(replace(PREPARING, epoch=3), turns=2)
    assert seen.routes == only(ONE.name)
    assert TWO.name in seen.ready


def test_a_candidate_that_died_loses_its_predictor_or_seldon_would_move_no_traffic(adopted):
    adopted.run(replace(PREPARING, weight=50))
    adopted.painter.manner = Manner(load_seconds=2.0, failing={"models/b": "crash loop"})
    adopted.paint()
    retreat = replace(PREPARING, epoch=3)
    assert adopted.run(retreat, turns=2).routes == only(ONE.name)
    assert traffic(adopted) == {ONE.name: 100}
    before = adopted.writes()
    adopted.run(retreat)  # it is not restarted while the rollback is requested
    assert adopted.writes() == before


@pytest.fixture
def three(world):
    """Provide a world with three replicas of each revision."""
    world.place = replace(world.place, replicas=3)
    world.run(ADOPTED)
    return world


def pods(world):
    return world.painter.pods(NAMESPACE)


def test_one_crashing_replica_of_three_does_not_keep_a_harmful_candidate_in_traffic(three):
    three.run(replace(PREPARING, weight=50))
    pods(three).crash(TWO.name)
    three.paint()
    seen = three.observe()
    assert TWO.name in seen.ready  # two replicas still serve
    assert_message(seen.waiting[TWO.name], 2, 3)
    assert three.run(replace(PREPARING, epoch=3), turns=1).routes == only(ONE.name)
    assert traffic(three) == {ONE.name: 100}


def test_a_replica_that_crashes_after_the_rollback_was_written_does_not_delay_it(three):
    three.run(replace(PREPARING, weight=50))
    three.painter.away = True
    retreat = replace(PREPARING, epoch=3)
    three.run(retreat, turns=1)
    assert traffic(three) == {ONE.name: 100, TWO.name: 0}
    pods(three).crash(TWO.name)
    three.painter.away = False
    three.paint()
    assert three.run(retreat, turns=2).routes == only(ONE.name)


def test_stable_uses_its_available_replicas_until_the_candidate_is_removed(three):
    three.run(replace(PREPARING, weight=50))
    pods(three).crash(ONE.name)
    three.paint()
    seen = three.run(replace(PREPARING, epoch=3), turns=2)
    assert seen.routes == only(ONE.name)
    three.run(DesiredTraffic(stable=ONE, epoch=4))
    assert predictors(three)[ONE.name]["replicas"] == 3


def test_a_rollback_does_not_wait_for_newly_requested_replicas(three):
    three.run(replace(PREPARING, weight=50))
    three.painter.manner = Manner(load_seconds=3.0)
    three.place = replace(three.place, replicas=5)
    three.run(replace(PREPARING, weight=50), turns=1)
    assert three.run(replace(PREPARING, epoch=3), turns=1).routes == only(ONE.name)


def test_adding_replicas_needs_no_restart(three):
    three.run(replace(PREPARING, weight=50))
    three.place = replace(three.place, replicas=5)
    seen = three.run(replace(PREPARING, weight=50), turns=1)
    assert seen.ready == {ONE.name, TWO.name}
    assert {one["replicas"] for one in predictors(three).values()} == {5}


def test_a_changed_ledger_restarts_no_pod_during_a_rollout(adopted):
    trying = replace(PREPARING, weight=50)
    adopted.run(trying)
    adopted.place = replace(adopted.place, ledger="http://ledger:8080")
    assert adopted.writes_of(trying) == 0
    adopted.run(DesiredTraffic(stable=ONE, epoch=3))
    told = predictors(adopted)[ONE.name]["graph"]["parameters"]
    assert {"name": "ledger", "value": "http://ledger:8080", "type": "STRING"} in told


def pod_spec(body):
    return body["spec"]["predictors"][0]["componentSpecs"][0]["spec"]


def mounted(world):
    """Return the volumes of stable's model server by mount path, and its environment variables."""
    spec = pod_spec(world.body(SELDON_DEPLOYMENT))
    (model,), volumes = spec["containers"], {one["name"]: one for one in spec.get("volumes", ())}
    paths = {one["mountPath"]: volumes.pop(one["name"]) for one in model.get("volumeMounts", ())}
    assert not volumes
    return paths, {one["name"]: one["value"] for one in model.get("env", ())}


def with_ledger(world):
    token = LedgerToken(secret="tokens", key="serving")
    world.place = replace(world.place, ledger="http://ledger:8080", ledger_token=token)


def test_model_servers_get_the_token_of_the_ledger_and_a_spool_that_outlives_them(world):
    with_ledger(world)
    world.run(ADOPTED)
    paths, variables = mounted(world)
    assert variables == {
        "SLUICE_LEDGER_NAMESPACE": NAMESPACE,
        "SLUICE_LEDGER_TOKEN_FILE": "/etc/sluice/ledger/token",
    }
    assert paths["/etc/sluice/ledger"]["secret"] == {
        "secretName": "tokens",
        "items": [{"key": "serving", "path": "token"}],
        "optional": True,
    }
    assert "emptyDir" in paths["/var/lib/sluice/spool"]
    assert world.writes_of(ADOPTED) == 0


def test_token_and_spool_are_added_after_the_rollout_and_removed_with_the_ledger(adopted):
    adopted.run(PREPARING)
    with_ledger(adopted)
    assert adopted.writes_of(PREPARING) == 0
    alone = DesiredTraffic(stable=ONE, epoch=3)
    adopted.run(alone)
    assert all(mounted(adopted))
    adopted.place = replace(adopted.place, ledger="")
    adopted.run(alone)
    assert mounted(adopted) == ({}, {})


@pytest.mark.parametrize("variable", ["SLUICE_LEDGER_TOKEN", "SLUICE_LEDGER_TOKEN_FILE"])
def test_an_externally_added_token_and_spool_are_not_duplicated(adopted, variable):
    disk = {"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}}

    def equip(body):
        pod_spec(body)["volumes"] = [disk]
        pod_spec(body)["containers"][0].update(
            env=[{"name": variable, "value": "theirs"}],
            volumeMounts=[{"name": "disk", "mountPath": "/var/lib/sluice/spool"}],
        )

    adopted.cluster.edit(SELDON_DEPLOYMENT, NAMESPACE, DEPLOYMENT, equip)
    with_ledger(adopted)
    adopted.run(ADOPTED)
    variables = {"SLUICE_LEDGER_NAMESPACE": NAMESPACE, variable: "theirs"}
    assert mounted(adopted) == ({"/var/lib/sluice/spool": disk}, variables)


def test_unspecified_replicas_are_left_to_an_autoscaler(world):
    world.place = replace(world.place, replicas=None)
    world.run(ADOPTED)
    assert "replicas" not in predictors(world)[ONE.name]
    world.cluster.edit(
        SELDON_DEPLOYMENT, NAMESPACE, DEPLOYMENT, lambda body: body["spec"].update(replicas=4)
    )
    before = world.writes_of(ADOPTED)
    world.run(ADOPTED)
    assert (before, len(pods(world).workloads[f"{DEPLOYMENT}-{ONE.name}-0-model"].pods)) == (0, 4)


def test_autoscaled_replicas_are_not_reported_as_missing(three):
    def scale(body):
        for one in body["spec"]["predictors"]:
            one["componentSpecs"] = [{"hpaSpec": {"minReplicas": 1, "maxReplicas": 9}}]

    three.cluster.edit(SELDON_DEPLOYMENT, NAMESPACE, DEPLOYMENT, scale)
    name = f"{DEPLOYMENT}-{ONE.name}-0-model"
    status = {"deploymentStatus": {name: {"replicas": 1, "availableReplicas": 1}}}
    three.cluster.paint(SELDON_DEPLOYMENT, NAMESPACE, DEPLOYMENT, status)
    three.watch()
    assert three.observe().waiting == {}


def test_an_externally_added_container_does_not_hide_the_replicas(adopted):
    def add(body):
        containers = [{"name": "model"}, {"name": "logs", "image": "logs:1"}]
        body["spec"]["predictors"][0]["componentSpecs"] = [{"spec": {"containers": containers}}]

    adopted.cluster.edit(SELDON_DEPLOYMENT, NAMESPACE, DEPLOYMENT, add)
    seen = adopted.run(ADOPTED)
    status = adopted.body(SELDON_DEPLOYMENT)["status"]["deploymentStatus"]
    assert list(status) == [f"{DEPLOYMENT}-{ONE.name}-0-model-logs"]
    assert (seen.ready, seen.waiting) == ({ONE.name}, {})


def test_a_candidate_that_is_starting_has_not_failed_because_another_crashes(adopted):
    adopted.run(PREPARING)
    adopted.painter.manner = Manner(load_seconds=5.0, failing={"models/a": "crash loop"})
    adopted.run(replace(PREPARING, candidate=THREE, epoch=3), turns=1)
    seen = adopted.observe()
    assert (seen.failed, THREE.name in seen.waiting) == ({}, True)


def test_a_rejected_candidate_is_started_again_by_its_next_attempt(adopted):
    adopted.run(replace(PREPARING, weight=50))
    adopted.painter.manner = Manner(load_seconds=2.0, failing={"models/b": "crash loop"})
    adopted.paint()
    adopted.run(replace(PREPARING, epoch=3), turns=2)
    adopted.run(DesiredTraffic(stable=ONE, epoch=4), turns=2)
    adopted.painter.manner = Manner(load_seconds=2.0)
    assert TWO.name in adopted.run(replace(PREPARING, epoch=5)).ready


def test_a_candidate_that_is_no_longer_progressing_has_failed(adopted):
    adopted.painter.manner = Manner(load_seconds=1.0, failing={"models/b": "crash loop"})
    seen = adopted.run(PREPARING)
    assert list(seen.failed) == [TWO.name]
    assert "no longer progressing" in seen.failed[TWO.name]
    assert ONE.name in seen.ready


def test_the_old_stable_stays_warm_until_the_bake_ends(adopted):
    adopted.run(replace(PREPARING, weight=100))
    seen = adopted.run(DesiredTraffic(stable=TWO, previous=ONE, epoch=3), turns=2)
    assert seen.routes == only(TWO.name)
    assert seen.ready == {ONE.name, TWO.name}
    back = adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=4), turns=2)
    assert back.routes == only(ONE.name)


def test_a_promotion_restarts_no_pod(adopted):
    """Stable comes first, and the order of predictors determines their unspecified fields."""
    adopted.run(replace(PREPARING, weight=100))
    before = {name: one.pods for name, one in pods(adopted).workloads.items()}
    adopted.run(DesiredTraffic(stable=TWO, previous=ONE, epoch=3), turns=2)
    assert list(predictors(adopted)) == [TWO.name, ONE.name]
    assert {name: one.pods for name, one in pods(adopted).workloads.items()} == before


def test_a_deleted_deployment_leaves_nothing(adopted):
    assert adopted.run(DesiredTraffic(epoch=2), turns=2).routes == Routes()
    assert adopted.names(SELDON_DEPLOYMENT) == []
    assert adopted.names(VIRTUAL_SERVICE) == []


def test_a_manually_edited_weight_is_detected_and_restored(adopted):
    adopted.run(replace(PREPARING, weight=10))

    def edit(body):
        for one, share in zip(body["spec"]["predictors"], (60, 40), strict=True):
            one["traffic"] = share

    adopted.cluster.edit(SELDON_DEPLOYMENT, NAMESPACE, DEPLOYMENT, edit)
    adopted.paint()
    assert adopted.observe().routes == Routes(weights={ONE.name: 60, TWO.name: 40})
    seen = adopted.run(replace(PREPARING, weight=10), turns=2)
    assert seen.routes == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_externally_added_predictor_fields_are_preserved(adopted):
    def default(body):
        for one in body["spec"]["predictors"]:
            container = {"name": "model", "image": "sluice:1", "ports": [PORT]}
            one["componentSpecs"][0]["spec"] = {"containers": [container]}
            one["graph"]["endpoint"] = {"httpPort": 9000, "type": "REST"}

    adopted.cluster.edit(SELDON_DEPLOYMENT, NAMESPACE, DEPLOYMENT, default)
    adopted.watch()
    assert adopted.writes_of(ADOPTED) == 0
    adopted.place = replace(adopted.place, memory="1Gi")
    assert adopted.writes_of(ADOPTED) == 1
    container = predictors(adopted)[ONE.name]["componentSpecs"][0]["spec"]["containers"][0]
    assert container["image"] == "sluice:1"
    assert container["resources"]["limits"] == {"memory": "1Gi"}
    adopted.watch()
    assert adopted.writes_of(ADOPTED) == 0


def test_a_stale_write_conflicts_and_an_older_epoch_is_rejected(adopted):
    adopted.run(PREPARING)
    adopted.cluster.paint(SELDON_DEPLOYMENT, NAMESPACE, DEPLOYMENT, {"state": "Creating"})
    assert adopted.route(replace(PREPARING, weight=10, epoch=3)).startswith("ConflictError")
    adopted.run(replace(PREPARING, weight=10, epoch=3), turns=1)
    with raises(ConflictError, "StaleTrafficUpdate", 2):
        adopted.engine().route(DEPLOYMENT, PREPARING)
    annotations = adopted.body(SELDON_DEPLOYMENT)["metadata"]["annotations"]
    assert annotations["sluice.dev/epoch"] == "3"


def test_ambassador_is_rejected_where_it_would_split_traffic_evenly():
    world = SeldonWorld(dialect=V1, backend=Backend(ingress="Ambassador"))
    assert world.route(ADOPTED) == ""
    with raises(
        UnsupportedRoutingError, "UnsupportedZeroWeight", "backend.ingress", "Ambassador", TWO.name
    ):
        world.engine().route(DEPLOYMENT, PREPARING)
    assert traffic(world) == {ONE.name: 100}


def test_a_missing_kind_is_reported_with_what_to_install(world):
    world.cluster.uninstall(SELDON_DEPLOYMENT)
    assert_message(
        world.route(ADOPTED), "KindNotInstalledError", "Seldon Core 1", "SeldonDeployment"
    )


def test_long_names_are_found_under_their_digests():
    name = "a-deployment-with-quite-a-long-name-of-45-xxx"
    world = SeldonWorld(dialect=V1)
    world.place = replace(world.place, deployment=name)
    long = replace(ONE, name=f"{name}-aaaaaaaa")
    for _ in range(5):
        world.engine().route(name, DesiredTraffic(stable=long, epoch=1))
        world.paint()
    seen = world.engine().observe(name)
    assert seen.ready == {long.name}
    assert seen.routes == only(long.name)


def test_the_old_predictor_keeps_all_traffic_until_the_new_stable_is_ready(adopted):
    adopted.cluster.edit(
        SELDON_DEPLOYMENT,
        NAMESPACE,
        DEPLOYMENT,
        lambda body: body["spec"]["predictors"][0].update(traffic=7),
    )
    adopted.watch()
    other = DesiredTraffic(stable=TWO, epoch=2)
    adopted.route(other)
    assert traffic(adopted) == {TWO.name: 0, ONE.name: 100}
    adopted.run(other)
    assert traffic(adopted) == {TWO.name: 100}
