"""Sluice's engine on Seldon, from the first revision to the deletion."""

from collections.abc import Callable, Iterator

import pytest
from sluice_core.api.v1alpha1 import Backend, Isolation
from sluice_core.types import DesiredTraffic, Routes
from sluice_kube.errors import ConflictError
from sluice_kube.resources import SELDON_EXPERIMENT, SELDON_MODEL, SELDON_SERVER
from support.eventually import eventually
from support.messages import assert_message
from support.seldon.double_engine import Driven
from support.seldon.double_world import (
    BACK_SECONDS,
    GIVE_UP_SECONDS,
    PAIR_CAPABILITY,
    SETTLE_SECONDS,
    Pair,
    SeldonWorld,
)

OK, NOT_FOUND = 200, 404
MANY, FEW = 300, 20
DEVIATIONS = 5
REQUESTS = "seldon_model_infer_total"


@pytest.fixture
def driven(world: SeldonWorld) -> Iterator[Driven]:
    driven = Driven(world=world)
    yield driven
    driven.report.close()


def test_the_first_revision_serves_the_deployments_requests(driven: Driven):
    one = driven.revision("a")
    driven.settle(DesiredTraffic(stable=one))
    assert driven.world.count(FEW, driven.name) == {one.name: FEW}
    assert driven.world.ask(path=driven.name).by == one.name


def test_a_candidate_gets_its_share_and_the_reported_routes_match(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=25))
    found, expected = driven.world.count(MANY, driven.name)[two.name], MANY * 0.25
    assert abs(found - expected) <= DEVIATIONS * (expected * 0.75) ** 0.5


def test_moving_the_weight_fails_no_request(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    with driven.world.load(driven.name) as answers:
        for weight in (5, 50, 100, 20):
            driven.settle(DesiredTraffic(stable=one, candidate=two, weight=weight))
    assert {answer.status for answer in answers} == {OK}


def test_a_rollback_leaves_the_candidate_without_any_route(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))
    pinned = f":{two.name}_1:"
    assert driven.world.ask(driven.name, sticky=pinned).by == two.name
    driven.settle(DesiredTraffic(stable=one, candidate=two))
    assert driven.world.count(FEW, driven.name) == {one.name: FEW}
    assert driven.world.ask(driven.name, sticky=pinned).status == NOT_FOUND


def test_a_rollback_fails_no_request_of_unpinned_clients(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))
    with driven.world.load(driven.name) as answers:
        driven.settle(DesiredTraffic(stable=one))
        eventually(lambda: not _left(driven, DesiredTraffic(stable=one), two.name), SETTLE_SECONDS)
    assert {answer.status for answer in answers} == {OK}


def test_a_mirrored_candidate_gets_copies_and_responds_to_no_client(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, mirror=100))
    assert driven.world.count(FEW, driven.name) == {one.name: FEW}
    eventually(lambda: driven.world.metric(REQUESTS, model_internal=f"{two.name}_1") == FEW)


