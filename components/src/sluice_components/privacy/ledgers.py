"""Finds the local erasure lists that apply to a training run."""

import os
from pathlib import Path
from typing import Final

from sluice_ledger.erasure_files import find_local_list
from sluice_ledger.url import sqlite_url

from sluice_components.errors import ProjectError

_RECORD: Final = "projects/erasure-homes"
"""The state directories in which subjects were erased, one per line, relative to the workspace."""


def record_home(workspace: Path, home: Path) -> None:
    """Make later training in the workspace use the erasure list of a state directory."""
    if not _has_list(home):
        return
    line = os.path.relpath(home.resolve(), workspace.resolve())
    if line not in _read_record(workspace):
        (file := workspace / _RECORD).parent.mkdir(parents=True, exist_ok=True)
        with file.open("ab", buffering=0) as record:  # a rewrite could lose another command's line
            record.write(os.fsencode(f"\n{line}\n"))
            os.fsync(record.fileno())


def list_ledgers(base: Path, workspace: Path | None, home: Path | None = None) -> tuple[str, ...]:
    """Return the URLs of the local ledgers that may have an erasure list for a project.

    Raises:
        ProjectError: A state directory in which subjects were erased is gone, with its list.
    """
    homes = [base / ".sluice", Path(".sluice"), os.environ.get("SLUICE_HOME"), home]
    for line in _read_record(workspace) if workspace else ():
        assert workspace
        homes.append(recorded := (workspace.resolve() / line).resolve())
        if not _has_list(recorded):
            raise ProjectError(
                f"subjects were erased in {recorded}, but its erasure list is gone",
                hint=f"restore it, or remove its line from {workspace / _RECORD}",
                code="ErasureListNotFound",
            )
    found = sorted({Path(one).resolve() for one in homes if one})
    return tuple(sqlite_url(one / "ledger.db") for one in found if _has_list(one))


def _has_list(home: Path) -> bool:
    return (home / "ledger.db").exists() or find_local_list(home / "ledger.db").exists()


def _read_record(workspace: Path) -> list[str]:
    try:
        return [*filter(None, os.fsdecode((workspace / _RECORD).read_bytes()).splitlines())]
    except FileNotFoundError:
        return []
