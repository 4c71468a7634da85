"""A pair log in memory, for rows whose predictions and labels are known in advance."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial

import numpy as np
from sluice_core.errors import SpecError
from sluice_core.types import GateQuery, Window

from sluice_operator.judge.e_values import FloatArray
from sluice_operator.judge.pairs.reader import read_window
from sluice_operator.judge.pairs.rows import PairPage, Places, Values


@dataclass(frozen=True, slots=True, kw_only=True)
class SimulatedPairs:
    """Rows that both revisions predict. Types and shapes are those of `PairPage`."""

    times: Places
    """When each row is predicted, in ascending seconds."""
    predictions: Values
    confidences: FloatArray
    labels: Values
    delays: FloatArray
    """Seconds until each label arrives. Infinite if it never does."""
    provisional: Values | None = None
    """Labels that arrive with the prediction, until `labels` correct them."""
    segments: Mapping[str, Values] = field(default_factory=dict)
    users: Places | None = None


class SimulatedPairLog:
    """Reveals pairs and their labels as time passes. A position is a time in seconds."""

    def __init__(self, pairs: SimulatedPairs) -> None:
        self._pairs = pairs
        self._missing = np.nan if pairs.labels.dtype.kind == "f" else ""
        first = self._missing if pairs.provisional is None else pairs.provisional
        self._first = np.where(pairs.delays == 0, pairs.labels, first)
        late = np.flatnonzero(np.isfinite(pairs.delays) & (self._first != pairs.labels))
        arrivals = pairs.times[late] + pairs.delays[late]
        order = np.argsort(arrivals, kind="stable")
        self._late, self._arrivals = late[order], arrivals[order]
        self._count = len(pairs.times)

    def stop(self, now: int) -> None:
        """End the shadow. Labels for its pairs continue to arrive."""
        self._count = self.count_pairs(now)

    def count_pairs(self, now: int) -> int:
        """Return the number of pairs before a time."""
        return min(int(self._pairs.times.searchsorted(now)), self._count)

    def window(self, query: GateQuery, now: int) -> Window:
        """Return the window of a gate that is judged on a tally."""
        try:
            return read_window(partial(self._read, now=now, columns=query.by), now, query)
        except SpecError as error:
            return query.no_data(str(error))

    def _read(self, cursor: int, since: int, now: int, columns: tuple[str, ...]) -> PairPage:
        pairs = self._pairs
        new = np.arange(self.count_pairs(cursor), self.count_pairs(now))
        late = self._late[slice(*self._arrivals.searchsorted((cursor, now)))]
        late = late[(late >= self.count_pairs(since)) & (late < self._count)]
        rows = np.concatenate((new, late))
        is_new = np.arange(len(rows)) < len(new)
        return PairPage(
            cursor=now,
            now=now,
            times=pairs.times[rows],
            delays=np.where(is_new, 0, pairs.delays[rows]).astype(np.intp),
            is_new=is_new,
            predictions=pairs.predictions.take(rows, axis=1),
            confidences=pairs.confidences.take(rows, axis=1),
            previous_labels=np.where(is_new, self._missing, self._first[rows]),
            labels=np.where(is_new, self._first[rows], pairs.labels[rows]),
            segments={name: one[rows] for name, one in pairs.segments.items() if name in columns},
            users=None if pairs.users is None else pairs.users[rows],
        )
