"""Access to one S3 bucket. boto3 errors are converted to `BackupError` here."""

import base64
import hashlib
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from typing import IO, Any, Final

import boto3  # type: ignore[import-untyped]
from botocore.config import Config  # type: ignore[import-untyped]
from botocore.exceptions import (  # type: ignore[import-untyped]
    BotoCoreError,
    ClientError,
    NoCredentialsError,
    SSLError,
)
from sluice_base.text import TRY_AGAIN, Text
from urllib3.exceptions import HTTPError

from sluice.services.backup.errors import BackupError, MissingError, RefusedError
from sluice.services.backup.streams import copy

PART_MIB: Final = 64
"""The default size of an upload's parts."""
SMALLEST_PART_MIB, LARGEST_PART_MIB = 5, 5120
"""The sizes that a part can have.

Source: Amazon S3 User Guide, "Amazon S3 multipart upload limits"
"""
PARTS_OF_ONE_SIZE: Final = 9000
"""Cloudflare R2 requires parts of equal size, and every store allows at most 10,000 parts. Later
parts have the largest size, so that a very large file still fits in the other stores."""
ATTEMPTS: Final = 4
_NO_OBJECT: Final = frozenset({"NoSuchKey", "404"})
_NO_ACCESS: Final = frozenset(
    {"403", "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch"}
)


class Bucket:
    """An S3 bucket. Each method may raise `BackupError`."""

    def __init__(self, name: str, variables: str) -> None:
        """Create a client. Environment variables prefixed with `variables` override AWS's own."""
        self.name, self._variables = name, variables
        self._part_bytes = _read_part_mib(f"{variables}_PART_MIB") << 20
        config = Config(
            connect_timeout=10,
            retries={"mode": "standard", "total_max_attempts": ATTEMPTS},
            # Many stores reject the checksums that boto3 has added since 1.36. See `call`.
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )
        settings = {
            "endpoint_url": "ENDPOINT_URL",
            "region_name": "REGION",
            "aws_access_key_id": "ACCESS_KEY_ID",
            "aws_secret_access_key": "SECRET_ACCESS_KEY",
            "aws_session_token": "SESSION_TOKEN",
            "verify": "CA_BUNDLE",
        }
        given = {key: os.environ.get(f"{variables}_{end}") or None for key, end in settings.items()}
        try:
            self.client = boto3.client("s3", config=config, **given)
        except (BotoCoreError, ValueError) as error:
            raise BackupError(
                f"Bucket {name}: {error}", hint=f"check {variables}_*", code="InvalidS3Settings"
            ) from error

    @property
    def address(self) -> str:
        """The endpoint URL followed by the bucket name."""
        return f"{self.client.meta.endpoint_url.rstrip('/')}/{self.name}"

    def call(self, operation: str, **parameters: Any) -> Any:
        """Call one S3 operation on this bucket.

        Uploads have a Content-MD5. Object Lock requires a checksum, and this is the only one that
        all stores accept.
        """
        if "Body" in parameters:
            parameters["ContentMD5"] = _compute_md5(parameters["Body"])
        with self.explain_errors(parameters.get("Key", "")):
            return getattr(self.client, operation)(Bucket=self.name, **parameters)

    def list_keys(self, prefix: str = "") -> Iterator[str]:
        """Yield the keys of all objects under the prefix, fetching up to 1,000 at a time."""
        for page in self._list_pages(Prefix=prefix):
            yield from (one["Key"] for one in page.get("Contents", ()))

    def list_sizes(self, prefix: str) -> dict[str, int]:
        """Return the size in bytes of each object, keyed by its path below the prefix."""
        objects = (o for page in self._list_pages(Prefix=prefix) for o in page.get("Contents", ()))
        return {one["Key"].removeprefix(prefix): one["Size"] for one in objects}

    def list_folders(self, prefix: str) -> Iterator[str]:
        """Yield the names of the folders directly below the prefix."""
        for page in self._list_pages(Prefix=prefix, Delimiter="/"):
            for one in page.get("CommonPrefixes", ()):
                yield one["Prefix"].removeprefix(prefix).rstrip("/")

    def is_empty(self, prefix: str = "") -> bool:
        """Return whether the bucket has no objects under the prefix."""
        return next(self.list_keys(prefix), None) is None

    def read(self, key: str) -> "closing[Download]":
        """Open an object for reading.

        Raises:
            MissingError: The object does not exist.
        """
        return closing(Download(self, key))

    @contextmanager
    def write(self, key: str, headers: Mapping[str, Any] = {}) -> Iterator["Upload"]:
        """Open an object for writing. It appears atomically when the block ends."""
        with tempfile.TemporaryFile() as buffer:
            upload = Upload(self, key, headers, buffer, self._part_bytes)
            try:
                yield upload
                upload.finish()
            except BaseException:
                upload.abort()
                raise

    @contextmanager
    def explain_errors(self, key: str = "") -> Iterator[None]:
        """Convert boto3 exceptions to errors with actionable messages."""
        where = f"{self.address}/{key}".rstrip("/")
        keys = f"{self._variables}_ACCESS_KEY_ID and {self._variables}_SECRET_ACCESS_KEY"
        try:
            yield
        except ClientError as error:
            code = error.response.get("Error", {}).get("Code", "")
            if code == "NoSuchBucket":
                raise BackupError(
                    f"Bucket {self.address} does not exist", hint="create it", code="BucketNotFound"
                ) from error
            if code in _NO_OBJECT:
                raise MissingError(f"{where} does not exist", code="FileNotFound") from error
            advice = f"; check {keys}, and their permissions" if code in _NO_ACCESS else ""
            status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
            is_outage = (
                status == HTTPStatus.TOO_MANY_REQUESTS or status >= HTTPStatus.INTERNAL_SERVER_ERROR
            )
            kind = BackupError if is_outage else RefusedError
            raise kind(f"{where}: {error}{advice}", code="ObjectStoreRefused") from error
        except (BotoCoreError, HTTPError) as error:
            advice = f"check {self._variables}_ENDPOINT_URL, {keys}"
            if isinstance(error, NoCredentialsError):
                advice = f"set {keys}, or bind a role with backup.serviceAccount.annotations"
            elif isinstance(error, SSLError):
                advice = (
                    f"if the store has a private CA, set {self._variables}_CA_BUNDLE to its file"
                )
            raise BackupError(
                f"{where}: {error}", hint=advice, code="ObjectStoreUnavailable"
            ) from error

    def _list_pages(self, **parameters: str) -> Iterator[Any]:
        pages = self.client.get_paginator("list_objects_v2")
        with self.explain_errors():
            for page in pages.paginate(Bucket=self.name, **parameters):
                if page.get("IsTruncated") and not page.get("NextContinuationToken"):
                    raise BackupError(
                        f"{self.address} returned only part of its listing",
                        hint="use a version of the object store that supports ListObjectsV2",
                        code="IncompleteListing",
                    )
                yield page


