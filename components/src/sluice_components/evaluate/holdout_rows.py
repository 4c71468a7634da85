"""Reads a hold-out. The features of a large one stay on disk and are predicted in batches."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_base.text import format_size

from sluice_components.dataset import Dataset
from sluice_components.errors import SourceError
from sluice_components.memory import find_free_memory
from sluice_components.model_inputs import (
    EXAMPLE_ROWS,
    LabelledRows,
    read_labelled_rows,
    select_inputs,
)
from sluice_components.row_sample import spread_positions

_ROW_BYTES: Final = 100
_VALUE_BYTES: Final = 24
"""Lower bounds on the memory for each row, and for each of its scores and reported columns."""


def read_holdout(path: Path | str, reported: Iterable[str | None], classes: int) -> LabelledRows:
    """Read a small hold-out in full, and only the `reported` columns of a large one.

    Raises:
        SourceError: Not even the predictions of all rows fit in memory.
    """
    dataset = Dataset.open(path)
    if dataset.engine is None:
        return read_labelled_rows(path)
    names = [name for name in dict.fromkeys(reported) if name and name in dataset.schema.names]
    needed = dataset.rows * (_ROW_BYTES + _VALUE_BYTES * (classes + len(names)))
    if needed > (free := find_free_memory()):
        raise SourceError(
            f"not enough memory: the metrics of {dataset.rows:,} held-out rows need at least"
            f" {format_size(needed)}, but only {format_size(free)} is free",
            hint="reduce `split.holdout`, or use a machine with more memory",
            code="InsufficientMemory",
        )
    return LabelledRows(
        frame=dataset.read(names), digest=dataset.summarize().digest, dataset=dataset
    )


def select_examples(
    holdout: LabelledRows, features: Sequence[str]
) -> tuple[pd.DataFrame, NDArray[np.int64] | None]:
    """Return the inputs for importances and checks, and their positions if they are a sample."""
    if holdout.dataset is None:
        return select_inputs(holdout.frame, features), None
    rows = spread_positions(holdout.dataset.rows, EXAMPLE_ROWS, np.random.default_rng(0))
    return select_inputs(holdout.dataset.read(features, rows), features), rows
