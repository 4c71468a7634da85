"""The interface between the operator and the software that serves a deployment in a cluster.

`sluice_core.api.backends` lists the features of each backend.

The errors of the backends:

ServingEngineError
├─ RouterError             the router's report cannot be fetched or parsed
└─ StorageUnknownError     the model registry did not respond
SpecError
├─ NameTakenError          an object that Sluice does not manage has the required name
└─ ModelUnknownError       the registry has no such model, or a server cannot fetch it
"""

from collections.abc import Mapping
from typing import Protocol

from sluice_core.errors import ServingEngineError, SpecError
from sluice_core.types import DesiredTraffic

from sluice_operator.rollout.interfaces import ServingEngine


class Backend(ServingEngine, Protocol):
    """A serving engine for one pass over one deployment."""

    @property
    def has_objects(self) -> bool:
        """Whether any object of the deployment exists."""
        ...

    def pending_work(self, routing: DesiredTraffic) -> str:
        """Describe what the backend is still waiting for, or return "" if nothing is pending."""
        ...

    def read_sources(self) -> Mapping[str, str]:
        """Return the URI from which each revision's package is loaded."""
        ...


class RouterError(ServingEngineError):
    """The active routes cannot be determined."""


class StorageUnknownError(ServingEngineError):
    """The registry did not return a model's location. A retry may succeed."""


class NameTakenError(SpecError):
    """An object that Sluice does not manage has the required name. It is never modified."""


class ModelUnknownError(SpecError):
    """The model does not exist, or a server cannot fetch it from its location."""
