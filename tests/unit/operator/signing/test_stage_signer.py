"""What the operator signs about each way in which a rollout can end."""

from datetime import timedelta

import pytest
from sluice_core.governance import compute_policy_digest
from sluice_core.phase import Phase
from sluice_core.signing.envelope import Signer
from sluice_core.signing.stage import VALIDITY, parse_statement
from sluice_core.types import ActionVerb
from sluice_kube.resources import MODEL_APPROVAL, ROLLOUT_RUN
from sluice_operator.rollout.revision import run_name
from support.local import paired
from support.local.simulated import FAILING, NAME, wanted
from support.messages import assert_message
from support.rollout.clearance import TESTER, approval_body, digest_of
from support.signing import STEPS, Stage

BAKE = {"rollback": {"bake": "1h"}}


@pytest.fixture
def stage(tmp_path):
    stage = Stage.at(tmp_path).govern(stage="staging")
    stage.install_key()
    return stage.deploy("v1").finish()


def canary(*steps):
    return {"strategy": {"type": "Canary", "steps": list(steps)}}


def read_run(stage, attempt):
    return stage.home.objects.get(ROLLOUT_RUN, "default", run_name(NAME, attempt))


@pytest.mark.slow
def test_a_complete_rollout_passes_with_its_gates_and_policy(stage):
    claim = stage.deploy("v2").finish().read_claim(2)
    assert (claim.stage, claim.deployment, claim.result) == ("staging", NAME, "Passed")
    assert [(one.name, one.verdict, one.required) for one in claim.gates] == [
        ("errors", "Safe", True)
    ]
    assert claim.compared_with == digest_of("v1")
    assert claim.policy_digest == compute_policy_digest(wanted("v2").spec)
    assert stage.read_claim(1).result == "FirstModel"

    stage.deploy("v2", **canary(*STEPS, {"approval": {}})).run(10)
    assert stage.read_claim(2).signed_at > claim.signed_at
    assert stage.read_claim(2).policy_digest == claim.policy_digest


@pytest.mark.slow
def test_soak_time_grows_while_the_model_serves_and_not_afterwards(stage):
    stage.pass_time(timedelta(days=20))
    claim = stage.run(3).read_claim(1)
    assert claim.soak > timedelta(days=20)
    assert claim.expires == claim.signed_at + VALIDITY

    replaced = stage.deploy("v2").finish().read_claim(1)
    stage.pass_time(timedelta(days=1))
    stage.restart()
    later = stage.run(3).read_claim(1)
    assert (later.soak, later.expires) == (replaced.soak, replaced.expires)


@pytest.mark.parametrize(
    ("verb", "skipped"), [(ActionVerb.SKIP_STEP, (2,)), (ActionVerb.PROMOTE_FULL, (2, 3))]
)
def test_skipped_steps_are_named(stage, verb, skipped):
    claim = stage.deploy("v2").until(Phase.PROGRESSING).run(2).act(verb).finish().read_claim(2)
    assert (claim.result, claim.skipped_steps) == ("Skipped", skipped)


@pytest.mark.slow
def test_passing_an_approval_step_is_not_a_skip(stage):
    stage.deploy("v2", **canary({"approval": {}}, *STEPS)).until(Phase.PROGRESSING)
    assert stage.act(ActionVerb.PROMOTE).finish().read_claim(2).result == "Passed"


@pytest.mark.slow
@pytest.mark.parametrize(("is_signed_off", "skipped"), [(True, ()), (False, (1,))])
def test_a_preview_passes_only_with_a_sign_off(stage, is_signed_off, skipped):
    plan = canary({"preview": {"testers": [TESTER]}}, *STEPS)
    stage.deploy("v2", **plan).until(Phase.PROGRESSING).run(2)
    if is_signed_off:
        digests = digest_of("v2"), compute_policy_digest(wanted("v2", **plan).spec)
        stage.home.objects.create(MODEL_APPROVAL, approval_body(digests, TESTER, "Tester"))
    else:
        stage.act(ActionVerb.SKIP_STEP)
    claim = stage.finish().read_claim(2)
    assert (claim.result == "Passed", claim.skipped_steps) == (is_signed_off, skipped)


def test_a_rollout_that_waits_for_no_gate_is_unproven(stage):
    claim = stage.deploy("v2", strategy={"type": "Immediate"}).finish().read_claim(2)
    assert claim.result == "Unproven"
    assert_message(claim.cause)


