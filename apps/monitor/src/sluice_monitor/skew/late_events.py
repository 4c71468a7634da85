"""Decides whether events that reached a source after a fill explain a served value. No I/O.

A fill records how many events it read, so the number of late events is known, but not which they
are. A value is explained if it results from leaving out at most that many of its key's events.
"""

import math
from collections.abc import Sequence
from itertools import combinations
from typing import Final, NamedTuple

from sluice_features.definition import Aggregate, Function, ViewSpec
from sluice_package.logged_features import Cell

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


def find_aggregate(spec: ViewSpec, feature: str) -> Aggregate | None:
    """Return the definition of a feature, or None if it is a latest value."""
    return next((one for one in spec.aggregates if one.name == feature), None)


def find_start(spec: ViewSpec, feature: str, at: int) -> float:
    """Return the time of the earliest events that can affect a feature at a time."""
    now, aggregate = at + spec.inclusive, find_aggregate(spec, feature)
    if aggregate is None:
        return -math.inf if spec.max_age is None else now - spec.max_age
    return -math.inf if aggregate.over is None else (now - aggregate.over) // spec.tile * spec.tile


def select_cells(spec: ViewSpec, feature: str, events: Sequence[Event], at: int) -> list[Cell]:
    """Return the cells that a feature depends on at a time, in the order of the events."""
    start = find_start(spec, feature, at)
    cells = [one.cells[feature] for one in events if one.happened >= start]
    if find_aggregate(spec, feature) is None:
        return cells
    return [cell for cell in cells if cell is not None]


def count_missing(
    function: Function | None, served: Cell, cells: Sequence[Cell], limit: int
) -> float | None:
    """Return how few cells the store must have lacked to serve a value.

    Args:
        function: The feature's function, or None for a latest value.
        served: The served value.
        cells: The result of `select_cells`, newest first.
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
