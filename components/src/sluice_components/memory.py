"""Find how much memory a step may use, and how many rows fit in it."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

PROC: Final = Path("/proc")
_CELL_BYTES: Final = 100
"""The peak memory per cell in the steps that hold a whole table, without the length of texts."""
_TEXT_COPIES: Final = 3
_TABLE_SHARE: Final = 0.5
"""The share of the memory for a table. Libraries and the estimator need the rest."""
_LEAST_FREE_SHARE: Final = 0.6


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


class Memory(NamedTuple):
    """A limit in bytes, and the part of it that is still free."""

    limit: int
    free: int


def measure_fitting_share(cells: int, text_bytes: int) -> float:
    """Return the share of a table that fits in memory comfortably. From 1, all of it fits."""
    needed = cells * _CELL_BYTES + text_bytes * _TEXT_COPIES
    return find_memory_budget() * _TABLE_SHARE / max(needed, 1)


def find_memory_budget() -> int:
    """Return the memory limit in bytes, halved until most of it is free.

    Unlike the free memory, this rarely changes between runs, so they choose the same sample.
    """
    budget, free = min(memory.limit for memory in _iter_limits()), find_free_memory()
    while budget * _LEAST_FREE_SHARE > max(free, 1):
        budget //= 2
    return budget


def find_free_memory() -> int:
    """Return the bytes that this process can still allocate."""
    return min(memory.free for memory in _iter_limits())


def _iter_limits() -> Iterator[Memory]:
    """Yield the limits of the machine, `ulimit -v` and the container."""
    total = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    try:
        known = dict(re.findall(r"(\w+): +(\d+) kB", (PROC / "meminfo").read_text()))
        yield Memory(total, 1024 * (int(known["MemAvailable"]) + int(known["SwapFree"])))
    except OSError:  # macOS compresses and swaps other programs on demand, so all memory counts
        yield Memory(total, total)
    with contextlib.suppress(OSError):
        limit = re.search(r"Max address space +(\d+)", (PROC / "self/limits").read_text())
        pages = int((PROC / "self/statm").read_text().split()[0])
        if limit is not None:
            yield Memory(int(limit[1]), max(0, int(limit[1]) - pages * os.sysconf("SC_PAGE_SIZE")))
    with contextlib.suppress(OSError):
        groups = (PROC / "self/cgroup").read_text()
        yield from iter_group_limits(groups, Path("/sys/fs/cgroup"))


def iter_group_limits(groups: str, mounted: Path) -> Iterator[Memory]:
    """Yield a process's cgroup v2 and v1 limits.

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
            limit = int((folder / version.limit).read_text())
            yield Memory(limit, max(0, limit - used))
