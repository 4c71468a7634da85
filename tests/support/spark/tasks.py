"""Functions for `SparkSession.map`. Workers can import this module, but not a test file."""

import os
from pathlib import Path

from sluice_components.errors import SourceError
from sluice_components.table.file import TableFile

from support.eventually import eventually

PRIVATE = "/proc/self/cwd"
"""Each process has its own folder here, as if the client and the workers were on other machines."""


def find_executor(_item: object) -> int:
    """Return the process ID of the executor, which starts Python through a daemon."""
    return int(Path(f"/proc/{os.getppid()}/stat").read_text().split()[3])


def meet(folder: Path, count: int, item: int) -> int:
    """Wait until `count` tasks run at the same time, and return the executor."""
    (folder / str(item)).touch()
    eventually(lambda: len(list(folder.iterdir())) >= count)
    return find_executor(item)


def reject_odd(number: int) -> int:
    if number % 2:
        raise SourceError(f"row {number} is odd", "a row is odd", code="UnknownColumn")
    return number


def die_once(marker: Path) -> str:
    """Kill this Python process on the first attempt, as the kernel does when memory runs out."""
    if not marker.exists():
        marker.touch()
        os._exit(9)
    return "second attempt"


def read_file(file: TableFile) -> bytes:
    with file.open() as stream:
        return bytes(stream.read())


def read_text(path: str) -> str:
    return Path(path).read_text()
