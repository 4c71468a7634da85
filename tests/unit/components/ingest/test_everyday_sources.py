"""Sources as people save them are read correctly, or refused with the cause."""

import gzip
import io
import json
import sqlite3
import tarfile
import zipfile
from contextlib import closing

import fastavro
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import ContractError, SourceError
from sluice_components.ingest.folder_tree import would_read
from sluice_components.ingest.open_source import open_files, read_source
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.stage import build_table
from sluice_components.project.source import Source
from sluice_components.table.profile import profile_table
from sluice_components.table.stream import iter_pieces
from sluice_package.schema import Column
from support.data.workbooks import workbook
from support.messages import assert_message, raises
from support.models.batches import run_batch


def read(base, path, *columns, **options):
    return read_source(base, Source(path=path, **options), columns).table.to_pydict()


@keep_snapshots()
def stream(base, path, **options):
    source = Source(path=path, **options)
    files = open_files(base, source)
    return [row for one in files for p in iter_pieces(one, source, ()) for row in p.to_pylist()]


@keep_snapshots()
def find_types(base, path, **options):
    source = Source(path=path, **options)
    return {one.name: one.type for one in profile_table(open_files(base, source), source).columns}


def write_sqlite(folder, script):
    with closing(sqlite3.connect(folder / "a.db")) as connection:
        connection.executescript(script)


def assert_too_large(folder, path):
    for load in (lambda: read(folder, path, "a"), lambda: stream(folder, path)):
        with pytest.raises(SourceError, match="max_unpacked") as error:
            load()
        assert error.value.code == "SizeLimitExceeded"


@pytest.mark.parametrize("name", ["why?", "run [1]", "a*b", "50% #2"])
def test_a_folder_name_is_not_a_pattern(tmp_path, name):
    for folder, age in ((name, 1), ("whyX", 2), ("run 1", 3), ("aXb", 4)):
        (tmp_path / folder / "t").mkdir(parents=True)
        (tmp_path / folder / "t/a.csv").write_text(f"age\n{age}\n")
        output = str(tmp_path / folder / "t/out.csv")
        assert would_read(str(tmp_path / name / "t"), output) is (folder == name)
    for path in ("t", "t/*.csv", "*/a.csv"):
        assert read(tmp_path / name, path, "age") == {"age": ["1"]}


def test_a_broken_link_in_a_folder_is_refused(tmp_path):
    (tmp_path / "may.csv").write_text("age\n1\n")
    (tmp_path / "june.csv").symlink_to("cache/4f")
    with raises(SourceError, "FileNotFound", "june.csv", "cache/4f"):
        read(tmp_path, ".", "age")
    assert read(tmp_path, "m*.csv", "age") == {"age": ["1"]}


def test_a_file_is_not_read_twice_through_a_link(tmp_path):
    (tmp_path / "may.csv").write_text("age\n1\n")
    (tmp_path / "latest.csv").symlink_to("may.csv")
    with raises(SourceError, "DuplicateFile", "latest.csv", "may.csv"):
        read(tmp_path, ".", "age")
    assert read(tmp_path, "l*.csv", "age") == {"age": ["1"]}


def test_an_archive_may_contain_the_metadata_of_a_folder(tmp_path):
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        for name in ("t/.DS_Store", "t/_SUCCESS", "t/.a.csv.crc", "t/a.csv"):
            archive.writestr(name, "age\n1\n")
    assert read(tmp_path, "a.zip", "age") == {"age": ["1"]}


def test_other_formats_are_named(tmp_path):
    frame = pd.DataFrame({"age": [1]})
    frame.to_feather(tmp_path / "Feather")
    frame.to_pickle(tmp_path / "pickle")
    (tmp_path / "LFS").write_text("version https://git-lfs.github.com/spec/v1\nsize 5\n")
    with tarfile.open(tmp_path / "tar", "w:gz") as archive:
        archive.add(tmp_path / "LFS", "a.csv")
    for name in ("Feather", "pickle", "LFS", "tar"):
        with pytest.raises(SourceError, match=f"this is .*{name}"):
            read(tmp_path, name, "age")


def test_text_of_digits_stays_text_next_to_numbers(tmp_path):
    cells = {"zip": ["10115", "80331"], "shop": ["7", "12"], "gap": ["", "3"], "age": [30, 41]}
    frame = pd.DataFrame(cells)
    frame.to_parquet(tmp_path / "a.parquet")
    frame.to_json(tmp_path / "a.json", orient="records")
    with closing(sqlite3.connect(tmp_path / "a.db")) as connection:
        frame.to_sql("t", connection, index=False)
    wanted = {"zip": "string", "shop": "string", "gap": "integer", "age": "integer"}
    assert find_types(tmp_path, "a.parquet") == find_types(tmp_path, "a.json") == wanted
    assert find_types(tmp_path, "a.db", query="t") == wanted
    (tmp_path / "a.xlsx").write_bytes(workbook([list(cells), *zip(*cells.values(), strict=True)]))
    assert find_types(tmp_path, "a.xlsx") == wanted | {"shop": "integer"}
    frame.astype(str).to_parquet(tmp_path / "a.parquet")
    assert set(find_types(tmp_path, "a.parquet").values()) == {"integer"}


