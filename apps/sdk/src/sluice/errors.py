"""The exceptions and warnings of the Python API. All exceptions derive from `SluiceError`."""

from sluice_client.errors import (
    AccessError,
    InvalidInputError,
    NotFoundError,
    SluiceError,
    SluiceWarning,
    UnavailableError,
)

__all__ = [
    "AccessError",
    "InvalidInputError",
    "NotFoundError",
    "RolloutError",
    "SluiceError",
    "SluiceWarning",
    "TrainingError",
    "UnavailableError",
    "WaitTimeoutError",
]


class TrainingError(SluiceError):
    """A training step failed, or the model did not meet its acceptance rules."""


class RolloutError(SluiceError):
    """A rollout ended, or stopped, without the model being promoted."""


class WaitTimeoutError(SluiceError, TimeoutError):
    """A wait reached its timeout. The operation itself continues."""
