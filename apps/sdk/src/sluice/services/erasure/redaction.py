"""Removes subjects from the error messages that a receipt quotes."""

import re
from typing import Final

from sluice_ledger.mentions import list_encodings

from sluice.services.erasure.receipt import Erasure
from sluice.services.messages.error_messages import KNOWN_ERRORS, format_error

HIDDEN: Final = "<subject>"
_WORDS: Final = (re.compile(r"[\w.@+-]*\w"), re.compile(r"\w+"))


def describe_error(error: Exception, erasure: Erasure) -> str:
    """Return a store's error without the subjects. An unknown error could quote any record."""
    if isinstance(error, KNOWN_ERRORS):
        return hide_subjects(format_error(error), erasure)
    return f"failed with {type(error).__name__}; check that the store is available and undamaged"


def hide_subjects(text: str, erasure: Erasure) -> str:
    """Replace each subject, also if it is escaped. Parts of longer words and addresses stay."""
    forms = {form for one in erasure.subjects for form in list_encodings(one)}
    lowered = text.lower()
    for form in sorted((one for one in forms if one.lower() in lowered), key=len, reverse=True):
        whole = rf"(?<![^\W_])(?<!\d\.){re.escape(form)}(?![^\W_]|\.\d)"
        text = re.sub(whole, HIDDEN, text, flags=re.IGNORECASE)
    for words in () if erasure.subjects else _WORDS:  # a list has only digests
        text = words.sub(lambda word: HIDDEN if word[0] in erasure.erasures else word[0], text)
    return text
