"""Finds the classes of a table's columns. `LabelParser` matches their spellings."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import Final

import numpy as np
from numpy.typing import NDArray
from sluice_base.labels import denote_truths, fold_class, is_missing_marker
from sluice_base.text import Text
from sluice_ledger.label_parser import LabelParser, describe_renamed
from sluice_package.portable.problems import format_names

from sluice.errors import InvalidInputError
from sluice.services.compare.column import Column

BINARY: Final = 2
_MAX_UNKNOWN_SHARE: Final = 0.01
"""A model can predict a rare class that no row of the table has."""
_CLEAR_SCORE: Final = 3.0
Codes = NDArray[np.int32]


class Classes:
    """The classes of the labels. A code is a position in `names`, and 0 is missing."""

    def __init__(self, label: Column, models: Sequence[Column] = ()) -> None:
        """`models` are the columns that may show which spellings are distinct classes."""
        self._label = label
        _, texts, counts = label.categories
        self.markers = [one for one in texts[1:] if _is_marker(one, models)]
        """The labels that stand for a missing value."""
        rows = dict(zip(texts[1:], counts[1:], strict=True))
        spellings = sorted(rows.keys() - self.markers, key=lambda one: (-rows[one], one))
        has_fractions = any(_is_fraction(fold_class(one)) for one in spellings)
        are_texts = has_fractions and any(map(has_dotted_codes, (label, *models)))
        are_truths, groups = denote_truths(spellings), defaultdict(list)
        for text in spellings:
            groups[fold_class(text, are_texts=are_texts, are_truths=are_truths)].append(text)
        self.is_ordered = all(isinstance(key, Decimal) for key in groups)
        """Whether the classes are numbers or truth values."""
        keys = sorted(groups, key=None if self.is_ordered else lambda key: groups[key][0])
        names = [name for key in keys for name in _split_group(groups[key], label, models)]
        self._parser = LabelParser(tuple(names), are_texts=are_texts)
        self.is_binary = len(names) <= BINARY
        self.names = ["", *names]
        self._codes = {
            text: self.names.index(one[0]) for one in groups.values() for text in one[1:]
        }
        self._codes |= {name: code for code, name in enumerate(self.names)}
        self.rows = dict.fromkeys(names, 0)
        for text in spellings:
            self.rows[self.names[self.find(text)]] += rows[text]

    def describe(self) -> str:
        """List the classes of the labels."""
        return f"{self._label.name!r} has the classes {format_names(list(self.rows))}"

    def find(self, text: str) -> int:
        """Return the code of a spelling, or 0 if it is unknown."""
        return self._codes.get(text) or self._codes.get(self._parser.find_class(text) or "", 0)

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

    def read_labels(self, notes: list[str]) -> Codes:
        """Return the code of each row's label."""
        if self.markers:
            notes.append(f"{format_names(self.markers)} in {self._label.name!r} counts as missing.")
        return self._encode(self._label)

    def read(self, column: Column, notes: list[str], *, is_stated: bool) -> Codes:
        """Return the code of each row's prediction. A class without labels gets a new code.

        Args:
            column: One model's predictions.
            notes: Receives the classes without labels.
            is_stated: Whether the user has stated the objective.

        Raises:
            InvalidInputError: The column seems to name the classes differently, or to hold counts.
        """
        codes, texts, counts = column.categories
        found = {self.names[self.find(one)] for one in texts}
        unknown = [
            at
            for at, text in enumerate(texts)
            if self.names[self.find(text)] not in self.rows and not is_missing_marker(text)
        ]
        if not (extra := [texts[at] for at in unknown]):
            return self._encode(column)
        self.names += [one for one in extra if not self.find(one)]
        self._codes |= {name: code for code, name in enumerate(self.names)}
        predictions = self._encode(column)
        is_rare = sum(counts[at] for at in unknown) <= max(_MAX_UNKNOWN_SHARE * len(codes), 1)
        may_differ = self.is_binary or self.is_ordered or not found >= self.rows.keys()
        is_renamed = describe_renamed(self.count(self._encode(self._label), predictions), extra)
        if is_renamed or (may_differ and not (is_rare or is_stated)):
            hint = Text("{}, so use these spellings in all columns", self.describe())
            if not is_renamed:
                hint += Text(", or use {--objective classify} if it is a class without labels")
            if not self.is_binary and extra[0].isdigit():
                hint += Text(", or {--objective amount} for counts")
            row = int((codes == max(unknown, key=counts.__getitem__)).argmax())
            raise column.refuse_cell(row, "a class of the labels", hint, code="UnmatchedClass")
        notes.append(
            f"No label matches {format_names(extra)} in {column.name!r}, so these"
            " predictions count as incorrect."
        )
        return predictions

    def count(self, first: Codes, second: Codes) -> dict[tuple[str, str], int]:
        """Return the number of rows for each pair of classes in two columns."""
        size, is_complete = len(self.names), (first != 0) & (second != 0)
        pairs = np.unique_counts((first.astype(np.intp) * size + second)[is_complete])
        return {
            (self.names[pair // size], self.names[pair % size]): rows
            for pair, rows in zip(pairs.values.tolist(), pairs.counts.tolist(), strict=True)
        }

    def _encode(self, column: Column) -> Codes:
        codes, texts, _ = column.categories
        return np.array(list(map(self.find, texts)), dtype=np.int32)[codes]


def _is_marker(text: str, models: Sequence[Column]) -> bool:
    """A word such as `None` is a class if a model predicts it."""
    named = (one.categories.texts for one in models if not one.is_numeric)
    return is_missing_marker(text) and not any(text in one for one in named)


def has_dotted_codes(column: Column) -> bool:
    """Return whether a column writes a fraction in two ways, such as `1.1` and `1.10`."""
    keys = Counter(map(fold_class, column.categories.texts if column.holds_text else ()))
    return any(count > 1 and _is_fraction(key) for key, count in keys.items())


def _is_fraction(key: Decimal | str) -> bool:
    return isinstance(key, Decimal) and key != key.to_integral_value()


def _split_group(group: Sequence[str], label: Column, models: Sequence[Column]) -> Iterator[str]:
    """Yield the most frequent spelling, and those that are classes of their own, such as `A`.

    A model must tell them apart better than chance. If no model ever confuses them, only the
    spelling of some rows differs, and merging them changes no error.
    """
    yield (usual := group[0])
    for text in group[1:]:
        tables = [
            [
                [(_select(label, a) & _select(one, b)).sum() for b in (usual, text)]
                for a in (usual, text)
            ]
            for one in models
            if one.holds_text
        ]
        is_confused = any(one[0][1] or one[1][0] for one in tables)
        if is_confused and any(_score_association(np.array(one)) > _CLEAR_SCORE for one in tables):
            yield text


def _select(column: Column, text: str) -> NDArray[np.bool_]:
    codes, texts, _ = column.categories
    return np.asarray(codes == (texts.index(text) if text in texts else -1))


def _score_association(table: NDArray[np.intp]) -> float:
    """Return the signed root of Pearson's statistic for a table of two by two counts."""
    margins = float(np.prod([*table.sum(axis=0), *table.sum(axis=1)], dtype=float))
    return float(np.linalg.det(table) * (table.sum() / margins) ** 0.5) if margins else 0.0