def test_a_candidate_that_is_not_ready_gets_no_traffic(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b", load_seconds=3)
    driven.settle(DesiredTraffic(stable=one))
    wanted = DesiredTraffic(stable=one, candidate=two, weight=50, epoch=driven.epoch + 1)
    seen = driven.tell(wanted)
    assert two.name not in seen.ready
    assert two.name not in driven.experiment()
    assert driven.world.count(FEW, driven.name) == {one.name: FEW}
    driven.settle(wanted)


def test_a_candidate_that_cannot_be_loaded_is_reported_as_failed(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b", load_error="the file is broken")
    driven.settle(DesiredTraffic(stable=one))
    wanted = DesiredTraffic(stable=one, candidate=two, weight=50, epoch=driven.epoch + 1)
    eventually(lambda: two.name in driven.tell(wanted).failed, GIVE_UP_SECONDS, every=0.2)
    assert driven.world.count(FEW, driven.name) == {one.name: FEW}


def test_a_promotion_fails_no_request_and_ends_with_the_new_revision_alone(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    with driven.world.load(driven.name) as answers:
        driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))
        driven.settle(DesiredTraffic(stable=one, candidate=two, weight=100))
        driven.settle(DesiredTraffic(stable=two, previous=one))
        driven.settle(DesiredTraffic(stable=two))
        eventually(lambda: not _left(driven, DesiredTraffic(stable=two), one.name), SETTLE_SECONDS)
        eventually(lambda: _entry_uri(driven) == two.uri, SETTLE_SECONDS)
        driven.settle(DesiredTraffic(stable=two))
    assert {answer.status for answer in answers} == {OK}
    assert driven.world.count(FEW, driven.name) == {two.name: FEW}


def test_seldons_fallback_route_is_reported(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))
    driven.world.delete(SELDON_MODEL, two.name)
    fallback = Routes(weights={driven.name: 100})
    eventually(lambda: driven.engine.observe(driven.name).routes == fallback, SETTLE_SECONDS)
    assert driven.world.ask(driven.name).status == OK
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))


@pytest.mark.parametrize("edit", ["weights", "mirror", "default"])
def test_a_manual_edit_of_an_experiment_is_reverted(driven: Driven, edit: str):
    one, two = driven.revision("a"), driven.revision("b")
    wanted = DesiredTraffic(stable=one, candidate=two, weight=10)
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(wanted)
    driven.world.edit(SELDON_EXPERIMENT, driven.name, _edits(driven, one.name)[edit])
    driven.settle(wanted)
    assert driven.experiment() == {driven.name: 0, one.name: 90, two.name: 10}


def test_a_third_revision_replaces_the_second_candidate(driven: Driven):
    one, two, three = (driven.revision(letter) for letter in "abc")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=three, weight=50))
    assert set(driven.world.count(FEW * 2, driven.name)) == {one.name, three.name}


def test_desired_traffic_with_an_old_epoch_is_rejected(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))
    driven.watch()
    with pytest.raises(ConflictError):
        driven.engine.route(driven.name, DesiredTraffic(stable=one, epoch=1))


def test_a_deleted_deployment_leaves_nothing_behind(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))
    gone = DesiredTraffic(epoch=driven.epoch + 1)
    eventually(lambda: not _left(driven, gone), SETTLE_SECONDS, every=0.1)
    assert driven.world.ask(driven.name).status == NOT_FOUND
    assert driven.experiment() == {}


def test_unchanged_traffic_is_written_once(driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    wanted = DesiredTraffic(stable=one, candidate=two, weight=50)
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(wanted)
    before = _versions(driven)
    for _ in range(5):
        driven.tell(wanted)
    assert _versions(driven) == before


def test_weights_move_again_once_the_scheduler_is_back(scheduler: SeldonWorld, driven: Driven):
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50))
    scheduler.stop_scheduler()
    wanted = DesiredTraffic(stable=one, candidate=two, weight=20, epoch=driven.epoch + 1)
    seen = driven.tell(wanted)
    assert seen.routes is None or seen.routes.weights[two.name] == 50
    scheduler.start_scheduler()
    driven.settle(wanted, BACK_SECONDS)


def test_an_isolated_candidate_has_its_own_server(world: SeldonWorld):
    driven = Driven(world=world, backend=Backend(isolation=Isolation.SERVER))
    one, two = driven.revision("a"), driven.revision("b")
    driven.settle(DesiredTraffic(stable=one))
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50), GIVE_UP_SECONDS)
    eventually(lambda: world.status(SELDON_SERVER, two.name)["loadedModels"] > 0, SETTLE_SECONDS)
    assert set(world.count(FEW, driven.name)) == {one.name, two.name}
    driven.settle(DesiredTraffic(stable=one))
    eventually(lambda: not _serves(driven, DesiredTraffic(stable=one), two.name), SETTLE_SECONDS)
    driven.report.close()


