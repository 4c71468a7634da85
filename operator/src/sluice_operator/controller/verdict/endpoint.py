"""Serves `/v1/verdicts/NAMESPACE/NAME`. Nothing is cached, so all replicas give the same answer.

Argo Rollouts treats a 2xx response that is not JSON as a success, and discards the body of any
other status. Flagger ignores the body, and treats every status up to 202 as consent.

Source: metricproviders/webmetric of Argo Rollouts 1.8.3, pkg/controller/webhook.go of Flagger 1.41.
"""

import hmac
import json
import logging
import re
import socket
import threading
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from email.message import Message
from functools import lru_cache, partial
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any, Literal
from urllib.parse import parse_qsl

from pydantic import BaseModel, Field, ValidationError
from sluice_base.listening import DualStackServer
from sluice_core.api.base import ApiModel
from sluice_core.api.rolloutrun import RunStatus
from sluice_core.controller.leader_election import holder_of
from sluice_core.text import format_message
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    DEPLOYMENT,
    LEASE,
    MODEL_DEPLOYMENT,
    ROLLOUT_RUN,
    SECRET,
    Kind,
    Object,
    annotations_of,
    status_of,
)
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.request_body import check_length
from typing_extensions import override

from sluice_operator.controller.settings import Settings
from sluice_operator.controller.verdict.answer import Answer, find_verdict
from sluice_operator.kube.rbac import CANARY, REPLICA_SET, VERDICT_SECRET
from sluice_operator.rollout.revision import run_name

MAX_BODY_BYTES = 16_384

MAX_LEASE_AGE = timedelta(seconds=60)
"""Longer than the Lease's duration, because the time of a renewal is from another node's clock."""

VERSION_ANNOTATION = "sluice.dev/model-version"
NAME = r"[a-z0-9][a-z0-9.-]{0,252}"

_PATH = re.compile(f"/v1/verdicts/({NAME})/({NAME})")
_USAGE = "use GET /v1/verdicts/NAMESPACE/NAME?candidate=VERSION&baseline=VERSION"
_Expected = Literal["Safe", "Harm", "Rollback"]
_log = logging.getLogger(__name__)


class _Query(ApiModel):
    candidate: str = Field(min_length=1, max_length=2048)
    baseline: str = Field(min_length=1, max_length=2048)
    expect: _Expected | None = None


class _ArgoBody(ApiModel):
    candidate_replica_set: str
    baseline_replica_set: str
    expect: _Expected | None = None


class _HookMetadata(ApiModel):
    expect: _Expected
    token: str = Field(default="", repr=False)


class _FlaggerBody(BaseModel):
    name: str
    namespace: str
    metadata: _HookMetadata

    @property
    def expect(self) -> str:
        return self.metadata.expect


_Request = _Query | _ArgoBody | _FlaggerBody


