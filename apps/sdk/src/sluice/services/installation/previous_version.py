"""What a new version of a model keeps from the champion, or else from the challenger."""

from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import TypeVar

from sluice_components.errors import ComponentError
from sluice_components.project.config import Registration
from sluice_components.registry import CHAMPION
from sluice_core.errors import ModelNotFoundError
from sluice_kube.errors import ClusterError
from sluice_package.errors import PackageError
from sluice_package.objective import Objective, read_objective
from sluice_package.package import ModelPackage

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry import Registry
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target

_T = TypeVar("_T")


def find_previous_objective(target: Target, workspace: Path, name: str) -> Objective | None:
    """Return the objective of the previous version, if there is a readable one."""
    return _read_previous(target, workspace, name, "", read_objective)


def find_previous_classes(
    target: Target, workspace: Path, name: str, uri: str = ""
) -> tuple[str, ...]:
    """Return the classes of the previous version in the target's registry, or in that at `uri`."""
    # Training in a cluster needs no access to its packages, and a rollout detects other classes.
    with suppress(ClusterError):
        return _read_previous(target, workspace, name, uri, lambda one: one.contract.classes) or ()
    return ()


def _open_alias(registry: Registry, name: str, alias: str) -> AbstractContextManager[ModelPackage]:
    number = registry.find_version(f"models:/{name}@{alias}").version
    return registry.open_package(f"models:/{name}/{number}")


def _read_previous(
    target: Target, workspace: Path, name: str, uri: str, read: Callable[[ModelPackage], _T]
) -> _T | None:
    if not (uri or choose_installation(target).has_registry(workspace)):
        return None
    with open_registry(target, workspace, uri or None) as registry:
        for alias in (CHAMPION, Registration().alias):
            with (
                suppress(ModelNotFoundError, PackageError, ComponentError),
                _open_alias(registry, name, alias) as package,
            ):
                return read(package)
    return None
