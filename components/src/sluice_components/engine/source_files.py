"""Divides the files of a source among tasks, which read them directly wherever they can."""

import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from sluice_base.masking import hide_passwords

from sluice_components.engine.protocol import Engine
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.table.file import TableFile
from sluice_components.table.topic_file import TopicFile

TASK_BYTES: Final = 2**24
"""Small files share a task until they reach this size. A file is never divided."""
_STORES: Final = ("s3://", "gs://", "gcs://", "abfs://", "abfss://", "hdfs://")


def assign_files(engine: Engine, files: Sequence[TableFile]) -> list[list[TableFile]]:
    """Return the files of each task, in order. Local files that tasks cannot read are copied.

    Raises:
        StoreUnavailableError: The files are in an object store that tasks cannot read.
    """
    if isinstance(files[0], TopicFile):  # read it here, because workers have no Kafka settings
        files[0].open().close()
    is_remote = files[0].name.startswith(_STORES)
    probed = files[:1] if is_remote else files
    (found,) = engine.map(_identify_files, [probed])
    if is_remote and isinstance(found[0], str) and not isinstance(_identify(files[0]), str):
        raise StoreUnavailableError(
            f"{files[0].name}: Spark's workers cannot read this file ({found[0]}); they use their "
            "own credentials, so give them the same settings for the store as Sluice has",
            code="SparkSourceUnreadable",
        )
    if not is_remote:
        pairs = zip(files, found, strict=True)
        files = [file if seen == _identify(file) else _copy(engine, file) for file, seen in pairs]
    return list(_group(files))


def _identify_files(files: Sequence[TableFile]) -> list[tuple[int, int] | str]:
    return list(map(_identify, files))


def _identify(file: TableFile) -> tuple[int, int] | str:
    """Return the size and the modification time, or the reason why the file cannot be opened."""
    try:
        with file.open() as stream:
            with suppress(OSError):  # only a local file has a descriptor
                facts = os.fstat(stream.fileno())
                return facts.st_size, facts.st_mtime_ns
            return file.size, file.modified
    except (OSError, SourceError) as error:
        return hide_passwords(str(error).strip().partition("\n")[0])


def _copy(engine: Engine, file: TableFile) -> TableFile:
    path = engine.scratch() / "source"
    with file.open() as content, path.open("wb") as copy:
        shutil.copyfileobj(content, copy)
    return replace(file, open=partial(Path.open, path, "rb"))


def _group(files: Sequence[TableFile]) -> Iterator[list[TableFile]]:
    group, size = list[TableFile](), 0
    for file in files:
        group.append(file)
        if (size := size + file.size) >= TASK_BYTES:
            yield group
            group, size = [], 0
    if group:
        yield group
