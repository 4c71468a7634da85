"""What a GovernancePolicy requires of a model, and which approvals count."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.gate_templates import resolve_spec
from sluice_core.api.v1alpha1 import Gate, TemplateKind
from sluice_core.governance import (
    LedgerState,
    PackageEvidence,
    StageResult,
    UnreadablePolicy,
    assess,
    compute_policy_digest,
)
from support.rollout.clearance import (
    GOVERNANCE,
    OWNER,
    TESTER,
    VALIDATOR,
    approval_body,
    build_policy,
    digest_of,
    store_approval,
)
from support.rollout.specs import CANDIDATE_URI, GATES, NOW, spec

SPEC, DIGEST = spec(governance=GOVERNANCE), digest_of("v2")
DIGESTS = DIGEST, compute_policy_digest(SPEC)
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
MEDIUM, HIGH = build_policy(), build_policy(minimumClass="High")
PROVEN = PackageEvidence(
    acceptance=True,
    fairness=True,
    signed_by=("ci",),
    stages=(StageResult(name="staging", soak=DAY),),
)


def said(by, role, decision="Approve", digests=DIGESTS, **fields):
    return store_approval(approval_body(digests, by, role, decision, **fields), NOW)


BOTH = said(OWNER, "Owner"), said(VALIDATOR, "Validator")


def judge(*approvals, policies=(MEDIUM,), now=NOW, evidence=PROVEN, **more):
    own, digest = more.pop("spec", SPEC), more.pop("digest", DIGEST)
    return assess(policies, "prod", "churn", own, digest, approvals, evidence, now, **more)


def unmet(clearance) -> dict[str, str]:
    return {one.name: one.message for one in clearance.unmet}


def test_a_namespace_without_a_policy_has_no_clearance() -> None:
    assert judge(policies=(build_policy(namespaces=["staging-*"]),)) is None


def test_the_low_class_needs_only_a_digest_and_an_owner() -> None:
    low = (build_policy(minimumClass="Low"),)
    assert judge(policies=low).may_promote
    assert list(unmet(judge(policies=low, spec=spec(), digest=""))) == ["Digest", "Owner"]


def test_a_deployment_can_raise_its_class_but_not_lower_it() -> None:
    classes = [spec(governance=GOVERNANCE | {"riskClass": one}) for one in ("Low", "High")]
    assert [judge(spec=one).risk_class for one in classes] == ["Medium", "High"]


def test_an_owner_and_a_validator_clear_a_medium_model() -> None:
    clearance = judge(*BOTH)
    assert clearance.may_promote
    assert [(one.by, one.role) for one in clearance.approvers] == [
        (OWNER, "Owner"),
        (VALIDATOR, "Validator"),
    ]


@pytest.mark.parametrize("again", [OWNER, OWNER.upper(), f" {OWNER}"])
def test_one_person_in_two_roles_counts_once(again) -> None:
    clearance = judge(said(OWNER, "Owner"), said(again, "Validator"))
    assert not clearance.may_load
    assert "already counts in another role" in unmet(clearance)["ValidatorApproval"]


def test_a_person_with_two_roles_takes_the_one_that_is_left() -> None:
    approvals = said(VALIDATOR, "Validator"), said(OWNER, "Owner"), said(VALIDATOR, "Owner")
    assert judge(*approvals).may_promote
    assert judge(*reversed(approvals)).may_promote


def test_no_override_of_a_class_removes_the_second_person() -> None:
    none = {"approvals": {"owner": 0, "validator": 0}}
    policies = (build_policy(classes={"medium": none}),)
    assert list(unmet(judge(BOTH[0], policies=policies))) == ["TwoPeople"]
    assert judge(*BOTH, policies=policies).may_promote


def test_a_high_model_is_loaded_before_a_third_person_signs_off() -> None:
    waiting = judge(*BOTH, said(VALIDATOR, "Tester"), policies=(HIGH,))
    assert (waiting.may_load, waiting.signed_off, waiting.may_promote) == (True, False, False)
    assert judge(*BOTH, said(TESTER, "Tester"), policies=(HIGH,)).may_promote


@pytest.mark.parametrize(
    "other",
    [{"digests": (digest_of("v3"), DIGESTS[1])}, {"digests": (DIGEST, DIGEST)}, {"target": "x"}],
)
def test_an_approval_of_something_else_does_not_count(other) -> None:
    assert judge(BOTH[0], said(VALIDATOR, "Validator", **other)).must_stop


def test_an_approval_ends_at_its_expiry_or_with_the_lifetime_of_its_class() -> None:
    brief = BOTH[0], said(VALIDATOR, "Validator", expires=NOW + HOUR)
    assert judge(*brief).expires == NOW + HOUR
    assert "expired at 2026-03-01 13:00" in str(unmet(judge(*brief, now=NOW + HOUR)))
    assert judge(*BOTH, now=NOW + 400 * DAY).may_load
    assert not judge(*BOTH, now=NOW + 400 * DAY, policies=(HIGH,)).may_load


def test_a_revocation_voids_earlier_approvals_in_its_role_until_a_new_one() -> None:
    revoked = *BOTH, said("risk@example.com", "Validator", "Revoke")
    assert judge(*revoked).is_refused
    assert "revoked by risk@example.com" in unmet(judge(*revoked))["ValidatorApproval"]
    again = judge(*revoked, said(VALIDATOR, "Validator"))
    assert (again.may_promote, again.is_refused) == (True, False)


def test_only_the_person_who_rejected_lifts_a_rejection() -> None:
    rejected = said(TESTER, "Tester", "Reject", digests=(DIGEST, digest_of("earlier gates")))
    others = said(OWNER, "Owner"), said(VALIDATOR, "Validator")
    assert list(unmet(judge(rejected, *others))) == ["NoRejection"]
    assert judge(rejected, *others, said(TESTER.title(), "Tester")).may_promote


def test_an_override_waives_requirements_and_freezes_for_at_most_a_day() -> None:
    frozen = (build_policy(freezes=[{"from": NOW, "until": NOW + 7 * DAY}]),)
    override = said(OWNER, None, "Override", expires=NOW + 7 * DAY)
    waived = judge(override, policies=frozen)
    assert (waived.may_promote, waived.expires) == (True, NOW + DAY)
    assert "Freeze" in unmet(waived)
    assert not judge(override, now=NOW + DAY).may_load
    assert not judge(override, said(TESTER, None, "Revoke")).may_load
    assert not judge(
        override, spec=spec(governance=GOVERNANCE, gates=GATES[:2] + GATES[3:])
    ).may_load


def test_adjoining_freezes_hold_promotions_until_the_last_ends() -> None:
    spans = (3, 4), (1, 2), (0, 1), (-2, -1)
    freezes = [{"from": NOW + a * DAY, "until": NOW + b * DAY} for a, b in spans]
    clearance = judge(*BOTH, policies=(build_policy(freezes=freezes),))
    assert (clearance.may_load, clearance.may_promote) == (True, False)
    assert clearance.frozen_until == NOW + 2 * DAY


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"evidence": replace(PROVEN, acceptance=False)}, "Acceptance"),
        ({"evidence": replace(PROVEN, fairness=None)}, "Fairness"),
        ({"evidence": replace(PROVEN, signed_by=())}, "Signature"),
        ({"evidence": replace(PROVEN, stages=(StageResult(name="test", soak=DAY),))}, "Stage"),
        ({"evidence": replace(PROVEN, stages=(StageResult(name="staging", soak=HOUR),))}, "Stage"),
        ({"ledger": LedgerState(retention=30 * DAY)}, "Retention"),
        ({"ledger": LedgerState(retention=0 * DAY)}, "Retention"),
    ],
)
def test_the_default_high_class_requires_all_evidence(changes, name) -> None:
    policies = (build_policy(minimumClass="High", classes={}),)
    approvals = *BOTH, said(TESTER, "Tester")
    assert judge(*approvals, policies=policies, ledger=LedgerState(retention=183 * DAY)).may_promote
    clearance = judge(*approvals, policies=policies, **changes)
    assert (list(unmet(clearance)), clearance.must_stop) == ([name], True)


@pytest.mark.parametrize(
    "changes",
    [
        {"strategy": {"type": "Immediate"}, "gates": []},
        {"strategy": {"type": "Shadow"}, "gates": [GATES[3] | {"role": "Observe"}]},
    ],
)
def test_a_quality_gate_must_be_enforced(changes) -> None:
    policies = (build_policy(minimumClass="High", classes={}),)
    assert "QualityGate" in unmet(judge(policies=policies, spec=spec(**changes)))


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"policies": (MEDIUM, build_policy("other", classes={}))}, "PolicyConflict"),
        ({"policies": (UnreadablePolicy(name="x", problem="invalid"),)}, "PolicyUnreadable"),
        ({"ledger": LedgerState(audit_problem="unreachable")}, "AuditLog"),
    ],
)
def test_an_unknown_result_holds_a_model_but_a_revocation_still_stops_it(changes, name) -> None:
    held = judge(*BOTH, evidence=PackageEvidence(), **changes)
    assert (list(unmet(held)), held.may_load, held.must_stop) == ([name], False, False)
    assert judge(*BOTH, said(VALIDATOR, "Validator", "Revoke"), **changes).must_stop


@pytest.mark.parametrize(
    "changes",
    [
        {"gates": [GATES[0] | {"margin": "3"}, *GATES[1:]]},
        {"strategy": {"type": "Shadow"}},
        {"rollback": {"bake": "0s"}},
        {"noDataLimit": "1h"},
        {"compatibility": {"accept": ["input/*"]}},
        {"outputs": {"action": "Replace"}},
        {"backend": {"server": "other"}},
        {"model": {"uri": CANDIDATE_URI, "requirements": ["other"]}},
        {"governance": GOVERNANCE | {"purpose": "Sets prices"}},
    ],
)
def test_a_change_to_the_rollout_policy_voids_approvals(changes) -> None:
    clearance = judge(*BOTH, spec=spec(**{"governance": GOVERNANCE} | changes))
    assert "another rollout policy" in unmet(clearance)["OwnerApproval"]


@pytest.mark.parametrize(
    "changes",
    [
        {"model": {"uri": "s3://copy/churn", "replicas": 3, "memory": "1Gi"}},
        {"gates": GATES[::-1]},
        {"suspend": True, "progressDeadline": "1h"},
        {"governance": GOVERNANCE | {"owner": "risk@example.com"}},
    ],
)
def test_an_operational_change_keeps_approvals(changes) -> None:
    assert judge(*BOTH, spec=spec(**{"governance": GOVERNANCE} | changes)).may_promote


def test_the_policy_digest_covers_the_gates_of_templates() -> None:
    def digest_with(margin: str) -> str:
        gate = Gate.model_validate(
            {"name": "slow", "metric": "LatencyExceedance", "margin": margin}
        )
        templates = {(TemplateKind.GATE_TEMPLATE, "shared"): (gate,)}
        own = spec(gateTemplates=[{"name": "shared"}])
        return compute_policy_digest(resolve_spec(own, templates))

    assert digest_with("1.5") != digest_with("2")


def test_the_policy_digest_is_stable_across_releases() -> None:
    """If this fails, an upgrade voids every approval."""
    assert compute_policy_digest(spec(strategy={"type": "Canary"}, gates=[])) == (
        "sha256:18c82987026c10603ef922bbec840b38606a4f56d5049de7715553ac00f74a36"
    )
