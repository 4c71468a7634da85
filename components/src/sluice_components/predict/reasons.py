"""Splits a prediction into the contributions of the model's inputs, which are Shapley values.

The model is only called, so every engine and library works, and inputs keep the user's names.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_package.bins import format_category
from sluice_package.example_requests import build_example_inputs
from sluice_package.package import ModelPackage
from sluice_package.predictor import BasePredictor, NoAnswerError
from sluice_package.schema import Column, ColumnType
from sluice_package.shares import Floats
from sluice_package.sketch import NumberSketch, Sketch

from sluice_components.predict.contract_check import check_rows
from sluice_components.table.convert import SettledFormat, convert_column

REASON_PREFIX: Final = "reason_"
BASELINE: Final = "reasons_baseline"
BACKGROUND_ROWS: Final = 32
_CALL_CELLS: Final = 1 << 20
"""Limits the memory of one call of the model."""


class Explainer:
    """Explains a number, or the probability of the predicted class, or else that class as 1 or 0.

    Source: Štrumbelj and Kononenko, Explaining prediction models and individual predictions with
    feature contributions (2014). Each order of the inputs is also used in reverse, which is exact
    for interactions of two inputs (Mitchell et al., 2022).
    """

    def __init__(self, package: ModelPackage, predictor: BasePredictor) -> None:
        """Draw the background, which is the same for every row and every run."""
        self._predictor, self._columns = predictor, package.contract.input.columns
        self._classes = package.contract.classes
        self.names = [BASELINE, *(REASON_PREFIX + one.name for one in self._columns)]
        random, sketches = np.random.default_rng(0), package.profile.columns
        examples = build_example_inputs(package.contract, package.profile)
        shares = (np.arange(BACKGROUND_ROWS) + 1 / 2) / BACKGROUND_ROWS
        drawn = {
            column.name: [
                _draw(column, sketches.get(column.name), share, example["data"][0])
                for share in random.permutation(shares)
            ]
            for column, example in zip(self._columns, examples, strict=True)
        }
        self.background = parse_values(self._columns, drawn)
        count = len(self._columns)
        ranks = random.permuted(np.tile(np.arange(count), (len(self.background), 1)), axis=1)
        self._ranks = np.vstack([ranks, count - 1 - ranks])

    def explain(self, rows: pd.DataFrame) -> Floats:
        """Return the columns of `names`, whose sum is the explained value.

        A row is NaN if the model fails on a mixture of its values with those of the background.
        """
        step = _CALL_CELLS // max(self._ranks.size * len(self.names), 1) + 1
        parts = (self._try(rows.iloc[at : at + step]) for at in range(0, len(rows), step))
        return np.vstack([np.empty((0, len(self.names))), *parts])

    def _try(self, rows: pd.DataFrame) -> Floats:
        try:
            return self._explain(rows)
        except NoAnswerError:
            if half := len(rows) // 2:
                return np.vstack([self._try(rows.iloc[:half]), self._try(rows.iloc[half:])])
            return np.full((1, len(self.names)), np.nan)

    def _explain(self, rows: pd.DataFrame) -> Floats:
        """Turn each background row into each of the rows, one input at a time."""
        known, steps = len(self.background), np.arange(len(self.names))
        own = known + np.arange(len(rows))[:, None, None]
        others = np.tile(np.arange(known), 2)[:, None]
        both = pd.concat([self.background, rows], ignore_index=True)
        said = self._predictor.predict_columns(
            {
                name: both[name].to_numpy()[np.where(ranks[:, None] < steps, own, others).ravel()]
                for name, ranks in zip(self.background.columns, self._ranks.T, strict=True)
            }
        )
        shape = (len(rows), 2 * known, len(steps))
        values = np.array(said.predictions).reshape(shape)
        if said.probabilities is not None:
            places = [
                self._classes.index(format_category(one)) for one in values[:, 0, -1].tolist()
            ]
            values = said.probabilities.reshape(*shape, -1)[np.arange(len(rows)), :, :, places]
        elif self._classes:
            values = 1.0 * (values == values[:, :1, -1:])
        changes = np.take_along_axis(np.diff(values), self._ranks[None], axis=2)
        return np.column_stack([values[:, :, 0].mean(axis=1), changes.mean(axis=1)])


def parse_values(columns: Sequence[Column], values: Mapping[str, Sequence[Any]]) -> pd.DataFrame:
    """Return the rows that satisfy the contract, typed as in serving and indexed by position."""
    cells = {}
    for one in columns:
        texts = pa.array([None if v is None else str(v) for v in values[one.name]], pa.string())
        cells[one.name] = convert_column(pa.chunked_array([texts]), one.type, "", SettledFormat())
    return check_rows(cells, columns)[0]


def _draw(column: Column, sketch: Sketch | None, share: float, example: Any) -> Any:
    """Return a quantile of the training values, or the example if the profile withholds them."""
    if sketch is None or not sketch.count:
        return example
    missing = column.nullable * sketch.missing / (sketch.count + sketch.missing)
    if share < missing:
        return None
    share = (share - missing) / (1 - missing)
    if isinstance(sketch, NumberSketch):
        limits = (column.minimum, column.maximum)
        value = pd.Series(sketch.quantile(share)).clip(*limits).item()
        return round(value) if column.type is ColumnType.INTEGER else value
    names = [one for one in sorted(sketch.categories) if one in (column.categories or (one,))]
    totals = np.cumsum([sketch.categories[one] for one in names])
    return names[totals.searchsorted(share * totals[-1])] if names else example
