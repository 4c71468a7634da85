"""Folders, patterns and partitioned tables are read completely, on a disk and in S3."""

import gzip
import io
from types import SimpleNamespace

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow.fs import FileInfo, FileType
from sluice_components.errors import SourceError
from sluice_components.ingest.fingerprint import content_digests
from sluice_components.ingest.folder_tree import FolderTree, would_read
from sluice_components.ingest.open_source import column_names, open_files, read_source
from sluice_components.ingest.source_file import find_files
from sluice_components.project.source import Source
from sluice_components.table.profile import profile_table
from sluice_components.table.stream import iter_pieces
from support.messages import raises
from support.servers.object_store import object_store


def parquet(*ages):
    written = io.BytesIO()
    pq.write_table(pa.table({"age": pa.array(ages, pa.int64())}), written)
    return written.getvalue()


def write(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)


def read(base, path, *columns):
    return read_source(base, Source(path=path), columns).table.to_pydict()


EXPORT = {
    "t/_SUCCESS": b"",
    "t/_temporary/0/part-9.parquet": parquet(99),
    "t/zip=01067/.part-0.parquet.crc": b"crc",
    "t/zip=01067/shop=a%2Fb%20c/part-0.parquet": parquet(1, 2),
    "t/zip=01067/shop=a%2Fb%20c/part-1.parquet": parquet(),
    "t/zip=01067_$folder$": b"",
    "t/zip=__HIVE_DEFAULT_PARTITION__/shop=d/part-0.parquet": parquet(3),
}


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with object_store(tmp_path_factory.mktemp("store")) as running:
        yield running


@pytest.fixture(params=["disk", "s3"])
def lake(request, tmp_path, monkeypatch):
    """Return a function that writes files and returns their base address."""
    folder, base = tmp_path, tmp_path
    if request.param == "s3":
        store = request.getfixturevalue("store")
        for name, value in {**store.environment, "AWS_EC2_METADATA_DISABLED": "true"}.items():
            monkeypatch.setenv(name, value)
        folder, base = store.root / "lake" / tmp_path.name, f"s3://lake/{tmp_path.name}"

    def fill(files):
        write(folder, files)
        return base

    return fill


@pytest.mark.slow
def test_partition_values_become_columns(lake):
    base = lake(EXPORT)
    assert column_names(base, Source(path="t")) == ("age", "zip", "shop")
    for path in ("t", "t/*/*/*.parquet", "t/**/*.parquet", "t/zip=*"):
        assert read(base, path, "zip", "age", "shop") == {
            "zip": ["01067", "01067", None],
            "age": [1, 2, 3],
            "shop": ["a/b c", "a/b c", "d"],
        }


def test_profiles_and_batches_have_the_partition_columns(tmp_path):
    write(tmp_path, {"zip=01067/day=1/a.csv": b"age\n1\n", "zip=20095/day=2/a.csv": b"age\n2\n"})
    source = Source(path=".")
    files = open_files(tmp_path, source)
    types = {column.name: column.type for column in profile_table(files, source).columns}
    assert types == {"age": "integer", "zip": "string", "day": "integer"}
    (piece,) = iter_pieces(files[0], source, ["zip", "age"])
    assert piece.to_pylist() == [{"age": "1", "zip": "01067", "day": "1"}]
    assert read(tmp_path, ".", "day") == {"day": ["1", "2"]}


def test_a_folder_includes_its_subfolders_and_a_pattern_does_not(tmp_path):
    files = {"a.csv": b"age\n1\n", "day=2/a.csv": b"age\n2\n", "old/a.csv": b"age\n3\n"}
    write(tmp_path / "t [1]", files)
    assert read(tmp_path, "t [1]", "age", "day") == {"age": [*"123"], "day": [None, "2", None]}
    assert read(tmp_path, "t [1]/*.csv", "age") == {"age": ["1"]}


def test_a_stored_column_takes_precedence_over_the_folder_name(tmp_path):
    write(tmp_path, {"age=07/a.parquet": parquet(7)})
    assert read(tmp_path, ".", "age") == {"age": [7]}


def test_only_part_files_may_be_empty(tmp_path):
    parts = {"part-0.csv": b"", "part-1.csv": b"age\n", "part-2.csv.gz": gzip.compress(b"")}
    write(tmp_path, {**parts, "part-3.csv": b"age\n1\n"})
    assert read(tmp_path, ".", "age") == {"age": ["1"]}
    write(tmp_path, {"march.csv": b""})
    with raises(SourceError, "EmptyFile", "march.csv"):
        read(tmp_path, ".", "age")


