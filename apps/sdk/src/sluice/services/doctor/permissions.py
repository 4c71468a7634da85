"""Checks each RBAC permission of the operator and the pipelines with the API server.

The permissions come from the same tables that the roles are generated from.
"""

from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from sluice_components import rbac
from sluice_components.rbac import ROLE_NAME, SERVICE_ACCOUNT
from sluice_core.controller.permission import Permission
from sluice_core.text import format_count
from sluice_operator.kube.rbac import PERMISSIONS

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation, OperatorSettings
from sluice.services.doctor.reader import THREADS, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory

RESULT = ResultFactory(Group.RIGHTS)
MAX_SHOWN = 4
"""The maximum number of resources for which a result lists missing permissions."""
REVIEW = "/apis/authorization.k8s.io/v1/subjectaccessreviews"


@dataclass(frozen=True, slots=True, kw_only=True)
class PermissionCheck:
    """One verb on one resource, in one namespace or in all."""

    verb: str
    group: str
    resource: str
    subresource: str
    namespace: str

    @property
    def qualified_name(self) -> str:
        """The resource name as used by kubectl and in roles, with the namespace."""
        whole = ".".join(filter(None, (self.resource, self.group)))
        within = f" in {self.namespace}" if self.namespace else ""
        return f"{'/'.join(filter(None, (whole, self.subresource)))}{within}"


Reviews = dict[PermissionCheck, bool | Unknown]


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the service accounts of the operator and of pipeline Pods."""
    operator = installation.operator
    if isinstance(operator, Unknown):
        yield RESULT.unknown("the operator's rights", operator, installation.commands)
    elif operator is None:
        yield RESULT.not_installed(
            "the operator's rights", f"release {installation.release} has no operator"
        )
    else:
        rights = list_operator_permissions(operator)
        yield check_account(
            operator.account, review_all(installation, operator.account, rights), installation
        )
    yield _check_runner(installation)


def list_operator_permissions(
    operator: OperatorSettings, table: Iterable[Permission] = PERMISSIONS
) -> tuple[PermissionCheck, ...]:
    """Expand the operator's or monitor's permission table for its configured namespaces."""
    return tuple(
        PermissionCheck(
            verb=verb,
            group=entry.kind.group,
            resource=entry.kind.plural,
            subresource=entry.subresource,
            namespace=place,
        )
        for entry in table
        for place in _list_namespaces(entry.lease_only, entry.kind.namespaced, operator)
        for verb in entry.verbs
    )


def _list_namespaces(
    lease_only: bool, namespaced: bool, operator: OperatorSettings
) -> tuple[str, ...]:
    if lease_only:
        return (operator.setting("lease_namespace"),)
    return operator.namespaces if namespaced and operator.namespaces else ("",)


def list_runner_permissions(namespace: str) -> tuple[PermissionCheck, ...]:
    """Return the permissions that pipeline steps need to deploy and to report a run's outcome."""
    return tuple(
        PermissionCheck(
            verb=verb,
            group=group.partition("/")[0],
            resource=plural,
            subresource="",
            namespace=namespace,
        )
        for group, plural, verbs in rbac.PERMISSIONS
        for verb in verbs
    )


def check_account(account: str, reviews: Reviews, installation: Installation) -> CheckResult:
    """Check that a service account has all its permissions."""
    subject = f"serviceaccount {account}"
    unknown = next((answer for answer in reviews.values() if isinstance(answer, Unknown)), None)
    if unknown is not None:
        return RESULT.unknown(subject, unknown, installation.commands)
    missing = [right for right, allowed in reviews.items() if not allowed]
    if missing:
        return RESULT.failure(subject, format_missing(missing), installation.upgrade())
    return RESULT.ok(subject, f"has all {len(reviews)} required permissions")


def format_missing(missing: Iterable[PermissionCheck]) -> str:
    """Format missing permissions, grouping the verbs by resource."""
    verbs: dict[str, list[str]] = {}
    for right in missing:
        verbs.setdefault(right.qualified_name, []).append(right.verb)
    lines = [f"{', '.join(names)} {where}" for where, names in verbs.items()]
    more = (
        f"; and more on {format_count(len(lines) - MAX_SHOWN, 'other resource')}"
        if len(lines) > MAX_SHOWN
        else ""
    )
    return f"is not allowed to {'; '.join(lines[:MAX_SHOWN])}{more}"


def _check_runner(installation: Installation) -> CheckResult:
    """Check that pipelines have all permissions to deploy, if they may deploy at all."""
    subject = f"serviceaccount {SERVICE_ACCOUNT}"
    role = installation.one("rbac.authorization.k8s.io/v1", "roles", ROLE_NAME)
    if isinstance(role, Unknown):
        return RESULT.unknown(subject, role, installation.commands)
    account = installation.one("v1", "serviceaccounts", SERVICE_ACCOUNT)
    if role is None or not account or isinstance(account, Unknown):
        return RESULT.not_installed(
            subject, f"pipelines are not set up to deploy into {installation.namespace}"
        )
    return check_account(
        SERVICE_ACCOUNT,
        review_all(installation, SERVICE_ACCOUNT, list_runner_permissions(installation.namespace)),
        installation,
    )


def review_all(
    installation: Installation, account: str, rights: Iterable[PermissionCheck]
) -> Reviews:
    """Send one SubjectAccessReview per permission, concurrently because there are many."""
    given = tuple(rights)
    user = f"system:serviceaccount:{installation.namespace}:{account}"
    with ThreadPoolExecutor(THREADS) as pool:
        return dict(
            zip(given, pool.map(lambda r: _is_allowed(installation, user, r), given), strict=True)
        )


def _is_allowed(installation: Installation, user: str, right: PermissionCheck) -> bool | Unknown:
    attributes = {
        "verb": right.verb,
        "group": right.group,
        "resource": right.resource,
        "subresource": right.subresource,
        "namespace": right.namespace,
    }
    groups = ["system:serviceaccounts", f"system:serviceaccounts:{installation.namespace}"]
    body = {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SubjectAccessReview",
        "spec": {
            "user": user,
            "groups": [*groups, "system:authenticated"],
            "resourceAttributes": attributes,
        },
    }
    answer = installation.reader.ask(REVIEW, body=body)
    return bool(answer.plain["status"]["allowed"]) if answer.fine else answer.unknown()
