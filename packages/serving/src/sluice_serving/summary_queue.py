"""A queue of summaries for the ledger, with bounded memory during outages of any length."""

import threading
from itertools import pairwise
from typing import NamedTuple
from uuid import uuid4

from sluice_package.summary import Summary

MAX_SUMMARIES = 256
"""After a one-day ledger outage, each summary covers about six minutes."""
MERGE_SECONDS = 1.0
"""Queued summaries that together span less than this are merged."""


class OutgoingSummary(NamedTuple):
    """A summary with the ID that the ledger uses to detect duplicates."""

    summary_id: str
    summary: Summary


class SummaryQueue:
    """A FIFO queue that, when full, merges the two neighbours that span the least time.

    The summary returned by `peek` is never merged. The ledger may have stored it although the
    response was lost, so it is resent unchanged with the same ID.
    """

    def __init__(self) -> None:
        self._outgoing: OutgoingSummary | None = None
        self._waiting: list[Summary] = []
        self._lock = threading.Lock()

    def add(self, summary: Summary) -> None:
        """Append a summary. Merging loses no counts."""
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
        """Return the oldest summary, which stays the same until it is acknowledged."""
        with self._lock:
            if self._outgoing is None and self._waiting:
                self._outgoing = OutgoingSummary(uuid4().hex, self._waiting.pop(0))
            return self._outgoing

    def acknowledge(self) -> None:
        """Remove the summary that `peek` returned."""
        with self._lock:
            self._outgoing = None

    def clear(self) -> int:
        """Discard all summaries, and return the number of rows that they covered."""
        with self._lock:
            lost = self._waiting + ([self._outgoing.summary] if self._outgoing else [])
            self._outgoing, self._waiting = None, []
        return sum(one.rows + one.refused for one in lost)
