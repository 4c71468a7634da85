"""Adapts redirects and cookies, which name the server's address, to the caller's base URL."""

import re
from urllib.parse import urlsplit

from sluice_serving.relay.upstream import Headers

LINK_HEADERS = frozenset({b"location", b"set-cookie"})


class Links:
    """The rules for one server."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        address, path = (re.escape(one.encode()) for one in (parts.netloc, parts.path.rstrip("/")))
        host = re.escape((parts.hostname or "").encode())
        self._location = re.compile(rb"(?i:https?://%b)?%b(/(?!/).*)" % (address, path))
        self._cookie_path = re.compile(rb"(;\s*(?i:path)=)%b(/[^;]*|(?=;|$))" % path)
        self._cookie_domain = re.compile(rb"(?i);\s*domain=\.?%b\s*(?=;|$)" % host)

    def adapt(
        self, headers: Headers, prefix: bytes, requested: bytes, *, is_prediction: bool
    ) -> None:
        """Change the headers of the response to `requested`, for a caller with this path prefix."""
        for place, (name, value) in enumerate(headers):
            if name == b"set-cookie":
                headers[place] = name, self._move_cookie(value, prefix)
            elif name == b"location" and (found := self._location.fullmatch(value)):
                # The gateway removes the scheme, and the trailing slash of a prediction.
                is_loop = found[1] == requested and value.startswith(b"https:")
                if not (is_loop or (is_prediction and _strip(found[1]) == _strip(requested))):
                    headers[place] = name, prefix + found[1]

    def _move_cookie(self, cookie: bytes, prefix: bytes) -> bytes:
        def move(found: re.Match[bytes]) -> bytes:
            return found[1] + (prefix + found[2] if found[2].strip(b"/ ") else b"/")

        return self._cookie_path.sub(move, self._cookie_domain.sub(b"", cookie))


def _strip(target: bytes) -> bytes:
    return target.partition(b"?")[0].rstrip(b"/")
