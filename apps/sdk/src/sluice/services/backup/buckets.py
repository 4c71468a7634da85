"""Backs up a bucket as one tar archive. A restore never replaces or deletes an object."""

import json
import tarfile
from collections.abc import Iterator
from typing import IO, Any, Final

from sluice_core.text import format_count

from sluice.services.backup.catalog import Backup
from sluice.services.backup.choices import Part
from sluice.services.backup.errors import LiveDataError, MissingError
from sluice.services.backup.manifest import Contents, File
from sluice.services.backup.s3 import Bucket, Download
from sluice.services.backup.store import Restored
from sluice.services.backup.streams import BLOCK_BYTES, Meter, Readable, copy

VARIABLES: Final = "SLUICE_STORE"
_HEADERS: Final = ("ContentType", "ContentEncoding", "Metadata")


class BucketStore:
    """See `Store`."""

    part = Part.BUCKETS

    def __init__(self, name: str) -> None:
        self.bucket = Bucket(name, VARIABLES)
        self.file_name = f"bucket-{name}.tar"

    def dump(self, target: IO[bytes]) -> Contents:
        """Write the bucket as a tar archive, skipping objects deleted since the listing."""
        count = 0
        with tarfile.open(fileobj=target, mode="w|", format=tarfile.PAX_FORMAT) as archive:
            for key in self.bucket.list_keys():
                try:
                    opened = self.bucket.read(key)
                except MissingError:
                    continue
                with opened as content:
                    archive.addfile(_describe(key, content), content)
                _forget_members(archive)
                count += 1
        return Contents(bucket=self.bucket.name, counts={"objects": count})

    def check(self, backup: Backup, file: File) -> None:
        """See `Store`."""
        if self.bucket.is_empty():
            return
        for key, _, content in _read_archive(backup, file):
            try:
                opened = self.bucket.read(key)
            except MissingError:
                continue
            with opened as present:
                if _hash(present) != _hash(content):
                    found = f"s3://{self.bucket.name}/{key} already exists with different content"
                    raise LiveDataError(found, self.part)

    def restore(self, backup: Backup, file: File) -> Restored:
        """See `Store`."""
        was_empty, added = self.bucket.is_empty(), 0
        for key, headers, content in _read_archive(backup, file):
            if was_empty or not self._exists(key):
                with self.bucket.write(key, headers) as upload:
                    copy(content, upload)
                added += 1
        present = file.counts["objects"] - added
        return Restored(
            summary=f"{format_count(added, 'object')} restored, {present:,} already present"
        )

    def finish(self) -> None:
        """Do nothing. A rerun detects restored objects by content, so there is no marker."""

    def _exists(self, key: str) -> bool:
        try:
            self.bucket.call("head_object", Key=key)
        except MissingError:
            return False
        return True


def count_objects(backup: Backup, file: File) -> int:
    """Read a bucket's whole archive, and return the number of objects in it."""
    return sum(1 for _ in _read_archive(backup, file))


def _describe(key: str, content: Download) -> tarfile.TarInfo:
    """Build a tar header. The key is repeated in a comment, because tar drops a trailing slash."""
    headers = {name: content.headers[name] for name in _HEADERS if content.headers.get(name)}
    member = tarfile.TarInfo(key)
    member.size, member.mtime = content.size, int(content.headers["LastModified"].timestamp())
    member.pax_headers = {"comment": json.dumps({"key": key, "headers": headers})}
    return member


def _read_archive(backup: Backup, file: File) -> Iterator[tuple[str, dict[str, Any], Readable]]:
    with backup.read(file) as source:
        with tarfile.open(fileobj=source, mode="r|") as archive:
            while (member := archive.next()) is not None:
                described = json.loads(member.pax_headers["comment"])
                content = archive.extractfile(member)
                assert content is not None
                yield described["key"], described["headers"], content
                _forget_members(archive)
        while source.read(BLOCK_BYTES):  # the checksum is verified at end of file
            pass


def _forget_members(archive: tarfile.TarFile) -> None:
    """Clear the member cache, which grows even in stream mode before Python 3.13."""
    archive.members.clear()  # type: ignore[attr-defined]


def _hash(content: Readable) -> str:
    meter = Meter()
    copy(content, meter)
    return meter.sha256
