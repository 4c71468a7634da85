"""The rules of `sluice_features.definition` in plain Python, and seeded data that tests them.

Events and rows are dicts. Timestamps are integers in microseconds, and `to_table` converts them.
"""

import math
import operator
import random
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import pyarrow as pa
from sluice_features.definition import Aggregate, Condition, Function, Key, Latest, ViewSpec

Record = dict[str, Any]

MINUTE = 60_000_000
HOUR = 60 * MINUTE
DAY = 24 * HOUR
START = 19_723 * DAY
"""1 January 2024."""
ARROW_TYPES = {
    "integer": pa.int64(),
    "float": pa.float64(),
    "string": pa.string(),
    "boolean": pa.bool_(),
    "timestamp": pa.timestamp("us"),
}
_COMPARISONS = {
    "above": operator.gt,
    "below": operator.lt,
    "at_least": operator.ge,
    "at_most": operator.le,
}
_FUNCTIONS: dict[Function, Any] = {
    Function.MEAN: lambda values: math.fsum(values) / len(values),
    Function.MIN: min,
    Function.MAX: max,
}


def compute(
    spec: ViewSpec, events: Iterable[Record], rows: Iterable[Record], time: str | None = "at"
) -> list[Record]:
    """Return the features of each row. A row has the keys' names and the column `time`."""
    by_key = defaultdict(list)
    for event in _keep(spec, events):
        by_key[tuple(event[key.column] for key in spec.keys)].append(event)
    return [
        _compute_row(
            spec,
            by_key.get(tuple(row[key.name] for key in spec.keys), []),
            row[time] if time and spec.time else None,
        )
        for row in rows
    ]


def _compute_row(spec: ViewSpec, events: list[Record], at: int | None) -> Record:
    now = (at or 0) + spec.inclusive
    if spec.time:
        events = [event for event in events if at is not None and _known(spec, event) < now]
    if until := spec.until:
        events = [event for event in events if event[until] is None or event[until] >= now]
    sequence = [spec.sequence] if spec.sequence else []
    columns = [latest.column for latest in spec.latest]
    last = max(
        events,
        key=lambda event: (
            _time(spec, event),
            _rank(event, sequence),
            _known(spec, event),
            _rank(event, [*spec.position, *columns]),
        ),
        default=None,
    )
    if last and spec.max_age is not None and _time(spec, last) < now - spec.max_age:
        last = None
    found = {latest.name: last[latest.column] if last else None for latest in spec.latest}
    return found | {one.name: _aggregate(spec, one, events, now) for one in spec.aggregates}


def _aggregate(spec: ViewSpec, aggregate: Aggregate, events: list[Record], now: int) -> Any:
    if aggregate.over is not None:
        start = (now - aggregate.over) // spec.tile * spec.tile
        events = [event for event in events if _time(spec, event) >= start]
    column = aggregate.column
    cells = [event[column] if column else 1 for event in events if _meets(event, aggregate.where)]
    cells = [cell for cell in cells if cell is not None]
    if aggregate.function is Function.COUNT:
        return len(cells)
    values = [float(cell) for cell in cells]
    if aggregate.function is Function.SUM:
        return math.fsum(values)
    return _FUNCTIONS[aggregate.function](values) if values else None


def _keep(spec: ViewSpec, events: Iterable[Record]) -> list[Record]:
    required = [*(key.column for key in spec.keys), *filter(None, (spec.time, spec.known_at))]
    kept = [
        event
        for event in events
        if all(event[name] is not None for name in required) and _meets(event, spec.where)
    ]
    if spec.id is None:
        return kept
    first = dict[Any, Record]()
    names = sorted(spec.types)
    for event in sorted(kept, key=lambda event: (_known(spec, event), _rank(event, names))):
        identity = (*(event[key.column] for key in spec.keys), event[spec.id])
        first.setdefault(object() if event[spec.id] is None else identity, event)
    return list(first.values())


def _time(spec: ViewSpec, event: Record) -> int:
    return int(event[spec.time]) if spec.time else 0


def _known(spec: ViewSpec, event: Record) -> int:
    time = _time(spec, event)
    return max(time, int(event[spec.known_at])) if spec.known_at else time


def _rank(event: Record, columns: Sequence[str]) -> list[tuple[bool, Any]]:
    return [(event[name] is not None, event[name]) for name in columns]


def _meets(event: Record, conditions: Iterable[Condition]) -> bool:
    return all(_holds(condition, event[condition.column]) for condition in conditions)


def _holds(condition: Condition, cell: Any) -> bool:
    if cell is None or condition.operator in {"missing", "present"}:
        return condition.operator == ("missing" if cell is None else "present")
    if condition.operator in {"in", "not_in"}:
        return (cell in condition.values) == (condition.operator == "in")
    return bool(_COMPARISONS[condition.operator](cell, condition.values[0]))


