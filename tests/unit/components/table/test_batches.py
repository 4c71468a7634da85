"""Reading in batches gives the same cells, types and line numbers as reading a whole table."""

import json
from datetime import UTC, datetime

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import SourceError
from sluice_components.ingest.open_source import open_source, read_source
from sluice_components.ingest.stage import build_table
from sluice_components.project.source import Source
from sluice_components.table import batches
from sluice_package.schema import Column
from support.messages import raises

ROWS = "".join(f"{n},x{n},{n / 2}\n" for n in range(40))
TEXTS = {
    "plain.csv": f"a,b,c\n{ROWS}",
    "blank-lines.csv": f"a,b,c\n{ROWS}\n\n{ROWS}",
    "quoted-lines.csv": f'a,b,c\n{ROWS}1,"two\nlines",3\n{ROWS}',
    "stray-quote.csv": f'a,b,c\n{ROWS}1,5" disk,3\n\n{ROWS}',
    "empty-rows.csv": f"a,b,c\n{ROWS},,\n,,7\n{ROWS},,\n",
    "aligned.txt": f"a b c\n{ROWS.replace(',', '   ')}",
    "late-field.jsonl": '{"a": 1}\n' * 9 + '\n{"a": 1.5, "b": "x"}\n',
    "late-text.json": json.dumps([{"a": 1, "b": None}] * 9 + [{"a": "one", "b": True}]),
    "long-integer.jsonl": '{"a": 9007199254740993, "b": 1}\n' * 9 + '{"a": 0.5, "b": 2}\n',
}


@pytest.fixture(autouse=True)
def _small_batches(monkeypatch):
    monkeypatch.setattr(batches, "_TEXT_BYTES", 128)
    monkeypatch.setattr(batches, "_RECORD_ROWS", 3)


def assert_same_as_whole(folder, path):
    source = Source(path=path)
    found = list(open_source(folder, source).batches(["b", "a"]))
    whole = read_source(folder, source, ["b", "a"])
    assert pa.concat_tables(one.table for one in found).equals(whole.table)
    assert np.concatenate([one.line for one in found]).tolist() == whole.line.tolist()
    assert np.concatenate([one.file for one in found]).tolist() == whole.file.tolist()
    return found


@pytest.mark.parametrize("name", TEXTS)
def test_batches_of_a_text_file_equal_the_whole_table(tmp_path, name):
    (tmp_path / name).write_text(TEXTS[name])
    found = assert_same_as_whole(tmp_path, name)
    assert len(found) > 1 or name == "aligned.txt"


def test_column_with_different_types_in_two_files_is_text_in_every_batch(tmp_path):
    pq.write_table(pa.table({"a": [1, 2], "b": [1.5, 2.0]}), tmp_path / "1.parquet")
    pq.write_table(pa.table({"a": ["x"], "b": [3.0]}), tmp_path / "2.parquet")
    found = assert_same_as_whole(tmp_path, ".")
    assert found[0].table.schema.types == [pa.float64(), pa.string()]


def test_file_that_changes_between_batches_is_rejected(tmp_path):
    (tmp_path / "t.csv").write_text(TEXTS["plain.csv"])
    found = open_source(tmp_path, Source(path="t.csv")).batches(["a"])
    next(found)
    with (tmp_path / "t.csv").open("a") as file:
        file.write("1,2,3\n")
    with raises(SourceError, "SourceChanged", "t.csv"):
        list(found)


def test_change_of_a_file_explains_any_failure_of_its_reader(tmp_path):
    (tmp_path / "t.csv").write_text("a\n1\n")
    source = open_source(tmp_path, Source(path="t.csv"))

    def read(text):
        with source.watch():
            if text:
                (tmp_path / "t.csv").write_text(text)
            raise RuntimeError("two passes found different rows")

    with pytest.raises(RuntimeError):
        read("")
    with raises(SourceError, "SourceChanged", "t.csv"):
        read("a\n1\n2\n")


def write_partitions(folder, *tables):
    for day, table in enumerate(tables):
        (folder / f"day={day}").mkdir()
        pq.write_table(pa.table(table), folder / f"day={day}" / "part-0.parquet")


@pytest.mark.parametrize(
    ("changed", "code"),
    [
        ({"a": [2], "c": [2]}, "UnknownColumn"),
        ({"a": [2], "b": [[2]]}, "TableSchemaMismatch"),
        ({"a": [2], "b": [b"\xff"]}, "TableSchemaMismatch"),
    ],
)
def test_incompatible_partition_is_named(tmp_path, changed, code):
    write_partitions(tmp_path, {"a": [1], "b": [1]}, changed)
    with raises(SourceError, code, "day=1", "'b'"):
        read_source(tmp_path, Source(path="."), ["a", "b"])
    with raises(SourceError, code, "day=1", "'b'"):
        list(open_source(tmp_path, Source(path=".")).batches(["a", "b"]))


def test_partitions_with_different_time_zones_are_converted_to_utc(tmp_path):
    noon = datetime(2024, 1, 1, 12, tzinfo=UTC)
    kinds = [("us", "Europe/Berlin"), ("ms", "Asia/Tokyo"), ("ns", None)]
    times = [pa.array([noon], pa.timestamp(*kind)) for kind in kinds]
    write_partitions(tmp_path, *({"a": [1], "b": cells} for cells in times))
    assert_same_as_whole(tmp_path, ".")
    table = build_table(Source(path="."), [], [Column(name="b", type="timestamp")], base=tmp_path)
    assert table["b"].tolist() == [noon.replace(tzinfo=None)] * 3
