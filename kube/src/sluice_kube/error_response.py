"""Responses of the API server that are not a success, as errors that say who must act.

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
"""Of objects over 1.5 and 2 MiB. Source: `isTooLargeError` in k8s.io/apiserver
pkg/endpoints/handlers/rest.go"""
RETRY_AFTER_SECONDS = 1.0
"""When the API server does not say how long to wait."""
MAX_RETRY_AFTER_SECONDS = 300.0
"""More than that is no rest but an outage, and worth a question now and then."""
OPERATOR_ROLE = "add it to the operator's ClusterRole"
USER_REMEDY = "grant it to that user"
_SERVICE_ACCOUNT = 'User "system:serviceaccount:'
"""Somebody else is a person, whom the operator's role would not help."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestInfo:
    """What a request was about; messages begin with it."""

    verb: str
    kind: Kind
    namespace: str = ""
    name: str = ""
    subresource: str = ""

    @property
    def resource(self) -> str:
        """As RBAC rules and the API server's messages name it: `experiments.mlops.seldon.io`."""
        whole = ".".join(filter(None, (self.kind.plural, self.kind.group)))
        return "/".join(filter(None, (whole, self.subresource)))

    @override
    def __str__(self) -> str:
        """`apply experiments.mlops.seldon.io shop/churn`."""
        where = "/".join(filter(None, (self.namespace, self.name)))
        return " ".join(filter(None, (self.verb, self.resource, where)))


@dataclass(frozen=True, slots=True, kw_only=True)
class ErrorResponse:
    """A response that is not a success."""

    request: RequestInfo
    code: int
    headers: Mapping[str, str]
    body: bytes
    status: Mapping[str, Any]
    """The Status object; empty when a proxy answered in its own words."""
    role: str
    """How a ServiceAccount gets a right that it lacks."""

    @property
    def message(self) -> str:
        """The reason that the API server, or a proxy before it, gives."""
        words = self.status.get("message") or self.body[:200].decode(errors="replace").strip()
        return str(words) or "no reason given"


def error_from_response(
    request: RequestInfo,
    code: int,
    headers: Mapping[str, str],
    body: bytes,
    role: str = OPERATOR_ROLE,
) -> ClusterError:
    """The error that says who must act."""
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
    """A 404 names the object that is missing, or it means the path: the kind."""
    request, kind, details = response.request, response.request.kind, _details(response)
    if details.get("name"):
        way_out = "; create it, or name another" if details.get("kind") == "namespaces" else ""
        return NotFoundError(f"{request}: {response.message}{way_out}")
    return KindNotInstalledError(
        f"{request}: the API server does not know {request.resource} in version {kind.version}; "
        f"install the CRD of {kind.kind}, or a version of it that serves {kind.version}"
    )


def _conflict(response: ErrorResponse) -> ClusterError:
    """A conflict about a quota is the API server's own: many objects are made there at once.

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
        f"{response.request}: the API server does not know who we are ({response.message}); renew "
        "the token of the ServiceAccount or the login of the kubeconfig",
        code="Unauthorized",
    )


def _forbidden(response: ErrorResponse) -> ClusterError:
    """Admission forbids, too; only what RBAC forbids can be granted."""
    message = response.message
    if " cannot " not in message:
        return ForbiddenError(f"{response.request}: {message}", code="AdmissionDenied")
    way_out = response.role if _SERVICE_ACCOUNT in message else USER_REMEDY
    return ForbiddenError(f"{response.request}: {message}; {way_out}", code="Forbidden")


def _invalid(response: ErrorResponse) -> ClusterError:
    causes = _details(response).get("causes") or ()
    named = "; ".join(f"{c.get('field') or 'object'}: {c.get('message')}" for c in causes)
    return InvalidError(f"{response.request}: {named or response.message}", code="InvalidObject")


def _server_error(response: ErrorResponse) -> ClusterError:
    """A 500 is the API server's own fault, but for wrong types and what etcd never takes."""
    is_invalid = any(reason in response.message for reason in (WRONG_TYPES, *TOO_LARGE))
    return (_invalid if is_invalid else _unavailable)(response)


def parse_retry_after(headers: Mapping[str, str]) -> float:
    """Seconds for which the API server asks to be left alone; 0 when it does not.

    Source: RFC 9110, Retry-After; Kubernetes sends seconds, and a proxy before it may send a date.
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
"""Of the others, 4xx is a fault of the object, and the rest one of the API server."""
