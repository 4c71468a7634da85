"""Makes requests wait, so that together they stay within the server's memory."""

import asyncio
from http import HTTPStatus
from typing import Self

from sluice_serving.errors import HttpError

WAIT_SECONDS = 120.0


class MemoryBudget:
    """A number of bytes that requests share. Use it only from the event loop.

    One request at a time may exceed the budget. Requests that each hold a part of it therefore
    cannot block each other forever, and a request can be larger than the whole budget.
    """

    def __init__(self, size: int, status: HTTPStatus) -> None:
        """`status` ends a request that has waited too long."""
        self.free = size
        self.status = status
        self.overdraft = asyncio.Lock()


class Share:
    """The part of a budget that one request holds until the end of a `with` block."""

    def __init__(self, budget: MemoryBudget) -> None:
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
            try:
                async with asyncio.timeout(WAIT_SECONDS):
                    await budget.overdraft.acquire()
            except TimeoutError:
                line = f"the request waited {WAIT_SECONDS:g} s for earlier ones; try again later"
                raise HttpError(budget.status, line) from None
            if size > budget.free:
                self._has_overdraft = True
                return
            budget.overdraft.release()
        budget.free -= size
        self._size += size
