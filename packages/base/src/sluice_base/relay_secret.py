"""The keys of a relay's Secret, and the HTTP headers that they define."""

import re
from typing import Final

HOSTS, TOKEN, HEADERS = "SLUICE_RELAY_HOSTS", "SLUICE_RELAY_TOKEN", "SLUICE_RELAY_HEADERS"
AUTHORITY: Final = "ca.crt"
HEADER_RULE: Final = (
    f"{TOKEN} must be one line of ASCII, and {HEADERS} needs lines of `Name: value` that do not"
    " set the host or the body's length"
)
_HEADER: Final = re.compile(
    r"(?!(?i:host|content-length|transfer-encoding):)([\w.-]+):\s*([ -~]+)", re.ASCII
)


def parse_headers(token: str, lines: str) -> dict[str, str] | None:
    """Return the headers by lowercase name, or None if one is invalid. A line overrides a token."""
    token, headers = token.strip(), {}
    for line in filter(str.strip, [token and f"authorization: Bearer {token}", *lines.split("\n")]):
        if not (found := _HEADER.fullmatch(line.strip())):
            return None
        headers[found[1].lower()] = found[2]
    return headers
