"""The shortcut for flat records gives the same columns and errors as the general parser."""

import json
from itertools import count
from random import Random
from types import SimpleNamespace

import pytest
from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.table_parser import TableParser
from sluice_serving import flat_records, limits
from sluice_serving.flat_records import MAX_FIELDS, FlatRecordReader, FlatRecords
from sluice_serving.json_rows import RecordRows
from sluice_serving.request_body import InvalidBodyError, parse_body

COLUMNS = [
    {"name": "città", "type": "string"},
    {"name": "a.b", "type": "float", "minimum": 0, "nullable": True},
    {"name": "flag", "type": "boolean"},
    {"name": "n", "type": "integer"},
    {"name": "at", "type": "timestamp", "nullable": True},
]
ROW = {"n": 3, "a.b": 2.5, "città": "Zürich", "flag": True, "at": "2026-01-02T03:04:05Z"}
TABLE = TableParser(COLUMNS)
BODIES = [
    json.dumps([ROW, ROW | {"a.b": None}, ROW]),
    json.dumps({"id": "a", "instances": [ROW] * 3, "params": {}}, ensure_ascii=False),
    json.dumps({"outputs": [{"name": "confidence"}], "dataframe_records": [ROW] * 2}, indent=1),
    json.dumps({"instances": [ROW] * 2, "outputs": [{"name": "confidence"}], "id": "a"}),
]
VALUES = [
    *("0", "-1", "7.0", "0.1", "1e2", "-0.0", "5e-324", "1e-400", "1e400", "01", "1.", "NaN"),
    *(str(sign * 2**bits + step) for sign in (1, -1) for bits in (53, 63, 64) for step in (-1, 0)),
    *(
        "9" * 5000,
        "0." + "1" * 50,
        "0." + "0" * 99_999 + "1e100000",
        "null",
        "true",
        "[]",
        "{}",
        "[" * 400 + "]" * 400,
    ),
    *('""', '"1"', '"},"', '"]"', '"\\ud800"', '"\\ud83d\\ude00"', '"\\u0000"', '"\t"', '"\\x"'),
]


class ReaderOfShortParts(FlatRecordReader):
    def split(self, text):
        return super().split(text, part_bytes=50)


def describe(body, reader=None, table=TABLE):
    """Return all that the server can learn from a body, with the types of the values."""
    try:
        document, rows, body_format = parse_body(body, {}, reader)
        if not isinstance(rows, RecordRows):
            return repr((document, rows, body_format))
        names = [one["name"] for one in COLUMNS if one["name"] in table.tuple_names]
        sent = [rows.read_column(name) for name in (*names, "absent", "n ", "a.b.c", "at.x", "x.y")]
        columns = [(n, v.dtype, v.tolist()) for n, v in rows.parse(table, names).items()]
        return repr((document, body_format, len(rows), rows.count_rows(names), sent, columns))
    except InvalidBodyError as error:
        return error.problems, error.body_format
    except InvalidInputError as error:
        return error.problems


@pytest.mark.parametrize(
    "body", BODIES, ids=["list", "instances", "dataframe_records", "outputs last"]
)
@pytest.mark.parametrize("reader", [FlatRecordReader(TABLE), ReaderOfShortParts(TABLE)])
def test_ordinary_records_take_the_shortcut(body, reader):
    rows = parse_body(body.encode(), {}, reader).tensors
    assert isinstance(rows, FlatRecords)
    assert rows.parse(TABLE, list(ROW))["n"].tolist() == [3] * len(rows.rows)
    assert (rows.read_column("n")[0], rows.read_column("absent")[0]) == (3, None)
    assert not rows._records
    assert describe(body.encode(), reader) == describe(body.encode())


@pytest.mark.parametrize("name", ROW)
def test_each_value_has_the_same_result(name):
    for value in VALUES:
        body = json.dumps([ROW, ROW | {name: "?"}]).replace('"?"', value).encode()
        assert describe(body, FlatRecordReader(TABLE)) == describe(body), value


