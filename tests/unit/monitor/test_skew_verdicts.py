"""How lookups from a real online store are classified while the source changes."""

import math
import random
from collections import Counter
from contextlib import closing

import pytest
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_features.definition import Function
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_monitor.skew.classify import IMPOSSIBLE, count_missing, find_worst, is_same
from sluice_monitor.skew.offline_view import OfflineView
from support.features.oracle import DAY, HOUR, START, generate, make_spec
from support.monitor.served_view import FILE, ServedView

AS_OF = START + 3 * DAY
EVENTS = generate(1, events=600, keys=12).events
ROWS = [{"customer": key, "at": AS_OF + n * HOUR} for key in (*range(13), None) for n in (0, 5)]
EARLY = [one for one in EVENTS if one["paid_at"] is not None and one["paid_at"] < AS_OF - 4 * HOUR]
NO_ARRIVAL = {"known_at": None, "id": None}
PROFILE = {"time": None, "known_at": None, "id": None, "aggregates": (), "max_age": None}


@pytest.fixture
def create(tmp_path):
    views = []
    yield lambda **changes: views.append(ServedView(tmp_path, make_spec(**changes))) or views[-1]
    views[-1].store.close()


def classify(view, rows):
    """Return the number of rows with each verdict."""
    located = OnlineView(spec=view.spec, source=Source(path=FILE), base=str(view.folder))
    lookups = [((one.keys["customer"],), one.views["spending"]) for one in rows]
    with closing(DuckDbSession()) as session:
        checked = OfflineView(session, located).check(lookups)
    return Counter(find_worst(one.verdicts.values()).value for one in checked)


def corrupt(row, feature="payments_2d", change=1):
    row.views["spending"].values[feature] += change


@pytest.mark.slow
@pytest.mark.parametrize("changes", [{}, {"inclusive": True, "tile": HOUR}])
def test_a_stale_store_lags_and_only_a_changed_value_is_wrong(create, changes):
    view = create(**changes)
    view.fill(EVENTS, AS_OF)
    rows = view.look_up(ROWS)
    corrupt(rows[2], "spent_2d", 0.01)
    found = classify(view, rows)
    assert (found.keys(), found["wrong"]) == ({"equal", "lag", "wrong"}, 1)


@pytest.mark.slow
def test_events_that_reach_the_source_late_are_lag_without_known_at(create):
    view = create(**NO_ARRIVAL)
    withheld = random.Random(1).sample([e for e in EARLY if e["paid_at"] > AS_OF - DAY], 6)
    view.fill([one for one in EARLY if one not in withheld], AS_OF)
    rows = view.look_up(ROWS)
    view.write(EVENTS)
    corrupt(rows[0], change=50)
    found = classify(view, rows)
    assert (found["wrong"], found["unknown"]) == (1, 0)
    assert found["lag"] > 10


@pytest.mark.slow
def test_a_late_delivery_that_replaces_another_one_is_not_wrong(create):
    view = create(known_at=None)
    first = EARLY[0] | {"customer_id": 0, "payment_id": "p", "test": False, "amount": 1e6}
    view.fill([*EARLY, first | {"paid_at": AS_OF - HOUR}], AS_OF)
    rows = view.look_up(ROWS[:1])
    view.write([*EARLY, first | {"paid_at": AS_OF - HOUR}, first | {"amount": 1.0}])
    assert classify(view, rows) == {"unknown": 1}


@pytest.mark.slow
def test_one_late_event_does_not_excuse_many_keys(create):
    view = create(**NO_ARRIVAL)
    view.fill(EARLY, AS_OF)
    rows = [one for one in view.look_up(ROWS[::2]) if one.views["spending"].values["payments_2d"]]
    view.write([*EARLY, {**EARLY[0], "customer_id": 99, "paid_at": START - DAY}])
    for row in rows:
        corrupt(row, change=-1)
    assert classify(view, rows) == {"lag": 1, "wrong": len(rows) - 1}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("events", "verdicts"),
    [
        ([one | {"amount": 1.25} for one in EARLY], {"equal", "unknown"}),
        ([one for one in EARLY if one["paid_at"] < AS_OF - DAY], {"unchecked"}),
    ],
    ids=["updated in place", "behind the store"],
)
def test_a_source_that_cannot_reproduce_the_fill_proves_nothing_wrong(create, events, verdicts):
    view = create(**NO_ARRIVAL)
    view.fill(EARLY, AS_OF)
    rows = view.look_up(ROWS)
    view.write(events)
    assert classify(view, rows).keys() == verdicts


@pytest.mark.slow
def test_a_lookup_table_is_judged_only_while_it_is_unchanged(create):
    view = create(**PROFILE)
    table = [EARLY[0] | {"customer_id": n, "amount": 1.0, "test": False} for n in range(3)]
    view.fill(table, AS_OF)
    rows = view.look_up(ROWS[:6:2])
    corrupt(rows[0], "last_amount")
    assert classify(view, rows) == {"wrong": 1, "equal": 2}
    view.write([*table[:2], table[2] | {"amount": 5.0}])
    assert classify(view, rows) == {"unknown": 2, "equal": 1}


@pytest.mark.slow
def test_an_erased_key_is_not_wrong(create):
    view = create()
    view.store.forget("customer", "1")
    view.fill(EVENTS, AS_OF)
    assert classify(view, view.look_up(ROWS[2:5:2])) == {"unchecked": 1, "equal": 1}


MANY = [1.5**n % 100 for n in range(60)]


@pytest.mark.parametrize(
    ("function", "served", "cells", "late", "expected"),
    [
        (None, "old", ["new", "old"], 1, 1),
        (None, None, ["new", "old"], 1, IMPOSSIBLE),
        (None, None, ["new"], 1, 1),
        (Function.COUNT, 1, [1, 1, 1], 2, 2),
        (Function.COUNT, 4, [1, 1, 1], 2, IMPOSSIBLE),
        (Function.MAX, 2.0, [9, 2, 5], 2, 2),
        (Function.MIN, 3.0, [9, 2, 5], 2, IMPOSSIBLE),
        (Function.MEAN, 3.5, [9, 2, 5], 1, 1),
        (Function.MEAN, None, [9], 1, 1),
        (Function.MEAN, 4.0, [9], 5, IMPOSSIBLE),
        (Function.SUM, 0.0, [9, -2], 2, 2),
        (Function.SUM, 6.0, [9, 2, 5], 3, IMPOSSIBLE),
        (Function.SUM, math.nan, [9], 3, IMPOSSIBLE),
        (Function.SUM, sum(MANY[7:]), MANY, 9, 7),
        (Function.SUM, sum(MANY) - 300.123, MANY, 9, None),
        (Function.SUM, sum(MANY) + 1, MANY, 9, IMPOSSIBLE),
    ],
)
def test_how_many_late_events_explain_a_value(function, served, cells, late, expected):
    assert count_missing(function, served, cells, late) == expected


def test_only_sums_may_differ_by_rounding():
    assert is_same(0.1 + 0.2 - 0.3, 0.0, Function.SUM)
    assert is_same(math.nan, math.nan)
    assert not is_same(0.1 + 0.2, 0.3, Function.MAX)
    assert not is_same(None, 0.0, Function.SUM)
