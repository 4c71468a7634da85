"""Establishes the user of a request."""

import hashlib
import re
import secrets
from http import HTTPStatus
from typing import Final, Protocol

from sluice.services.installation.access import Access
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from sluice_console.problems import RefusalError

_LOOPBACK: Final = re.compile(r"(127\.0\.0\.1|localhost|\[::1\])(:[0-9]+)?")
"""Any port is allowed, because it may be forwarded."""


class Login(Protocol):
    """A way to authenticate the console's users."""

    @property
    def cookie_prefix(self) -> str:
        """The start of the names of this console's cookies. `__Host-` makes them HTTPS-only."""

    @property
    def sign_out_address(self) -> str:
        """The address that ends the session, or "" if there is none."""

    def find_origin(self, host: str) -> str:
        """Return the console's origin for a `Host` header, or "" if the host is not ours."""

    def start_session(self, request: Request) -> Response | None:
        """Return the response to a request that logs in, or None for any other request."""

    def identify(self, request: Request) -> Access:
        """Return the access of the request's user.

        Raises:
            RefusalError: The request is not authenticated.
        """


class SecretLogin:
    """Admits anyone who has opened the address with the secret, as the user of this process."""

    sign_out_address = ""

    def __init__(self, target: Target, user: str = "", command: str = "sluice console") -> None:
        self._user, self._command = user, command
        self.secret = secrets.token_urlsafe(24)
        self._session = secrets.token_urlsafe(24)
        self._target = target
        # Browsers share cookies between ports, so two consoles need different names.
        self.cookie_prefix = f"sluice-{hashlib.sha256(self._session.encode()).hexdigest()[:8]}-"

    def find_origin(self, host: str) -> str:
        """See `Login`."""
        return f"http://{host}" if _LOOPBACK.fullmatch(host) else ""

    def start_session(self, request: Request) -> Response | None:
        """Exchange the secret in the address for a cookie."""
        if not is_equal(request.query_params.get("token", ""), self.secret):
            return None
        address = request.url.remove_query_params("token")
        response = RedirectResponse(address, HTTPStatus.SEE_OTHER)
        response.set_cookie(f"{self.cookie_prefix}session", self._session, httponly=True)
        return response

    def identify(self, request: Request) -> Access:
        """See `Login`."""
        if not is_equal(request.cookies.get(f"{self.cookie_prefix}session", ""), self._session):
            raise RefusalError(
                HTTPStatus.UNAUTHORIZED,
                "Open the complete address that the console printed when it started. The address"
                f" changes each time you run `{self._command}`.",
            )
        access = choose_installation(self._target).open_access()
        if self._user:
            access.user = self._user
        return access


def is_equal(given: str, secret: str) -> bool:
    """Compare a user's text with a secret, in constant time."""
    return secrets.compare_digest(given.encode(errors="replace"), secret.encode(errors="replace"))
