"""The Seldon Core 2 engine, driven through the API server interface with a simulated Seldon."""

from dataclasses import replace

import pytest
from sluice_core.api.v1alpha1 import Backend
from sluice_core.types import DesiredTraffic, Routes
from sluice_kube.errors import ConflictError
from sluice_kube.resources import DEPLOYMENT_LABEL, SELDON_EXPERIMENT, SELDON_MODEL
from support.messages import assert_message, raises
from support.seldon.states import Manner
from support.seldon.world import DEPLOYMENT, NAMESPACE, ONE, TWO, SeldonWorld, only

UNUSED_ANNOTATION = "sluice.dev/unused-since"
ADOPTED = DesiredTraffic(stable=ONE, epoch=1)


@pytest.fixture(params=["2.6.0", "2.10.2"])
def world(request):
    return SeldonWorld(manner=Manner(version=request.param, load_seconds=2.0))


@pytest.fixture
def adopted(world):
    world.run(ADOPTED)
    assert world.observe().routes == only(ONE.name)
    return world


def candidates(world):
    spec = world.body(SELDON_EXPERIMENT)["spec"]
    return {one["name"]: one["weight"] for one in spec["candidates"]}


def test_the_first_model_is_adopted_with_three_objects(world):
    assert world.writes_of(ADOPTED) == 3
    world.run(ADOPTED)
    assert world.names(SELDON_MODEL) == [DEPLOYMENT, ONE.name]
    assert candidates(world) == {DEPLOYMENT: 0, ONE.name: 100}
    assert world.observe().ready == {ONE.name}


def test_the_experiment_lists_only_the_entry_until_a_revision_is_ready(world):
    world.route(ADOPTED)
    assert candidates(world) == {DEPLOYMENT: 100}


def test_unchanged_desired_traffic_causes_no_requests(adopted):
    before = adopted.cluster.requests.copy()
    for _ in range(5):
        adopted.engine().route(DEPLOYMENT, ADOPTED)
        adopted.observe()
    assert adopted.cluster.requests == before


def test_a_step_costs_one_write(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    assert adopted.writes_of(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=3)) == 1
    adopted.paint()
    assert adopted.observe().routes == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_a_candidate_that_is_not_ready_is_not_listed(adopted):
    early = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2)
    adopted.route(early)
    assert candidates(adopted) == {DEPLOYMENT: 0, ONE.name: 100}
    assert adopted.run(early).routes == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_a_mirror_names_the_candidate_only_as_mirror(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    seen = adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, mirror=20, epoch=3), turns=2)
    assert seen.routes == Routes(weights={ONE.name: 100}, mirror={TWO.name: 20})
    seen = adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=5, epoch=4), turns=2)
    assert seen.routes == Routes(weights={ONE.name: 95, TWO.name: 5})
    assert not adopted.body(SELDON_EXPERIMENT)["spec"].get("mirror")


def test_a_rollback_unlists_the_candidate_in_one_write(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=50, epoch=2))
    assert adopted.writes_of(DesiredTraffic(stable=ONE, candidate=TWO, epoch=3)) == 1
    assert candidates(adopted) == {DEPLOYMENT: 0, ONE.name: 100}


def test_a_rollback_does_not_wait_for_readiness(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=50, epoch=2))
    adopted.painter.broken |= {ONE.name, TWO.name}
    adopted.paint()
    assert adopted.observe().ready == frozenset()
    adopted.route(DesiredTraffic(stable=ONE, candidate=TWO, epoch=3))
    assert candidates(adopted) == {DEPLOYMENT: 0, ONE.name: 100}


def test_the_entry_serves_when_the_old_stable_is_unavailable_for_an_undo(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=100, epoch=2))
    adopted.run(DesiredTraffic(stable=TWO, previous=ONE, epoch=3), turns=2)
    adopted.painter.broken.add(ONE.name)
    adopted.paint()
    adopted.route(DesiredTraffic(stable=ONE, candidate=TWO, epoch=4))
    assert candidates(adopted) == {DEPLOYMENT: 100}


def test_the_entry_follows_stable_only_after_the_bake_and_not_while_traffic_moves(adopted):
    def carried():
        return adopted.body(SELDON_MODEL)["spec"]["storageUri"]

    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=100, epoch=2))
    assert carried() == ONE.uri
    adopted.run(DesiredTraffic(stable=TWO, previous=ONE, epoch=3))
    assert carried() == ONE.uri
    adopted.run(DesiredTraffic(stable=TWO, epoch=4))
    assert carried() == TWO.uri


def test_routes_are_uninterrupted_while_the_entry_is_updated(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=100, epoch=2))
    for _ in range(12):
        adopted.route(DesiredTraffic(stable=TWO, epoch=3))
        adopted.paint(0.5)
        assert adopted.observe().routes == only(TWO.name)


