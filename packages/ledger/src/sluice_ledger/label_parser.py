"""Parses labels the same way that training parsed the model's target column.

The rules apply in this order:

1. A label that is spelled like a class is that class.
2. If the classes are numbers or booleans, the label is parsed as a number: `1`, `1.0`, ` 1` and
   `1,0` are the same class. If the only classes are 0 and 1, it may also be a boolean such as
   `True` or `yes`. A comma is a decimal comma. `1,234` is rejected because it is ambiguous.
3. If the classes are strings, only surrounding whitespace is ignored.
4. For a regression, a label is any finite number.

A class of another revision of the deployment is a valid label too, and counts as an error.

The model server declares a revision's classes (`Target`). For a revision without a declaration, the
prediction decides: a number is compared by rule 2, and anything else by rule 3.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from decimal import Decimal
from functools import lru_cache
from math import isfinite

from sluice_ledger.records import Target, canonical_text

SAVED_TRUE = frozenset(
    {"true", "wahr", "vrai", "verdadero", "verdadeiro", "vero", "waar", "prawda"}
)
SAVED_FALSE = frozenset({"false", "falsch", "faux", "falso", "onwaar", "fałsz"})
"""The localized spellings of booleans that spreadsheets write when they save a file."""
TRUE = SAVED_TRUE | {"t", "yes", "y", "ja", "1"}
FALSE = SAVED_FALSE | {"f", "no", "n", "nein", "0"}
"""Case-insensitive spellings of booleans. Ingestion parses table columns the same way."""
_NUMBER = re.compile(r"[-+]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]{1,6})?")
_COMMA = re.compile(r"([-+]?[0-9]+),([0-9]+)")
_THOUSANDS = re.compile(r"[-+]?[1-9][0-9]{0,2},[0-9]{3}")
_SHOWN = 20
"""Maximum number of classes listed in a message."""


def parse_number(text: str) -> Decimal | None:
    """Parse a number, or return None if the text is not a number or is ambiguous."""
    text = text.strip()
    if _NUMBER.fullmatch(text):
        return Decimal(text)
    comma = _COMMA.fullmatch(text)
    if comma and not _THOUSANDS.fullmatch(text):
        return Decimal(f"{comma[1]}.{comma[2]}")
    return None


def _is_number(text: str) -> bool:
    return parse_number(text) is not None


def parse_truth_value(text: str) -> Decimal | None:
    """Parse a boolean as 1 or 0, or return None if the text is not a boolean."""
    word = text.strip().casefold()
    if word in TRUE:
        return Decimal(1)
    return Decimal(0) if word in FALSE else None


class LabelParser:
    """Parses the labels of one revision."""

    def __init__(self, classes: tuple[str, ...], *, are_texts: bool) -> None:
        """See `Target` for the arguments."""
        self.classes = classes
        self._are_texts = are_texts
        self._named = {text.strip(): text for text in reversed(classes)}
        self._named |= {text: text for text in classes}
        numbers = () if are_texts else ((parse_number(text), text) for text in classes)
        self._numbers = {number: text for number, text in numbers if number is not None}
        self._are_truths = bool(classes) and not are_texts and set(classes) <= {"0", "1"}

    def find_class(self, label: str) -> str | None:
        """Return the class that a label denotes, spelled as in predictions, or None."""
        if label in self._named:
            return self._named[label]
        if (named := self._named.get(label.strip())) is not None:
            return named
        number = parse_number(label)
        if number is None and self._are_truths:
            number = parse_truth_value(label)
        if number is None:
            return None
        if self.classes:
            return self._numbers.get(number)
        return str(number) if isfinite(float(number)) else None

    def spell(self, label: str) -> str:
        """Return the class that a label denotes, even if this revision lacks it."""
        if (known := self.find_class(label)) is not None:
            return known
        number = parse_number(label)
        number = parse_truth_value(label) if number is None else number
        if self._are_texts or number is None or number in self._numbers:
            return label.strip()
        text = canonical_text(float(number))
        return text if Decimal(text) == number else label.strip()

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
    if parse_number(label) is not None and any(word and _is_number(word) for word in words):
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

    A class that only one revision has is a valid label. The other revisions count as wrong.
    """
    asked = list(parsers)
    if not asked:
        return ""
    for one in asked:  # faster than `any`, and this runs for each label
        if one is None or one.find_class(label) is not None:
            return ""
    classes = tuple(dict.fromkeys(text for one in asked if one for text in one.classes))
    if not classes:
        return f"label {label!r} {_explain_no_number(label)}"
    return (
        f"label {label!r} is not a class of the model; its classes are {_format_classes(classes)}"
    )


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


def _explain_no_number(label: str) -> str:
    if _THOUSANDS.fullmatch(label.strip()):
        whole, _, rest = label.strip().partition(",")
        return f"is ambiguous; write either {whole}{rest} or {whole}.{rest}"
    return "is not a finite number; a regression model needs a label such as 12.5"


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
