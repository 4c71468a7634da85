"""An on-disk buffer that holds predictions until the ledger has stored them.

Invariant: once `write` returns, the records survive a crash of the process or the machine, and
`segments` returns them until they are removed. Any number of spools in any number of processes may
share one folder.

A file that is being written ends in `.open`, and its writer holds a lock on it. The lock is
released when the writer dies, so an unlocked file was left by a crash and is published. This does
not rely on clocks or process IDs.
"""

import errno
import fcntl
import json
import os
import shutil
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from pydantic import TypeAdapter
from pydantic_core import to_json
from sluice_base.files import sync_path

from sluice_ledger.blocks import PredictionBlock, count_rows, expand_blocks
from sluice_ledger.errors import SpoolError
from sluice_ledger.records import Prediction

OPEN = ".jsonl.open"
SEALED = ".jsonl"
BLOCKS = ".blocks"
"""Used instead of `SEALED` for files with one block per line. Older versions ignore these files."""
_WRITING = ".open"
DAMAGED = ".damaged"
SEGMENT_BYTES = 1 << 20
_BLOCK = TypeAdapter(PredictionBlock)
Line = TypeVar("Line")


class Segment:
    """An open file of a spool, locked by this process."""

    def __init__(self, path: Path, descriptor: int) -> None:
        self.path = path
        self.size_bytes = os.fstat(descriptor).st_size
        self._descriptor = descriptor

    def append(self, lines: bytes) -> None:
        """Write the lines to disk, either completely or not at all.

        Raises:
            OSError: The write failed. The file is unchanged.
        """
        try:
            _write_all(self._descriptor, lines)
            getattr(os, "fdatasync", os.fsync)(self._descriptor)  # macOS has only fsync
        except OSError:
            os.ftruncate(self._descriptor, self.size_bytes)
            raise
        self.size_bytes += len(lines)

    def seal(self) -> None:
        """Publish the file to readers, or delete it if it is empty."""
        try:
            _publish(self.path, self.size_bytes)
        finally:
            os.close(self._descriptor)


def create_segment(folder: Path, kind: str) -> Segment:
    """Create a locked segment file whose name sorts after those of earlier segments."""
    while True:
        path = folder / f"{time.time_ns():020d}-{os.getpid()}{kind}{_WRITING}"
        segment = _try_create(path)
        if segment is not None:
            sync_path(folder)
            return segment


def publish_abandoned(path: Path) -> bool:
    """Publish a file whose writer has died. Return False if it is locked or already published."""
    try:
        descriptor = os.open(path, os.O_RDWR)
    except FileNotFoundError:
        return False
    try:
        if not try_lock(descriptor):
            return False
        _publish(path, os.fstat(descriptor).st_size)
    except FileNotFoundError:
        return False
    finally:
        os.close(descriptor)
    return True


@contextmanager
def claim_segment(path: Path) -> Iterator[bool]:
    """Yield False if another shipper is busy with a sealed segment, to save duplicate work."""
    with ExitStack() as stack:
        is_free = True
        with suppress(OSError):  # reading the segment reports the error
            is_free = try_lock(stack.enter_context(path.open("rb")).fileno())
        yield is_free


def _try_create(path: Path) -> Segment | None:
    """Return None if the name is taken or another process claimed the file before the lock."""
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_APPEND, 0o644)
    except FileExistsError:
        return None
    if try_lock(descriptor) and os.fstat(descriptor).st_nlink:
        return Segment(path, descriptor)
    os.close(descriptor)
    return None


