"""Finds the commands and options in a text that was stored without its parts.

Statuses, responses, step reports and logs hold plain strings. Their formats are released, and
another version of Sluice may have written them. Other messages are not parsed.
"""

import re
import shlex
from typing import Final

from sluice_base.text import Command, Option, Part, Phrase, Text, format_part, join_texts

PROMOTE_FULLY: Final = Phrase(cli="`promote --full`", python="`promote(full=True)`")
_ADVICE: Final = re.compile(
    r"(`sluice [^`]*`|`promote --full`|\bkubectl [^`;\n]*"
    r"|(?<![\w'/-])--[a-z]+(?:-[a-z]+)*(?![\w'=])"
    r"(?: (?:'[^']+=[^']*'(?:\"'\"(?:'[^']*')?)*|\w+=(?:'[^']*'|[^\s;,)]+)|(?:NAME|COLUMN)\b))?)"
)
"""Matches a command, or a flag with an optional `KEY=VALUE`. A kubectl command stays as it is."""


def parse_stored(text: str) -> Text:
    """Return a text with its parts."""
    if isinstance(text, Text):
        return text
    pieces = enumerate(_ADVICE.split(text))
    return join_texts("", (_parse_advice(piece) if at % 2 else piece for at, piece in pieces))


def omit_row_number(text: str) -> str:
    """Return a model server's error for a request with one row, without that row's number.

    A server responds with only the text, and runs the release that it was deployed with.
    """
    return text.replace(": row 0: ", ": ")


def _parse_advice(piece: str) -> Part:
    try:
        words = shlex.split(piece.strip("`"))
    except ValueError:  # a quote is not closed
        return piece
    if words[0].startswith("--"):
        return Option(words[0], "".join(words[1:]), piece)
    if piece == format_part(command := Command(words[1:])):
        return command
    return PROMOTE_FULLY if piece == PROMOTE_FULLY.cli else piece
