"""Writes the target of a batch atomically: it has either its old content or the whole batch."""

import fcntl
import io
import os
import shlex
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Final

import pyarrow as pa
from sluice_base.masking import hide_passwords
from sluice_base.text import Text

from sluice_components.credentials import shows_secret
from sluice_components.ingest.folder_tree import would_read
from sluice_components.ingest.source_file import upload_file
from sluice_components.predict.errors import OutputError
from sluice_components.predict.file_formats import FORMATS, WriteFile
from sluice_components.predict.full_disk import NamedFile, name_full_disk
from sluice_components.predict.job import BatchJob
from sluice_components.table.file import TableFile

WriteTable = Callable[[pa.Schema, Iterable[pa.Table]], list[str]]
"""Writes the chunks to the target and returns warnings."""
_S3: Final = "s3://"
_SQLITE_SUFFIXES: Final = frozenset({".db", ".db3", ".sqlite", ".sqlite3"})


def check_target(job: BatchJob) -> None:
    """Validate the target before anything is read.

    Raises:
        OutputError: The target is unsupported, contains a password, or overlaps the source.
    """
    target, source = job.target, job.source
    if shows_secret(target):
        raise OutputError(
            f"{hide_passwords(target).partition('?')[0]}: the output URL contains credentials",
            hint="put the password in an environment variable and reference it, in single quotes:"
            " 'postgresql://writer:$SHOP_PASSWORD@host/shop'",
            code="InlineCredentials",
        )
    is_address = "://" in target and not target.startswith(_S3)
    is_file = not is_address and Path(target).suffix.lower() in FORMATS
    is_sqlite = not is_address and Path(target).suffix.lower() in _SQLITE_SUFFIXES
    if not job.table and is_sqlite and not target.startswith(_S3):
        raise OutputError(
            f"{job.target_title}: a database needs a table name",
            hint=f"to write to SQLite, use `-o {shlex.quote(f'sqlite:///{target}')} --table"
            " predictions`",
            code="UnsupportedOutput",
        )
    if is_file == bool(job.table) or (job.table and target.startswith(_S3)):
        raise OutputError(
            f"{job.target_title}: unsupported output",
            hint=Text(
                "use a file or an s3:// object that ends with {}, or a database with {--table};"
                " --json prints the result as JSON",
                ", ".join(FORMATS),
            ),
            code="UnsupportedOutput",
        )
    if not job.table or job.table.casefold() == (source.query or "").strip().casefold():
        require_apart(job, source.path)


def require_apart(job: BatchJob, path: str) -> None:
    """Check that the target does not overlap an input file, directory or glob pattern.

    Raises:
        OutputError: The batch would overwrite its input, or the next batch would read its output.
    """
    target, read = (
        one.rstrip("/") if "://" in one else os.path.realpath(one) for one in (job.target, path)
    )
    if would_read(read, target):
        raise OutputError(
            f"{job.target_title}: the output overlaps the batch's input",
            hint="write the predictions to another location",
            code="OutputOverlapsSource",
        )


def open_target(job: BatchJob) -> AbstractContextManager[WriteTable]:
    """Open the target for writing. The table becomes visible when the block succeeds.

    Raises:
        OutputError: The target cannot be written, or another batch is writing it.
    """
    check_target(job)
    if job.table:
        from sluice_components.predict.database import open_table  # noqa: PLC0415 - slow to import

        return open_table(job)
    write = FORMATS[Path(job.target).suffix.lower()]
    if job.target.startswith(_S3):
        return _open_object(job.target, write)
    return _open_file(Path(job.target).resolve(), write)


@contextmanager
def _open_object(address: str, write: WriteFile) -> Iterator[WriteTable]:
    """Write to a temporary file, then upload it. The object appears only when complete."""
    with NamedTemporaryFile(prefix="sluice-answers-") as file:
        yield partial(write, file.file)
        file.flush()
        upload_file(TableFile.from_path(Path(file.name)), address)


@contextmanager
def _open_file(path: Path, write: WriteFile) -> Iterator[WriteTable]:
    """Write through a hidden file that is also the lock. One left by a killed batch is reused."""
    if path.exists() and not path.is_file():
        raise OutputError(
            f"{path}: not a regular file",
            hint="choose a file as the output",
            code="NotARegularFile",
        )
    path.parent.mkdir(parents=True, exist_ok=True)
    part = path.with_name(f".{path.name}.partial")
    descriptor = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o666)
    with io.BufferedWriter(NamedFile(descriptor, path)) as file:
        if not _lock(file.fileno(), part):
            raise OutputError(
                f"{path}: another batch is writing to this file",
                hint="wait, or choose another output",
                code="OutputLocked",
            )
        try:
            file.truncate()
            with suppress(FileNotFoundError):
                shutil.copymode(path, part)
            yield partial(write, file)
            file.flush()
            with name_full_disk(path):
                os.fsync(file.fileno())
            part.replace(path)
        except BaseException:
            part.unlink(missing_ok=True)
            raise


def _lock(descriptor: int, path: Path) -> bool:
    """Try to lock the file, and check that its previous holder has not renamed it."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except (BlockingIOError, FileNotFoundError):
        return False
