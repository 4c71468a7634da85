"""Counts the predictions that were served but will never reach the ledger.

Predictions are dropped when the disk is full, so a server allocates a file for its count in
advance, and overwrites it in place. It holds a lock on that file. An unlocked file was left by a
server that has ended, and any other server takes it over or reports it. Each count is a running
total with its own ID, so a repeated report changes nothing.

A request must not wait for that file. The count of what a kill would lose is therefore also in
shared memory, which outlives the process and its container.
"""

import logging
import math
import mmap
import os
import secrets
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from pydantic import BaseModel, ConfigDict, TypeAdapter, ValidationError

from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.monitoring import DocumentKey, DocumentKind, MonitoringStore
from sluice_ledger.own_documents import parse_document
from sluice_ledger.spool import try_lock

MAX_SOURCES: Final = 200
"""How many of a deployment's latest counts the ledger can recognize when they are repeated."""
SWEEP_SECONDS: Final = 10.0
"""How often a server looks for the files of servers that have ended."""
_SUFFIX: Final = ".dropped"
_FILE_BYTES: Final = 4096
_ATTEMPTS: Final = 10
_MEMORY: Final = Path("/dev/shm")  # noqa: S108 - the names are random. macOS has no such folder
_COUNT_BYTES: Final = 8
logger = logging.getLogger(__name__)


class Drop(BaseModel):
    """All predictions that one process has dropped for one deployment."""

    model_config = ConfigDict(frozen=True)

    source: str
    deployment: str
    rows: int = 0
    at: float = 0.0
    """The time of the latest drop, in seconds since the epoch."""


_DROPS: Final = TypeAdapter(tuple[Drop, ...])


class DroppedPredictions(BaseModel):
    """The body of a document of the kind `dropped`."""

    model_config = ConfigDict(frozen=True)

    rows: int = 0
    at: float = 0.0
    sources: dict[str, int] = {}
    """The rows that each source has reported, with the latest report last."""


def read_drops(store: MonitoringStore, deployment: str) -> DroppedPredictions:
    """Return what the servers of a deployment have reported."""
    found = store.get_document(_locate(deployment))
    return parse_document(DroppedPredictions, found.body if found else None)


def report_drop(store: MonitoringStore, drop: Drop) -> None:
    """Add the part of a count that the ledger does not have yet.

    Raises:
        StoreError: The count was not stored. A retry may help.
    """
    key = _locate(drop.deployment)
    for _ in range(_ATTEMPTS):
        found = store.get_document(key)
        known = parse_document(DroppedPredictions, found.body if found else None)
        sources = dict(known.sources)
        if (new := drop.rows - sources.pop(drop.source, 0)) <= 0:
            return
        kept = dict([*sources.items(), (drop.source, drop.rows)][-MAX_SOURCES:])
        body = DroppedPredictions(rows=known.rows + new, at=max(known.at, drop.at), sources=kept)
        if store.put_document(key, body.model_dump_json(), found.version if found else 0):
            return
    raise StoreError("other servers are reporting dropped predictions", code="DatabaseFailed")


def _locate(deployment: str) -> DocumentKey:
    return DocumentKey(kind=DocumentKind.DROPPED, deployment=deployment, name="predictions")


def _locate_memory(drop: Drop) -> Path:
    return _MEMORY / f"sluice-{Path(drop.source).name}{_SUFFIX}"


def _open_memory(drop: Drop) -> mmap.mmap | None:
    with suppress(OSError), _locate_memory(drop).open("x+b", buffering=0) as file:
        file.write(bytes(_COUNT_BYTES))  # allocates it, so that no later access can fail
        return mmap.mmap(file.fileno(), _COUNT_BYTES)
    return None


def _add_last_count(drop: Drop) -> Drop:
    with suppress(OSError):
        if count := _locate_memory(drop).read_bytes():
            rows = int.from_bytes(count)
            return drop.model_copy(update={"rows": rows, "at": time.time()})
    return drop


