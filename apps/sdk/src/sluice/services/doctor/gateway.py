"""Checks which models are served without a token, and whether the gateway can be bypassed."""

from collections.abc import Iterator

from sluice_core.api.backends import BackendType
from sluice_core.text import format_count
from sluice_kube.resources import MODEL_DEPLOYMENT, name_of, namespace_of
from sluice_operator.gateway.policy import ACCESS_ENFORCED
from sluice_operator.kube.rbac import SERVER_TEMPLATE

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import CHART_NAME, Installation
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory

RESULT = ResultFactory(Group.GATEWAY)
KIND = f"{MODEL_DEPLOYMENT.plural}.{MODEL_DEPLOYMENT.group}"
MAX_NAMES = 5


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the deployments, then each namespace in which one requires a token."""
    found = installation.list_watched(MODEL_DEPLOYMENT)
    if isinstance(found, Unknown):
        yield RESULT.unknown("access", found, installation.commands)
        return
    yield from _check_enforcement(found, installation)
    yield _check_open(found, installation)
    for namespace in sorted({namespace_of(one) for one in found if _demands_token(one)}):
        yield _check_mesh(namespace, installation)


def _check_enforcement(found: list[Plain], installation: Installation) -> Iterator[CheckResult]:
    for one in found:
        condition = _find_condition(one)
        if condition.get("status") == "True" or not (condition or _demands_token(one)):
            continue
        report = RESULT.failure if condition.get("status") == "False" else RESULT.warning
        yield report(
            f"access of {installation.qualified_name(one)}",
            condition.get("message", "no operator has confirmed that spec.access is enforced"),
            installation.commands.describe(KIND, name_of(one), namespace_of(one)),
        )


def _check_open(found: list[Plain], installation: Installation) -> CheckResult:
    undeclared = (one for one in found if "access" not in one["spec"] and not _find_condition(one))
    names = [installation.qualified_name(one) for one in undeclared]
    if not names:
        return RESULT.ok("access", "no deployment is left open by a missing spec.access")
    listed = ", ".join(names[:MAX_NAMES]) + (", ..." if names[MAX_NAMES:] else "")
    message = (
        f"no authentication on {len(names)} of {format_count(len(found), 'deployment')} ({listed}):"
        " set spec.access, with `anonymous: true` if this is intended"
    )
    return RESULT.warning("access", message, installation.commands.get(KIND))


def _check_mesh(namespace: str, installation: Installation) -> CheckResult:
    is_direct = installation.backend == BackendType.KUBERNETES
    subject = f"{SERVER_TEMPLATE if is_direct else 'seldon-mesh'} in {namespace}"
    policies = installation.listed("networking.k8s.io/v1", "networkpolicies", namespace=namespace)
    if isinstance(policies, Unknown):
        return RESULT.unknown(subject, policies, installation.commands)
    for one in policies:
        labels = one["spec"].get("podSelector", {}).get("matchLabels", {})
        if labels.get(CHART_NAME) == (SERVER_TEMPLATE if is_direct else "seldon-envoy"):
            message = f"has the NetworkPolicy {name_of(one)}; the network plug-in must enforce it"
            return RESULT.ok(subject, message)
    message = (
        "no NetworkPolicy protects it, so Pods can bypass the gateway and send requests without a"
        " token: set `networkPolicy.enabled` in the seldon chart"
    )
    return RESULT.warning(subject, message, installation.commands.values())


def _demands_token(body: Plain) -> bool:
    return "access" in body["spec"] and not body["spec"]["access"].get("anonymous")


def _find_condition(body: Plain) -> Plain:
    conditions = (body.get("status") or {}).get("conditions") or ()
    return next((one for one in conditions if one["type"] == ACCESS_ENFORCED), {})
