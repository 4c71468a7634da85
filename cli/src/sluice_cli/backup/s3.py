"""One bucket of an S3 server; the errors of boto3 end here."""

import os
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from typing import IO, Any, Final

import boto3  # type: ignore[import-untyped]
from botocore.config import Config  # type: ignore[import-untyped]
from botocore.exceptions import BotoCoreError, ClientError  # type: ignore[import-untyped]
from urllib3.exceptions import HTTPError

from sluice_cli.backup.errors import BackupError, MissingError

FIRST_PART_BYTES: Final = 16 << 20
LARGEST_PART_BYTES: Final = 4 << 30
PARTS_OF_ONE_SIZE: Final = 1000
"""Then the size doubles: an upload has at most 10,000 parts, each of 5 MiB to 5 GiB.

Source: Amazon S3 User Guide, "Amazon S3 multipart upload limits"
"""
ATTEMPTS: Final = 4
_NO_OBJECT: Final = frozenset({"NoSuchKey", "404"})
_NO_ACCESS: Final = frozenset(
    {"403", "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch"}
)


class Bucket:
    """Each method may raise a `BackupError`."""

    def __init__(self, name: str, variables: str) -> None:
        """Variables with the prefix `variables` go before those of AWS."""
        self.name, self._variables = name, variables
        config = Config(
            connect_timeout=10,
            retries={"mode": "standard", "total_max_attempts": ATTEMPTS},
            # many stores refuse the checksums that boto3 adds since 1.36
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )
        settings = {
            "endpoint_url": "ENDPOINT_URL",
            "region_name": "REGION",
            "aws_access_key_id": "ACCESS_KEY_ID",
            "aws_secret_access_key": "SECRET_ACCESS_KEY",
        }
        given = {key: os.environ.get(f"{variables}_{end}") or None for key, end in settings.items()}
        try:
            self.client = boto3.client("s3", config=config, **given)
        except (BotoCoreError, ValueError) as wrong:
            raise BackupError(
                f"Bucket {name}: {wrong}; check {variables}_*", code="InvalidS3Settings"
            ) from wrong

    @property
    def address(self) -> str:
        """Server and name."""
        return f"{self.client.meta.endpoint_url.rstrip('/')}/{self.name}"

    def call(self, operation: str, **parameters: Any) -> Any:
        """One request about this bucket."""
        with self.explain_errors(parameters.get("Key", "")):
            return getattr(self.client, operation)(Bucket=self.name, **parameters)

    def list_keys(self, prefix: str = "") -> Iterator[str]:
        """Of all objects, a page of at most 1,000 at a time."""
        for page in self._list_pages(Prefix=prefix):
            yield from (one["Key"] for one in page.get("Contents", ()))

    def list_sizes(self, prefix: str) -> dict[str, int]:
        """Bytes of each object, by what follows the prefix."""
        objects = (o for page in self._list_pages(Prefix=prefix) for o in page.get("Contents", ()))
        return {one["Key"].removeprefix(prefix): one["Size"] for one in objects}

    def list_folders(self, prefix: str) -> Iterator[str]:
        """Names that follow the prefix, up to the next slash."""
        for page in self._list_pages(Prefix=prefix, Delimiter="/"):
            for one in page.get("CommonPrefixes", ()):
                yield one["Prefix"].removeprefix(prefix).rstrip("/")

    def is_empty(self) -> bool:
        """Whether it has no object."""
        return next(self.list_keys(), None) is None

    def read(self, key: str) -> "closing[Download]":
        """The content of an object.

        Raises:
            MissingError: There is none.
        """
        return closing(Download(self, key))

    @contextmanager
    def write(self, key: str, headers: Mapping[str, Any] = {}) -> Iterator["Upload"]:
        """An object that appears whole when the block ends, or not at all."""
        with tempfile.TemporaryFile() as buffer:
            upload = Upload(self, key, headers, buffer)
            try:
                yield upload
                upload.finish()
            except BaseException:
                upload.abort()
                raise

    @contextmanager
    def explain_errors(self, key: str = "") -> Iterator[None]:
        """Turn what boto3 raises into what a user can act on."""
        where = f"{self.address}/{key}".rstrip("/")
        keys = f"{self._variables}_ACCESS_KEY_ID and {self._variables}_SECRET_ACCESS_KEY"
        try:
            yield
        except ClientError as refused:
            code = refused.response.get("Error", {}).get("Code", "")
            if code == "NoSuchBucket":
                raise BackupError(
                    f"Bucket {self.address} does not exist; create it", code="BucketNotFound"
                ) from refused
            if code in _NO_OBJECT:
                raise MissingError(f"{where} does not exist", code="FileNotFound") from refused
            advice = f"; check {keys}, and their rights" if code in _NO_ACCESS else ""
            raise BackupError(f"{where}: {refused}{advice}", code="ObjectStoreRefused") from refused
        except (BotoCoreError, HTTPError) as away:
            advice = f"check {self._variables}_ENDPOINT_URL, {keys}"
            raise BackupError(f"{where}: {away}; {advice}", code="ObjectStoreUnavailable") from away

    def _list_pages(self, **parameters: str) -> Iterator[Any]:
        pages = self.client.get_paginator("list_objects_v2")
        with self.explain_errors():
            yield from pages.paginate(Bucket=self.name, **parameters)