@pytest.mark.parametrize("index", [[0, 1, 2], ["ann", "bob", "eve"]])
@pytest.mark.parametrize("orient", ["index", "columns"])
def test_an_object_of_rows_is_not_transposed(tmp_path, index, orient):
    cells = {"age": [30, 41, 52], "town": ["Ulm", "Ems", "Jena"]}
    pd.DataFrame(cells, index).to_json(tmp_path / "a.json", orient=orient)
    assert read(tmp_path, "a.json", *cells) == cells
    assert len(stream(tmp_path, "a.json")) == 3


def test_a_duplicate_name_in_a_query_matters_only_if_it_is_used(tmp_path):
    write_sqlite(tmp_path, "create table t (id, age); insert into t values (1, 30)")
    query = "select id, age, 'x' as id from t"
    assert read(tmp_path, "a.db", "age", query=query) == {"age": [30]}
    assert stream(tmp_path, "a.db", query=query) == [{"id": 1, "age": 30, "id_3": "x"}]
    assert list(find_types(tmp_path, "a.db", query=query)) == ["age"]
    with raises(SourceError, "DuplicateColumn", "'id'"):
        read(tmp_path, "a.db", "id", query=query)


def test_invalid_utf8_in_sqlite_matters_only_if_it_is_used(tmp_path):
    write_sqlite(
        tmp_path,
        "create table t (amount, age, region, member, note);"
        "insert into t values (5.5, 30, 'north', 1, cast(x'4dfc6c6c' as text))",
    )
    assert read(tmp_path, "a.db", "age", query="t") == {"age": [30]}
    assert_message(*run_batch(tmp_path, "a.db", source={"query": "t"}).warnings, "note", "UTF-8")
    assert pq.read_table(tmp_path / "out.parquet")["note"].to_pylist() == ["M\ufffdll"]
    note = Column(name="note", type="string")
    with raises(ContractError, "UnsupportedColumnType", "'note'", "UTF-8"):
        build_table(Source(path="a.db", query="t"), (), [note], base=tmp_path)


@pytest.mark.parametrize("is_list", [False, True])
def test_a_parquet_dictionary_is_measured_before_it_expands(tmp_path, is_list):
    texts = pa.DictionaryArray.from_arrays([0] * 20_000, ["x" * 2**18])
    cells = pa.ListArray.from_arrays(range(20_001), texts) if is_list else texts
    pq.write_table(pa.table({"a": cells, "b": range(20_000)}), tmp_path / "a", store_schema=False)
    assert_too_large(tmp_path, "a")
    assert len(read(tmp_path, "a", "b")["b"]) == 20_000


def test_one_long_text_in_a_parquet_dictionary_is_read(tmp_path):
    pq.write_table(pa.table({"a": ["x" * 2**18] + ["y"] * 20_000}), tmp_path / "a")
    assert len(read(tmp_path, "a", "a")["a"]) == len(stream(tmp_path, "a")) == 20_001


@pytest.mark.slow
def test_one_huge_value_is_refused(tmp_path):
    text = "x" * 40 * 2**20
    lines = f'{{"a": "b"}}\n{json.dumps({"a": text + text[: 2**22]})}\n'
    (tmp_path / "a.gz").write_bytes(gzip.compress(lines.encode(), 1))
    assert_too_large(tmp_path, "a.gz")
    schema = {"type": "record", "name": "r", "fields": [{"name": "a", "type": "string"}]}
    written = io.BytesIO()
    fastavro.writer(written, schema, [{"a": text}], codec="deflate", codec_compression_level=1)
    (tmp_path / "a.avro").write_bytes(written.getvalue())
    assert_too_large(tmp_path, "a.avro")


def test_a_file_beside_its_compressed_copy_is_refused(tmp_path):
    (tmp_path / "export").mkdir()
    (tmp_path / "export/a.csv").write_text("n\n1\n")
    (tmp_path / "export/a.csv.gz").write_bytes(gzip.compress(b"n\n1\n"))
    with pytest.raises(SourceError, match="read twice"):
        stream(tmp_path, "export")
    assert len(stream(tmp_path, "export/*.csv")) == 1


def test_infinity_is_not_a_limit_of_a_column(tmp_path):
    pq.write_table(pa.table({"x": [1.5, float("inf"), 4.0, float("-inf")]}), tmp_path / "a.parquet")
    source = Source(path="a.parquet")
    with keep_snapshots():
        (column,) = profile_table(open_files(tmp_path, source), source).columns
    assert (column.minimum, column.maximum) == (1.5, 4.0)
