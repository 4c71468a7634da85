import numpy as np
import pandas as pd
import pytest
from sluice_package.schema import Column, ColumnType
from sluice_serving.column_parser import InvalidValueError, parser_for
from support.messages import raises


def read(values, kind, **contract):
    return parser_for(Column(name="x", type=kind, **contract))(values)


@pytest.mark.parametrize(
    ("values", "kind", "contract", "expected"),
    [
        ([1, 2], ColumnType.INTEGER, {}, np.array([1, 2], dtype="int64")),
        ([1.0, 2], ColumnType.INTEGER, {}, np.array([1, 2], dtype="int64")),
        ([2**63 - 1], ColumnType.INTEGER, {}, np.array([2**63 - 1], dtype="int64")),
        ([1, None], ColumnType.INTEGER, {"nullable": True}, np.array([1.0, np.nan])),
        ([1, 2], ColumnType.INTEGER, {"nullable": True}, np.array([1.0, 2.0])),
        ([1, 2.5], ColumnType.FLOAT, {}, np.array([1.0, 2.5])),
        ([None, np.nan, 1], ColumnType.FLOAT, {"nullable": True}, np.array([np.nan, np.nan, 1])),
        ([0, 1.5], ColumnType.FLOAT, {"minimum": 0, "maximum": 1.5}, np.array([0.0, 1.5])),
        (["a", b"b"], ColumnType.STRING, {}, np.array(["a", "b"], dtype=object)),
        (["a"], ColumnType.STRING, {"categories": ["a"]}, np.array(["a"], dtype=object)),
        ([True, False], ColumnType.BOOLEAN, {}, np.array([True, False])),
        ([1, 0.0, True], ColumnType.BOOLEAN, {}, np.array([True, False, True])),
        ([True, None], ColumnType.BOOLEAN, {"nullable": True}, np.array([1.0, np.nan])),
    ],
)
def test_valid_values_become_a_column_of_their_type(values, kind, contract, expected):
    array = read(values, kind, **contract)
    assert array.dtype == expected.dtype
    pd.testing.assert_series_equal(pd.Series(array), pd.Series(expected))


def test_a_missing_string_is_nan_as_in_training_data():
    array = read(["a", None], ColumnType.STRING, nullable=True, categories=["a"])
    assert array[0] == "a"
    assert np.isnan(array[1])


def test_times_are_read_in_utc():
    array = read(["2013-01-01T05:00:00-05:00", b"2013-01-02"], ColumnType.TIMESTAMP)
    assert array.dtype == "datetime64[us]"
    assert array.tolist() == [
        pd.Timestamp("2013-01-01T10:00").to_pydatetime(),
        pd.Timestamp("2013-01-02").to_pydatetime(),
    ]


@pytest.mark.parametrize(
    ("values", "kind", "contract", "code", "names"),
    [
        ([1, 2.5], ColumnType.INTEGER, {}, "NotAnInteger", ("row 1", "2.5")),
        ([1, "2"], ColumnType.INTEGER, {}, "NotAnInteger", ("row 1", "'2'")),
        ([True], ColumnType.INTEGER, {}, "NotAnInteger", ("row 0", "True")),
        ([2**63], ColumnType.INTEGER, {}, "Overflow", ("row 0", 2**63)),
        ([None, 2**64], ColumnType.INTEGER, {"nullable": True}, "Overflow", ("row 1", 2**64)),
        ([1, None], ColumnType.INTEGER, {}, "MissingValue", ("row 1", "None")),
        ([1, float("nan")], ColumnType.INTEGER, {}, "MissingValue", ("row 1", "nan")),
        ([1, 121], ColumnType.INTEGER, {"maximum": 120}, "AboveMaximum", ("row 1", 121, 120)),
        (
            [20240602],
            ColumnType.INTEGER,
            {"maximum": 20240601},
            "AboveMaximum",
            (20240602, 20240601),
        ),
        (["a", 1, "b"], ColumnType.FLOAT, {}, "NotANumber", ("row 0", "'a'", " 1 ")),
        ([[1.0]], ColumnType.FLOAT, {}, "NotANumber", ("row 0", "[1.0]")),
        ([{}], ColumnType.FLOAT, {"nullable": True}, "NotANumber", ("row 0", "{}")),
        ([None], ColumnType.FLOAT, {}, "MissingValue", ("row 0", "None")),
        ([1.0, float("inf")], ColumnType.FLOAT, {}, "NotFinite", ("row 1", "inf")),
        ([1, 10**400], ColumnType.FLOAT, {}, "Overflow", ("row 1", "1000", "0…")),
        ([-0.1], ColumnType.FLOAT, {"minimum": 0}, "BelowMinimum", ("row 0", "-0.1")),
        (["a", 3], ColumnType.STRING, {}, "NotAString", ("row 1", "3")),
        ([b"\xff"], ColumnType.STRING, {}, "NotAString", ("row 0", "b'\\xff'")),
        ([None], ColumnType.STRING, {}, "MissingValue", ("row 0", "None")),
        (
            ["a", "c"],
            ColumnType.STRING,
            {"categories": ["a", "b"]},
            "UnknownCategory",
            ("row 1", "'c'", "a, b"),
        ),
        (["yes"], ColumnType.BOOLEAN, {}, "NotABoolean", ("row 0", "'yes'")),
        ([1, 2], ColumnType.BOOLEAN, {}, "NotABoolean", ("row 1", "2")),
        ([None], ColumnType.BOOLEAN, {}, "MissingValue", ("row 0", "None")),
        (["soon"], ColumnType.TIMESTAMP, {}, "NotATimestamp", ("row 0", "'soon'")),
        (["now"], ColumnType.TIMESTAMP, {}, "NotATimestamp", ("row 0", "'now'")),
        (["today"], ColumnType.TIMESTAMP, {}, "NotATimestamp", ("row 0", "'today'")),
        ([5], ColumnType.TIMESTAMP, {}, "NotATimestamp", ("row 0", " 5 ")),
        ([None], ColumnType.TIMESTAMP, {}, "MissingValue", ("row 0", "None")),
    ],
)
def test_an_invalid_value_is_reported_with_its_row(values, kind, contract, code, names):
    with raises(InvalidValueError, code, *names):
        read(values, kind, **contract)


def test_a_long_value_is_truncated_in_the_message():
    with pytest.raises(InvalidValueError) as error:
        read(["x" * 10_000], ColumnType.FLOAT)
    assert len(str(error.value)) < 120