def find_differences(expected: Sequence[Record], found: Sequence[Record]) -> list[str]:
    """Describe each cell that differs. Floats may differ by 1e-9, relative or absolute."""
    return [
        f"row {place}, {name}: expected {value!r}, found {other[name]!r}"
        for place, (row, other) in enumerate(zip(expected, found, strict=True))
        for name, value in row.items()
        if not _is_same(value, other[name])
    ]


def _is_same(expected: Any, found: Any) -> bool:
    if isinstance(expected, float) and found is not None:
        return math.isclose(expected, found, rel_tol=1e-9, abs_tol=1e-9)
    return bool(expected == found)


def to_table(records: Sequence[Record], types) -> pa.Table:
    """Return the given columns of the records as an Arrow table."""
    return pa.table(
        {
            name: pa.array([record[name] for record in records], ARROW_TYPES[kind])
            for name, kind in types.items()
        }
    )


def to_records(table: pa.Table) -> list[Record]:
    """Return the rows of an Arrow table, with timestamps as integers."""
    columns = [c.cast(pa.int64()) if pa.types.is_timestamp(c.type) else c for c in table.columns]
    return list(pa.table(columns, names=table.column_names).to_pylist())


EVENT_TYPES = {
    "customer_id": "integer",
    "paid_at": "timestamp",
    "arrived_at": "timestamp",
    "payment_id": "string",
    "amount": "float",
    "status": "string",
    "test": "boolean",
}
ROW_TYPES = {"customer": "integer", "at": "timestamp"}


class Case(NamedTuple):
    """Events with `EVENT_TYPES`, and rows with `ROW_TYPES`."""

    events: list[Record]
    rows: list[Record]


def make_spec(**changes: Any) -> ViewSpec:
    """Return a view of `generate`'s events that uses every function and rule."""
    paid = Condition(column="status", operator="in", values=("paid", "settled"))
    positive = Condition(column="amount", operator="above", values=(0,))
    amount = {"column": "amount"}
    aggregates: list[Record] = [
        *({"name": f"{f}_6h", "function": f, "over": 6 * HOUR} | amount for f in Function),
        {"name": "payments_2d", "function": "count", "over": 2 * DAY},
        {"name": "spent_2d", "function": "sum", "over": 2 * DAY, "where": (paid, positive)}
        | amount,
        {"name": "largest", "function": "max"} | amount,
    ]
    usual = {
        "name": "spending",
        "source": '{"path":"payments.parquet"}',
        "types": EVENT_TYPES,
        "keys": (Key(name="customer", column="customer_id"),),
        "time": "paid_at",
        "known_at": "arrived_at",
        "id": "payment_id",
        "where": (Condition(column="test", operator="in", values=(False,)),),
        "latest": [Latest(name=f"last_{name}", column=name) for name in ("status", "amount")],
        "max_age": DAY,
        "aggregates": aggregates,
    }
    return ViewSpec.model_validate(usual | changes)


def generate(
    seed: int, *, events: int = 400, rows: int = 200, keys: int = 5, start: int = START
) -> Case:
    """Return five days of data with ties, late and repeated events, borders and missing cells.

    Most times are on a whole hour or one microsecond beside it, so they meet window borders.
    """
    rng = random.Random(seed)

    def moment(hours: int) -> int:
        beside = rng.choice((0, 0, 0, 1, -1, rng.randrange(HOUR)))
        return rng.randrange(hours) * HOUR + beside

    def sometimes(value: Any, missing: float = 0.02) -> Any:
        return None if rng.random() < missing else value

    made = list[Record]()
    for number in range(events):
        time = start + moment(120)
        delay = rng.choice((0, -HOUR, moment(2), moment(8), moment(60)))
        amount = rng.choice((rng.randrange(-2, 5), round(rng.uniform(-50, 500), 2), rng.random()))
        event = {
            "customer_id": sometimes(rng.randrange(keys)),
            "paid_at": sometimes(time),
            "arrived_at": sometimes(time + delay),
            "payment_id": sometimes(f"p{number}", 0.05),
            "amount": sometimes(1e12 if rng.random() < 0.01 else float(amount), 0.1),
            "status": sometimes(rng.choice(("paid", "settled", "failed", "Paid", "é")), 0.1),
            "test": sometimes(rng.random() < 0.1),
        }
        if made and rng.random() < 0.2:  # a repeated delivery or a tie, with some cells changed
            changed = rng.sample(sorted(event)[1:], rng.randrange(3))
            event = rng.choice(made) | {name: event[name] for name in ["amount", *changed]}
        made.append(event)
    asked = [
        {"customer": sometimes(rng.randrange(keys + 1)), "at": start + moment(150)}
        for _ in range(rows)
    ]
    return Case(made, asked)
