"""Find the Git commit of a folder."""

import shutil
from pathlib import Path

from sluice_base.processes import run_program


def find_commit(folder: Path) -> str:
    """Return the folder's commit, with `-dirty` if it has changes, or empty if it has none."""
    commit = _git(folder, "rev-parse", "HEAD")
    if not commit:
        return ""
    return f"{commit}-dirty" if _git(folder, "status", "--porcelain", "--", ".") else commit


def find_author(folder: Path) -> str:
    """Return the email address of the author of the folder's commit, or empty if it has none."""
    return _git(folder, "log", "-1", "--format=%ae")


def _git(folder: Path, *arguments: str) -> str:
    program = shutil.which("git")
    if program is None:
        return ""
    done = run_program([program, "-C", folder, *arguments])
    return done.stdout.strip() if done.returncode == 0 else ""
