"""Values that other tools write keep their meaning when a table is read."""

from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import ContractError, SourceError
from sluice_components.table.convert import convert_column
from sluice_components.table.declared import build_declared, declare_field, find_declared
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.profile import profile_table
from sluice_components.table.read import read_table
from sluice_components.table.records import build_column
from sluice_components.table.stream import iter_pieces
from sluice_package.schema import ColumnType
from support.messages import raises


def convert(cells, wanted, kind=None):
    found = convert_column(pa.chunked_array([cells], kind), ColumnType(wanted), "a")
    return found.values.to_pylist(), found.unreadable.drop_null().to_pylist()  # noqa: PD011 - Arrow


def write(folder, table, **options):
    pq.write_table(pa.table(table), folder / "a.parquet", **options)
    return TableFile.from_path(folder / "a.parquet")


def test_booleans_may_be_written_as_floats():
    cells = ["1.0", "0,0", "False", None, "0.5", "10"]
    assert convert(cells, "boolean") == ([True, False, False, None, None, None], ["0.5", "10"])
    assert convert([True, None], "integer") == ([1, None], [])
    with raises(ContractError, "ColumnTypeMismatch", "'maybe'", "yes/no"):
        convert(["maybe"], "boolean")


def test_a_decimal_becomes_the_nearest_float():
    texts = ["0.3", "12.35", "1234567.891"]
    found, _ = convert(list(map(Decimal, texts)), "float", pa.decimal128(38, 18))
    assert found == list(map(float, texts))


def test_an_infinite_date_is_not_a_valid_input():
    values, unreadable = convert([0, 2**31 - 1], "timestamp", pa.date32())
    assert (values[1], unreadable) == (None, ["infinity"])


def test_spark_timestamps_keep_their_year(tmp_path):
    times = [datetime.fromisoformat(text) for text in ("1600-02-29", "9999-12-31 23:59:59.999999")]
    file = write(tmp_path, {"at": times}, use_deprecated_int96_timestamps=True, store_schema=False)
    assert read_table([file], TableFormat(), ["at"]).table["at"].to_pylist() == times
    assert next(iter_pieces(file, TableFormat(), ["at"]))["at"].to_pylist() == times


def test_zones_are_kept_although_arrow_is_set_to_ignore_them(monkeypatch):
    monkeypatch.setenv("PYARROW_IGNORE_TIMEZONE", "1")
    column, _ = build_declared([datetime(2025, 1, 1, 9, tzinfo=timezone(timedelta(hours=9)))])
    assert column.to_pylist() == [datetime(2025, 1, 1, tzinfo=UTC)]


def test_a_file_cannot_declare_arbitrary_sql():
    assert not find_declared(declare_field("a", pa.string(), "uuid); drop table a; --"))


def test_the_profile_follows_declared_types(tmp_path):
    table = {
        "zip": pa.array(["10115", "80331"]).dictionary_encode(),
        "id": pa.array([2**53 + 1, 2], pa.decimal128(20, 0)),
        "until": pa.array([0, 2**31 - 1], pa.date32()),
        "closes": pa.array([1, 2], pa.time64("ns")),
    }
    found = profile_table([write(tmp_path, table)], TableFormat())
    assert [one.type for one in found.columns] == ["string", "integer", "timestamp", "string"]


def test_a_pandas_category_of_numbers_is_marked(tmp_path):
    frame = pd.DataFrame({"store": pd.Categorical([7, 12]), "count": [7, 12]})
    found = profile_table([write(tmp_path, frame)], TableFormat())
    assert [one.is_category for one in found.columns] == [True, False]


@pytest.mark.parametrize(
    ("text", "separator"),
    [
        ('"town;rent"\r\n"Ulm;9,5"\r\n"Bad Ems;7"\r\n', None),
        ('town;rent\r\n"Ulm;9,5"\r\n"""Ems"";7"\r\n', None),
        ('town;rent\r\nEms;7\r\nJena;8\r\n"Ulm;9,5"\r\n', ";"),
        ('"town;rent",,\n"Ulm;9,5",,\n"Ems;7",,\n', None),
    ],
)
def test_lines_that_excel_has_quoted_are_named_as_the_cause(tmp_path, text, separator):
    (tmp_path / "a.csv").write_text(text, encoding="utf-8-sig")
    files, stated = [TableFile.from_path(tmp_path / "a.csv")], TableFormat(separator=separator)
    with raises(SourceError, "QuotedLines", "';'", "Excel"):
        read_table(files, stated, ["town", "rent"])
    with pytest.raises(SourceError) as error:
        profile_table(files, stated)
    assert error.value.code == "QuotedLines"


def test_a_single_quoted_column_may_contain_separators(tmp_path):
    (tmp_path / "a.csv").write_text('"tags"\n"a;b"\n"c;d"\n')
    assert profile_table([TableFile.from_path(tmp_path / "a.csv")], TableFormat()).rows == 2


@pytest.mark.parametrize(("text", "number"), [("19.99", 19.99), ("9007199254740993", 2**53 + 1)])
def test_a_decimal_in_a_record_keeps_its_value(text, number):
    assert build_column([Decimal(text)]).to_pylist() == [number]
