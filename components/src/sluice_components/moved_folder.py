"""Finds a project's folder after it was moved or copied together with its state."""
# ruff: noqa: PTH110, PTH112 - `Path` raises an error for the folder of another user

import os
from pathlib import Path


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
