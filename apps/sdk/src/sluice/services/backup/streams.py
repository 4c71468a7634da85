"""Streams that count and hash backup data without holding it all in memory."""

import hashlib
import io
import time
from collections.abc import Callable
from typing import Any, Final, Protocol

from sluice_base.text import format_size
from typing_extensions import override

BLOCK_BYTES: Final = 1 << 20
PROGRESS_SECONDS: Final = 5.0
Report = Callable[[str], None]
"""A callback that receives one line of progress."""


class Readable(Protocol):
    """A source of bytes."""

    def read(self, size: int, /) -> bytes:
        """Read up to `size` bytes. The result is empty at the end of the stream."""
        ...


class Writable(Protocol):
    """A sink of bytes."""

    def write(self, block: bytes, /) -> object:
        """Write the whole block."""
        ...


def copy(source: Readable, target: Writable) -> None:
    """Copy a stream block by block."""
    while block := source.read(BLOCK_BYTES):
        target.write(block)


class Meter:
    """Tracks the size and SHA-256 of a stream, and reports progress periodically."""

    def __init__(self, title: str = "", report: Report = lambda _line: None) -> None:
        self.size = 0
        self._digest = hashlib.sha256()
        self._title, self._report = title, report
        self._reported_at = time.monotonic()

    @property
    def sha256(self) -> str:
        """The hexadecimal digest of the data so far."""
        return self._digest.hexdigest()

    def write(self, block: bytes, /) -> None:
        """Count a block."""
        self.size += len(block)
        self._digest.update(block)
        if time.monotonic() - self._reported_at >= PROGRESS_SECONDS:
            self._reported_at = time.monotonic()
            self._report(f"{self._title}: {format_size(self.size)} so far")


class MeteredWriter(io.RawIOBase):
    """Writes through a meter."""

    def __init__(self, target: Writable, meter: Meter) -> None:
        self._target, self._meter = target, meter

    @override
    def write(self, block: Any, /) -> int:
        self._meter.write(block)
        self._target.write(block)
        return len(block)


class MeteredReader(io.RawIOBase):
    """Reads through a meter. `at_end` may raise, so that corruption is not mistaken for EOF."""

    def __init__(self, source: Readable, meter: Meter, at_end: Callable[[], None]) -> None:
        self._source, self._meter, self._at_end = source, meter, at_end

    @override
    def readable(self) -> bool:
        return True

    @override
    def readinto(self, buffer: Any, /) -> int:
        block = self._source.read(len(buffer))
        if not block:
            self._at_end()
        self._meter.write(block)
        buffer[: len(block)] = block
        return len(block)
