"""Overwrites the unused bytes of a SQLite file with zeros, while other processes write to it.

SQLite leaves copies of the rows that it moves between pages, even with `secure_delete`. Its only
remedy is `VACUUM`, which blocks writers until it has rewritten the whole file.

Invariant: the file is changed only under the writer lock and after a complete checkpoint, so no one
else writes to it. No byte in use changes, so neither a reader nor a crash can notice.

Invariant: a checkpoint starts only during another transaction, or right after a commit. Before
SQLite 3.51.3, it can corrupt the file if a writer restarts a fully copied log at the same moment.

`purge` runs this module as a program, because closing the file releases all of a process's locks on
it. The exit status is a SQLite result code.

Source: sqlite.org/fileformat2.html, sections 1.3 to 1.8 and 4.1, and `walCheckpoint` in wal.c.
"""

import fcntl
import os
import sqlite3
import struct
import subprocess
import sys
import time
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from pathlib import Path
from typing import Final

STEP_SECONDS: Final = 0.15
"""How long one step works or waits while it holds the writer lock."""
PAUSE_SECONDS: Final = 0.11
"""Lets other writers take the lock. SQLite's busy handler tries every 0.1 seconds."""
_POLL_SECONDS: Final = 0.005
_BEGIN_READ: Final = "BEGIN; PRAGMA user_version"
_MAX_PAGES: Final = 2 << 24
"""Up to here, a page that starts with a page number cannot be mistaken for a b-tree page."""
_LOCK_BYTE: Final = 1 << 30
_TABLE_NODE, _TABLE_LEAF = 5, 13
_HEADER_BYTES: Final = {2: 12, _TABLE_NODE: 12, 10: 8, _TABLE_LEAF: 8}
"""The size of the header, for each type of b-tree page."""
_LOG_HEADER_BYTES, _FRAME_HEADER_BYTES = 32, 24
_MORE: Final = 0x80
"""The bit that marks all but the last byte of a variable-length integer."""