@dataclass(frozen=True, slots=True, kw_only=True)
class VerdictEndpoint:
    """The endpoint of one installation."""

    cluster: KubernetesApi
    authorize: Callable[[str, Message], None]
    """Receives the namespace and the headers, and raises `HttpError` to reject the request."""
    has_controller: Callable[[], bool] = lambda: True
    """Returns whether a controller is running, which would notice labels that overturn a Safe."""

    @contextmanager
    def serve(self, address: tuple[str, int]) -> Iterator[int]:
        """Serve for the duration of the block, and yield the port."""
        with _Server(address, partial(_Handler, self)) as server:
            threading.Thread(target=server.serve_forever, name="verdicts", daemon=True).start()
            try:
                yield server.server_address[1]
            finally:
                with suppress(OSError):  # on Linux, this ends the current poll
                    server.socket.shutdown(socket.SHUT_RDWR)
                server.shutdown()

    def respond(
        self, url: str, headers: Message, body: bytes | None
    ) -> tuple[int, dict[str, object]]:
        """Return the status and the document for a request. A GET request has no body.

        Raises:
            HttpError: The request is invalid or unauthorized.
            SluiceError: An object cannot be read.
        """
        path, _, query = url.partition("?")
        if not (match := _PATH.fullmatch(path)):
            raise HttpError(404, f"unknown path; {_USAGE}", code="InvalidVerdictRequest")
        (namespace, name), request = match.groups(), _parse_request(query, body)
        if isinstance(request, _FlaggerBody) and "authorization" not in headers:
            headers["authorization"] = f"Bearer {request.metadata.token.strip()}"
        self.authorize(namespace, headers)
        try:
            candidate, baseline = self._read_versions(namespace, request)
            answer = self._read_verdict(namespace, name, candidate, baseline)
        except WorkloadError as error:
            candidate, baseline, answer = "", "", Answer("UnknownWorkload", str(error))
        met = {None, answer.verdict, "Rollback" if answer.needs_rollback else None}
        status = HTTPStatus.OK if request.expect in met else HTTPStatus.CONFLICT
        holds = [
            one.model_dump(mode="json", by_alias=True, exclude_defaults=True)
            for one in answer.holds
        ]
        return status, {
            "verdict": answer.verdict,
            "reason": answer.reason,
            "rollback": answer.needs_rollback,
            "message": format_message(answer.message),
            "candidate": candidate,
            "baseline": baseline,
            **({"holds": holds} if holds else {}),
        }

    def _read_versions(self, namespace: str, request: _Request) -> list[str]:
        if isinstance(request, _Query):
            return [request.candidate, request.baseline]
        if isinstance(request, _ArgoBody):
            names = request.candidate_replica_set, request.baseline_replica_set
            return [_read_version(self.cluster, REPLICA_SET, namespace, one) for one in names]
        if request.namespace != namespace:
            raise WorkloadError(f"The Canary is in namespace {request.namespace}, not {namespace}")
        return _read_canary_versions(self.cluster, namespace, request.name)

    def _read_verdict(self, namespace: str, name: str, candidate: str, baseline: str) -> Answer:
        body = self.cluster.get(MODEL_DEPLOYMENT, namespace, name)
        if body is None:
            return Answer("UnknownDeployment", f"ModelDeployment {namespace}/{name} does not exist")
        attempt = status_of(body).get("attempt", 0)
        run = self.cluster.get(ROLLOUT_RUN, namespace, run_name(name, attempt)) or {}
        record = RunStatus.model_validate(status_of(run))
        answer = find_verdict(body, record, candidate, baseline)
        if answer.verdict != "Harm" and not self.has_controller():
            text = "No replica of the operator is the leader"
            return Answer("StaleStatus", text, is_dropped=answer.is_dropped)
        return answer


def _parse_request(query: str, body: bytes | None) -> _Request:
    try:
        if body is None:  # a version can contain a plus sign, but no space
            pairs = parse_qsl(query.replace("+", "%2B"), keep_blank_values=True)
            return _Query.model_validate(dict(pairs))
        if not query:
            model = _ArgoBody if b'ReplicaSet"' in body else _FlaggerBody
            return model.model_validate_json(body)
        problem = "a POST request has no query"
    except ValidationError as error:
        first = error.errors()[0]
        problem = f"{'.'.join(map(str, first['loc'])) or 'body'}: {first['msg']}"
    text = f"{problem}; {_USAGE}, or the template for Argo Rollouts or Flagger"
    raise HttpError(400, text, code="InvalidVerdictRequest")


@lru_cache(maxsize=256)
def _log_once(text: str) -> None:
    """Log a response, because Flagger shows none and Argo Rollouts shows no errors."""
    _log.info("Verdict request %s", text)


