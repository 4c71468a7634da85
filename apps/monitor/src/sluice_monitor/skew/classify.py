"""Classifies served features as equal, lagging, unknown or wrong. Performs no I/O."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache
from typing import Final, TypeAlias

from sluice_features.definition import Function, ViewSpec
from sluice_ledger.served_rows import SkewVerdict
from sluice_package.logged_features import Cell, LoggedFill, LoggedLookup

from sluice_monitor.skew.late_events import (
    IMPOSSIBLE,
    Event,
    count_missing,
    find_aggregate,
    is_same,
    select_cells,
)

Key: TypeAlias = tuple[Cell, ...]
Verdicts: TypeAlias = dict[str, SkewVerdict]
"""The verdict on each feature of one lookup."""
_SEVERITY: Final = list(SkewVerdict)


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
                cells = tuple(select_cells(spec, name, row.events, row.lookup.at))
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
    aggregate = find_aggregate(spec, feature)
    return None if aggregate is None else aggregate.function
