"""The files of the erasure list's copy, in a folder or a bucket."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from sluice_ledger.erasure import ErasureList
from sluice_ledger.erasure_files import SUFFIX, format_change, parse_changes

from sluice.services.backup.repository import Repository

FOLDER: Final = "erasures"
"""The folder of the list in a backup location. Pruning ignores it."""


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
