"""Classifies served features as equal, lagging, unknown or wrong. Performs no I/O.

Events that reached a source after a fill can explain a served value. A fill records how many events
it read, so the number of late events is known, but not which they are. A value is explained if it
results from leaving out at most that many of its key's events.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache
from itertools import combinations
from typing import Final, NamedTuple, TypeAlias

from sluice_features.definition import Aggregate, Function, ViewSpec
from sluice_ledger.served_rows import SkewVerdict
from sluice_package.logged_features import Cell, LoggedFill, LoggedLookup

Key: TypeAlias = tuple[Cell, ...]
Verdicts: TypeAlias = dict[str, SkewVerdict]
"""The verdict on each feature of one lookup."""
_SEVERITY: Final = list(SkewVerdict)

MAX_SUBSETS: Final = 5000
"""The number of subsets to try for one sum or mean."""
IMPOSSIBLE: Final = math.inf
_RELATIVE_ERROR, _ABSOLUTE_ERROR = 1e-9, 1e-6
"""The rounding errors of sums in different orders. Amounts that cancel leave an absolute one."""
_SUMS: Final = frozenset({Function.SUM, Function.MEAN})


class Event(NamedTuple):
    """An event that counts for a view."""

    happened: int
    cells: dict[str, Cell]
    """Its cell for each feature. None also means that it fails the feature's conditions."""


def is_same(served: Cell, offline: Cell, function: Function | None = None) -> bool:
    """Return whether two values of a feature are equal. Only sums and means may be rounded."""
    if not (isinstance(served, float) and isinstance(offline, float)):
        return served == offline
    if math.isnan(served) or math.isnan(offline):
        return math.isnan(served) and math.isnan(offline)
    if function in _SUMS:
        return math.isclose(served, offline, rel_tol=_RELATIVE_ERROR, abs_tol=_ABSOLUTE_ERROR)
    return served == offline


def _find_aggregate(spec: ViewSpec, feature: str) -> Aggregate | None:
    """Return the definition of a feature, or None if it is a latest value."""
    return next((one for one in spec.aggregates if one.name == feature), None)


def find_start(spec: ViewSpec, feature: str, at: int) -> float:
    """Return the time of the earliest events that can affect a feature at a time."""
    now, aggregate = at + spec.inclusive, _find_aggregate(spec, feature)
    if aggregate is None:
        return -math.inf if spec.max_age is None else now - spec.max_age
    return -math.inf if aggregate.over is None else (now - aggregate.over) // spec.tile * spec.tile


def _select_cells(spec: ViewSpec, feature: str, events: Sequence[Event], at: int) -> list[Cell]:
    """Return the cells that a feature depends on at a time, in the order of the events."""
    start = find_start(spec, feature, at)
    cells = [one.cells[feature] for one in events if one.happened >= start]
    if _find_aggregate(spec, feature) is None:
        return cells
    return [cell for cell in cells if cell is not None]


def count_missing(
    function: Function | None, served: Cell, cells: Sequence[Cell], limit: int
) -> float | None:
    """Return how few cells the store must have lacked to serve a value.

    Args:
        function: The feature's function, or None for a latest value.
        served: The served value.
        cells: The result of `_select_cells`, newest first.
        limit: The number of late events. A greater result is `IMPOSSIBLE`.

    Returns:
        The number, or None if there are too many subsets to tell.
    """
    found: float | None
    if function is None:
        found = _find_position(served, [*cells, None])
    elif served is None:
        found = IMPOSSIBLE if function in {Function.COUNT, Function.SUM} else len(cells)
    elif isinstance(served, str):
        found = IMPOSSIBLE
    elif function is Function.COUNT:
        found = len(cells) - served if 0 <= served <= len(cells) else IMPOSSIBLE
    else:
        numbers = [float(cell) for cell in cells if cell is not None]
        found = _explain_number(function, float(served), numbers, limit)
    return found if found is None or found <= limit else IMPOSSIBLE


def _explain_number(
    function: Function, served: float, numbers: list[float], limit: int
) -> float | None:
    if function not in _SUMS:
        return _find_position(served, sorted(numbers, reverse=function is Function.MAX))
    if not all(map(math.isfinite, numbers)):
        return None
    if function is Function.SUM:
        return _find_subset(numbers, served, min(limit, len(numbers)))
    # The remaining cells have the served mean if their deviations from it add up to 0.
    return _find_subset([one - served for one in numbers], 0.0, min(limit, len(numbers) - 1))


def _find_position(served: Cell, cells: Sequence[Cell]) -> float:
    return next((place for place, cell in enumerate(cells) if is_same(served, cell)), IMPOSSIBLE)


def _find_subset(numbers: Sequence[float], rest: float, limit: int) -> float | None:
    """Return the size of the smallest subset without which the numbers add up to `rest`."""
    if not math.isfinite(rest):
        return IMPOSSIBLE
    missing = math.fsum(numbers) - rest
    error = max(_RELATIVE_ERROR * math.fsum(map(abs, numbers)), _ABSOLUTE_ERROR)
    ordered = sorted(numbers)
    lowest = math.fsum(min(one, 0) for one in ordered[:limit])
    highest = math.fsum(max(one, 0) for one in ordered[::-1][:limit])
    if not lowest - error <= missing <= highest + error:
        return IMPOSSIBLE
    for size in range(limit + 1):
        if math.comb(len(numbers), size) > MAX_SUBSETS:
            newest = (n for n in range(size, limit + 1) if abs(sum(numbers[:n]) - missing) <= error)
            return next(newest, None)
        if any(abs(sum(subset) - missing) <= error for subset in combinations(numbers, size)):
            return size
    return IMPOSSIBLE


