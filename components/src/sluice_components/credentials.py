"""Reads credentials from files and variables, and detects or masks them in URLs."""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from sluice_base.environment import set_variables
from sluice_base.masking import (
    VARIABLE,
    find_login,
    has_secret_parameter,
    hide_parameters,
    remove_logins,
)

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
"""Variables whose value may be read from the file that `<NAME>_FILE` points to."""
_WITHOUT_USERS: Final = ("s3://", "gs://", "http://", "https://")
_AZURE_CONTAINER: Final = re.compile(r"abfss?://[a-z0-9-]+@[a-z0-9.]+(/|$)")
"""Azure puts the name of a container where other URLs have the user."""


def read_secret_files() -> None:
    """Set each variable from its `_FILE` counterpart, for libraries that only read variables.

    Raises:
        SecretError: A file cannot be read.
    """
    for name in IN_FILES:
        path = os.environ.get(f"{name}_FILE")
        if path:
            set_variables({name: _content(path, name)})


def find_variables(text: str) -> tuple[str, ...]:
    """Return the distinct variables that a text references as `$NAME` or `${NAME}`."""
    return tuple(dict.fromkeys(found.group(1) for found in VARIABLE.finditer(text)))


def fill_variables(text: str, *, in_address: bool = False) -> str:
    """Substitute environment variables. Each may also come from the file in `NAME_FILE`.

    Args:
        text: Text with references such as `$SHOP_PASSWORD`.
        in_address: Whether to percent-encode the values for use in a URL.

    Raises:
        SecretError: A variable is not set, or its file cannot be read.
    """

    def read(found: re.Match[str]) -> str:
        value = _read_variable(found.group(1))
        return quote(value, safe="") if in_address else value

    return VARIABLE.sub(read, text)


def find_secret(name: str) -> str:
    """Return the content of the file in `NAME_FILE`, or else the variable, which may be empty.

    Raises:
        SecretError: The file cannot be read.
    """
    path = os.environ.get(f"{name}_FILE")
    return _content(path, name) if path else os.environ.get(name, "")


def _read_variable(name: str) -> str:
    if not (value := find_secret(name)):
        raise SecretError(
            f"the environment variable {name} is not set, but a data source needs it",
            hint=f"set it, or set {name}_FILE to a file that contains the value; in a cluster, add"
            " it to the Secret of the pipeline steps",
            code="MissingVariable",
        )
    return value


def shows_secret(address: str) -> bool:
    """Return whether an address contains a literal password or key instead of a variable.

    A user name alone is not a secret for a database, but for other servers it may be a token.
    """
    if has_secret_parameter(address):
        return True
    if (login := find_login(address)) is None:
        return False
    is_token = not login.password and address.startswith(_WITHOUT_USERS)
    return bool(VARIABLE.sub("", login.user if is_token else login.password))


def _content(path: str, name: str) -> str:
    try:
        return Path(path).read_text(encoding="utf-8").strip()
    except (OSError, UnicodeDecodeError) as error:
        raise SecretError(
            f"{path}: cannot read the secret file ({error})",
            hint=f"check {name}_FILE",
            code="UnreadableSecret",
        ) from error


def strip_login(address: str) -> str:
    """Return the URL without its user information, and with `***` for each literal key."""
    is_container = _AZURE_CONTAINER.match(address)
    return hide_parameters(address if is_container else remove_logins(address))


def has_password(text: str) -> bool:
    """Return whether a URL in the text has credentials, as in `http://user:password@host`."""
    return "://" in text and (find_login(text) is not None or has_secret_parameter(text))


def find_passwords(value: Any, path: str = "") -> Iterator[str]:
    """Yield the path of each URL with credentials, such as `spec.evidence.address`."""
    if isinstance(value, str) and has_password(value):
        yield path
    elif isinstance(value, Mapping):
        for key, inner in value.items():
            yield from find_passwords(inner, f"{path}.{key}".removeprefix("."))
    elif isinstance(value, list | tuple):
        for position, inner in enumerate(value):
            yield from find_passwords(inner, f"{path}[{position}]")
