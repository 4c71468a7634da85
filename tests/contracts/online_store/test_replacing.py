"""Fills that overlap, fail or meet an erasure, with either database."""

import os
import signal
import subprocess
import sys

import pytest
from sluice_features.definition import Key, Latest, ViewSpec
from sluice_features.online import StoreError, ViewStatus, write_values
from sluice_features.online.backend import FILL_PREFIX
from sluice_features.online.layout import Layout
from sluice_features.online.writer import ABANDONED_AFTER, read_clock, write_view

PLANS = ViewSpec(
    name="plans",
    source="{}",
    types={"customer_id": "integer", "shop": "string", "plan": "integer"},
    keys=(Key(name="customer", column="customer_id"),),
    latest=(Latest(name="plan", column="plan"),),
)
BY_SHOP = PLANS.model_copy(update={"keys": (Key(name="shop", column="shop"), *PLANS.keys)})


def write(store, plan, between=lambda: None, *, options=None, **status):
    """Give the customers 1 and 2 a plan, and call `between` after the first is written."""
    value = Layout(PLANS).pack_heads([0], [[plan]], [[False]], [])

    def batches():
        yield [b"1"], value
        between()
        yield [b"2"], value

    return write_view(store.backend, ViewStatus(spec=PLANS, **status), batches(), **options or {})


def read(store):
    reading = store.read(PLANS, {"customer": [1, 2]}, 0)
    return reading.columns["plan"], reading.as_of


def test_an_older_fill_never_replaces_a_newer_one(store):
    write(store, 7, as_of=20, started_at=5)
    assert write(store, 8, as_of=19, started_at=6) is None
    assert write(store, 8, as_of=20, started_at=4) is None
    assert read(store) == ([7, 7], 20)


def test_a_slow_fill_loses_to_a_newer_one_that_overtakes_it(store):
    assert write(store, 7, lambda: write(store, 8, as_of=20), as_of=10) is None
    assert read(store) == ([8, 8], 20)
    assert store.backend.list_tables(FILL_PREFIX) == []


def test_a_slow_fill_replaces_an_older_one_that_finishes_first(store):
    assert write(store, 7, lambda: write(store, 8, as_of=10), as_of=20).keys == 2
    assert read(store) == ([7, 7], 20)


def test_the_rename_happens_only_if_all_its_conditions_hold(store):
    backend = store.backend
    backend.put("old", [b"\xff"], [b"first"])
    backend.put("new", [b"\xff", b"key"], [b"second", b"value"])
    assert not backend.replace("old", "new", 3, {"old": b"first"})
    assert not backend.replace("old", "new", 2, {"old": None})
    assert not backend.replace("old", "new", 2, {"old": b"first", "other": b"changed"})
    assert backend.replace("old", "new", 2, {"old": b"first", "other": None})
    assert backend.get([("old", [b"key"]), ("new", [b"key"])]) == [[b"value"], [None]]


@pytest.mark.integration
def test_a_killed_fill_changes_nothing_and_is_cleaned_up_later(store, url):
    before = write(store, 7, as_of=10)
    script = f"""
import os, runpy, sys
from sluice_features.online import open_store
write = runpy.run_path({__file__!r})["write"]
write(open_store(sys.argv[1]), 8, lambda: os.kill(os.getpid(), 9), as_of=30)
"""
    done = subprocess.run([sys.executable, "-c", script, url], check=False, env=os.environ)
    assert done.returncode == -signal.SIGKILL
    assert (read(store), store.list_views()) == (([7, 7], 10), [before])

    write(store, 9, as_of=20)
    assert len(store.backend.list_tables(FILL_PREFIX)) == 1  # it might still be running
    write(store, 9, as_of=21, options={"clock": lambda: read_clock() + ABANDONED_AFTER})
    assert store.backend.list_tables(FILL_PREFIX) == []


def test_a_fill_that_lost_values_is_not_published(store):
    def evict():
        store.backend.drop(*store.backend.list_tables(FILL_PREFIX))

    write(store, 7, as_of=10)
    with pytest.raises(StoreError, match="lost values during the fill"):
        write(store, 8, evict, as_of=20)
    assert read(store) == ([7, 7], 10)


def test_a_fill_from_another_source_is_refused_unless_it_is_requested(store):
    def race():
        write(store, 7, as_of=10, source="/a/plans.csv")

    for between in (race, lambda: None):
        with pytest.raises(StoreError, match=r"source /a/plans.csv, but this fill reads /b/"):
            write(store, 8, between, as_of=20, source="/b/plans.csv")
    write(store, 8, as_of=20, source="/b/plans.csv", options={"replace_source": True})
    assert read(store) == ([8, 8], 20)


def test_an_earlier_definition_stays_until_it_is_dropped(store):
    write(store, 7, as_of=10)
    write_values(store, BY_SHOP, {"shop": ["a"], "customer": [1]}, as_of=20)
    assert [one.spec for one in store.list_views()] == [BY_SHOP, PLANS]
    store.drop(BY_SHOP.digest)
    assert [one.spec for one in store.list_views()] == [PLANS]


@pytest.mark.parametrize("name", ["customer", "customer_id"])
def test_an_erased_entity_leaves_every_view_and_later_fills(store, name):
    pairs = {"shop": ["a", "b", "1"], "customer": [1, 1, 2]}
    write(store, 7, as_of=10)
    write_values(store, BY_SHOP, pairs)
    assert store.forget(name, "01") == {PLANS.digest: 1, BY_SHOP.digest: 2}
    assert store.read(BY_SHOP, pairs, 0).found == [False, False, True]
    status = store.status(BY_SHOP)
    assert (read(store), status.keys, status.erased_keys) == (([None, 7], 10), 1, 2)

    assert write(store, 8, as_of=20).erased_keys == 1
    assert read(store) == ([None, 8], 20)
    assert [store.allow(name, "1"), store.allow(name, "1")] == [True, False]
    write(store, 9, as_of=30)
    assert read(store) == ([9, 9], 30)


def test_a_running_fill_cannot_restore_an_erased_entity(store):
    status = write(store, 7, lambda: store.forget("customer", "1"), as_of=10)
    assert (read(store), status.keys, status.erased_keys) == (([None, 7], 10), 1, 1)
