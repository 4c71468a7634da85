"""The operator enforces a GovernancePolicy on every path, and never on a rollback."""

from datetime import timedelta

import pytest
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.governance import assess
from sluice_core.phase import Phase
from sluice_core.signing.keys import PrivateKey
from sluice_core.types import Observation, Routes
from sluice_kube.resources import (
    CRD,
    EVENT,
    GATE_TEMPLATE,
    GOVERNANCE_POLICY,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    ROLLOUT_ACTION,
)
from sluice_operator.controller.metrics import Deployments
from sluice_operator.notifications.events import Transition, build_notifications
from sluice_operator.rollout.decide import decide
from sluice_operator.simulation.behaviour import Behaviour
from support.admission.objects import template
from support.operator.governed import PLAN, GovernedWorld, model_of, revision_of
from support.operator.world import KEY, NAMESPACE
from support.rollout.clearance import (
    ONLY_APPROVALS,
    OWNER,
    TESTER,
    VALIDATOR,
    build_policy,
    digest_of,
)
from support.rollout.specs import NOW, spec, status
from support.signing import attest_stage, trust

IMMEDIATE = {"strategy": {"type": "Immediate"}}
FALLBACK = {"fallback": {"previous": True}} | IMMEDIATE
BAKING = {"rollback": {"bake": "1m"}}


@pytest.fixture
def world() -> GovernedWorld:
    """A namespace of the medium class, in which the approved v1 serves."""
    world = GovernedWorld()
    world.govern()
    world.release("v1")
    return world


@pytest.fixture
def trial(world: GovernedWorld) -> GovernedWorld:
    """The approved v2 has a tenth of the traffic."""
    world.deploy("v2")
    world.approve("v2")
    world.until(lambda: world.share_of("v2") == 10)
    return world


def later(world: GovernedWorld, seconds: int) -> str:
    return (world.world.now + timedelta(seconds=seconds)).isoformat()


def freeze(world: GovernedWorld, seconds: int) -> None:
    world.govern(freezes=[{"from": later(world, 0), "until": later(world, seconds)}])


def count_events(world: GovernedWorld, reason: str) -> int:
    return sum(one["reason"] == reason for one in world.memory.list(EVENT))


def test_nothing_changes_without_a_policy() -> None:
    world = GovernedWorld()
    world.govern(namespaces=["prod-*"])
    world.deploy("v1")
    world.run(10)
    assert world.stable == "v1"
    assert "governance" not in world.status
    assert "Approved" not in {one["type"] for one in world.status["conditions"]}


@pytest.mark.parametrize(("is_installed", "loaded"), [(False, {"v1"}), (True, set())])
def test_a_forbidden_policy_holds_models_only_if_its_crd_exists(is_installed, loaded) -> None:
    world = GovernedWorld()
    if is_installed:
        world.memory.create(CRD, {"metadata": {"name": "governancepolicies.sluice.dev"}})
    world.memory.forbid("list", GOVERNANCE_POLICY)
    world.deploy("v1")
    world.run(3)
    assert world.loaded == loaded


def test_a_first_model_waits_longer_than_its_progress_deadline_for_two_people() -> None:
    world = GovernedWorld()
    world.govern()
    world.deploy("v1")
    world.decide("v1", OWNER, "Owner")
    world.decide("v1", OWNER, "Validator")
    world.run(40)
    assert (world.status["phase"], world.status["code"]) == ("Pending", "WaitingForClearance")
    assert (world.loaded, world.condition()["status"]) == (set(), "False")
    world.decide("v1", VALIDATOR, "Validator")
    world.until(lambda: world.stable == "v1", within=10)
    assert world.condition()["status"] == "True"
    assert ModelDeploymentStatus.model_validate(world.status).governance.waiting is None


