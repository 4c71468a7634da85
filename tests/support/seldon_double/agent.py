"""The agent in front of a model server, which renames, reloads, retries and counts like Seldon's.

All agents of a double share one event loop in one thread.
"""

import asyncio
import contextlib
import re
import threading
import time
import uuid
from collections.abc import Coroutine
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any, Self, TypeVar

from aiohttp import ClientError, web
from sluice_operator.backend.local.free_ports import PortPool

from support.seldon_double.agent_metric import AgentMetrics
from support.seldon_double.backend import Answer, Backend, LoadError, Request
from support.seldon_double.envoy_table import Address
from support.seldon_double.release import Release

MODEL_HEADER = "seldon-model"
INTERNAL_HEADER = "seldon-internal-model"
REQUEST_ID = "x-request-id"
REPEATED = {400, 404}
OWN_HOST = "0.0.0.0:9000"
GRACE_SECONDS = 0.1
MAX_CONNECTIONS = 20
"""To the model server, for all of its models together."""
NAME_IN_PATH = re.compile(r"(/v2/models/)[\w-]+(/versions/\w+)?")

T = TypeVar("T")
Replica = tuple[str, int]
"""The name of a Server, and the number of one of its Pods."""


class Host:
    """The thread in which all agents run."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True, name="agents")
        self._thread.start()

    def submit(self, work: Coroutine[Any, Any, T]) -> "Future[T]":
        """Start a coroutine in that thread."""
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def close(self) -> None:
        """Stop the thread, and cancel its pending work."""
        self.submit(_cancel_all()).result(10)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()


@dataclass(frozen=True, slots=True, kw_only=True)
class Doors:
    """Where an agent listens."""

    host: str
    requests: int
    metrics: int

    @classmethod
    def here(cls, pool: PortPool) -> Self:
        """Listen on loopback only."""
        return cls(host="127.0.0.1", requests=pool.acquire(), metrics=pool.acquire())


class Agent:
    """One server replica: where Envoy sends requests, and what counts them."""

    def __init__(self, replica: Replica, release: Release, backend: Backend, doors: Doors) -> None:
        self.replica = replica
        self.backend = backend
        self._doors = doors
        self._release = release
        self._metrics = AgentMetrics(*replica)
        self._sources: dict[str, tuple[str, dict[str, str]]] = {}
        self._runners: list[web.AppRunner] = []
        self._connections = asyncio.Semaphore(MAX_CONNECTIONS)

    @property
    def address(self) -> Address:
        """The address for Envoy."""
        return self._doors.host, self._doors.requests

    @property
    def metrics_url(self) -> str:
        """The URL for Prometheus."""
        return f"http://{self._doors.host}:{self._doors.metrics}/metrics"

    def exposition(self) -> str:
        """What Prometheus scrapes from it."""
        return self._metrics.exposition().decode()

    async def start(self) -> None:
        """Listen."""
        await self.listen(self._doors.requests, self._handle)
        await self.listen(self._doors.metrics, self._expose)

    async def load(self, internal: str, uri: str, parameters: dict[str, str]) -> None:
        """Load a model.

        Raises:
            LoadError: The model server failed to load it.
        """
        await self.backend.load(internal, uri, parameters)
        self._sources[internal] = (uri, parameters)
        self._metrics.hold(internal, loaded=True)

    async def unload(self, internal: str) -> None:
        """Unload a model, after the requests sent before its route was removed have completed."""
        await asyncio.sleep(GRACE_SECONDS)
        self._sources.pop(internal, None)
        await self.backend.unload(internal)
        self._metrics.hold(internal, loaded=False)

    async def close(self) -> None:
        """Close the connections, and stop the model server."""
        for runner in self._runners:
            await runner.cleanup()
        await self.backend.close()

    async def listen(self, port: int, handler: Any) -> None:
        """Serve another port with a handler."""
        application = web.Application(client_max_size=64 * 1024**2)
        application.router.add_route("*", "/{path:.*}", handler)
        cancels = port == self._doors.requests  # a request whose client has left is not counted
        runner = web.AppRunner(
            application, access_log=None, shutdown_timeout=1, handler_cancellation=cancels
        )
        await runner.setup()
        await web.TCPSite(runner, self._doors.host, port).start()
        self._runners.append(runner)

    async def _handle(self, asked: web.Request) -> web.Response:
        started = time.perf_counter()
        try:
            answer = await self._answer(asked)
        except ClientError:  # its model server is dead, which no model counter records
            answer = Answer(status=502, body=b"")
        seconds = time.perf_counter() - started
        self._metrics.observe(asked.method.lower(), answer.status, seconds)
        headers = {**answer.headers}
        headers.setdefault(REQUEST_ID, asked.headers.get(REQUEST_ID) or uuid.uuid4().hex)
        return web.Response(status=answer.status, body=answer.body, headers=headers)

    async def _answer(self, asked: web.Request) -> Answer:
        internal = asked.headers.get(INTERNAL_HEADER, "")
        body = await asked.read()
        started = time.perf_counter()
        if internal and internal not in self._sources:
            answer = Answer(status=404, body=b"404 page not found\n")
        elif self._release.needs_infer_path and "/infer" not in asked.path:
            return Answer(status=400, body=b"Failed to get path termination for request")
        else:
            async with self._connections:
                answer = await self._asked_twice(internal, _renamed(asked, internal, body))
        if internal:
            label = self._label(asked, internal)
            self._metrics.count(label, internal, answer.status, time.perf_counter() - started)
        return answer

    async def _asked_twice(self, internal: str, request: Request) -> Answer:
        """A rejection may mean that the server has lost the model, so load it and retry."""
        answer = await self.backend.ask(request)
        if answer.status in REPEATED and internal in self._sources:
            with contextlib.suppress(LoadError):
                await self.backend.load(internal, *self._sources[internal])
            answer = await self.backend.ask(request)
        return answer

    def _label(self, asked: web.Request, internal: str) -> str:
        if self._release.label_is_route:
            return asked.headers.get(MODEL_HEADER, "")
        return internal.rpartition("_")[0]

    async def _expose(self, asked: web.Request) -> web.Response:
        return web.Response(body=self._metrics.exposition(), content_type="text/plain")


def _renamed(asked: web.Request, internal: str, body: bytes) -> Request:
    """The request as the model server receives it, with its own host instead of the client's."""
    path = asked.path_qs
    if internal:
        path = NAME_IN_PATH.sub(rf"\g<1>{internal}", path, count=1)
    headers = {name.lower(): value for name, value in asked.headers.items()} | {"host": OWN_HOST}
    return Request(method=asked.method, path=path, headers=headers, body=body)


async def _cancel_all() -> None:
    others = [task for task in asyncio.all_tasks() if task is not asyncio.current_task()]
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)
