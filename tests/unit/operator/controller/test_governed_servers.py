"""A GovernancePolicy is enforced for a server, or holds it with a remedy."""

import pytest
from sluice_core.api.v1alpha1 import Spec
from sluice_operator.controller.server_limits import describe_exposure
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status
from support.operator.governed import GovernedWorld
from support.rollout.clearance import digest_of

SERVER = {"version": "1", "response": {"prediction": "p"}, "allowMirroring": True}
URL = SERVER | {"url": "http://churn.invalid"}
DIGEST = digest_of("v1")
IMAGE = SERVER | {"image": f"registry.invalid/churn@{DIGEST}", "port": 80, "digest": DIGEST}


def deploy(model, **policy):
    world = GovernedWorld()
    world.govern(**policy)
    world.deploy("v1", model=model)
    world.run(3)
    return world


@pytest.mark.parametrize(
    ("model", "policy", "remedy"),
    [(URL, {}, "use model.image"), (IMAGE, {"classes": {}}, "only a model package has")],
)
def test_a_requirement_that_a_server_cannot_meet_holds_it(model, policy, remedy):
    world = deploy(model, **policy)
    world.approve("v1")
    world.run(5)
    assert not world.loaded
    assert any(remedy in one["message"] for one in world.governance["requirements"])


def test_the_approval_of_an_image_covers_its_settings():
    world = deploy(IMAGE)
    assert not world.loaded
    world.approve("v1")
    world.until(lambda: world.stable)
    world.deploy("v1", model=IMAGE | {"port": 81})
    world.start()
    world.run(5)
    assert len(world.world.running) == 1
    assert world.governance["stable"]["state"] == "Approved"
    world.approve("v1")
    world.until(lambda: world.status["stable"]["server"]["port"] == 81)
    assert set(world.replays()) == {True}


def test_the_approval_of_an_image_does_not_cover_its_baseline():
    baseline = {"version": "0", "image": f"registry.invalid/churn@{digest_of('v0')}"}
    world = deploy(IMAGE | {"baseline": baseline})
    world.approve("v1")
    world.run(5)
    assert not world.loaded
    assert world.governance["digest"] == digest_of("v0")


def test_the_status_names_what_is_not_checked():
    world = deploy(URL)
    assert "model.version" in world.condition("ChecksLimited")["message"]
    assert "model.sample" in world.condition("ChecksLimited")["message"]
    world.deploy("v1", model=IMAGE | {"sample": "s3://models/sample", "request": {"rows": "@"}})
    world.run(2)
    assert "model.version" not in world.condition("ChecksLimited")["message"]
    assert "model.sample" not in world.condition("ChecksLimited")["message"]


@pytest.mark.parametrize(
    ("credentials", "access", "is_open"),
    [
        (None, None, False),
        (None, {"anonymous": True}, True),
        ("Secret", None, True),
        ("Secret", {"anonymous": True}, True),
        ("Secret", {"tokens": {}}, False),
        ("Caller", None, False),
    ],
)
def test_the_status_reports_a_secret_that_signs_in_every_caller(credentials, access, is_open):
    model = URL | {"secretName": "key", "request": {"credentials": credentials}}
    spec = Spec.model_validate({"model": model, "access": access, "strategy": {"type": "Shadow"}})
    status = Status(deployment="churn", stable=build_revision("churn", spec))
    assert [one.type for one in describe_exposure(spec, status)] == ["ServerOpen"] * is_open
