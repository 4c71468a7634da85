"""A buffer of requests that are summarized together."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from itertools import chain
from math import inf
from typing import Any

import numpy as np
from sluice_ledger.recorded_inputs import list_subjects
from sluice_package.portable.columns import Columns, join_columns
from sluice_package.reference import Reference
from sluice_package.summary import People, Summary, summarize

from sluice_serving.column_parser import Array
from sluice_serving.input_recorder import list_people
from sluice_serving.recorder import AnsweredRequest
from sluice_serving.served_features import ServedFeatures


class TrafficBatch:
    """Collects requests at very little cost. Add all of them before reading the batch."""

    def __init__(self) -> None:
        self.requests: list[AnsweredRequest] = []
        self.rows = 0
        """The number of predicted and rejected rows."""
        self.values = 0
        """The number of input values held in memory."""
        self._columns: list[Columns] = []
        self._keys: list[Mapping[str, Sequence[Any]]] = []
        self._refused = 0
        self._refused_columns = Counter[str]()
        self._start, self._end = inf, -inf

    def add_answered(
        self, answered: AnsweredRequest, columns: Columns, features: ServedFeatures | None = None
    ) -> None:
        """Add a completed request with its inputs."""
        rows = len(answered.answer.predictions)
        self.requests.append(answered)
        self._columns.append(columns)
        self._keys.append(features.keys if features else {})
        self.values += rows * len(columns)
        self._extend(rows, answered.at)

    def add_refused(self, rows: int, columns: Iterable[str], at: float) -> None:
        """Count the rows of a request that violated the contract in these columns."""
        self._refused += rows
        self._refused_columns.update(dict.fromkeys(columns, rows))
        self._extend(rows, at)

    @cached_property
    def inputs(self) -> Columns:
        """The inputs of all predicted rows. The batch must have at least one."""
        return join_columns(self._columns, self._columns[0].keys())

    @cached_property
    def confidences(self) -> Array | None:
        """The confidences of all predicted rows, or None if the model has none."""
        values = chain.from_iterable(one.answer.confidences or () for one in self.requests)
        confidences = np.fromiter(values, np.float64)
        return confidences if confidences.size else None

    def summarize(self, reference: Reference) -> Summary:
        """Return the summary of all rows."""
        refused = Summary(
            start=self._start,
            end=self._end,
            refused=self._refused,
            refused_columns=self._refused_columns,
        )
        if not self.requests:
            return refused
        values = chain.from_iterable(one.answer.predictions for one in self.requests)
        predictions = np.fromiter(values, object)
        people = self._list_people()
        return refused.merge(
            summarize(reference, self.inputs, predictions, self.confidences, people=people)
        )

    def _list_people(self) -> People:
        """Return everything by which a row can be erased: its user, subjects and view keys."""
        people = list_subjects(*list_people(self.requests, slice(None)), ())
        for name in set[str]().union(*self._keys):
            cells = (
                keys.get(name, [None] * len(one.answer.predictions))
                for keys, one in zip(self._keys, self.requests, strict=True)
            )
            people.append([*chain.from_iterable(cells)])
        return people

    def _extend(self, rows: int, at: float) -> None:
        self.rows += rows
        self._start, self._end = min(self._start, at), max(self._end, at)
