"""Convert the API server's error responses to exceptions that show who must act.

Statuses and reasons: Kubernetes API conventions, "Response Status Kind" and "HTTP Status codes".
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Any

from typing_extensions import override

from sluice_kube.errors import (
    AlreadyExistsError,
    ClusterError,
    ConflictError,
    ForbiddenError,
    InvalidError,
    KindNotInstalledError,
    NotFoundError,
    UnavailableError,
)
from sluice_kube.resources import Kind

WRONG_TYPES = "failed to create typed patch object"
TOO_LARGE = ("etcdserver: request is too large", "trying to send message larger than max")
"""Messages for objects over 1.5 and 2 MiB. Source: `isTooLargeError` in k8s.io/apiserver
pkg/endpoints/handlers/rest.go"""
RETRY_AFTER_SECONDS = 1.0
"""The delay to use when the API server does not specify one."""
MAX_RETRY_AFTER_SECONDS = 300.0
"""A longer delay is treated as an outage, during which an occasional retry is worthwhile."""
OPERATOR_ROLE = "add this permission to the operator's ClusterRole"
USER_REMEDY = "grant this permission to the user"
_SERVICE_ACCOUNT = 'User "system:serviceaccount:'
"""Any other user is a person, for whom changing the operator's role would not help."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestInfo:
    """The verb and target of a request, used as the prefix of error messages."""

    verb: str
    kind: Kind
    namespace: str = ""
    name: str = ""
    subresource: str = ""

    @property
    def resource(self) -> str:
        """The name used in RBAC rules and API server messages: `experiments.mlops.seldon.io`."""
        whole = ".".join(filter(None, (self.kind.plural, self.kind.group)))
        return "/".join(filter(None, (whole, self.subresource)))

    @override
    def __str__(self) -> str:
        """Format the request like `apply experiments.mlops.seldon.io shop/churn`."""
        where = "/".join(filter(None, (self.namespace, self.name)))
        return " ".join(filter(None, (self.verb, self.resource, where)))


@dataclass(frozen=True, slots=True, kw_only=True)
class ErrorResponse:
    """An unsuccessful response."""

    request: RequestInfo
    code: int
    headers: Mapping[str, str]
    body: bytes
    status: Mapping[str, Any]
    """The Status object, or empty if a proxy responded in another format."""
    role: str
    """The remedy to suggest when a ServiceAccount lacks a permission."""

    @property
    def message(self) -> str:
        """The reason given by the API server or by a proxy in front of it."""
        words = self.status.get("message") or self.body[:200].decode(errors="replace").strip()
        return str(words) or "no reason given"


def error_from_response(
    request: RequestInfo,
    code: int,
    headers: Mapping[str, str],
    body: bytes,
    role: str = OPERATOR_ROLE,
) -> ClusterError:
    """Return the `ClusterError` that matches an error response."""
    response = ErrorResponse(
        request=request,
        code=code,
        headers=headers,
        body=body,
        status=_parse_status(body),
        role=role,
    )
    is_client_error = HTTPStatus.BAD_REQUEST <= code < HTTPStatus.INTERNAL_SERVER_ERROR
    build_error = ERRORS_BY_CODE.get(code, _invalid if is_client_error else _unavailable)
    return build_error(response)


def _parse_status(body: bytes) -> Mapping[str, Any]:
    try:
        status = json.loads(body)
    except ValueError:
        return {}
    return status if isinstance(status, dict) else {}


def _details(response: ErrorResponse) -> Mapping[str, Any]:
    return response.status.get("details") or {}


def _not_found(response: ErrorResponse) -> ClusterError:
    """Map a 404 to a missing object if it names one, and otherwise to a missing kind."""
    request, kind, details = response.request, response.request.kind, _details(response)
    if details.get("name"):
        remedy = (
            "; create the namespace, or use another one"
            if details.get("kind") == "namespaces"
            else ""
        )
        return NotFoundError(f"{request}: {response.message}{remedy}")
    return KindNotInstalledError(
        f"{request}: the API server does not serve {request.resource} in version {kind.version}",
        hint=f"install the {kind.kind} CRD, or a release of it that serves {kind.version}",
    )


def _conflict(response: ErrorResponse) -> ClusterError:
    """Map a 409. A quota conflict is transient, because concurrent creates cause it.

    Source: https://github.com/kubernetes/kubernetes/issues/67761
    """
    if _details(response).get("kind") == "resourcequotas":
        return _unavailable(response)
    taken = response.status.get("reason") == "AlreadyExists"
    return (AlreadyExistsError if taken else ConflictError)(
        f"{response.request}: {response.message}"
    )


def _unauthorized(response: ErrorResponse) -> ClusterError:
    return ForbiddenError(
        f"{response.request}: authentication failed ({response.message})",
        hint="renew the ServiceAccount token or the credentials in the kubeconfig",
        code="Unauthorized",
    )


def _forbidden(response: ErrorResponse) -> ClusterError:
    """Map a 403 to an admission or RBAC denial. Only the latter is fixed by a permission."""
    message = response.message
    if " cannot " not in message:
        return ForbiddenError(f"{response.request}: {message}", code="AdmissionDenied")
    remedy = response.role if _SERVICE_ACCOUNT in message else USER_REMEDY
    return ForbiddenError(f"{response.request}: {message}", hint=remedy, code="Forbidden")


def _invalid(response: ErrorResponse) -> ClusterError:
    causes = _details(response).get("causes") or ()
    named = "; ".join(f"{c.get('field') or 'object'}: {c.get('message')}" for c in causes)
    return InvalidError(f"{response.request}: {named or response.message}", code="InvalidObject")


def _server_error(response: ErrorResponse) -> ClusterError:
    """Map a 500 to an outage, unless the object has wrong types or is too large for etcd."""
    is_invalid = any(reason in response.message for reason in (WRONG_TYPES, *TOO_LARGE))
    return (_invalid if is_invalid else _unavailable)(response)


def parse_retry_after(headers: Mapping[str, str]) -> float:
    """Return the `Retry-After` delay in seconds, or 0 if there is none.

    Source: RFC 9110, Retry-After. Kubernetes sends seconds, but a proxy may send a date.
    """
    given = headers.get("Retry-After", "")
    if given.isdecimal():
        return min(float(given), MAX_RETRY_AFTER_SECONDS)
    try:
        left = parsedate_to_datetime(given) - datetime.now(UTC)
    except (TypeError, ValueError):
        return 0.0
    return min(max(left.total_seconds(), 0.0), MAX_RETRY_AFTER_SECONDS)


def _unavailable(response: ErrorResponse) -> ClusterError:
    seconds = parse_retry_after(response.headers) or RETRY_AFTER_SECONDS
    return UnavailableError(
        f"{response.request}: HTTP {response.code}, {response.message}",
        seconds,
        code="ApiServerUnavailable",
    )


ERRORS_BY_CODE: Mapping[int, Callable[[ErrorResponse], ClusterError]] = {
    HTTPStatus.UNAUTHORIZED: _unauthorized,
    HTTPStatus.FORBIDDEN: _forbidden,
    HTTPStatus.NOT_FOUND: _not_found,
    HTTPStatus.REQUEST_TIMEOUT: _unavailable,
    HTTPStatus.CONFLICT: _conflict,
    HTTPStatus.TOO_MANY_REQUESTS: _unavailable,
    HTTPStatus.INTERNAL_SERVER_ERROR: _server_error,
}
"""Any other 4xx status means an invalid object. All remaining statuses mean a server fault."""
