"""A fill from SQL gives the oracle's values, with either database."""

import pytest
from sluice_features.definition import Aggregate, Key, Latest
from sluice_features.online import StoreError, fill
from sluice_features.sql import buckets
from support.features.online import fill_from_events, read_rows, select_known
from support.features.oracle import (
    DAY,
    EVENT_TYPES,
    HOUR,
    MINUTE,
    START,
    compute,
    find_differences,
    generate,
    make_spec,
)

SPENDING = make_spec()
EVERY_TYPE = [Latest(name=f"last_{name}", column=name) for name in reversed(EVENT_TYPES)]
TOTALS = [one.model_copy(update={"over": None}) for one in SPENDING.aggregates]
VIEWS = {
    "exact": SPENDING,
    "tiled and inclusive": make_spec(tile=HOUR, inclusive=True),
    "tiles that do not divide the window": make_spec(tile=47 * MINUTE, latest=(), max_age=None),
    "latest of every type": make_spec(latest=EVERY_TYPE, aggregates=(), id=None, where=()),
    "without time": make_spec(time=None, known_at=None, max_age=None, latest=(), aggregates=TOTALS),
}


def pay(customer, at, amount, **changes):
    usual = {"arrived_at": at, "payment_id": None, "status": "paid", "test": False}
    return usual | {"customer_id": customer, "paid_at": at, "amount": amount} | changes


@pytest.mark.slow
@pytest.mark.parametrize("name", VIEWS)
def test_reads_equal_the_oracle_at_any_time_after_the_fill(store, name, monkeypatch):
    monkeypatch.setattr(fill, "BATCH_ROWS", 17)  # the tiles of one key span several batches
    monkeypatch.setattr(buckets, "_count_buckets", lambda _: 3)  # as for a view beyond the memory
    spec, start = VIEWS[name], -3 * DAY  # the windows begin before 1970
    events, rows = generate(len(name), events=1500, rows=900, keys=12, start=start)
    as_of = start + 60 * HOUR
    fill_from_events(store, spec, events, as_of)
    rows = [row | {"at": max(row["at"], as_of)} for row in rows]
    expected = compute(spec, select_known(spec, events, as_of), rows)
    assert find_differences(expected, read_rows(store, spec, rows)) == []
    assert len({str(row) for row in expected}) > 12


def test_a_lookup_table_with_a_composite_key_of_every_type(store):
    columns = ("customer_id", "paid_at", "status", "test")
    spec = make_spec(
        keys=[Key(name=name, column=name) for name in columns],
        **dict.fromkeys(("time", "known_at", "id", "max_age")),
        where=(),
        aggregates=[Aggregate(name="tests", function="sum", column="test")],
    )
    events = [pay(1, START, 2.0), pay(1, START, 3.0, test=True), pay(1, START + 1, 4.0)]
    status = fill_from_events(store, spec, events, START)
    rows = [event | {"at": START} for event in (*events, pay(2, START, 0))]
    assert read_rows(store, spec, rows) == compute(spec, events, rows)
    assert (status.keys, status.newest_event) == (3, None)


def test_a_later_fill_picks_up_late_events_and_drops_keys_that_left(store):
    events = [pay(1, START, 5.0), pay(2, START, 1.0)]
    first = fill_from_events(store, SPENDING, events, START + HOUR, owner="payments")
    assert (first.keys, first.events, first.late_events, first.newest_event) == (2, 2, 0, START)

    events += [pay(1, START - 1, 7.0, arrived_at=START + 2 * HOUR), pay(3, START + 2 * HOUR, 1.0)]
    second = fill_from_events(store, SPENDING, events, START + 3 * HOUR)
    assert (second.keys, second.late_events, store.status(SPENDING)) == (3, 1, second)
    columns = store.read(SPENDING, {"customer": [1]}, 0).columns
    assert (columns["sum_6h"], columns["last_amount"]) == ([12.0], [5.0])

    fill_from_events(store, SPENDING, events[:1], START + 4 * HOUR)
    assert store.read(SPENDING, {"customer": [1, 2, 3]}, 0).found == [True, False, False]


def test_a_fill_before_the_first_event_stores_an_empty_view(store):
    status = fill_from_events(store, SPENDING, [pay(1, START, 5.0)], START)
    assert (status.keys, status.events, status.newest_event) == (0, 0, None)
    assert store.read(SPENDING, {"customer": [1]}, START + 1).found == [False]


def test_an_oversized_key_fails_the_fill_and_names_the_remedy(store, monkeypatch):
    monkeypatch.setattr(fill, "BATCH_ROWS", 10)
    monkeypatch.setattr(fill, "MAX_VALUE_BYTES", 1000)
    events = [pay(1, START + step, 1.0) for step in range(50)]
    with pytest.raises(StoreError, match=r"view spending: .* Set `tile`"):
        fill_from_events(store, SPENDING, events, START + HOUR)
    assert store.backend.list_tables("") == []
