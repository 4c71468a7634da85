"""The generated SQL against the plain Python oracle, on seeded data."""

import math
import random
from contextlib import closing
from types import SimpleNamespace

import pyarrow as pa
import pytest
from sluice_components.ingest.views.history import add_rows, open_session, read_features
from sluice_features.definition import Condition
from sluice_features.sql import buckets
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_features.sql.events import select_events
from support.features.oracle import (
    DAY,
    EVENT_TYPES,
    HOUR,
    ROW_TYPES,
    START,
    Case,
    compute,
    find_differences,
    generate,
    make_spec,
    to_records,
    to_table,
)


@pytest.fixture(scope="module")
def session():
    with open_session() as opened:
        yield opened


def run(session, specs, case, row_types=ROW_TYPES):
    events = [f"events{place}" for place in range(len(specs))]
    for name, spec in zip(events, specs, strict=True):
        session.add_table(name, to_table(case.events, spec.types))
    rows = add_rows(session, specs, to_table(case.rows, row_types), "at")
    return to_records(read_features(session, specs, rows, events, "at"))


def assert_agrees(session, spec, case, row_types=ROW_TYPES):
    found = run(session, [spec], case, row_types)
    assert find_differences(compute(spec, *case), found)[:5] == []


def aggregates(*functions, **settings):
    return [{"name": f, "function": f, "column": "amount"} | settings for f in functions]


ALL = ("count", "sum", "mean", "min", "max")
TIMELESS = {"time": None, "known_at": None, "max_age": None}
VARIANTS = {
    "late and repeated": {},
    "on time": {"known_at": None, "id": None, "max_age": None},
    "inclusive": {"inclusive": True, "id": None},
    "tiles": {"tile": HOUR},
    "tiles that do not divide the window": {"tile": 5 * HOUR, "known_at": None},
    "no time": TIMELESS | {"aggregates": aggregates(*ALL)},
    "key and time as values": {
        "latest": [{"name": name, "column": name} for name in ("customer_id", "paid_at", "test")],
        "aggregates": [
            {"name": "statuses", "function": "count", "column": "status"},
            {"name": "share", "function": "mean", "column": "test"},
        ],
        "where": (),
    },
}


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "changes"), list(enumerate(VARIANTS.values())), ids=VARIANTS)
def test_features_equal_those_of_the_oracle(session, seed, changes):
    start = -2 * DAY if seed % 2 else START  # remainders are negative before 1970
    case = generate(seed, events=1500, rows=600, keys=12, start=start)
    case.rows.append({"customer": 1, "at": None})

    assert_agrees(session, make_spec(**changes), case)


@pytest.mark.slow
@pytest.mark.parametrize("inclusive", [False, True])
def test_latest_values_are_the_same_with_and_without_an_asof_join(session, inclusive):
    spec = make_spec(known_at=None, aggregates=(), inclusive=inclusive)
    case = generate(5, events=1500, rows=600, keys=12)
    other_engine = SimpleNamespace(add_table=session.add_table, read=session.read)

    assert_agrees(session, spec, case)
    assert_agrees(session, spec, Case(case.events, case.rows[:20]))  # DuckDB plans a loop instead
    assert_agrees(other_engine, spec, case)


@pytest.mark.slow
@pytest.mark.parametrize("keys", [2, 40], ids=["empty buckets", "full buckets"])
def test_views_that_exceed_the_memory_are_computed_in_buckets(monkeypatch, tmp_path, keys):
    case = generate(3, events=1500, rows=600, keys=keys)
    specs = [
        make_spec(known_at=None, aggregates=aggregates("sum", over=DAY)),
        make_spec(latest=(), max_age=None, aggregates=aggregates("count")),
        make_spec(latest=(), max_age=None, aggregates=aggregates("max", over=HOUR), known_at=None),
    ]
    monkeypatch.setattr(buckets, "MEMORY_SHARE", 2**17 / 2**30)

    with closing(DuckDbSession(memory=2**30, spill=tmp_path)) as session:
        found = run(session, specs, case)
        (result,) = tmp_path.glob("*/stored_*")  # intermediate tables are deleted
        assert not list(result.parent.glob("bucket_*"))

    expected = [a | b | c for a, b, c in zip(*(compute(s, *case) for s in specs), strict=True)]
    assert find_differences(expected, found)[:5] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("over", "tile", "known_at"),
    [
        (1, 1, "arrived_at"),
        (70, 1, "arrived_at"),
        (64, 9, "arrived_at"),
        (5, 2, None),
        (4, 9, None),
    ],
)
def test_every_border_of_every_block_size_is_exact(session, over, tile, known_at):
    """Windows of a few microseconds, with a row at every microsecond, and mostly late events."""
    rng = random.Random(over)
    events = [
        {
            "customer_id": rng.randrange(6),
            "paid_at": (time := rng.randrange(-100, 100)),
            "arrived_at": time + rng.randrange(over + tile + 1),
            "amount": rng.random(),
        }
        for _ in range(300)
    ]
    rows = [{"customer": key, "at": at} for key in range(6) for at in range(-101, 180)]
    spec = make_spec(
        types={name: EVENT_TYPES[name] for name in events[0]},
        id=None,
        where=(),
        tile=tile,
        known_at=known_at,
        max_age=over,
        latest=[{"name": "last", "column": "amount"}],
        aggregates=aggregates("count", "min", "max", over=over),
    )

    assert_agrees(session, spec, Case(events, rows))


