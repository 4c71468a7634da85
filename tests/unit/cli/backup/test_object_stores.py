"""The documented rules of S3-compatible stores, and the retention of backups in them."""

import base64
import hashlib
import io
import random
from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError
from sluice.services.backup.catalog import (
    Backup,
    Entry,
    State,
    Verification,
    list_backups,
    list_expired,
)
from sluice.services.backup.errors import BackupError
from sluice.services.backup.repository import BucketRepository
from sluice.services.backup.s3 import PART_MIB, Bucket, compute_part_size
from sluice.services.backup.tasks import create_backup, expire_backups
from support.messages import raises

NOW = datetime(2026, 3, 9, tzinfo=UTC)


def refuse(code: str):
    raise ClientError({"Error": {"Code": code}}, "")


class StrictStore:
    """A client for a store that requires checksums, sends no lengths and lists emptied folders."""

    def __init__(self, meta):
        self.meta, self.objects, self.parts, self.folders = meta, {}, [], set()
        self.locked, self.is_versioned, self.is_truncated = "none", False, False

    def put_object(self, **request):
        self.objects[request["Key"]] = self._read(request)
        self.folders.add(request["Key"].partition("/")[0])

    def create_multipart_upload(self, **_):
        return {"UploadId": "1"}

    def upload_part(self, **request):
        self.parts.append(self._read(request))
        return {"ETag": "1"}

    def complete_multipart_upload(self, **request):
        self.objects[request["Key"]] = b"".join(self.parts)

    def get_object(self, **request):
        key = request["Key"]
        return {"Body": io.BytesIO(self.objects[key])} if key in self.objects else refuse("404")

    def delete_object(self, **request):
        if request["Key"].startswith(self.locked):
            refuse("AccessDenied")
        del self.objects[request["Key"]]
        return {"DeleteMarker": self.is_versioned}

    def get_paginator(self, _):
        return self

    def paginate(self, **request):
        keys = [key for key in self.objects if key.startswith(request["Prefix"])]
        yield {
            "Contents": [{"Key": key, "Size": len(self.objects[key])} for key in keys],
            "CommonPrefixes": [{"Prefix": f"{name}/"} for name in self.folders],
            "IsTruncated": self.is_truncated,
        }

    def _read(self, request) -> bytes:
        content = request["Body"].read()
        digest = hashlib.md5(content, usedforsecurity=False).digest()
        assert base64.b64decode(request["ContentMD5"]) == digest
        return content


@pytest.fixture
def bucket(monkeypatch):
    for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "REGION"):
        monkeypatch.setenv(f"SLUICE_BACKUP_{name}", "test")
    monkeypatch.setenv("SLUICE_BACKUP_ENDPOINT_URL", "http://127.0.0.1:1")
    monkeypatch.setenv("SLUICE_BACKUP_PART_MIB", "5")
    found = Bucket("safe", "SLUICE_BACKUP")
    found.client = StrictStore(found.client.meta)
    return found


@pytest.mark.slow
def test_parts_have_checksums_and_one_size_whatever_the_blocks_are(bucket):
    content = random.Random(1).randbytes(16 << 20)
    with bucket.write("large") as upload:
        for start, end in ((0, 3), (3, 11_000_000), (11_000_000, None)):
            upload.write(content[start:end])
    assert [len(part) for part in bucket.client.parts] == [5 << 20] * 3 + [1 << 20]
    with bucket.read("large") as download:
        assert (download.size, download.read() == content) == (len(content), True)


def test_upload_part_sizes_allow_terabytes_within_the_limits_of_s3():
    sizes = [compute_part_size(sent, PART_MIB << 20) for sent in range(10_000)]
    assert 5 << 20 <= min(sizes) <= max(sizes) <= 5 << 30
    assert sum(sizes) > 5 << 40


def test_an_invalid_part_size_is_rejected(monkeypatch):
    monkeypatch.setenv("SLUICE_BACKUP_PART_MIB", "4")
    with raises(BackupError, "InvalidS3Settings", "SLUICE_BACKUP_PART_MIB"):
        Bucket("safe", "SLUICE_BACKUP")


def test_a_listing_that_cannot_be_continued_is_an_error(bucket):
    bucket.client.is_truncated = True
    with raises(BackupError, "IncompleteListing", "/safe"):
        list(bucket.list_keys())


@pytest.mark.parametrize("is_versioned", [False, True])
def test_a_locked_backup_is_kept_and_the_others_are_deleted(bucket, is_versioned):
    repository = BucketRepository(bucket, "")
    days = (NOW.replace(day=day) for day in (1, 2, 3))
    first, second, last = (create_backup(repository, [], lambda d=d: d, print) for d in days)
    bucket.client.locked, bucket.client.is_versioned = first.name, is_versioned
    backup = Backup(repository=repository, manifest=last, report=print)
    pruned = expire_backups(backup, 1, NOW, is_verified=False)
    assert (list(pruned.refused), pruned.deleted) == ([first.name], [second.name])
    assert pruned.versions_remain is is_versioned
    assert [entry.name for entry in list_backups(repository)] == [first.name, last.name]


def test_a_backup_that_failed_its_verification_does_not_replace_a_good_one():
    failed = Verification(method="restore", passed=False, at=NOW)
    entries = [
        Entry(name=name, state=State.COMPLETE, verification=failed if name in "245" else None)
        for name in "123456"
    ]
    assert list_expired(entries, 2, NOW) == ["1", "2"]
    assert list_expired(entries, 3, NOW) == []
