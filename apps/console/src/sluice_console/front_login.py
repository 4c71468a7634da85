"""Establishes the user of a request from the ID token that the front forwards.

If the API server cannot verify ID tokens, the console verifies them and impersonates the user.
"""

import base64
import json
import re
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from http import HTTPStatus
from math import inf
from threading import Lock
from typing import Any, Final

import httpx
import jwt
from sluice.services.installation.access import Access, is_login_rejected
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.cluster.pod_sessions import PodSessions
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice_base.network import accept_legacy_certificates, open_client
from starlette.requests import Request
from typing_extensions import override

from sluice_console.problems import RefusalError
from sluice_console.settings import ANY_USER, Impersonation, Settings

TOKEN_HEADER: Final = "x-sluice-id-token"  # noqa: S105 - the name of a header
_JWT: Final = re.compile(r"[\w-]+\.[\w-]+\.[\w-]+", re.ASCII)
_EXPIRED: Final = "Your session has expired. Sign out, and then log in again."

KEY_SECONDS: Final = 10.0
"""The interval between downloads of the provider's keys, as in the front."""
_CLOCK_SKEW_SECONDS: Final = 10
_ALGORITHMS: Final = (*(f"{k}S{bits}" for k in "RPE" for bits in (256, 384, 512)), "EdDSA")
"""Only asymmetric ones, because the keys are public."""

Claims = Mapping[str, Any]


class FrontLogin:
    """Passes each request's token to the API server, which verifies it and names the user."""

    cookie_prefix = "__Host-sluice-"
    sign_out_address = "/oauth2/signout"

    def __init__(self, settings: Settings, sessions: PodSessions) -> None:
        self._settings, self._sessions = settings, sessions

    def find_origin(self, host: str) -> str:
        """See `Login`."""
        return f"https://{host}" if host == self._settings.host else ""

    def start_session(self, request: Request) -> None:
        """Do nothing, because the front logs users in."""

    def identify(self, request: Request) -> Access:
        """See `Login`."""
        token = request.headers.get(TOKEN_HEADER, "")
        if not _JWT.fullmatch(token):
            raise RefusalError(
                HTTPStatus.UNAUTHORIZED,
                f"Open https://{self._settings.host} in a browser to log in. For scripts, use the"
                " `sluice` command.",
            )
        access = self._admit(token)
        request.state.user = access.user  # for error pages: roles are bound to this name
        return access

    def _admit(self, token: str) -> Access:
        access = choose_installation(self._sessions.use_token(token)).open_access()
        try:
            access.authenticate()
        except KNOWN_ERRORS as error:
            if not is_login_rejected(error):
                raise
            message = _EXPIRED if _has_expired(token) else self._describe_distrust()
            raise RefusalError(HTTPStatus.UNAUTHORIZED, message) from None
        return access

    def _describe_distrust(self) -> str:
        return (
            "The Kubernetes API server rejected your login. It probably does not trust the issuer"
            f" {self._settings.issuer} or the console's client ID. An administrator can add both to"
            " its authentication configuration, and its log has the exact cause. Until then, run"
            " `sluice console --context NAME` on your machine."
        )


class ImpersonatingLogin(FrontLogin):
    """Verifies each request's token itself, for an API server that does not trust the issuer."""

    def __init__(
        self, settings: Settings, sessions: PodSessions, impersonation: Impersonation
    ) -> None:
        super().__init__(settings, sessions)
        self._impersonation = impersonation
        self._verifier = TokenVerifier(settings.issuer, impersonation)

    @override
    def _admit(self, token: str) -> Access:
        user, groups = map_identity(self._verifier.verify(token), self._impersonation)
        access = choose_installation(self._sessions.impersonate(user, groups)).open_access()
        access.authenticate()
        return access


def _has_expired(token: str) -> bool:
    """Read the expiry of an unverified token, only to choose a message."""
    try:
        claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        return bool(claims["exp"] <= time.time())
    except (KeyError, RecursionError, TypeError, ValueError):
        return False


