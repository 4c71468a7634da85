"""Connection and authentication settings for Prometheus.

Files are read on each use, so tokens, passwords and certificates can be rotated without a restart.
"""

import base64
import binascii
import json
import re
import ssl
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path
from typing import Annotated, Any, Self

import httpx
from pydantic import (
    AfterValidator,
    BaseModel,
    ConfigDict,
    Field,
    model_validator,
)
from sluice_base.errors import InvalidValueError
from sluice_base.masking import hide_passwords
from sluice_base.network import accept_legacy_certificates
from sluice_core.controller.settings import StringList

from sluice_operator.evidence.prometheus.response import PrometheusAwayError

_HEADER = re.compile(r"([!#$%&'*+.^_`|~0-9A-Za-z-]+)\s*:\s*([!-~]([ -~]*[!-~])?)")
_LABEL = re.compile(r"([a-zA-Z_]\w*)\s*=\s*(\"?)([^\"\\]+)\2", re.ASCII)
LOGIN_REFUSED = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN})


def _check_headers(words: tuple[str, ...]) -> tuple[str, ...]:
    if not all(_HEADER.fullmatch(word) for word in words):
        raise InvalidValueError(
            "expected NAME: VALUE, for example X-Scope-OrgID: shop", code="InvalidHeader"
        )
    return words


def _check_labels(words: tuple[str, ...]) -> tuple[str, ...]:
    if not all(_LABEL.fullmatch(word) for word in words):
        raise InvalidValueError(
            "expected NAME=VALUE, for example cluster=eu-1", code="InvalidLabel"
        )
    return words


Url = Annotated[str, Field(pattern=r"^(https?://[^\s/]+(/\S*)?)?$")]


@dataclass(frozen=True, slots=True, kw_only=True)
class PrometheusConfig:
    """The URL, credentials and timeouts for one Prometheus server."""

    url: str
    """The server's URL, including any path prefix. It may contain credentials."""
    timeout_seconds: float = 2.0
    """The timeout for one complete response."""
    backoff_seconds: float = 5.0
    """How long to send no queries after Prometheus fails to respond."""
    headers: Mapping[str, str] = field(default_factory=dict)
    """Headers sent with every query, such as a Mimir tenant."""
    token_file: Path | None = None
    """The file with the bearer token."""
    username: str = ""
    password_file: Path | None = None
    """The file with the user's password."""
    ca_file: Path | None = None
    """The file with the CA certificates to trust instead of the public ones."""

    @property
    def url_without_password(self) -> str:
        """The URL for messages."""
        return hide_passwords(self.url)

    @property
    def base_url(self) -> httpx.URL:
        """The base URL of the API, without credentials if a file provides them."""
        url = httpx.URL(self.url.rstrip("/") + "/")
        return url.copy_with(userinfo=b"") if self.token_file or self.password_file else url

    def login(self) -> dict[str, str]:
        """Return the Authorization header, or nothing if no token or password file is set.

        Raises:
            PrometheusAwayError: The token or password cannot be read.
        """
        if self.token_file is not None:
            return {"Authorization": f"Bearer {self._read(self.token_file, 'token')}"}
        if self.password_file is None:
            return {}
        user = self.username or httpx.URL(self.url).username
        password = self._read(self.password_file, "password")
        word = base64.b64encode(f"{user}:{password}".encode()).decode("ascii")
        return {"Authorization": f"Basic {word}"}

    def verify(self) -> ssl.SSLContext | bool:
        """Return the TLS verification setting for httpx.

        Raises:
            PrometheusAwayError: The CA file cannot be read.
        """
        if self.ca_file is None:
            return True
        try:
            return accept_legacy_certificates(ssl.create_default_context(cafile=str(self.ca_file)))
        except (OSError, ssl.SSLError) as error:
            raise PrometheusAwayError(
                f"cannot read the CA certificates for Prometheus from {self.ca_file}: {error}; the"
                " file must be in PEM format",
                code="UnreadableCertificate",
            ) from None

    def ca_version(self) -> int:
        """Return a value that changes when the CA file is replaced."""
        try:
            return self.ca_file.stat().st_mtime_ns if self.ca_file else 0
        except OSError:
            return -1

    def explain_refusal(self, status: int, said: str) -> str:
        """Return advice for an authentication failure, or "" for other status codes."""
        if status not in LOGIN_REFUSED:
            return ""
        if "org id" in said.lower():
            return "; set the tenant in SLUICE_PROMETHEUS_HEADERS, for example X-Scope-OrgID: shop"
        if self.token_file is not None:
            return f"; the token in {self.token_file} {_describe_expiry(self._token())}: renew it"
        if self.password_file is not None or httpx.URL(self.url).userinfo:
            return "; check the user name and password"
        return (
            "; authentication is required: set SLUICE_PROMETHEUS_TOKEN_FILE, or"
            " SLUICE_PROMETHEUS_USERNAME and SLUICE_PROMETHEUS_PASSWORD_FILE"
        )

    def _token(self) -> str:
        try:
            return self.login()["Authorization"]
        except PrometheusAwayError:
            return ""

    def _read(self, file: Path, what: str) -> str:
        try:
            text = file.read_text(encoding="utf-8").strip()
        except (OSError, UnicodeDecodeError) as error:
            why = getattr(error, "strerror", "") or "not a UTF-8 text file"
            raise PrometheusAwayError(
                f"cannot read the Prometheus {what} from {file}: {why}",
                code="UnreadableCredentials",
            ) from None
        if not text or not text.isprintable():
            raise PrometheusAwayError(
                f"the Prometheus {what} in {file} is {'not a single line' if text else 'empty'}",
                code="InvalidCredentialsFile",
            )
        return text


