"""Compare the numpy-only input checks with pandas and with their own slow path."""

import random

import numpy as np
import pandas as pd
import pytest
from sluice_package.portable import table_parser
from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.table_parser import TableParser
from sluice_package.portable.times import parse_time
from support.messages import raises

TIMES = [
    "2020-02-29T23:04:05.123456+01:30",
    "19691231T235959.5-0130",
    "2021/1/2 3:4:5 Z ",
    "2020.01.02T03 +1",
    "2020 11 12 10:11Z",
]
NUMBERS = [
    0,
    1,
    7,
    2.0,
    -1,
    0.5,
    None,
    np.nan,
    np.inf,
    True,
    "1",
    2**53 + 1,
    1e30,
    10**400,
    -1e-300,
]


def test_times_are_parsed_as_in_pandas():
    cut = [text[:end] for text in TIMES for end in range(4, len(text) + 1)]
    texts = {
        text[:at] + put + text[at + gone :]
        for text in cut
        for at in range(4, len(text) + 1)
        for put in ["", *"06-:. TZ+,\n٣"]
        for gone in (0, 1)
    }
    series = pd.Series(sorted(texts), dtype=object)
    times = pd.to_datetime(series, format="ISO8601", utc=True, errors="coerce").dt.tz_localize(None)
    expected = zip(series, times.to_numpy().astype("datetime64[us]"), strict=True)
    assert [(text, time) for text, time in expected if str(parse_time(text)) != str(time)] == []
    assert times.notna().sum() > 1000


def parse(parser, values):
    try:
        return [(name, one.dtype, one.tobytes()) for name, one in parser.parse(values).items()]
    except InvalidInputError as error:
        return str(error)


@pytest.mark.slow
def test_numbers_give_the_same_result_as_a_matrix_and_by_column(monkeypatch):
    rng, cases = random.Random(2), []
    choices = {"type": ["float", "integer"], "nullable": [True, False], "minimum": [None, 0.0]}
    for _ in range(3000):
        rules = [{"name": name} | {k: rng.choice(v) for k, v in choices.items()} for name in "ab"]
        rules[1]["maximum"] = rng.choice([None, 5.0])
        values = {"b": [1, 2], "a": [3, 4]}
        values[rng.choice("ab")] = [rng.choice(NUMBERS[:4]), rng.choice(NUMBERS)]
        cases.append((TableParser(rules), values))
    together = [parse(*case) for case in cases]
    monkeypatch.setattr(table_parser, "MAX_BLOCK_ROWS", 0)
    assert together == [parse(*case) for case in cases]


@pytest.mark.parametrize(
    ("values", "problems", "names"),
    [
        ({"age": [1e30]}, [("age", "Overflow")], ("row 0", "1e+30")),
        ({"age": []}, [("age", "NoRows")], ()),
        ({"aeg": [1]}, [("age", "MissingField"), ("aeg", "UnknownField")], ("aeg",)),
    ],
)
def test_an_invalid_table_is_rejected_by_name(values, problems, names):
    with raises(InvalidInputError, "InvalidInput", "age", *names) as raised:
        TableParser([{"name": "age", "type": "integer"}]).parse(values)
    assert [(one.field, one.code) for one in raised.value.problems] == problems
    assert all("age" in one.text for one in raised.value.problems if one.code == "UnknownField")
