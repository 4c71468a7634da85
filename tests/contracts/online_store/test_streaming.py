"""A copy that is updated batch by batch equals the oracle, whatever happens between the batches."""

import random
from contextlib import closing

import pytest
from sluice_features.definition import Key
from sluice_features.online import StoreError, ViewStatus, open_store, stream
from sluice_features.online.backend import VIEW_PREFIX
from sluice_features.online.stream import Batch, StreamCopy, select_events
from sluice_features.sql.duckdb_session import DuckDbSession
from support.features import oracle
from support.features.online import read_rows, select_known
from support.features.oracle import DAY, HOUR, START, make_spec

SPEC = make_spec()
COMPOSITE = (Key(name="customer", column="customer_id"), Key(name="status", column="status"))
VARIANTS = {
    "every rule": {},
    "tiles": {"tile": HOUR, "inclusive": True},
    "no id": {"id": None, "max_age": None},
    "no known_at": {"known_at": None},
    "only latest": {"aggregates": ()},
    "only totals": {"latest": (), "max_age": None, "aggregates": SPEC.aggregates[-1:]},
}


@pytest.fixture(scope="module")
def session():
    with closing(DuckDbSession()) as opened:
        yield opened


@pytest.fixture
def add(session):
    def add(copy, events, now=START + DAY):
        spec, offset = copy.status.spec, copy.status.offsets.get(0, 0) + len(events)
        selected = select_events(session, spec, oracle.to_table(events, spec.types))
        batch = Batch(events=selected, offsets={0: offset}, now=now, as_of=now, rows=len(events))
        return copy.apply(batch)

    return add


def begin(store, spec=SPEC):
    copy = StreamCopy.begin(store.backend, ViewStatus(spec=spec, as_of=START))
    assert copy.apply(Batch(offsets={0: 0}, now=START))
    return copy


def reopen(store, spec=SPEC):
    return StreamCopy.open(store.backend, ViewStatus(spec=spec, as_of=START))


def create(store, spec=SPEC):
    begin(store, spec).publish()
    return reopen(store, spec)


def pay(customer, amount, at=START + HOUR, **changes):
    event = {"customer_id": customer, "paid_at": at, "arrived_at": at, "amount": amount}
    return event | {"payment_id": f"p{amount}", "status": "paid", "test": False} | changes


def read_spent(store, *customers, at=START + DAY, spec=SPEC):
    keys = {"customer": customers, "status": ["paid"] * len(customers)}
    return store.read(spec, keys, at).columns["spent_2d"]


def list_fields(store, spec=SPEC):
    return {field for batch in store.backend.scan(VIEW_PREFIX + spec.digest) for field in batch}


@pytest.mark.slow
@pytest.mark.parametrize("variant", VARIANTS)
def test_values_equal_the_oracle_after_every_batch(store, add, variant):
    spec, rng = make_spec(**VARIANTS[variant]), random.Random(variant)
    events = oracle.generate(len(variant), events=600).events
    rng.shuffle(events)
    copy = create(store, spec)
    for step in range(1, 13):
        now = START + step * 15 * HOUR + rng.choice((-1, 0, 1))
        copy = reopen(store, spec) if step % 3 == 0 else copy
        assert add(copy, events[60 * step - 60 : 60 * step], now)
        known = select_known(spec, events[: 60 * step], now)
        delays = (0, 1, HOUR, 6 * HOUR, DAY, 3 * DAY)
        rows = [{"customer": key, "at": now + delay} for key in range(6) for delay in delays]
        expected = oracle.compute(spec, known, rows)
        assert oracle.find_differences(expected, read_rows(store, spec, rows)) == []
    status = store.status(spec)
    assert (status.keys, status.events, status.offsets) == (5, 600, {0: 600})
    assert (status.stream.waiting, status.stream.slots) == (0, 0)


def test_only_one_of_two_jobs_stores_a_batch(store, add):
    first, second = create(store), reopen(store)
    assert (add(first, [pay(1, 5.0)]), add(second, [pay(1, 5.0), pay(2, 7.0)])) == (True, False)
    assert (read_spent(store, 1, 2), store.status(SPEC).offsets) == ([5, 0], {0: 1})


