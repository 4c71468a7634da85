"""How one Prometheus is reached and logged in to, as companies run it; read from settings.

Files are read whenever they are needed: tokens, passwords and certificates are replaced while we
run.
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
    BeforeValidator,
    ConfigDict,
    Field,
    model_validator,
)

from sluice_operator.errors import InvalidValueError
from sluice_operator.evidence.prometheus.response import PrometheusAwayError
from sluice_operator.text import hide_passwords

_HEADER = re.compile(r"([!#$%&'*+.^_`|~0-9A-Za-z-]+)\s*:\s*([!-~]([ -~]*[!-~])?)")
_LABEL = re.compile(r"([a-zA-Z_]\w*)\s*=\s*(\"?)([^\"\\]+)\2", re.ASCII)
LOGIN_REFUSED = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN})


def split_list(text: object) -> object:
    """`a, b` as a tuple of words."""
    if not isinstance(text, str):
        return text
    return tuple(part.strip() for part in text.split(",") if part.strip())


def _check_headers(words: tuple[str, ...]) -> tuple[str, ...]:
    if not all(_HEADER.fullmatch(word) for word in words):
        raise InvalidValueError(
            "write NAME: VALUE, for example X-Scope-OrgID: shop", code="InvalidHeader"
        )
    return words


def _check_labels(words: tuple[str, ...]) -> tuple[str, ...]:
    if not all(_LABEL.fullmatch(word) for word in words):
        raise InvalidValueError("write NAME=VALUE, for example cluster=eu-1", code="InvalidLabel")
    return words


StringList = Annotated[tuple[str, ...], BeforeValidator(split_list)]
Url = Annotated[str, Field(pattern=r"^(https?://[^\s/]+(/\S*)?)?$")]


@dataclass(frozen=True, slots=True, kw_only=True)
class PrometheusConfig:
    """Where Prometheus is, how one logs in, and how patiently it is asked."""

    url: str
    """As a browser would open it, with the path prefix if it has one; may hold a login."""
    timeout_seconds: float = 2.0
    """For one answer, until its last byte."""
    backoff_seconds: float = 5.0
    """How long Prometheus is not asked again after it did not answer."""
    headers: Mapping[str, str] = field(default_factory=dict)
    """Sent with every query, such as the tenant of Mimir."""
    token_file: Path | None = None
    """With the bearer token."""
    username: str = ""
    password_file: Path | None = None
    """With the password of the user."""
    ca_file: Path | None = None
    """With the certificates that its own is checked against, in place of the public ones."""

    @property
    def url_without_password(self) -> str:
        """The URL for messages."""
        return hide_passwords(self.url)

    @property
    def base_url(self) -> httpx.URL:
        """Below which its API is; without a login if a file holds one."""
        url = httpx.URL(self.url.rstrip("/") + "/")
        return url.copy_with(userinfo=b"") if self.token_file or self.password_file else url

    def login(self) -> dict[str, str]:
        """The header that says who asks; empty when the URL does, or nothing.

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
        """What a certificate is checked against.

        Raises:
            PrometheusAwayError: The file with certificates cannot be read.
        """
        if self.ca_file is None:
            return True
        try:
            return ssl.create_default_context(cafile=str(self.ca_file))
        except (OSError, ssl.SSLError) as broken:
            raise PrometheusAwayError(
                f"The certificates for Prometheus cannot be read from {self.ca_file}: {broken};"
                " it must hold the CA in PEM",
                code="UnreadableCertificate",
            ) from None

    def ca_version(self) -> int:
        """Changes when the certificates are replaced."""
        try:
            return self.ca_file.stat().st_mtime_ns if self.ca_file else 0
        except OSError:
            return -1

    def explain_refusal(self, status: int, said: str) -> str:
        """Why a login was refused, and what to do about it; empty for other refusals."""
        if status not in LOGIN_REFUSED:
            return ""
        if "org id" in said.lower():
            return "; name the tenant in SLUICE_PROMETHEUS_HEADERS, such as X-Scope-OrgID: shop"
        if self.token_file is not None:
            return f"; the token in {self.token_file} {_describe_expiry(self._token())}: renew it"
        if self.password_file is not None or httpx.URL(self.url).userinfo:
            return "; check the user and the password"
        return (
            "; it asks for a login: set SLUICE_PROMETHEUS_TOKEN_FILE, or SLUICE_PROMETHEUS_USERNAME"
            " and SLUICE_PROMETHEUS_PASSWORD_FILE"
        )

    def _token(self) -> str:
        try:
            return self.login()["Authorization"]
        except PrometheusAwayError:
            return ""

    def _read(self, file: Path, what: str) -> str:
        try:
            text = file.read_text(encoding="utf-8").strip()
        except (OSError, UnicodeDecodeError) as broken:
            why = getattr(broken, "strerror", "") or "it is no text"
            raise PrometheusAwayError(
                f"The {what} for Prometheus cannot be read from {file}: {why}",
                code="UnreadableCredentials",
            ) from None
        if not text or not text.isprintable():
            raise PrometheusAwayError(
                f"The {what} for Prometheus in {file} is {'not one line' if text else 'empty'}",
                code="InvalidCredentialsFile",
            )
        return text


class PrometheusSettings(BaseModel):
    """Where Prometheus is and how one logs in; each field is the variable `SLUICE_<FIELD>`."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    prometheus_url: Url = ""
    """Prometheus that answers gates on errors and latency; without it those gates have no data."""
    prometheus_token_file: Path | None = None
    """File with the bearer token that Prometheus, or the proxy before it, asks for. It is read
    again for each query, and so may be replaced."""
    prometheus_username: str = ""
    """User for Prometheus, where it asks for a password."""
    prometheus_password_file: Path | None = None
    """File with the password of that user, read like a token."""
    prometheus_ca_file: Path | None = None
    """File with the CA that signed the certificate of Prometheus, in PEM; the public CAs if there
    is none."""
    prometheus_headers: Annotated[StringList, AfterValidator(_check_headers)] = ()
    """Headers of each query, separated by commas, such as `X-Scope-OrgID: shop` for a tenant of
    Mimir."""
    prometheus_labels: Annotated[StringList, AfterValidator(_check_labels)] = ()
    """Labels that every series must have, separated by commas, such as `cluster=eu-1` where one
    Prometheus sees several clusters."""

    @model_validator(mode="after")
    def _one_login(self) -> Self:
        if self.prometheus_token_file and self.prometheus_password_file:
            raise InvalidValueError(
                "give a token file or a password file for Prometheus, not both",
                code="ConflictingCredentials",
            )
        return self

    def access(self, timeout_seconds: float) -> PrometheusConfig:
        """How to ask it."""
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
    """What a token says of its own end, if it is a JSON Web Token."""
    try:
        body = token.split(".")[1]
        said: Any = json.loads(base64.urlsafe_b64decode(body + "=" * (-len(body) % 4)))
        end = float(said["exp"])
        moment = datetime.fromtimestamp(end, UTC)
    except (IndexError, KeyError, TypeError, ValueError, OverflowError, OSError, binascii.Error):
        return "is unknown there or has run out"
    if end > time.time():
        return "is not accepted, though it has not run out"
    return f"ran out at {moment:%Y-%m-%d %H:%M:%S} UTC"
