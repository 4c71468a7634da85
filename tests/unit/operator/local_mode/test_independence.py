"""Who may validate a model or accept its trade-off, and what the audit log then shows."""

from datetime import timedelta

import pytest
import sluice
from sluice.services.installation.target import Target
from sluice.services.predict.clearance import require_clearance
from sluice_cli.main import app
from sluice_components.predict.errors import UnapprovedModelError
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import GOVERNANCE_POLICY
from sluice_ledger.audit import AuditKind
from sluice_ledger.audit.trainers import build_stated_event
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.rollout.findings import list_keys
from support.console.client import open_console
from support.console.rollouts import ADDRESS
from support.local.audited import AuditedLaptop
from support.local.audited_site import approve
from support.local.paired import DETECTION, LATE, REPORT, STEPS, build_pairs, use_pairs
from support.local.simulated import NAME
from support.operator.spec_edits import ALWAYS_ONE
from support.rollout.clearance import (
    GOVERNANCE,
    ONLY_APPROVALS,
    OWNER,
    VALIDATOR,
    digest_of,
    policy_body,
)
from typer.testing import CliRunner

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:.*(not running|cannot attach)")]
TRAINER = "trainer@example.com"


def govern(laptop, **spec):
    laptop.home.objects.put(GOVERNANCE_POLICY, policy_body(**spec))
    return laptop


def record_training(laptop, version):
    with SqliteLedger(laptop.ledger_file) as ledger:
        event = build_stated_event(digest_of(version), TRAINER, "staging", laptop.now)
        ledger.in_namespace("training").append_audit([event])


def connect(laptop):
    return sluice.Client(home=laptop.home.root)


def read_governance(laptop):
    return laptop.home.rollouts.find(NAME)["status"]["governance"]


def list_exceptions(laptop):
    return [(one.kind, one.by) for one in connect(laptop).audit_exceptions().exceptions]


def read_screens(laptop):
    """Return the rollout page, the approval page and the terminal's status."""
    with hold_lock(laptop.home), open_console(Target(home=laptop.home.root)) as console:
        shown = CliRunner().invoke(app, ["rollout", "get", NAME, "--home", str(laptop.home.root)])
        assert "waits for approval by" in console.get("/").text
        return console.read(ADDRESS), console.read(f"{ADDRESS}/approval"), shown.stdout


@pytest.fixture
def laptop(tmp_path):
    return govern(AuditedLaptop.at(tmp_path))


def test_the_trainer_counts_as_the_owner_but_not_as_the_validator(laptop):
    record_training(laptop.deploy("1").run(2), "1")
    approve(laptop, "1", TRAINER.upper())
    assert laptop.run(15).status.phase is Phase.PENDING
    request = connect(laptop).approval_request(NAME)
    assert request.trainers == (TRAINER,)
    assert "not independent" in request.unmet[0].message
    laptop.decide("1", OWNER, "Owner", "Revoke")
    laptop.decide("1", TRAINER, "Owner")
    laptop.decide(
        "1", VALIDATOR, "Validator", expires=(laptop.now + timedelta(hours=1)).isoformat()
    )
    assert list_exceptions(laptop.until_stable("1").run(2)) == []
    laptop.decide("1", TRAINER, "Validator")
    (model,) = connect(laptop.run(2)).audit_inventory().deployments[0].models
    assert model.decisions[-1].state == "not counted"
    laptop.decide("1", OWNER, "Owner")
    laptop.pass_time(timedelta(hours=2))
    laptop.restart()
    assert read_governance(laptop.run(2))["stable"]["state"] == "Lapsed"
    with pytest.raises(UnapprovedModelError):
        require_clearance(Target(home=laptop.home.root), laptop.home.rollouts.find(NAME))


def test_a_model_that_its_trainer_has_validated_keeps_serving_as_an_exception(laptop):
    govern(laptop, classes={"medium": ONLY_APPROVALS["medium"] | {"independentValidator": False}})
    record_training(laptop, "1")
    approve(laptop.deploy("1"), "1", TRAINER)
    govern(laptop.until_stable("1").run(2)).restart()
    assert read_governance(laptop.run(2))["stable"]["state"] == "Approved"
    assert list_exceptions(laptop) == [("TrainerValidated", TRAINER)]
    approve(laptop.deploy("1", outputs=ALWAYS_ONE), "1", TRAINER)
    assert read_governance(laptop.run(6))["settings"]["waiting"] == ["outputs"]


def test_a_deployment_that_is_created_again_keeps_its_class(laptop):
    govern(laptop, minimumClass="Low").deploy("1", governance=GOVERNANCE | {"riskClass": "Medium"})
    approve(laptop, "1")
    laptop.until_stable("1").run(2).home.delete(NAME)
    laptop.run(20).deploy("2").restart()
    assert laptop.run(15).status.phase is Phase.PENDING
    assert read_governance(laptop)["riskClass"] == "Medium"


