"""Parses numbers as people write them. Training applies the same patterns to whole columns."""

import re
from collections.abc import Collection

SYMBOLS = ("$", "€", "£", "¥", "₹", "EUR", "USD", "GBP", "CHF", "%")
_CURRENCY = r"(?:[$€£¥₹]|EUR|USD|GBP|CHF)"
_BLANK = "[ \u00a0\u202f\u2009]"
SPACER = f"{_BLANK}|['\u2019]"
NOTATION = (
    (r"^\((.*[0-9].*)\)$", r"-\1"),  # accounting notation for negative amounts
    ("^[\u2212\u2013]", "-"),
    (rf"^([-+]?){_BLANK}*{_CURRENCY}{_BLANK}*", r"\1"),
    (rf"{_BLANK}*(?:{_CURRENCY}|%)$", ""),
    (r"^([0-9.,]+)-$", r"-\1"),
)
SPACED = rf"^[-+]?[0-9]{{1,3}}(?:(?:{SPACER})[0-9]{{3}})+(?:[.,][0-9]*)?$"
MAX_LENGTH = 400
"""Longer text is neither a number nor a time. The largest float has 309 digits."""
_EXPONENT = r"(?:[eE][-+]?[0-9]+)?$"
PLAIN = rf"^[-+]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+){_EXPONENT}"


def _build_pattern(decimal: str, thousands: str) -> str:
    grouped = rf"[1-9][0-9]{{0,2}}(?:{thousands}[0-9]{{3}})+(?:{decimal}[0-9]*)?"
    return rf"^[-+]?(?:{grouped}|[0-9]+(?:{decimal}[0-9]*)?|{decimal}[0-9]+){_EXPONENT}"


STYLES = {".": _build_pattern(r"\.", ","), ",": _build_pattern(",", r"\.")}
"""The numbers that are valid with each decimal separator."""
_PLAIN = re.compile(PLAIN)
AMBIGUOUS = re.compile(r"[-+]?[1-9][0-9]{0,2}[.,][0-9]{3}$")


def parse_number(
    text: str, decimal: str | None, symbols: Collection[str] = (), *, is_integer: bool = False
) -> float | None:
    """Return the number, or None if the text is invalid or ambiguous.

    Args:
        text: The text, without surrounding whitespace.
        decimal: The decimal separator. Without one, `1,234` is ambiguous.
        symbols: The currency and percent signs to accept. Any other implies another unit.
        is_integer: Whether an integer is expected, which also makes `40.000` ambiguous.
    """
    if len(text) > MAX_LENGTH:
        return None
    is_plain = _PLAIN.match(text)
    if not is_plain and any(one in text and one not in symbols for one in SYMBOLS):
        return None
    bare = text if is_plain else _strip_notation(text)
    if decimal is None and (is_integer or "," in bare) and AMBIGUOUS.fullmatch(bare):
        return None
    if (decimal == "," or not is_plain) and re.match(STYLES[decimal or "."], bare):
        text = bare.replace("." if decimal == "," else ",", "").replace(",", ".")
    elif not is_plain:
        return None
    return int(text) if text.lstrip("+-").isdecimal() else float(text)


def _strip_notation(text: str) -> str:
    for pattern, plain in NOTATION:
        text = re.sub(pattern, plain, text)
    return re.sub(SPACER, "", text) if re.match(SPACED, text) else text
