"""pandas stores an index of evenly spaced integers only in the metadata of a Parquet file."""

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.ingest.source_file import find_files
from sluice_components.table.format import TableFormat
from sluice_components.table.parquet import iter_parquet
from sluice_components.table.profile import profile_table
from sluice_components.table.read import read_table


def open_file(tmp_path, table):
    pq.write_table(table, tmp_path / "rows.parquet")
    (file,) = find_files(str(tmp_path / "rows.parquet"))
    return file


def list_columns(file):
    return [one.name for one in profile_table([file], TableFormat()).columns]


def build_table(index):
    return pa.Table.from_pandas(pd.DataFrame({"amount": range(len(index))}, index=index))


@pytest.mark.parametrize("ids", [range(101, 106), range(50, 0, -10)])
@pytest.mark.parametrize("places", [[0, 1], [1]])
def test_a_named_index_is_a_column(tmp_path, ids, places):
    file = open_file(tmp_path, build_table(pd.RangeIndex(ids, name="id")))
    header = list_columns(file)
    assert header == ["amount", "id"]
    streamed = pa.concat_tables(iter_parquet(file, header, places, 2))
    assert streamed == read_table([file], TableFormat(), [header[one] for one in places]).table
    assert streamed["id"].to_pylist() == list(ids)


@pytest.mark.parametrize(
    ("name", "rows"), [(None, 5), ("amount", 5), ("id", 3)], ids=["unnamed", "taken", "filtered"]
)
def test_another_index_is_not_a_column(tmp_path, name, rows):
    file = open_file(tmp_path, build_table(pd.RangeIndex(5, name=name)).slice(0, rows))
    assert list_columns(file) == ["amount"]
