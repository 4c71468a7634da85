"""Records when history was replayed, so that its labels count as the days that they cover."""

from collections.abc import Iterable
from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_core.api.modelmonitor import Measurement
from sluice_package.event_times import find_event_period
from sluice_package.shares import Floats
from sluice_package.summary import Summary

from sluice_monitor.arrays import Array
from sluice_monitor.performance.history import History, to_datetime

START, END, ROWS, SECONDS, EVENT_END = range(5)
"""Columns: arrival times, rows, the event time that they cover, and where that time ends."""
MAX_PARTS: Final = 200


class Replays(BaseModel):
    """Parts of replays, oldest first."""

    model_config = ConfigDict(frozen=True)

    table: Array = np.zeros((0, 5))

    def add(self, summary: Summary, seconds: float) -> "Replays":
        """Add a summary of replayed rows. One that covers no new time joins the previous part."""
        if (period := find_event_period(summary.event_times)) is None:
            return self
        part = [summary.start, summary.end, summary.rows, seconds, period.last]
        table = np.vstack([self.table, part])
        if not seconds and len(self.table):
            table = _merge_with_next(table, len(table) - 2)
        elif len(table) > MAX_PARTS:
            table = _merge_with_next(table, int(np.argmin(table[1:, END] - table[:-1, START])))
        return Replays(table=table)

    def includes(self, summary: Summary) -> bool:
        """Return whether the summary ends within the latest part."""
        return any(one[START] <= summary.end <= one[END] for one in self.table[-1:])

    def compute_sums(self, labels: History) -> Floats:
        """Return the replayed labels of each window, and the event time that they represent.

        Shapes: result: (windows, 2).
        """
        overlaps = self._find_overlaps(labels.starts, labels.ends)
        rows, seconds = (overlaps @ self.table[:, [ROWS, SECONDS]]).T
        replayed = np.minimum(labels.rows, rows)
        return np.column_stack([replayed, replayed * seconds / np.maximum(rows, 1)])

    def add_event_times(self, points: Iterable[Measurement]) -> tuple[Measurement, ...]:
        """Give the points that end within a replay the event time that it had reached."""
        return tuple(map(self._add_event_time, points))

    def _add_event_time(self, point: Measurement) -> Measurement:
        # the time of a point is rounded down to the second
        second = np.array([point.at.timestamp() if point.at else -1])
        parts = self.table[self._find_overlaps(second, second + 1)[0]]
        if not len(parts):
            return point
        return point.model_copy(update={"event_time": to_datetime(parts[-1, EVENT_END])})

    def _find_overlaps(self, starts: Floats, ends: Floats) -> np.ndarray:
        table = self.table
        return np.asarray((table[:, START] <= ends[:, None]) & (table[:, END] >= starts[:, None]))


def _merge_with_next(table: Floats, place: int) -> Floats:
    pair, merged = table[place : place + 2], np.delete(table, place, axis=0)
    merged[place, [START, END]] = pair[:, START].min(), pair[:, END].max()
    merged[place, [ROWS, SECONDS]] = pair[:, [ROWS, SECONDS]].sum(axis=0)
    return merged
