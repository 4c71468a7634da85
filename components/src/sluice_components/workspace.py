"""The workspace directory, which holds all outputs of local training."""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from sluice_package.private_folder import OWNER_ONLY, make_private

from sluice_components.errors import ProjectError

HOLDS = (
    *("mlflow.db*", "artifacts", "outputs", "cache", "logs", "reports", "run.lock"),
    *("snapshots-*", "data"),
)
"""Glob patterns for everything that a workspace contains."""


def make_workspace(root: Path) -> None:
    """Create the directory if needed, accessible only to the current user.

    Raises:
        OSError: The directory cannot be created.
    """
    make_private(root, HOLDS)


@contextmanager
def lock_workspace(root: Path) -> Iterator[None]:
    """Lock a workspace, because concurrent runs would remove each other's files or Pods.

    Raises:
        ProjectError: Another run is in progress.
    """
    root.mkdir(mode=OWNER_ONLY, parents=True, exist_ok=True)
    with (root / "run.lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise ProjectError(
                f"{root}: another training run is using this workspace; wait for it to finish, or "
                "pass a different --workspace",
                code="WorkspaceLocked",
            ) from None
        yield
