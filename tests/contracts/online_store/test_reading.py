"""What a model server can rely on, with either database."""

from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

import numpy as np
import pytest
from sluice_features.definition import Key, Latest, ViewSpec
from sluice_features.errors import FeatureError
from sluice_features.online import ViewNotFilledError, write_values
from support.features.oracle import DAY, HOUR, START, make_spec

SPENDING = make_spec()


def make_lookup(keys, **features):
    return ViewSpec(
        name="profile",
        source="{}",
        types=keys | features,
        keys=tuple(Key(name=name, column=name) for name in keys),
        latest=tuple(Latest(name=name, column=name) for name in features),
    )


def test_every_type_of_value_is_returned_unchanged(store):
    spec = make_lookup(
        {"id": "string"}, n="integer", x="float", s="string", t="string", b="boolean", d="timestamp"
    )
    features = {
        "n": [2**63 - 1, None, 0],
        "x": [-1.5e300, float("inf"), None],
        "s": ["Zoë\0", "", None],
        "t": [None, "x" * 70_000, "\0"],
        "b": [True, False, None],
        "d": [None, -1, START],
    }
    keys = {"id": ["", "a*b\r\n", "日本"]}
    write_values(store, spec, keys | features)
    reading = store.read(spec, keys, 0)
    assert (reading.columns, reading.found) == (features, [True] * 3)


def test_unknown_and_missing_keys_get_the_values_of_no_events(store):
    write_values(store, SPENDING, {"customer": [1, None], "payments_2d": [3, 4]})
    reading = store.read(SPENDING, {"customer": [2, None, np.nan, 1.5, 1.0, np.int32(1)]}, 0)
    assert reading.found == [False] * 4 + [True] * 2
    assert reading.columns["payments_2d"] == [0, 0, 0, 0, 3, 3]
    assert list(reading.columns) == list(SPENDING.features)
    first = {name: column[0] for name, column in reading.columns.items()}
    assert {name for name in first if first[name] is not None} == {
        "count_6h",
        "sum_6h",
        "payments_2d",
        "spent_2d",
    }


def test_a_view_that_was_never_filled_is_an_error_and_an_empty_view_is_not(store):
    with pytest.raises(ViewNotFilledError, match=r"view spending: .* Run `sluice features fill`"):
        store.read(SPENDING, {"customer": [1]}, 0)
    assert (store.status(SPENDING), store.list_views()) == (None, [])
    write_values(store, SPENDING, {"customer": []})
    assert store.read(SPENDING, {"customer": [1]}, 0).found == [False]
    assert store.read(SPENDING, {"customer": []}, 0).columns["largest"] == []


def test_values_expire_without_another_fill(store):
    values = {"customer": [1], "last_status": ["paid"], "sum_6h": [2.0], "largest": [2.0]}
    write_values(store, SPENDING, values, as_of=START + 1, event_time=START)
    times = [START + age for age in (6 * HOUR, 6 * HOUR + 1, DAY, DAY + 1)]
    columns = store.read(SPENDING, {"customer": [1] * 4}, times).columns
    assert columns["sum_6h"] == [2.0, 0.0, 0.0, 0.0]
    assert columns["last_status"] == ["paid", "paid", "paid", None]
    assert columns["largest"] == [2.0] * 4


def test_a_time_before_the_fill_cannot_revive_an_expired_value(store):
    values = {"customer": [1], "last_status": ["paid"]}
    write_values(store, SPENDING, values, as_of=START + 2 * DAY, event_time=START)
    reading = store.read(SPENDING, values, START)
    assert (reading.columns["last_status"], reading.times) == ([None], [START + 2 * DAY])


def test_several_views_are_read_together(store):
    pair = make_lookup({"shop": "string", "day": "timestamp", "open": "boolean"}, n="integer")
    write_values(store, pair, {"shop": ["a"], "day": [START], "open": [True], "n": [7]}, as_of=5)
    write_values(store, SPENDING, {"customer": [2], "largest": [1.0]}, as_of=6)
    in_berlin = datetime(2024, 1, 1, 1, tzinfo=timezone(timedelta(hours=1)))
    keys = {
        "customer": [1, 2, 2],
        "shop": ["a", "a", "a"],
        "day": [in_berlin, np.datetime64("2024-01-01"), np.datetime64("NaT", "us")],
        "open": [True, np.True_, True],
    }
    first, second = store.read_many([pair, SPENDING], keys, 0)
    assert (first.columns["n"], first.as_of) == ([7, 7, None], 5)
    assert (second.found, second.as_of) == ([False, True, True], 6)


def test_a_key_of_another_type_is_refused(store):
    with pytest.raises(FeatureError, match=r"key customer has the type integer.* type str"):
        store.read(SPENDING, {"customer": ["1"]}, 0)


def test_a_large_batch_is_read_whole(store):
    spec = make_lookup({"id": "integer"}, n="integer")
    write_values(store, spec, {"id": [3, 39_999], "n": [1, 2]})
    column = store.read(spec, {"id": range(40_000)}, 0).columns["n"]
    assert (column[3], column[-1], column.count(None)) == (1, 2, 39_998)


def test_concurrent_reads_never_mix_two_fills(store):
    spec, keys = make_lookup({"id": "integer"}, n="integer"), {"id": range(50)}
    write_values(store, spec, keys | {"n": [0] * 50}, as_of=0)

    def work(number):
        if number % 10 == 0:
            write_values(store, spec, keys | {"n": [number] * 50}, as_of=number)
        reading = store.read(spec, keys, 0)
        return set(reading.columns["n"]) == {reading.as_of}

    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(work, range(101)))
    assert store.status(spec).as_of == 100
