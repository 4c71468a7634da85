"""Measures CPU usage, to distinguish a hung process from one that is starved of CPU.

Source: proc(5) and Documentation/scheduler/sched-stats.rst: `schedstat` of a thread counts the
nanoseconds that it ran, and those that it was ready to run and had to wait. Other systems report
only the time that a process ran, so it never counts as starved there.
"""

import os
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final

import psutil

PROC: Final = Path("/proc")
IDLE_SHARE: Final = 0.05
"""An idle server uses less than this fraction of the time."""
MAX_TIMEOUT_FACTOR: Final = 5.0
"""The maximum factor by which a timeout is extended."""
_NANOSECONDS: Final = 1e-9


class CpuActivity(StrEnum):
    """The CPU activity of a process during an interval."""

    IDLE = "Idle"
    """The process needed no CPU. If it does not respond, it is hung."""
    WORKING = "Working"
    """The process was running."""
    STARVED = "Starved"
    """The process was runnable, but mostly waited for a CPU."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CpuTime:
    """The cumulative run and wait seconds of all threads of a process."""

    at: float
    """The time of the measurement on the monotonic clock."""
    worked: float
    waited: float

    def activity_since(self, before: "CpuTime") -> CpuActivity:
        """Classify the activity since an earlier measurement."""
        worked, waited = self.worked - before.worked, self.waited - before.waited
        if worked + waited < IDLE_SHARE * (self.at - before.at):
            return CpuActivity.IDLE
        return CpuActivity.STARVED if waited > worked else CpuActivity.WORKING


def read_cpu_time(pid: int, at: float) -> CpuTime:
    """Read a process's CPU time. It is zero after the process has been reaped."""
    if not (PROC / "self" / "schedstat").exists():
        return CpuTime(at=at, worked=_read_run_seconds(pid), waited=0)
    worked = waited = 0
    for thread in _threads(pid):
        try:
            ran, stood, _ = (thread / "schedstat").read_text().split()
        except (OSError, ValueError):
            continue
        worked, waited = worked + int(ran), waited + int(stood)
    return CpuTime(at=at, worked=worked * _NANOSECONDS, waited=waited * _NANOSECONDS)


def scale_timeout(seconds: float) -> float:
    """Return a timeout that is scaled to the system load.

    The timeout grows while there are more runnable threads than CPUs, because every process is slow
    then.
    """
    crowd = _count_runnable() / (os.cpu_count() or 1)
    return seconds * min(max(crowd, 1.0), MAX_TIMEOUT_FACTOR)


def _count_runnable() -> float:
    """Return the current number of runnable threads, or else its average over a minute."""
    try:
        return int((PROC / "loadavg").read_text().split()[3].partition("/")[0])
    except (OSError, ValueError, IndexError):
        with suppress(OSError):
            return os.getloadavg()[0]
    return 0


def _read_run_seconds(pid: int) -> float:
    try:
        times = psutil.Process(pid).cpu_times()
    except psutil.Error:
        return 0
    return times.user + times.system


def _threads(pid: int) -> list[Path]:
    try:
        return list((PROC / str(pid) / "task").iterdir())
    except OSError:
        return []
