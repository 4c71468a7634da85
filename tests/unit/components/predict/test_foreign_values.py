"""Values and files that other tools write reach the output of a batch unchanged."""

import json
import sqlite3
from contextlib import closing
from decimal import Decimal

import fastavro
import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import ContractError, SourceError
from sluice_components.ingest.query_columns import build_chunk
from sluice_components.predict.errors import OutputError
from sluice_components.table import stream
from sluice_components.table.convert import convert_column
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.read import read_table
from sluice_package.schema import ColumnType
from support.messages import assert_message, raises
from support.models.batches import run_batch, seal_project

INPUTS = {"amount": 5.0, "age": 30, "region": "north", "member": True}
ADDED = {"prediction", "confidence", "model_version", "refusal_reason"}
LONG = "12345678901234567.891"
INVALID = pa.array([b"M\xfcll", None]).view(pa.string())


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    found = tmp_path_factory.mktemp("foreign")
    seal_project(found)
    return found


def write_parquet(folder, **columns):
    rows = len(next(iter(columns.values())))
    inputs = {name: [value] * rows for name, value in INPUTS.items()}
    pq.write_table(pa.table(inputs | columns), folder / "in.parquet")


def write_json(folder, *fields):
    lines = (f"{json.dumps(INPUTS)[:-1]}, {text}}}\n" for text in fields)
    (folder / "in.jsonl").write_text("".join(lines))


def pass_through(folder, source, **changes):
    """Return the extra columns of the JSON Lines output, after checking the other targets."""
    for target in ("out.csv", "out.parquet", "out.jsonl"):
        report = run_batch(folder, source, target, **changes)
    (folder / "out.db").unlink(missing_ok=True)
    run_batch(folder, source, "out.db", table="scored", **changes)
    assert report.summary.rows == report.rows
    lines = (folder / "out.jsonl").read_text().splitlines()
    rows = [json.loads(line, parse_float=Decimal) for line in lines]
    return {name: [row[name] for row in rows] for name in rows[0].keys() - {*INPUTS, *ADDED}}


def read(folder, name, *columns):
    return read_table([TableFile.from_path(folder / name)], TableFormat(), columns).table


@pytest.mark.parametrize(
    ("frequency", "ordinal", "text"),
    [
        ("M", 648, "2024-01"),
        ("Q-DEC", 216, "2024Q1"),
        ("A-DEC", 54, "2024"),
        ("?", 1, "period 1 of ?"),
    ],
)
def test_a_period_is_read_as_text(tmp_path, frequency, ordinal, text):
    marks = {"name": "pandas.period", "metadata": json.dumps({"freq": frequency})}
    metadata = {f"ARROW:extension:{key}": value for key, value in marks.items()}
    schema = pa.schema([pa.field("x", pa.int64(), metadata=metadata)])
    pq.write_table(pa.table({"x": [ordinal, None]}, schema), tmp_path / "a.parquet")
    assert read(tmp_path, "a.parquet", "x")["x"].to_pylist() == [text, None]


@pytest.mark.slow
def test_extension_types_keep_their_meaning(folder):
    months = pa.array(pd.array(["2024-01", None], "period[M]"))
    write_parquet(
        folder,
        months=pa.ListArray.from_arrays([0, 2, 2], months),
        band=pa.array(pd.arrays.IntervalArray.from_tuples([(0, 10), None], closed="left")),
        grid=pa.FixedShapeTensorArray.from_numpy_ndarray(np.arange(4).reshape(2, 2, 1)),
    )
    assert pass_through(folder, "in.parquet") == {
        "months": [["2024-01", None], []],
        "band": ["[0, 10)", None],
        "band.left": [0, None],
        "band.right": [10, None],
        "grid": [[[0], [1]], [[2], [3]]],
    }
    assert read(folder, "in.parquet", "band.right").to_pydict() == {"band.right": [10, None]}


