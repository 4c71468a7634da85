"""A request reads each cell as training did, even without the rest of its column."""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st
from sluice_components.ingest.stage import build_table, ingest
from sluice_components.project.engine import EngineSettings
from sluice_components.table.convert import convert_column
from sluice_components.table.format import TableFormat
from sluice_components.table.spellings import OMITTED, describe_spellings, observe_column
from sluice_package.portable.columns import join_columns
from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.table_parser import TableParser
from sluice_package.schema import ColumnType
from support.data.engine_stages import limit_parts
from support.data.entry_points import read_rows
from support.data.spelled_sources import write_source


def build_parser(kind, cells, known=(), **settings):
    """Return the parser of a model that was trained on these cells."""
    written = TableFormat(**settings)
    facts = {"a": observe_column(pa.chunked_array([cells]), ColumnType(kind), written)}
    document = describe_spellings(written, {"a": written}, facts)
    parser = TableParser([{"name": "a", "type": kind}], {"a": known}, document)
    return lambda value: parser.parse({"a": [value]})["a"].tolist()[0]


@pytest.mark.parametrize("seed", range(6))
def test_each_row_alone_gives_the_values_of_training(tmp_path, seed):
    project, facts = write_source(tmp_path, seed), {}
    table = build_table(project.source, (), project.columns, base=tmp_path, facts=facts)
    facts = {name: {*some, OMITTED} for name, some in facts.items()}
    document = describe_spellings(project.source, dict.fromkeys(facts, project.source), facts)
    learned = {name: set(table[name].dropna()) for name in project.features.categorical}
    parser = TableParser([one.model_dump() for one in project.columns], learned, document)

    for rows in read_rows(tmp_path / project.source.path, project.source).values():
        parsed = [parser.parse({name: [cell] for name, cell in row.items()}) for row in rows]

        found = pd.DataFrame(join_columns(parsed, list(table))).astype(table.dtypes)
        pd.testing.assert_frame_equal(found, table, rtol=1e-12)


def test_a_table_in_parts_has_the_same_spellings(tmp_path):
    project, whole, parts = write_source(tmp_path, 0), {}, {}
    tables = project.source, (), project.columns

    first = ingest(*tables, base=tmp_path, raw=tmp_path / "a", facts=whole)
    with limit_parts(30):
        second = ingest(
            *tables, base=tmp_path, raw=tmp_path / "b", facts=parts, engine=EngineSettings()
        )

    assert (second, parts) == (first, whole)


@pytest.mark.parametrize(
    ("kind", "cells", "value"),
    [
        ("float", ["0.5"], "1,234"),
        ("float", ["0.5"], "0,5"),
        ("float", ["0.12"], "12%"),
        ("float", ["$5"], "5 €"),
        ("float", ["0.5"], "inf"),
        ("float", ["0.5"], "1_000"),
        ("float", ["0.5"], "NA"),
        ("float", ["0.5"], True),
        ("integer", ["5"], "40.000"),
        ("integer", ["5"], "1.23457E+18"),
        ("boolean", ["Yes", "No"], "maybe"),
        ("string", ["01", "001"], 1),
        ("string", ["a"], 1.2345678901234567e18),
        ("timestamp", ["2024-01-31"], "03/04/2025"),
        ("timestamp", ["25/04/24"], "04/25/24"),
        ("timestamp", ["25/04/24"], "03/04/58"),
        ("timestamp", ["1700000000"], 0),
        ("timestamp", ["1700000000"], 2024013112),
    ],
)
def test_ambiguous_values_are_refused(kind, cells, value):
    with pytest.raises(InvalidInputError):
        build_parser(kind, cells, cells)(value)


def test_a_long_integer_as_text_keeps_every_digit():
    assert build_parser("integer", [1])("9007199254740993123") == 9007199254740993123


def test_the_category_that_pandas_reads_as_missing_is_restored():
    assert build_parser("string", ["None", "Minor"], ["None", "Minor"])(np.nan) == "None"


def test_a_misspelt_field_is_not_read_as_an_omitted_one():
    columns = [{"name": name, "type": "float", "nullable": True} for name in ("a", "unit_price")]
    parser = TableParser(columns, spellings={"default": {OMITTED: True}, "columns": {}})

    with pytest.raises(InvalidInputError, match="did you mean unit_price"):
        parser.parse({"a": [1], "unitPrice": [2]})


@pytest.mark.parametrize("zone", ["America/Los_Angeles", "Asia/Tokyo", "Australia/Lord_Howe"])
@pytest.mark.parametrize("day", ["2024-03-10", "2024-04-07", "2024-10-06", "2024-11-03"])
def test_local_times_agree_across_a_clock_change(zone, day):
    local = [datetime.fromisoformat(day) + timedelta(minutes=15 * n) for n in range(20)]
    utc = [one.replace(tzinfo=ZoneInfo(zone)).astimezone(UTC) for one in local]
    expected, written = [one.replace(tzinfo=None) for one in utc], TableFormat(timezone=zone)

    for times in (local, utc):
        texts = list(map(str, times))
        for cells in (times, texts):
            found = convert_column(pa.chunked_array([cells]), ColumnType.TIMESTAMP, "", written)
            assert found.values.to_pylist() == expected  # noqa: PD011 - Arrow
        assert list(map(build_parser("timestamp", texts, timezone=zone), texts)) == expected


def test_a_stated_unit_reads_times_before_1980():
    found = convert_column(
        pa.chunked_array([[-86_400_000, 2000]]),
        ColumnType.TIMESTAMP,
        "",
        TableFormat(dates="unix-ms"),
    )

    assert list(map(str, found.values)) == ["1969-12-31 00:00:00", "1970-01-01 00:00:02"]
    assert str(build_parser("timestamp", [0], dates="unix-ms")("2000")) == "1970-01-01 00:00:02"


@given(
    st.one_of(
        st.text("0123456789.,-+e:/ T$%()Jan\ud800²", max_size=24),
        st.floats(),
        st.integers(),
        st.binary(max_size=3),
    )
)
def test_no_value_causes_another_error(value):
    document = {
        "default": {"timezone": "Asia/Tokyo", "dates": "day-first", "padded": True},
        "columns": {},
    }
    parser = TableParser([{"name": kind, "type": kind} for kind in ColumnType], None, document)

    with pytest.raises(InvalidInputError):  # no value is both a boolean and a time
        parser.parse({kind: [value] for kind in ColumnType})


@pytest.mark.parametrize(
    ("cell", "settings", "expected"),
    [
        ("14100512", {"dates": "%y%m%d%H"}, "2014-10-05 12:00:00"),
        ("2011", {"dates": "%y%m%d"}, "2011-01-01 00:00:00"),
        ("05.01.2024 12:00 CET", {"dates": "%d.%m.%Y %H:%M %Z"}, "2024-01-05 11:00:00"),
        ("9999-12-31 23:59:59", {"timezone": "America/New_York"}, "9999-12-31 23:59:59"),
        ("2024-01-05 12:00+5:30", {"timezone": "Asia/Tokyo"}, "2024-01-05 06:30:00"),
    ],
)
def test_training_and_requests_apply_the_settings_alike(cell, settings, expected):
    found = convert_column(
        pa.chunked_array([[cell]]), ColumnType.TIMESTAMP, "", TableFormat(**settings)
    )

    assert list(map(str, found.values)) == [expected]
    assert str(build_parser("timestamp", [cell], **settings)(cell)) == expected


@pytest.mark.parametrize("value", [7, 7.0, "7", " 0007"])
def test_a_code_of_fixed_width_regains_its_zeros(value):
    assert build_parser("string", ["0007", "1234"])(value) == "0007"
