"""A small client that requests predictions from a Sluice deployment.

Names are imported on first use, so that importing `sluice_client.errors` does not load httpx.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from sluice_client.errors import (
    AccessError,
    InvalidInputError,
    NotFoundError,
    SluiceError,
    SluiceWarning,
    UnavailableError,
)

if TYPE_CHECKING:
    from sluice_client.logger import LogStats, PredictionLogger
    from sluice_client.predictor import AsyncPredictor, Predictor
    from sluice_client.results import ModelMetadata, Prediction, Submission

__all__ = [
    "AccessError",
    "AsyncPredictor",
    "InvalidInputError",
    "LogStats",
    "ModelMetadata",
    "NotFoundError",
    "Prediction",
    "PredictionLogger",
    "Predictor",
    "SluiceError",
    "SluiceWarning",
    "Submission",
    "UnavailableError",
]


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = "predictor" if name.endswith("Predictor") else "results"
    module = "logger" if name in {"LogStats", "PredictionLogger"} else module
    return getattr(import_module(f"{__name__}.{module}"), name)


def __dir__() -> list[str]:
    return __all__
