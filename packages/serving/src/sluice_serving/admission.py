"""Lets HTTP and gRPC requests wait unparsed, until there is memory for them."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from functools import cache, partial
from http import HTTPStatus
from typing import Any, Protocol, TypeAlias
from weakref import WeakValueDictionary

from sluice_serving.errors import HttpError
from sluice_serving.http_body import (
    MAX_SMALL_BYTES,
    BodyTooLargeError,
    DisconnectedError,
    decompress,
)
from sluice_serving.interpreter import release_memory
from sluice_serving.limits import read_body_limit
from sluice_serving.memory_budget import MemoryBudget, Share
from sluice_serving.metrics import Outcome

RECEIVED_AT = "sluice.received_at"
"""The key in an ASGI scope for when the last bytes reached a server that has only one model."""
ARRIVED_AT = ContextVar[float]("arrived_at")
"""The `time.perf_counter` value at which the current request's body was fully read."""
QUEUED_SECONDS = ContextVar("queued_seconds", default=0.0)
"""How long the current request waited for earlier ones of its model before it was parsed."""
PATIENCE_SECONDS = 0.1
"""After this long a wait, a request is dropped if its client has left."""
MAX_TINY_BYTES = 4 << 10
"""Even a full queue of such requests needs little memory."""
SMALL_BYTES_PER_MODEL = 2 << 20
MAX_SHARED_BYTES = 8 << 20
"""Only one larger body at a time is parsed."""
# Another model's requests can use up these budgets, so their status does not count as a failure.
RECEIVED = MemoryBudget(64 << 20, HTTPStatus.TOO_MANY_REQUESTS)
_PARSED = MemoryBudget(MAX_SHARED_BYTES, HTTPStatus.TOO_MANY_REQUESTS)
"""In bytes of JSON, which takes 6 to 25 times as much memory when it is parsed."""
_queues = WeakValueDictionary[tuple[str, bool], MemoryBudget]()
read_limit = cache(read_body_limit)
Run: TypeAlias = Callable[[], Awaitable[None]]


class Caller(Protocol):
    """The parts of admission that differ between HTTP and gRPC."""

    async def supervise(self, run: Run) -> None:
        """Run the request, from its first wait to its response."""

    async def require_client(self) -> None:
        """Raise `DisconnectedError` if the client has left."""

    async def find_judged_model(self) -> Any:
        """Return the `ServedModel` that must count the request if it ends unparsed, or None."""


async def admit(
    handle: Callable[[bytes], Awaitable[None]],
    caller: Caller,
    path: str,
    body: bytes,
    encoding: str = "",
) -> None:
    """Handle a request once there is memory for it. Set `ARRIVED_AT` first.

    A request that its own model's backlog ends before it is parsed counts as that model's failure.

    Raises:
        DisconnectedError: The client left while the request waited.
        HttpError: It cannot wait any longer, or its body is too large.
    """
    arrived_at = ARRIVED_AT.get()
    if len(body) <= MAX_TINY_BYTES and not encoding:
        run: Run = partial(handle, body)
    else:
        run = partial(_handle_in_turn, handle, caller.require_client, path, body, encoding)
    try:
        await caller.supervise(run)
    except (DisconnectedError, HttpError) as error:
        is_backlog = (
            not isinstance(error, HttpError) or error.status == HTTPStatus.SERVICE_UNAVAILABLE
        )
        if is_backlog and (service := getattr(await caller.find_judged_model(), "service", None)):
            service.metrics.count(Outcome.FAILED, time.perf_counter() - arrived_at)
        raise


async def _handle_in_turn(
    handle: Callable[[bytes], Awaitable[None]],
    check_client: Run,
    path: str,
    body: bytes,
    encoding: str,
) -> None:
    """Let a body wait as it was sent, until there is memory to decompress and parse it."""
    most = read_limit()
    body, encoding = _decompress_within(body, encoding, min(most, MAX_SMALL_BYTES))
    is_large = bool(encoding) or len(body) > MAX_SMALL_BYTES
    new = MemoryBudget(0 if is_large else SMALL_BYTES_PER_MODEL, HTTPStatus.SERVICE_UNAVAILABLE)
    with Share(_queues.setdefault((path, is_large), new)) as turn, Share(_PARSED) as parsed:
        await turn.take(len(body))
        QUEUED_SECONDS.set(time.perf_counter() - ARRIVED_AT.get())
        if encoding:
            limit = min(most, MAX_SHARED_BYTES)
            body, encoding = await asyncio.to_thread(_decompress_within, body, encoding, limit)
        if is_large:
            await parsed.take(most if encoding else len(body))
        if time.perf_counter() - ARRIVED_AT.get() > PATIENCE_SECONDS:
            await check_client()
        if encoding:
            body = await asyncio.to_thread(decompress, body, encoding, most)
        try:
            await handle(body)
        finally:
            if len(body) > MAX_SHARED_BYTES:  # runs before the next request takes its turn
                asyncio.get_running_loop().call_soon(release_memory)


def _decompress_within(body: bytes, encoding: str, most: int) -> tuple[bytes, str]:
    """Return the decoded body without an encoding, or both unchanged if it would be too large."""
    with suppress(BodyTooLargeError):
        return decompress(body, encoding, most), ""
    return body, encoding