def test_proceeding_without_a_verdict_is_unproven(stage):
    analysis = {"gates": ["errors"], "minDuration": "1s", "maxDuration": "2s"}
    steps = canary({"setWeight": 1}, {"analysis": analysis | {"onInconclusive": "Proceed"}})
    claim = stage.deploy("v2", **steps).finish().read_claim(2)
    assert (claim.result, claim.unproven_gates) == ("Unproven", ("errors",))


@pytest.mark.slow
def test_a_record_that_lost_a_decision_does_not_pass(stage):
    run = read_run(stage.deploy("v2").finish(), 2)
    kept = [one for one in run["status"]["decisions"] if one["reason"] != "Promoting"]
    run["status"]["decisions"] = kept
    stage.home.objects.replace_status(ROLLOUT_RUN, run)
    assert stage.run(5).read_claim(2).result == "Unproven"


def test_a_rollback_is_signed_as_one(stage):
    claim = stage.deploy("v2", FAILING).finish(Phase.ROLLED_BACK).read_claim(2)
    assert claim.result == "RolledBack"
    assert stage.read_claim(1).result == "FirstModel"


@pytest.mark.slow
def test_nothing_is_signed_during_the_bake_and_an_undo_restarts_the_soak(stage):
    stage.deploy("v2", **BAKE).finish(Phase.BAKING)
    assert stage.read_claim(2) is None
    stage.act(ActionVerb.UNDO).finish(Phase.ROLLED_BACK)
    assert stage.read_claim(2).result == "RolledBack"
    assert stage.read_claim(1).soak < timedelta(seconds=5)


@pytest.mark.slow
def test_an_undo_after_the_bake_withdraws_the_pass(stage):
    assert stage.deploy("v2").finish().read_claim(2).result == "Passed"
    stage.act(ActionVerb.UNDO).finish(Phase.ROLLED_BACK)
    assert stage.read_claim(2).result == "RolledBack"
    assert stage.read_claim(3) is None


@pytest.mark.slow
def test_returning_to_the_earlier_model_withdraws_the_pass(stage):
    stage.deploy("v2").finish().deploy("v1").finish()
    assert [stage.read_claim(one).result for one in (2, 3)] == ["RolledBack", "Passed"]


def test_a_lost_key_removes_the_statement_and_a_new_key_restores_it(stage):
    stage.home.stage_key.unlink()
    assert stage.run(3).read_claim(1) is None
    assert_message(read_run(stage, 1)["status"]["statementError"], "stage.key")

    signer = Signer(name="new", key=stage.install_key().public)
    shown = read_run(stage.run(3), 1)["status"]
    assert "statementError" not in shown
    assert parse_statement(shown["statement"]).find_signer(digest_of("v1"), [signer], stage.now)


@pytest.mark.parametrize(
    "policy", [{"stage": "staging", "namespaces": ["other"]}, {}], ids=["ungoverned", "no stage"]
)
def test_only_a_namespace_that_a_policy_names_as_a_stage_gets_statements(tmp_path, policy):
    stage = Stage.at(tmp_path).govern(**policy)
    stage.install_key()
    shown = read_run(stage.deploy("v1").finish(), 1)["status"]
    assert not shown.keys() & {"statement", "statementError"}
    assert bool(shown["promotion"].get("policyDigest")) == (not policy)


def test_nothing_is_signed_while_two_policies_match(stage):
    claim = stage.govern("second", stage="production").run(1).read_claim(1)
    assert stage.run(10).read_claim(1) == claim


@pytest.mark.slow
@pytest.mark.parametrize(("policy", "result"), [(paired.REPORT, "Unproven"), ({}, "RolledBack")])
def test_an_overturned_promotion_no_longer_passes(tmp_path, policy, result):
    stage = paired.use_pairs(Stage.at(tmp_path), paired.build_pairs(is_corrected=True))
    stage.govern(stage="staging").install_key()
    stage.deploy("v1").finish()
    stage.deploy("v2", **canary(*paired.STEPS) | policy, gates=[paired.DETECTION])
    assert stage.finish().read_claim(2).result == "Passed"
    stage.pass_time(2 * paired.LATE)
    assert stage.run(5).read_claim(2).result == result
    assert stage.deploy("v3", **policy).run(5).read_claim(2).result == result