def test_a_first_model_that_is_revoked_while_it_starts_is_stopped() -> None:
    world = GovernedWorld()
    world.world.behaviours[model_of("v1")["uri"]] = Behaviour(startup=timedelta(seconds=20))
    world.govern()
    world.deploy("v1")
    world.approve("v1")
    world.until(lambda: world.running)
    world.decide("v1", VALIDATOR, "Validator", "Revoke")
    world.act("Retry", "v1")
    world.run(30)
    assert (world.status["phase"], world.running) == ("Pending", set())


@pytest.mark.parametrize("changes", [{}, IMMEDIATE], ids=["canary", "immediate"])
def test_no_action_starts_an_unapproved_candidate(world, changes) -> None:
    world.deploy("v2", **changes)
    for verb in ("SkipStep", "PromoteFull", "Promote", "Resume", "Retry"):
        world.act(verb, "v2")
        world.run(1)
    world.start()
    world.run(3)
    assert world.loaded == {"v1"}
    assert world.condition("Reconciling")["status"] == "True"
    assert world.governance["waiting"]["revision"]["name"] == revision_of("v2")
    assert count_events(world, "WaitingForClearance") == 1
    assert world.governance["stable"]["state"] == "Approved"


def test_a_wait_is_exported_as_a_metric(world) -> None:
    world.deploy("v2")
    since = world.world.now.timestamp()
    world.run(3)
    families = Deployments(lambda: world.reconciler.states_by_key).collect()
    samples = {one.name: one for family in families for one in family.samples}
    assert samples["sluice_deployment_clearance_waiting_since_seconds"].value == since
    assert samples["sluice_deployment_stable_clearance"].labels["state"] == "Approved"


@pytest.mark.parametrize(
    "change",
    [
        lambda world: world.decide("v2", TESTER, "Validator", "Revoke"),
        lambda world: world.decide("v2", VALIDATOR, "Validator", "Reject"),
        lambda world: world.deploy("v2", noDataLimit="1h"),
    ],
    ids=["revoked", "rejected", "loosened"],
)
def test_a_candidate_that_loses_its_approval_is_withdrawn_until_it_has_one(trial, change) -> None:
    change(trial)
    trial.act("PromoteFull", "v2")
    trial.run(5)
    assert (trial.running, trial.share_of("v1")) == ({"v1"}, 100)
    assert (trial.status["history"][-1]["outcome"], trial.stable) == ("Withdrawn", "v1")
    trial.approve("v2")
    trial.until(lambda: trial.stable == "v2")
    assert all(trial.replays())


def test_a_candidate_that_was_revoked_during_an_outage_is_not_loaded_again(trial) -> None:
    trial.world.running, trial.world.routes = {}, Routes()
    trial.loaded.clear()
    trial.decide("v2", VALIDATOR, "Validator", "Revoke")
    trial.start()
    trial.run(10)
    assert (trial.loaded, trial.share_of("v1")) == ({"v1"}, 100)


def test_a_wait_is_a_notification_about_the_waiting_model() -> None:
    own = spec(model=model_of("v2"))
    before = status(phase=Phase.HEALTHY, candidate=None, weight=0, peak_weight=100)
    clearance = assess((build_policy(),), "ml", "churn", own, digest_of("v2"), (), None, NOW)
    decision = decide(own, before, Observation(now=NOW, clearance=clearance))
    transition = Transition(spec=own, before=before, decision=decision, name_model=lambda r: r.uri)
    (sent,) = build_notifications(transition)
    assert (sent.type, sent.reason, sent.peak_weight) == ("waiting", "Clearance", 0)
    assert sent.model == own.model.uri


def test_a_loosened_template_voids_the_approval(world) -> None:
    gate = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
    world.put(GATE_TEMPLATE, template(gate))
    world.deploy("v2", gateTemplates=[{"name": "house"}])
    world.approve("v2")
    world.until(lambda: "v2" in world.running)
    world.put(GATE_TEMPLATE, template(gate | {"margin": "9"}))
    world.run(3)
    assert world.running == {"v1"}


