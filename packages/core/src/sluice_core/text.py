"""Prepare text for display: escape control characters and format values."""

import logging
import unicodedata
from datetime import UTC, datetime
from typing import Any

from sluice_base.masking import hide_passwords
from typing_extensions import override

LONGEST_MESSAGE = 1024
"""Maximum length of a message, in characters."""
_CONTROL_CATEGORIES = frozenset({"Cc", "Cf", "Zl", "Zp", "Cs"})
"""Unicode categories that move the cursor, change the text direction or start a line."""
_LAYOUT = "\n\t"


def escape_controls(text: str, keep: str = _LAYOUT) -> str:
    r"""Escape control characters, for example as `\x1b`, except those in `keep`."""
    if text.isprintable():
        return text
    return "".join(c if c in keep or not _is_control(c) else _escape(c) for c in text)


def to_one_line(text: str) -> str:
    """Escape all control characters, so that the text fits on one log line."""
    return escape_controls(text, keep="")


def format_message(text: str) -> str:
    """Sanitize a status message and truncate it to the length that the schema allows."""
    return escape_controls(hide_passwords(text))[:LONGEST_MESSAGE]


def format_time(moment: datetime) -> str:
    """Format a time in UTC for a message."""
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC"


def format_count(count: int, noun: str) -> str:
    """Return a count with its noun, such as "1 label" or "1,200 labels"."""
    return f"1 {noun}" if count == 1 else f"{count:,} {noun}s"


def truncate_bytes(text: str, most: int) -> str:
    """Truncate the text to at most `most` bytes of UTF-8."""
    whole = text.encode("utf-8", "backslashreplace")
    return text if len(whole) <= most else whole[: most - 3].decode("utf-8", "ignore") + "…"


class LineFormatter(logging.Formatter):
    """Formats each message as one line. A traceback follows on separate lines."""

    @override
    def formatMessage(self, record: logging.LogRecord) -> str:
        return to_one_line(hide_passwords(super().formatMessage(record)))

    @override
    def formatException(self, ei: Any) -> str:
        return escape_controls(hide_passwords(super().formatException(ei)))


def _is_control(character: str) -> bool:
    return unicodedata.category(character) in _CONTROL_CATEGORIES


def _escape(character: str) -> str:
    return character.encode("unicode_escape").decode("ascii")
