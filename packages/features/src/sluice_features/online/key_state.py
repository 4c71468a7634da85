"""Adds events to the values of keys, without reading their earlier events. Performs no I/O.

The state of a key has its latest event and a row of partial results for each tile. The first row
stands for everything before the longest window, so the state does not grow with the history.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Self, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pydantic_core import from_json, to_json

from sluice_features.definition import Aggregate, Function, ViewSpec
from sluice_features.online.layout import Layout

Event: TypeAlias = Sequence[Any]
"""`known` and `happened`, the cells in the order of the column names, and then for each aggregate
whether the event meets its conditions. Timestamps are in microseconds."""
KeyedEvent: TypeAlias = tuple[bytes, Event]
KNOWN, HAPPENED, CELLS = 0, 1, 2
END_OF_JSON: Final = b"\xff"
"""It never occurs in UTF-8."""
_OLDER: Final = -(2**63)
_MERGES: Final[dict[Function, np.ufunc]] = {
    Function.COUNT: np.add,
    Function.SUM: np.add,
    Function.MIN: np.fmin,
    Function.MAX: np.fmax,
}


@dataclass(slots=True)
class KeyState:
    """What the store knows about one key, and the events that a batch adds."""

    logged: int = 0
    """The number of stored events. Only a view with `id` stores them."""
    latest: Event | None = None
    tiles: bytes = b""
    added: list[Event] = field(default_factory=list)

    @classmethod
    def unpack(cls, stored: bytes | None) -> Self:
        """Parse a stored state, or return that of a new key."""
        if stored is None:
            return cls()
        head, _, tiles = stored.partition(END_OF_JSON)
        logged, latest = from_json(head)
        return cls(logged, latest, tiles)

    def pack(self) -> bytes:
        """Return the stored form."""
        return to_json((self.logged, self.latest)) + END_OF_JSON + self.tiles


def rank_cells(cells: Sequence[Any]) -> list[tuple[bool, Any]]:
    """Return a sort key in which missing values are lowest."""
    return [(cell is not None, cell) for cell in cells]


class Merger:
    """Updates the states of one view, and computes the values that model servers read."""

    def __init__(self, spec: ViewSpec) -> None:
        self._spec, self._layout = spec, Layout(spec)
        self._places = {name: place for place, name in enumerate(sorted(spec.types), CELLS)}
        self._latest = [self._places[one.column] for one in spec.latest]
        sequence = [self._places[spec.sequence]] if spec.sequence else []
        self._ranks = [*sequence, KNOWN, *(self._places[name] for name in spec.position)]
        self.ties = 0
        """How often only their values have chosen the latest of two events."""
        self._partials = [
            (place, function)
            for place, one in enumerate(spec.aggregates)
            for function in _list_partials(one)
        ]
        self._empty = np.array([0, *(_find_neutral(one) for _, one in self._partials)], "<f8")
        self._empty.view("<i8")[0] = _OLDER

    def merge(self, states: Sequence[KeyState], cutoff: int) -> list[bytes]:
        """Merge each state's `added` events into it, and return values for reads from `cutoff`."""
        if self._latest:
            for state in states:
                self._choose_latest(state)
        owners, rows = self._merge_tiles(states, cutoff)
        bounds = np.searchsorted(owners, np.arange(len(states) + 1))
        packed, ends = rows.tobytes(), (bounds * self._empty.nbytes).tolist()
        for state, start, end in zip(states, ends, ends[1:], strict=False):
            state.tiles = packed[start:end]
        results = self._accumulate(owners, rows, int(np.diff(bounds).max()))
        layout = self._layout
        heads = self._pack_heads(states, [results[one.name][bounds[:-1]] for one in layout.totals])
        tiles = layout.pack_tiles(rows.view("<i8")[:, 0], [results[w.name] for w in layout.windows])
        ends, size = (bounds * layout.tile_size).tolist(), layout.tile_size
        return [
            head + tiles[a + size : b] for head, a, b in zip(heads, ends, ends[1:], strict=False)
        ]

    def _choose_latest(self, state: KeyState) -> None:
        for event in state.added:
            last = state.latest
            if (
                last is None
                or event[HAPPENED] > last[HAPPENED]
                or (event[HAPPENED] == last[HAPPENED] and self._wins_tie(event, last))
            ):
                state.latest = event

    def _wins_tie(self, event: Event, last: Event) -> bool:
        new, old = (
            [rank_cells([one[place] for place in places]) for places in (self._ranks, self._latest)]
            for one in (event, last)
        )
        self.ties += new[0] == old[0] and new != old
        return new > old

    def _merge_tiles(
        self, states: Sequence[KeyState], cutoff: int
    ) -> tuple[NDArray[Any], NDArray[Any]]:
        """Return one row for each key and tile, in that order, and the index of each row's key."""
        spec, empty = self._spec, self._empty.tobytes()
        stored = [state.tiles or empty for state in states]
        rows = np.concatenate(
            [
                np.frombuffer(b"".join(stored), "<f8").reshape(-1, len(self._empty)),
                self._to_rows([event for state in states for event in state.added]),
            ]
        )
        counts = [len(one) // len(empty) for one in stored] + [len(one.added) for one in states]
        owners = np.repeat(np.tile(np.arange(len(states)), 2), counts)
        starts = rows.view("<i8")[:, 0]
        if spans := [one.over for one in spec.aggregates if one.over is not None]:
            starts[starts < (cutoff + spec.inclusive - max(spans)) // spec.tile * spec.tile] = (
                _OLDER
            )
        else:
            starts[:] = _OLDER
        order = np.lexsort((starts, owners))
        owners, starts = owners[order], starts[order]
        firsts = np.flatnonzero(
            np.r_[True, (owners[1:] != owners[:-1]) | (starts[1:] != starts[:-1])]
        )
        merged = np.empty((len(firsts), len(self._empty)), "<f8")
        merged.view("<i8")[:, 0] = starts[firsts]
        for column, (_, function) in enumerate(self._partials, 1):
            merged[:, column] = _MERGES[function].reduceat(rows[order, column], firsts)
        return owners[firsts], merged

    def _to_rows(self, events: Sequence[Event]) -> NDArray[Any]:
        """Return each event as a tile of its own."""
        spec, columns = self._spec, list(zip(*events, strict=True))
        rows = np.empty((len(events), len(self._empty)), "<f8")
        rows.view("<i8")[:, 0] = np.array(columns[HAPPENED], np.int64) // spec.tile * spec.tile
        for column, (place, function) in enumerate(self._partials, 1):
            name = spec.aggregates[place].column
            cells: Any = columns[self._places[name] if name else KNOWN]
            if function is Function.COUNT:
                cells = [None if cell is None else 1.0 for cell in cells]
            numbers = np.array(cells, float)
            counts = np.array(columns[CELLS + len(spec.types) + place], bool) & ~np.isnan(numbers)
            rows[:, column] = np.where(counts, numbers, _find_neutral(function))
        return rows

    def _accumulate(
        self, owners: NDArray[Any], rows: NDArray[Any], longest: int
    ) -> dict[str, NDArray[Any]]:
        """Return each aggregate over a row and the later rows of its key.

        The span doubles in each pass. A difference of cumulative sums would be faster, but would
        keep the rounding errors of other keys and of large values that have left a window.
        """
        found = {one: rows[:, column].copy() for column, one in enumerate(self._partials, 1)}
        for step in (2**power for power in range((longest - 1).bit_length())):
            same_key = owners[:-step] == owners[step:]
            for (_, function), cells in found.items():
                merged = _MERGES[function](cells[:-step], cells[step:])
                cells[:-step] = np.where(same_key, merged, cells[:-step])
        with np.errstate(invalid="ignore"):  # the mean of no values is NaN, which means missing
            return {
                one.name: found[place, Function.SUM] / found[place, Function.COUNT]
                if one.function is Function.MEAN
                else found[place, one.function]
                for place, one in enumerate(self._spec.aggregates)
            }

    def _pack_heads(self, states: Sequence[KeyState], totals: list[NDArray[Any]]) -> list[bytes]:
        events = [state.latest for state in states if state.latest]
        columns = [[event[place] for event in events] for place in self._latest]
        latest = [
            [(cell or "").encode() for cell in cells]
            if self._spec.types[one.column] == "string"
            else [0 if cell is None else cell for cell in cells]
            for one, cells in zip(self._spec.latest, columns, strict=True)
        ]
        times = [event[HAPPENED] for event in events] or [0] * len(states)
        missing = [[cell is None for cell in cells] for cells in columns]
        return self._layout.pack_heads(times, latest, missing, totals)


def _list_partials(aggregate: Aggregate) -> tuple[Function, ...]:
    is_mean = aggregate.function is Function.MEAN
    return (Function.SUM, Function.COUNT) if is_mean else (aggregate.function,)


def _find_neutral(function: Function) -> float:
    return 0.0 if _MERGES[function] is np.add else np.nan