def test_state_without_id_does_not_grow_with_the_history(store, add):
    spec = make_spec(id=None, tile=DAY)
    copy, sizes = create(store, spec), []
    for day in range(8):
        assert add(copy, [pay(1, 1.0, START + day * DAY)] * 5, START + day * DAY + 1)
        (values,) = store.backend.get([(VIEW_PREFIX + spec.digest, list(list_fields(store, spec)))])
        sizes.append(sum(len(value) for value in values if not value.startswith(b"{")))
    assert sizes[3:] == [sizes[3]] * 5


def test_late_event_is_counted_and_reported(store, add):
    copy = create(store)
    assert add(copy, [])
    assert add(copy, [pay(1, 5.0), pay(1, 7.0, START + DAY - 1)])
    assert (read_spent(store, 1), store.status(SPEC).late_events) == ([12], 1)


def test_copy_that_is_behind_is_not_read_before_its_newest_event(store, session):
    events = select_events(session, SPEC, oracle.to_table([pay(1, 5.0)], SPEC.types))
    assert create(store).apply(Batch(events=events, offsets={0: 1}, now=START + DAY))
    reading = store.read(SPEC, {"customer": [1]}, START)
    assert (reading.as_of, reading.times) == (START, [START + DAY])


@pytest.mark.parametrize("spec", [SPEC, make_spec(keys=COMPOSITE)], ids=["one key", "two keys"])
def test_erasure_removes_every_trace_and_outlasts_a_running_job(store, add, spec):
    copy = create(store, spec)
    assert add(copy, [pay(41, 5.0), pay(41, 6.0, START + 2 * DAY), pay(2, 7.0)])
    assert store.forget("customer", "41") == {spec.digest: 1}
    assert not add(copy, [pay(41, 8.0)])
    assert add(reopen(store, spec), [pay(41, 8.0), pay(2, 1.0)])
    assert [one for one in list_fields(store, spec) if one[:2] in {b"41", b"\xff0"}] == []
    assert read_spent(store, 41, 2, spec=spec) == [0, 8]
    assert (store.status(spec).keys, store.status(spec).erased_keys) == (1, 1)


def test_undone_erasure_does_not_serve_part_of_a_history(store, add):
    assert add(create(store), [pay(1, 5.0)])
    store.forget("customer", "1")
    assert store.allow("customer", "1")
    assert add(reopen(store), [pay(1, 8.0)])
    assert store.read(SPEC, {"customer": [1]}, START).found == [False]


def test_erasure_during_the_first_fill_applies(store, add):
    copy = begin(store)
    assert add(copy, [pay(1, 5.0), pay(2, 7.0)])
    store.forget("customer", "1")
    copy.publish()
    assert (read_spent(store, 1, 2), store.status(SPEC).keys) == ([0, 7], 1)


def test_new_copy_replaces_the_one_that_a_job_follows(store, add):
    running, rebuilt = create(store), begin(store)
    assert add(rebuilt, [pay(1, 5.0)])
    assert add(running, [pay(1, 5.0), pay(1, 6.0)])
    rebuilt.publish()
    assert not add(running, [pay(1, 7.0)])
    assert (read_spent(store, 1), reopen(store).status.offsets) == ([5], {0: 1})


def test_fill_whose_values_were_lost_is_not_published(store, add):
    copy = begin(store)
    store.drop(SPEC.digest)
    for step in (copy.publish, lambda: add(copy, [pay(1, 5.0)])):
        with pytest.raises(StoreError, match="lost values during the fill"):
            step()
    assert store.status(SPEC) is None


def test_too_many_future_events_stop_the_job(store, add, monkeypatch):
    monkeypatch.setattr(stream, "MAX_WAITING", 1)
    with pytest.raises(StoreError, match="have a time in the future"):
        add(create(store), [pay(1, 5.0, START + 2 * DAY), pay(1, 6.0, START + 2 * DAY)])
    assert store.status(SPEC).offsets == {0: 0}


@pytest.mark.integration
def test_full_valkey_refuses_a_whole_batch(valkey, add):
    with open_store(valkey.url) as store:
        copy = create(store)
        assert add(copy, [pay(1, 5.0, START + 2 * DAY)])
        before = store.status(SPEC), list_fields(store)
        valkey.call("CONFIG", "SET", "maxmemory", "1")
        with pytest.raises(StoreError, match="out of memory"):
            add(copy, [pay(2, 7.0)], START + 3 * DAY)
        assert (store.status(SPEC), list_fields(store)) == before
