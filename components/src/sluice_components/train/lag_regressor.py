"""The regressor of a project with `features.lags`.

Trees cannot predict a level that they have not seen, and large series would decide all their
splits. Relative to its own lags, every series has the same scale.

This file is shipped with the model as source code and imported under another name, so it must not
import Sluice.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pandas as pd
from sklearn.base import BaseEstimator, RegressorMixin, clone


class LagRegressor(RegressorMixin, BaseEstimator):  # type: ignore[misc]  # has no types
    """Learns the change from the first known lag, relative to the mean size of all lags."""

    def __init__(self, regressor: Any, lags: Sequence[str]) -> None:
        """Store the unfitted pipeline and the columns with earlier values of the target."""
        self.regressor = regressor
        self.lags = lags

    def fit(self, frame: pd.DataFrame, truth: Any) -> "LagRegressor":
        """Fit the pipeline to the rows that have a lag. The others have no scale."""
        self.feature_names_in_ = np.asarray(frame.columns, dtype=object)
        sizes = np.abs(truth[truth != 0])
        self.typical_, self.least_ = float(np.median(truth)), float(np.quantile(sizes, 0.05))
        inputs, centre, scale = self._normalize(frame)
        rows = frame[list(self.lags)].notna().any(axis=1).to_numpy()
        self.regressor_ = clone(self.regressor).fit(inputs[rows], ((truth - centre) / scale)[rows])
        return self

    def predict(self, frame: pd.DataFrame) -> Any:
        """Return the predictions in the target's unit. A row without lags gets a typical size."""
        inputs, centre, scale = self._normalize(frame)
        return centre + scale * self.regressor_.predict(inputs)

    def _normalize(self, frame: pd.DataFrame) -> tuple[pd.DataFrame, Any, Any]:
        lags = frame[list(self.lags)].to_numpy(dtype=np.float64, na_value=np.nan)
        is_known = ~np.isnan(lags)
        counts, first = is_known.sum(axis=1), lags[np.arange(len(lags)), is_known.argmax(axis=1)]
        centre = np.where(counts, first, self.typical_)
        size = np.nansum(np.abs(lags), axis=1) / np.maximum(counts, 1)
        scale = np.maximum(np.where(counts, size, abs(self.typical_)), self.least_)
        relative = (lags - centre[:, None]) / scale[:, None]
        relative[:, 0] = np.where(is_known[:, 0], scale, np.nan)  # it would always be 0
        return frame.assign(**dict(zip(self.lags, relative.T, strict=True))), centre, scale
