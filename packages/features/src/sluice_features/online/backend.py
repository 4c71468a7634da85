"""What the online store needs from a database: named tables that map bytes to bytes.

The copy of a view is one table, which also holds its status. A database therefore cannot lose or
evict values and keep a status that describes them.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol

from sluice_features.errors import FeatureError

STATUS = b"\xff"
"""The field of a table's status. No key has this form, because it is not valid UTF-8."""
VIEW_PREFIX = "view:"
"""Followed by a digest, it names the table that model servers read."""
FILL_PREFIX = "fill:"
"""Followed by a digest and a random suffix, it names the table that a running fill writes."""
SIZE_PREFIX = "size:"
"""Followed by a digest, it names the table with the recent sizes of a view's source."""


class Change(NamedTuple):
    """The fields to write to a table, including its status, and those to delete from it first."""

    values: dict[bytes, bytes]
    deleted: list[bytes]


class Backend(Protocol):
    """A database. It is safe to use from several threads, and raises only `StoreError`."""

    address: str
    """The URL without credentials or options."""

    def get(self, requests: Sequence[tuple[str, Sequence[bytes]]]) -> list[list[bytes | None]]:
        """Read fields of several tables in one round trip. Each table is read atomically."""

    def put(self, table: str, fields: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Write fields atomically, and create the table if it does not exist."""

    def delete(self, table: str, fields: Sequence[bytes]) -> int:
        """Delete fields, and return how many of them existed."""

    def scan(self, table: str) -> Iterator[list[bytes]]:
        """Yield a table's fields in batches. A field may be yielded more than once."""

    def count(self, table: str) -> int:
        """Return the number of fields."""

    def list_tables(self, prefix: str) -> list[str]:
        """Return the sorted names that begin with a prefix."""

    def drop(self, table: str) -> None:
        """Delete a table if it exists."""

    def replace(
        self, table: str, staged: str, size: int, expected: Mapping[str, bytes | None]
    ) -> bool:
        """Rename `staged` to `table` atomically, and return whether that happened.

        It happens only if `staged` has `size` fields, and each table in `expected` has that status.
        """

    def update(self, table: str, change: Change, expected: Mapping[str, bytes | None]) -> bool:
        """Change a table atomically if each table in `expected` has that status. Return if so."""

    def purge(self) -> None:
        """Rewrite the database's files, so that they no longer contain deleted fields."""

    def find_risks(self) -> list[str]:
        """Describe the settings of the database that can lose data."""

    def close(self) -> None:
        """Close the connections."""


class StoreError(FeatureError):
    """The store rejected an operation, and a retry will not help."""


class StoreUnavailableError(StoreError):
    """The store cannot be reached, or did not respond in time."""


class ViewNotFilledError(StoreError):
    """The store has no copy of a view. It was never filled, or it was deleted or evicted."""
