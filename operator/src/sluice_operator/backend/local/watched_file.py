"""Atomically replaces the files that Envoy watches, even when the disk is full.

A harmful candidate is rolled back by writing a file, and a full disk must not prevent that. Each
file therefore has a reserve file with space for one more version. The reserve is overwritten in
place, because the process that filled the disk would take any space that is freed.
"""

import contextlib
import errno
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from sluice_core.errors import ServingEngineError

RESERVE_BYTES = 256 * 1024


def write_watched_json(file: Path, content: Mapping[str, Any]) -> None:
    """Replace a JSON file atomically, which notifies the watchers of its directory.

    Raises:
        ServingEngineError: The new file could not be written. The old one is unchanged.
    """
    text = json.dumps(content).encode()
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        _replace(file, text)
        _create_reserve(file)
    except OSError as error:
        raise ServingEngineError(
            f"{file}: cannot write the file: {error.strerror or error}; free up disk space, or"
            " check the permissions",
            code="UnwritableFile",
        ) from error


def _replace(file: Path, text: bytes) -> None:
    fresh = file.with_name(f".{file.name}.new")
    try:
        fresh.write_bytes(text)
    except OSError as error:
        if error.errno != errno.ENOSPC or not _reserve_path(file).exists():
            raise
        fresh = _write_into_reserve(file, text)
    fresh.replace(file)


def _write_into_reserve(file: Path, text: bytes) -> Path:
    reserve = _reserve_path(file)
    with reserve.open("r+b") as room:
        room.write(text)
        room.truncate()
    return reserve


def _create_reserve(file: Path) -> None:
    """Create the reserve if there is space. Without it, a full disk delays the next change."""
    reserve = _reserve_path(file)
    if reserve.exists():
        return
    unfinished = reserve.with_name(f"{reserve.name}.new")
    with contextlib.suppress(OSError):
        unfinished.write_bytes(os.urandom(RESERVE_BYTES))  # a file system could compress zeros
        unfinished.replace(reserve)


def _reserve_path(file: Path) -> Path:
    return file.with_name(f".{file.name}.reserve")
