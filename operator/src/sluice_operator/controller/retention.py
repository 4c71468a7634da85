"""Reads the retention period of each namespace's ledger, without making a pass wait."""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import timedelta

from sluice_core.governance import LedgerState
from sluice_ledger.errors import LedgerError

from sluice_operator.controller.workqueue import Key

REFRESH_SECONDS = 5.0
"""The age of a result at which the next pass has it read again."""
_UNREAD = LedgerState(retention_problem="it has not been read yet")


@dataclass(slots=True)
class _Entry:
    state: LedgerState = _UNREAD
    read_at: float = float("-inf")
    """Infinite while a request is in progress."""
    readers: set[Key] = field(default_factory=set)


class RetentionCache:
    """The last known retention periods. One stays valid while its ledger is unavailable."""

    def __init__(
        self, read: Callable[[str], timedelta | None], notify: Callable[[Key], None]
    ) -> None:
        self._read, self._notify = read, notify
        self._entries: dict[str, _Entry] = {}
        self._lock = threading.Lock()

    def get(self, key: Key) -> LedgerState:
        """Return the known state, and refresh it in the background if it is old."""
        with self._lock:
            entry = self._entries.setdefault(key[0], _Entry())
            entry.readers.add(key)
            if time.monotonic() - entry.read_at > REFRESH_SECONDS:
                entry.read_at = float("inf")
                threading.Thread(
                    target=self._refresh, args=(key[0], entry), name="retention", daemon=True
                ).start()
            return entry.state

    def _refresh(self, namespace: str, entry: _Entry) -> None:
        state = before = entry.state
        try:
            state = LedgerState(retention=self._read(namespace))
        except (LedgerError, OSError) as error:
            state = (
                LedgerState(retention_problem=str(error)) if before.retention_problem else before
            )
        finally:
            with self._lock:
                entry.state, entry.read_at = state, time.monotonic()
                readers, entry.readers = (
                    (entry.readers, set()) if state != before else ((), entry.readers)
                )
        for key in readers:
            self._notify(key)
