"""The interface for backing up and restoring one part of an installation."""

from dataclasses import dataclass
from typing import IO, Protocol

from sluice.services.backup.catalog import Backup
from sluice.services.backup.choices import Part
from sluice.services.backup.manifest import Contents, File


@dataclass(frozen=True, slots=True, kw_only=True)
class Restored:
    """The result of restoring one file."""

    summary: str
    notes: tuple[str, ...] = ()
    """Follow-up tasks for the user."""


class Store(Protocol):
    """A database, bucket or cluster. Each method may raise `SluiceError`."""

    part: Part
    file_name: str

    def dump(self, target: IO[bytes]) -> Contents:
        """Write a copy of the store while it is in use."""
        ...

    def check(self, backup: Backup, file: File) -> None:
        """Raise an error if `restore` would fail or lose data. Change nothing."""
        ...

    def restore(self, backup: Backup, file: File) -> Restored:
        """Restore the copy, or resume an interrupted restore."""
        ...

    def finish(self) -> None:
        """Mark this store's contents as live data, once all stores are restored."""
        ...
