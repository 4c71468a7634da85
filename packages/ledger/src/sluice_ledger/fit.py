"""Tests whether a revision's predictions have anything to do with their labels.

If they do not, a wrong field or wrong labels are likely, and any candidate would look as good.
"""
# ruff: noqa: S608 - all statements are built from constants

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import sqrt
from statistics import correlation
from typing import Any, Final

from sluice_ledger.label_parser import parse_number, spell_label
from sluice_ledger.snapshot import OF_REVISION, Snapshot, Values
from sluice_ledger.sums import find_parser

MAX_LABELS, MIN_LABELS = 10_000, 100
MIN_OTHER_LABELS: Final = 10
"""The labels that must differ from the commonest one for a test against chance."""
CHANCE_Z: Final = 3.0
"""Unrelated predictions exceed this many standard errors in about one of 700 samples."""
CLEAR_Z: Final = 6.0
_MAX_UNDECLARED_CLASSES: Final = 20
_BINARY: Final = 2
_LATEST: Final = f"""
SELECT sequence, prediction, confidence, label FROM labelled_answer WHERE {OF_REVISION}
ORDER BY sequence DESC LIMIT :most
"""


class Signal(StrEnum):
    """What the labels show about some predictions."""

    UNKNOWN = "Unknown"
    """The labels are too few, or too uniform."""
    CONSTANT = "Constant"
    CHANCE = "Chance"
    WEAK = "Weak"
    CLEAR = "Clear"


@dataclass(frozen=True, slots=True, kw_only=True)
class Fit:
    """The signal in a revision's latest labelled predictions."""

    predictions: Signal = Signal.UNKNOWN
    scores: Signal = Signal.UNKNOWN
    """That of the probabilities of two classes, or else that of the predictions."""
    cursor: int
    """The latest labelled prediction. If it is the query's cursor, nothing was tested."""


def read_fit(snapshot: Snapshot, values: Values) -> Fit:
    """Return the result of a `FitQuery`."""
    latest = snapshot.select(_LATEST, {**values, "most": 1})
    if not latest or latest[0][0] <= values["cursor"]:
        return Fit(cursor=values["cursor"])
    rows = snapshot.select(_LATEST, {**values, "most": MAX_LABELS})
    (cursor, *_), predictions, confidences, labels = zip(*rows, strict=True)
    parser = find_parser(snapshot, values, values["revision"])
    if not parser.classes if parser else len(set(predictions)) > _MAX_UNDECLARED_CLASSES:
        signal = _judge_numbers(list(map(_to_float, predictions)), list(map(_to_float, labels)))
        return Fit(predictions=signal, scores=signal, cursor=cursor)
    pairs = list(zip(predictions, labels, strict=True))
    spelled = {pair: spell_label(*pair, parser) for pair in set(pairs)}
    truths = [spelled[pair] for pair in pairs]
    signal = scores = _judge_classes(predictions, truths)
    if len({*predictions, *truths}) == _BINARY and any(confidences):
        shares = [
            share if share is None or one == predictions[0] else 1 - share
            for one, share in zip(predictions, confidences, strict=True)
        ]
        scores = _judge_numbers(shares, [float(one == predictions[0]) for one in truths])
    return Fit(predictions=signal, scores=scores, cursor=cursor)


def _judge_classes(predictions: Sequence[str], labels: Sequence[str]) -> Signal:
    """Compare the accuracy with that of independent predictions with the same frequencies.

    Source: the variance of kappa under independence; Fleiss, Cohen, Everitt, Psychological
    Bulletin 72 (1969).
    """
    count, predicted, true = len(labels), Counter(predictions), Counter(labels)
    right = sum(one == label for one, label in zip(predictions, labels, strict=True))
    if count >= MIN_LABELS and len(predicted) == 1 and right < count:
        return Signal.CONSTANT
    if not _are_varied(labels):
        return Signal.UNKNOWN
    shares = [(rows / count, true[name] / count) for name, rows in predicted.items()]
    chance = sum(one * other for one, other in shares)
    variance = chance + chance**2 - sum(one * other * (one + other) for one, other in shares)
    return _grade((right / count - chance) * sqrt(count / variance) if variance > 0 else 0.0)


def _judge_numbers(predictions: Sequence[float | None], labels: Sequence[float | None]) -> Signal:
    """Test the rank correlation, which neither outliers nor the choice of a quantile affect."""
    pairs = [one for one in zip(predictions, labels, strict=True) if None not in one]
    predicted, true = [one for one, _ in pairs], [one for _, one in pairs]
    if len(pairs) >= MIN_LABELS and len(set(predicted)) == 1 < len(set(true)):
        return Signal.CONSTANT
    if not _are_varied(true):
        return Signal.UNKNOWN
    return _grade(correlation(_rank(predicted), _rank(true)) * sqrt(len(pairs) - 1))


def _are_varied(labels: Sequence[object]) -> bool:
    others = len(labels) - max(Counter(labels).values(), default=0)
    return len(labels) >= MIN_LABELS and others >= MIN_OTHER_LABELS


def _rank(values: Sequence[Any]) -> list[float]:
    ranks, below = {}, 0
    for value, ties in sorted(Counter(values).items()):
        ranks[value], below = below + ties / 2, below + ties
    return [ranks[one] for one in values]


def _grade(z: float) -> Signal:
    return Signal.CHANCE if z < CHANCE_Z else Signal.WEAK if z < CLEAR_Z else Signal.CLEAR


def _to_float(text: str) -> float | None:
    number = parse_number(text)
    return None if number is None else float(number)