class _CountFile:
    """A file of counts that this process has locked."""

    def __init__(self, path: Path, flags: int = 0) -> None:
        self.path = path
        self._descriptor = os.open(path, os.O_RDWR | flags, 0o644)
        if not (try_lock(self._descriptor) and os.fstat(self._descriptor).st_nlink):
            self.close()
            raise BlockingIOError(path)

    def read(self) -> tuple[Drop, ...]:
        """Return the counts of servers that have ended, and move them out of shared memory."""
        stored: tuple[Drop, ...] = ()
        with suppress(OSError, ValidationError):  # empty, if the disk was full from the start
            stored = _DROPS.validate_json(os.pread(self._descriptor, self._measure(), 0))
        drops = tuple(one for one in map(_add_last_count, stored) if one.rows)
        with suppress(OSError):
            if drops != stored:
                self.write(drops)
            for one in stored:
                _locate_memory(one).unlink(missing_ok=True)
        return drops

    def write(self, drops: Sequence[Drop]) -> None:
        text = _DROPS.dump_json(tuple(drops))
        os.pwrite(self._descriptor, text.ljust(max(self._measure(), _FILE_BYTES)), 0)

    def close(self) -> None:
        os.close(self._descriptor)

    def _measure(self) -> int:
        return os.fstat(self._descriptor).st_size


class DropCounter:
    """The count of one model server. It is thread-safe, and never raises."""

    def __init__(self, folder: Path, deployment: str) -> None:
        self._folder = folder
        self._own = Drop(source=secrets.token_hex(8), deployment=deployment)
        self._reported = self._waiting = self._queued = 0
        self._memory = _open_memory(self._own)
        self._inherited: tuple[Drop, ...] = ()
        self._file: _CountFile | None = None
        self._saved: tuple[Drop, ...] | None = None
        self._swept = -math.inf
        self._is_closed = self._has_warned = False
        self._count_lock, self._file_lock = threading.Lock(), threading.Lock()

    @property
    def has_unreported(self) -> bool:
        """Whether the ledger lacks a count that this server has."""
        return bool(self._inherited) or self._own.rows > self._reported

    def add(self, rows: int) -> None:
        """Count dropped rows, without waiting for the disk."""
        with self._count_lock:
            self._own = self._count_more(rows)
        self.queue(0)

    def queue(self, change: int) -> None:
        """Count the rows that enter or leave the server's memory, without a system call."""
        with self._count_lock:
            self._queued += change
            if self._memory is not None:
                self._memory[:] = (self._own.rows + self._queued).to_bytes(_COUNT_BYTES)

    def save(self, waiting: int | None = None) -> None:
        """Write the count to disk, including `waiting` rows that a kill would lose."""
        with self._file_lock, suppress(OSError):  # the next call tries again
            self._waiting = self._waiting if waiting is None else waiting
            if self._is_closed:
                return
            self._file = self._file or self._open()
            drops = (*self._inherited, self._count_more(self._waiting))
            if drops != self._saved:
                self._file.write(drops)
                self._saved = drops

    def report(self, store: MonitoringStore) -> None:
        """Send all counts that are due. After a failure, the next call sends them again."""
        try:
            self._report(store)
        except (LedgerError, OSError) as error:
            if not self._has_warned:
                logger.warning("Cannot report dropped predictions, will retry: %s", error)
            self._has_warned = True
        self.save()

    def close(self) -> None:
        """Leave the file to another server, or delete it if the ledger has all its counts."""
        self.save(0)
        with self._file_lock:
            file, self._file, self._is_closed = self._file, None, True
        with suppress(OSError):
            _locate_memory(self._own).unlink()
        if file is not None:
            with closing(file), suppress(OSError):
                if not self.has_unreported:
                    file.path.unlink()

    def _count_more(self, rows: int) -> Drop:
        own = self._own
        return own.model_copy(update={"rows": own.rows + rows, "at": time.time()}) if rows else own

    def _report(self, store: MonitoringStore) -> None:
        if (own := self._own).rows > self._reported:
            report_drop(store, own)
            self._reported = own.rows
        while self._inherited:
            report_drop(store, self._inherited[0])
            self._inherited = self._inherited[1:]
        if time.monotonic() - self._swept >= SWEEP_SECONDS:
            self._sweep(store)
            self._swept = time.monotonic()

    def _sweep(self, store: MonitoringStore) -> None:
        """Report and empty the abandoned files. They stay for servers that start on a full disk."""
        for file in self._lock_abandoned():
            with closing(file):
                for drop in (drops := file.read()):
                    report_drop(store, drop)
                if drops:
                    file.write(())

    def _open(self) -> _CountFile:
        if file := next(self._lock_abandoned(), None):
            self._inherited = file.read()
            return file
        self._folder.mkdir(parents=True, exist_ok=True)
        return _CountFile(self._folder / f"{self._own.source}{_SUFFIX}", os.O_CREAT)

    def _lock_abandoned(self) -> Iterator[_CountFile]:
        for path in self._folder.glob(f"*{_SUFFIX}"):
            with suppress(OSError):  # its server is running, or has deleted it
                yield _CountFile(path)
