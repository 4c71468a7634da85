"""Passwords and keys: read from files, and in addresses found, hidden or refused."""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from sluice_components.errors import SecretError

IN_FILES: Final = (
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "MLFLOW_TRACKING_USERNAME",
    "MLFLOW_TRACKING_PASSWORD",
    "MLFLOW_TRACKING_TOKEN",
    "SLUICE_WEBHOOK_URL",
)
"""Variables that may come from a file, whose path stands in a variable with `_FILE` behind."""
_LOGIN: Final = re.compile(r"(?<=://)(?<!wasb://)(?<!wasbs://)(?<!abfs://)(?<!abfss://)[^/\s?#]+@")
"""Stands before the last `@` of a host; in Azure's addresses that is the container."""

_VARIABLE: Final = re.compile(r"\$\{?([A-Z][A-Z0-9_]*)\b\}?")
_SECRET_PARAMETER: Final = re.compile(
    r"[?&][^=&\s]*(?:passw|token|secret|api_?key|signature)[^=&\s]*=[^&\s]", re.IGNORECASE
)
_WITHOUT_USERS: Final = ("s3://", "http://", "https://")


def read_secret_files() -> None:
    """Set each variable whose value lies in a file, for the libraries that read variables only.

    Raises:
        SecretError: A file cannot be read.
    """
    for name in IN_FILES:
        path = os.environ.get(f"{name}_FILE")
        if path:
            os.environ[name] = _content(path, name)


def find_variables(text: str) -> tuple[str, ...]:
    """The variables that a text names as `$SHOP_PASSWORD` or `${SHOP_PASSWORD}`, each once."""
    return tuple(dict.fromkeys(found.group(1) for found in _VARIABLE.finditer(text)))


def fill_variables(text: str, *, in_address: bool = False) -> str:
    """The text with the values of its variables; each may also lie in a file, as `NAME_FILE` says.

    Args:
        text: Names variables as `$SHOP_PASSWORD`.
        in_address: A value is a part of an address, in which some signs are written otherwise.

    Raises:
        SecretError: A variable is not set, or its file cannot be read.
    """

    def read(found: re.Match[str]) -> str:
        value = _read_variable(found.group(1))
        return quote(value, safe="") if in_address else value

    return _VARIABLE.sub(read, text)


def _read_variable(name: str) -> str:
    path = os.environ.get(f"{name}_FILE")
    value = _content(path, name) if path else os.environ.get(name)
    if not value:
        raise SecretError(
            f"the variable {name} is not set, and a source needs it; set it, or {name}_FILE to a "
            "file that holds its value; in a cluster, add it to the Secret of the steps",
            code="MissingVariable",
        )
    return value


def shows_secret(address: str) -> bool:
    """Whether an address holds a password or key itself, and not a variable with it.

    The name of a user alone is no secret to a database; to other servers it may be a token.
    """
    plain = _VARIABLE.sub("", address)
    if _SECRET_PARAMETER.search(plain):
        return True
    if (login := _LOGIN.search(plain)) is None:
        return False
    _, colon, password = login.group()[:-1].partition(":")
    return bool(password) or (not colon and plain.startswith(_WITHOUT_USERS))


def _content(path: str, name: str) -> str:
    try:
        return Path(path).read_text(encoding="utf-8").strip()
    except (OSError, UnicodeDecodeError) as absent:
        raise SecretError(
            f"{path}: cannot be read ({absent}); correct {name}_FILE", code="UnreadableSecret"
        ) from absent


def hide_passwords(text: str) -> str:
    """The text with `***` in place of what stands before the `@` of an address."""
    return _LOGIN.sub("***@", text)


def strip_login(address: str) -> str:
    """The address as it may be shown to people who are to open it."""
    return _LOGIN.sub("", address)


def has_password(text: str) -> bool:
    """Whether an address in the text holds a login: `http://user:password@host`."""
    return _LOGIN.search(text) is not None


def find_passwords(value: Any, path: str = "") -> Iterator[str]:
    """Where a structure holds addresses with a login: `spec.evidence.address`."""
    if isinstance(value, str) and has_password(value):
        yield path
    elif isinstance(value, Mapping):
        for key, inner in value.items():
            yield from find_passwords(inner, f"{path}.{key}".removeprefix("."))
    elif isinstance(value, list | tuple):
        for position, inner in enumerate(value):
            yield from find_passwords(inner, f"{path}[{position}]")
