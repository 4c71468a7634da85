"""The list of erased keys, which keeps fills from restoring them. It stores only their hashes."""

import hashlib
import secrets
from collections.abc import Callable

from sluice_features.online.backend import STATUS, Backend
from sluice_features.online.keys import KEY_TYPES, SEPARATOR, encode_part, parse_part
from sluice_features.online.status import ViewStatus

TABLE = "erased"
"""Its status is a random version, which changes with every erasure."""
_HASH_SIZE = hashlib.sha256().digest_size


class Erasures:
    """A set of erased values, each of a named key column."""

    def __init__(self, marks: set[bytes], version: bytes | None = None) -> None:
        self.version = version
        self.marks = marks
        self._columns = {mark[:-_HASH_SIZE] for mark in marks}

    @classmethod
    def load(cls, backend: Backend) -> "Erasures":
        """Read all erasures. The version is read first, so it is never newer than they are."""
        ((version,),) = backend.get([(TABLE, [STATUS])])
        marks = {mark for batch in backend.scan(TABLE) for mark in batch} - {STATUS}
        return cls(marks, version)

    @classmethod
    def parse(cls, name: str, *texts: str) -> "Erasures":
        """Return the erasure of some values, for every key type in which each text is valid."""
        values = [(kind, parse_part(kind, text)) for kind in KEY_TYPES for text in texts]
        return cls(
            {
                _label(name, kind) + hashlib.sha256(encode_part(kind, value)).digest()
                for kind, value in values
                if value is not None
            }
        )

    def save(self, backend: Backend) -> None:
        """Add these erasures to the store."""
        values = [secrets.token_bytes(16)] + [b""] * len(self.marks)
        backend.put(TABLE, [STATUS, *self.marks], values)

    def is_saved(self, backend: Backend) -> bool:
        """Return whether the store has all of these erasures."""
        return None not in backend.get([(TABLE, list(self.marks))])[0]

    def remove(self, backend: Backend) -> bool:
        """Remove these erasures from the store, and return whether it had any of them."""
        return backend.delete(TABLE, list(self.marks)) > 0

    def build_filter(self, view: ViewStatus) -> Callable[[bytes], bool] | None:
        """Return a test for the erased fields of a view, or None if no erasure concerns it."""
        columns = [key.column for key in view.spec.keys]
        labels = {
            (columns.index(key.column), label)
            for key in view.named_keys
            for name in (key.name, key.column)
            if (label := _label(name, view.spec.types[key.column])) in self._columns
        }

        def is_erased(field: bytes) -> bool:
            parts = field.split(SEPARATOR)
            return not field.startswith(STATUS) and any(
                label + hashlib.sha256(parts[index]).digest() in self.marks
                for index, label in labels
            )

        return is_erased if labels else None

    def apply(self, backend: Backend, view: ViewStatus, table: str) -> int:
        """Delete the erased keys from a table of a view, and return how many it had."""
        is_erased = self.build_filter(view)
        if is_erased is None:
            return 0
        batches = (list(filter(is_erased, batch)) for batch in backend.scan(table))
        return sum(backend.delete(table, batch) for batch in batches if batch)


def _label(name: str, kind: str) -> bytes:
    return f"{kind}:{name}:".encode()
