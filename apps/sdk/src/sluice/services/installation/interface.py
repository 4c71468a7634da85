"""What an operation needs from local mode or a cluster. `choice.py` selects the implementation."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar, NamedTuple, Protocol

from sluice_kube.resources import Object
from sluice_operator.controller.rollouts import Rollouts

from sluice.services.installation.model_version import ModelVersion
from sluice.services.installation.router import Router
from sluice.services.installation.target import Target

if TYPE_CHECKING:
    from sluice_core.api.gate_templates import Templates
    from sluice_core.api.load import Documents
    from sluice_core.api.v1alpha1 import Spec
    from sluice_core.types import Action, ActionVerb
    from sluice_ledger.audit.checkpoint import Checkpoint
    from sluice_ledger.interface import Ledger

    from sluice.services.installation.access import Access
    from sluice.services.installation.cluster_services import ClusterServices
    from sluice.services.installation.registry import Registry
    from sluice.services.installation.token_store import FileStore, SecretStore


class Objects(Protocol):
    """The deployments and gate templates of one namespace."""

    def deployments(self) -> tuple[str, ...]:
        """Return the names of all deployments."""
        ...

    def in_force(self, spec: Spec, fresh: Templates) -> Spec:
        """Return the effective spec. The `fresh` templates take precedence over applied ones."""
        ...


class NextStep(NamedTuple):
    """One line of advice for a terminal."""

    text: str
    is_warning: bool = False


class Installation(ABC):
    """Local mode or a cluster. Creating one reads nothing, and each call reads the current state.

    In a cluster, a method that contacts the API server may raise `ClusterError`.
    """

    refresh_seconds: ClassVar[float]
    """How often to read a rollout that a user follows."""
    poll_seconds: ClassVar[float]
    """The longest interval between two reads of a rollout that a program waits for."""
    monitor_seconds: ClassVar[float]
    """How often to read the findings of a monitor that a user follows."""
    retraining_example: ClassVar[str]
    """The shortest valid content of `spec.retraining`."""
    record_bytes: ClassVar[tuple[int, int]]
    """The size of a prediction and of a label in the database, by `tools/bench/ledger/cost.py`."""
    sampling_advice: ClassVar[str]
    """How to give the deployment `{name}` the sample rate `{rate}`."""
    retention_advice: ClassVar[str]
    """Follows the result of `assume_retention` in a message, if `{days}` days are needed."""

    def __init__(self, target: Target) -> None:
        self._target = target

    @abstractmethod
    def exists(self) -> bool:
        """Return whether there can be any objects. This is always true of a cluster."""

    @abstractmethod
    def is_running(self) -> bool:
        """Return whether a controller can be running. This is always true of a cluster."""

    @abstractmethod
    def is_unattended(self) -> bool:
        """Return whether requests are served although `is_running` is false."""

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
    def advise_after_apply(self, deployments: list[str]) -> Iterator[NextStep]:
        """Yield what a user needs to know about deployments that were just applied."""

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
    def replace_model(self, body: Object, model: Object) -> None:
        """Change only `spec.model` of a stored deployment.

        Raises:
            ConflictError: The deployment in a cluster has changed since it was read.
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

    @abstractmethod
    def create(self) -> None:
        """Create the state directory, so that objects can be stored. A cluster needs none."""

    @abstractmethod
    def is_listening(self) -> bool:
        """Return whether the controller has finished starting. This is always true of a cluster."""

    @abstractmethod
    def warn_if_absent(self) -> None:
        """Warn if the namespace has no Sluice, which usually means that its name is mistyped."""

    @abstractmethod
    def find_workspace(self, default: Path | None = None) -> Path:
        """Return the workspace that local mode serves now, or else the specified or usual one."""

    @abstractmethod
    def check_workspace(self, workspace: Path) -> None:
        """Raise `SpecError` if local mode is serving the models of another workspace."""

    @abstractmethod
    def request_action(
        self,
        rollouts: Rollouts,
        name: str,
        verb: ActionVerb,
        revision: str,
        reason: str,
        *,
        key: str,
        step: int | None,
        holds: tuple[str, ...] | None,
    ) -> Action:
        """Create a RolloutAction in the name of the user.

        Raises:
            AlreadyExistsError: An action has this key already.
        """

    @abstractmethod
    def share_login(self) -> AbstractContextManager[Target]:
        """Return a target whose operations share one login, instead of each logging in."""

    @abstractmethod
    def open_access(self) -> Access:
        """Return the user's name and rights."""

    @abstractmethod
    def open_services(
        self, *, required: bool = True
    ) -> AbstractContextManager[ClusterServices | None]:
        """Open the services that Helm installed. Local mode has none, so it yields None.

        Unless they are `required`, a namespace without them yields None too, with a warning.
        """

    @abstractmethod
    def open_ledger(self, role: str, *, may_create: bool = False) -> AbstractContextManager[Ledger]:
        """Open the installation's own ledger. See `open_named_ledger`."""

    @abstractmethod
    def read_retention(self) -> timedelta | None:
        """Return the ledger's retention period, if a user has set one."""

    @abstractmethod
    def assume_retention(self, spec: Spec) -> timedelta | None:
        """Return how long the ledger would keep a spec's predictions, without contacting it."""

    @abstractmethod
    def locate_prediction_log(self) -> AbstractContextManager[tuple[str, str]]:
        """Return the URL for a `PredictionLogger`, and its token or "" for the user's own."""

    @abstractmethod
    def locate_pending_events(self, role: str) -> tuple[Path, str]:
        """Return the folder of a role's undelivered audit events, and their namespace."""

    @abstractmethod
    def load_checkpoints(self) -> dict[str, list[Checkpoint]]:
        """Return the copies of the audit log's checkpoints, by place."""

    @abstractmethod
    def open_registry(
        self, workspace: Path, named: str | None, *, store: bool
    ) -> AbstractContextManager[Registry]:
        """Open the model registry. See `registry_access.open_registry`."""

    @abstractmethod
    def open_served_registry(self, workspace: Path) -> AbstractContextManager[Registry]:
        """Open the registry of the deployments. Local mode ignores MLflow's variables."""

    @abstractmethod
    def open_destination(
        self, workspace: Path, named: str
    ) -> AbstractContextManager[tuple[str, str]]:
        """Return the URI of the registry for an imported model, and `prepare_registry`'s result.

        Local mode uses the `named` registry, if there is one, instead of the workspace's.
        """

    @abstractmethod
    def locate_registry(self, workspace: Path) -> str:
        """Return the URI of the installation's registry, or "" if it must be opened first."""

    @abstractmethod
    def prepare_registry(self, workspace: Path) -> str:
        """Return where new versions store their files, or "" if the registry chooses the place."""

    @abstractmethod
    def locate_online_store(self) -> AbstractContextManager[str]:
        """Return the URL in `SLUICE_FEATURE_STORE`, or else that of the installation's store."""

    @abstractmethod
    def locate_backups(self) -> AbstractContextManager[str]:
        """Return the location of the ledger's scheduled backups, or "" if there are none."""

    @abstractmethod
    def copy_erasures(self) -> None:
        """Copy the erasure list to backups whose volume `locate_backups` cannot reach."""

    @abstractmethod
    def open_router(self, name: str) -> AbstractContextManager[Router]:
        """Reach the server that routes the requests of a deployment."""

    @abstractmethod
    def open_tokens(self, rollouts: Rollouts, secret: str, key: str) -> FileStore | SecretStore:
        """Open a list of API tokens."""

    @abstractmethod
    def advise_on_controller(self) -> str:
        """Return what to do if no controller has processed an object."""

    @abstractmethod
    def format_gateway(self) -> str:
        """Return the URL at which clients will reach the models, or a placeholder for it."""

    @abstractmethod
    def format_monitor_check(self) -> str:
        """Return the command to run if the monitor has stopped."""

    @abstractmethod
    def format_retention_change(self, days: int) -> str:
        """Return the command that sets the ledger's retention period, for a message."""

    @abstractmethod
    def locate_file(self, name: str = "") -> Path | None:
        """Return a path in the state directory, which may not exist. A cluster has none."""

    @abstractmethod
    def locate_recording_ledger(self) -> str:
        """Return the URL at which a batch records, or "" if a port must be forwarded first."""

    @abstractmethod
    def locate_version(self, version: ModelVersion, workspace: Path | None) -> ModelVersion:
        """Return a version of the registry, with the place where later calls find it."""

    @abstractmethod
    def list_deployments(self) -> list[Object]:
        """Return the stored deployments, without creating or migrating a state directory."""

    @abstractmethod
    def list_unerasable(self) -> tuple[str, ...]:
        """Return the places of this kind of installation that an erasure does not reach."""
