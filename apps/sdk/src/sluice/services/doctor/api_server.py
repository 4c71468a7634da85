"""Checks that the API server is reachable, is recent enough and allows the doctor's requests."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from http import HTTPStatus

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation
from sluice.services.doctor.reader import NO_ANSWER, Answer, Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.doctor.suggested_commands import SuggestedCommands

OLDEST_VERSION = (1, 30)
"""Matches `kubeVersion` in the charts, which a test verifies."""
REVIEW = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
RESULT = ResultFactory(Group.CLUSTER)


@dataclass(frozen=True, slots=True, kw_only=True)
class RequiredPermission:
    """A permission that the doctor itself needs."""

    verb: str
    resource: str
    group: str = ""
    subresource: str = ""
    everywhere: bool = False

    @property
    def as_kubectl(self) -> str:
        """The verb and resource in kubectl syntax."""
        whole = ".".join(filter(None, (self.resource, self.group)))
        return f"{self.verb} {'/'.join(filter(None, (whole, self.subresource)))}"


REQUIRED_PERMISSIONS = (
    RequiredPermission(verb="list", resource="pods"),
    RequiredPermission(verb="get", resource="pods", subresource="log"),
    RequiredPermission(verb="get", resource="services"),
    RequiredPermission(verb="get", resource="services", subresource="proxy"),
    RequiredPermission(verb="get", resource="secrets"),
    RequiredPermission(verb="list", resource="persistentvolumeclaims"),
    RequiredPermission(verb="list", resource="deployments", group="apps"),
    RequiredPermission(verb="list", resource="statefulsets", group="apps"),
    RequiredPermission(verb="list", resource="jobs", group="batch"),
    RequiredPermission(verb="list", resource="cronjobs", group="batch"),
    RequiredPermission(verb="get", resource="leases", group="coordination.k8s.io"),
    RequiredPermission(
        verb="get",
        resource="customresourcedefinitions",
        group="apiextensions.k8s.io",
        everywhere=True,
    ),
    RequiredPermission(
        verb="list", resource="storageclasses", group="storage.k8s.io", everywhere=True
    ),
    RequiredPermission(
        verb="create",
        resource="subjectaccessreviews",
        group="authorization.k8s.io",
        everywhere=True,
    ),
)
"""The permissions that the checks need. Some checks are skipped if one is missing."""


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the API server, the namespace and the user's permissions."""
    yield check_server_version(
        installation.version_response, installation.reader.host, installation.commands
    )
    name = installation.namespace
    yield check_namespace(
        installation.reader.one(f"/api/v1/namespaces/{name}"), name, installation.commands
    )
    yield check_permissions(
        {permission: _is_allowed(installation, permission) for permission in REQUIRED_PERMISSIONS},
        installation.commands,
    )


def check_server_version(response: Answer, host: str, commands: SuggestedCommands) -> CheckResult:
    """Check that the Kubernetes API server responds and is recent enough."""
    if response.code == NO_ANSWER:
        return RESULT.failure(
            host, f"the API server cannot be reached: {response.said}", commands.list_contexts()
        )
    if response.code == HTTPStatus.UNAUTHORIZED:
        message = "the API server rejected your credentials, which are expired or invalid"
        return RESULT.failure(host, message, commands.whoami())
    version = str(response.plain.get("gitVersion", ""))
    number = re.match(r"v(\d+)\.(\d+)", version)
    if number is None:
        message = f"this is not a Kubernetes API server: HTTP {response.code}, {response.said[:80]}"
        return RESULT.failure(host, message, commands.list_contexts())
    if (int(number[1]), int(number[2])) < OLDEST_VERSION:
        message = (
            f"Kubernetes {version}; Sluice needs {OLDEST_VERSION[0]}.{OLDEST_VERSION[1]} or later"
        )
        return RESULT.failure(host, message, commands.version())
    return RESULT.ok(host, f"Kubernetes {version}")


def check_namespace(
    found: Plain | Unknown | None, name: str, commands: SuggestedCommands
) -> CheckResult:
    """Check that the namespace exists and is not being deleted."""
    subject = f"namespace {name}"
    if isinstance(found, Unknown):
        return RESULT.unknown(subject, found, commands)
    if found is None:
        message = "not found; pass --namespace if Sluice is installed in another namespace"
        return RESULT.failure(subject, message, commands.install())
    if found["metadata"].get("deletionTimestamp"):
        return RESULT.failure(
            subject, "it is being deleted", commands.describe_cluster_scoped("namespace", name)
        )
    return RESULT.ok(subject, "exists")


def check_permissions(
    allowed: dict[RequiredPermission, bool | Unknown], commands: SuggestedCommands
) -> CheckResult:
    """Check that the user has the permissions to run all checks."""
    subject = "your rights"
    unknown = next((answer for answer in allowed.values() if isinstance(answer, Unknown)), None)
    if unknown is not None:
        return RESULT.unknown(subject, unknown, commands)
    refused = [permission for permission, is_allowed in allowed.items() if not is_allowed]
    words = ", ".join(permission.as_kubectl for permission in refused)
    message = f"you are not allowed to {words}, so the checks that need this are skipped"
    if any(not permission.everywhere for permission in refused):
        return RESULT.failure(subject, message, commands.list_permissions())
    if refused:
        return RESULT.warning(subject, message, commands.list_permissions())
    return RESULT.ok(subject, "your permissions are sufficient for all checks")


def _is_allowed(installation: Installation, permission: RequiredPermission) -> bool | Unknown:
    attributes = {
        "verb": permission.verb,
        "group": permission.group,
        "resource": permission.resource,
        "subresource": permission.subresource,
        "namespace": "" if permission.everywhere else installation.namespace,
    }
    body = {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": attributes},
    }
    answer = installation.reader.ask(REVIEW, body=body)
    return bool(answer.plain["status"]["allowed"]) if answer.fine else answer.unknown()
