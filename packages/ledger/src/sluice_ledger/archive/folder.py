"""The archive's files, in a directory or an S3 bucket."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import pyarrow as pa
from pyarrow import fs
from sluice_base.masking import hide_passwords

from sluice_ledger.archive.policy import S3
from sluice_ledger.errors import StoreError

_NAME: Final = re.compile(r"date=\d{4}-\d\d-\d\d/\d{12}-[0-9a-f]{32}\.parquet")
_PARTIAL: Final = ".partial"
"""Spark skips hidden files. One name is enough, because only one process writes at a time."""


def name_day(time: float) -> str:
    """Return the folder for predictions that arrived at a time."""
    return f"date={datetime.fromtimestamp(time, UTC):%Y-%m-%d}"


def name_file(arrived: float, digest: bytes) -> str:
    """Return the name of the file that starts with a block. A retry chooses the same name."""
    time = datetime.fromtimestamp(arrived, UTC)
    return f"{name_day(arrived)}/{time:%H%M%S%f}-{digest.hex()}.parquet"


class Folder:
    """Reads and replaces whole files. Each method may raise `StoreError`."""

    def __init__(self, location: str) -> None:
        self.location, self._is_bucket = location.rstrip("/"), location.startswith(S3)
        self._root = (
            self.location.removeprefix(S3) if self._is_bucket else str(Path(location).absolute())
        )
        with self._explain("open"):
            self._files = _connect() if self._is_bucket else fs.LocalFileSystem()

    def check(self) -> None:
        """Check that a file can be written and deleted."""
        self.write(".check", b"")
        self.delete(".check")

    def list_sizes(self) -> dict[str, int]:
        """Return the size of each file. Files that a ledger has not named are ignored."""
        selector = fs.FileSelector(self._root, allow_not_found=self._is_bucket)
        sizes = {}
        with self._explain("list"):
            days = self._files.get_file_info(selector)
            if self._is_bucket and not days:  # fails if the bucket itself is missing
                self.check()
            for day in (one for one in days if one.base_name.startswith("date=")):
                for one in (
                    () if day.is_file else self._files.get_file_info(fs.FileSelector(day.path))
                ):
                    sizes[f"{day.base_name}/{one.base_name}"] = one.size
        return {name: size for name, size in sizes.items() if _NAME.fullmatch(name)}

    def read(self, name: str) -> bytes | None:
        """Return the content of a file, or None if it does not exist."""
        with (
            self._explain("read"),
            suppress(FileNotFoundError),
            self._files.open_input_file(f"{self._root}/{name}") as file,
        ):
            return bytes(file.read())
        return None

    def write(self, name: str, content: bytes) -> None:
        """Replace a file atomically and durably."""
        with self._explain("write to"):
            if not self._is_bucket:
                _write_local(Path(self._root), name, content)
                return
            with self._files.open_output_stream(f"{self._root}/{name}") as file:
                file.write(content)

    def delete(self, name: str) -> None:
        """Delete a file if it exists, and the directory of its day if that is then empty."""
        with self._explain("delete from"), suppress(FileNotFoundError):
            self._files.delete_file(f"{self._root}/{name}")
        if not self._is_bucket and "/" in name:
            with suppress(OSError):
                Path(self._root, name).parent.rmdir()

    @contextmanager
    def _explain(self, verb: str) -> Iterator[None]:
        try:
            yield
        except (OSError, pa.ArrowException) as error:
            number = getattr(error, "errno", None)
            cause = os.strerror(number) if number else hide_passwords(str(error))
            raise StoreError(
                f"cannot {verb} the archive {self.location}: {cause}",
                hint="check that the bucket exists, and the endpoint, region and keys of its store"
                if self._is_bucket
                else "check that the directory exists, is writable and has free space",
                code="ArchiveUnavailable",
            ) from None


def _connect() -> fs.FileSystem:
    get = os.environ.get
    return fs.S3FileSystem(
        region=get("AWS_REGION") or get("AWS_DEFAULT_REGION") or "us-east-1",
        endpoint_override=get("AWS_ENDPOINT_URL_S3") or get("AWS_ENDPOINT_URL") or None,
        tls_ca_file_path=get("AWS_CA_BUNDLE") or None,
        connect_timeout=5,
        request_timeout=30,
        retry_strategy=fs.AwsStandardS3RetryStrategy(max_attempts=2),
        allow_delayed_open=True,  # a small file then takes one request
    )


def _write_local(root: Path, name: str, content: bytes) -> None:
    """Never create the root, because it may be a volume that is not mounted."""
    partial, target = root / _PARTIAL, root / name
    try:
        with partial.open("wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        target.parent.mkdir(exist_ok=True)
        partial.replace(target)
    finally:
        partial.unlink(missing_ok=True)
    for folder in (target.parent, root):
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
