"""The workspace directory, which holds all outputs of local training and can be moved or copied."""

# ruff: noqa: PTH110, PTH112 - `Path` raises an error for the folder of another user

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

from sluice_base.text import Text
from sluice_features.scratch import SPILL_PREFIX, remove_abandoned
from sluice_package.atomic_write import write_atomically
from sluice_package.private_folder import OWNER_ONLY, make_private

from sluice_components.errors import ProjectError

AUDIT_FOLDER = "audit"
"""The audit events of training and registration."""
HOLDS = (
    *("mlflow.db*", "artifacts", "outputs", "cache", "logs", "reports", "run.lock"),
    *("snapshots-*", "data", "projects", AUDIT_FOLDER),
)
"""Glob patterns for everything that a workspace contains."""


def make_workspace(root: Path) -> None:
    """Create the directory if needed, accessible only to the current user.

    Raises:
        OSError: The directory cannot be created.
    """
    make_private(root, HOLDS)


def record_project_folder(root: Path, project: str, folder: Path) -> None:
    """Record where a project's relative paths start, which its packages do not contain."""
    record = _locate_record(root, project)
    write_atomically(record, os.fsencode(folder.resolve()))
    write_atomically(_locate_record(root, project, "origin"), os.fsencode(root.resolve()))


def find_project_folder(root: Path, project: str) -> Path | None:
    """Return where the folder of a project's last run is now, or None if it never ran here."""
    record = _locate_record(root, project)
    folder, origin = _read_path(record), _read_path(_locate_record(root, project, "origin"))
    return folder and find_moved_folder(folder, root.resolve(), origin)


def _read_path(file: Path) -> Path | None:
    try:
        return Path(os.fsdecode(file.read_bytes()))
    except FileNotFoundError:
        return None


def _locate_record(root: Path, project: str, kind: str = "path") -> Path:
    return root / "projects" / f"{quote(project, safe='')}.{kind}"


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
                f"{root}: another training run is using this workspace",
                hint=Text("wait for it to finish, or pass a different {--workspace}"),
                code="WorkspaceLocked",
            ) from None
        yield


def remove_abandoned_spill(outputs: Path) -> None:
    """Delete the intermediate files of killed steps, given the folder with the runs' outputs."""
    remove_abandoned(outputs.glob(f"*/*/{SPILL_PREFIX}*"))


def find_moved_folder(folder: Path, state: Path, state_before: Path | None) -> Path:
    """Return where a recorded folder is now. All paths are absolute, without symbolic links.

    Args:
        folder: The folder as it was recorded.
        state: The workspace or the store's file that has the record.
        state_before: Where `state` was at that time. Earlier releases did not record it.
    """
    before = state_before or _infer_state(folder, state)
    moved = Path(os.path.normpath(state / os.path.relpath(folder, before)))
    return moved if moved != folder and _is_same_project(folder, moved) else folder


def _infer_state(folder: Path, state: Path) -> Path:
    """Assume the default layout, in which the state is two levels below the project's root."""
    root = state.parent.parent
    if folder.is_relative_to(root) and os.path.isdir(folder):
        return state
    for old_root in (*reversed(folder.parents), folder):
        before = old_root / state.relative_to(root)
        had_state = os.path.exists(before) or not os.path.exists(old_root)
        if had_state and os.path.isdir(root / folder.relative_to(old_root)):
            return before
    return state


def _is_same_project(folder: Path, moved: Path) -> bool:
    """Rule out that only the state has moved, for example by restoring a backup elsewhere."""
    try:
        names = {one.name for one in folder.iterdir() if not one.name.startswith(".")}
    except OSError:
        names = set()
    markers = {name for name in names if name.endswith((".yaml", ".yml"))} or names or {""}
    return any(os.path.exists(moved / name) for name in markers)