class TokenVerifier:
    """Checks a token's signature, issuer, audience and expiry. It is thread-safe."""

    def __init__(
        self, issuer: str, settings: Impersonation, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._issuer, self._settings, self._clock = issuer, settings, clock
        trust = accept_legacy_certificates(
            ssl.create_default_context(cadata=settings.ca_bundle or None)
        )
        self._client = open_client(httpx.Client, verify=trust, timeout=5)
        self._keys: list[jwt.PyJWK] = []
        self._fetched_at, self._failure = -inf, ""
        self._lock = Lock()

    def verify(self, token: str) -> Claims:
        """Return the claims of a valid token.

        Raises:
            RefusalError: The token is not valid, or the provider's keys are unavailable.
        """
        cause = "the provider did not sign it"
        for key in self._load_keys():
            try:
                return jwt.decode(
                    token,
                    key.key,
                    _ALGORITHMS,
                    options={"require": ["exp"]},
                    audience=self._settings.client_id,
                    issuer=self._issuer,
                    leeway=_CLOCK_SKEW_SECONDS,
                )
            except (jwt.InvalidSignatureError, jwt.InvalidKeyError, TypeError, ValueError):
                continue  # the token may have been signed with a key of another type
            except jwt.PyJWTError as error:
                cause = str(error).lower()
                break
        raise RefusalError(
            HTTPStatus.UNAUTHORIZED,
            f"Your ID token is not valid: {cause}. Sign out, and then log in again.",
        )

    def _load_keys(self) -> list[jwt.PyJWK]:
        """Return the current keys. During an outage of the provider, the last ones stay valid."""
        if self._lock.acquire(blocking=not self._keys):
            try:
                if self._clock() - self._fetched_at >= KEY_SECONDS:
                    self._fetch_keys()
            finally:
                self._lock.release()
        if not self._keys:
            raise RefusalError(
                HTTPStatus.SERVICE_UNAVAILABLE,
                f"The console cannot read the provider's keys at {self._settings.jwks_uri}:"
                f" {self._failure}. Check `front.login.jwksUri` and `front.login.caBundle`.",
            )
        return self._keys

    def _fetch_keys(self) -> None:
        try:
            listed = self._client.get(self._settings.jwks_uri).raise_for_status().json()
            self._keys = jwt.PyJWKSet(listed["keys"]).keys
        except (httpx.HTTPError, jwt.PyJWTError, KeyError, TypeError, ValueError) as error:
            self._failure = str(error).partition("\n")[0] or type(error).__name__
        self._fetched_at = self._clock()


def map_identity(claims: Claims, settings: Impersonation) -> tuple[str, list[str]]:
    """Return the Kubernetes user and groups for a verified token. Unlisted groups are omitted.

    Raises:
        RefusalError: The account must not be impersonated.
    """
    name = _find_claim(claims, settings.user_claim)
    if not (isinstance(name, str) and name.isascii() and name.isprintable() and name.strip()):
        raise _build_refusal(f"its ID token has no name in ASCII in `{settings.user_claim}`")
    user = settings.prefix + name
    if name != name.strip() or any(one.startswith("system:") for one in (name, user)):
        raise _build_refusal("its name is reserved")
    if settings.user_claim == "email" and not _has_verified_email(claims):
        raise _build_refusal("its email address is not verified")
    if ANY_USER not in settings.users and name not in settings.users:
        raise _build_refusal(f"{name} is not in `console.impersonation.users`")
    found = _find_claim(claims, settings.groups_claim)
    groups = found if isinstance(found, list) else [found]
    return user, [settings.prefix + one for one in settings.groups if one in groups]


def _find_claim(claims: Claims, name: str) -> object:
    """Return the claim with this name, or else the one at this path of dots."""
    found: Any = claims
    with suppress(KeyError, TypeError):
        for part in [name] if name in claims else name.split("."):
            found = found[part]
        return found
    return None


def _has_verified_email(claims: Claims) -> bool:
    """Apply the front's rule. Entra ID, whose tokens have `tid`, sends `xms_edov` on request."""
    for name in ("email_verified", "xms_edov"):
        if claims.get(name) is not None:
            return str(claims[name]).lower() in {"true", "1"}
    return "tid" not in claims


def _build_refusal(cause: str) -> RefusalError:
    return RefusalError(
        HTTPStatus.FORBIDDEN,
        f"The console cannot act for this account, because {cause}. Sign out and use another"
        " account, or run `sluice console` on your machine.",
    )
