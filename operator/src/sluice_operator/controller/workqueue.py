"""A deduplicating delay queue of deployments to reconcile, each by one worker at a time."""

import heapq
import threading
import time
from collections.abc import Callable, Iterable
from itertools import islice
from math import inf

Key = tuple[str, str]
"""Namespace and name of a ModelDeployment."""

MAX_SUSPECTED = 20
"""How many deployments the failures in one fetch can prioritize."""
MORE_PER_ROLLBACK = 2
"""How many more deployments are prioritized for each rollback that starts."""


class WorkQueue:
    """A thread-safe queue of keys, each with a due time.

    A key that is added while a worker holds it is requeued when the worker is done, so two workers
    never hold the same deployment. The earliest due time wins.

    Units: times are seconds of `clock`, which must be monotonic.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._heap: list[tuple[float, Key]] = []
        self._due: dict[Key, float] = {}
        self._held: dict[Key, bool] = {}
        """The keys that workers hold, and whether each had priority."""
        self._again: dict[Key, float] = {}
        self._first: dict[Key, None] = {}
        """The priority keys, in the order in which they were added."""
        lock = threading.RLock()
        self._changed = threading.Condition(lock)
        self._calm = threading.Condition(lock)
        self._closed = False

    def add(self, key: Key, delay_seconds: float = 0.0) -> None:
        """Schedule the key after a delay, unless it is already due earlier."""
        with self._changed:
            self._schedule(key, self._clock() + delay_seconds)

    def add_first(self, key: Key) -> None:
        """Schedule the key ahead of all others, even those that are overdue."""
        with self._changed:
            self._first.setdefault(key)
            self._schedule(key, self._clock())

    def wait_until_calm(self, timeout_seconds: float) -> bool:
        """Wait until no priority key is queued or held. Return False on a timeout."""
        with self._changed:
            return self._calm.wait_for(lambda: self._closed or self._is_calm, timeout_seconds)

    def make_all_due(self) -> None:
        """Make all queued keys due now."""
        with self._changed:
            for key in tuple(self._due):
                self._schedule(key, self._clock())

    def take(self, timeout_seconds: float | None = None) -> Key | None:
        """Return the next due key and hold it until `done`. Return None on timeout or close."""
        end = None if timeout_seconds is None else self._clock() + timeout_seconds
        with self._changed:
            while not self._closed:
                if (key := self._pop()) is not None:
                    return key
                now = self._clock()
                if end is not None and now >= end:
                    return None
                moments = [m for m in (end, self._heap[0][0] if self._heap else None) if m]
                self._changed.wait(max(min(moments) - now, 0) if moments else None)
        return None

    def done(self, key: Key) -> None:
        """Release a key that a worker holds."""
        with self._changed:
            self._held.pop(key, None)
            if (due := self._again.pop(key, None)) is not None:
                self._schedule(key, due)
            self._tell_calm()

    def forget(self, key: Key) -> None:
        """Remove a key from the queue."""
        with self._changed:
            self._due.pop(key, None)
            self._again.pop(key, None)
            self._first.pop(key, None)
            self._tell_calm()

    def close(self) -> None:
        """Close the queue, so that `take` returns None to all workers."""
        with self._changed:
            self._closed = True
            self._changed.notify_all()
            self._calm.notify_all()

    def clear(self) -> None:
        """Remove all keys. Keys that workers hold are not requeued."""
        with self._changed:
            self._heap.clear()
            self._due.clear()
            self._again.clear()
            self._first.clear()
            self._tell_calm()

    def __len__(self) -> int:
        with self._changed:
            return len(self._due)

    @property
    def oldest_seconds(self) -> float:
        """How long the most overdue key has waited for a worker, or 0 if none is overdue."""
        with self._changed:
            return max(self._clock() - min(self._due.values(), default=self._clock()), 0.0)

    @property
    def _is_calm(self) -> bool:
        return not self._first and not any(self._held.values())

    def _tell_calm(self) -> None:
        if self._is_calm:
            self._calm.notify_all()

    def _schedule(self, key: Key, due: float) -> None:
        waiting = self._again if key in self._held else self._due
        if due >= waiting.get(key, inf):
            return
        waiting[key] = due
        if waiting is self._due:
            heapq.heappush(self._heap, (due, key))
            self._changed.notify()

    def _pop(self) -> Key | None:
        """Hold and return the first due key, discarding superseded heap entries."""
        key = next((key for key in self._first if key not in self._held), None)
        if key is not None:
            del self._first[key], self._due[key]
            self._held[key] = True
            return key
        while self._heap and self._heap[0][0] <= self._clock():
            due, key = heapq.heappop(self._heap)
            if self._due.get(key) == due:
                del self._due[key]
                self._held[key] = False
                return key
        return None


class UrgentPasses:
    """A thread-safe queue of suspected deployments, worst first.

    A deployment is suspected if its candidate fails more often than noise explains. A few extra
    passes are cheap, even if all of the failures are noise. If some end in a rollback, the failures
    are real and more deployments are prioritized.
    """

    def __init__(self) -> None:
        self._suspected: dict[Key, None] = {}
        self._allowed = 0
        self._lock = threading.Lock()

    def suspect(self, keys: Iterable[Key]) -> None:
        """Add deployments with new failures, ahead of those that are still queued."""
        with self._lock:
            self._suspected = dict.fromkeys(keys) | self._suspected
            self._allowed = max(self._allowed, MAX_SUSPECTED)

    def confirm(self, key: Key) -> None:
        """Record that a rollback has started, which allows more urgent passes."""
        with self._lock:
            self._suspected.pop(key, None)
            self._allowed += MORE_PER_ROLLBACK

    def take(self) -> tuple[Key, ...]:
        """Remove and return the deployments to reconcile now."""
        with self._lock:
            taken = tuple(islice(self._suspected, self._allowed))
            for key in taken:
                del self._suspected[key]
            self._allowed = self._allowed - len(taken) if self._suspected else 0
            return taken
