"""The search for subjects in free text, which the stores of one erasure share."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from sluice_ledger.mentions import Mentions, is_distinctive, list_encodings

from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.erasure.redaction import describe_error, hide_subjects

_TYPED_FIELDS: Final = frozenset({"reason", "purpose"})
_QUOTED_LENGTH: Final = 100
"""Messages shorten a long reason, so its beginning identifies a quotation."""


class TextSearch:
    """Finds a distinctive ID anywhere, and any other only in typed text and quotations of that.

    Otherwise, the subject `7` would be found in every timestamp and count.
    """

    def __init__(self, erasure: Erasure) -> None:
        self.erasure = erasure
        self.distinctive = Mentions(filter(is_distinctive, erasure.subjects))
        self.namespaces: set[str] = set()
        """The namespaces that have deployments in the audit log."""
        self.files: set[Path] = set()
        """The files that were searched as objects."""
        self.found: set[str] = set()
        self._ambiguous = Mentions(one for one in erasure.subjects if not is_distinctive(one))
        self._quotations: set[str] = set()

    def test(self, value: Any) -> bool:
        """Return whether a text or a JSON value may name a subject."""
        texts = list(_list_texts(value))
        is_typed = False
        for text in (text for field, text in texts if field in _TYPED_FIELDS):
            if self._ambiguous.find(text):
                is_typed = True
                for form in (text, self.distinctive.mask(text)):
                    self._quotations |= list_encodings(form[:_QUOTED_LENGTH])
        whole = "\n".join(text for _, text in texts)
        self.found |= (named := self.distinctive.find(whole))
        return is_typed or bool(named) or any(one in whole for one in self._quotations)

    def describe_failure(self, what: str, error: Exception) -> str:
        """Return the gap for a place that could not be searched."""
        return f"cannot search {what}: {describe_error(error, self.erasure)}"

    def report(self, counts: Mapping[str, int], gaps: Iterable[str]) -> Removal:
        """Return a store's result. A short number in a gap is that of an entry or an attempt."""
        subjects = self.erasure.subjects
        named = [one for one in subjects if is_distinctive(one) or not one.isdecimal()]
        hidden = replace(self.erasure, subjects=named)
        return Removal(
            counts=counts,
            gaps=tuple(hide_subjects(one, hidden) if named else one for one in gaps),
            found=[place for place, one in enumerate(subjects) if one in self.found],
        )


def _list_texts(value: Any, field: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, str):
        yield field, value
    elif isinstance(value, Mapping):
        for key, one in value.items():
            yield from _list_texts(one, key)
    elif isinstance(value, list | tuple):
        for one in value:
            yield from _list_texts(one, field)