def test_a_revision_is_pruned_a_while_after_its_last_route(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    over = DesiredTraffic(stable=ONE, epoch=3)
    adopted.run(over, turns=2)
    assert UNUSED_ANNOTATION in adopted.body(SELDON_MODEL, TWO.name)["metadata"]["annotations"]
    adopted.run(over)
    assert adopted.names(SELDON_MODEL) == [DEPLOYMENT, ONE.name]
    assert not adopted.engine().pending_work(over)


def test_an_unused_mark_from_the_future_is_reset(adopted):
    """The clock of the operator that set the mark was ahead."""
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    over, ahead = DesiredTraffic(stable=ONE, epoch=3), 600
    adopted.seconds += ahead
    adopted.run(over, turns=2)
    assert TWO.name in adopted.names(SELDON_MODEL)
    adopted.seconds -= ahead
    adopted.run(over)
    assert adopted.names(SELDON_MODEL) == [DEPLOYMENT, ONE.name]


def test_nothing_is_pruned_while_the_router_names_it_or_cannot_be_read(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    adopted.painter.manner = Manner(load_seconds=2.0, route_seconds=60.0)
    over = DesiredTraffic(stable=ONE, epoch=3)
    assert adopted.run(over).routes == Routes(weights={ONE.name: 90, TWO.name: 10})
    assert TWO.name in adopted.names(SELDON_MODEL)
    adopted.seconds += 60
    adopted.painter.unreadable = "Envoy is away"
    adopted.run(over)
    assert TWO.name in adopted.names(SELDON_MODEL)


def test_a_revision_that_is_needed_again_loses_its_unused_mark(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    adopted.run(DesiredTraffic(stable=ONE, epoch=3), turns=2)
    seen = adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=4), turns=2)
    assert TWO.name in seen.ready
    assert UNUSED_ANNOTATION not in adopted.body(SELDON_MODEL, TWO.name)["metadata"]["annotations"]


def test_deleting_a_deployment_removes_its_traffic_first_and_then_its_models(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    gone = DesiredTraffic(epoch=3)
    assert adopted.writes_of(gone) == 1
    adopted.paint()
    assert adopted.names(SELDON_EXPERIMENT) == []
    assert adopted.names(SELDON_MODEL) == [DEPLOYMENT, ONE.name, TWO.name]
    assert adopted.run(gone).routes == Routes()
    assert adopted.names(SELDON_MODEL) == []


def test_a_manually_edited_experiment_is_detected_and_restored(adopted):
    def edit(body):
        body["spec"]["candidates"][1]["weight"] = 50
        body["spec"]["candidates"].append({"name": "somebody", "weight": 50})

    adopted.cluster.edit(SELDON_EXPERIMENT, NAMESPACE, DEPLOYMENT, edit)
    adopted.paint()
    assert adopted.observe().routes == only(DEPLOYMENT)
    assert adopted.run(ADOPTED, turns=2).routes == only(ONE.name)
    assert candidates(adopted) == {DEPLOYMENT: 0, ONE.name: 100}


def test_a_manually_deleted_experiment_is_recreated(adopted):
    adopted.cluster.delete(SELDON_EXPERIMENT, NAMESPACE, DEPLOYMENT)
    adopted.paint()
    assert adopted.run(ADOPTED, turns=3).routes == only(ONE.name)


def test_a_manually_edited_model_is_not_ready_until_it_is_restored(adopted):
    adopted.cluster.edit(
        SELDON_MODEL, NAMESPACE, ONE.name, lambda body: body["spec"].update(storageUri="s3://evil")
    )
    adopted.paint()
    assert adopted.observe().ready == frozenset()
    assert adopted.run(ADOPTED).ready == {ONE.name}


def test_externally_added_fields_are_preserved(adopted):
    def edit(body):
        body["spec"]["resourceType"] = "model"
        body["metadata"]["annotations"]["team"] = "growth"

    adopted.cluster.edit(SELDON_EXPERIMENT, NAMESPACE, DEPLOYMENT, edit)
    adopted.paint()
    assert adopted.writes_of(ADOPTED) == 0
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    body = adopted.body(SELDON_EXPERIMENT)
    assert body["spec"]["resourceType"] == "model"
    assert body["metadata"]["annotations"]["team"] == "growth"


def test_the_same_memory_in_another_unit_causes_no_write():
    world = SeldonWorld()
    world.place = replace(world.place, memory="0.5Gi")
    world.run(ADOPTED)
    for name in (DEPLOYMENT, ONE.name):
        world.cluster.edit(
            SELDON_MODEL, NAMESPACE, name, lambda body: body["spec"].update(memory="512Mi")
        )
    world.run(ADOPTED)
    assert world.writes_of(ADOPTED) == 0


def test_a_model_that_fails_to_load_reports_the_reason(world):
    world.painter.manner = Manner(load_seconds=1.0, failing={"models/b": "digest differs"})
    world.run(ADOPTED)
    seen = world.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    assert seen.failed == {TWO.name: "ModelFailed: digest differs"}
    assert seen.routes == only(ONE.name)


def test_every_revision_is_loaded_by_the_server_that_the_spec_names():
    world = SeldonWorld(backend=Backend(server="gpu"))
    world.run(ADOPTED)
    assert {body["spec"]["server"] for body in world.cluster.list(SELDON_MODEL)} == {"gpu"}


def test_a_write_from_a_stale_copy_conflicts_and_succeeds_on_retry(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    adopted.cluster.paint(SELDON_EXPERIMENT, NAMESPACE, DEPLOYMENT, {"conditions": []})
    step = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=3)
    assert adopted.route(step).startswith("ConflictError: ")
    assert candidates(adopted) == {DEPLOYMENT: 0, ONE.name: 100}
    assert adopted.route(step) == ""
    assert candidates(adopted) == {DEPLOYMENT: 0, ONE.name: 90, TWO.name: 10}


def test_a_former_leader_cannot_restore_an_older_epoch(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=50, epoch=2))
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=3), turns=2)
    outdated = DesiredTraffic(stable=ONE, candidate=TWO, weight=50, epoch=2)
    with raises(ConflictError, "StaleTrafficUpdate", "churn", 2):
        adopted.engine().route(DEPLOYMENT, outdated)
    assert adopted.observe().routes == only(ONE.name)
    assert adopted.engine().epoch == 3