class Download:
    """Reads one version of an object, and goes on where it was when a connection breaks."""

    def __init__(self, bucket: Bucket, key: str) -> None:
        self._bucket, self._key, self._offset = bucket, key, 0
        self.headers: Mapping[str, Any] = bucket.call("get_object", Key=key)
        self.size: int = self.headers["ContentLength"]
        self._body = self.headers["Body"]

    def read(self, size: int = sys.maxsize, /) -> bytes:
        """So many bytes, or the rest."""
        wanted, blocks = min(size, self.size - self._offset), []
        while wanted:
            block = self._read_block(wanted)
            blocks.append(block)
            self._offset, wanted = self._offset + len(block), wanted - len(block)
        return b"".join(blocks)

    def close(self) -> None:
        """Let go of the connection."""
        self._body.close()

    def _read_block(self, size: int) -> bytes:
        for _ in range(ATTEMPTS):
            with suppress(BotoCoreError, HTTPError):
                if block := self._body.read(size):
                    return bytes(block)
            self._body.close()
            same = {"IfMatch": tag} if (tag := self.headers.get("ETag", "").strip('"')) else {}
            rest = f"bytes={self._offset}-"
            self._body = self._bucket.call("get_object", Key=self._key, Range=rest, **same)["Body"]
        raise BackupError(
            f"{self._bucket.address}/{self._key}: the download breaks off at byte {self._offset}"
            f" of {self.size}; check the object store, and run the command again",
            code="DownloadInterrupted",
        )


class Upload:
    """Writes an object of unknown size; one part at a time waits in a temporary file."""

    def __init__(
        self, bucket: Bucket, key: str, headers: Mapping[str, Any], buffer: IO[bytes]
    ) -> None:
        self._bucket, self._key, self._headers, self._buffer = bucket, key, headers, buffer
        self._id = ""
        self._parts: list[dict[str, Any]] = []

    def write(self, block: bytes, /) -> None:
        """Add to the object."""
        self._buffer.write(block)
        if self._buffer.tell() >= compute_part_size(len(self._parts)):
            self._send_part()

    def finish(self) -> None:
        """Make the object appear."""
        if not self._id:
            self._buffer.seek(0)
            self._call("put_object", Body=self._buffer, **self._headers)
            return
        if self._buffer.tell():
            self._send_part()
        parts = {"Parts": self._parts}
        self._call("complete_multipart_upload", UploadId=self._id, MultipartUpload=parts)

    def abort(self) -> None:
        """Free the parts, which a store would keep and charge for."""
        if self._id:
            with suppress(BackupError):
                self._call("abort_multipart_upload", UploadId=self._id)

    def _send_part(self) -> None:
        self._id = self._id or self._call("create_multipart_upload", **self._headers)["UploadId"]
        number = len(self._parts) + 1
        self._buffer.seek(0)
        sent = self._call("upload_part", UploadId=self._id, PartNumber=number, Body=self._buffer)
        self._parts.append({"PartNumber": number, "ETag": sent["ETag"]})
        self._buffer.seek(0)
        self._buffer.truncate()

    def _call(self, operation: str, **parameters: Any) -> Any:
        return self._bucket.call(operation, Key=self._key, **parameters)


def compute_part_size(sent: int) -> int:
    """Bytes of the part that follows so many."""
    return min(FIRST_PART_BYTES << sent // PARTS_OF_ONE_SIZE, LARGEST_PART_BYTES)
