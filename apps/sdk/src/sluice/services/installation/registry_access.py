"""Opens the model registry that a command's options select: a URI, a cluster's or a workspace's."""

from contextlib import AbstractContextManager
from pathlib import Path

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry import Registry
from sluice.services.installation.target import Target


def open_registry(
    target: Target, workspace: Path, named: str | None = "", *, store: bool = True
) -> AbstractContextManager[Registry]:
    """Open the registry of the target, unless the user has specified another one.

    Args:
        target: The installation.
        workspace: The workspace of local mode.
        named: The value of --registry. If it is empty, MLflow's variables apply to a cluster and
            to a workspace without a registry. None always selects the target's own registry.
        store: Whether the command also reads packages from a cluster's object store.

    Raises:
        ClusterError: The cluster's registry or store cannot be reached.
    """
    return choose_installation(target).open_registry(workspace, named, store=store)
