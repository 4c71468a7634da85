"""The archive's files, in a directory or an S3 bucket."""

import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Final

from sluice_base.masking import hide_passwords

from sluice_ledger.archive.directory import Directory
from sluice_ledger.archive.policy import S3
from sluice_ledger.errors import StoreError

FORGET_MISSING: Final = ".forget-missing"
"""A user creates this file to confirm once that the missing files are gone for good."""
_NAME: Final = re.compile(r"date=\d{4}-\d\d-\d\d/\d{12}-[0-9a-f]{32}\.parquet")


def name_day(time: float) -> str:
    """Return the folder for predictions that arrived at a time."""
    return f"date={datetime.fromtimestamp(time, UTC):%Y-%m-%d}"


def name_file(arrived: float, digest: bytes) -> str:
    """Return the name of the file that starts with a block. A retry chooses the same name."""
    time = datetime.fromtimestamp(arrived, UTC)
    return f"{name_day(arrived)}/{time:%H%M%S%f}-{digest.hex()}.parquet"


class Folder:
    """Reads and replaces whole files. Each method may raise `StoreError`."""

    def __init__(self, location: str) -> None:
        self.location = location.rstrip("/")
        if location.startswith(S3):
            from sluice_ledger.archive.bucket import Bucket  # noqa: PLC0415 - slow to import

            self._store: Bucket | Directory = Bucket(self.location)
        else:
            self._store = Directory(location)

    def check(self) -> None:
        """Check that a file can be written and deleted."""
        self.write(".check", b"\n")
        self.delete(".check")

    def list_sizes(self) -> dict[str, int]:
        """Return the size of each file. Files that a ledger has not named are ignored."""
        with self._explain("list"):
            sizes = self._store.list_sizes()
        return {name: size for name, size in sizes.items() if _NAME.fullmatch(name)}

    def read(self, name: str) -> bytes | None:
        """Return the content of a file, or None if it does not exist."""
        with self._explain("read"):
            return self._store.read(name)

    def write(self, name: str, content: bytes) -> None:
        """Replace a file atomically and durably."""
        with self._explain("write to"):
            self._store.write(name, content)

    def delete(self, name: str) -> None:
        """Delete a file if it exists."""
        with self._explain("delete from"):
            self._store.delete(name)

    def explain_missing(self, names: Collection[str]) -> StoreError:
        """Return the error for files that the ledger has written, but cannot find."""
        return StoreError(
            f"the archive {self.location} lacks {len(names):,} of its files, such as {min(names)}",
            hint="restore them or correct the location, or if they are gone for good, create the"
            f" empty file {self.location}/{FORGET_MISSING}",
            code="ArchiveDamaged",
        )

    @contextmanager
    def _explain(self, verb: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            cause = error.strerror or hide_passwords(str(error))
            raise StoreError(
                f"cannot {verb} the archive {self.location}: {cause}",
                hint=self._store.hint,
                code="ArchiveUnavailable",
            ) from None
