"""Checks what deployments declare: tokens at the gateway, streams, and governance."""

from collections.abc import Iterator, Sequence

from sluice_core.api.access_policy import build_policy
from sluice_core.api.backends import BackendType
from sluice_core.api.governance import GovernancePolicy, KeyUse
from sluice_core.api.serving import STREAM_LAGGING
from sluice_core.governance.settings import read_serving_spec
from sluice_core.text import format_count
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_APPROVAL, MODEL_DEPLOYMENT
from sluice_operator.gateway.policy import ACCESS_ENFORCED
from sluice_operator.kube.rbac import SERVER_TEMPLATE

from sluice.services.doctor.installation import CHART_NAME, Doctor
from sluice.services.doctor.reader import Body, UnknownError

MAX_NAMES = 5
ADMISSION = f"{MODEL_APPROVAL.plural}.{MODEL_APPROVAL.group}"
_COLLECTIONS = {
    "ValidatingAdmissionPolicy": "validatingadmissionpolicies",
    "ValidatingAdmissionPolicyBinding": "validatingadmissionpolicybindings",
}


def check_gateway(doctor: Doctor) -> None:
    """Check which models are served without a token, and whether the gateway can be bypassed."""
    kind = f"{MODEL_DEPLOYMENT.plural}.{MODEL_DEPLOYMENT.group}"
    with doctor.check("access", doctor.commands.get(kind)) as it:
        found, names = doctor.list_watched(MODEL_DEPLOYMENT), []
        for one in found:
            condition = one.condition(ACCESS_ENFORCED)
            if not condition and "access" not in one["spec"]:
                names.append(doctor.qualify(one))
            elif condition.get("status") != "True" and (condition or _demands_token(one)):
                doctor.about(f"access of {doctor.qualify(one)}").fail(
                    condition.get(
                        "message", "no operator has confirmed that spec.access is enforced"
                    ),
                    doctor.describe(MODEL_DEPLOYMENT, one),
                    is_minor=condition.get("status") != "False",
                )
        if names:
            listed = ", ".join(names[:MAX_NAMES]) + (", ..." if names[MAX_NAMES:] else "")
            it.warn(
                f"no authentication on {len(names)} of {format_count(len(found), 'deployment')}"
                f" ({listed}): set spec.access, with `anonymous: true` if this is intended"
            )
        else:
            it.ok("no deployment is left open by a missing spec.access")
        for namespace in sorted({one.namespace for one in found if _demands_token(one)}):
            _check_mesh(doctor, namespace)


def _demands_token(body: Body) -> bool:
    return "access" in body["spec"] and not body.find("spec.access.anonymous")


def _check_mesh(doctor: Doctor, namespace: str) -> None:
    is_direct = doctor.backend == BackendType.KUBERNETES
    with doctor.check(f"{SERVER_TEMPLATE if is_direct else 'seldon-mesh'} in {namespace}") as it:
        for one in doctor.list_all("networking.k8s.io/v1/networkpolicies", namespace=namespace):
            labels = one.find("spec.podSelector.matchLabels", {})
            if labels.get(CHART_NAME) == (SERVER_TEMPLATE if is_direct else "seldon-envoy"):
                return it.ok(
                    f"has the NetworkPolicy {one.name}; the network plug-in must enforce it"
                )
        return it.warn(
            "no NetworkPolicy protects it, so Pods can bypass the gateway and send requests without"
            " a token: set `networkPolicy.enabled` in the seldon chart",
            doctor.commands.values(),
        )


def check_streams(doctor: Doctor) -> None:
    """Report the condition of each stream. Deployments without one have no result."""
    with doctor.check("streams"):
        for one in doctor.list_watched(MODEL_DEPLOYMENT):
            if "stream" not in read_serving_spec(one):
                continue
            it = doctor.about(f"stream of {doctor.qualify(one)}")
            state = one.condition(STREAM_LAGGING)
            message = state.get("message", "no operator has started the stream process")
            if state.get("status") == "False":
                it.ok(message)
            else:
                is_stopped = state.get("status") == "True" and state["reason"] != "Behind"
                it.fail(message, doctor.describe(MODEL_DEPLOYMENT, one), is_minor=not is_stopped)


def check_governance(doctor: Doctor) -> None:
    """Check that policies do not conflict, and that the API server verifies approvers."""
    with doctor.check(GOVERNANCE_POLICY.plural) as it:
        is_served = doctor.is_served(GOVERNANCE_POLICY, namespace="")
        if not is_served or not (listed := doctor.list_all(GOVERNANCE_POLICY, namespace="")):
            it.absent("releases require no approvals")
            return
        policies = [GovernancePolicy.model_validate(body) for body in listed]
        for one in policies:
            _check_policy(doctor, one, policies)
        for wanted in map(Body, build_policy()):
            if wanted.name == ADMISSION:
                _check_admission(doctor, wanted)


def _list_namespaces(doctor: Doctor) -> Sequence[str]:
    try:
        return doctor.watched or [
            one.name for one in doctor.list_all("v1/namespaces", namespace="", metadata=True)
        ]
    except UnknownError:
        return [doctor.namespace]


def _check_policy(
    doctor: Doctor, policy: GovernancePolicy, policies: Sequence[GovernancePolicy]
) -> None:
    name = policy.metadata.name
    governed = list(filter(policy.spec.matches, _list_namespaces(doctor)))
    step = doctor.commands.describe_cluster_scoped("governancepolicy", name)
    it = doctor.about(f"governancepolicy {name}", step)
    for other in policies:
        if other is not policy and (shared := list(filter(other.spec.matches, governed))):
            return it.fail(
                f"{other.metadata.name} also matches {', '.join(shared)}, so no new model is"
                " released there; change spec.namespaces of one of the two policies"
            )
    if not governed:
        return it.ok("matches no namespace of this release")
    if missing := " or ".join(_list_missing_keys(policy)):
        return it.warn(
            f"the class {policy.spec.minimum_class} requires a signature, but spec.keys has no"
            f" {missing}, so no model can be released"
        )
    return it.ok(f"governs {', '.join(governed)}")


def _list_missing_keys(policy: GovernancePolicy) -> Iterator[str]:
    required = policy.spec.resolve_requirements(policy.spec.minimum_class)
    present = {(key.use, key.stage) for key in policy.spec.keys}
    if required.signature and (KeyUse.PACKAGE, None) not in present:
        yield "Package key"
    if required.stage and (KeyUse.STAGE, required.stage.name) not in present:
        yield f"Stage key for {required.stage.name}"


def _check_admission(doctor: Doctor, wanted: Body) -> None:
    kind = f"{wanted['apiVersion']}/{_COLLECTIONS[wanted['kind']]}"
    step = doctor.commands.apply_policies()
    with doctor.check(f"{wanted['kind'].lower()} {ADMISSION}", step) as it:
        seen = doctor.get(kind, ADMISSION, namespace="")
        if seen is not None and _summarize(seen) == _summarize(wanted):
            return it.ok("matches this version of Sluice")
        problem = "is not installed" if seen is None else "differs from this version of Sluice"
        return it.fail(
            f"{problem}, so a user may be able to approve a model under another name or role"
        )


def _summarize(body: Body) -> tuple[object, ...]:
    """Return what a policy or binding enforces, without the defaults that the API server adds."""
    spec, rules = body["spec"], body.find("spec.matchConstraints.resourceRules", ())
    return (
        [one["expression"] for one in spec.get("validations", ())],
        [(rule["operations"], rule["resources"]) for rule in rules],
        *map(spec.get, ("failurePolicy", "matchConditions", "policyName", "validationActions")),
    )
