"""Text that came with a request, made fit for a log, a message or a header."""

from urllib.parse import quote

from sluice_package.portable.problems import format_name, format_value

__all__ = ["encode_header", "escape_line", "format_name", "format_value"]

_HEADER_SAFE = "".join(chr(code) for code in range(0x21, 0x7F) if chr(code) not in '"%')


def escape_line(text: str) -> str:
    """The text with every character escaped that could end a line or command a terminal."""
    if text.isprintable():
        return text
    return "".join(one if one.isprintable() else _escape(one) for one in text)


def _escape(character: str) -> str:
    return character.encode("unicode_escape").decode()


def encode_header(text: str) -> str:
    """The text as a header can carry it: plain where that is possible, else percent-encoded.

    A header cannot begin or end with a blank.

    Source: CloudEvents 1.0.2, HTTP protocol binding, section 3.1.3.2.
    """
    if text.isascii() and text.isprintable() and text == text.strip():
        return text
    return quote(text, safe=_HEADER_SAFE)