def test_another_replica_count_keeps_the_approval(trial) -> None:
    trial.deploy("v2", model=model_of("v2") | {"replicas": 3})
    trial.until(lambda: trial.stable == "v2")
    assert trial.status["attempt"] == 2


def test_an_action_cannot_use_the_clearance_of_the_next_model(trial) -> None:
    trial.deploy("v3")
    trial.approve("v3")
    trial.decide("v2", VALIDATOR, "Validator", "Revoke")
    trial.act("PromoteFull", "v2")
    trial.run(3)
    assert [(one["outcome"], one["peakWeight"]) for one in trial.status["history"][1:]] == [
        ("Superseded", 10)
    ]


def test_deleting_a_rejection_revives_nothing(world) -> None:
    world.deploy("v2")
    name = world.decide("v2", TESTER, "Validator", "Reject")
    world.approve("v2")
    world.run(5)
    world.memory.delete(MODEL_APPROVAL, NAMESPACE, name)
    world.start()
    world.run(5)
    assert world.loaded == {"v1"}
    world.decide("v2", TESTER, "Validator")
    world.until(lambda: world.stable == "v2")


def test_an_expired_approval_of_stable_is_reported_on_time_and_changes_no_traffic(world) -> None:
    world.deploy("v2")
    world.approve("v2", expires=later(world, 40))
    world.run(39)
    epoch = world.status["traffic"]["epoch"]
    assert (world.stable, world.governance["stable"]["state"]) == ("v2", "Approved")
    world.run(6)
    assert (world.condition()["reason"], world.share_of("v2")) == ("StableLapsed", 100)
    assert world.status["traffic"]["epoch"] == epoch


def lose_approvals(world: GovernedWorld, after: float = 5) -> None:
    """Leave what a restore leaves: the status, and no ModelApproval."""
    world.run(after)  # until the status is written
    for one in world.memory.list(MODEL_APPROVAL):
        world.memory.delete(MODEL_APPROVAL, NAMESPACE, one["metadata"]["name"])
    world.start()
    world.run(10)


@pytest.mark.parametrize("end", ["expiry", "revocation"])
def test_stable_stays_approved_without_the_objects_until_an_approval_ends(world, end) -> None:
    world.deploy("v2")
    world.decide("v2", TESTER, "Validator", "Reject")
    world.decide("v2", TESTER, "Validator")
    world.approve("v2", expires=later(world, 60))
    world.decide("v2", OWNER, "Owner", "Revoke")
    world.decide("v2", OWNER, "Owner", expires=later(world, 60))
    world.until(lambda: world.stable == "v2")
    world.run(5)
    before = world.governance["stable"]
    lose_approvals(world)
    assert (before["state"], world.governance["stable"]) == ("Approved", before)
    if end == "expiry":
        world.run(60)
    else:
        world.decide("v2", VALIDATOR, "Validator", "Revoke")
    world.until(lambda: world.governance["stable"]["state"] == "Lapsed", within=10)
    lose_approvals(world)
    assert world.governance["stable"]["state"] == "Lapsed"


@pytest.mark.parametrize("state", ["Approved", "Overridden"])
def test_a_backup_at_the_moment_of_a_promotion_keeps_the_model_cleared(world, state) -> None:
    world.deploy("v2")
    if state == "Approved":
        world.approve("v2")
    else:
        world.decide("v2", OWNER, None, "Override", expires=later(world, 600))
    since = world.memory.version
    world.until(lambda: world.stable == "v2")
    written = (one.body["status"] for one in world.memory.changes(MODEL_DEPLOYMENT, since))
    promotion = next(one for one in written if one["stable"]["digest"] == digest_of("v2"))
    world.memory.paint(MODEL_DEPLOYMENT, *KEY, promotion)
    assert world.governance["stable"]["digest"] == digest_of("v1")
    lose_approvals(world, after=0)
    stable = world.governance["stable"]
    assert (stable["digest"], stable["state"]) == (digest_of("v2"), state)