class _Server(DualStackServer, ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = socket.SOMAXCONN


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    timeout = 10

    def __init__(self, endpoint: VerdictEndpoint, *args: Any) -> None:
        self._endpoint = endpoint
        with suppress(ConnectionError):
            super().__init__(*args)

    def do_GET(self) -> None:
        try:
            self._send(*self._endpoint.respond(self.path, self.headers, self._read_body()), {})
        except HttpError as error:
            self._send(error.status, {"error": error.error, "code": error.code}, error.headers)
        except SluiceError as error:
            self._send(503, {"error": format_message(str(error)), "code": error.code}, {})

    do_POST = do_GET  # noqa: N815 - a name of the base class

    def _read_body(self) -> bytes | None:
        if self.command == "GET":
            return None
        return self.rfile.read(check_length(self.headers.get("content-length", ""), MAX_BODY_BYTES))

    def _send(
        self, status: int, document: Mapping[str, object], headers: Mapping[str, str]
    ) -> None:
        text = json.dumps(document)
        if document.get("reason") != "InProgress":
            _log_once(f"{self.path.partition('?')[0][:200]!r}: {text}")
        self.send_response_only(status)
        fixed = {"content-type": "application/json", "cache-control": "no-store"}
        framing = {"content-length": str(len(text)), "connection": "close"}
        for name, value in {**fixed, **framing, **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())

    @override
    def log_message(self, format: str, *args: Any) -> None:
        _log.debug(format, *args)


def build_endpoint(settings: Settings, cluster: KubernetesApi) -> VerdictEndpoint:
    """Build the endpoint for `settings.verdict_namespaces`."""

    def list_tokens(namespace: str) -> list[bytes]:
        is_listed = namespace in settings.verdict_namespaces
        secret = cluster.get(SECRET, namespace, VERDICT_SECRET) if is_listed else None
        return [b64decode(one).strip() for one in (secret or {}).get("data", {}).values()]

    def authorize(namespace: str, headers: Message) -> None:
        scheme, _, token = headers.get("authorization", "").partition(" ")
        advice = f"send a token from the Secret {namespace}/{VERDICT_SECRET}"
        if scheme.lower() != "bearer" or not (given := token.strip().encode()):
            raise HttpError(401, f"missing token; {advice}", code="MissingToken")
        if not any(hmac.compare_digest(given, one) for one in list_tokens(namespace)):
            advice += ", and list the namespace in the operator's settings.verdictNamespaces"
            raise HttpError(401, f"invalid token; {advice}", code="InvalidToken")

    def has_leader() -> bool:
        lease = cluster.get(LEASE, settings.lease_namespace, settings.lease_name)
        if lease is None or not holder_of(lease):
            return False
        renewed = datetime.fromisoformat(lease["spec"]["renewTime"])
        return datetime.now(UTC) - renewed < MAX_LEASE_AGE

    return VerdictEndpoint(cluster=cluster, authorize=authorize, has_controller=has_leader)


class WorkloadError(Exception):
    """A workload is missing, or has no version."""


def _read_version(cluster: KubernetesApi, kind: Kind, namespace: str, name: str) -> str:
    """Return the annotation of a workload's Pods, or else the tag of their first image.

    Versions are read from the workload, because one that is written in a hook can be left unchanged
    in a release. The previous release's Safe would then promote the new image.

    Raises:
        WorkloadError: There is neither.
    """
    template = _get(cluster, kind, namespace, name)["spec"]["template"]
    image = template["spec"]["containers"][0]["image"]
    tag = image.partition("@")[0].rpartition("/")[2].partition(":")[2]
    if version := annotations_of(template).get(VERSION_ANNOTATION, tag):
        return str(version)
    raise WorkloadError(
        f"{kind.kind} {name} has no version; tag its image, or set the annotation"
        f" {VERSION_ANNOTATION} in its Pod template"
    )


def _read_canary_versions(cluster: KubernetesApi, namespace: str, name: str) -> list[str]:
    """Return the versions of a Flagger Canary's target, and of its primary copy.

    Raises:
        WorkloadError: One of them is unknown.
    """
    target = _get(cluster, CANARY, namespace, name)["spec"]["targetRef"]
    if target["kind"] != DEPLOYMENT.kind:
        raise WorkloadError(f"Canary {name} targets a {target['kind']}; use a Deployment")
    names = target["name"], f"{target['name']}-primary"
    return [_read_version(cluster, DEPLOYMENT, namespace, one) for one in names]


def _get(cluster: KubernetesApi, kind: Kind, namespace: str, name: str) -> Object:
    if re.fullmatch(NAME, name) and (found := cluster.get(kind, namespace, name)):
        return found
    raise WorkloadError(f"{kind.kind} {namespace}/{name} does not exist")
