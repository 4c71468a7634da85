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

_ROWS_PER_LAG, _ROUNDS, _LEAST_ERROR, _RIDGE = 20, 20, 1e-4, 1e-6


class LagRegressor(RegressorMixin, BaseEstimator):  # type: ignore[misc]  # has no types
    """Learns the change from a weighted mean of the known lags, relative to their mean size.

    Trees approximate such a mean poorly. Its weights follow from the errors that each lag would
    have as a forecast. Source: Bates and Granger 1969, The combination of forecasts.
    """

    def __init__(self, regressor: Any, lags: Sequence[str]) -> None:
        """Store the unfitted pipeline and the columns with earlier values of the target."""
        self.regressor = regressor
        self.lags = lags

    def fit(self, frame: pd.DataFrame, truth: Any) -> "LagRegressor":
        """Fit the pipeline to the rows that have a lag. The others have no scale."""
        self.feature_names_in_ = np.asarray(frame.columns, dtype=object)
        sizes = np.abs(truth[truth != 0])
        self.typical_, self.least_ = float(np.median(truth)), float(np.quantile(sizes, 0.05))
        lags, scale = self._read_lags(frame)
        self.moments_ = _fit_moments((lags - np.asarray(truth)[:, None]) / scale[:, None])
        inputs, centre, scale = self._normalize(frame)
        rows = ~np.isnan(lags).all(axis=1)
        self.regressor_ = clone(self.regressor).fit(inputs[rows], ((truth - centre) / scale)[rows])
        return self

    def predict(self, frame: pd.DataFrame) -> Any:
        """Return the predictions in the target's unit. A row without lags gets a typical size."""
        inputs, centre, scale = self._normalize(frame)
        return centre + scale * self.regressor_.predict(inputs)

    def _read_lags(self, frame: pd.DataFrame) -> tuple[Any, Any]:
        lags = frame[list(self.lags)].to_numpy(dtype=np.float64, na_value=np.nan)
        counts = (~np.isnan(lags)).sum(axis=1)
        size = np.nansum(np.abs(lags), axis=1) / np.maximum(counts, 1)
        return lags, np.maximum(np.where(counts, size, abs(self.typical_)), self.least_)

    def _normalize(self, frame: pd.DataFrame) -> tuple[pd.DataFrame, Any, Any]:
        lags, scale = self._read_lags(frame)
        is_known, centre = ~np.isnan(lags), np.full(len(lags), self.typical_)
        for known in np.unique(is_known[is_known.any(axis=1)], axis=0):
            rows, weights = (is_known == known).all(axis=1), np.eye(known.sum())[0]
            if self.moments_ is not None:
                weights = _solve_weights(self.moments_[known][:, known])
            centre[rows] = (lags[rows][:, known] * weights).sum(axis=1)
        relative = (lags - centre[:, None]) / scale[:, None]
        relative[:, 0] = np.where(is_known[:, 0], scale, np.nan)  # the others imply it
        return frame.assign(**dict(zip(self.lags, relative.T, strict=True))), centre, scale


def _fit_moments(errors: Any) -> Any:
    """Return the products of the lags' errors, reweighted to minimize the mean's absolute error."""
    errors = weighted = errors[np.isfinite(errors).all(axis=1)]
    if len(errors) < _ROWS_PER_LAG * errors.shape[1]:
        return None
    for _ in range(_ROUNDS):
        combined = errors @ _solve_weights(weighted.T @ errors)
        weighted = errors / np.maximum(np.abs(combined), _LEAST_ERROR)[:, None]
    return weighted.T @ errors


def _solve_weights(moments: Any) -> Any:
    ridge = np.eye(len(moments)) * (_RIDGE * moments.trace() or 1.0)
    weights = np.linalg.solve(moments + ridge, np.ones(len(moments)))
    return weights / weights.sum()