@pytest.mark.parametrize(
    "template",
    [
        "[ROW, ROW,]",
        "[ROW, ROW",
        "[ROW] []",
        '{"instances": [ROW], "instances": 1}',
        '{"instances": [ROW], "inputs": {"n": [1]}}',
        '{"instances": [ROW], "id": 5}',
        '{"instances": [ROW], "id": "]"}',
        '{"instances": [ROW], "params": {"a": 1}}',
        '{"n": 1, "other": {"instances": [ROW]}}',
        '{"instances": [ROW], "deep": %s}' % ('{"a":' * 400 + "1" + "}" * 400),
    ],
    ids=lambda template: template[:45],
)
def test_an_unusual_envelope_has_the_same_result(template):
    body = template.replace("ROW", json.dumps(ROW)).encode()
    assert describe(body, ReaderOfShortParts(TABLE)) == describe(body)


def test_a_damaged_body_has_the_same_result():
    dice, reader, shortcuts = Random(1), ReaderOfShortParts(TABLE), 0
    for _ in range(3000):
        body = bytearray(dice.choice(BODIES).encode())
        at = dice.randrange(len(body))
        body[at : at + dice.randrange(3)] = dice.choices(b'[]{}",: \\\n\x0b\x00\xff19-e.', k=1)
        assert describe(bytes(body), reader) == describe(bytes(body)), body
        shortcuts += reader.split(bytes(body)) is not None
    assert shortcuts > 300


@pytest.mark.parametrize("kept", [slice(1), slice(1, 2), slice(1, 4, 2)], ids=str)
def test_models_with_only_text_or_only_numbers_take_the_shortcut(kept):
    table = TableParser(COLUMNS[kept])
    body = json.dumps([{name: ROW[name] for name in table.tuple_names}] * 300).encode()
    assert FlatRecordReader(table).split(body)
    assert describe(body, FlatRecordReader(table), table) == describe(body, None, table)


def test_a_model_that_was_replaced_meanwhile_gets_its_own_columns():
    other, body = TableParser(COLUMNS[2:4]), BODIES[0].encode()
    assert describe(body, FlatRecordReader(TABLE), other) == describe(body, None, other)


def test_the_limit_on_rows_applies(monkeypatch):
    monkeypatch.setattr(limits, "MAX_ROWS", 2)
    monkeypatch.setattr(flat_records, "MAX_ROWS", 2)
    body = BODIES[1].encode()
    with pytest.raises(InvalidBodyError, match="has 3 rows, but the limit is 2"):
        parse_body(body, {}, FlatRecordReader(TABLE))
    assert describe(body, FlatRecordReader(TABLE)) == describe(body)


@pytest.mark.parametrize("names", [['size "XL"'], [f"x{n}" for n in range(MAX_FIELDS + 1)]])
def test_unusual_inputs_are_left_to_the_general_parser(names):
    reader = FlatRecordReader(TableParser({"name": name, "type": "float"} for name in names))
    assert reader.split(json.dumps([dict.fromkeys(names, 1)]).encode()) is None


def test_a_dotted_name_that_is_padded_only_in_the_first_row_is_rejected():
    padded = {name.replace("a.b", "a.b "): value for name, value in ROW.items()}
    (problem,) = describe(json.dumps([padded, ROW]).encode())
    assert (problem.field, problem.row) == ("a.b", 1)


def test_a_huge_record_is_left_to_the_general_parser():
    body = json.dumps([ROW]).replace('"n": 3,', '"n": 3,' * 20_000).encode()
    assert FlatRecordReader(TABLE).split(body) is None


def test_records_that_decode_slowly_are_left_to_the_general_parser(monkeypatch):
    clock = count()
    monkeypatch.setattr(flat_records, "time", SimpleNamespace(thread_time=clock.__next__))
    assert ReaderOfShortParts(TABLE).split(BODIES[0].encode()) is None
    assert next(clock) == 2  # only the first part was decoded
