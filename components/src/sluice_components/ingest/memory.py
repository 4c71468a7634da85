"""Estimate whether a table can fit in memory before reading it."""

import contextlib
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq

from sluice_components.errors import SourceError
from sluice_components.plural import format_count
from sluice_components.table.file import TableFile, find_type, format_size, read_head
from sluice_components.table.format import FileType

PROC: Final = Path("/proc")
_CELL_BYTES: Final = 40
"""A lower bound on the bytes per cell in the most memory-intensive step. Validation takes 56 for
small integers and 78 with dates, measured on 0.8 and 1.5 million rows."""
_HEAD_BYTES: Final = 2**16


class _GroupVersion(NamedTuple):
    """The files in which one cgroup version reports memory limits and usage."""

    listed: str
    """The pattern of this version's line in `/proc/self/cgroup`."""
    folder: str
    limit: str
    used: str
    cached: str
    """The `memory.stat` key for the file cache that the kernel can reclaim."""


_GROUP_VERSIONS: Final = (
    _GroupVersion(r"^0::/(.*)$", "", "memory.max", "memory.current", "inactive_file"),
    _GroupVersion(
        r"^\d+:(?:.*,)?memory(?:,.*)?:/(.*)$",
        "memory",
        "memory.limit_in_bytes",
        "memory.usage_in_bytes",
        "total_inactive_file",
    ),
)


def require_memory(files: Sequence[TableFile], columns: int) -> None:
    """Reject a table that is too large for this machine, whatever its columns contain.

    Args:
        files: The files of the table.
        columns: The number of columns to read.

    Raises:
        SourceError: The table needs more memory than is free.
    """
    free = find_free_memory()
    rows = sum(_estimate_rows(file) for file in files)
    needed = rows * columns * _CELL_BYTES
    if needed > free:
        raise SourceError(
            f"{files[0].name}: not enough memory: about {rows:,} rows of "
            f"{format_count(columns, 'column')} need at least {format_size(needed)}, but only "
            f"{format_size(free)} is free; remove unneeded columns from `schema`, read fewer "
            "rows, or use a machine with more memory",
            code="InsufficientMemory",
        )


def find_free_memory() -> int:
    """Return the bytes that this process can still allocate."""
    return min(_iter_free())


def _iter_free() -> Iterator[int]:
    """Yield the free memory under the limits of the machine, `ulimit -v` and the container."""
    try:
        known = dict(re.findall(r"(\w+): +(\d+) kB", (PROC / "meminfo").read_text()))
        yield 1024 * (int(known["MemAvailable"]) + int(known["SwapFree"]))
    except OSError:  # macOS compresses and swaps other programs on demand, so all memory counts
        yield os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    with contextlib.suppress(OSError):
        limit = re.search(r"Max address space +(\d+)", (PROC / "self/limits").read_text())
        pages = int((PROC / "self/statm").read_text().split()[0])
        if limit is not None:
            yield max(0, int(limit[1]) - pages * os.sysconf("SC_PAGE_SIZE"))
    with contextlib.suppress(OSError):
        groups = (PROC / "self/cgroup").read_text()
        yield from iter_group_room(groups, Path("/sys/fs/cgroup"))


def iter_group_room(groups: str, mounted: Path) -> Iterator[int]:
    """Yield the free memory under a process's cgroup v2 and v1 limits.

    Args:
        groups: The content of `/proc/self/cgroup`.
        mounted: The cgroup mount point. A container may see only its own group there.
    """
    for version in _GROUP_VERSIONS:
        listed = re.search(version.listed, groups, re.MULTILINE)
        if listed is None:
            continue
        folder = mounted / version.folder / listed[1]
        if not folder.is_dir():
            folder = mounted / version.folder
        with contextlib.suppress(OSError, ValueError):  # unlimited is `max` or a huge number
            known = (folder / "memory.stat").read_text()
            cached = re.search(rf"^{version.cached} (\d+)", known, re.MULTILINE)
            used = int((folder / version.used).read_text()) - int(cached[1] if cached else 0)
            yield max(0, int((folder / version.limit).read_text()) - used)


def _estimate_rows(file: TableFile) -> int:
    """Return a low estimate of a file's row count, or 0 if its format allows none."""
    kind = find_type(file)
    if kind is FileType.PARQUET:
        with contextlib.suppress(pa.ArrowException, OSError), file.open() as stream:
            return int(pq.read_metadata(stream).num_rows)
    if kind is not FileType.CSV:
        return 0
    head = read_head(file, _HEAD_BYTES)
    return head.count(b"\n") * file.size // max(1, len(head))
