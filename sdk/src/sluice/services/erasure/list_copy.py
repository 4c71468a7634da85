"""Reads and extends the copy of the erasure list that is kept apart from the ledger."""

import os
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from sluice_ledger.erasure import ErasureList
from sluice_ledger.erasure_files import (
    LIST_VARIABLE,
    SUFFIX,
    find_local_list,
    format_change,
    parse_changes,
)

from sluice.services.backup.repository import FolderRepository, Repository, open_repository
from sluice.services.erasure.ledger import open_erasure_ledger
from sluice.services.erasure.receipt import Erasure, Removal

FOLDER: Final = "erasures"
"""The folder of the list in a backup location. Pruning ignores it."""
_NO_COPY: Final = (
    "only the ledger has it until the next backup, so a restore before then would undo this"
    " erasure; pass --list with the backup location to copy it now"
)


@dataclass(frozen=True, slots=True)
class ListCopy:
    """A folder of a backup repository. Each method may raise `BackupError` or `OSError`."""

    repository: Repository
    title: str
    folder: str = FOLDER

    def read(self) -> ErasureList:
        """Return the list, which is empty if the folder does not exist.

        Raises:
            LedgerError: A file is damaged.
        """
        names = (one for one in self.repository.list_sizes(self.folder) if one.endswith(SUFFIX))
        return parse_changes((f"{self.title}/{one}", self._read_file(one)) for one in names)

    def extend(self, erasures: ErasureList) -> int:
        """Add the entries that the copy lacks, and return the number of new subjects."""
        new = erasures - self.read()
        if new or new.entity_keys:
            self.write(new, ErasureList())
        return len(new)

    def write(self, erased: ErasureList, allowed: ErasureList) -> None:
        """Record one change."""
        if self.folder != FOLDER:  # beside the state directory, and so usually in a Git checkout
            with self.repository.write(self.folder, ".gitignore") as target:
                target.write(b"*\n")
        name, content = format_change(erased, allowed, datetime.now(UTC))
        with self.repository.write(self.folder, name) as target:
            target.write(content)

    def _read_file(self, name: str) -> bytes:
        with self.repository.read(self.folder, name) as source:
            return b"".join(iter(lambda: source.read(1 << 20), b""))


def find_copy(erasure: Erasure) -> ListCopy | None:
    """Return the configured copy, or the default one of local mode."""
    if location := erasure.list_location or os.environ.get(LIST_VARIABLE):
        return ListCopy(open_repository(location), f"{location.rstrip('/')}/{FOLDER}")
    if erasure.target.is_cluster:
        return None
    folder = find_local_list(Path(erasure.target.home, "ledger.db"))
    return ListCopy(FolderRepository(folder.parent), str(folder), folder.name)


def copy_list(erasure: Erasure) -> Removal:
    """Bring the copy up to date with the ledger's list."""
    if (copy := find_copy(erasure)) is None:
        return Removal(notes=(_NO_COPY,))
    if erasure.dry_run:
        copy.read()
        return Removal(notes=(f"the copy is in {copy.title}",))
    with open_erasure_ledger(erasure) as ledger:
        assert ledger is not None, "only a dry run has none"
        added = copy.extend(ledger.read_erasures())
    return Removal(counts={"added": added}, notes=(f"the copy is in {copy.title}",))
