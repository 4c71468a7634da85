"""Backup repositories: a folder or a prefix in a bucket, with one folder per backup."""

import shutil
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

from sluice_package.atomic_write import replace_atomically

from sluice.services.backup.errors import BackupError, MissingError

if TYPE_CHECKING:
    from sluice.services.backup.s3 import Bucket
from sluice_base.files import sync_path

from sluice.services.backup.streams import Readable, Writable

MANIFEST: Final = "manifest.json"
"""Written last and deleted first: a backup without it is incomplete."""
VARIABLES: Final = "SLUICE_BACKUP"


class Repository(Protocol):
    """Storage for backups. Each method may raise `BackupError` or `OSError`."""

    def list_folders(self) -> list[str]:
        """Return the names of all folders, including those that are not backups."""
        ...

    def list_sizes(self, backup: str) -> dict[str, int]:
        """Return the size in bytes of each file of a backup."""
        ...

    def read(self, backup: str, file: str) -> AbstractContextManager[Readable]:
        """Open a file for reading. Raise `MissingError` if it does not exist."""
        ...

    def write(self, backup: str, file: str) -> AbstractContextManager[Writable]:
        """Open a file for writing. It appears atomically when the block ends."""
        ...

    def delete(self, backup: str) -> bool:
        """Delete a backup with all its files, and return whether the store keeps old versions."""
        ...


@dataclass(frozen=True, slots=True)
class FolderRepository:
    """A repository on a volume. Only the owner and group can read its backups."""

    root: Path

    def list_folders(self) -> list[str]:
        """See `Repository`."""
        return [path.name for path in self.root.iterdir() if path.is_dir()]

    def list_sizes(self, backup: str) -> dict[str, int]:
        """See `Repository`."""
        sizes = {}
        with suppress(FileNotFoundError):  # the backup may expire concurrently
            for path in (self.root / backup).iterdir():
                sizes[path.name] = path.stat().st_size
        return sizes

    def read(self, backup: str, file: str) -> AbstractContextManager[Readable]:
        """See `Repository`."""
        try:
            return (self.root / backup / file).open("rb")
        except FileNotFoundError as error:
            raise MissingError(f"{error.filename} does not exist", code="FileNotFound") from error

    @contextmanager
    def write(self, backup: str, file: str) -> Iterator[Writable]:
        """See `Repository`."""
        folder = self.root / backup
        folder.mkdir(mode=0o750, parents=True, exist_ok=True)
        with replace_atomically(folder / file) as fresh, fresh.open("wb") as target:
            yield target
        sync_path(folder)
        sync_path(self.root)

    def delete(self, backup: str) -> bool:
        """See `Repository`."""
        (self.root / backup / MANIFEST).unlink(missing_ok=True)
        shutil.rmtree(self.root / backup)
        return False


@dataclass(frozen=True, slots=True)
class BucketRepository:
    """A repository in an object store."""

    bucket: "Bucket"
    prefix: str
    """The key prefix, which is empty or ends with a slash."""

    def list_folders(self) -> list[str]:
        """Omit empty folders, which some stores list after their objects are deleted."""
        names = self.bucket.list_folders(self.prefix)
        return [name for name in names if not self.bucket.is_empty(f"{self.prefix}{name}/")]

    def list_sizes(self, backup: str) -> dict[str, int]:
        """See `Repository`."""
        return self.bucket.list_sizes(f"{self.prefix}{backup}/")

    def read(self, backup: str, file: str) -> AbstractContextManager[Readable]:
        """See `Repository`."""
        return self.bucket.read(f"{self.prefix}{backup}/{file}")

    def write(self, backup: str, file: str) -> AbstractContextManager[Writable]:
        """See `Repository`."""
        return self.bucket.write(f"{self.prefix}{backup}/{file}")

    def delete(self, backup: str) -> bool:
        """Never delete an object's versions, which protect against a mistaken deletion."""
        keys, is_versioned = self.bucket.list_keys(f"{self.prefix}{backup}/"), False
        for key in sorted(keys, key=lambda key: not key.endswith(MANIFEST)):
            with suppress(MissingError):  # Google Cloud Storage rejects a repeated deletion
                response = self.bucket.call("delete_object", Key=key)
                is_versioned |= bool(response.get("DeleteMarker"))
        return is_versioned


def open_repository(location: str) -> Repository:
    """Open the repository at a folder or at `s3://BUCKET/PREFIX`.

    Raises:
        BackupError: The location is neither.
    """
    if location and "://" not in location and not location.lower().startswith("s3:"):
        return FolderRepository(Path(location))
    bucket, _, prefix = location.removeprefix("s3://").partition("/")
    if not location.startswith("s3://") or not bucket:
        raise BackupError(
            f"Cannot keep backups at {location!r}: specify a folder or s3://BUCKET/PATH",
            code="InvalidBackupLocation",
        )
    from sluice.services.backup.s3 import Bucket  # noqa: PLC0415 - slow to import

    prefix = prefix.strip("/")
    return BucketRepository(Bucket(bucket, VARIABLES), prefix and f"{prefix}/")
