"""The queries for window aggregates, in a time that does not depend on the events per window.

An event counts for the rows whose cutoff is in its *span*: from when it is known until it leaves
the window. Time is cut into blocks, and each span into one *piece* per block. A piece either lasts
until its block ends, or begins with its block. Running aggregates, forward and backward through a
block, therefore give each row all pieces that contain it. Nothing is ever subtracted, so minimums
and maximums work like sums, and a large value leaves no rounding error behind.

Blocks are as long as the window. A late event has a shorter span, which may lie inside a block. It
then uses the longest block size at which it reaches a border, and rows read each size in use.
The same holds for a version of a row, whose span ends when it is replaced.
"""

# ruff: noqa: S608 - the text contains only generated names and integers

from collections.abc import Sequence
from typing import Final

from sluice_features.definition import Aggregate, Function, ViewSpec
from sluice_features.sql.events import list_keys, name_column
from sluice_features.sql.plan import RUNNING, ViewPlan

_SIZE_RATIO: Final = 8
"""The ratio of successive block sizes. A larger one means fewer sizes, but more pieces per span."""
_FOREVER: Final = 2**59
"""A window that is longer than the range of timestamps."""
_QUANTA: Final = (2.0**12, 2.0**-16, 2.0**-44)
"""Values are split into multiples of these and a remainder, whose sums are exact for magnitudes
from about 1e-9 to 1e19. A sum then does not depend on the engine or on the order of its terms."""


class _Measures:
    """The inputs and partial aggregates of some features. Features share them where possible."""

    def __init__(self, plan: ViewPlan, aggregates: Sequence[Aggregate]) -> None:
        self._spec = plan.spec
        self.inputs = dict[str, str]()
        """The name of each expression over an event."""
        self.partials = dict[str, str]()
        """The name of each aggregate over inputs."""
        self.features = ", ".join(
            f"{self._combine(one)} AS {plan.name_feature(one.name)}" for one in aggregates
        )
        """The features, as aggregates over the partials of one row."""

    def _combine(self, aggregate: Aggregate) -> str:
        value = self._add_input(aggregate)
        if aggregate.function is Function.COUNT:
            return self._count(value)
        if aggregate.function in {Function.MIN, Function.MAX}:
            return f"{aggregate.function}({self._add_partial(aggregate.function, value)})"
        total = " + ".join(f"SUM({self._add_partial('SUM', part)})" for part in _split(value))
        if aggregate.function is Function.SUM:
            return f"COALESCE({total}, 0)"
        return f"({total}) / NULLIF({self._count(value)}, 0)"

    def _count(self, value: str) -> str:
        return f"CAST(COALESCE(SUM({self._add_partial('COUNT', value)}), 0) AS BIGINT)"

    def _add_input(self, aggregate: Aggregate) -> str:
        value = "TRUE"
        if aggregate.column is not None:
            value = name_column(self._spec, aggregate.column)
            if self._spec.types[aggregate.column] in {"string", "timestamp"}:
                value = f"NULLIF({value} IS NULL, TRUE)"  # these are only counted
            else:
                value = f"CAST({value} AS DOUBLE)"
        if aggregate.where:
            first = [one.where for one in self._spec.aggregates].index(aggregate.where)
            value = f"CASE WHEN match{first} THEN {value} END"
        return self.inputs.setdefault(value, f"input{len(self.inputs)}")

    def _add_partial(self, function: str, value: str) -> str:
        return self.partials.setdefault(f"{function}({value})", f"partial{len(self.partials)}")

    def select_inputs(self) -> str:
        return ", ".join(f"{value} AS {name}" for value, name in self.inputs.items())

    def select_partials(self, window: str = "") -> str:
        return ", ".join(f"{value} {window} AS {name}" for value, name in self.partials.items())


def _split(value: str) -> list[str]:
    """Return terms that add up to the value exactly. Adding 1.5 * 2**52 rounds to an integer."""
    parts = []
    for quantum in _QUANTA:
        shift = f"CAST('{1.5 * 2**52 * quantum!r}' AS DOUBLE)"
        parts.append(f"(({value} + {shift}) - {shift})")
        value = f"({value} - {parts[-1]})"
    return [*parts, value]


def add_windows(plan: ViewPlan) -> list[str]:
    """Add the steps for `spec.aggregates`, and return one table of features per window length."""
    aggregates, tables = plan.spec.aggregates, []
    for over in dict.fromkeys(one.over for one in aggregates):
        measures = _Measures(plan, [one for one in aggregates if one.over == over])
        if plan.spec.time is None:
            partials = _add_totals(plan, measures)
        elif over is None and not plan.spec.until:
            partials = _add_unlimited(plan, measures)
        else:
            partials = _add_window(plan, measures, over or _FOREVER, plan.events)
        query = f"SELECT row_id, {measures.features} FROM {partials} GROUP BY row_id"
        tables.append(plan.add("aggregates", query))
    return tables


def add_visible_minimum(plan: ViewPlan, events: str, column: str) -> str:
    """Return a table with each row's minimum of a column, over the events that it sees."""
    measures = _Measures(plan, ())
    measures.inputs[column], measures.partials["MIN(input0)"] = "input0", "partial0"
    partials = _add_window(plan, measures, _FOREVER, events)
    query = f"SELECT row_id, MIN(partial0) AS {column} FROM {partials} GROUP BY row_id"
    return plan.add("minimum", query)


