"""The interface between the operator and the software that serves a deployment in a cluster.

`sluice_core.api.backends` lists the features of each backend.
"""

from collections.abc import Mapping
from typing import Protocol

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
