"""The labelled rows that the checks read, and the copies among them.

Copies are recognized by their label and outputs, because the inputs are not recorded.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs.rows import Places, Values, is_comparable
from sluice_judge.tables import PairTable

SAMPLE_ROWS: Final = 16_000
_MIN_COPIED: Final = 5
_MAX_LABEL_SHARE: Final = 2 / 3
"""Rows often share a more frequent label, such as an amount of 0, by chance."""
_UNLIKELY: Final = 0.01
FEW_REPEATS: Final = 1.5
"""Retries and coincidences cause up to this many rows for each distinct one."""


class LabelledRows(NamedTuple):
    """The labels and the outputs of one model."""

    labels: Values
    predictions: Values
    confidences: FloatArray

    @property
    def is_numeric(self) -> bool:
        """Whether the model predicts numbers instead of classes."""
        return self.labels.dtype.kind == "f"

    def take(self, places: Places | slice) -> "LabelledRows":
        """Return some of the rows."""
        return LabelledRows(*(one[places] for one in self))


def sample_labelled(labels: Values, hashes: NDArray[np.uint64], limit: int = 100_000) -> Places:
    """Return the labelled rows, or a sample of them that does not depend on their order."""
    is_labelled = is_comparable(labels)
    step = np.uint64(np.count_nonzero(is_labelled) // limit + 1)
    return np.flatnonzero(is_labelled & (hashes // step * step == hashes))  # `%` is much slower


def split_models(table: PairTable, places: Places) -> list[LabelledRows]:
    """Return these rows of stable, and those of the candidate."""
    outputs = zip(table.predictions[:, places], table.confidences[:, places], strict=True)
    return [LabelledRows(table.labels[places], *one) for one in outputs]


def find_copies(table: PairTable) -> BoolArray | None:
    """Return the rows that repeat an earlier one, such as those of a join, or None."""
    keys = _hash_outputs(table.predictions, table.confidences)
    if _count_repeats(split_models(table, sample_labelled(table.labels, keys, SAMPLE_ROWS))) == 1:
        return None
    for column in (table.labels, table.times, table.groups):
        if column is not None:
            keys = mix_keys(keys) ^ np.unique(column, return_inverse=True)[1].astype(np.uint64)
    is_copy = np.ones(len(keys), dtype=bool)
    is_copy[np.unique(keys, return_index=True)[1]] = False
    return is_copy if is_copy.any() else None


def count_distinct(models: Sequence[LabelledRows]) -> int:
    """Return how many independent rows the models' common rows are worth, or 0 if few repeat."""
    repeats = _count_repeats(models)
    return round(len(models[0].labels) / repeats) if repeats >= FEW_REPEATS else 0


def _count_repeats(models: Sequence[LabelledRows]) -> float:
    """Return the mean number of copies of a row, including itself.

    A model with few distinct outputs also repeats them. But where it is wrong or uncertain, rows
    with the same outputs then mostly have different labels.

    Source: Kish 1965, for clusters of identical rows.
    """
    labels, (_, predictions, confidences) = (
        models[0].labels,
        map(np.stack, zip(*models, strict=True)),
    )
    if not models[0].is_numeric and np.isnan(confidences).all():
        return 1.0
    _, first, keys, counts = np.unique(
        _hash_outputs(predictions, confidences),
        return_index=True,
        return_inverse=True,
        return_counts=True,
    )
    _, kinds, frequencies = np.unique(labels, return_inverse=True, return_counts=True)
    share, is_right = frequencies[kinds[first]] / len(labels), (predictions == labels)[:, first]
    known = np.nan_to_num(confidences[:, first], nan=1.0)
    chance = np.maximum(np.where(is_right, known, 1 - known).max(axis=0), share)
    is_rare = share <= _MAX_LABEL_SHARE
    if models[0].is_numeric:  # a few copies of an amount are as telling as many pairs
        is_rare |= (labels[first] != 0) & (len(counts) < _MIN_COPIED)
        is_telling, weights = ~is_right[0] & is_rare, np.minimum(counts - 1, _MIN_COPIED)
    else:
        is_telling = (chance ** (counts - 1) < _UNLIKELY) | (~is_right[0] & is_rare)
        weights = np.minimum(counts - 1, 1)
    is_mixed = np.bincount(keys, kinds != kinds[first][keys]) > 0
    is_copied = is_telling & ~is_mixed
    if weights[is_copied].sum() < _MIN_COPIED * (1 + weights[is_telling & is_mixed].sum()):
        return 1.0
    return float(
        np.where(is_mixed, 1, np.minimum(counts, counts[is_copied].max())) @ counts / len(labels)
    )


def _hash_outputs(predictions: Values, confidences: Values) -> NDArray[np.uint64]:
    keys = np.zeros(predictions.shape[1], dtype=np.uint64)
    for numbers in predictions if predictions.dtype.kind == "f" else confidences:
        keys = mix_keys(keys ^ numbers.astype(np.float64, copy=False).view(np.uint64))
    return keys


def mix_keys(keys: NDArray[np.uint64]) -> NDArray[np.uint64]:
    """Return uniform hashes.

    Source: the finalizer of SplitMix64, in Steele, Lea and Flood (2014).
    """
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB), (31, 1)):
        keys = (keys ^ (keys >> np.uint64(shift))) * np.uint64(factor)
    return keys
