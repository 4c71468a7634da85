"""The agent as a sidecar of MLServer and rclone: `python -m support.seldon_double.pod_agent`.

It replaces Seldon's agent in the Pod of a ServerConfig, and uses the same variables and ports.
Seldon's scheduler controls its agents over gRPC. The double's controls this one over HTTP, on a
separate port.
"""

import asyncio
import os
import signal
from pathlib import Path

import aiohttp
from aiohttp import web

from support.seldon_double.agent import Agent, Doors
from support.seldon_double.backend import LoadError
from support.seldon_double.mesh import EVERYWHERE
from support.seldon_double.ml_server import MlServerBackend
from support.seldon_double.release import RELEASES

ORDERS_PORT = 9010
REFUSED = 422
MODELS = Path("/mnt/agent/models")
RCLONE = "http://127.0.0.1:5572"
COPY_SECONDS = 140
"""Enough to copy a package on a busy machine, but less than the scheduler's timeout."""


async def main() -> None:
    """Serve until terminated."""
    backend = MlServerBackend(
        f"http://127.0.0.1:{os.environ['SELDON_SERVER_HTTP_PORT']}", MODELS, fetched
    )
    doors = Doors(
        host=EVERYWHERE,
        requests=int(os.environ["SELDON_REVERSE_PROXY_HTTP_PORT"]),
        metrics=int(os.environ["SELDON_METRICS_PORT"]),
    )
    release = RELEASES[os.environ.get("SELDON_RELEASE", "2.6.0")]
    server, _, index = os.environ["POD_NAME"].rpartition("-")
    agent = Agent((server, int(index)), release, backend, doors)
    MODELS.mkdir(parents=True, exist_ok=True)
    await agent.start()
    await agent.listen(ORDERS_PORT, Orders(agent).handle)
    await agent.listen(int(os.environ["SELDON_DRAINER_PORT"]), drained)
    over = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, over.set)
    await over.wait()
    await agent.close()


class Orders:
    """Handles the scheduler's requests."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent

    async def handle(self, asked: web.Request) -> web.Response:
        """`/load` or `/unload` a model. A failed load returns 422 with the reason as its body."""
        order = await asked.json()
        if asked.path == "/unload":
            await self._agent.unload(order["internal"])
            return web.Response()
        try:
            await self._agent.load(order["internal"], order["uri"], order["parameters"])
        except LoadError as error:
            return web.Response(status=REFUSED, text=str(error))
        return web.Response()


async def drained(_: web.Request) -> web.Response:
    """The pre-stop hook. The double detects the termination from the Pod itself."""
    return web.Response()


async def fetched(uri: str, target: Path) -> None:
    """Copy a package with rclone, using the remote that the URI begins with.

    Raises:
        LoadError: The copy failed. The message is rclone's.
    """
    remote = uri.replace("://", ":", 1)
    asked = {"srcFs": remote, "dstFs": str(target), "createEmptySrcDirs": True}
    try:
        async with (
            aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=COPY_SECONDS)) as client,
            client.post(f"{RCLONE}/sync/copy", json=asked) as answer,
        ):
            if answer.status != web.HTTPOk.status_code:
                raise LoadError(f"{uri}: rclone: {await answer.text()}")
    except (aiohttp.ClientError, TimeoutError) as error:
        raise LoadError(f"{uri}: rclone does not answer: {error!r}") from error
    if not target.is_dir() or not any(target.iterdir()):
        raise LoadError(f"{uri}: there is nothing")


if __name__ == "__main__":
    asyncio.run(main())
