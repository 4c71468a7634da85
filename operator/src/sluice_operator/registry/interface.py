"""The operator's model registry interface, implemented for MLflow servers and workspaces."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from sluice_kube.errors import ExternalError

Key = tuple[str, str]
"""Namespace and name of a ModelDeployment."""
NOT_FOUND_CODES = frozenset({"RESOURCE_DOES_NOT_EXIST", "INVALID_PARAMETER_VALUE"})
"""MLflow's codes for an unknown model or version, and for an unknown alias."""
PAGE_SIZE = 1000
"""The maximum number of registered models in one MLflow response."""
MAX_FAILURES = 3
"""Consecutive failed requests after which the registry counts as unavailable for the round."""


class RegistryError(ExternalError):
    """A request to the registry failed."""


class LoginRefusedError(RegistryError):
    """Authentication in front of the registry failed. The model is not at fault."""


class RegistryRefusedError(RegistryError):
    """The registry rejected the request."""


class NotRegisteredError(RegistryRefusedError):
    """The registry has no such model, version or alias."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelVersion:
    """One version of a registered model."""

    number: str
    digest: str
    """The registered digest of the version's package, or empty if there is none."""
    tags: Mapping[str, str] = field(default_factory=dict)


class ModelRegistry(Protocol):
    """A thread-safe model registry. Any method may raise `RegistryError`."""

    def get_alias(self, name: str, alias: str) -> ModelVersion:
        """Return the version that an alias points to."""
        ...

    def get_tags(self, name: str, version: str) -> Mapping[str, str]:
        """Return the tags of a version."""
        ...

    def list_aliases(self) -> Mapping[tuple[str, str], str]:
        """Return the version number for each model and alias in the registry."""
        ...

    def get_source(self, name: str, version: str) -> str:
        """Return the location of a version's package."""
        ...

    def set_alias(self, name: str, alias: str, version: str) -> None:
        """Create or move an alias."""
        ...

    def delete_alias(self, name: str, alias: str) -> None:
        """Remove an alias."""
        ...

    def set_tag(self, name: str, version: str, key: str, value: str) -> None:
        """Create or replace a tag of a version."""
        ...
