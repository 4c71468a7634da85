"""Breaks text into lines without splitting a name, a path or a command."""

import re
import shlex
from collections.abc import Iterable
from typing import Final

MAX_WIDTH: Final = 100
_WORD: Final = re.compile(r"\s*(?:`[^`]*`|\S)+")
"""A word with the spaces before it. Text in backticks is one word."""


def wrap_text(text: str, width: int = MAX_WIDTH, indent: str = "  ") -> str:
    """Wrap each line of a text, and indent the continuations."""
    return "\n".join(_fill(_WORD.findall(one), width, indent, "") for one in text.split("\n"))


def wrap_command(command: str, width: int = MAX_WIDTH) -> str:
    """Indent a command, and continue a long one with backslashes so that a shell accepts it."""
    words = (f" {shlex.quote(word)}" for word in shlex.split(command))
    return _fill((" ", *words), width - 2, "    ", " \\")


def _fill(words: Iterable[str], width: int, indent: str, end: str) -> str:
    lines = [""]
    for word in words:
        if len(lines[-1] + word) > width and lines[-1].strip():
            lines.append(indent[: max(width - len(word.lstrip()), 2)] + word.lstrip())
        else:
            lines[-1] += word
    return f"{end}\n".join(lines)
