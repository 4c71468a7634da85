"""What an operation needs from local mode or a cluster. `choice.py` selects the implementation."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import ClassVar, Protocol

from sluice_core.api.gate_templates import Templates
from sluice_core.api.load import Documents
from sluice_core.api.v1alpha1 import Spec
from sluice_kube.resources import Object
from sluice_operator.controller.rollouts import Rollouts

from sluice.services.installation.target import Target


class Objects(Protocol):
    """The deployments and gate templates of one namespace."""

    def deployments(self) -> tuple[str, ...]:
        """Return the names of all deployments."""
        ...

    def in_force(self, spec: Spec, fresh: Templates) -> Spec:
        """Return the effective spec. The `fresh` templates take precedence over applied ones."""
        ...


class Installation(ABC):
    """Local mode or a cluster. Creating one reads nothing, and each call reads the current state.

    In a cluster, a method that contacts the API server may raise `ClusterError`.
    """

    refresh_seconds: ClassVar[float]
    """How often to read a rollout that a user follows."""

    def __init__(self, target: Target) -> None:
        self._target = target

    @abstractmethod
    def exists(self) -> bool:
        """Return whether there can be any objects. This is always true of a cluster."""

    @abstractmethod
    def is_running(self) -> bool:
        """Return whether a controller can be running. This is always true of a cluster."""

    @abstractmethod
    def has_ledger(self) -> bool:
        """Return whether the ledger can exist already. This is always true of a cluster."""

    @abstractmethod
    def has_registry(self, workspace: Path) -> bool:
        """Return whether the registry can exist already. This is always true of a cluster."""

    @abstractmethod
    def find_user(self, rollouts: Rollouts | None = None) -> str:
        """Return the name to record for an action. Open `rollouts` save a second login."""

    @abstractmethod
    def open_rollouts(self) -> Rollouts:
        """Open the rollouts of the selected namespace."""

    @abstractmethod
    def open_objects(self) -> Objects:
        """Open the deployments and gate templates of the selected namespace."""

    @abstractmethod
    def apply(
        self,
        wanted: Documents,
        *,
        source: str,
        base: Path,
        on_applied: Callable[[str], None] = lambda _: None,
    ) -> Target:
        """Apply objects, and return the target with the namespace that they specify.

        Args:
            wanted: The objects.
            source: Where they come from, for messages.
            base: The folder at which relative paths start in local mode.
            on_applied: Receives `KIND/NAME` of each object.

        Raises:
            SpecError: An object is for another namespace, or references a missing template.
        """

    @abstractmethod
    def replace_spec(self, wanted: Documents, body: Object) -> None:
        """Change the spec of one deployment, and keep its other metadata.

        Args:
            wanted: The validated deployment.
            body: The stored deployment, with the new spec.

        Raises:
            ConflictError: The deployment in a cluster has changed since it was read.
            SpecError: It references a missing template.
        """

    @abstractmethod
    def delete(self, name: str) -> str:
        """Delete a deployment or `KIND/NAME`, and describe the result.

        Raises:
            SpecError: There is no such object, or a deployment still references the template.
        """

    @abstractmethod
    def ensure_running(self, workspace: Path) -> None:
        """Start local mode unless it is running. A cluster needs no start."""
