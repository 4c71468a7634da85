"""Escapes request text for use in logs, messages and headers."""

from urllib.parse import quote

from sluice_package.portable.problems import format_name, format_value

__all__ = ["encode_header", "escape_line", "format_name", "format_value"]

_HEADER_SAFE = "".join(chr(code) for code in range(0x21, 0x7F) if chr(code) not in '"%')


def escape_line(text: str) -> str:
    """Escape every character that could end a line or control a terminal."""
    if text.isprintable():
        return text
    return "".join(one if one.isprintable() else _escape(one) for one in text)


def _escape(character: str) -> str:
    return character.encode("unicode_escape").decode()


def encode_header(text: str) -> str:
    """Return the text as a header value, percent-encoded if necessary.

    A header value cannot begin or end with whitespace.

    Source: CloudEvents 1.0.2, HTTP protocol binding, section 3.1.3.2.
    """
    if text.isascii() and text.isprintable() and text == text.strip():
        return text
    return quote(text, safe=_HEADER_SAFE)
