"""Converts a table to model inputs and targets in the same way for every stage.

Strings and timestamps keep their types, and everything else becomes float64. Missing values are NaN
or NaT. Training, evaluation and serving must agree on this, or encoders would see different values
than they were fitted on.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow.parquet as pq
from numpy.typing import NDArray

from sluice_components.dataset import Dataset, read_frame, summarize_table
from sluice_components.personal import keep_marks
from sluice_components.row_sample import spread_positions

EXAMPLE_ROWS: Final = 100_000
"""The rows of a large hold-out that are enough for analyses other than the metrics."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelledRows:
    """A table of labelled rows and the digest of the data that was actually read."""

    frame: pd.DataFrame
    digest: str
    dataset: Dataset | None = None
    """The parts of a large table. Then `frame` has all rows, but only some columns."""

    @property
    def columns(self) -> Sequence[str]:
        """The names of all columns."""
        return list(self.frame.columns if self.dataset is None else self.dataset.schema.names)

    def iter_frames(self) -> Iterator[pd.DataFrame]:
        """Yield all columns of all rows, in batches if the table is large."""
        return iter([self.frame]) if self.dataset is None else self.dataset.iter_frames()


def read_labelled_rows(path: Path | str) -> LabelledRows:
    """Read a table from `split`, recomputing its digest instead of trusting metadata."""
    return LabelledRows(frame=read_frame(path), digest=summarize_table(pq.read_table(path)).digest)


def read_some_rows(path: Path | str, size: int) -> pd.DataFrame:
    """Read a file in full, or at most `size` evenly spread rows of a table of parts."""
    dataset = Dataset.open(path)
    if dataset.engine is None:
        return read_frame(path)
    return dataset.read(rows=spread_positions(dataset.rows, size, np.random.default_rng(0)))


def select_inputs(frame: pd.DataFrame, names: Sequence[str]) -> pd.DataFrame:
    """Return the named columns in order, with the types that models are fitted on."""
    inputs = pd.DataFrame({name: _to_input(frame[name]) for name in names}, index=frame.index)
    return keep_marks(inputs, frame)


def select_truth(frame: pd.DataFrame, target: str, model: Any) -> NDArray[Any]:
    """Return the target as numbers for a regressor, otherwise as classes."""
    from sklearn.base import is_regressor  # noqa: PLC0415 - slow, and batches do not need it

    if is_regressor(model):
        return frame[target].to_numpy(dtype=np.float64)
    return select_target(frame, target)


def fit_rows(model: Any, inputs: pd.DataFrame, truth: NDArray[Any]) -> Any:
    """Fit a model. With early stopping, the only row of a class counts twice.

    scikit-learn sets its validation rows aside by class, which fails for a class of one row.
    """
    from sklearn.base import is_classifier  # noqa: PLC0415 - see `select_truth`

    stops = any(on for key, on in model.get_params().items() if key.endswith("early_stopping"))
    if stops and is_classifier(model):
        single = np.flatnonzero(~pd.Series(truth).duplicated(keep=False))
        if single.size:
            rows = np.concatenate([np.arange(len(truth)), single])
            inputs, truth = inputs.iloc[rows].reset_index(drop=True), truth[rows]
    return model.fit(inputs, truth)


def select_target(frame: pd.DataFrame, target: str) -> NDArray[Any]:
    """Return the target as strings, integers or booleans. It has no missing values."""
    values = frame[target]
    if pd.api.types.is_bool_dtype(values.dtype):
        return values.to_numpy(dtype=bool)
    if pd.api.types.is_numeric_dtype(values.dtype) and (values % 1 == 0).all():
        return values.to_numpy(dtype=np.int64)
    return values.to_numpy(dtype=object)


def class_text(value: Any) -> str:
    """Return the canonical text by which classes are compared: `1` for 1, 1.0 and True."""
    if isinstance(value, bool | np.bool_):
        return str(int(value))
    if isinstance(value, float | np.floating) and float(value).is_integer():
        return str(int(value))
    return str(value)


def _to_input(values: "pd.Series[Any]") -> "pd.Series[Any]":
    if pd.api.types.is_datetime64_dtype(values.dtype):
        return values.astype("datetime64[us]")
    # booleans are numeric to pandas, and become 0 and 1
    return values.astype("float64" if pd.api.types.is_numeric_dtype(values.dtype) else "str")
