"""Verifies that no hold-out row was used for training.

`split` already separates the tables. This checks the data that training actually read, because
metrics on training rows are meaningless.
"""

import pandas as pd

from sluice_components.errors import LeakageError
from sluice_components.model_inputs import LabelledRows
from sluice_components.owners import identify_owners
from sluice_components.personal import describe_row


def require_unseen_rows(train: LabelledRows, holdout: LabelledRows, trained_on: str) -> None:
    """Check that the hold-out and the training table have no row in common.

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