def try_lock(descriptor: int) -> bool:
    """Lock a file until it is closed, or return False if it is already locked."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _publish(path: Path, size_bytes: int) -> None:
    if size_bytes == 0:
        path.unlink()
        return
    path.rename(path.with_name(path.name.removesuffix(_WRITING)))


def _write_all(descriptor: int, content: bytes) -> None:
    """Write all bytes. A nearly full file system accepts a part and fails on the next call."""
    view = memoryview(content)
    while view:
        view = view[os.write(descriptor, view) :]


def to_json_line(prediction: Prediction) -> bytes:
    """Encode the record as one JSON line. A line without its final newline counts as torn."""
    fields: dict[str, object] = {
        "request_id": prediction.request_id,
        "row": prediction.row,
        "deployment": prediction.deployment,
        "revision": prediction.revision,
        "prediction": prediction.prediction,
        "confidence": prediction.confidence,
        "mirrored": prediction.mirrored,
        "at": prediction.at,
    }
    if prediction.segments:
        fields["segments"] = dict(prediction.segments)
    if prediction.subject:
        fields["subject"] = prediction.subject
    if prediction.row_subject:
        fields["row_subject"] = prediction.row_subject
    return json.dumps(fields, separators=(",", ":")).encode() + b"\n"


def from_json_line(line: bytes) -> Prediction:
    """Parse one JSON line into a prediction.

    Raises:
        ValueError: The line is not JSON, or not a prediction.
    """
    fields = json.loads(line)
    if not isinstance(fields, dict):
        raise ValueError("not an object")  # noqa: TRY004 - one error for every broken line
    try:
        return Prediction(**fields)
    except TypeError as error:
        raise ValueError(str(error)) from error


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentContent:
    """The content of a segment."""

    predictions: tuple[Prediction, ...]
    torn: int = 0
    """1 if a crash truncated the last line. Its `write` call had not returned."""
    damaged: int = 0
    """Complete lines that are not valid predictions, due to disk corruption or manual edits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockContent:
    """The content of a segment of blocks. Lines are counted as in `SegmentContent`."""

    blocks: tuple[PredictionBlock, ...]
    torn: int = 0
    damaged: int = 0