def test_a_newer_epoch_fences_even_before_its_traffic_can_be_applied(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2), turns=1)
    adopted.route(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=3))
    annotations = adopted.body(SELDON_EXPERIMENT)["metadata"]["annotations"]
    assert annotations["sluice.dev/epoch"] == "3"
    assert candidates(adopted) == {DEPLOYMENT: 0, ONE.name: 100}


def test_a_recreated_deployment_adopts_the_leftover_objects(adopted):
    adopted.run(DesiredTraffic(stable=ONE, epoch=9), turns=2)
    adopted.place = replace(adopted.place, owner_uid="uid-2")
    assert adopted.engine().epoch == -1
    assert adopted.run(ADOPTED).routes == only(ONE.name)
    owners = [
        body["metadata"]["ownerReferences"][0]["uid"] for body in adopted.cluster.list(SELDON_MODEL)
    ]
    assert owners == ["uid-2", "uid-2"]


def test_a_one_minute_seldon_outage_loses_nothing(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    adopted.painter.away = True
    step = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=3)
    assert adopted.run(step, turns=60).routes == only(ONE.name)
    adopted.painter.away = False
    assert adopted.run(step, turns=2).routes == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_an_unreadable_router_gives_an_error_instead_of_routes(adopted):
    adopted.painter.unreadable = "Envoy at http://mesh:9003: nonsense"
    seen = adopted.observe()
    assert seen.routes is None
    assert seen.error == "Envoy at http://mesh:9003: nonsense"
    assert seen.ready == {ONE.name}


def test_new_memory_waits_for_the_end_of_the_attempt(adopted):
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2))
    adopted.place = replace(adopted.place, memory="2Gi", replicas=3)
    during = adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=20, epoch=3))
    assert during.ready == {ONE.name, TWO.name}
    assert "memory" not in adopted.body(SELDON_MODEL, ONE.name)["spec"]
    adopted.run(DesiredTraffic(stable=ONE, epoch=4))
    assert adopted.body(SELDON_MODEL, ONE.name)["spec"]["memory"] == "2Gi"
    assert adopted.body(SELDON_MODEL)["spec"]["replicas"] == 3


def test_every_object_has_owner_labels_and_an_owner_reference(adopted):
    for kind in (SELDON_MODEL, SELDON_EXPERIMENT):
        for body in adopted.cluster.list(kind):
            labels = body["metadata"]["labels"]
            assert labels[DEPLOYMENT_LABEL] == DEPLOYMENT
            assert labels["app.kubernetes.io/managed-by"] == "sluice"
            assert body["metadata"]["ownerReferences"][0]["uid"] == "uid-1"


def test_pending_work_is_reported(adopted):
    engine = adopted.engine()
    assert engine.pending_work(ADOPTED) == ""
    preparing = DesiredTraffic(stable=ONE, candidate=TWO, epoch=2)
    assert_message(engine.pending_work(preparing), TWO.name, "Experiment churn")
    adopted.run(preparing, turns=2)
    assert_message(engine.pending_work(preparing), TWO.name, "ModelProgressing")
    assert_message(engine.pending_work(ADOPTED), TWO.name)