class Download:
    """Reads one version of an object, and resumes at the same offset after a connection failure."""

    def __init__(self, bucket: Bucket, key: str) -> None:
        self._bucket, self._key, self._offset = bucket, key, 0
        self.headers: Mapping[str, Any] = bucket.call("get_object", Key=key)
        self._body = self.headers["Body"]
        size = self.headers.get("ContentLength")
        self.size: int = self._buffer_body() if size is None else size

    def read(self, size: int = sys.maxsize, /) -> bytes:
        """Read `size` bytes, or fewer at the end of the object."""
        wanted, blocks = min(size, self.size - self._offset), []
        while wanted:
            block = self._read_block(wanted)
            blocks.append(block)
            self._offset, wanted = self._offset + len(block), wanted - len(block)
        return b"".join(blocks)

    def close(self) -> None:
        """Release the connection."""
        self._body.close()

    def _buffer_body(self) -> int:
        """Download the object to a temporary file, and return its size.

        Google Cloud Storage sends no length for a gzip-encoded object, because it decompresses it.
        """
        buffer = tempfile.TemporaryFile()  # noqa: SIM115 - closed by `close`
        with closing(self._body), self._bucket.explain_errors(self._key):
            copy(self._body, buffer)
        self._body, size = buffer, buffer.tell()
        buffer.seek(0)
        return size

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
            f"{self._bucket.address}/{self._key}: the download was interrupted at byte"
            f" {self._offset} of {self.size}",
            hint=Text("check the object store, and {}", TRY_AGAIN),
            code="DownloadInterrupted",
        )


class Upload:
    """Writes an object of unknown size, buffering one part at a time in a temporary file."""

    def __init__(
        self,
        bucket: Bucket,
        key: str,
        headers: Mapping[str, Any],
        buffer: IO[bytes],
        part_bytes: int = PART_MIB << 20,
    ) -> None:
        self._bucket, self._key, self._headers, self._buffer = bucket, key, headers, buffer
        self._id, self._part_bytes = "", part_bytes
        self._parts: list[dict[str, Any]] = []

    def write(self, block: bytes, /) -> None:
        """Append a block to the object."""
        while block:
            room = compute_part_size(len(self._parts), self._part_bytes) - self._buffer.tell()
            self._buffer.write(block[:room])
            if len(block) >= room:
                self._send_part()
            block = block[room:]

    def finish(self) -> None:
        """Complete the upload, which makes the object visible."""
        if not self._id:
            self._buffer.seek(0)
            self._call("put_object", Body=self._buffer, **self._headers)
            return
        if self._buffer.tell():
            self._send_part()
        parts = {"Parts": self._parts}
        self._call("complete_multipart_upload", UploadId=self._id, MultipartUpload=parts)

    def abort(self) -> None:
        """Delete the uploaded parts, which the store would otherwise keep and charge for."""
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


def compute_part_size(sent: int, part_bytes: int) -> int:
    """Return the size in bytes of the next part, given the number of parts already sent."""
    return part_bytes if sent < PARTS_OF_ONE_SIZE else LARGEST_PART_MIB << 20


def _read_part_mib(variable: str) -> int:
    text = os.environ.get(variable) or str(PART_MIB)
    if not text.isdecimal() or not SMALLEST_PART_MIB <= int(text) <= LARGEST_PART_MIB:
        raise BackupError(
            f"{variable} is {text!r}",
            hint=f"set it to a whole number from {SMALLEST_PART_MIB} to {LARGEST_PART_MIB}",
            code="InvalidS3Settings",
        )
    return int(text)


def _compute_md5(body: Any) -> str:
    digest = hashlib.file_digest(body, lambda: hashlib.md5(usedforsecurity=False)).digest()
    body.seek(0)
    return base64.b64encode(digest).decode()