def test_the_digest_covers_every_file_and_partition_value(tmp_path):
    write(tmp_path, {"t/day=1/a.csv": b"age\n1\n", "t/day=2/a.csv": b"age\n2\n"})
    digests = [content_digests(tmp_path, ["t"])["t"]]
    write(tmp_path, {"t/day=1/a.csv": b"age\n3\n"})
    digests.append(content_digests(tmp_path, ["t"])["t"])
    (tmp_path / "t/day=1").rename(tmp_path / "t/day=0")
    digests.append(content_digests(tmp_path, ["t"])["t"])
    assert len(set(digests)) == 3


def test_an_uncommitted_spark_job_is_refused(tmp_path):
    write(tmp_path, {name: content for name, content in EXPORT.items() if name != "t/_SUCCESS"})
    with raises(SourceError, "IncompleteFile", "t/_temporary"):
        read(tmp_path, "t", "age")


def test_a_folder_is_not_read_twice_through_a_link(tmp_path):
    write(tmp_path, {"t/day=1/a.parquet": parquet(1)})
    (tmp_path / "t/day=1/loop").symlink_to(tmp_path / "t")
    with raises(SourceError, "DuplicateFolder", "loop"):
        read(tmp_path, "t", "age")


@pytest.mark.slow
def test_a_delta_table_is_refused_from_inside_and_from_above(lake):
    base = lake({"all/t/_delta_log/0.json": b"{}", "all/t/day=1/a.parquet": parquet(1)})
    for path in ("all", "all/t/day=1", "all/t/day=1/*.parquet", "all/*/*/*.parquet"):
        with pytest.raises(SourceError, match="Delta Lake") as error:
            read(base, path, "age")
        assert error.value.code == "UnsupportedTableFormat"
    assert read(base, "all/t/day=1/a.parquet", "age") == {"age": [1]}


@pytest.mark.parametrize(
    ("name", "file"),
    [
        ("Iceberg", "metadata/00001-ab.metadata.json"),
        ("Hudi", ".hoodie/hoodie.properties"),
        ("Paimon", "snapshot/snapshot-1"),
        ("Streaming", "_spark_metadata/0"),
        ("DuckLake", "data/ducklake-0198c2f1-7b1e.parquet"),
        ("Hive ACID", "data/delta_0000001_0000001_0000/bucket_00000"),
    ],
)
def test_a_table_with_a_log_is_refused_by_name(tmp_path, name, file):
    write(tmp_path / "t", {file: b"{}", "data/a.parquet": parquet(1)})
    with raises(SourceError, "UnsupportedTableFormat", name):
        read(tmp_path, "t/data", "age")


def test_folders_with_common_names_are_not_logs(tmp_path):
    write(tmp_path, {"metadata/a.parquet": parquet(1), "snapshot/a.parquet": parquet(2)})
    assert read(tmp_path, ".", "age") == {"age": [1, 2]}


def test_a_query_does_not_pick_one_of_several_files(tmp_path):
    write(tmp_path, {"a.db": b"a", "b.db": b"b"})
    with raises(SourceError, "NotADatabase", "`query`"):
        open_files(tmp_path, Source(path="*.db", query="people"))


def test_a_pattern_may_start_in_the_working_directory(tmp_path, monkeypatch):
    write(tmp_path, {"day=1/a.csv": b"age\n1\n"})
    monkeypatch.chdir(tmp_path)
    assert [file.name for file in find_files("*/*.csv")] == ["day=1/a.csv"]
    assert [file.name for file in find_files(".")] == ["day=1/a.csv"]


@pytest.mark.parametrize(
    ("source", "file", "is_read"),
    [
        ("/t", "/t/out/a.csv", True),
        ("/t/**/*.csv", "/t/a.csv", True),
        ("s3://b/t/*", "s3://b/t/out/a.csv", True),
        ("/t/*.csv", "/t/out/a.csv", False),
        ("/t", "/t/_out/a.csv", False),
        ("/t", "/t2/a.csv", False),
    ],
)
def test_an_output_is_recognized_as_a_future_input(source, file, is_read):
    assert would_read(source, file) is is_read


def test_subfolders_are_found_in_a_store_that_lists_only_objects():
    objects = [FileInfo(f"lake/t/{name}", FileType.File) for name in ("a.csv", "x=1/y=2/b.csv")]
    tree = FolderTree(SimpleNamespace(get_file_info=lambda _: objects))
    assert list(tree.select("lake/t", [])) == ["a.csv", "x=1/y=2/b.csv"]
