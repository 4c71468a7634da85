"""Errors that prevent the engine from writing, and how they are reported."""

import pytest
from sluice_core.types import DesiredTraffic
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import SELDON_EXPERIMENT, SELDON_MODEL
from sluice_operator.backend.interface import ModelUnknownError, NameTakenError, StorageUnknownError
from support.kube.faults import FaultPlan, FaultyCluster
from support.messages import assert_message
from support.seldon.states import Manner
from support.seldon.world import DEPLOYMENT, NAMESPACE, ONE, THREE, TWO, SeldonWorld, only

ADOPTED = DesiredTraffic(stable=ONE, epoch=1)


@pytest.fixture(params=["2.6.0", "2.10.2"])
def world(request):
    return SeldonWorld(manner=Manner(version=request.param, load_seconds=2.0))


@pytest.fixture
def adopted(world):
    world.run(ADOPTED)
    return world


def candidates(world):
    spec = world.body(SELDON_EXPERIMENT)["spec"]
    return {one["name"]: one["weight"] for one in spec["candidates"]}


def test_a_foreign_model_with_the_same_name_is_not_modified(world):
    metadata = {"namespace": NAMESPACE, "name": DEPLOYMENT}
    world.cluster.create(SELDON_MODEL, {"metadata": metadata, "spec": {"storageUri": "s3://x"}})
    for _ in range(2):  # detected by the first write, then found in the cache
        said = world.route(ADOPTED)
        assert_message(said, "Model shop/churn")
        assert said.startswith(NameTakenError.__name__)
        world.watch()
    assert world.body(SELDON_MODEL)["spec"] == {"storageUri": "s3://x"}


def test_a_freed_name_is_used(world):
    metadata = {"namespace": NAMESPACE, "name": DEPLOYMENT}
    world.cluster.create(SELDON_MODEL, {"metadata": metadata, "spec": {"storageUri": "s3://x"}})
    assert world.route(ADOPTED).startswith(NameTakenError.__name__)
    world.cluster.delete(SELDON_MODEL, NAMESPACE, DEPLOYMENT)  # no watch reports this
    assert world.route(ADOPTED) == ""
    assert world.run(ADOPTED).routes == only(ONE.name)


def test_a_name_freed_since_the_last_list_is_used(world):
    """A list contains all Models, but the watch reports only those with our label."""
    metadata = {"namespace": NAMESPACE, "name": DEPLOYMENT}
    world.cluster.create(SELDON_MODEL, {"metadata": metadata, "spec": {"storageUri": "s3://x"}})
    world.watch()
    assert world.route(ADOPTED).startswith(NameTakenError.__name__)
    world.cluster.delete(SELDON_MODEL, NAMESPACE, DEPLOYMENT)
    assert world.route(ADOPTED) == ""


def test_another_experiment_on_the_entry_model_is_reported(world):
    metadata = {"namespace": NAMESPACE, "name": "by-hand"}
    spec = {"default": DEPLOYMENT, "candidates": [{"name": DEPLOYMENT, "weight": 1}]}
    world.cluster.create(SELDON_EXPERIMENT, {"metadata": metadata, "spec": spec})
    assert_message(world.route(ADOPTED), "NameTakenError", "Experiment shop/by-hand", "churn")
    assert world.names(SELDON_EXPERIMENT) == ["by-hand"]


def test_an_unknown_model_does_not_block_traffic_to_other_revisions(adopted):
    def resolve(revision):
        if revision == THREE:
            raise ModelUnknownError(f"{revision.uri}: no such model")
        return revision.uri

    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=50, epoch=2))
    adopted.resolve = resolve
    said = adopted.route(DesiredTraffic(stable=ONE, candidate=THREE, epoch=3))
    assert said == "ModelUnknownError: s3://models/c: no such model"
    assert candidates(adopted) == {DEPLOYMENT: 0, ONE.name: 100}


def test_the_revision_that_cannot_be_found_is_named(adopted):
    def resolve(revision):
        raise StorageUnknownError("the registry is away")

    adopted.resolve = resolve
    with pytest.raises(StorageUnknownError) as error:
        adopted.engine().route(DEPLOYMENT, DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    assert error.value.revision == TWO.name


def test_a_write_without_a_response_is_reported_before_other_errors(adopted):
    """The write may still take effect, so the caller must verify it before deciding again."""

    def resolve(revision):
        raise ModelUnknownError("no such model")

    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=50, epoch=2))
    adopted.resolve = resolve
    adopted.cluster = FaultyCluster(adopted.cluster, FaultPlan(late=1.0))
    with pytest.raises(UnavailableError):
        adopted.engine().route(DEPLOYMENT, DesiredTraffic(stable=ONE, candidate=THREE, epoch=3))


def test_a_model_is_looked_up_once(adopted):
    asked = []
    adopted.resolve = lambda revision: asked.append(revision.name) or "s3://found"
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=3))
    assert asked == [TWO.name]
    assert adopted.body(SELDON_MODEL, TWO.name)["spec"]["storageUri"] == "s3://found"


def test_a_missing_kind_is_reported_with_what_to_install(world):
    world.cluster.uninstall(SELDON_EXPERIMENT)
    assert_message(
        world.route(ADOPTED),
        "KindNotInstalledError",
        "Seldon Core 2",
        "Experiment",
        "mlops.seldon.io/v1alpha1",
        "spec.backend.type",
        "SeldonV1",
    )


def test_a_missing_permission_is_reported(world):
    world.cluster.forbid("create", SELDON_EXPERIMENT)
    said = world.route(ADOPTED)
    assert said.startswith("ForbiddenError: Experiment shop/churn:")
    assert "create" in said


def test_an_api_server_rejection_is_reported_with_the_object(adopted):
    adopted.cluster._admission = lambda kind, body: "spec.candidates: too many"
    said = adopted.route(DesiredTraffic(stable=ONE, candidate=TWO, epoch=2))
    assert said.startswith("InvalidError: ")
    assert_message(said, "Experiment shop/churn", "too many")


@pytest.mark.parametrize("role", ["candidate", "previous"])
def test_no_rollback_waits_for_the_lookup_of_a_standby(adopted, role):
    def resolve(revision):
        raise StorageUnknownError("the registry is away")

    adopted.run(DesiredTraffic(stable=ONE, candidate=TWO, weight=50, epoch=2))
    adopted.resolve = resolve
    assert adopted.route(DesiredTraffic(stable=ONE, standby=THREE, epoch=3, **{role: TWO})) == ""
    assert "is away" in adopted.route(DesiredTraffic(stable=ONE, standby=THREE, epoch=4))