@pytest.mark.slow
def test_an_unnamed_index_is_written_only_on_request(folder):
    pd.DataFrame([INPUTS] * 3, index=[7, 2, 4]).to_parquet(folder / "in.parquet")
    assert not pass_through(folder, "in.parquet")
    name = "__index_level_0__"
    assert pass_through(folder, "in.parquet", keep=[name]) == {name: [7, 2, 4]}
    pd.DataFrame([INPUTS], index=["ann"]).to_parquet(folder / "in.parquet")
    assert_message(*run_batch(folder, "in.parquet").warnings, name, "--keep")


def test_invalid_text_in_an_unused_column_is_replaced_with_a_warning(folder):
    lists = pa.ListArray.from_arrays([0, 1, 2], INVALID)
    write_parquet(folder, note=INVALID, kind=INVALID.dictionary_encode(), tags=lists)
    texts = ["M\ufffdll", None]
    expected = {"note": texts, "kind": texts, "tags": [[text] for text in texts]}
    assert pass_through(folder, "in.parquet") == expected
    assert_message("\n".join(run_batch(folder, "in.parquet").warnings), "note", "kind", "tags")


def test_invalid_text_is_refused_as_an_input(folder):
    write_parquet(folder, region=["north"])
    (folder / "in.parquet").rename(folder / "valid.parquet")
    write_parquet(folder, region=INVALID)
    with raises(ContractError, "UnsupportedColumnType", "'region'", "UTF-8"):
        run_batch(folder, "in.parquet")
    files = [TableFile.from_path(folder / name) for name in ("valid.parquet", "in.parquet")]
    cells = read_table(files, TableFormat(), ["region"]).table["region"]
    with pytest.raises(ContractError, match="UTF-8"):
        convert_column(cells, ColumnType.STRING, "region")


def test_far_times_are_written_inside_lists_and_maps(folder):
    visit = pa.struct([("at", pa.timestamp("us")), ("took", pa.duration("s"))])
    write_parquet(
        folder,
        days=pa.array([None, [2**31 - 1, 0]], pa.large_list(pa.date32())),
        ends=pa.array([[("a", -735160)], None], pa.map_(pa.string(), pa.date32())),
        visits=pa.array([[(2**63 - 1, 10**18), None], []], pa.list_(visit)),
    )
    assert pass_through(folder, "in.parquet") == {
        "days": [None, ["infinity", "1970-01-01"]],
        "ends": [[["a", "0044-03-15 BC"]], None],
        "visits": [[{"at": "infinity", "took": f"PT{10**18}S"}, None], []],
    }


def test_avro_values_that_python_cannot_hold_pass_through(folder, monkeypatch):
    monkeypatch.delitem(fastavro.write.LOGICAL_WRITERS, "string-uuid")  # it refuses invalid ones
    day = {"type": "int", "logicalType": "date"}
    columns = {
        "day": (["null", day], [0, 2**31 - 1]),
        "days": ({"type": "array", "items": day}, [[], [-735160]]),
        "at": ({"type": "long", "logicalType": "timestamp-millis"}, [0, 2**63 - 1]),
        "local": ({"type": "long", "logicalType": "local-timestamp-micros"}, [10**6, 2**58]),
        "closes": ({"type": "int", "logicalType": "time-millis"}, [0, 86_400_000]),
        "key": ({"type": "string", "logicalType": "uuid"}, ["", "unknown"]),
    } | {
        name: (["boolean", "long", "double", "string"], [cell] * 2) for name, cell in INPUTS.items()
    }
    fields = [{"name": name, "type": kind} for name, (kind, _) in columns.items()]
    records = [{name: cells[row] for name, (_, cells) in columns.items()} for row in range(2)]
    with (folder / "in.avro").open("wb") as file:
        fastavro.writer(file, {"type": "record", "name": "a", "fields": fields}, records)
    assert pass_through(folder, "in.avro") == {
        "day": ["1970-01-01", "infinity"],
        "days": ["[]", '["0044-03-15 BC"]'],
        "at": ["1970-01-01 00:00:00.000000Z", "infinity"],
        "local": ["1970-01-01 00:00:01", "11103-08-29 17:22:31.711744"],
        "closes": ["00:00:00", "24:00:00"],
        "key": ["", "unknown"],
    }
    found = convert_column(read(folder, "in.avro", "at")["at"], ColumnType.TIMESTAMP, "at")
    assert found.unreadable.to_pylist() == [None, "infinity"]


