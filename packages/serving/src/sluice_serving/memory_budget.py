"""Makes requests wait, so that together they stay within the server's memory."""

import asyncio
from http import HTTPStatus
from typing import Self

from sluice_serving.errors import HttpError

WAIT_SECONDS = 120.0
MAX_WAITING = 512
"""A waiting request can hold 256 KiB that no budget counts."""


class MemoryBudget:
    """A number of bytes that requests share. Use it only from the event loop.

    One request at a time may exceed the budget. Requests that each hold a part of it therefore
    cannot block each other forever, and a request can be larger than the whole budget.
    """

    def __init__(self, size: int, status: HTTPStatus) -> None:
        """`status` ends a request that cannot wait any longer."""
        self.free = size
        self._status = status
        self.overdraft = asyncio.Lock()
        self._waiting = 0

    async def wait_for_overdraft(self, seconds: float) -> None:
        """Acquire `overdraft`.

        Raises:
            HttpError: Too many requests are waiting, or they did not finish in time.
        """
        if self._waiting >= MAX_WAITING:
            raise HttpError(self._status, f"{self._waiting} requests are waiting; try again later")
        self._waiting += 1
        try:
            async with asyncio.timeout(seconds):
                await self.overdraft.acquire()
        except TimeoutError:
            line = f"the request waited {seconds:g} s for earlier ones; try again later"
            raise HttpError(self._status, line) from None
        finally:
            self._waiting -= 1


class Share:
    """The part of a budget that one request holds until the end of a `with` block."""

    def __init__(self, budget: MemoryBudget) -> None:
        self.wait_seconds = WAIT_SECONDS
        self._budget = budget
        self._size = 0
        self._has_overdraft = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._budget.free += self._size
        if self._has_overdraft:
            self._budget.overdraft.release()

    async def take(self, size: int) -> None:
        """Add bytes to the share, waiting for other requests if necessary.

        Raises:
            HttpError: They did not finish in time.
        """
        budget = self._budget
        if self._has_overdraft:
            return
        if size > budget.free:
            await budget.wait_for_overdraft(self.wait_seconds)
            if size > budget.free:
                self._has_overdraft = True
                return
            budget.overdraft.release()
        budget.free -= size
        self._size += size
