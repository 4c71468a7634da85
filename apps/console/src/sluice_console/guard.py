"""Refuses requests from other sites, and sets the security headers of every response."""

from collections.abc import Callable
from http import HTTPStatus
from typing import Final

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

HEADERS: Final = {
    "content-security-policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self';"
        " connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "cache-control": "no-store",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
    "referrer-policy": "same-origin",  # with no-referrer, forms would send `Origin: null`
    "x-content-type-options": "nosniff",
}


class Guard:
    """ASGI middleware that checks `Host` and `Origin`.

    Args:
        app: The application to protect.
        find_origin: Returns the console's origin for a `Host` header, or "" for a foreign host.
    """

    def __init__(self, app: ASGIApp, find_origin: Callable[[str], str]) -> None:
        self._app, self._find_origin = app, find_origin

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request."""

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in HEADERS.items():
                    headers.setdefault(name, value)
            await send(message)

        refusal = self._find_refusal(Headers(scope=scope)) if scope["type"] == "http" else ""
        app = PlainTextResponse(refusal, HTTPStatus.FORBIDDEN) if refusal else self._app
        await app(scope, receive, send_with_headers)

    def _find_refusal(self, headers: Headers) -> str:
        origin = self._find_origin(headers.get("host", ""))
        if not origin:
            return "The console is not available under this host name."
        if headers.get("origin", origin) != origin:
            return "The console does not accept requests from other sites."
        return ""