@pytest.fixture
def paired(world: SeldonWorld, pair: Pair) -> Iterator[Driven]:
    """A deployment on a two-Pod Server that requests more replicas than the Pods can hold."""
    backend = Backend(server=pair.name)
    driven = Driven(world=world, backend=backend, replicas=5, capability=PAIR_CAPABILITY)
    yield driven
    driven.report.close()


def test_more_replicas_than_capacity_fail_no_request_and_are_reported(paired: Driven):
    one = paired.revision("a")
    paired.settle(DesiredTraffic(stable=one))
    with paired.world.load(paired.name) as answers:
        for _ in range(5):
            paired.tell(DesiredTraffic(stable=one))
        assert paired.world.count(FEW, paired.name) == {one.name: FEW}
    assert {answer.status for answer in answers} == {OK}
    server = paired.backend.server
    limit = paired.engine.observe(paired.name).limit
    assert_message(limit, f"Server {server}", 2, mask=[server])


def test_revisions_keep_serving_while_one_model_server_is_down(paired: Driven, pair: Pair):
    one, two = paired.revision("a"), paired.revision("b")
    wanted = DesiredTraffic(stable=one, candidate=two, weight=50)
    paired.settle(DesiredTraffic(stable=one))
    paired.settle(wanted)
    pair.stop(0)
    if paired.world.release.keeps_server:  # otherwise the only replica moves immediately
        eventually(lambda: not _is_calm(paired, wanted), SETTLE_SECONDS)
    both = {one.name, two.name}
    eventually(
        lambda: _answers(paired, wanted) and set(paired.world.count(FEW, paired.name)) == both,
        SETTLE_SECONDS,
    )


def _is_calm(driven: Driven, wanted: DesiredTraffic) -> bool:
    """Whether Seldon itself reports everything as healthy."""
    names = (driven.name, *(revision.name for revision in wanted.revisions))
    return all(driven.world.is_true(SELDON_MODEL, name) for name in names)


def _answers(driven: Driven, wanted: DesiredTraffic) -> bool:
    """Whether the engine observes every revision serving with its desired traffic."""
    seen = driven.tell(wanted)
    return seen.ready >= {one.name for one in wanted.revisions} and seen.routes == wanted.routes


def _left(driven: Driven, wanted: DesiredTraffic, model: str = "") -> bool:
    """Whether a given Model, or any Model, still exists after one more reconciliation."""
    driven.tell(wanted)
    found = driven.models()
    return model in found if model else bool(found)


def _serves(driven: Driven, wanted: DesiredTraffic, server: str) -> bool:
    """Whether a Server still exists after one more reconciliation."""
    driven.tell(wanted)
    world = driven.world
    return world.cluster.get(SELDON_SERVER, world.namespace, server) is not None


def _entry_uri(driven: Driven) -> str:
    body = driven.world.cluster.get(SELDON_MODEL, driven.world.namespace, driven.name)
    return str(body["spec"]["storageUri"]) if body else ""


def _edits(driven: Driven, stable: str) -> dict[str, Callable[[dict], None]]:
    """Return manual edits of an Experiment, by name."""

    def weights(body: dict) -> None:
        body["spec"]["candidates"][-1]["weight"] = 70

    def mirror(body: dict) -> None:
        last = body["spec"]["candidates"].pop()
        body["spec"]["mirror"] = {"name": last["name"], "percent": 100}

    def default(body: dict) -> None:
        body["spec"]["default"] = stable

    return {"weights": weights, "mirror": mirror, "default": default}


def _versions(driven: Driven) -> dict[str, str]:
    driven.watch()
    owned = [
        b for kind in V2_KINDS for b in driven.world.cluster.list(kind, driven.world.namespace)
    ]
    mine = [body["metadata"] for body in owned if body["metadata"]["name"].startswith(driven.name)]
    return {f"{m['name']}-{m['uid']}": m["resourceVersion"] for m in mine}


V2_KINDS = (SELDON_MODEL, SELDON_EXPERIMENT)
