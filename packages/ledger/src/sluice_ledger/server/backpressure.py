"""Backpressure: requests are rejected when their bodies would exceed the memory limit."""

from collections.abc import Iterator
from contextlib import contextmanager

from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.metrics import Metrics

RETRY_SECONDS = 1


class BodyMemoryLimit:
    """A memory budget for request bodies. Use it only from the event loop."""

    def __init__(self, room_bytes: int, metrics: Metrics) -> None:
        self._room = room_bytes
        self._free = room_bytes
        self._metrics = metrics

    @contextmanager
    def reserve(self, size: int) -> Iterator[None]:
        """Reserve memory for one request body for the duration of the block.

        Raises:
            HttpError: The memory limit would be exceeded.
        """
        if size > self._free:
            raise HttpError(
                429,
                f"the ledger is overloaded ({self._room - self._free} bytes are queued for the"
                f" database) and did not store this request; retry in {RETRY_SECONDS} s",
                retry_after=RETRY_SECONDS,
                code="Overloaded",
            )
        self._free -= size
        self._metrics.waiting_bytes.set(self._room - self._free)
        try:
            yield
        finally:
            self._free += size
            self._metrics.waiting_bytes.set(self._room - self._free)