class SourceState(Enum):
    """How the events before a fill differ from those that the fill read."""

    SAME = auto()
    LATE = auto()
    """Events were added."""
    REWRITTEN = auto()
    """Events were changed or deleted, so the fill's values cannot be reproduced."""
    BEHIND = auto()
    """The source ends before the newest event of the fill."""
    TRIMMED = auto()
    """The topic no longer has all records that the feature depends on."""
    UNSEARCHED = auto()
    """The key has too many events to reproduce each state of a copy that follows a topic."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Recomputed:
    """One lookup beside its offline values."""

    key: Key
    lookup: LoggedLookup
    offline: Mapping[str, Cell]
    """What training would compute for the row."""
    at_fill: Mapping[str, Cell]
    """The same without the events that are newer than those of the fill."""
    events: Sequence[Event] | None = None
    """The events of `at_fill`, newest first. None if they are not needed, or not searchable."""


def find_worst(verdicts: Iterable[SkewVerdict]) -> SkewVerdict:
    """Return the verdict on a row, given those on its features."""
    return max(verdicts, key=_SEVERITY.index)


def compare(spec: ViewSpec, row: Recomputed) -> Verdicts:
    """Return the verdicts that hold if the source still has exactly the events of the fill."""
    verdicts = {}
    for name, served in row.lookup.values.items():
        function = _find_function(spec, name)
        if is_same(served, row.offline[name], function):
            verdicts[name] = SkewVerdict.EQUAL
        elif is_same(served, row.at_fill[name], function):
            verdicts[name] = SkewVerdict.LAG
        else:
            verdicts[name] = SkewVerdict.WRONG
    return verdicts


def classify(
    spec: ViewSpec, rows: Sequence[Recomputed], state: SourceState, late: int
) -> list[Verdicts]:
    """Return the verdicts on lookups that the same fill served.

    Args:
        spec: The view.
        rows: The lookups.
        state: The state of the source.
        late: How many events before the fill's newest one were added after the fill.
    """
    if state is SourceState.BEHIND:
        return [dict.fromkeys(row.lookup.values, SkewVerdict.UNCHECKED) for row in rows]
    verdicts = [compare(spec, row) for row in rows]
    suspects = defaultdict[Key, list[tuple[Recomputed, Verdicts]]](list)
    for row, found in zip(rows, verdicts, strict=True):
        if SkewVerdict.WRONG in found.values():
            suspects[row.key].append((row, found))
    if state is SourceState.LATE:
        _excuse_late_events(spec, suspects.values(), late)
    # The rows of a lookup table are updated in place, so an added row does not rule out a change.
    is_unknown = state in {SourceState.REWRITTEN, SourceState.UNSEARCHED}
    if is_unknown or (state is SourceState.LATE and not spec.time):
        for found in verdicts:
            _replace_wrong(found, SkewVerdict.UNKNOWN)
    if rows:
        _excuse_erased_keys(suspects.values(), rows[0].lookup.fill)
    return verdicts


def _excuse_late_events(
    spec: ViewSpec, keys: Iterable[Sequence[tuple[Recomputed, Verdicts]]], late: int
) -> None:
    """Share the late events among the keys, starting with those that need the fewest."""
    explained = [(_explain_key(spec, rows, late), rows) for rows in keys]
    for (needed, excuses), rows in sorted(explained, key=lambda one: one[0][0]):
        if needed <= late:
            late -= needed
            for (_, verdicts), excused in zip(rows, excuses, strict=True):
                verdicts.update(excused)


def _explain_key(
    spec: ViewSpec, rows: Sequence[tuple[Recomputed, Verdicts]], late: int
) -> tuple[int, list[Verdicts]]:
    """Return how many late events a key needs, and the verdicts that each row then gets."""
    needed, excuses = 0, list[Verdicts]()
    search = cache(count_missing)  # the rows of a busy key repeat the same question
    for row, verdicts in rows:
        excuses.append({})
        for name in (name for name, one in verdicts.items() if one is SkewVerdict.WRONG):
            count = None
            if row.events is not None:
                cells = tuple(_select_cells(spec, name, row.events, row.lookup.at))
                count = search(_find_function(spec, name), row.lookup.values[name], cells, late)
            if count != IMPOSSIBLE:
                needed = max(needed, int(count or 1))
                excuses[-1][name] = SkewVerdict.UNKNOWN if count is None else SkewVerdict.LAG
    return needed, excuses


def _excuse_erased_keys(
    keys: Iterable[Sequence[tuple[Recomputed, Verdicts]]], fill: LoggedFill
) -> None:
    """Leave keys that the store lacks unchecked, unless there are more than it has erased."""
    absent = [rows for rows in keys if not any(row.lookup.found for row, _ in rows)]
    for rows in absent if len(absent) <= fill.erased_keys else ():
        for _, verdicts in rows:
            _replace_wrong(verdicts, SkewVerdict.UNCHECKED)


def _replace_wrong(verdicts: Verdicts, other: SkewVerdict) -> None:
    verdicts.update({name: other for name, one in verdicts.items() if one is SkewVerdict.WRONG})


def _find_function(spec: ViewSpec, feature: str) -> Function | None:
    aggregate = _find_aggregate(spec, feature)
    return None if aggregate is None else aggregate.function
