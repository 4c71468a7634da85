"""Tables that Spark wrote have the rows that Spark reads, at each version.

They have deletion vectors or position deletes, and renamed, dropped, added and widened columns.
"""

import json
import zipfile
from pathlib import Path

import pyarrow as pa
import pytest
from sluice_components.errors import SourceError
from sluice_components.ingest.delta_vectors import read_deleted
from sluice_components.ingest.open_source import open_source, read_source
from sluice_components.ingest.stage import ingest_plain
from sluice_components.project.source import Source
from sluice_components.table.batches import iter_batches
from sluice_components.table.parquet import iter_parquet
from support.messages import raises

TABLES = ("delta-name", "delta-id", "iceberg_v2", "iceberg_v3")


def unpack(name, folder):
    with zipfile.ZipFile(Path(__file__).with_name("spark-tables") / f"{name}.zip") as archive:
        archive.extractall(folder)
    return json.loads((folder / "expected.json").read_text())


def flatten(row):
    """Convert a row of Spark's JSON, which omits nulls."""
    address = {f"address.{key}": value for key, value in row.get("address", {}).items()}
    return {key: value for key, value in row.items() if key != "address"} | address


def format_cell(name, value):
    if name == "due":
        return value.strftime("%Y-%m-%dT%H:%M:%S.000Z")
    return value.isoformat() if name == "day" else value


def read_rows(base, version=None):
    source = Source(path="t", version=version)
    opened = open_source(base, source)
    table = pa.concat_tables(batch.table for batch in opened.batches(opened.columns()))
    assert table.equals(read_source(base, source, opened.columns()).table)
    return [
        {name: format_cell(name, value) for name, value in row.items() if value is not None}
        for row in table.sort_by("id").to_pylist()
    ]


@pytest.mark.parametrize("name", TABLES)
def test_each_version_has_the_rows_that_spark_reads(name, tmp_path):
    states = unpack(name, tmp_path)
    assert [len(state["rows"]) for state in states] == [12, 10, 6]
    for state in states:
        assert read_rows(tmp_path, state["version"]) == list(map(flatten, state["rows"]))
    assert read_rows(tmp_path) == list(map(flatten, states[-1]["rows"]))


@pytest.mark.integration
@pytest.mark.parametrize("name", ["delta-name", "iceberg_v3"])
def test_deletes_apply_in_an_object_store(name, bucket):
    folder, base = bucket
    states = unpack(name, folder)
    # rclone responds to range requests with status 200, which `deltalake` rejects.
    for checkpoint in folder.glob("t/_delta_log/*checkpoint*"):
        checkpoint.unlink()
    assert read_rows(base) == list(map(flatten, states[-1]["rows"]))


@pytest.mark.parametrize("name", ["delta-name", "iceberg_v2"])
def test_origin_of_a_row_skips_the_deleted_rows(name, tmp_path):
    source = Source(path="t", version=unpack(name, tmp_path)[1]["version"])
    opened = open_source(tmp_path, source)
    batches = list(iter_batches(opened.files, source, ["id"]))
    lines = {
        cell.as_py(): line
        for one in batches
        for cell, line in zip(one.table["id"], one.line, strict=True)
    }
    assert [lines[number] for number in (3, 6, 9, 4, 10)] == [2, 3, 4, 2, 4]
    single = (part for file in opened.files for part in iter_parquet(file, (), [0], rows=1))
    assert pa.concat_tables(single)["id"].to_pylist() == list(lines)


def test_delta_table_behind_a_symbolic_link_with_special_characters(tmp_path):
    states = unpack("delta-name", tmp_path / "a b#é")
    (tmp_path / "link").symlink_to(tmp_path / "a b#é")
    assert read_rows(tmp_path / "link") == list(map(flatten, states[-1]["rows"]))


@pytest.mark.parametrize(
    ("name", "pattern", "code"),
    [
        ("delta-name", "deletion_vector_*.bin", "TableVersionRemoved"),
        ("iceberg_v2", "*-deletes.parquet", "TableVersionRemoved"),
        ("iceberg_v3", "snap-*.avro", "TableVersionRemoved"),
    ],
)
def test_missing_record_of_deletes_is_an_error(name, pattern, code, tmp_path):
    unpack(name, tmp_path)
    for file in tmp_path.rglob(pattern):
        file.unlink()
    with raises(SourceError, code, mask=[r"(?<=its file )\S+"]):
        read_rows(tmp_path)


def test_corrupt_deletion_vector_is_an_error(tmp_path):
    unpack("delta-name", tmp_path)
    for file in tmp_path.rglob("deletion_vector_*.bin"):
        file.write_bytes(file.read_bytes()[:20])
    with raises(SourceError, "UnreadableTable", "checksum"):
        read_rows(tmp_path)


def test_inline_deletion_vector():
    # The magic number and a bitmap of 3, 4, 7, 11, 18 and 29, in Z85.
    text = "^Bg9^0rr910000000000iXQKl0rr91000f55c8Xg0@@D72lkbi5=-{L"
    vector = {"storageType": "i", "pathOrInlineDv": text, "sizeInBytes": 44, "cardinality": 6}
    assert read_deleted(vector, open).tolist() == [3, 4, 7, 11, 18, 29]


def test_out_of_core_engine_applies_deletes_and_column_mapping(tmp_path):
    unpack("delta-id", tmp_path)
    schema = [{"name": "id", "type": "integer"}, {"name": "store", "type": "string"}]
    in_memory, in_parts = (
        ingest_plain(str(tmp_path), {"path": "t"}, joins, schema, str(tmp_path / name))
        for name, joins in (("file", []), ("parts", [{"engine": {"duckdb": {}}}]))
    )
    assert (tmp_path / "parts").is_dir()
    assert in_parts == in_memory
    assert (in_parts["rows"], in_parts["versions"]) == (6, {"t": "12"})
