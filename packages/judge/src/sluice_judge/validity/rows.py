"""The labelled rows that the checks read."""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from sluice_judge.e_values import FloatArray
from sluice_judge.pairs.rows import Places, Values, is_comparable
from sluice_judge.tables import PairTable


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
