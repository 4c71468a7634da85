"""An HTTP client for the Kubernetes API server.

`connection` handles authentication, TLS and connection pools. Requests and responses are plain
JSON, because typed models would cost more than all the operator's other work. This module never
retries.
"""

import copy
import json
import logging
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from typing import Any, Self
from urllib.parse import urlencode

import orjson
from kubernetes.client import Configuration
from urllib3 import BaseHTTPResponse, Timeout
from urllib3.exceptions import HTTPError
from websocket import WebSocket, WebSocketBadStatusException, WebSocketException

from sluice_kube.connection import Connection
from sluice_kube.error_response import (
    OPERATOR_ROLE,
    RequestInfo,
    error_from_response,
    parse_retry_after,
)
from sluice_kube.errors import (
    AlreadyExistsError,
    ClusterError,
    ConflictError,
    NotFoundError,
    UnavailableError,
)
from sluice_kube.interface import (
    ACCEPT_TABLE,
    ObjectList,
    Plain,
    Row,
    Table,
    parse_table,
    require_apply_precondition,
    require_replace_precondition,
)
from sluice_kube.list_reader import ListReader
from sluice_kube.resources import FIELD_MANAGER, POD, Kind, Object, name_of, namespace_of

LOG = logging.getLogger(__name__)
JSON = "application/json"
APPLY = "application/apply-patch+yaml"
MERGE = "application/merge-patch+json"
METADATA_LIST = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
TUNNEL_PROTOCOL = "v4.channel.k8s.io"
UNKNOWN_OUTCOME = "the request may or may not have taken effect"
NO_OBJECT = "1"
"""A resourceVersion that no object has: etcd starts at revision 1, so the first write is 2."""
_BLOCK_BYTES = 128 * 1024
_WHOLE_WATCH_SECONDS = 0.95, 3.0
"""A one-second watch that ends sooner or later has lost its connection, or has fallen behind."""
ACCESS_REVIEW = Kind(
    group="authorization.k8s.io",
    version="v1",
    kind="SelfSubjectAccessReview",
    plural="selfsubjectaccessreviews",
    namespaced=False,
)
SUBJECT_REVIEW = Kind(
    group="authentication.k8s.io",
    version="v1",
    kind="SelfSubjectReview",
    plural="selfsubjectreviews",
    namespaced=False,
)
_Read = Callable[[Iterable[bytes]], bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientOptions:
    """The client's identity and timeouts."""

    user_agent: str = "sluice"
    """The name that identifies this client's requests in the API server's audit log."""
    field_manager: str = FIELD_MANAGER
    """The owner of applied fields. An apply removes only fields that the same manager applied."""
    connect_seconds: float = 2.0
    read_seconds: float = 10.0
    role: str = OPERATOR_ROLE
    """The remedy appended to the error message when a ServiceAccount lacks a permission."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """A response from the API server, or from a service behind its proxy."""

    code: int
    headers: Mapping[str, str]
    body: bytes


class KubernetesClient:
    """A thread-safe API client for one identity.

    Clients do not share connections, so urgent work such as a rollback gets its own client.
    """

    def __init__(self, configuration: Configuration, options: ClientOptions | None = None) -> None:
        self._connection = Connection(configuration)
        self._options = options or ClientOptions()
        read_seconds = self._options.read_seconds
        self._timeout = Timeout(
            connect=min(self._options.connect_seconds, read_seconds), read=read_seconds
        )
        self._logged_warnings: set[str] = set()
        self._retry_not_before = 0.0
        """The monotonic time before which no request is sent, as set by `Retry-After`."""

    @property
    def host(self) -> str:
        """Address of the API server."""
        return self._connection.host

    def with_credentials(self, headers: Sequence[tuple[str, str]]) -> Self:
        """Return a client for another identity, which shares the connections of this one.

        This client must have no credentials, because a certificate belongs to a connection.
        """
        other = copy.copy(self)
        other._connection = self._connection.with_credentials(headers)  # noqa: SLF001 - a copy
        return other

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        """See `KubernetesApi`."""
        request = RequestInfo(verb="get", kind=kind, namespace=namespace, name=name)
        try:
            return self._object(kind, self._send("GET", request))
        except NotFoundError:
            return None

    def list(
        self, kind: Kind, namespace: str = "", *, selector: str = "", fields: str = ""
    ) -> ObjectList:
        """See `KubernetesApi`; `fields` is a field selector."""
        request = RequestInfo(verb="list", kind=kind, namespace=namespace)
        query = {"labelSelector": selector} if selector else {}
        query |= {"fieldSelector": fields} if fields else {}
        convert = partial(self._object, kind)
        reader = ListReader(kind, convert)
        answer = self._send("GET", request, query=query, read=reader.read)
        items = (*reader.objects, *map(convert, answer["items"]))
        return ObjectList(items, version=int(answer["metadata"]["resourceVersion"]))

    def update_list(self, kind: Kind, namespace: str, earlier: ObjectList) -> ObjectList | None:
        """Return a list with the changes since then, or None if the objects must be listed again.

        This watches for one second, the shortest time that the API server offers.
        """
        objects = {_key_of(one): one for one in earlier}
        version, began = earlier.version, time.monotonic()
        for change, body in self.watch(kind, namespace, earlier.version):
            if change == "ERROR":
                return None
            version = int(body["metadata"]["resourceVersion"])
            if change == "DELETED":
                objects.pop(_key_of(body), None)
            else:
                objects[_key_of(body)] = body
        shortest, longest = _WHOLE_WATCH_SECONDS
        if not shortest <= time.monotonic() - began <= longest:
            return None
        return ObjectList((objects[key] for key in sorted(objects)), version=version)

    def relist(self, kind: Kind, namespace: str, earlier: ObjectList) -> ObjectList | None:
        """Return what `list` would, or None if the changes since then are not available.

        This lists only the metadata, and takes the changed objects from a watch. It needs more CPU
        time than `update_list`, but does not wait for the watch to end.
        """
        listed = self.list_metadata(kind, namespace)
        wanted = [_identify_version(one) for one in listed]
        known = {_identify_version(one): one for one in earlier}
        if missing := set(wanted) - known.keys():
            for change, body in self.watch(kind, namespace, earlier.version):
                if change == "ERROR":
                    break
                known[_identify_version(body)] = body
                missing.discard(_identify_version(body))
                if not missing:
                    break
        if missing:
            return None
        return ObjectList((known[one] for one in wanted), version=listed.version)

    def watch(
        self, kind: Kind, namespace: str, version: int, *, seconds: int = 1, selector: str = ""
    ) -> Iterator[tuple[str, Object]]:
        """Yield the type and object of each event after a version. An `ERROR` has no object."""
        request = RequestInfo(verb="watch", kind=kind, namespace=namespace)
        query = {"watch": "true", "resourceVersion": str(version), "timeoutSeconds": str(seconds)}
        query |= {"labelSelector": selector} if selector else {}
        self._check_retry_after(request)
        for line in self._stream(request, query, {}):
            try:
                event = orjson.loads(line)
            except ValueError:  # the connection closed in the middle of an event
                event = {"type": "ERROR"}
            change = event["type"]
            yield change, {} if change == "ERROR" else self._object(kind, event["object"])

    def list_metadata(self, kind: Kind, namespace: str = "") -> ObjectList:
        """Return only the `metadata` of all objects of a kind."""
        request = RequestInfo(verb="list", kind=kind, namespace=namespace)
        answer = self._send("GET", request, headers={"Accept": METADATA_LIST})
        return ObjectList(answer["items"] or (), version=int(answer["metadata"]["resourceVersion"]))

    def create(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi`.

        This is an apply with a precondition that no existing object can meet. After a POST, a later
        apply could not remove a field by omitting it, because the API server tracks a manager's
        applied and posted fields separately.
        """
        metadata = {**body["metadata"], "resourceVersion": NO_OBJECT}
        metadata.pop("uid", None)
        request = _request_info("create", kind, body)
        try:
            return self._apply(request, {**body, "metadata": metadata})
        except ConflictError as error:
            raise AlreadyExistsError(
                f"{request}: the object already exists", hint="read it and replace it instead"
            ) from error

    def apply(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi`."""
        return self._apply(_request_info("apply", kind, body), require_apply_precondition(body))

    def replace(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi`."""
        request = _request_info("replace", kind, body)
        return self._object(
            kind,
            self._write("PUT", request, _with_type_meta(kind, require_replace_precondition(body))),
        )

    def replace_status(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi`."""
        request = _request_info("replace", kind, body, "status")
        return self._object(
            kind,
            self._write("PUT", request, _with_type_meta(kind, require_replace_precondition(body))),
        )

    def set_finalizers(self, kind: Kind, body: Object, finalizers: Iterable[str]) -> Object:
        """See `KubernetesApi`."""
        request = _request_info("patch", kind, body)
        version = require_replace_precondition(body)["metadata"]["resourceVersion"]
        change = {"metadata": {"resourceVersion": version, "finalizers": list(finalizers)}}
        manager = {"fieldManager": self._options.field_manager}
        return self._object(
            kind, self._send("PATCH", request, change, manager, {"Content-Type": MERGE})
        )

    def delete(
        self, kind: Kind, namespace: str, name: str, *, uid: str = "", resource_version: str = ""
    ) -> None:
        """See `KubernetesApi`."""
        wanted = {"uid": uid, "resourceVersion": resource_version}
        conditions = {key: value for key, value in wanted.items() if value}
        self._delete(kind, namespace, name, {"preconditions": conditions})

    def force_delete(self, kind: Kind, namespace: str, name: str) -> None:
        """Delete an object with no grace period. Do nothing if it does not exist."""
        options = {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}
        self._delete(kind, namespace, name, options)

    def post(self, kind: Kind, body: Object) -> Object:
        """Create an object that is never applied later, such as a Pod.

        This requires only the `create` permission.

        Raises:
            AlreadyExistsError: The name is taken.
        """
        request = _request_info("create", kind, body)
        return self._object(kind, self._write("POST", request, _with_type_meta(kind, body)))

    def stream_log(self, namespace: str, pod: str, query: Mapping[str, str]) -> Iterator[str]:
        """Yield the lines of a Pod's log until the log ends or the connection closes.

        To resume, call this again with the last timestamp received.
        """
        request = RequestInfo(
            verb="get", kind=POD, namespace=namespace, name=pod, subresource="log"
        )
        return self._stream(request, query, {"Accept": "*/*"})

    def open_tunnel(self, namespace: str, pod: str, port: str) -> WebSocket:
        """Open a WebSocket to a Pod's port. `port_forward.Tunnel` describes the protocol."""
        request = RequestInfo(
            verb="get", kind=POD, namespace=namespace, name=pod, subresource="portforward"
        )
        target = _add_query(build_path(request), {"ports": port})
        seconds = self._options.read_seconds
        try:
            return self._connection.open_websocket(target, TUNNEL_PROTOCOL, seconds)
        except WebSocketBadStatusException as error:
            response = Response(code=error.status_code, headers={}, body=error.resp_body or b"")
            raise self._refusal(request, response) from error
        except (OSError, WebSocketException) as error:
            raise UnavailableError(
                f"{request}: no response from {self.host} ({error})",
                hint="check that the API server is reachable, and that any proxy in between allows"
                " WebSockets",
                code="ConnectionFailed",
            ) from error

    def list_table(self, kind: Kind, namespace: str = "") -> Table:
        """Return the printer columns of all objects of a kind."""
        request = RequestInfo(verb="list", kind=kind, namespace=namespace)
        return parse_table(self._send("GET", request, headers=ACCEPT_TABLE))

    def watch_table(
        self, kind: Kind, namespace: str, since: Table, seconds: int
    ) -> Iterator[tuple[str, Row]]:
        """Yield `ADDED`, `MODIFIED` or `DELETED` with each changed row.

        The caller must list again when the watch ends.
        """
        request = RequestInfo(verb="watch", kind=kind, namespace=namespace)
        query = {"watch": "true", "resourceVersion": since.version, "timeoutSeconds": str(seconds)}
        for line in self._stream(request, query, ACCEPT_TABLE):
            event = _parse_json(request, line.encode())
            if event["type"] == "ERROR":
                return
            since = parse_table(event["object"], since.columns)
            yield from ((event["type"], row) for row in since.rows)

    def _stream(
        self, request: RequestInfo, query: Mapping[str, str], headers: Mapping[str, str]
    ) -> Iterator[str]:
        target = _add_query(build_path(request), query)
        with self._open("GET", target, None, headers, stream=True) as answer:
            if answer.status >= HTTPStatus.MULTIPLE_CHOICES:
                raise self._refusal(request, _read_response(answer))
            yield from read_lines(answer.stream(amt=None, decode_content=True))

    def allowed(
        self, verb: str, kind: Kind, namespace: str = "", subresource: str = "", name: str = ""
    ) -> bool:
        """See `KubernetesApi`. With a `name`, roles that list it in `resourceNames` count too."""
        attributes = {
            "verb": verb,
            "group": kind.group,
            "resource": kind.plural,
            "subresource": subresource,
            "namespace": namespace,
        } | ({"name": name} if name else {})
        review = _with_type_meta(ACCESS_REVIEW, {"spec": {"resourceAttributes": attributes}})
        answer = self._send("POST", RequestInfo(verb="create", kind=ACCESS_REVIEW), review)
        return bool(answer["status"]["allowed"])

    def whoami(self) -> str:
        """Return the user name under which RBAC authorizes this client."""
        request = RequestInfo(verb="create", kind=SUBJECT_REVIEW)
        answer = self._send("POST", request, _with_type_meta(SUBJECT_REVIEW, {}))
        return str(answer["status"]["userInfo"]["username"])

    def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] = {},
        body: Plain | None = None,
        headers: Mapping[str, str] = {},
        read: _Read | None = None,
    ) -> Response:
        """Send one request to any path and return the response, even for an error status.

        Use `headers` for content types other than JSON, or for a service behind the proxy.
        `read` receives the blocks of the response as they arrive, and returns the body.

        Raises:
            LoginError: The credentials have expired and cannot be renewed.
            UnavailableError: No response was received.
        """
        whole = {"Accept": JSON, **headers}
        answer = self._open(method, _add_query(path, query), body, whole, stream=read is not None)
        if read is None:
            return _read_response(answer)
        try:
            with answer:
                content = read(iter(partial(answer.read, _BLOCK_BYTES), b""))
        except HTTPError as error:
            raise self._describe_failure(error) from error
        return Response(code=answer.status, headers=answer.headers, body=content)

    def _open(
        self,
        method: str,
        target: str,
        body: Plain | None,
        given: Mapping[str, str],
        *,
        stream: bool = False,
    ) -> BaseHTTPResponse:
        headers = {
            "Content-Type": APPLY if method == "PATCH" else JSON,
            **given,
            "User-Agent": self._options.user_agent,
        }
        try:
            return self._connection.request(
                method,
                f"{self.host}{target}",
                body=None if body is None else json.dumps(body).encode(),
                headers=headers,
                timeout=self._timeout,
                preload_content=not stream,
            )
        except HTTPError as error:
            raise self._describe_failure(error) from error

    def _describe_failure(self, error: HTTPError) -> UnavailableError:
        return UnavailableError(f"no response from {self.host} ({error})", code="ConnectionFailed")

    def _delete(self, kind: Kind, namespace: str, name: str, options: Plain) -> None:
        request = RequestInfo(verb="delete", kind=kind, namespace=namespace, name=name)
        body = {"apiVersion": "v1", "kind": "DeleteOptions", **options}
        try:
            self._send("DELETE", request, body)
        except NotFoundError:
            return

    def _apply(self, request: RequestInfo, body: Object) -> Object:
        typed = _with_type_meta(request.kind, body)
        return self._object(request.kind, self._write("PATCH", request, typed, {"force": "true"}))

    def _write(
        self, method: str, request: RequestInfo, body: Plain, query: Mapping[str, str] = {}
    ) -> Any:
        manager = {"fieldManager": self._options.field_manager}
        return self._send(method, request, body, {**manager, **query})

    def _send(
        self,
        method: str,
        request: RequestInfo,
        body: Plain | None = None,
        query: Mapping[str, str] = {},
        headers: Mapping[str, str] = {},
        *,
        read: _Read | None = None,
    ) -> Any:
        """Send one request and return the JSON body of a successful response.

        Raises:
            ClusterError: There was no response, or it was not successful.
        """
        self._check_retry_after(request)
        # A new object has no path of its own yet.
        path = build_path(replace(request, name="") if method == "POST" else request)
        try:
            response = self.request(
                method, path, query=query, body=body, headers=headers, read=read
            )
        except UnavailableError as error:
            outcome = (
                "check that the API server is running and reachable from this machine"
                if method == "GET"
                else UNKNOWN_OUTCOME
            )
            raise UnavailableError(f"{request}: {error}; {outcome}", code=error.code) from error
        self._log_warnings(request, response)
        if response.code >= HTTPStatus.MULTIPLE_CHOICES:
            raise self._refusal(request, response)
        return _parse_json(request, response.body)

    def _refusal(self, request: RequestInfo, response: Response) -> ClusterError:
        """Return the error for a failed response, and record its `Retry-After` delay."""
        if rest := parse_retry_after(response.headers):
            self._retry_not_before = time.monotonic() + rest
        return error_from_response(
            request, response.code, response.headers, response.body, self._options.role
        )

    def _check_retry_after(self, request: RequestInfo) -> None:
        """Raise `UnavailableError` in every thread until the `Retry-After` delay has passed."""
        left = self._retry_not_before - time.monotonic()
        if left > 0:
            raise UnavailableError(
                f"{request}: not sent, because the API server is rate limiting; retry in {left:.0f}"
                " s",
                left,
                code="RateLimited",
            )

    def _log_warnings(self, request: RequestInfo, response: Response) -> None:
        """Log each API server warning once, such as unknown fields or deprecated versions."""
        warning = response.headers.get("Warning")
        if warning and warning not in self._logged_warnings:
            self._logged_warnings.add(warning)
            LOG.warning("Warning from the API server on %s: %s", request.verb, warning)

    def _object(self, kind: Kind, body: Plain) -> Object:
        """Return the object with its kind and without `managedFields`.

        `managedFields` is half of an object's size, and a write that omits it leaves it unchanged.
        """
        body["metadata"].pop("managedFields", None)
        return _with_type_meta(kind, body)