class Spool:
    """A folder of segments that is safe to use from several threads and processes."""

    def __init__(
        self, folder: Path, segment_bytes: int = SEGMENT_BYTES, *, max_bytes: int = 0
    ) -> None:
        """With `max_bytes`, act as a full disk at that size, plus a sixteenth for each writer."""
        self._max_bytes = max_bytes
        self._folder = folder
        # The room is checked once per segment, which can grow to twice this size.
        self._segment_bytes = min(segment_bytes, max_bytes // 32 or segment_bytes)
        self._open: Segment | None = None
        self._lock = threading.Lock()
        self.written = threading.Event()
        """Set by each write of this object, to wake its shipper."""

    def write(self, predictions: Iterable[Prediction]) -> int:
        """Write the records to disk durably and atomically, and return how many there were.

        Raises:
            SpoolError: The write failed. Existing records are intact.
        """
        lines = [to_json_line(prediction) for prediction in predictions]
        self._write_lines(lines, SEALED)
        return len(lines)

    def write_blocks(self, blocks: Sequence[PredictionBlock]) -> int:
        """Write the blocks with the same guarantees as `write`, and return the number of rows.

        Raises:
            SpoolError: The write failed. Existing records are intact.
        """
        self._write_lines([_format_block(block) for block in blocks], BLOCKS)
        return count_rows(blocks)

    def seal(self) -> None:
        """Close the segment that this spool is writing, so that `segments` returns it.

        Raises:
            SpoolError: The file could not be renamed. It is later recovered as an abandoned file.
        """
        with self._lock:
            try:
                self._seal()
            except OSError as error:
                raise self._spool_error("close a spool file", error) from error

    def segments(self) -> tuple[Path, ...]:
        """Return the sealed segments, oldest first, including those left by crashed writers.

        Raises:
            SpoolError: The folder cannot be read.
        """
        try:
            for path in self._list_files(OPEN, BLOCKS + _WRITING):
                publish_abandoned(path)
            return self._list_files(SEALED, BLOCKS)
        except OSError as error:
            raise self._spool_error("list the spool files", error) from error

    def read(self, segment: Path) -> SegmentContent:
        """Read a segment. Corrupt lines are counted and skipped.

        A segment that another reader has already removed is empty.

        Raises:
            SpoolError: The file cannot be read.
        """
        if segment.suffix != BLOCKS:
            return parse_segment(self._read_bytes(segment))
        content = self.read_blocks(segment)
        predictions = tuple(expand_blocks(content.blocks))
        return SegmentContent(predictions=predictions, torn=content.torn, damaged=content.damaged)

    def read_blocks(self, segment: Path) -> BlockContent:
        """Read a segment whose name ends in `BLOCKS`, handling corrupt lines like `read`.

        Raises:
            SpoolError: The file cannot be read.
        """
        blocks, torn, damaged = _parse_lines(self._read_bytes(segment), _parse_block)
        return BlockContent(blocks=blocks, torn=torn, damaged=damaged)

    def remove(self, segment: Path) -> None:
        """Delete a segment if it still exists.

        Raises:
            SpoolError: The file cannot be removed.
        """
        try:
            segment.unlink(missing_ok=True)
        except OSError as error:
            raise self._spool_error(f"remove {segment.name}", error) from error

    def quarantine(self, segment: Path) -> None:
        """Keep a damaged segment for manual inspection. `segments` no longer returns it.

        Raises:
            SpoolError: The file cannot be renamed.
        """
        try:
            segment.rename(segment.with_name(segment.name + DAMAGED))
        except FileNotFoundError:
            return
        except OSError as error:
            raise self._spool_error(f"quarantine {segment.name}", error) from error

    def _list_files(self, *endings: str) -> tuple[Path, ...]:
        return tuple(sorted(one for one in self._folder.glob("*") if one.name.endswith(endings)))

    def _read_bytes(self, segment: Path) -> bytes:
        try:
            return segment.read_bytes()
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise self._spool_error(f"read {segment.name}", error) from error

    def _write_lines(self, lines: list[bytes], kind: str) -> None:
        if not lines:
            return
        with self._lock:
            try:
                self._append(b"".join(lines), kind)
            except OSError as error:
                raise self._spool_error("write", error) from error
        self.written.set()

    def _append(self, lines: bytes, kind: str) -> None:
        if self._open is not None and kind not in self._open.path.suffixes:
            self._seal()
        if self._open is None or len(lines) > self._segment_bytes:
            self._check_room(len(lines))
        if self._open is None:
            self._folder.mkdir(parents=True, exist_ok=True)
            self._open = create_segment(self._folder, kind=kind)
        try:
            self._open.append(lines)
        except OSError:
            # The end of the file may be corrupt, so the next record starts a new file.
            self._seal()
            raise
        if self._open.size_bytes >= self._segment_bytes:
            self._seal()

    def _check_room(self, size: int) -> None:
        if self._max_bytes and _measure_folder(self._folder) + size > self._max_bytes:
            raise OSError(errno.EDQUOT, f"the spool is at its limit of {self._max_bytes:,} bytes")

    def _seal(self) -> None:
        ended, self._open = self._open, None
        if ended is not None:
            ended.seal()

    def _spool_error(self, verb: str, error: OSError) -> SpoolError:
        return SpoolError(
            f"{self._folder}: cannot {verb}: {error.strerror or error}"
            f" ({_free_bytes(self._folder)} bytes free); existing records are intact",
            hint="restore the ledger, or raise SLUICE_SPOOL_SIZE"
            if error.errno == errno.EDQUOT
            else "free up disk space or use another spool directory",
            code="SpoolFailed",
        )


def parse_segment(text: bytes) -> SegmentContent:
    """Return the records in the bytes of a segment."""
    predictions, torn, damaged = _parse_lines(text, from_json_line)
    return SegmentContent(predictions=predictions, torn=torn, damaged=damaged)


def _format_block(block: PredictionBlock) -> bytes:
    unset = set() if block.segments or block.subject else {"segments", "subject"}
    return to_json(block, exclude=unset if block.row_subjects else {*unset, "row_subjects"}) + b"\n"


def _parse_block(line: bytes) -> PredictionBlock:
    return _BLOCK.validate_json(line, strict=True)


def _parse_lines(text: bytes, parse: Callable[[bytes], Line]) -> tuple[tuple[Line, ...], int, int]:
    """Return the parsed valid lines, and the numbers of torn and damaged lines."""
    *lines, tail = text.split(b"\n")
    parsed = []
    damaged = 0
    for line in lines:
        try:
            parsed.append(parse(line))
        except ValueError:
            damaged += 1
    return tuple(parsed), int(bool(tail)), damaged


def _measure_folder(folder: Path) -> int:
    """Return the allocated bytes, which the kubelet compares with the limit of a volume."""
    total = 0
    with suppress(FileNotFoundError), os.scandir(folder) as entries:
        for entry in entries:
            with suppress(FileNotFoundError):  # delivered meanwhile
                total += max(entry.stat().st_blocks * 512, entry.stat().st_size)
    return total


def _free_bytes(folder: Path) -> int | str:
    existing = next((p for p in (folder, *folder.parents) if p.exists()), folder)
    try:
        return shutil.disk_usage(existing).free
    except OSError:
        return "unknown"
