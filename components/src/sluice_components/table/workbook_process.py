"""Read the cells of a workbook in a child process with limited memory and CPU time.

calamine allocates the whole rectangle around a sheet's cells and copies a shared string into every
cell that uses it, so a file of a few kilobytes can take gigabytes. It aborts the process when an
allocation fails. Limits on a child process cover every workbook format without parsing any.
"""

import os
import pickle
import subprocess
import sys
from pathlib import Path
from typing import Any, Final, Self

from sluice_base.processes import Child
from sluice_base.text import format_size

from sluice_components.errors import SourceError
from sluice_components.table.file import TableFile

_WORKER: Final = Path(__file__).with_name("workbook_worker.py")
_LEAST_SIZE: Final = 192 * 2**20
"""The lower bound of the limit on a sheet's cells, in bytes."""
_GROWTH: Final = 25
"""The default limit on a sheet's cells, as a multiple of the file size."""
_MEMORY_FACTOR: Final = 4
_BYTES_PER_SECOND: Final = _LEAST_SIZE // 10
"""The child's memory and CPU time grow with the limit, from 768 MiB and 10 seconds."""
_LARGE_FILE_BYTES_PER_SECOND: Final = 2**17
"""Additional CPU time for the content of the file itself, which is ample on a slow machine."""
_ENCRYPTED: Final = "EncryptedPackage".encode("utf-16-le")
"""Excel wraps an encrypted workbook in a container with this stream. Source: [MS-OFFCRYPTO]"""
_STRAY_CELLS: Final = "delete stray cells far outside the table, or save the sheet as CSV"

Row = tuple[int, list[Any]]
"""A row's number and its cells. Text is trimmed, and an empty cell is None."""


class WorkbookProcess:
    """A workbook that is opened on first use, and again after a sheet ended the child process."""

    def __init__(self, file: TableFile) -> None:
        self._file = file
        self._largest = max(_LEAST_SIZE, _GROWTH * file.size, file.limit or 0)
        self._child: Child | None = None
        self._names = list[str]()

    def __enter__(self) -> Self:
        """Return the workbook."""
        return self

    def __exit__(self, *_: object) -> None:
        """End the child process."""
        self._stop()

    def list_sheets(self) -> list[str]:
        """Return the names of the sheets.

        Raises:
            SourceError: The workbook is corrupt, password-protected or too large.
        """
        if self._child is None:
            self._start()
        return self._names

    def read_sheet(self, name: str, most_rows: int | None = None) -> list[Row]:
        """Return the rows of a sheet that have a value. All have the same length.

        Raises:
            SourceError: The sheet is corrupt or too large.
        """
        if self._child is None:
            self._start()
        status, value = self._request((name, most_rows))
        if status == "ok":
            return list(value)
        subject = f"{self._file.name}: the sheet {name!r}"
        if status == "large":
            raise SourceError(
                f"{subject} expands to {format_size(value)}, above the limit of"
                f" {format_size(self._largest)}",
                hint="delete stray cells and long repeated texts, or set `max_unpacked:"
                f" {format_size(2 * value, space='')}` for this source",
                code="SizeLimitExceeded",
            )
        if status != "unreadable":
            self._stop()
        if status == "ended":
            raise self._refuse_effort(subject)
        raise SourceError(
            f"{subject} cannot be read: {value}; {_STRAY_CELLS}", code="UnreadableSheet"
        )

    def _start(self) -> None:
        with self._file.open() as stream:
            content = bytes(stream.read())
        self._child = Child(
            [sys.executable, "-P", _WORKER],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env=os.environ | {"RUST_BACKTRACE": "0"},
        )
        seconds = self._largest // _BYTES_PER_SECOND + len(content) // _LARGE_FILE_BYTES_PER_SECOND
        limits = (_MEMORY_FACTOR * self._largest, seconds, self._largest)
        status, value = self._request(limits, content)
        if status == "ok":
            self._names = value
            return
        self._stop()
        if status == "password" or _ENCRYPTED in content:
            raise SourceError(
                f"{self._file.name}: the workbook is password-protected",
                hint="save it without a password",
                code="PasswordProtected",
            )
        if status == "ended":
            raise self._refuse_effort(f"{self._file.name}: the workbook")
        raise SourceError(
            f"{self._file.name}: the workbook is corrupt or truncated: {value}",
            hint="save it again",
            code="CorruptFile",
        )

    def _request(self, *messages: object) -> tuple[str, Any]:
        """Send the messages and return the reply, whose status is `ended` if there is none."""
        assert self._child is not None
        requests, replies = self._child.stdin, self._child.stdout
        assert requests is not None
        assert replies is not None
        try:
            for message in messages:
                pickle.dump(message, requests)
            requests.flush()
            status, value = pickle.load(replies)  # noqa: S301 - from this package's own script
        except (BrokenPipeError, EOFError, pickle.UnpicklingError):
            return "ended", None
        return status, value

    def _stop(self) -> None:
        if self._child is not None:
            self._child.stop()
            self._child = None

    def _refuse_effort(self, subject: str) -> SourceError:
        memory = _MEMORY_FACTOR * self._largest
        return SourceError(
            f"{subject} needs more than {format_size(memory)} of memory, or too much time, for a"
            f" file of {format_size(self._file.size)}",
            hint="delete stray cells far outside the table and long repeated texts, or set"
            f" `max_unpacked: {format_size(memory, space='')}` for this source",
            code="SizeLimitExceeded",
        )
