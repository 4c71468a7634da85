"""Keeps a candidate from holding the connections that stable needs.

The agent of Seldon Core 2 has 20 HTTP connections for all models of a Pod, and further requests
wait inside it. When they run short, a candidate's requests yield in one of two ways:

- A mirrored request gets an early response, which Envoy discards. The model still handles it in its
  own queue, so the gates see what they would see without the agent.
- Any other request fails, but only if the candidate is much slower than stable.

Source: scheduler/pkg/util/constants.go and scheduler/pkg/agent/rproxy.go of Seldon Core 2.6.0.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from http import HTTPStatus
from statistics import median

from sluice_serving.errors import HttpError
from sluice_serving.request_id import MODEL_HEADER, REQUEST_ID_HEADER
from sluice_serving.settings import parse_model_name

CANDIDATE_HEADER = "x-sluice-candidate"
"""The gateway's `REVISION=WEIGHT`. It can be a few seconds behind Seldon's routes."""
CROWDED = 12
"""The number of connections in use from which a candidate yields."""
SLOWER = 3
"""How many times slower than stable a candidate must be before its requests fail."""
PATIENCE_SECONDS = 0.25
STALLED_SECONDS = 1.0
"""After this wait, a shadow also yields if stable got the original request in another Pod."""
HUNG_SECONDS = 3.0
MIN_SAMPLES = 5
RECENT_SECONDS = 30.0


class Yield(Enum):
    """How a request gives up its connection."""

    DETACH = auto()
    FAIL = auto()


@dataclass(slots=True, eq=False)
class _Revision:
    deployment: str
    name: str
    held: dict["Connection", float] = field(default_factory=dict)
    """The arrival time of each request that holds a connection, oldest first."""
    seconds: deque[float] = field(default_factory=lambda: deque(maxlen=256))
    """The time of each recent request, divided by its place in the queue."""
    arrived_at: float = 0.0
    request_ids: deque[str] = field(default_factory=lambda: deque(maxlen=256))
    """The latest ones. A request whose ID stable has too is a copy."""


@dataclass(frozen=True, slots=True, eq=False)
class Connection:
    """One request from the agent."""

    revision: _Revision
    place: int
    """Its position in the revision's queue on arrival, from 1."""
    may_yield: bool
    request_id: str
    is_shadow: bool


class AgentConnections:
    """The connections of one process. Use it only from the event loop."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._revisions: dict[str, _Revision] = {}
        self._held = 0
        self.stable: dict[str, str] = {}
        """The revision of each deployment's entry Model, for requests that bypass the gateway."""

    def open(self, headers: Mapping[str, str]) -> Connection:
        """Register a request that has `MODEL_HEADER`."""
        own = self._find_revision(headers[MODEL_HEADER])
        sibling = self._find_sibling(own)
        own.arrived_at = self._clock()
        if request_id := headers.get(REQUEST_ID_HEADER, ""):
            own.request_ids.append(request_id)
        candidate, _, weight = headers.get(CANDIDATE_HEADER, "").partition("=")
        if not candidate and sibling and sibling.arrived_at > own.arrived_at - STALLED_SECONDS:
            is_stable = own.name in {own.deployment, self.stable.get(own.deployment)}
            candidate = "" if is_stable else own.name
        may_yield = candidate == own.name and weight != "100" and self._held >= CROWDED
        connection = Connection(
            own, len(own.held) + 1, may_yield, request_id, is_shadow=weight == "0"
        )
        own.held[connection] = own.arrived_at
        self._held += 1
        return connection

    def close(self, connection: Connection, *, has_yielded: bool = False) -> None:
        """Note that a request has its response. Safe to repeat."""
        own = connection.revision
        if (arrived_at := own.held.pop(connection, None)) is not None:
            self._held -= 1
            if not has_yielded:  # an early response would make the model seem fast
                own.seconds.append((self._clock() - arrived_at) / connection.place)

    def decide(self, connection: Connection, *, can_detach: bool) -> Yield | None:
        """Return how an open request must yield now, if at all."""
        own, now = connection.revision, self._clock()
        if not connection.may_yield or self._held <= CROWDED:
            return None
        stable, waited = self._find_sibling(own), _find_wait(own, now)
        is_copy = stable is not None and connection.request_id in stable.request_ids
        is_blocking = waited > STALLED_SECONDS and any(self._list_others(own))
        if connection.is_shadow and can_detach and (is_copy or is_blocking):
            return Yield.DETACH
        if len(own.held) <= CROWDED // 2 or waited <= PATIENCE_SECONDS:
            return None
        if stable is None:  # without a comparison, a large request may need this long
            return Yield.FAIL if is_blocking and can_detach and waited > HUNG_SECONDS else None
        return Yield.FAIL if _is_slower(own, stable, now) else None

    async def serve(
        self,
        headers: Mapping[str, str],
        handle: Callable[[], Awaitable[None]],
        detach: Callable[[], Awaitable[None]] | None,
    ) -> None:
        """Handle a request. `detach` responds early, and is None if the body is too large to keep.

        Raises:
            HttpError: The request has yielded by failing.
        """
        connection = self.open(headers)
        try:
            await (
                self._supervise(connection, handle, detach) if connection.may_yield else handle()
            )
        finally:
            self.close(connection)

    async def _supervise(
        self,
        connection: Connection,
        handle: Callable[[], Awaitable[None]],
        detach: Callable[[], Awaitable[None]] | None,
    ) -> None:
        task = asyncio.ensure_future(handle())
        while not (verdict := self.decide(connection, can_detach=detach is not None)):
            if (await asyncio.wait([task], timeout=PATIENCE_SECONDS / 2))[0]:
                return task.result()
        self.close(connection, has_yielded=True)
        if verdict is Yield.DETACH and detach:
            await detach()
            return await task
        task.cancel()
        await asyncio.wait([task])
        raise HttpError(
            HTTPStatus.SERVICE_UNAVAILABLE,
            f"{connection.revision.name}: the candidate cannot keep up; try again later",
        )

    def _find_revision(self, model: str) -> _Revision:
        if (known := self._revisions.get(model)) is None:
            since = self._clock() - RECENT_SECONDS
            self._revisions = {
                name: one
                for name, one in self._revisions.items()
                if one.held or one.arrived_at > since
            }
            names = parse_model_name(model)
            known = _Revision(names.get("deployment", ""), names.get("revision", ""))
            self._revisions[model] = known
        return known

    def _list_others(self, own: _Revision) -> Iterator[_Revision]:
        since = self._clock() - RECENT_SECONDS
        return (
            one
            for one in self._revisions.values()
            if one.name != own.name and one.arrived_at > since
        )

    def _find_sibling(self, own: _Revision) -> _Revision | None:
        siblings = (one for one in self._list_others(own) if one.deployment == own.deployment)
        return max(siblings, key=lambda one: one.arrived_at, default=None)


def _is_slower(own: _Revision, stable: _Revision, now: float) -> bool:
    """Return whether the candidate hangs or is usually slow. Stable has slow requests too."""
    longest = max((_find_wait(stable, now), *stable.seconds))
    if _find_wait(own, now) > max(HUNG_SECONDS, SLOWER * longest):
        return True
    has_samples = min(len(own.seconds), len(stable.seconds)) >= MIN_SAMPLES
    return has_samples and median(own.seconds) > SLOWER * median(stable.seconds)


def _find_wait(revision: _Revision, now: float) -> float:
    return now - next(iter(revision.held.values()), now)


CONNECTIONS = AgentConnections()
