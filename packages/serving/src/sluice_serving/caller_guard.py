"""Rejects requests from web pages, which can post to any port on the user's machine.

Browsers send `Origin` with every POST, also after DNS rebinding. The local gateway removes it from
the requests that it accepts.
"""

import os
from collections.abc import Mapping

GATEWAY_ONLY = "SLUICE_GATEWAY_ONLY"
"""Set to 1 if the local gateway is the server's only client."""


def find_refusal(path: str, headers: Mapping[str, str]) -> str:
    """Return why a POST is forbidden, or an empty string if it is allowed."""
    is_from_page, is_repository = "origin" in headers, path.startswith("/v2/repository/")
    if not (is_from_page or is_repository):
        return ""
    if os.environ.get(GATEWAY_ONLY) == "1":
        return "this port accepts only predictions from the gateway; use the port of `sluice up`"
    return "web pages cannot use the model repository API" if is_from_page and is_repository else ""
