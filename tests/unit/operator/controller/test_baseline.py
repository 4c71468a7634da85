"""A new deployment starts with `model.baseline`, so that its model is judged."""

from sluice_kube.resources import MODEL_APPROVAL
from support.operator.governed import GovernedWorld
from support.rollout.clearance import OWNER, VALIDATOR, approval_body, digest_of

SERVER = {"version": "2", "response": {"prediction": "p"}, "allowMirroring": True}
OLD = {"version": "1", "url": "http://old.invalid"}
BOTH = SERVER | {"url": "http://new.invalid", "baseline": OLD}


def test_the_model_is_a_candidate_and_no_status_reports_an_early_outcome():
    world = GovernedWorld()
    world.deploy("", model=BOTH | {"request": {"serverPath": "/new"}})
    world.until(lambda: world.stable)
    assert world.status["stable"]["uri"] == "server://old.invalid#1"
    assert "serverPath" not in world.status["stable"]["server"]["request"]
    assert world.condition("Reconciling")["status"] == "True"
    world.until(lambda: len(world.status["history"]) == 2)
    assert [one["code"] == "FirstModel" for one in world.status["history"]] == [True, False]
    assert set(world.replays()) == {True}


def test_a_model_that_equals_its_baseline_has_no_rollout():
    world = GovernedWorld()
    world.deploy("", model=BOTH | OLD)
    world.run(30)
    assert (world.status["phase"], world.status["attempt"]) == ("Healthy", 1)


def test_the_approval_of_the_model_does_not_start_its_baseline():
    old, new = (f"registry.invalid/churn@{digest_of(one)}" for one in ("v1", "v2"))
    model = SERVER | {"image": new, "port": 80, "digest": digest_of("v2")}
    world = GovernedWorld()
    world.govern()
    world.deploy("", model=model | {"baseline": {"version": "1", "image": old}})
    world.approve("v2")
    world.run(5)
    assert not world.loaded
    for by, role in ((OWNER, "Owner"), (VALIDATOR, "Validator")):
        subject = digest_of("v1"), world.governance["policyDigest"]
        world.put(MODEL_APPROVAL, approval_body(subject, by, role))
    world.until(lambda: world.stable)
    assert world.status["stable"]["digest"] == digest_of("v1")
