"""A change of settings waits for approval, while each revision keeps its own."""

from copy import deepcopy
from datetime import timedelta

import pytest
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.controller.restore import parse_status
from support.operator.governed import GovernedWorld, revision_of
from support.operator.spec_edits import ALWAYS_ONE, EDITS, STREAM, read_outputs, read_shared
from support.operator.world import KEY
from support.rollout.clearance import GOVERNANCE, OWNER, VALIDATOR
from support.rollout.screens import read_status

FLAG = {"classes": ["0"], "action": "Flag"}
NEXT = {"outputs": ALWAYS_ONE, "fallback": EDITS["fallback"], "stream": STREAM}


@pytest.fixture
def world() -> GovernedWorld:
    world = GovernedWorld()
    world.govern()
    world.release("v1", outputs=FLAG)
    world.run(2)
    return world


def outputs_of(world, version):
    world.run(2)
    over_http, over_kafka = read_outputs(world, revision_of(version))
    assert over_http == over_kafka
    return over_http


def test_a_change_waits_across_a_restart_and_applies_once_it_is_approved(world):
    world.deploy("v1", outputs=ALWAYS_ONE)
    world.start()
    assert outputs_of(world, "v1") == FLAG
    assert world.condition()["reason"] == "ChangeWaiting"
    assert "outputs" in world.status["message"]
    world.approve("v1")
    assert outputs_of(world, "v1") == ALWAYS_ONE
    assert world.condition()["reason"] == "Approved"
    world.deploy("v1", outputs=FLAG)
    assert outputs_of(world, "v1") == FLAG


def test_a_waiting_change_is_a_hold_that_no_decision_reads(world):
    world.deploy("v1", outputs=ALWAYS_ONE)
    world.start()
    world.run(2)
    (hold,) = read_status(world.body).holds
    assert (hold.kind, hold.blocking, hold.needs_user) == ("SettingsChange", True, True)
    assert world.status["holds"][0]["subjects"] == ["outputs"]
    assert parse_status(world.body).holds == ()
    world.decide("v1", VALIDATOR, "Validator", "Reject")
    world.run(2)
    assert "rejected" in world.status["holds"][0]["message"]
    world.deploy("v1", outputs=FLAG)
    world.run(2)
    assert "holds" not in world.status
    assert all(world.replays())


def test_an_override_applies_a_change(world):
    world.deploy("v1", outputs=ALWAYS_ONE)
    world.decide(
        "v1", OWNER, None, "Override", expires=(world.world.now + timedelta(hours=1)).isoformat()
    )
    assert outputs_of(world, "v1") == ALWAYS_ONE
    assert world.governance["stable"]["state"] == "Overridden"


@pytest.mark.parametrize("decision", ["Reject", "Revoke"])
def test_refusing_a_change_leaves_the_model_approved(world, decision):
    world.deploy("v1", outputs=ALWAYS_ONE)
    world.decide("v1", VALIDATOR, "Validator")
    world.run(2)
    world.decide("v1", "second validator", "Validator", decision)
    world.decide("v1", OWNER, "Owner")
    assert outputs_of(world, "v1") == FLAG
    world.deploy("v1", outputs=FLAG)
    world.run(2)
    assert world.condition()["reason"] == "Approved"
    world.decide("v1", VALIDATOR, "Validator", decision)
    world.until(lambda: world.governance["stable"]["state"] == "Lapsed")


def test_a_candidate_has_its_own_outputs_and_its_settings_leave_with_it(world):
    before = read_shared(world)
    world.deploy("v2", **NEXT)
    world.approve("v2")
    world.until(lambda: world.share_of("v2") == 10)
    assert (outputs_of(world, "v1"), outputs_of(world, "v2")) == (FLAG, ALWAYS_ONE)
    assert read_shared(world)["stream"]
    world.act("Abort", "v2")
    world.until(lambda: world.status["phase"] == "RolledBack")
    assert (outputs_of(world, "v1"), read_shared(world)) == (FLAG, before)
    assert all(world.replays())


@pytest.mark.parametrize("bake", ["0s", "1h"])
def test_an_undo_restores_the_responses_but_not_the_former_infrastructure(world, bake):
    world.release("v2", **NEXT, rollback={"bake": bake})
    world.run(2)
    world.act("Undo", "v2")
    world.until(lambda: world.status["phase"] == "RolledBack")
    assert outputs_of(world, "v1") == FLAG
    assert read_shared(world)["fallback"] == (None, None)
    assert read_shared(world)["stream"]
    assert world.governance["stable"]["state"] == "Approved"


def test_a_rollback_through_the_spec_is_not_held_and_brings_no_new_settings(world):
    world.release("v2")
    world.deploy("v1", outputs=ALWAYS_ONE, strategy={"type": "Immediate"})
    world.until(lambda: world.stable == "v1")
    assert outputs_of(world, "v1") == FLAG
    assert world.governance["settings"]["waiting"] == ["outputs", "strategy"]


