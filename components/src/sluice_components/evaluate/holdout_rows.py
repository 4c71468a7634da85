"""Reads a hold-out. The features of a large one stay on disk and are predicted in batches."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_base.text import format_size
from sluice_judge.pairs.label_gaps import find_gaps

from sluice_components.dataset import Dataset
from sluice_components.errors import LeakageError, SourceError
from sluice_components.memory import find_free_memory
from sluice_components.model_inputs import (
    EXAMPLE_ROWS,
    LabelledRows,
    read_labelled_rows,
    select_inputs,
)
from sluice_components.owners import identify_owners
from sluice_components.personal import describe_row
from sluice_components.row_sample import spread_positions
from sluice_components.row_units import localize, read_units
from sluice_components.split_plan import SplitPlan, select_window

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


def require_unseen_rows(train: LabelledRows, holdout: LabelledRows, trained_on: str) -> None:
    """Check that the hold-out and the training table have no row in common.

    `split` already separates the tables. This checks the data that training actually read, because
    metrics on training rows are meaningless.

    Args:
        train: The training rows.
        holdout: The rows for the evaluation.
        trained_on: The digest of the training table, from the model's metadata.

    Raises:
        LeakageError: The model was trained on another table, or a row of the hold-out is among
            the training rows.
    """
    if trained_on != train.digest:
        raise LeakageError(
            f"the training table ({train.digest[:19]}…) is not the one that the model was trained"
            f" on ({trained_on[:19]}…)",
            hint="pass that table, or train again",
            code="TrainingDataMismatch",
        )
    columns = sorted(set(train.columns) & set(holdout.columns))
    known = pd.Index(pd.unique(identify_owners(train.frame[columns])))
    shared, first = 0, None
    for frame in holdout.iter_frames():
        seen = known.get_indexer(pd.Index(identify_owners(frame[columns]))) >= 0
        shared += int(seen.sum())
        first = first or (describe_row(frame[seen]) if seen.any() else None)
    if shared:
        raise LeakageError(
            f"data leakage: {shared} of {len(holdout.frame)} hold-out rows were used for training"
            f" (first: {first})",
            hint="evaluate on the hold-out of the same split",
            code="HoldoutOverlap",
        )


def read_unlabelled_days(
    clean: Path | str, plan: SplitPlan, holdout: pd.DataFrame, timezone: str | None
) -> pd.DataFrame | None:
    """Return the rows on days without any label since the hold-out began, a sample, or None.

    The split leaves these rows out of the hold-out.
    """
    if plan.time is None:
        return None
    dataset, target = Dataset.open(clean), plan.target.column
    rows = select_window(dataset.read([plan.time, target]), plan).dropna(subset=plan.time)
    codes = pd.factorize(rows[target])[0]
    times = localize(read_units(rows, plan.time, ()), rows, plan.time, timezone).times
    if (in_gap := find_gaps(np.where(codes < 0, np.nan, codes), times)) is None:
        return None
    places = rows.index[in_gap & (rows[plan.time] >= holdout[plan.time].min())].to_numpy()
    if len(places) > EXAMPLE_ROWS:
        places = places[spread_positions(len(places), EXAMPLE_ROWS, np.random.default_rng(0))]
    return dataset.read(rows=places) if len(places) else None
