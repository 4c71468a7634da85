"""The archive in an S3 bucket.

Arrow's client is not used, because it writes markers for directories, and checksums that many
stores reject.
"""

from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from hashlib import md5
from typing import Any

import boto3  # type: ignore[import-untyped]
from botocore.config import Config  # type: ignore[import-untyped]
from botocore.exceptions import BotoCoreError, ClientError  # type: ignore[import-untyped]

from sluice_ledger.archive.policy import S3


class Bucket:
    """The objects under a prefix, with the methods of `Directory`. Each may raise `OSError`."""

    hint = "check that the bucket exists, and the endpoint, region and keys of its store"

    def __init__(self, location: str) -> None:
        self._name, _, self._prefix = f"{location.removeprefix(S3)}/".partition("/")

    def list_sizes(self) -> dict[str, int]:
        """Return the size of each object."""
        with _convert_errors():
            pages = self._client.get_paginator("list_objects_v2")
            return {
                one["Key"].removeprefix(self._prefix): one["Size"]
                for page in pages.paginate(Bucket=self._name, Prefix=f"{self._prefix}date=")
                for one in page.get("Contents", ())
            }

    def read(self, name: str) -> bytes | None:
        """Return the content of an object, if it exists."""
        with _convert_errors(), suppress(self._client.exceptions.NoSuchKey):
            return bytes(self._client.get_object(**self._locate(name))["Body"].read())
        return None

    def write(self, name: str, content: bytes) -> None:
        """Replace an object."""
        checksum = b64encode(md5(content, usedforsecurity=False).digest()).decode()
        with _convert_errors():
            self._client.put_object(**self._locate(name), Body=content, ContentMD5=checksum)

    def delete(self, name: str) -> None:
        """Delete an object, if it exists."""
        with _convert_errors(), suppress(self._client.exceptions.NoSuchKey):
            self._client.delete_object(**self._locate(name))

    def _locate(self, name: str) -> dict[str, str]:
        return {"Bucket": self._name, "Key": self._prefix + name}

    @cached_property
    def _client(self) -> Any:
        config = Config(
            connect_timeout=5,
            read_timeout=20,
            retries={"mode": "standard", "total_max_attempts": 2},
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )
        return boto3.Session().client("s3", config=config)


@contextmanager
def _convert_errors() -> Iterator[None]:
    try:
        yield
    except (BotoCoreError, ClientError, ValueError) as error:
        raise OSError(str(error)) from error
