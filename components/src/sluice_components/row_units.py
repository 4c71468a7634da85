"""The times and groups of labelled rows, which decide how much independent evidence they are."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
from numpy.typing import NDArray

from sluice_components.cell_hashes import Hashes, RowHasher
from sluice_components.table.local_times import OFFSETS_KEY, find_offsets


@dataclass(frozen=True, slots=True)
class RowUnits:
    """The time and group of each row, or None where the table has no such column."""

    times: NDArray[np.float64] | None = None
    """Seconds since 1970, or NaN."""
    groups: Hashes | None = None
    """0 for a row without a group."""
    segments: Mapping[str, NDArray[Any]] = field(default_factory=dict)
    """Each row's segment, by column."""
    weights: NDArray[np.float64] | None = None

    def at(self, rows: NDArray[Any]) -> "RowUnits":
        """Return the units of some rows, selected by mask or position."""
        return RowUnits(
            None if self.times is None else self.times[rows],
            None if self.groups is None else self.groups[rows],
            {name: values[rows] for name, values in self.segments.items()},
            None if self.weights is None else self.weights[rows],
        )

    def to_local(self, timezone: str | None, cells: pa.ChunkedArray | None = None) -> "RowUnits":
        """Return the units in local time, so that the judge's days begin at local midnight.

        Args:
            timezone: The source's zone.
            cells: The time column as it was written, whose own zone or offsets take precedence.
        """
        if self.times is None:
            return self
        cells = pa.chunked_array([], pa.null()) if cells is None else cells
        return replace(self, times=self.times + find_offsets(cells, self.times, timezone))


def read_units(frame: pd.DataFrame, time: str | None, group: Sequence[str]) -> RowUnits:
    """Read a timestamp column and the columns that together identify a group."""
    times = groups = None
    if time and time in frame and frame[time].dtype.kind == "M":
        times = np.floor(RowHasher.from_frame(frame[[time]]).read_seconds(time))
    if group and all(name in frame for name in group):
        groups = RowHasher.from_frame(frame[list(group)]).hash_keys(group)
    return RowUnits(times, groups)


def localize(units: RowUnits, frame: pd.DataFrame, time: str | None, zone: str | None) -> RowUnits:
    """Return an ingested table's units in the source's zone, or else at its cells' offset."""
    if zone or units.times is None:
        return units.to_local(zone)
    return replace(units, times=units.times + frame.attrs.get(OFFSETS_KEY, {}).get(time, 0.0))
