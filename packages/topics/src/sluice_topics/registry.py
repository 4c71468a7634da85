"""Reads schemas from a registry that has Confluent's REST API."""

import base64
import http.client
import ssl
import urllib.error
import urllib.request
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote
from uuid import UUID

import orjson
from sluice_base.network import accept_legacy_certificates

from sluice_topics.errors import TopicError
from sluice_topics.settings import PREFIX, read_setting, read_timeout

_NOT_FOUND: Final = (40401, 40402, 40403)
"""The registry's error codes for an unknown subject, version and schema."""


class SchemaRegistry:
    """The registry at `SLUICE_KAFKA_REGISTRY_URL`."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.url = read_setting(environment, "REGISTRY_URL").rstrip("/")
        if "@" in self.url or not self.url.startswith(("http://", "https://")):
            raise TopicError(
                f"{PREFIX}REGISTRY_URL must be an http:// or https:// address without credentials. "
                f"Set those in {PREFIX}REGISTRY_USERNAME and {PREFIX}REGISTRY_PASSWORD",
                code="InvalidKafkaSetting",
            )
        self._environment = environment

    def fetch_schema(self, schema_id: int | UUID) -> dict[str, Any] | None:
        """Return the registry's entry, or None if it has no schema with this id.

        Raises:
            TopicError: The registry is unavailable or refuses the credentials.
        """
        kind = "guids" if isinstance(schema_id, UUID) else "ids"
        return self._fetch(f"/schemas/{kind}/{schema_id}")

    def fetch_version(self, subject: str, version: int) -> dict[str, Any] | None:
        """Return the entry that another schema refers to, or None if it was deleted."""
        return self._fetch(f"/subjects/{quote(subject, safe='')}/versions/{version}?deleted=true")

    def _fetch(self, path: str) -> dict[str, Any] | None:
        """Request a Protobuf schema as a descriptor, because its text would need a compiler."""
        entry = self._fetch_entry(path)
        if entry and entry.get("schemaType") == "PROTOBUF":
            return self._fetch_entry(f"{path}{'&' if '?' in path else '?'}format=serialized")
        return entry

    def _fetch_entry(self, path: str) -> dict[str, Any] | None:
        status, body = self._request(path)
        try:
            entry = orjson.loads(body)
        except orjson.JSONDecodeError:
            entry = None
        if isinstance(entry, dict) and status == HTTPStatus.OK and "schema" in entry:
            return entry
        if isinstance(entry, dict) and entry.get("error_code") in _NOT_FOUND:
            return None
        if status in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}:
            raise TopicError(
                f"The schema registry at {self.url} refused the credentials (HTTP {status}). "
                f"Check {PREFIX}REGISTRY_USERNAME and {PREFIX}REGISTRY_PASSWORD",
                code="SchemaRegistryAuthentication",
            )
        raise self._describe_outage(f"it returned HTTP {status} without a schema")

    def _request(self, path: str) -> tuple[int, bytes]:
        request = urllib.request.Request(self.url + path)  # noqa: S310 - the scheme is checked
        if username := read_setting(self._environment, "REGISTRY_USERNAME"):
            login = f"{username}:{read_setting(self._environment, 'REGISTRY_PASSWORD')}"
            token = base64.b64encode(login.encode()).decode()
            request.add_unredirected_header("Authorization", f"Basic {token}")
        timeout = read_timeout(self._environment)
        try:
            context = self._build_context()
            with urllib.request.urlopen(request, timeout=timeout, context=context) as response:  # noqa: S310
                return response.status, response.read()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read()
        except (OSError, http.client.HTTPException) as error:
            raise self._describe_outage(str(getattr(error, "reason", error))) from None

    def _build_context(self) -> ssl.SSLContext | None:
        if not self.url.startswith("https:"):
            return None
        context = accept_legacy_certificates(ssl.create_default_context())
        if authority := read_setting(self._environment, "CA"):
            context.load_verify_locations(cadata=authority)
        return context

    def _describe_outage(self, cause: str) -> TopicError:
        return TopicError(
            f"The schema registry at {self.url} is unavailable: {cause}. "
            f"Check that it is running, and check {PREFIX}REGISTRY_URL",
            code="SchemaRegistryUnavailable",
        )
