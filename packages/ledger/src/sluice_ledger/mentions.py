"""Finds the IDs of subjects in text that people have typed, and masks the unambiguous ones."""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final
from unicodedata import normalize
from urllib.parse import quote

MASK: Final = "*"
"""Replaces each character, so that a text stays within the length limit of its field."""
PROSE_FIELDS: Final = frozenset({"reason", "message", "cause", "summary", "waiting"})
"""The fields that have or quote a user's reason. No decision depends on their wording."""
_MIN_LENGTH, _MIN_DIGITS = 6, 9
_AFTER_ESCAPE = r"(?<=\\[nrt])|(?<=\\u[0-9a-f]{4})|(?<=\\x[0-9a-f]{2})|(?<=%[0-9a-f]{2})"
_MENTION = rf"(?:(?<![a-z0-9])|{_AFTER_ESCAPE})", r"(?![a-z0-9])"
_NUMBER = r"(?<!\d)(?<!\d\.)0*", r"(?!\d|\.0*[1-9])"
_WHOLE = rf"(?:(?<!\w)(?<!\w[-.@+])|{_AFTER_ESCAPE})", r"(?![-.@+]?\w)"
"""Unlike a mention, a whole ID is not part of a longer one, such as `jo.ann@example.com`."""
_ID = re.compile(r"\w(?:[-.@+]?\w)*")


def is_distinctive(subject: str) -> bool:
    """Return whether an ID is unlikely to be an ordinary word, number or date."""
    digits = sum(map(str.isdecimal, subject))
    is_code = "@" in subject or (digits > 0 and any(map(str.isalpha, subject)))
    return digits >= _MIN_DIGITS or (is_code and len(subject) >= _MIN_LENGTH)


def list_encodings(text: str) -> set[str]:
    """Return a text in both Unicode forms, and as JSON, logs and URLs escape it."""
    forms = plain = {text, normalize("NFC", text), normalize("NFD", text)}
    for _ in range(2):  # JSON within JSON
        forms = forms | {json.dumps(f, ensure_ascii=a)[1:-1] for f in forms for a in (True, False)}
    return forms | {f for one in plain for f in (quote(one, errors="replace"), ascii(one)[1:-1])}


def mask_listed(is_subject: Callable[[str], bool], text: str) -> str:
    """Mask each whole, distinctive ID, given only a test such as the erasure list."""

    def mask(found: re.Match[str]) -> str:
        word = found[0]
        is_listed = is_distinctive(word) and any(map(is_subject, {word, word.lower()}))
        return MASK * len(word) if is_listed else word

    return _ID.sub(mask, text)


class Mentions:
    """Searches for subjects, ignoring letter case."""

    def __init__(self, subjects: Iterable[str]) -> None:
        self._forms = [(f.casefold(), f, one) for one in subjects for f in list_encodings(one)]
        self._forms.sort(key=lambda one: -len(one[1]))

    def find(self, text: str) -> set[str]:
        """Return the subjects that a text may name."""
        return {
            subject
            for form, subject in self._list_candidates(text)
            if _compile(form, _NUMBER if form.isdecimal() else _MENTION).search(text)
        }

    def mask(self, text: str, *, keep_bytes: bool = False) -> str:
        """Mask each whole, distinctive ID. `keep_bytes` keeps the size of the text in UTF-8."""
        for form, subject in self._list_candidates(text):
            if is_distinctive(subject):
                text = _compile(form, _WHOLE).sub(
                    lambda found: MASK * len(found[0].encode() if keep_bytes else found[0]), text
                )
        return text

    def mask_fields(self, value: Any, field: str = "") -> Any:
        """Return a JSON value whose `PROSE_FIELDS` are masked."""
        if isinstance(value, Mapping):
            return {key: self.mask_fields(one, key) for key, one in value.items()}
        if isinstance(value, list):
            return [self.mask_fields(one, field) for one in value]
        return self.mask(value) if isinstance(value, str) and field in PROSE_FIELDS else value

    def _list_candidates(self, text: str) -> Iterator[tuple[str, str]]:
        folded = text.casefold()
        return ((form, subject) for part, form, subject in self._forms if part in folded)


def _compile(form: str, bounds: tuple[str, str]) -> re.Pattern[str]:
    return re.compile(re.escape(form).join(bounds), re.IGNORECASE)
