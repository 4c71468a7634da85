"""Reads through the API server without raising. A failure is returned as a value with a reason.

Requests for services and logs also go through the API server, so only a kubeconfig is needed.
"""

import json
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import partial
from http import HTTPStatus
from types import MappingProxyType
from typing import Any

from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.errors import UnavailableError

Plain = dict[str, Any]
NO_ANSWER = 0
"""The status code used when there was no response."""
WAIT_SECONDS = 1.0
"""The retry delay that the API server specifies in a 429 response."""
THREADS = 8
OPTIONS = ClientOptions(user_agent="sluice-doctor", connect_seconds=5.0)
JSON = "application/json, */*"
ONLY_METADATA = "application/json;as={};g=meta.k8s.io;v=v1"
"""The Accept header for metadata only, so that the contents of Secrets are never read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Unknown:
    """The result of a failed lookup."""

    why: str
    code: int = NO_ANSWER

    @property
    def no_kind(self) -> bool:
        """Whether the API server does not know the kind at all."""
        return self.code == HTTPStatus.NOT_FOUND

    @property
    def refused(self) -> bool:
        """Whether the request failed authentication or authorization."""
        return self.code in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The response to one request."""

    code: int
    body: bytes = b""
    at: datetime = field(default_factory=lambda: datetime.now(UTC))
    """The time by the API server's clock, because the local clock may be wrong."""

    @property
    def fine(self) -> bool:
        """Whether the request succeeded."""
        return HTTPStatus.OK <= self.code < HTTPStatus.MULTIPLE_CHOICES

    @property
    def plain(self) -> Plain:
        """The body as a JSON object, or an empty dict if it is not one."""
        try:
            found = json.loads(self.body)
        except ValueError:
            return {}
        return found if isinstance(found, dict) else {}

    @property
    def by_api_server(self) -> bool:
        """Whether an error came from the API server rather than from a proxied service."""
        return self.code == NO_ANSWER or self.plain.get("kind") == "Status"

    @property
    def said(self) -> str:
        """The error message in the response."""
        words = self.plain.get("message") or self.body[:300].decode(errors="replace")
        return str(words).strip() or f"HTTP {self.code}"

    def unknown(self) -> Unknown:
        """Convert an error response to an `Unknown`."""
        return Unknown(why=self.said, code=self.code)


class Reader:
    """A thread-safe API server reader for one identity."""

    def __init__(self, client: KubernetesClient) -> None:
        self._client = client

    @property
    def host(self) -> str:
        """Address of the API server."""
        return self._client.host

    def ask(
        self,
        path: str,
        query: Mapping[str, str] | None = None,
        body: Plain | None = None,
        accept: str = JSON,
        headers: Mapping[str, str] = MappingProxyType({}),
    ) -> Answer:
        """Send a GET, or a POST if there is a body. Retry once after a 429 response."""
        ask = partial(
            self._client.request,
            "GET" if body is None else "POST",
            path,
            query=query or {},
            body=body,
            headers={**headers, "Accept": accept},
        )
        try:
            response = ask()
            if response.code == HTTPStatus.TOO_MANY_REQUESTS:
                time.sleep(WAIT_SECONDS)  # new CRDs are not served immediately
                response = ask()
        except UnavailableError as error:
            return Answer(code=NO_ANSWER, body=str(error).encode())
        moment = _moment(response.headers.get("Date"))
        return Answer(code=response.code, body=response.body, at=moment)

    def one(self, path: str, *, metadata: bool = False) -> Plain | Unknown | None:
        """Return one object, or None if it does not exist."""
        accept = ONLY_METADATA.format("PartialObjectMetadata") if metadata else JSON
        answer = self.ask(path, accept=accept)
        if answer.fine:
            return answer.plain
        return None if answer.code == HTTPStatus.NOT_FOUND else answer.unknown()

    def listed(
        self, path: str, selector: str = "", *, metadata: bool = False
    ) -> list[Plain] | Unknown:
        """List the objects that match a label selector."""
        accept = ONLY_METADATA.format("PartialObjectMetadataList") if metadata else JSON
        answer = self.ask(path, {"labelSelector": selector} if selector else None, accept=accept)
        return list(answer.plain.get("items") or ()) if answer.fine else answer.unknown()


def _moment(date: str | None) -> datetime:
    return parsedate_to_datetime(date) if date else datetime.now(UTC)
