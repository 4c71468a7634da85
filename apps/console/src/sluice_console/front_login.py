"""Establishes the user of a request from the ID token that the front forwards."""

import base64
import json
import re
import time
from http import HTTPStatus
from typing import Final

from sluice.services.installation.access import Access, is_login_rejected
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.cluster.pod_sessions import PodSessions
from sluice.services.messages.error_messages import KNOWN_ERRORS
from starlette.requests import Request
from typing_extensions import override

from sluice_console.id_tokens import TokenVerifier, map_identity
from sluice_console.problems import RefusalError
from sluice_console.settings import Impersonation, Settings

TOKEN_HEADER: Final = "x-sluice-id-token"  # noqa: S105 - the name of a header
_JWT: Final = re.compile(r"[\w-]+\.[\w-]+\.[\w-]+", re.ASCII)
_EXPIRED: Final = "Your session has expired. Sign out, and then log in again."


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
