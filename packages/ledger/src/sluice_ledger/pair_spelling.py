"""Gives the predictions of two revisions and their labels one spelling for each class."""

from collections.abc import Callable, Collection

from sluice_base.labels import is_number

from sluice_ledger.label_parser import (
    LabelParser,
    is_right,
    is_unknown_class,
    may_be_predicted,
    spell_label,
    texts_match,
)


class PairSpelling:
    """Spells each class like stable does, or like the candidate if only that has the class."""

    def __init__(
        self,
        stable: LabelParser | None,
        candidate: LabelParser | None,
        list_classes: Callable[[], Collection[str | None]] = tuple,
    ) -> None:
        """Without a declared target, a parser is None. See `may_be_predicted` for the classes."""
        self._stable, self._candidate, self._list_classes = stable, candidate, list_classes
        self._has_classes = all(one and one.classes for one in (stable, candidate))
        self._renamed = _match_classes(stable, candidate) if stable and candidate else {}

    def spell_candidate(self, stable: str, candidate: str) -> str:
        """Return the candidate's prediction for a row, given both predictions."""
        if self._has_classes:
            return self._renamed.get(candidate, candidate)
        return stable if texts_match(stable, candidate) else candidate

    def is_unknown(self, label: str | None) -> bool:
        """Return whether a label is of a class that neither revision has."""
        declared = [one for one in (self._stable, self._candidate) if one]
        if label is None or not is_unknown_class(label, declared):
            return False
        if self._stable and self._candidate:
            return True
        return not is_number(label) and not may_be_predicted(label, self._list_classes())

    def spell_label(self, stable: str, candidate: str, label: str | None) -> str | None:
        """Return a row's label, given both predictions as they were recorded."""
        if label is None:
            return None
        if not (self._stable and self._candidate):  # `Refund` for `refund` would hide who is right
            label = _match_case(label, (stable, candidate))
        if is_right(stable, label, self._stable):
            return stable
        if is_right(candidate, label, self._candidate):
            return self.spell_candidate(stable, candidate)
        if (known := _find_class(self._stable, label)) is not None:
            return known
        if (known := _find_class(self._candidate, label)) is not None:
            return self._renamed.get(known, known)
        parser = self._stable if self._stable and self._stable.classes else None
        return spell_label(stable, label, parser).strip()


def _match_case(label: str, predictions: tuple[str, str]) -> str:
    key = label.strip().casefold()
    if label.strip() in predictions:
        return label
    return next((one for one in predictions if one.casefold() == key), label)


def _find_class(parser: LabelParser | None, label: str) -> str | None:
    return parser.find_class(label) if parser and parser.classes else None


def _match_classes(stable: LabelParser, candidate: LabelParser) -> dict[str, str]:
    """Return stable's name for each class that the candidate spells differently, one to one."""
    reverse = {candidate.find_class(one): one for one in stable.classes}
    unused, renamed = set(stable.classes) - set(candidate.classes), {}
    for one in candidate.classes:
        name = stable.find_class(one) or reverse.get(one)
        if name is not None and name in unused:
            unused.remove(name)
            renamed[one] = name
    return renamed
