"""Reads through the API server with the user's permissions.

Requests for services and logs also go through the API server, so only a kubeconfig is needed.
"""

import json
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import cached_property, partial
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


class Body(dict[str, Any]):
    """A Kubernetes object, or a part of one."""

    def find(self, path: str, default: Any = None) -> Any:
        """Return the value at a dotted path, or the default if any part of it is missing."""
        value: Any = self
        for key in path.split("."):
            value = (value or {}).get(key)
        return default if value is None else value

    @property
    def name(self) -> str:
        """The name in the metadata."""
        return str(self["metadata"]["name"])

    @property
    def namespace(self) -> str:
        """The namespace, which is empty if the object is cluster-scoped."""
        return str(self.find("metadata.namespace", ""))

    @property
    def labels(self) -> dict[str, str]:
        """The labels in the metadata."""
        return dict(self.find("metadata.labels", {}))

    @property
    def annotations(self) -> dict[str, str]:
        """The annotations in the metadata."""
        return dict(self.find("metadata.annotations", {}))

    @property
    def created(self) -> str:
        """The creation time, which is empty if the object has none."""
        return str(self.find("metadata.creationTimestamp", ""))

    @property
    def conditions(self) -> list[Plain]:
        """The conditions in the status."""
        return list(self.find("status.conditions", ()))

    def condition(self, kind: str) -> Plain:
        """Return the condition of a type, which is empty if the object has none."""
        return next((one for one in self.conditions if one["type"] == kind), {})


class UnknownError(Exception):
    """A lookup failed. `Doctor.check` reports this, so that no check has to."""

    def __init__(self, answer: "Answer") -> None:
        super().__init__(answer.said)
        self.answer = answer


class NotFoundError(UnknownError):
    """The object does not exist. For a list, the API server does not know the kind."""


@dataclass(frozen=True, kw_only=True)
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
    def refused(self) -> bool:
        """Whether the request failed authentication or authorization."""
        return self.code in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}

    @cached_property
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

    def require(self) -> Body:
        """Return the body of a successful response.

        Raises:
            UnknownError: The request failed.
        """
        if self.fine:
            return Body(self.plain)
        raise (NotFoundError if self.code == HTTPStatus.NOT_FOUND else UnknownError)(self)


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

    def one(self, path: str, *, metadata: bool = False) -> Body | None:
        """Return one object, or None if it does not exist.

        Raises:
            UnknownError: The request failed.
        """
        accept = ONLY_METADATA.format("PartialObjectMetadata") if metadata else JSON
        answer = self.ask(path, accept=accept)
        return None if answer.code == HTTPStatus.NOT_FOUND else answer.require()

    def ask_list(self, path: str, selector: str, *, metadata: bool = False) -> Answer:
        """Request the objects that match a label selector."""
        accept = ONLY_METADATA.format("PartialObjectMetadataList") if metadata else JSON
        return self.ask(path, {"labelSelector": selector} if selector else None, accept=accept)


def _moment(date: str | None) -> datetime:
    return parsedate_to_datetime(date) if date else datetime.now(UTC)
