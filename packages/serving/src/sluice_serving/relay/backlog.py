"""Postpones work that no response depends on.

Each request finds cold CPU caches, so the same work is much cheaper for many requests together.
"""

import asyncio
import logging
from collections.abc import Callable

from sluice_serving.trace import TraceLog

DELAY_SECONDS = 0.02
_log = TraceLog(logging.getLogger("mlserver.sluice"))


class Backlog:
    """Short tasks that run in order. Use it only from the event loop."""

    def __init__(self) -> None:
        self._tasks: list[Callable[[], None]] = []

    def add(self, task: Callable[[], None]) -> None:
        """Run a task within `DELAY_SECONDS`."""
        if not self._tasks:
            asyncio.get_running_loop().call_later(DELAY_SECONDS, self.flush)
        self._tasks.append(task)

    def flush(self) -> None:
        """Run the waiting tasks now."""
        tasks, self._tasks = self._tasks, []
        for task in tasks:
            try:
                task()
            except Exception as error:  # noqa: BLE001 - the other requests must still be recorded
                _log.note("Could not record a request", error)