class _Pages:
    """The file during one step."""

    def __init__(self, file: int, total: int) -> None:
        header = os.pread(file, 100, 0)
        size, reserved, trunk, has_map = struct.unpack_from(">16xH2xB11xI16xI", header)
        self._file, self._total, self._has_map = file, total, bool(has_map)
        self._size: int = size if size > 1 else 1 << 16
        self._usable: int = self._size - reserved
        self._free = dict[int, int]()
        """The number of bytes in use in each free page."""
        while trunk:
            self._require(trunk not in self._free, trunk)
            following, leaves = struct.unpack_from(">II", page := self._read(trunk))
            self._free |= dict.fromkeys(struct.unpack_from(f">{leaves}I", page, 8), 0)
            self._free[trunk], trunk = 8 + 4 * leaves, following

    def scrub_some(self, pending: set[int]) -> None:
        """Scrub and remove as many of the pages as fit into one step."""
        end = time.monotonic() + STEP_SECONDS
        while pending and time.monotonic() < end:
            self._scrub(pending.pop())

    def _scrub(self, number: int) -> None:
        """Overwrite the unused bytes of a page, and those of its rows' overflow pages."""
        if not 1 < number <= self._total or self._is_special(number):  # page 1 has only the schema
            return
        page = self._read(number)
        if number in self._free:
            self._zero(number, page, [(self._free[number], self._usable)])
        elif start := _HEADER_BYTES.get(page[0]):
            cells = struct.unpack_from(f">{int.from_bytes(page[3:5])}H", page, start)
            self._zero(number, page, list(self._list_gaps(number, page, start, cells)))
            if page[0] != _TABLE_NODE:
                # A payload that is too large for its page needs several bytes for its size.
                sizes = page[start - 8 :]
                for cell in [one for one in cells if sizes[one] > _MORE]:
                    self._scrub_overflow(page, cell + start - 8)

    def _is_special(self, number: int) -> bool:
        """Return whether this is the lock-byte page or a page of the pointer map."""
        lock = _LOCK_BYTE // self._size + 1
        own_map = number - (number - 2) % (self._usable // 5 + 1)
        return number == lock or (self._has_map and number == own_map + (own_map == lock))

    def _list_gaps(
        self, number: int, page: bytes, start: int, cells: tuple[int, ...]
    ) -> Iterator[tuple[int, int]]:
        block, content = struct.unpack_from(">xH2xH", page)
        start, end = start + 2 * len(cells), content or 1 << 16
        self._require(start <= end <= min(cells, default=self._usable), number)
        yield start, end
        while block:
            following, size = struct.unpack_from(">HH", page, block)
            self._require(end <= block < block + size <= self._usable, number)
            yield block + 4, (end := block + size)
            block = following

    def _scrub_overflow(self, page: bytes, place: int) -> None:
        size, place = _parse_integer(page, place)
        most, room = (self._usable - 12) * 64 // 255 - 23, self._usable - 4
        if page[0] == _TABLE_LEAF:
            most, place = self._usable - 35, _parse_integer(page, place)[1]
        if size <= most:
            return
        least = (self._usable - 12) * 32 // 255 - 23
        local = least + (size - least) % room
        local = local if local <= most else least
        number, (full, rest) = int.from_bytes(page[place + local :][:4]), divmod(size - local, room)
        if rest:
            for _ in range(full):
                number = int.from_bytes(self._read(number)[:4])
            self._require(not any((last := self._read(number))[:4]), number)
            self._zero(number, last, [(4 + rest, self._usable)])

    def _read(self, number: int) -> bytes:
        self._require(1 < number <= self._total, number)
        return os.pread(self._file, self._size, (number - 1) * self._size).ljust(self._size, b"\0")

    def _zero(self, number: int, page: bytes, gaps: list[tuple[int, int]]) -> None:
        for start, end in gaps:
            if page[start:end] != (zeros := bytes(end - start)):
                os.pwrite(self._file, zeros, (number - 1) * self._size + start)

    @staticmethod
    def _require(is_valid: bool, number: int) -> None:
        if not is_valid:
            raise _build_error(sqlite3.SQLITE_CORRUPT, f"page {number} is malformed")


class _Log:
    """The write-ahead log, which starts again with other salts after a complete checkpoint."""

    def __init__(self, path: Path) -> None:
        self._path, self._salts = Path(f"{path}-wal"), b""
        self.known = 0
        """The number of committed frames that have been listed."""

    def list_new_pages(self) -> Iterator[int]:
        """Yield the page numbers of the other frames."""
        with self._path.open("rb", buffering=0) as log:
            header = log.read(_LOG_HEADER_BYTES)
            if self._salts != (salts := header[16:24]):
                self._salts, self.known = salts, 0
            size = _FRAME_HEADER_BYTES + int.from_bytes(header[8:12])
            for place in count(_LOG_HEADER_BYTES + self.known * size, size):
                frame = os.pread(log.fileno(), _FRAME_HEADER_BYTES, place)
                if not frame or frame[8:16] != salts:
                    return
                yield int.from_bytes(frame[:4])


def purge(path: Path, patience: float) -> None:
    """Release or overwrite the unused space of a file in WAL mode, and empty its log.

    Raises:
        sqlite3.Error: Another transaction stayed open for `patience` seconds, or SQLite failed.
    """
    command = [sys.executable, "-IS", __file__, str(path), str(patience)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise _build_error(max(done.returncode, 0), done.stderr or "interrupted")


def scrub(path: Path, patience: float) -> None:
    """Do the work of `purge`, in a process that has no other connection to the file."""
    with ExitStack() as stack:
        stack.callback(os.close, folder := os.open(path.parent, os.O_RDONLY))
        fcntl.flock(folder, fcntl.LOCK_EX)  # two runs would block each other's checkpoints
        stack.callback(os.close, file := os.open(path, os.O_RDWR))  # closed after the connections
        writer, reader = (
            stack.enter_context(closing(sqlite3.connect(path, one, isolation_level=None)))
            for one in (patience, STEP_SECONDS)
        )
        for one in (writer, reader):
            one.executescript("PRAGMA synchronous = FULL; PRAGMA checkpoint_fullfsync = ON")
        _empty_log(writer, reader, patience)
        _release_pages(writer)
        if _get(writer, "page_count") < _MAX_PAGES:
            _scrub_pages(path, file, writer, reader, patience)
        else:
            writer.execute("VACUUM")
        _empty_log(writer, reader, patience)


def _build_error(code: int, message: str) -> sqlite3.Error:
    """Return an error with one of SQLite's result codes."""
    error = sqlite3.OperationalError(message)
    error.sqlite_errorcode = code
    return error


def _scrub_pages(
    path: Path, file: int, writer: sqlite3.Connection, reader: sqlite3.Connection, patience: float
) -> None:
    first = _get(writer, "page_count")  # listing a large file's pages takes too long for a step
    pending, log, deadline = set(range(1, first + 1)), _Log(path), time.monotonic() + patience
    for step in count():
        with _lock(writer):
            reader.rollback()
            total = _get(writer, "page_count")
            pending.update(() if step else range(first, total + 1))
            # A writer can move an unvisited page to the place of a visited one.
            pending.update(log.list_new_pages())
            if total < _MAX_PAGES and (frames := _checkpoint(reader)) is not None:
                log.known = frames
                _Pages(file, total).scrub_some(pending)
                deadline = time.monotonic() + patience
            if not pending:  # any commit makes other connections discard their cached pages
                _touch(writer)
                break
            # An open read keeps all changes in the log until the next step.
            reader.executescript(_BEGIN_READ)
        _check_deadline(deadline)
        os.fsync(file)
        time.sleep(PAUSE_SECONDS)
    os.fsync(file)


def _release_pages(writer: sqlite3.Connection) -> None:
    """Shrink the file by its free pages, if it was created with `auto_vacuum`."""
    while _get(writer, "auto_vacuum") and _get(writer, "freelist_count"):
        with _lock(writer):
            end = time.monotonic() + STEP_SECONDS
            while _get(writer, "freelist_count") and time.monotonic() < end:
                writer.execute("PRAGMA incremental_vacuum(1)").fetchall()
        time.sleep(PAUSE_SECONDS)


@contextmanager
def _lock(writer: sqlite3.Connection) -> Generator[None]:
    writer.execute("BEGIN IMMEDIATE")
    with writer:
        yield


def _checkpoint(connection: sqlite3.Connection) -> int | None:
    """Copy the log to the file, and return its frames, or None if a reader needs earlier pages."""
    end = time.monotonic() + STEP_SECONDS
    while time.monotonic() < end:
        is_busy, frames, copied = connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
        if not is_busy and frames == copied:
            return int(frames)
        time.sleep(_POLL_SECONDS)
    return None


def _empty_log(writer: sqlite3.Connection, reader: sqlite3.Connection, patience: float) -> None:
    """Truncate the log. That blocks writers, so most pages are copied first and waits are short."""
    deadline = time.monotonic() + patience
    while True:
        writer.executescript(_BEGIN_READ)
        _get(reader, "wal_checkpoint(PASSIVE)")
        writer.rollback()
        with _lock(writer):
            _touch(writer)
        if not _get(reader, "wal_checkpoint(TRUNCATE)"):
            return
        _check_deadline(deadline)
        time.sleep(PAUSE_SECONDS)


def _touch(writer: sqlite3.Connection) -> None:
    """Add a page to the log without changing any content."""
    writer.execute(f"PRAGMA user_version = {_get(writer, 'user_version')}")


def _parse_integer(page: bytes, place: int) -> tuple[int, int]:
    """Return a variable-length integer, and the place after it."""
    value = 0
    for end in range(place, place + 8):
        value = value << 7 | page[end] % _MORE
        if page[end] < _MORE:
            return value, end + 1
    return value << 8 | page[place + 8], place + 9


def _check_deadline(deadline: float) -> None:
    if time.monotonic() > deadline:
        raise _build_error(sqlite3.SQLITE_BUSY, "another process has an open transaction")


def _get(connection: sqlite3.Connection, pragma: str) -> int:
    return int(connection.execute(f"PRAGMA {pragma}").fetchall()[0][0])


if __name__ == "__main__":
    try:
        scrub(Path(sys.argv[1]).resolve(), float(sys.argv[2]))
    except (sqlite3.Error, OSError, struct.error, IndexError) as error:
        sys.stderr.write(str(error))
        sys.exit(getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) & 0xFF)