def test_an_earlier_stable_returns_as_approved_without_the_objects(world) -> None:
    world.release("v2")
    lose_approvals(world)
    world.act("Undo", "v2")
    world.until(lambda: world.stable == "v1")
    world.run(5)
    assert world.governance["stable"]["state"] == "Approved"


def test_recorded_approvals_do_not_clear_a_candidate_with_the_same_digest(world) -> None:
    lose_approvals(world)
    world.deploy("v1", model=model_of("v1") | {"uri": "s3://models/copy"})
    world.run(10)
    assert (world.loaded, world.governance["stable"]["state"]) == ({"v1"}, "Approved")
    assert world.governance["approvers"] == []


def test_a_policy_that_appears_later_keeps_stable_and_reports_it() -> None:
    world = GovernedWorld()
    world.deploy("v1")
    world.run(10)
    world.govern()
    world.decide("v1", OWNER, "Owner")
    world.run(5)
    assert (world.condition()["reason"], world.share_of("v1")) == ("StableUnapproved", 100)
    world.approve("v1")
    world.run(5)
    assert world.condition()["reason"] == "Approved"


@pytest.mark.parametrize("how", ["undo", "spec"])
def test_nothing_delays_a_return_to_an_earlier_stable(world, how) -> None:
    world.release("v2")
    world.decide("v1", VALIDATOR, "Validator", "Revoke")
    freeze(world, 3600)
    world.govern("second")
    if how == "undo":
        world.act("Undo", "v2")
    else:
        world.deploy("v1", **IMMEDIATE)
    world.until(lambda: world.stable == "v1", within=8)
    world.run(5)
    assert world.governance["stable"]["state"] == "Lapsed"


def test_a_freeze_holds_the_traffic_of_a_candidate_until_it_ends(trial) -> None:
    freeze(trial, 30)
    action = trial.act("PromoteFull", "v2")
    trial.run(25)
    assert (trial.share_of("v2"), trial.condition()["reason"]) == (10, "Frozen")
    result = trial.memory.get(ROLLOUT_ACTION, NAMESPACE, action)["status"]
    assert (result["state"], "frozen until" in result["message"]) == ("Ignored", True)
    trial.until(lambda: trial.stable == "v2", within=15)
    assert count_events(trial, "WaitingForClearance") == 1
    assert all(trial.replays())


def test_an_abort_is_executed_during_a_freeze(trial) -> None:
    freeze(trial, 3600)
    trial.run(10)
    trial.act("Abort", "v2")
    trial.run(1)
    assert trial.share_of("v1") == 100
    trial.run(3)
    assert (trial.status["phase"], "waiting" in trial.governance) == ("RolledBack", False)


def test_a_prepared_candidate_that_restarts_during_a_freeze_is_not_late(world) -> None:
    world.world.behaviours[model_of("v2")["uri"]] = Behaviour(startup=timedelta(seconds=5))
    world.deploy("v2", **IMMEDIATE)
    world.approve("v2")
    world.run(1)
    freeze(world, 60)
    world.run(45)
    del world.world.running[revision_of("v2")]
    world.start()
    world.until(lambda: world.stable == "v2", within=30)


@pytest.mark.parametrize(
    ("reason", "change"),
    [
        ("PolicyConflict", lambda world: world.govern("second", minimumClass="High")),
        ("PolicyUnreadable", lambda world: world.govern(minimumClass="Unheard-of")),
    ],
)
def test_traffic_stays_as_it_is_while_the_policy_is_unclear(trial, reason, change) -> None:
    change(trial)
    trial.run(20)
    assert (trial.share_of("v2"), trial.condition()["reason"]) == (10, reason)
    trial.memory.delete(GOVERNANCE_POLICY, "", "second")
    trial.govern()
    trial.until(lambda: trial.stable == "v2")