def test_approvers_and_auditors_see_a_change_that_waits(laptop):
    approve(laptop.deploy("1"), "1")
    client = connect(laptop.until_stable("1").deploy("1", outputs=ALWAYS_ONE).run(2))
    rollout, approval, terminal = read_screens(laptop)
    assert "not in effect" in rollout["status"]
    assert "Replace" in approval["proposal"]
    assert "change to outputs is not in effect" in terminal
    (request,) = client.approvals()
    assert (list(request.changes), request.is_stable) == (["outputs"], False)
    assert not client.approval_request(NAME, stable=True).unmet
    client.approve(request, role="owner", reason="ok", by="another owner")
    entry = laptop.run(2).read_log(AuditKind.DEPLOYMENT)[-1]
    assert entry.data["requested"] == {"outputs": ALWAYS_ONE}
    (model,) = client.audit_inventory().deployments[0].models
    assert (model.settings, sorted(model.approvers)) == ({}, [OWNER, VALIDATOR])
    laptop.home.objects.delete(GOVERNANCE_POLICY, "", "production")
    assert ("UnapprovedSettings", "") in list_exceptions(laptop.run(6))
    assert client.audit_inventory().deployments[0].models[0].settings == {"outputs": ALWAYS_ONE}


def run_shadow(laptop, pairs, **policy):
    approve(use_pairs(laptop, pairs).deploy("1"), "1")
    laptop.until_stable("1").deploy(
        "2", strategy={"type": "Canary", "steps": STEPS}, gates=[DETECTION], **policy
    )
    approve(laptop, "2")
    laptop.until(Phase.SHADOWING)
    for _ in range(600):
        if laptop.run(1).status.pause or laptop.status.candidate is None:
            break
    return laptop.run(2)


def act(laptop, verb, revision):
    keys = list_keys(laptop.status, verb, revision.name) or None
    laptop.home.ask(NAME, verb, revision.name, "because", holds=keys)
    return laptop.run(2).read_log(AuditKind.ACTION)[-1].data["state"]


def approve_trade_off(laptop, role, by):
    request = connect(laptop).approval_request(NAME)
    assert request.trade_offs
    connect(laptop).approve(request, role=role, reason="intended", by=by)
    laptop.run(2)


def test_a_trade_off_needs_the_approvals_of_the_model_on_every_path(laptop):
    record_training(laptop, "2")
    candidate = run_shadow(laptop, build_pairs(threshold=0.3)).status.candidate
    approve_trade_off(laptop, "owner", OWNER)
    approve_trade_off(laptop, "validator", TRAINER)
    rollout, approval, terminal = read_screens(laptop)
    assert ("main-action" in rollout, "action-accept" in rollout) == (True, False)
    assert "precision from" in approval["proposal"]
    assert f"sluice approvals {NAME}" in terminal
    for verb in ("Accept", "Promote", "SkipStep", "PromoteFull", "Resume"):
        assert act(laptop, ActionVerb(verb), candidate) == "Ignored"
    approve_trade_off(laptop, "validator", VALIDATOR)
    laptop.restart()
    assert act(laptop.run(3), ActionVerb.ACCEPT, candidate) == "Done"
    assert connect(laptop.until_stable("2").run(2)).rollout(NAME).replay()


def test_a_policy_conflict_or_a_retry_does_not_avoid_the_approvals_of_a_trade_off(laptop):
    candidate = run_shadow(laptop, build_pairs(threshold=0.3)).status.candidate
    laptop.home.objects.put(GOVERNANCE_POLICY, policy_body("another", minimumClass="Low"))
    assert act(laptop, ActionVerb.ACCEPT, candidate) == "Ignored"
    laptop.home.objects.delete(GOVERNANCE_POLICY, "", "another")
    assert act(laptop, ActionVerb.ABORT, candidate) == "Done"
    assert connect(laptop.until(Phase.ROLLED_BACK)).approvals() == []
    act(laptop, ActionVerb.RETRY, candidate)
    assert act(laptop.until(Phase.SHADOWING), ActionVerb.PROMOTE_FULL, candidate) == "Ignored"


def test_keeping_a_model_that_late_labels_contradict_needs_its_approvals(laptop):
    run_shadow(laptop, build_pairs(is_corrected=True), **REPORT).until(Phase.HEALTHY).pass_time(
        2 * LATE
    )
    stable = laptop.run(6).status.stable
    assert act(laptop, ActionVerb.ACCEPT, stable) == "Ignored"
    approve_trade_off(laptop, "owner", OWNER)
    approve_trade_off(laptop, "validator", VALIDATOR)
    assert act(laptop, ActionVerb.ACCEPT, stable) == "Done"


def test_a_rollback_hides_no_finding_of_late_labels(laptop):
    run_shadow(laptop, build_pairs(is_corrected=True), **REPORT).until(Phase.HEALTHY)
    approved = laptop.home.wanted(NAME)
    laptop.deploy("1", suspend=True).run(3).home.apply(approved)
    laptop.until_stable("2").pass_time(2 * LATE)
    assert laptop.run(6).status.follow_up.overturned
    for version in "12":
        laptop.deploy(version, strategy={"type": "Immediate"}, **REPORT)
        laptop.until_stable(version).run(2)
    assert ("OverturnedModelReturned", "") in list_exceptions(laptop)
