"""The folder in which training on a laptop keeps all that it makes."""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from sluice_package.private_folder import OWNER_ONLY, make_private

from sluice_components.errors import ProjectError

HOLDS = (
    *("mlflow.db*", "artifacts", "outputs", "cache", "logs", "reports", "run.lock"),
    "snapshots-*",
)
"""All that lies in a workspace."""


def make_workspace(root: Path) -> None:
    """Make the folder, for this account alone; harmless when it exists.

    Raises:
        OSError: It cannot be made.
    """
    make_private(root, HOLDS)


@contextmanager
def lock_workspace(root: Path) -> Iterator[None]:
    """Keep other runs out of a workspace: two would take each other's files, or Pods, away.

    Raises:
        ProjectError: Another run is under way.
    """
    root.mkdir(mode=OWNER_ONLY, parents=True, exist_ok=True)
    with (root / "run.lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise ProjectError(
                f"{root}: another run is under way there; wait for it, or give --workspace",
                code="WorkspaceLocked",
            ) from None
        yield
