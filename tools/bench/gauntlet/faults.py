"""Runtime faults, and the model that has them. This module is pickled by value with the model."""

import random
import time
from collections.abc import Callable
from pathlib import Path
from typing import Self

import numpy as np
import pandas as pd
from numpy.typing import NDArray


def delay_all() -> None:
    """Take 150 ms for every prediction."""
    time.sleep(0.15)


def delay_some() -> None:
    """Take 600 ms for 5% of the predictions."""
    if random.random() < 0.05:
        time.sleep(0.6)


def fail_some() -> None:
    """Fail 10% of the predictions."""
    if random.random() < 0.1:
        raise RuntimeError("injected fault")


class FaultyInsuranceModel:
    """A logistic model of the insurance table, whose fault is on while the file `switch` exists.

    A model with its own code is not compiled. This one is fast without that, and about as
    accurate as stable, so only its fault can stop it.
    """

    def __init__(self, fault: Callable[[], None], switch: Path) -> None:
        """Create an unfitted model."""
        self.fault, self.switch = fault, switch

    def fit(self, inputs: pd.DataFrame, target: "pd.Series[bool]") -> Self:
        """Fit the weights by Newton's method."""
        self.feature_names_in_ = inputs.columns.to_numpy(dtype=object)
        self.classes_ = np.array([False, True])
        features = _encode(inputs)
        self.weights_ = np.zeros(features.shape[1])
        for _ in range(10):
            chances = 1 / (1 + np.exp(-features @ self.weights_))
            curvature = features.T * (chances * (1 - chances)) @ features
            self.weights_ += np.linalg.solve(curvature, features.T @ (target.to_numpy() - chances))
        return self

    def predict(self, inputs: pd.DataFrame) -> NDArray[np.bool_]:
        """Predict the classes. The fault is here, because a request calls this method once."""
        if self.switch.exists():
            self.fault()
        classes: NDArray[np.bool_] = np.greater(_encode(inputs) @ self.weights_, 0)
        return classes

    def predict_proba(self, inputs: pd.DataFrame) -> NDArray[np.float64]:
        """Predict the probability of each class."""
        chances = 1 / (1 + np.exp(-_encode(inputs) @ self.weights_))
        return np.column_stack([1 - chances, chances])


def _encode(inputs: pd.DataFrame) -> NDArray[np.float64]:
    names = ("whrswk", "hhi", "hhi2", "kids618", "husby")
    hours, *others = (inputs[name].to_numpy(dtype=float) for name in names)
    education = inputs["education"].to_numpy()
    levels = [education == one for one in ("12years", "13-15years", "16years", ">16years")]
    return np.column_stack([np.ones(len(inputs)), hours, hours > 0, hours >= 35, *others, *levels])
