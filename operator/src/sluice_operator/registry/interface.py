"""What the operator needs of a model registry; an MLflow server and a workspace implement it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from sluice_kube.errors import ExternalError

Key = tuple[str, str]
"""Namespace and name of a ModelDeployment."""
NOT_FOUND_CODES = frozenset({"RESOURCE_DOES_NOT_EXIST", "INVALID_PARAMETER_VALUE"})
"""MLflow's codes for an unknown model or version, and for an unknown alias."""
PAGE_SIZE = 1000
"""Most registered models in one answer of MLflow."""
MAX_FAILURES = 3
"""Requests in a row that may fail before the registry counts as away until the next round."""


class RegistryError(ExternalError):
    """The registry did not do what was asked."""


class LoginRefusedError(RegistryError):
    """The login in front of it said no; that is no fault of the model."""


class RegistryRefusedError(RegistryError):
    """It answered, and refused."""


class NotRegisteredError(RegistryRefusedError):
    """It has no such model, version or alias."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelVersion:
    """One version of a registered model."""

    number: str
    digest: str
    """Of its package, as registered; empty if none is."""
    tags: Mapping[str, str] = field(default_factory=dict)


class ModelRegistry(Protocol):
    """Safe for use by several threads; each method may raise `RegistryError`."""

    def get_alias(self, name: str, alias: str) -> ModelVersion:
        """The version that an alias names."""
        ...

    def list_aliases(self) -> Mapping[tuple[str, str], str]:
        """The number of a version for each model and alias in the registry."""
        ...

    def get_source(self, name: str, version: str) -> str:
        """Where the package of a version lies."""
        ...

    def set_alias(self, name: str, alias: str, version: str) -> None:
        """Make or move an alias."""
        ...

    def delete_alias(self, name: str, alias: str) -> None:
        """Remove an alias."""
        ...

    def set_tag(self, name: str, version: str, key: str, value: str) -> None:
        """Make or replace a tag of a version."""
        ...
