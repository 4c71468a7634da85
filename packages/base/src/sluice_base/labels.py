"""Reads labels and predictions as classes or numbers, for every command and every gate.

The rules apply in this order:

1. A label that is spelled like a class is that class.
2. Case, surrounding whitespace and the Unicode form are ignored, unless they tell classes apart.
3. A number matches an equal class: `1`, `1.0` and `1,0` are the same. `1,234` is ambiguous. Among
   classes that are strings, only whole numbers match like this, because `1.1` and `1.10` are codes.
4. If the classes are true and false in any spelling, every spelling of a boolean matches.
5. For a regression, a label is any finite number.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from decimal import Decimal
from functools import partial
from math import isfinite
from unicodedata import normalize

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
_NO_VALUE = re.compile(
    r"\\N|#?N/?A|<NA>|-?NaN|NaT|\(?null\)?|None|nil|pending|unlabell?ed|tbd|[-?.\s]*"
    r"|#N/A N/A|-?1\.#(?:IND|QNAN)"  # with the above, what pandas reads as missing
    r"|#NV|#DIV/0!|#(?:NULL|NUM|REF|VALUE)!|#NAME\?",  # a spreadsheet's failed formulas
    re.IGNORECASE,
)
_CURRENCY = r"\s?(?:[$€£¥₹]|EUR|USD|GBP|CHF)\s?"
_FORMATTED = re.compile(
    rf"[-+(]?(?:{_CURRENCY}-?[0-9][0-9.,'\s]*|[0-9][0-9.,'\s]*{_CURRENCY}"
    r"|[0-9]{1,3}(?:[.,'\s][0-9]{3})+(?:[.,][0-9]+)?)\)?"
)
_TRUTHS = {"false": "0", "true": "1"}


def parse_number(text: str) -> Decimal | None:
    """Parse a number, or return None if the text is not a number or is ambiguous."""
    text = text.strip()
    if _NUMBER.fullmatch(text):
        return Decimal(text)
    comma = _COMMA.fullmatch(text)
    if comma and not _THOUSANDS.fullmatch(text):
        return Decimal(f"{comma[1]}.{comma[2]}")
    return None


def is_number(text: str) -> bool:
    """Return whether the text is an unambiguous number."""
    return parse_number(text) is not None


def parse_truth_value(text: str) -> Decimal | None:
    """Parse a boolean as 1 or 0, or return None if the text is not a boolean."""
    word = text.strip().casefold()
    if word in TRUE:
        return Decimal(1)
    return Decimal(0) if word in FALSE else None


def is_missing_marker(text: str) -> bool:
    """Return whether databases and spreadsheets write this for a missing value, such as `NULL`."""
    return _NO_VALUE.fullmatch(text.strip()) is not None


def fold_class(text: str, *, are_texts: bool = False, are_truths: bool = False) -> Decimal | str:
    """Return what all spellings of a class have in common."""
    number = parse_number(text)
    if number is None and are_truths:
        number = parse_truth_value(text)
    if number is None or (are_texts and number != number.to_integral_value()):
        return normalize("NFC", text.strip()).casefold()
    return number


def denote_truths(classes: Iterable[str]) -> bool:
    """Return whether there are classes, and all of them are spellings of true or false."""
    keys = {fold_class(one, are_truths=True) for one in classes}
    return bool(keys) and keys <= {0, 1}


def are_codes(classes: Collection[str]) -> bool:
    """Return whether classes must be strings: words, or equal numbers such as `1.1` and `1.10`."""
    numbers = set(map(parse_number, classes))
    return None in numbers or len(numbers) < len(classes)


def explain_no_number(label: str) -> str:
    """Return why a label is not a number, and what to send instead."""
    if _THOUSANDS.fullmatch(label.strip()):
        whole, _, rest = label.strip().partition(",")
        return f"is ambiguous; write either {whole}{rest} or {whole}.{rest}"
    if label.endswith("%") and (number := parse_number(label[:-1])) is not None:
        return f"is ambiguous; write either {number} or {number / 100}, as the model predicts it"
    if _FORMATTED.fullmatch(label.strip()):
        return (
            "has a currency or thousands separators, which cannot be checked without its column;"
            " send a plain number in the model's unit, such as 1250.5"
        )
    return "is not a finite number; a regression model needs a label such as 12.5"


def spell_classes(classes: Sequence[str]) -> tuple[str, ...]:
    """Return classes as packages and the ledger spell them: `1` for `1.0` and for `true`."""
    if sorted(one.lower() for one in classes) == sorted(_TRUTHS):
        return tuple(_TRUTHS[one.lower()] for one in classes)
    return tuple(re.sub(r"^(-?\d+)\.0+$", r"\1", one) for one in classes)


class ClassMatcher:
    """Finds the class that a label or a prediction denotes."""

    def __init__(self, classes: tuple[str, ...], *, are_texts: bool) -> None:
        """`are_texts` is whether the classes are strings. Without classes, values are numbers."""
        self.classes = classes
        self._named = {text.strip(): text for text in reversed(classes)}
        self._named |= {text: text for text in classes}
        self._fold = partial(fold_class, are_texts=are_texts, are_truths=denote_truths(classes))
        self._folded: dict[Decimal | str, str | None] = {}
        for text in classes:
            key = self._fold(text)
            self._folded[key] = None if key in self._folded else text
        for text in classes:  # an uploaded file has the class `$5` as a plain number
            if (price := parse_number(text.strip("$€£¥₹"))) is not None:
                self._folded.setdefault(self._fold(str(price)), text)

    def find_class(self, label: str) -> str | None:
        """Return the class that a label denotes, spelled as in predictions, or None."""
        if label in self._named:
            return self._named[label]
        if self.classes:
            return self._named.get(label.strip(), self._folded.get(self._fold(label)))
        number = parse_number(label)
        return str(number) if number is not None and isfinite(float(number)) else None
