"""Errors of the backends.

ServingEngineError
├─ RouterError             the router's report cannot be fetched or parsed
└─ StorageUnknownError     the model registry did not respond
SpecError
├─ NameTakenError          an object that Sluice does not manage has the required name
└─ ModelUnknownError       the registry has no such model, or a server cannot fetch it
"""

from sluice_core.errors import ServingEngineError, SpecError


class RouterError(ServingEngineError):
    """The active routes cannot be determined."""


class StorageUnknownError(ServingEngineError):
    """The registry did not return a model's location. A retry may succeed."""


class NameTakenError(SpecError):
    """An object that Sluice does not manage has the required name. It is never modified."""


class ModelUnknownError(SpecError):
    """The model does not exist, or a server cannot fetch it from its location."""