def _add_totals(plan: ViewPlan, measures: _Measures) -> str:
    keys = list_keys(plan.spec)
    return plan.add(
        "totals",
        f"""
        SELECT * FROM {plan.rows} LEFT JOIN (
          SELECT {keys}, {measures.select_partials()}
          FROM (SELECT {keys}, {measures.select_inputs()} FROM {plan.events}) AS inputs
          GROUP BY {keys}
        ) AS totals USING ({keys})
        """,
    )


def _add_unlimited(plan: ViewPlan, measures: _Measures) -> str:
    keys = list_keys(plan.spec)
    pieces = f"SELECT {keys}, 2 * known AS place, {measures.select_inputs()} FROM {plan.events}"
    probes = f"SELECT row_id, {keys}, 2 * cutoff - 1 AS place FROM {plan.rows}"
    return _add_running(plan, measures, keys, plan.add("pieces", pieces), probes)


def _add_window(plan: ViewPlan, measures: _Measures, over: int, events: str) -> str:
    spec, keys = plan.spec, list_keys(plan.spec)
    sizes, inputs = _list_sizes(spec, over), ", ".join(measures.inputs.values())
    reaches_border = " ".join(
        f"WHEN {_round_down('opens', size)} + {size} <= closes THEN {size}" for size in sizes
    )
    closes = f"{_round_down('happened', spec.tile)} + {spec.tile + over}"
    if spec.until:
        closes = f"CASE WHEN ended < {closes} THEN ended + 1 ELSE {closes} END"
    spans = plan.add(
        "spans",
        f"""
        SELECT *, CAST(CASE {reaches_border} END AS BIGINT) AS block_size FROM (
          SELECT {keys}, {measures.select_inputs()}, known + 1 AS opens, {closes} AS closes
          FROM {events}
        ) AS spans WHERE opens < closes
        """,
    )
    most = max(3 + (spec.tile - 3) // over, 1 + _SIZE_RATIO if spec.known_at else 2)
    pieces = plan.add(
        "pieces",
        f"""
        SELECT {keys}, block_size, block_start, {inputs},
          CASE WHEN block_start + block_size > closes THEN -1 ELSE 1 END AS direction,
          CASE WHEN block_start + block_size > closes THEN -2 * closes ELSE 2 * opens END AS place
        FROM (
          SELECT *, first_start + step * block_size AS block_start
          FROM (SELECT *, {_round_down("opens", "block_size")} AS first_start FROM {spans}) AS spans
          CROSS JOIN {_list_numbers("step", range(most))}
        ) AS pieces WHERE block_start < closes
        """,
    )
    group = f"{keys}, block_size, block_start, direction"
    longest = f"SELECT CAST({over} AS BIGINT) AS block_size"
    probes = _select_probes(plan, f"CROSS JOIN ({longest}) AS sizes")
    if spec.known_at:
        shorter = f"SELECT DISTINCT {keys}, block_size FROM {pieces} WHERE block_size < {over}"
        probes += f"""
          UNION ALL SELECT row_id, {group}, place
          FROM ({_select_probes(plan, f"JOIN ({shorter}) AS sizes USING ({keys})")}) AS late
          SEMI JOIN {pieces} USING ({group})
        """
    return _add_running(plan, measures, group, pieces, probes)


def _select_probes(plan: ViewPlan, join_sizes: str) -> str:
    """Return a probe for each row, block size and direction."""
    return f"""
        SELECT row_id, {list_keys(plan.spec)}, block_size,
          {_round_down("cutoff", "block_size")} AS block_start,
          direction, direction * (2 * cutoff + 1) AS place
        FROM {plan.rows} {join_sizes} CROSS JOIN {_list_numbers("direction", (1, -1))}
    """


def _add_running(plan: ViewPlan, measures: _Measures, group: str, pieces: str, probes: str) -> str:
    """Give each probe the partials of the pieces in its group that have a lower `place`."""
    window = f"OVER (PARTITION BY {group} ORDER BY place {RUNNING})"
    inputs, probes = measures.inputs.values(), plan.add("probes", probes)
    return plan.add(
        "running",
        f"""
        SELECT * FROM (
          SELECT row_id, {measures.select_partials(window)} FROM (
            SELECT NULL AS row_id, {group}, place, {", ".join(inputs)}
            FROM {pieces} SEMI JOIN {probes} USING ({group})
            UNION ALL SELECT row_id, {group}, place, {", ".join("NULL" for _ in inputs)}
            FROM {probes}
          ) AS timeline
        ) AS running WHERE row_id IS NOT NULL
        """,
    )


def _list_sizes(spec: ViewSpec, over: int) -> list[int]:
    sizes = [over]
    while spec.known_at and sizes[-1] > 1:
        sizes.append(-(-sizes[-1] // _SIZE_RATIO))
    return sizes


def _round_down(time: str, length: int | str) -> str:
    """Round to a multiple of a length. The remainder of a time before 1970 is negative."""
    return time if length == 1 else f"({time} - ({time} % {length} + {length}) % {length})"


def _list_numbers(name: str, numbers: Sequence[int]) -> str:
    return f"(VALUES {', '.join(f'({number})' for number in numbers)}) AS {name}s ({name})"
