"""Detects changes in a folder of objects by polling."""

import logging
from collections.abc import Iterator, Sequence

from sluice_core.errors import DamagedError
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import Kind, Object, resource_version

from sluice_operator.kube.folder import FolderApiServer, Key

Signature = tuple[int, int, int]
"""A file's inode, modification time and size. Every write changes it."""
_UNREAD: Signature = (0, 0, 0)
"""The signature of an unreadable file, which makes the next poll retry it."""
Change = tuple[Kind, str, Object]
"""The kind, the event (`ADDED`, `MODIFIED` or `DELETED`) and the object's last known state."""

_log = logging.getLogger(__name__)


class FolderWatch:
    """Polls the files, and reads those that have changed."""

    def __init__(self, cluster: FolderApiServer, kinds: Sequence[Kind]) -> None:
        self._cluster = cluster
        self._kinds = kinds
        self._signatures: dict[tuple[Kind, Key], Signature] = {}
        self._bodies: dict[tuple[Kind, Key], Object] = {}
        self._removed_at: dict[tuple[Kind, Key], int] = {}
        """The version at which each object was deleted, in case its file is put back."""
        self._refused: dict[tuple[Kind, Key], str] = {}
        """The last logged read error of each file."""

    def find_problem(self, kind: Kind) -> str:
        """Return why a file of this kind could not be read in the last poll, or ""."""
        return next((text for (own, _), text in self._refused.items() if own == kind), "")

    def poll(self) -> Iterator[Change]:
        """Yield every change. An object with a damaged or unreadable file keeps its last state."""
        for kind in self._kinds:
            there = set()
            for key in self._cluster.keys(kind):
                signature = self._signature(kind, key)
                if signature is None:
                    continue
                there.add(key)
                if self._signatures.get((kind, key)) != signature:
                    self._signatures[kind, key] = signature
                    yield from self._read(kind, key)
            yield from self._removed(kind, there)

    def _signature(self, kind: Kind, key: Key) -> Signature | None:
        try:
            found = self._cluster.path(kind, key).stat()
        except FileNotFoundError:
            return None
        return found.st_ino, found.st_mtime_ns, found.st_size

    def _read(self, kind: Kind, key: Key) -> Iterator[Change]:
        known = self._bodies.get((kind, key))
        try:
            body = self._read_newest(kind, key, known)
        except DamagedError as error:
            _log.error("%s", error)
            self._refused[kind, key] = str(error)
            return
        except UnavailableError as error:
            self._signatures[kind, key] = _UNREAD
            if self._refused.get((kind, key)) != str(error):
                _log.error("%s", error)
            self._refused[kind, key] = str(error)
            return
        self._refused.pop((kind, key), None)
        if body is None:
            return
        self._bodies[kind, key] = body
        if known is not None and known["metadata"]["uid"] != body["metadata"]["uid"]:
            yield kind, "DELETED", known
            known = None
        yield kind, "MODIFIED" if known else "ADDED", body

    def _read_newest(self, kind: Kind, key: Key, known: Object | None) -> Object | None:
        """Read an object. A manual edit gets a new version, or it would look outdated.

        Raises:
            DamagedError: The file is damaged.
            UnavailableError: The file cannot be read, or the version cannot be written.
        """
        body = self._cluster.get(kind, *key)
        if body is None or body == known:
            return body
        newest = resource_version(known) if known else self._removed_at.get((kind, key), -1)
        if resource_version(body) > newest:
            return body
        is_same = known is not None and known["metadata"]["uid"] == body["metadata"]["uid"]
        return self._cluster.accept_edit(kind, key, known if is_same else None)

    def _removed(self, kind: Kind, there: set[Key]) -> Iterator[Change]:
        for other, key in tuple(self._signatures):
            if other == kind and key not in there:
                del self._signatures[kind, key]
                self._refused.pop((kind, key), None)
                last = self._bodies.pop((kind, key), None)
                if last is not None:
                    self._removed_at[kind, key] = version = self._cluster.version
                    metadata = last["metadata"] | {"resourceVersion": str(version)}
                    yield kind, "DELETED", {**last, "metadata": metadata}
