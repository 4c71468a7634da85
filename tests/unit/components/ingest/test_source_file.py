"""Local files and objects in a real S3 store are read alike, and fail with helpful errors."""

import gzip
import io
import zipfile

import boto3
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import SourceError
from sluice_components.ingest.fingerprint import content_digests, fingerprint_plain
from sluice_components.ingest.open_source import column_names, read_source
from sluice_components.ingest.source_file import find_files
from sluice_components.project.source import Source
from support.messages import raises
from support.servers.object_store import object_store

CSV = b"day,late\nmonday,3\ntuesday,5\n"
SDK_TEXT = r"When .*"
"""The text of the AWS SDK, which may include a request ID or a duration."""


@pytest.fixture(scope="module")
def running_store(tmp_path_factory):
    with object_store(tmp_path_factory.mktemp("store")) as running:
        yield running


@pytest.fixture
def store(running_store, monkeypatch):
    for name, value in running_store.environment.items():
        monkeypatch.setenv(name, value)
    return running_store


def zipped(name: str, content: bytes) -> bytes:
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr(name, content)
    return packed.getvalue()


def parquet() -> bytes:
    written = io.BytesIO()
    pq.write_table(pa.table({"day": ["monday", "tuesday"], "late": ["3", "5"]}), written)
    return written.getvalue()


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("week.csv", CSV),
        ("week.csv.gz", gzip.compress(CSV)),
        ("week.csv.zip", zipped("week.csv", CSV)),
        ("week.parquet", parquet()),
    ],
    ids=["csv", "gzip", "zip", "parquet"],
)
def test_an_object_is_read_like_a_file(store, tmp_path, name, content):
    (tmp_path / name).write_bytes(content)
    store.put("raw", f"2026/{name}", content)
    source = Source(path=name)
    here, there = (
        read_source(base, source, ["late"]).table for base in (tmp_path, "s3://raw/2026")
    )
    assert here.equals(there)
    assert here.column("late").to_pylist() == ["3", "5"]


def test_a_source_path_may_be_an_s3_url(store, tmp_path):
    uri = store.put("raw", "alone.csv", CSV)
    assert column_names(tmp_path, Source(path=uri)) == ("day", "late")


def test_a_partial_read_of_an_object_with_a_checksum_succeeds(store):
    (store.root / "uploads").mkdir(exist_ok=True)
    body = b"age\n31\n" * 5000
    client = boto3.Session().client("s3")  # the default session has other tests' credentials
    client.put_object(Bucket="uploads", Key="a.csv", Body=body, ChecksumAlgorithm="CRC32")
    with find_files("s3://uploads/a.csv")[0].open() as stream:
        assert stream.read(3) == b"age"


def test_a_missing_object_is_reported(store):
    with raises(SourceError, "FileNotFound", "s3://raw/nothing.csv: ", "sluice pipeline upload"):
        column_names("s3://raw", Source(path="nothing.csv"))


def test_an_empty_object_is_reported(store):
    store.put("raw", "empty.csv", b"")
    with raises(SourceError, "EmptyFile", "s3://raw/empty.csv: "):
        column_names("s3://raw", Source(path="empty.csv"))


def test_wrong_credentials_are_reported_with_the_variables_to_check(store, monkeypatch):
    store.put("raw", "week.csv", CSV)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "another")
    names = ("s3://raw/week.csv: ", "AWS_ENDPOINT_URL")
    with raises(SourceError, "ObjectStoreUnavailable", *names, mask=[SDK_TEXT]):
        column_names("s3://raw", Source(path="week.csv"))


@pytest.mark.slow
def test_an_unavailable_store_is_reported(store, monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
    with raises(SourceError, "ObjectStoreUnavailable", "s3://raw/week.csv: ", mask=[SDK_TEXT]):
        column_names("s3://raw", Source(path="week.csv"))


def test_an_unsupported_url_scheme_is_refused(tmp_path):
    with raises(SourceError, "UnsupportedScheme", "nosuch://raw/week.csv: ", "s3://"):
        column_names(tmp_path, Source(path="nosuch://raw/week.csv"))


def test_the_same_bytes_have_the_same_digest_in_any_location(store, tmp_path):
    (tmp_path / "week.csv.gz").write_bytes(gzip.compress(CSV, mtime=0))
    store.put("raw", "week.csv.gz", gzip.compress(CSV, mtime=0))
    assert content_digests(tmp_path, ["week.csv.gz"]) == content_digests(
        "s3://raw", ["week.csv.gz"]
    )


@pytest.mark.slow
def test_the_fingerprint_changes_with_the_content_and_not_with_the_time(store):
    store.put("raw", "week.csv", CSV)
    first = fingerprint_plain("s3://raw", ["week.csv"])
    store.put("raw", "week.csv", CSV)
    assert fingerprint_plain("s3://raw", ["week.csv"]) == first
    store.put("raw", "week.csv", CSV.replace(b"3", b"4"))
    assert fingerprint_plain("s3://raw", ["week.csv"]) != first


def test_a_source_that_cannot_be_read_has_a_fingerprint_too(store):
    assert fingerprint_plain("s3://raw", ["absent.csv"]).startswith("sha256:")
