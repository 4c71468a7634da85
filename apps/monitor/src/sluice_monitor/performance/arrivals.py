"""Tracks how many rows were predicted together, to match late labels to their batch."""

from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_package.shares import Floats
from sluice_package.summary import Summary

from sluice_monitor.arrays import Array
from sluice_monitor.performance.history import MIN_ROWS, History

END, ROWS, PACE = range(3)
"""Column indexes. `PACE` is the number of seconds that one row represents."""
MAX_ARRIVALS: Final = 200


class Arrivals(BaseModel):
    """Summaries, oldest first. The smallest are merged first, so a batch stays separate."""

    model_config = ConfigDict(frozen=True)

    table: Array = np.zeros((0, 3))

    def add(self, summary: Summary, since: float) -> "Arrivals":
        """Add a non-empty summary, and drop the summaries before `since`."""
        pace = max(summary.end - (summary.start or summary.end), 0) / summary.rows
        kept = self.table[self.table[:, END] >= since]
        table = np.vstack([kept, [summary.end, summary.rows, pace]])
        table = table[np.argsort(table[:, END], kind="stable")]
        larger = np.maximum(table[1:, ROWS], table[:-1, ROWS])
        if len(table) > MAX_ARRIVALS or (larger < MIN_ROWS).any():
            first = larger.argmin()
            table[first + 1, ROWS] += table[first, ROWS]
            table = np.delete(table, first, axis=0)
        return Arrivals(table=table)

    def find_paces(self, times: Floats) -> Floats:
        """Return the pace for each time that is the end of a batch, and 0 for other times."""
        paces = dict(self.table[:, [END, PACE]].tolist())
        return np.array([paces.get(time, 0.0) for time in times.tolist()])

    def compute_shares(self, windows: History, rows: Floats) -> Floats:
        """Return the rows' share of the predictions in each window, or 0 if there are few."""
        first = np.searchsorted(self.table[:, END], windows.starts)
        last = np.searchsorted(self.table[:, END], windows.ends)
        # windows that have a summary in common are grouped
        is_apart = last[1:] < first[:-1]
        is_newest, is_oldest = np.append(True, is_apart), np.append(is_apart, True)
        before = np.cumsum([0, *self.table[:, ROWS], np.inf])
        answered = before[last[is_newest] + 1] - before[first[is_oldest]]
        groups = np.cumsum(is_newest) - 1
        return np.asarray((np.bincount(groups, rows) / answered * (answered >= MIN_ROWS))[groups])