def test_each_filter_selects_the_events_of_the_oracle(session):
    conditions = [
        *(("amount", name, (2,)) for name in ("above", "below", "at_least", "at_most", "in")),
        ("amount", "above", (0.1,)),
        *(("status", name, ("paid", "é")) for name in ("in", "not_in")),
        *(("status", name, ()) for name in ("missing", "present")),
    ]
    filters = [Condition(column=c, operator=o, values=v) for c, o, v in conditions]
    counts = [
        {"name": f"n{n}", "function": "count", "where": [where]} for n, where in enumerate(filters)
    ]

    assert_agrees(session, make_spec(latest=(), aggregates=counts), generate(1))


def test_views_with_different_keys_are_joined_to_the_same_rows(session):
    keys = [{"name": "customer", "column": "customer_id"}, {"name": "state", "column": "status"}]
    specs = [
        make_spec(aggregates=()),
        make_spec(keys=keys, latest=(), aggregates=aggregates("max")),
    ]
    case = generate(2)
    for place, row in enumerate(case.rows):
        row["state"] = ("paid", "Paid", None)[place % 3]

    found = run(session, specs, case, ROW_TYPES | {"state": "string"})

    assert [find_differences(compute(spec, *case), found) for spec in specs] == [[], []]


def test_sums_are_exact_beside_huge_values_and_in_any_order(session):
    rng, case = random.Random(3), generate(3, keys=1)
    for event in case.events:
        event["amount"] = rng.uniform(-1, 1) * 10.0 ** rng.randrange(-6, 3)
    huge = [event | {"amount": sign * 1e17} for event in case.events[:20] for sign in (1, -1)]
    case.events.extend(huge)
    spec = make_spec(id=None, latest=(), aggregates=aggregates("sum", over=6 * HOUR))

    found = run(session, [spec], case)

    for expected, row in zip(compute(spec, *case), found, strict=True):
        assert math.isclose(row["sum"], expected["sum"], rel_tol=1e-12)
    assert run(session, [spec], Case(case.events[::-1], case.rows)) == found


@pytest.mark.parametrize("empty", ["events", "rows"])
def test_an_empty_table_is_no_error(session, empty):
    assert_agrees(session, make_spec(), generate(4)._replace(**{empty: []}))


def test_names_and_values_that_look_like_sql_stay_data(session):
    odd = ['a" FROM x; --', "b`.c", "known", "c0", "${x} {y} %s \\", "row_id", "select\n*"]
    names = dict(zip(EVENT_TYPES, odd, strict=True))
    status = "x') OR ('1'='1\\"
    case = generate(5)
    events = [
        {names[name]: status if cell == "paid" else cell for name, cell in event.items()}
        for event in case.events
    ]
    spec = make_spec(
        types={names[name]: kind for name, kind in EVENT_TYPES.items()},
        keys=[{"name": "customer", "column": odd[0]}],
        time=odd[1],
        known_at=odd[2],
        id=odd[3],
        where=[Condition(column=odd[5], operator="in", values=(status,))],
        latest=[{"name": "row_id", "column": odd[5]}, {"name": odd[0], "column": odd[6]}],
        aggregates=[{"name": "view0_f0", "function": "max", "column": odd[4], "over": DAY}],
    )

    assert_agrees(session, spec, Case(events, case.rows))
    kept = session.read(select_events(spec, "events0")).read_all()
    assert kept.column_names == odd
    assert kept[odd[5]].unique() == pa.array([status])