@pytest.mark.parametrize("chunk_rows", [1, 10])
def test_long_json_numbers_keep_every_digit(folder, monkeypatch, chunk_rows):
    monkeypatch.setattr(stream, "_READ_ROWS", chunk_rows)
    write_json(folder, '"x": 0.5', f'"x": {LONG}, "p": [{LONG}, 1], "far": 1e999999', '"x": 2')
    assert pass_through(folder, "in.jsonl") == {
        "x": [Decimal("0.5"), Decimal(LONG), 2],
        "p": [None, f"[{LONG}, 1]", None],
        "p.0": [None, Decimal(LONG), None],
        "p.1": [None, 1, None],
        "far": [None, "1e999999", None],
    }
    assert Decimal(pq.read_table(folder / "out.parquet")["x"][1].as_py()) == Decimal(LONG)
    assert read(folder, "in.jsonl", "x")["x"].to_pylist() == [0.5, float(LONG), 2.0]


def test_a_float_that_is_printed_with_needless_digits_stays_a_float(folder):
    write_json(folder, f'"x": {0.1:.17g}', f'"x": {1 / 3:.18e}')
    run_batch(folder, "in.jsonl")
    assert pq.read_table(folder / "out.parquet")["x"].to_pylist() == [0.1, 1 / 3]


@pytest.mark.parametrize("chunk_rows", [1, 10])
def test_a_dotted_key_and_a_nested_field_both_keep_their_values(folder, monkeypatch, chunk_rows):
    monkeypatch.setattr(stream, "_READ_ROWS", chunk_rows)
    write_json(folder, '"x": {"a": 2}, "x.a": 1', '"x": {"a": 4}', '"x.a": 5')
    assert pass_through(folder, "in.jsonl") == {"x.a": [1, None, 5], "x.a_2": [2, 4, None]}


def test_an_ambiguous_field_is_refused_as_an_input(folder):
    write_json(folder, '"x.a": 1, "x": {"a": 2}', '"x.a": 1')
    with raises(SourceError, "DuplicateColumn", "'x.a'"):
        read(folder, "in.jsonl", "x.a")
    with raises(SourceError, "DuplicateColumn", "'x.a'"):
        next(stream.iter_pieces(TableFile.from_path(folder / "in.jsonl"), TableFormat(), ["x.a"]))


def test_a_field_may_be_flat_in_some_records_and_nested_in_others(folder):
    write_json(
        folder, '"x": {"a": 1}', '"x.a": 2, "x": {"a": null}', '"x.a": 3, "x": {"a": 3}', '"z": 0'
    )
    assert read(folder, "in.jsonl", "x.a")["x.a"].to_pylist() == [1, 2, 3, None]


def test_a_json_field_does_not_replace_a_column_of_a_query():
    chunk = build_chunk(["x", "x.a"], [({"a": 2}, 1)], None)
    assert [column.to_pylist() for column in chunk.columns] == [[2], [1]]


def test_a_key_that_databases_reject_is_renamed(folder):
    write_json(folder, '"": 1, "a\\u0000": 2', '"": 3')
    report = run_batch(folder, "in.jsonl", "names.db", table="scored")
    assert_message("\n".join(report.warnings), "column_5", "'a'")
    with closing(sqlite3.connect(folder / "names.db")) as connection:
        assert connection.execute("select column_5, a from scored").fetchall() == [
            (1, 2),
            (3, None),
        ]


def test_an_unrelated_file_in_the_folder_adds_no_rows(folder):
    (folder / "export").mkdir()
    (folder / "export/a.jsonl").write_text(json.dumps(INPUTS))
    (folder / "export/manifest.json").write_text('{"rows": 1}')
    assert run_batch(folder, "export").rows == 1
    (folder / "export/job.json").write_text('{"rows": 1}')
    with raises(SourceError, "UnknownColumn", "job.json", "*.csv"):
        run_batch(folder, "export")


def test_a_database_file_without_a_table_shows_the_sqlite_form(folder):
    with raises(OutputError, "UnsupportedOutput", "sqlite:///", "--table"):
        run_batch(folder, "in.csv", "out.db")
