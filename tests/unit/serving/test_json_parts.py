import json
import random

import orjson
import pytest
from sluice_serving.flat_records import PART_BYTES, load_request

VALUES = [1, -2.5e-7, None, True, "a", "a,b", "]", '"data":[1]', "\\", [3], {"data": [4, 5]}]


def read(load, *arguments):
    try:
        return repr(load(*arguments))
    except orjson.JSONDecodeError as error:
        return str(error)


@pytest.mark.slow
def test_valid_and_corrupt_requests_parse_the_same_in_parts_and_whole():
    rng = random.Random(1)
    for _ in range(10_000):
        values = VALUES[: rng.randint(1, len(VALUES))]
        keys = rng.choices(["data", 'x"data', "name"], [9, 1, 1], k=3)
        text = json.dumps({"inputs": [{k: rng.choices(values, k=rng.randrange(5))} for k in keys]})
        at = rng.randrange(len(text))
        put = rng.choice(["", "", "", *',"[]\\ '])
        body = (text[:at] + put + text[at + rng.randrange(2) :]).encode()
        assert read(load_request, body, rng.randrange(12)) == read(orjson.loads, body)


def test_valid_and_corrupt_rows_parse_the_same_in_parts_and_whole():
    rng = random.Random(2)
    for _ in range(5_000):
        values = rng.choices([*VALUES, "},", "],", [[1], [2]]], k=rng.randrange(6))
        rows = rng.choice([[{"a": one} for one in values], [[one, 1] for one in values]])
        split = {"dataframe_split": {"data": rows, "index": [[1], [2]]}}
        text = json.dumps(rng.choice([rows, {"instances": rows}, split, {"a": {"inputs": rows}}]))
        at = rng.randrange(len(text))
        put = rng.choice(["", "", "", *',"[]{}\\ '])
        body = (text[:at] + put + text[at + rng.randrange(2) :]).encode()
        assert read(load_request, body, rng.randrange(12)) == read(orjson.loads, body)


@pytest.mark.parametrize(
    "document",
    [
        {"inputs": [{"data": [0.5] * 100_000}, {"data": ["north"] * 100_000}]},
        [{"size": 0.5}] * 30_000,
        {"dataframe_split": {"columns": ["a", "b"], "data": [[0.5, "north"]] * 30_000}},
    ],
    ids=["tensors", "records", "split"],
)
def test_no_part_of_a_large_request_is_long(monkeypatch, document):
    lengths, loads = [], orjson.loads
    monkeypatch.setattr(orjson, "loads", lambda text: lengths.append(len(text)) or loads(text))
    assert load_request(json.dumps(document).encode()) == document
    assert max(lengths) < 2 * PART_BYTES
