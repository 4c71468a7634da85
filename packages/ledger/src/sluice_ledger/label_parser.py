"""Judges labels against predictions, with the rules of `sluice_base.labels`.

A label that matches no class counts as an error. See `LabelParser.may_be_class`.

The model server declares a revision's classes (`Target`). For a revision without a declaration, the
prediction decides: a number is compared by rule 3, and anything else as text.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from decimal import Decimal
from difflib import SequenceMatcher
from functools import cached_property, lru_cache

from sluice_base.labels import (
    ClassMatcher,
    explain_no_number,
    is_missing_marker,
    is_number,
    parse_number,
    parse_truth_value,
)

from sluice_ledger.records import Target, canonical_text

_MIN_RENAMED = 5
_MIN_MISSPELT, _ALIKE = 0.05, 0.8
"""A class has a second spelling if this share of its labels has a name that is this similar."""
_CLASSES = "; its classes are "
_SHOWN = 20
"""Maximum number of classes listed in a message."""


class LabelParser(ClassMatcher):
    """Parses the labels of one revision."""

    @cached_property
    def _kinds(self) -> set[bool]:
        return set(map(is_number, self.classes))

    def may_be_class(self, label: str) -> bool:
        """Return whether a label is valid, if only as a class that this revision does not know.

        A word among numbered classes, or a number among named ones, is another coding instead.
        """
        if self.find_class(label) is not None:
            return True
        return is_number(label) in self._kinds and not is_missing_marker(label)

    def spell(self, label: str) -> str:
        """Return the class that a label denotes, even if this revision lacks it."""
        if (known := self.find_class(label)) is not None:
            return known
        if isinstance(key := self._fold(label), str) or key in self._folded:
            return label.strip()
        text = canonical_text(float(key))
        return text if Decimal(text) == key else label.strip()

    def is_right(self, prediction: str, label: str) -> bool:
        """Return whether the label matches the prediction."""
        if not self.classes:
            return texts_match(prediction, label)
        return self.find_class(label) == prediction


@lru_cache(maxsize=1024)
def parser_for(target: Target) -> LabelParser:
    """Return the label parser for a revision with this target."""
    return LabelParser(target.classes, are_texts=target.are_texts)


@lru_cache(maxsize=4096)  # a query may compare a million rows of a few classes
def is_right(prediction: str, label: str, parser: LabelParser | None) -> bool:
    """Return whether a label matches a prediction. `parser` is None if classes are unknown."""
    if prediction == label:
        return True
    return parser.is_right(prediction, label) if parser else texts_match(prediction, label)


def spell_label(prediction: str, label: str, parser: LabelParser | None) -> str:
    """Normalize a label so that it equals the prediction if and only if `is_right` is true."""
    if is_right(prediction, label, parser):
        return prediction
    spelled = parser.spell(label) if parser else _spell_number(prediction, label)
    return label if spelled is None or spelled == prediction else spelled


def _spell_number(prediction: str, label: str) -> str | None:
    predicted, told = parse_number(prediction), parse_number(label)
    if told is None and predicted in {0, 1}:
        told = parse_truth_value(label)
    return None if predicted is None or told is None else canonical_text(float(told))


def texts_match(prediction: str, label: str) -> bool:
    """Return whether a label matches a prediction when the model's classes are unknown."""
    if prediction.strip() == label.strip():
        return True
    number = parse_number(prediction)
    if number is None:
        return False
    told = parse_number(label)
    if told is None and number in {0, 1}:
        told = parse_truth_value(label)
    return told == number


def may_be_predicted(label: str, words: Collection[str | None]) -> bool:
    """Return whether a model without declared classes could predict this label.

    Any number matches numeric predictions, because the model may be a regression.

    Args:
        label: The submitted label.
        words: The model's recent predictions. None represents values that are not tracked by name.
    """
    if not words or label in words or None in words:
        return True
    if parse_number(label) is not None and any(word and is_number(word) for word in words):
        return True
    return any(word and texts_match(word, label) for word in words)


