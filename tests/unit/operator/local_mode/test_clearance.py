"""A GovernancePolicy in local mode: rollouts, the registry's champion, and batches."""

from datetime import UTC, datetime, timedelta

import pytest
from sluice.services.installation.target import Target
from sluice.services.predict.local import resolve_model
from sluice.services.predict.settings import ModelSettings
from sluice_components.predict.clearance import check_clearance
from sluice_components.predict.errors import UnapprovedModelError
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_APPROVAL, MODEL_DEPLOYMENT
from sluice_operator.registry.interface import ModelVersion
from support.local.audited import AuditedLaptop
from support.local.simulated import HEALTHY, NAME, SimulatedLaptop, uri, wanted
from support.rollout.clearance import (
    GOVERNANCE,
    OWNER,
    TESTER,
    VALIDATOR,
    approval_body,
    digest_of,
    policy_body,
)


class Registry:
    """The aliases of one model."""

    def __init__(self) -> None:
        self.aliases = {"challenger": "1"}

    def get_alias(self, name: str, alias: str) -> ModelVersion:
        return ModelVersion(number=self.aliases[alias], digest=digest_of(self.aliases[alias]))

    def get_tags(self, name: str, version: str) -> dict[str, str]:
        return {}

    def list_aliases(self) -> dict[tuple[str, str], str]:
        return {(NAME, alias): number for alias, number in self.aliases.items()}

    def get_source(self, name: str, version: str) -> str:
        return f"file:///models/{version}"

    def set_alias(self, name: str, alias: str, version: str) -> None:
        self.aliases[alias] = version

    def delete_alias(self, name: str, alias: str) -> None:
        del self.aliases[alias]

    def set_tag(self, name: str, version: str, key: str, value: str) -> None:
        """Tags are not evidence, so none is kept."""


class Laptop(SimulatedLaptop):
    @property
    def shown(self) -> dict:
        return self.home.rollouts.find(NAME)["status"]

    def decide(self, by: str, role: str, decision: str = "Approve") -> None:
        digests = self.shown["governance"]["digest"], self.shown["governance"]["policyDigest"]
        self.home.objects.create(MODEL_APPROVAL, approval_body(digests, by, role, decision))

    def approve(self) -> None:
        self.decide(OWNER, "Owner")
        self.decide(VALIDATOR, "Validator")

    def resolve_for_batch(self) -> str:
        place, root = Target(home=self.home.root), self.home.root
        settings = ModelSettings(place=place, model=NAME, workspace=root)
        return resolve_model(settings, is_batch=True)[0].uri


@pytest.fixture
def laptop(tmp_path) -> Laptop:
    """Follows an alias, whose first version is approved and serves."""
    laptop = Laptop.at(tmp_path)
    laptop.registry, laptop.world.now = Registry(), datetime.now(UTC)
    laptop.world.behaviours = {uri("1"): HEALTHY, uri("2"): HEALTHY}
    laptop.restart()
    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body())
    alias = {"uri": f"models:/{NAME}@challenger"}
    laptop.home.apply(wanted("", model=alias, governance=GOVERNANCE))
    laptop.run(3)
    assert (laptop.world.running, "champion" in laptop.registry.aliases) == ({}, False)
    laptop.approve()
    return laptop.until(Phase.HEALTHY).run(1)


@pytest.mark.slow
def test_a_moved_alias_waits_for_approval_and_so_does_the_champion(laptop):
    laptop.registry.aliases["challenger"] = "2"
    laptop.run(3)
    laptop.restart()
    laptop.run(3)
    assert (len(laptop.world.running), laptop.registry.aliases["champion"]) == (1, "1")
    assert laptop.heard("WaitingForClearance") == 2
    laptop.approve()
    laptop.until(Phase.PROGRESSING).until(Phase.HEALTHY).run(2)
    assert laptop.registry.aliases["champion"] == "2"
    assert all(one.equal for number in (1, 2) for one in laptop.home.replay(NAME, number))


def test_a_damaged_policy_file_holds_an_approved_model(laptop):
    path = laptop.home.objects.path(GOVERNANCE_POLICY, ("", "production"))
    text = path.read_text()
    laptop.registry.aliases["challenger"] = "2"
    laptop.run(2).approve()
    path.write_text("{")
    laptop.restart()
    laptop.run(3)
    assert (laptop.status.attempt, "PolicyUnreadable" in laptop.shown["message"]) == (1, True)
    path.write_text(text)
    laptop.until(Phase.PROGRESSING)


def test_a_batch_is_refused_after_a_revocation_that_no_controller_has_seen(laptop):
    assert laptop.resolve_for_batch() == uri("1")
    laptop.decide(VALIDATOR, "Validator", "Revoke")
    with pytest.raises(UnapprovedModelError, match=f"revoked by {VALIDATOR}"):
        laptop.resolve_for_batch()


def test_a_scheduled_batch_checks_the_expiry_in_the_status():
    now = datetime.now(UTC)

    def check(**stable: str) -> str:
        body = {"metadata": {"name": NAME}, "status": {"governance": {"stable": stable}}}
        return check_clearance(body, now)

    assert check(state="Approved", expires=(now + timedelta(hours=1)).isoformat()) == ""
    assert "not cleared" in check(state="Unapproved")
    with pytest.raises(UnapprovedModelError, match="expired"):
        check(state="Overridden", expires=now.isoformat())


@pytest.fixture
def audited(tmp_path) -> AuditedLaptop:
    """Has an audit log, and approvals for v1, which serves, and for v2."""
    laptop = AuditedLaptop.at(tmp_path)
    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body())
    laptop.deploy("v1")
    for version in ("v1", "v2"):
        laptop.decide(version, OWNER, "Owner")
        laptop.decide(version, VALIDATOR, "Validator")
    return laptop.until_stable("v1")


@pytest.mark.slow
def test_an_unavailable_audit_log_holds_a_promotion_but_not_a_rollback(audited):
    audited.deploy("v2").until(Phase.PROGRESSING)
    audited.set_available(is_available=False)
    audited.restart()
    audited.run(30)
    assert (audited.status.weight, "AuditLog" in audited.status.message) == (20, True)
    revision = audited.status.candidate.name
    audited.home.rollouts.ask(NAME, ActionVerb.ABORT, revision, "worse", OWNER)
    audited.look()
    assert revision not in audited.world.routes.weights


def test_the_log_keeps_a_deleted_rejection_for_a_deployment_that_is_created_again(audited):
    rejection = audited.decide("v2", TESTER, "Validator", "Reject")
    audited.run(1)
    audited.home.objects.delete(MODEL_APPROVAL, "default", rejection["metadata"]["name"])
    audited.home.objects.delete(MODEL_DEPLOYMENT, "default", NAME)
    audited.run(2)
    audited.restart()
    audited.deploy("v2").run(5)
    assert (audited.world.running, f"{TESTER} rejected" in audited.status.message) == ({}, True)
