"""Summaries that wait for the ledger, in bounded memory however long it is away."""

import threading
from itertools import pairwise
from typing import NamedTuple
from uuid import uuid4

from sluice_package.summary import Summary

MAX_SUMMARIES = 256
"""After a day without the ledger, each covers about six minutes."""
MERGE_SECONDS = 1.0
"""Summaries that wait, and span less together, become one."""


class OutgoingSummary(NamedTuple):
    """A summary with the id by which the ledger knows a repetition."""

    summary_id: str
    summary: Summary


class SummaryQueue:
    """First in, first out; when it is full, the neighbours that span the least time become one.

    The summary that was handed out is never merged: the ledger may have kept it and the answer got
    lost, so it goes again as it was, under the same id.
    """

    def __init__(self) -> None:
        self._outgoing: OutgoingSummary | None = None
        self._waiting: list[Summary] = []
        self._lock = threading.Lock()

    def add(self, summary: Summary) -> None:
        """Append one; no count is lost."""
        with self._lock:
            waiting = self._waiting
            if waiting and abs(summary.end - waiting[-1].start) < MERGE_SECONDS:
                summary = waiting.pop().merge(summary)
            waiting.append(summary)
            if len(waiting) > MAX_SUMMARIES:
                spans = [abs(later.end - earlier.start) for earlier, later in pairwise(waiting)]
                at = spans.index(min(spans))
                waiting[at : at + 2] = [waiting[at].merge(waiting[at + 1])]

    def peek(self) -> OutgoingSummary | None:
        """The oldest; the same until it is acknowledged."""
        with self._lock:
            if self._outgoing is None and self._waiting:
                self._outgoing = OutgoingSummary(uuid4().hex, self._waiting.pop(0))
            return self._outgoing

    def acknowledge(self) -> None:
        """Forget the one that `peek` has handed out."""
        with self._lock:
            self._outgoing = None

    def clear(self) -> int:
        """Forget all, and return how many rows they had counted."""
        with self._lock:
            lost = self._waiting + ([self._outgoing.summary] if self._outgoing else [])
            self._outgoing, self._waiting = None, []
        return sum(one.rows + one.refused for one in lost)
