"""Matches the spellings of classes across columns, such as `1`, `1.0`, `True` and `yes`."""

import re
from decimal import Decimal
from typing import Final
from unicodedata import normalize

import numpy as np
from numpy.typing import NDArray
from sluice_base.text import Text
from sluice_ledger.label_parser import parse_number, parse_truth_value
from sluice_package.portable.problems import format_names

from sluice.errors import InvalidInputError
from sluice.services.compare.column import Column

BINARY: Final = 2
_MAX_UNKNOWN_SHARE: Final = 0.01
"""With many classes, a model can predict a rare one that no row of the table has."""
Codes = NDArray[np.int32]


class Classes:
    """The classes of the labels. A code is a position in `names`, and 0 is missing."""

    def __init__(self, label: Column) -> None:
        _, texts, counts = label.categories
        self._label = label
        spellings = sorted(
            zip(texts[1:], counts[1:], strict=True), key=lambda one: (-one[1], one[0])
        )
        self._by_key: dict[Decimal | str, str] = {}
        for text, _ in spellings:
            self._by_key.setdefault(_to_key(text), text)
        self.is_ordered = all(isinstance(key, Decimal) for key in self._by_key)
        """Whether the classes are numbers or truth values."""
        if self.is_ordered and (len(self._by_key) <= BINARY or label.is_numeric):
            names = [self._by_key[key] for key in sorted(self._by_key)]
        else:  # `a` and `A` can be two classes
            names = sorted(texts[1:])
        self.is_binary = len(names) <= BINARY
        self.names = ["", *names]
        self._codes = {name: code for code, name in enumerate(self.names)}
        self.rows = dict.fromkeys(names, 0)
        for text, count in spellings:
            self.rows[self.names[self.find(text)]] += count

    def describe(self) -> str:
        """List the classes of the labels."""
        return f"{self._label.name!r} has the classes {format_names(list(self.rows))}"

    def find(self, text: str) -> int:
        """Return the code of a spelling, or 0 if it is unknown."""
        return self._codes.get(text) or self._codes[self._by_key.get(_to_key(text), "")]

    def find_positive(self, given: object) -> str:
        """Return the class that a user means."""
        if code := self.find(str(given)):
            return self.names[code]
        raise InvalidInputError(
            Text("{--positive} is {}, but {}", repr(given), self.describe()),
            code="InvalidPositiveClass",
        )

    def holds_scores(self, column: Column) -> bool:
        """Return whether a column has numbers that are not just the classes."""
        if not column.is_numeric:
            return False
        if len(column.sample.unique()) > 4 * BINARY:  # more than a few spellings of each class
            return True
        return not all(map(self.find, column.categories.texts[1:])) and column.has_fractions

    def read(self, column: Column, notes: list[str]) -> Codes:
        """Return the code of each row.

        Raises:
            InvalidInputError: The column has other classes than the labels.
        """
        codes, texts, counts = column.categories
        unknown = [
            at for at in range(1, len(texts)) if self.names[self.find(texts[at])] not in self.rows
        ]
        rows = sum(counts[at] for at in unknown)
        if rows > (0 if self.is_binary else max(_MAX_UNKNOWN_SHARE * len(codes), 1)):
            row = int((codes == max(unknown, key=counts.__getitem__)).argmax())
            hint = f"{self.describe()}, so use these spellings in all columns"
            if not self.is_binary and texts[unknown[0]].isdigit():
                hint += ", or set the objective to amount if they are counts"
            raise column.refuse_cell(row, "a class of the labels", hint, code="UnmatchedClass")
        if extra := [texts[at] for at in unknown]:
            notes.append(
                f"No label matches {format_names(extra)} in {column.name!r}, so these"
                " predictions count as incorrect."
            )
            self.names += [one for one in extra if one not in self._codes]
            self._codes = {name: code for code, name in enumerate(self.names)}
        return np.array(list(map(self.find, texts)), dtype=np.int32)[codes]


def _to_key(text: str) -> Decimal | str:
    number = parse_number(re.sub(r",0{1,2}$", "", text))  # a spreadsheet may write 1 as 1,00
    number = parse_truth_value(text) if number is None else number
    return normalize("NFC", text).casefold() if number is None else number