@pytest.mark.parametrize("version", ["v2", "v3"])
def test_an_unapproved_spec_does_not_end_the_bake(world, version):
    world.release("v2", rollback={"bake": "1h"})
    world.deploy(version, rollback={"bake": "0s"})
    world.run(10)
    assert world.status["phase"] == "Baking"


def test_a_lower_class_needs_the_approvals_of_the_higher_one(world):
    world.govern(minimumClass="Low")
    world.release("v1", governance=GOVERNANCE | {"riskClass": "Medium"})
    world.deploy("v1", outputs=ALWAYS_ONE)
    assert outputs_of(world, "v1") is None
    world.approve("v1")
    assert outputs_of(world, "v1") == ALWAYS_ONE
    world.until(lambda: world.governance["riskClass"] == "Low", within=5)
    world.deploy("v1", outputs=FLAG)
    assert outputs_of(world, "v1") == FLAG


def test_approvals_of_version_0_2_stay_valid_for_the_stream_at_the_upgrade(world):
    status = world.status
    del status["governance"]["settings"]
    world.deploy("v1", outputs=FLAG, stream=STREAM)
    world.memory.paint(MODEL_DEPLOYMENT, *KEY, status)
    for _ in range(2):
        world.start()
        world.run(2)
        assert world.condition()["reason"] == "Approved"
    for other in ({}, {"stream": STREAM | {"labels": "own"}}):
        world.deploy("v1", outputs=FLAG, **other)
        world.run(2)
        assert read_shared(world)["stream"]["labels"] == "labels"


def test_nothing_holds_the_return_to_the_previous_settings(world):
    world.release("v1", outputs=ALWAYS_ONE)
    world.decide("v1", VALIDATOR, "Validator", "Revoke")
    assert outputs_of(world, "v1") == ALWAYS_ONE
    world.govern(freezes=[{"from": "2000-01-01T00:00:00Z", "until": "2100-01-01T00:00:00Z"}])
    for outputs in (FLAG, ALWAYS_ONE):
        world.deploy("v1", outputs=outputs)
        assert outputs_of(world, "v1") == FLAG
    assert world.condition("Reconciling")["status"] == "True"


def test_approvals_from_before_a_raised_class_do_not_lower_it(world):
    world.govern(minimumClass="Low")
    world.release("v1", governance=GOVERNANCE | {"riskClass": "Medium"})
    world.deploy("v1", outputs=FLAG)
    world.run(5)
    assert world.governance["settings"]["riskClass"] == "Medium"


@pytest.mark.parametrize(("version", "state"), [("v1", "Lapsed"), ("v2", "Unknown")])
def test_outputs_that_version_0_2_did_not_hold_are_reported_and_can_be_reverted(
    world, version, state
):
    status = world.status
    del status["governance"]["settings"]
    world.deploy(version, outputs=ALWAYS_ONE, stream=STREAM)
    world.memory.paint(MODEL_DEPLOYMENT, *KEY, status)
    world.start()
    assert (outputs_of(world, "v1"), world.governance["stable"]["state"]) == (ALWAYS_ONE, state)
    world.deploy("v1", outputs=FLAG, stream=STREAM)
    assert (outputs_of(world, "v1"), world.condition()["reason"]) == (FLAG, "Approved")


def test_a_crd_that_drops_the_settings_is_reported(world, monkeypatch):
    write = world.memory.replace_status

    def prune(kind, body):
        body = deepcopy(body)
        body["status"].get("governance", {}).pop("settings", None)
        return write(kind, body)

    monkeypatch.setattr(world.memory, "replace_status", prune)
    world.deploy("v1", outputs=ALWAYS_ONE)
    world.until(lambda: world.condition("Stalled")["reason"] == "OutdatedCRD", within=400)


@pytest.mark.parametrize("path", ["traffic.peakWeight", "conditions.0.message"])
def test_a_crd_that_drops_any_other_field_is_reported(world, monkeypatch, path):
    write, (*parents, field) = world.memory.replace_status, path.split(".")

    def prune(kind, body):
        body = part = deepcopy(body)
        for key in ("status", *parents) if kind == MODEL_DEPLOYMENT else ():
            part = part[int(key) if key.isdecimal() else key]
        part.pop(field, None)
        return write(kind, body)

    monkeypatch.setattr(world.memory, "replace_status", prune)
    world.deploy("v2", outputs=FLAG)
    world.until(lambda: world.condition("Stalled")["reason"] == "OutdatedCRD", within=400)


def test_a_crd_that_drops_the_holds_is_reported_until_it_is_upgraded(world, monkeypatch):
    write = world.memory.replace_status

    def prune(kind, body):
        body = deepcopy(body)
        body["status"].pop("holds", None)
        return write(kind, body)

    with monkeypatch.context() as outdated:
        outdated.setattr(world.memory, "replace_status", prune)
        world.deploy("v2", outputs=FLAG)
        world.until(lambda: world.condition("Stalled")["reason"] == "OutdatedCRD", within=400)
    world.until(lambda: world.condition("Stalled")["reason"] != "OutdatedCRD", within=900)
    assert world.status["holds"]
