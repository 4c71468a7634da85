"""Runs one model on uvicorn until the process is stopped."""

import asyncio
import gc
import logging
import signal
import socket
from contextlib import suppress
from pathlib import Path
from types import FrameType

import uvicorn
from sluice_base.listening import listen
from typing_extensions import override

from sluice_serving.asgi.app import ModelApp
from sluice_serving.asgi.protocol import JoiningProtocol, TimingProtocol
from sluice_serving.asgi.settings import ModelSettings, ServerSettings, read_settings
from sluice_serving.errors import SettingsError
from sluice_serving.http_response import Receive, Scope, Send
from sluice_serving.interpreter import tune_interpreter
from sluice_serving.relay.app import RelayApp
from sluice_serving.relay.model import RelayedModel
from sluice_serving.served_model import ServedModel
from sluice_serving.telemetry import trace_http

IDLE_SECONDS = 75
"""Longer than clients and proxies keep a connection, so none is closed as a request arrives."""
logger = logging.getLogger("mlserver.sluice")


class _Server(uvicorn.Server):
    """Wakes up once per second instead of ten times, which is most of an idle server's CPU."""

    def __init__(self, config: uvicorn.Config, drain_seconds: float) -> None:
        super().__init__(config)
        self._drain_seconds = drain_seconds
        self._loop, self._stopping = asyncio.get_running_loop(), asyncio.Event()

    @override
    async def main_loop(self) -> None:
        while not await self.on_tick(0):
            with suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await self._stopping.wait()

    @override
    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Let clients close their idle connections first.

        uvicorn closes them at once. That loses a request which is already on its way, because the
        gateway cannot know that the model has not seen it, and therefore does not retry it.
        """
        for listener in self.servers:
            listener.close()
        state = self.server_state
        state.default_headers = [*state.default_headers, (b"connection", b"close")]
        for connection in state.connections:
            if cycle := getattr(connection, "cycle", None):
                cycle.keep_alive = False
        deadline = self._loop.time() + self._drain_seconds
        while state.connections and self._loop.time() < deadline:  # noqa: ASYNC110 - no event
            await asyncio.sleep(0.05)
        await super().shutdown(sockets)

    @override
    def handle_exit(self, sig: int, frame: FrameType | None) -> None:
        """Stop without raising the signal again, which would skip the delivery of predictions."""
        self.force_exit = self.should_exit and sig == signal.SIGINT
        self.should_exit = True
        self._loop.call_soon_threadsafe(self._stopping.set)


async def serve(folder: Path) -> None:
    """Serve the model that the files in a folder describe. Health checks work while it loads.

    Raises:
        SettingsError: A file is invalid, or a port is unavailable.
        HttpError: The package is refused, and the setting `refusal` is not `stay`.
    """
    settings = read_settings(folder / "settings.json", ServerSettings)
    wanted = read_settings(folder / "model-settings.json", ModelSettings)
    model, served = _build_app(wanted, settings.server_name, folder)
    sockets = [_listen(settings.host, port) for port in (settings.http_port, settings.metrics_port)]
    http_port, metrics_port = (one.getsockname()[1] for one in sockets)
    apps = {
        http_port: trace_http(served, served.prediction_path),
        metrics_port: served.export_metrics,
    }

    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        await apps[scope["server"][1]](scope, receive, send)

    config = uvicorn.Config(
        app,
        http=JoiningProtocol if wanted.parameters.server else TimingProtocol,
        ws="none",
        lifespan="off",
        log_config=None,
        access_log=False,
        proxy_headers=False,
        server_header=wanted.parameters.server is None,  # a relay returns those of its server
        date_header=wanted.parameters.server is None,
        timeout_keep_alive=IDLE_SECONDS,
    )
    server = _Server(config, settings.drain_seconds)
    tune_interpreter()
    logger.info("Listening on %s, port %d, with metrics on %d", settings.host, *apps)
    with server.capture_signals():  # also while the model unloads
        serving = asyncio.create_task(server.serve(sockets))
        try:
            await model.load(folder / wanted.parameters.uri.removeprefix("file://"))
            gc.freeze()
        except BaseException:
            server.handle_exit(signal.SIGTERM, None)
            raise
        finally:
            await serving
            await model.unload()


def _build_app(wanted: ModelSettings, name: str, folder: Path) -> tuple[ServedModel, ModelApp]:
    if wanted.parameters.server is not None:
        relayed = RelayedModel(wanted, folder)
        return relayed, RelayApp(relayed, name)
    model = ServedModel(wanted.name, wanted.parameters.extra)
    return model, ModelApp(model, name, wanted.parameters.version)


def _listen(host: str, port: int) -> socket.socket:
    try:
        return listen(host, port)
    except OSError as error:
        raise SettingsError(
            f"cannot listen on {host}, port {port}: {error.strerror}",
            hint="choose another address in settings.json",
            code="PortTaken",
        ) from error