def test_an_override_starts_one_model_until_it_expires(world) -> None:
    world.deploy("v2")
    freeze(world, 3600)
    world.decide("v2", OWNER, None, "Override", expires=later(world, 30))
    world.run(25)
    assert (world.stable, world.governance["stable"]["state"]) == ("v2", "Overridden")
    world.run(10)
    assert (world.stable, world.governance["stable"]["state"]) == ("v2", "Lapsed")


def test_the_bake_continues_while_the_next_model_waits(world) -> None:
    world.release("v2", **BAKING)
    world.deploy("v3", **BAKING)
    world.run(5)
    assert (world.status["phase"], world.running) == ("Baking", {"v1", "v2"})
    world.act("Undo", "v2")
    world.run(5)
    assert (world.stable, world.loaded) == ("v1", {"v1", "v2"})


def test_a_revoked_model_is_no_standby(world) -> None:
    world.release("v2", **FALLBACK)
    world.run(3)
    assert world.running == {"v1", "v2"}
    world.decide("v1", VALIDATOR, "Validator", "Revoke")
    world.run(3)
    assert (world.running, "standby" in world.status) == ({"v2"}, False)


def test_a_model_from_before_the_policy_is_not_loaded_again_as_a_standby() -> None:
    world = GovernedWorld()
    world.deploy("v0")
    world.run(10)
    world.govern()
    world.release("v1")
    world.run(3)
    world.deploy("v1", **FALLBACK)
    world.run(5)
    assert world.running == {"v1"}


def test_a_high_model_without_a_preview_step_waits_for_its_tester(world) -> None:
    world.govern(minimumClass="High")
    world.deploy("v2")
    world.approve("v2")
    world.run(5)
    assert (world.loaded, world.governance["stable"]["state"]) == ({"v1"}, "Unapproved")
    world.decide("v2", TESTER, "Tester")
    world.until(lambda: world.stable == "v2")


def test_a_high_model_with_a_preview_step_gets_no_clients_before_its_sign_off(world) -> None:
    world.govern(minimumClass="High")
    steps = [{"preview": {"testers": [TESTER]}}, {"setWeight": 10}]
    world.deploy("v2", strategy=PLAN["strategy"] | {"steps": steps})
    world.approve("v2")
    world.decide("v2", VALIDATOR, "Tester")
    for verb in ("Promote", "SkipStep", "PromoteFull"):
        world.run(5)
        world.act(verb, "v2")
    world.run(5)
    assert (world.running, world.status["traffic"]["peakWeight"]) == ({"v1", "v2"}, 0)
    assert "approve churn --stable --role tester" in world.governance["stable"]["message"]
    world.decide("v2", TESTER, "Tester")
    world.until(lambda: world.stable == "v2")
    assert all(world.replays())


def test_a_stage_result_is_required_for_the_release_but_not_afterwards(world) -> None:
    key, now = PrivateKey.generate(), world.world.now
    classes = {"medium": ONLY_APPROVALS["medium"] | {"stage": {"minSoak": "0s"}}}
    world.govern(classes=classes, keys=[trust(key, stage="staging").to_dict()])
    world.deploy("v2")
    world.approve("v2")
    world.run(3)
    assert "Stage: no signed result from staging" in world.status["message"]
    statement = attest_stage(digest_of("v2"), key, now).to_dict()
    world.put(MODEL_ATTESTATION, {"metadata": {"name": "staged"}, "spec": statement})
    world.until(lambda: world.stable == "v2")
    world.run(5)
    world.memory.delete(MODEL_ATTESTATION, NAMESPACE, "staged")
    world.start()
    world.run(5)
    assert world.condition()["reason"] == "Approved"


def test_the_cause_of_a_rollback_is_shown_again_after_a_wait(trial) -> None:
    trial.act("Abort", "v2")
    trial.run(3)
    trial.deploy("v3")
    trial.run(3)
    trial.deploy("v2", **PLAN)
    trial.run(3)
    assert (trial.status["code"], "waiting" in trial.governance) == ("UserAction", False)