def labels_agree(one: str, other: str, parsers: Iterable[LabelParser | None]) -> bool:
    """Return whether two labels are equivalent for every revision that predicted the row."""
    if one == other:
        return True
    known = [parser for parser in parsers if parser and parser.classes]
    if known:
        able = [by for by in known if {by.find_class(one), by.find_class(other)} != {None}]
        return all(parser.spell(one) == parser.spell(other) for parser in able or known)
    return texts_match(one, other) or texts_match(other, one)


def refusal_reason(label: str, parsers: Iterable[LabelParser | None]) -> str:
    """Return why a label is invalid for every prediction of a row, or an empty string.

    A revision that does not know the label's class counts as wrong.
    """
    asked = list(parsers)
    if not asked:
        return ""
    for one in asked:  # faster than `any`, and this runs for each label
        if one is None or one.may_be_class(label):
            return ""
    classes = tuple(dict.fromkeys(text for one in asked if one for text in one.classes))
    if not classes:
        return f"label {label!r} {explain_no_number(label)}"
    return f"label {label!r} is not a class of the model{_CLASSES}{_format_classes(classes)}"


def list_classes_once(reasons: Iterable[str]) -> Iterator[str]:
    """Yield the reasons for refusals, with each list of classes only in the first that has it."""
    shown = set[str]()
    for reason in reasons:
        problem, _, classes = reason.partition(_CLASSES)
        yield problem if classes and classes in shown else reason
        shown.add(classes)


def is_unknown_class(label: str, parsers: Iterable[LabelParser | None]) -> bool:
    """Return whether all these revisions are classifiers that lack the label's class.

    Such a label is an error of each, so a comparison that counted it would shrink their difference.
    """
    return all(one and one.classes and one.find_class(label) is None for one in parsers)


def describe_renamed(pairs: Mapping[tuple[str, str], int], unknown: Collection[str]) -> str:
    """Describe an unknown class that seems to be another name for a known one, or return "".

    Leaving out its rows would hide a loss on that class. `pairs` has the number of rows for each
    prediction and label.
    """
    labels = Counter[str]()
    for (_, label), rows in pairs.items():
        labels[label] += rows
    for (prediction, label), rows in sorted(pairs.items()):
        is_usual = label in unknown and rows >= _MIN_RENAMED and 2 * rows > labels[label]
        if not is_usual:
            continue
        is_misspelt = rows >= _MIN_MISSPELT * labels[prediction] and _look_alike(label, prediction)
        if is_misspelt or _MIN_RENAMED * labels[prediction] < rows:
            return (
                f"the label {label!r} seems to be another name for the class {prediction!r}, which"
                " is its usual prediction"
            )
    return ""


def _look_alike(one: str, other: str) -> bool:
    """Names that differ in a digit, such as `tier 1` and `tier 2`, are different classes."""
    has_same_digits = re.findall(r"\d+", one) == re.findall(r"\d+", other)
    return has_same_digits and SequenceMatcher(None, one.lower(), other.lower()).ratio() >= _ALIKE


def is_lacked_class(
    label: str, by: tuple[str, str], parsers: Mapping[tuple[str, str], LabelParser]
) -> bool:
    """Return whether a label is a class of the deployment that the classifier `by` does not have.

    Another revision's name for one of its classes, such as `1` for `yes`, is not such a class.
    """
    own = parsers[by].classes if by in parsers else ()
    others = (one for who, one in parsers.items() if who[0] == by[0] and one.classes)
    found = ((one, name) for one in others if (name := one.find_class(label)) is not None)
    return bool(own) and any(name not in map(one.find_class, own) for one, name in found)


def is_impossible(
    label: str, by: tuple[str, str], parsers: Mapping[tuple[str, str], LabelParser]
) -> bool:
    """Return whether a label that arrived before the row's first prediction is invalid.

    Such a label was accepted without validation, and would have been rejected if the prediction had
    arrived first. Another revision may still predict the row, so the classes of all the
    deployment's revisions count.

    Args:
        label: The stored label.
        by: Deployment and revision of the first prediction.
        parsers: Label parsers by deployment and revision.
    """
    if by not in parsers:
        return False
    return bool(refusal_reason(label, [one for who, one in parsers.items() if who[0] == by[0]]))


def _format_classes(classes: tuple[str, ...]) -> str:
    named = ", ".join(classes[:_SHOWN])
    more = len(classes) - _SHOWN
    return f"{named} and {more:,} more" if more > 0 else named