def build_path(request: RequestInfo) -> str:
    """Return the URL path of the resource that a request addresses."""
    kind = request.kind
    root = f"/apis/{kind.group}" if kind.group else "/api"
    parts = [root, kind.version]
    if kind.namespaced and request.namespace:
        parts += ["namespaces", request.namespace]
    return "/".join(filter(None, (*parts, kind.plural, request.name, request.subresource)))


def read_lines(blocks: Iterable[bytes]) -> Iterator[str]:
    """Yield lines from a stream of byte blocks until it ends or is interrupted."""
    rest = b""  # a block may end in the middle of a character
    try:
        for block in blocks:
            *lines, rest = (rest + block).split(b"\n")
            yield from (line.decode(errors="replace") for line in lines)
    except HTTPError:
        pass  # still yield the data received so far
    if rest:
        yield rest.decode(errors="replace")


def _key_of(body: Object) -> str:
    """Return the text by which the API server sorts a list."""
    return f"{namespace_of(body)}/{name_of(body)}"


def _identify_version(body: Object) -> tuple[str, str]:
    return body["metadata"]["uid"], body["metadata"]["resourceVersion"]


def _read_response(answer: BaseHTTPResponse) -> Response:
    return Response(code=answer.status, headers=answer.headers, body=answer.data)


def _add_query(path: str, query: Mapping[str, str]) -> str:
    return f"{path}?{urlencode(query)}" if query else path


def _parse_json(request: RequestInfo, data: bytes) -> Any:
    try:
        return orjson.loads(data)
    except ValueError as error:
        beginning = data[:80].decode(errors="replace")
        raise UnavailableError(
            f"{request}: the response is not JSON: {beginning!r}",
            hint="check the API server's address and port",
            code="InvalidResponse",
        ) from error


def _request_info(verb: str, kind: Kind, body: Object, subresource: str = "") -> RequestInfo:
    return RequestInfo(
        verb=verb,
        kind=kind,
        namespace=namespace_of(body),
        name=name_of(body),
        subresource=subresource,
    )


def _with_type_meta(kind: Kind, body: Object) -> Plain:
    return {**body, "apiVersion": kind.api_version, "kind": kind.kind}
