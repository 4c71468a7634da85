"""Validates arguments, and names them in messages that the CLI shares."""

import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from sluice._boundary import translate_errors
from sluice.errors import InvalidInputError, SluiceError

_OPTION: Final = re.compile(
    r"`sluice [^`]*`|(?<![\w'/-])(?P<flag>--[a-z]+(-[a-z]+)*)(?![\w'=])"
    r"( (?P<pair>'[^']+=[^']*'(\"'\"('[^']*')?)*|\w+=('[^']*'|[^\s;,)]+)))?"
)
"""Matches a whole command, which stays as it is, or a flag with an optional `KEY=VALUE`."""


def require_text(value: object, argument: str) -> str:
    """Return an argument that must be a string with some content."""
    if not (isinstance(value, str) and value.strip()):
        found = "empty" if isinstance(value, str) else f"of type {type(value).__name__}"
        raise InvalidInputError(
            f"`{argument}` is {found}; pass a non-empty string", code="InvalidValue"
        )
    return value


def name_arguments(text: str, arguments: Mapping[str, str]) -> str:
    """Replace each command-line flag in a message with the Python argument that it maps to."""

    def replace(found: re.Match[str]) -> str:
        if (name := arguments.get(found["flag"])) is None:
            return found[0]
        if not found["pair"]:
            return f"`{name}`"
        try:
            key, _, value = "".join(shlex.split(found["pair"])).partition("=")
        except ValueError:
            return f"`{name}` {found['pair']}"
        return f"`{name}={{{key!r}: {value!r}}}`"

    return _OPTION.sub(replace, text)


@contextmanager
def use_arguments(arguments: Mapping[str, str]) -> Iterator[None]:
    """Make the errors of the block name Python arguments instead of command-line flags."""
    try:
        with translate_errors():
            yield
    except SluiceError as error:
        error.args = (name_arguments(str(error), arguments),)
        raise
