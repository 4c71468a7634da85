"""Writes messages to statuses and records, and reads them back with their parameters."""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from sluice_base.masking import hide_passwords
from sluice_core.api.status import MessageParams
from sluice_core.message import Message, get_code
from sluice_core.text import format_message

_STORED = {name: field.alias or name for name, field in MessageParams.model_fields.items()}
"""The parameters that are stored, each with its key."""

_FROZEN_PATTERNS = {
    "gate": (r"Gate ([^:]+):.*",),
    "checks": (r".*?; (.*)",),
    "without_command": (r"(.*?) Sign off with .*", r"(.*?)\. To return to [^`]*`[^`]*`(.*)"),
}
"""Where the parameters are in the texts of 0.1 and 0.2, which stored none. NEVER REWORD THESE."""


def store_params(text: str) -> dict[str, Any]:
    """Return the field `params` of a message, or nothing if it has none to store."""
    params = text.params if isinstance(text, Message) else {}
    stored = {
        key: format_message(hide_passwords(params[name], whole=text))
        for name, key in _STORED.items()
        if name in params
    }
    return {"params": stored} if stored else {}


def store_code(text: str) -> dict[str, Any]:
    """Return the fields `code` and `params` of a message, or nothing if it has no code."""
    return {"code": code, **store_params(text)} if (code := get_code(text)) else {}


def restore_message(text: str, stored: Mapping[str, Any]) -> str:
    """Return a text with the code and the parameters that are stored next to it, if any."""
    code, found = stored.get("code") or "", stored.get("params") or {}
    params = {name: found[key] for name, key in _STORED.items() if key in found}
    return Message(code, text, **params) if code or params else text


def get_param(text: str, name: str) -> str:
    """Return a stored parameter of a message, or "" if it has none."""
    if isinstance(text, Message) and name in text.params:
        return str(text.params[name])
    matches = (re.fullmatch(one, text, re.DOTALL) for one in _FROZEN_PATTERNS.get(name, ()))
    return next(("".join(one.groups()) for one in matches if one), "")


def find_awaited(text: str, gates: Iterable[str]) -> tuple[str, ...]:
    """Return the awaited gates of a status without `wait`, which has them only in its message."""
    return tuple(name for name in gates if name in text)