class PrometheusSettings(BaseModel):
    """Prometheus connection settings. Each field is read from the variable `SLUICE_<FIELD>`."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    prometheus_url: Url = ""
    """Prometheus URL for error and latency gates. Without it, those gates have no data."""
    prometheus_token_file: Path | None = None
    """File with the bearer token for Prometheus or its proxy.

    It is read for each query, so the token can be rotated.
    """
    prometheus_username: str = ""
    """User name for Prometheus basic authentication."""
    prometheus_password_file: Path | None = None
    """File with the password for Prometheus basic authentication. It is read for each query."""
    prometheus_ca_file: Path | None = None
    """PEM file with the CA that signed the Prometheus certificate.

    The default is the public CAs.
    """
    prometheus_headers: Annotated[StringList, AfterValidator(_check_headers)] = ()
    """Headers for each query, separated by commas, such as `X-Scope-OrgID: shop` for Mimir."""
    prometheus_labels: Annotated[StringList, AfterValidator(_check_labels)] = ()
    """Labels that every series must have, separated by commas.

    For example, use `cluster=eu-1` if one Prometheus monitors several clusters.
    """

    @model_validator(mode="after")
    def _one_login(self) -> Self:
        if self.prometheus_token_file and self.prometheus_password_file:
            raise InvalidValueError(
                "set either a token file or a password file for Prometheus, not both",
                code="ConflictingCredentials",
            )
        return self

    def access(self, timeout_seconds: float) -> PrometheusConfig:
        """Return the client configuration for these settings."""
        return PrometheusConfig(
            url=self.prometheus_url,
            timeout_seconds=timeout_seconds,
            headers=dict(_split_pair(_HEADER, word) for word in self.prometheus_headers),
            token_file=self.prometheus_token_file,
            username=self.prometheus_username,
            password_file=self.prometheus_password_file,
            ca_file=self.prometheus_ca_file,
        )

    @property
    def matchers(self) -> Mapping[str, str]:
        """The labels that every series must have."""
        return dict(_split_pair(_LABEL, word) for word in self.prometheus_labels)


def _split_pair(pattern: re.Pattern[str], word: str) -> tuple[str, str]:
    found = pattern.fullmatch(word)
    assert found is not None
    return found[1], found[3] if pattern is _LABEL else found[2]


def _describe_expiry(token: str) -> str:
    """Describe why a token may have been rejected, using its expiry if it is a JSON Web Token."""
    try:
        body = token.split(".")[1]
        said: Any = json.loads(base64.urlsafe_b64decode(body + "=" * (-len(body) % 4)))
        end = float(said["exp"])
        moment = datetime.fromtimestamp(end, UTC)
    except (IndexError, KeyError, TypeError, ValueError, OverflowError, OSError, binascii.Error):
        return "is invalid or has expired"
    if end > time.time():
        return "was rejected, although it has not expired"
    return f"expired at {moment:%Y-%m-%d %H:%M:%S} UTC"
