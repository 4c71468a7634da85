"""Checks that GovernancePolicies do not conflict, and that the API server verifies approvers."""

from collections.abc import Iterator, Sequence

from sluice_core.api.access_policy import build_policy
from sluice_core.api.governance import GovernancePolicy, KeyUse
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_APPROVAL, name_of

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation, collection_path
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory

RESULT = ResultFactory(Group.GOVERNANCE)
ADMISSION = f"{MODEL_APPROVAL.plural}.{MODEL_APPROVAL.group}"
_COLLECTIONS = {
    "ValidatingAdmissionPolicy": "validatingadmissionpolicies",
    "ValidatingAdmissionPolicyBinding": "validatingadmissionpolicybindings",
}


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check each policy and the admission of approvals, if there is any policy."""
    path = collection_path(GOVERNANCE_POLICY.api_version, GOVERNANCE_POLICY.plural)
    listed = installation.reader.listed(path)
    if isinstance(listed, Unknown) and not listed.no_kind:
        yield RESULT.unknown(GOVERNANCE_POLICY.plural, listed, installation.commands)
    elif isinstance(listed, Unknown) or not listed:
        yield RESULT.not_installed(GOVERNANCE_POLICY.plural, "releases require no approvals")
    else:
        policies = [GovernancePolicy.model_validate(body) for body in listed]
        namespaces = _list_namespaces(installation)
        yield from (_check_policy(one, policies, namespaces, installation) for one in policies)
        for wanted in build_policy():
            if name_of(wanted) == ADMISSION:
                yield _check_admission(wanted, installation)


def _list_namespaces(installation: Installation) -> Sequence[str]:
    if any(installation.namespaces):
        return installation.namespaces
    listed = installation.reader.listed(collection_path("v1", "namespaces"), metadata=True)
    return [installation.namespace] if isinstance(listed, Unknown) else list(map(name_of, listed))


def _check_policy(
    policy: GovernancePolicy,
    policies: Sequence[GovernancePolicy],
    namespaces: Sequence[str],
    installation: Installation,
) -> CheckResult:
    name, governed = policy.metadata.name, list(filter(policy.spec.matches, namespaces))
    subject = f"governancepolicy {name}"
    step = installation.commands.describe_cluster_scoped("governancepolicy", name)
    for other in policies:
        if other is not policy and (shared := list(filter(other.spec.matches, governed))):
            message = (
                f"{other.metadata.name} also matches {', '.join(shared)}, so no new model is"
                " released there; change spec.namespaces of one of the two policies"
            )
            return RESULT.failure(subject, message, step)
    if not governed:
        return RESULT.ok(subject, "matches no namespace of this release")
    if missing := " or ".join(_list_missing_keys(policy)):
        message = (
            f"the class {policy.spec.minimum_class} requires a signature, but spec.keys has no"
            f" {missing}, so no model can be released"
        )
        return RESULT.warning(subject, message, step)
    return RESULT.ok(subject, f"governs {', '.join(governed)}")


def _list_missing_keys(policy: GovernancePolicy) -> Iterator[str]:
    required = policy.spec.resolve_requirements(policy.spec.minimum_class)
    present = {(key.use, key.stage) for key in policy.spec.keys}
    if required.signature and (KeyUse.PACKAGE, None) not in present:
        yield "Package key"
    if required.stage and (KeyUse.STAGE, required.stage.name) not in present:
        yield f"Stage key for {required.stage.name}"


def _check_admission(wanted: Plain, installation: Installation) -> CheckResult:
    subject = f"{wanted['kind'].lower()} {ADMISSION}"
    path = collection_path(wanted["apiVersion"], _COLLECTIONS[wanted["kind"]])
    seen = installation.reader.one(f"{path}/{ADMISSION}")
    if isinstance(seen, Unknown):
        return RESULT.unknown(subject, seen, installation.commands)
    if seen is not None and _summarize(seen["spec"]) == _summarize(wanted["spec"]):
        return RESULT.ok(subject, "matches this version of Sluice")
    problem = "is not installed" if seen is None else "differs from this version of Sluice"
    message = f"{problem}, so a user may be able to approve a model under another name or role"
    return RESULT.failure(subject, message, installation.commands.apply_policies())


def _summarize(spec: Plain) -> tuple[object, ...]:
    """Return what a policy or binding enforces, without the defaults that the API server adds."""
    rules = spec.get("matchConstraints", {}).get("resourceRules", ())
    return (
        [one["expression"] for one in spec.get("validations", ())],
        [(rule["operations"], rule["resources"]) for rule in rules],
        *map(spec.get, ("failurePolicy", "matchConditions", "policyName", "validationActions")),
    )
