"""Runs the console, or only its review screen, on loopback in a thread of this process."""

import errno
import gc
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Lock, Thread
from typing import Final

import uvicorn
from fastapi import APIRouter
from sluice.errors import InvalidInputError
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.review.queue import ReviewQueue
from starlette.types import ASGIApp

from sluice_console.app import create_app
from sluice_console.login import SecretLogin
from sluice_console.rendering import load_templates
from sluice_console.screens.review import Desk, add_routes

DEFAULT_PORT: Final = 9080
_SHUTDOWN_SECONDS: Final = 2


def tune_process() -> None:
    """Shorten the first request, and those that parse a long list of objects."""
    for name in ("overview", "layout", "pager"):
        load_templates().get_template(f"console/{name}.html")
    gc.freeze()  # a full collection would scan all imported modules
    gc.set_threshold(50_000)


@contextmanager
def serve_console(target: Target, port: int | None = None) -> Iterator[str]:
    """Serve the console during the block, and yield its address, which contains the secret.

    Args:
        target: The installation to show.
        port: The port on 127.0.0.1. By default it is 9080, or a free one if that is in use.

    Raises:
        InvalidInputError: The requested port is not available.
        ClusterError: The kubeconfig is not usable.
    """
    with choose_installation(target).share_login() as shared:
        login = SecretLogin(shared)
        with serve_app(create_app(login), login.secret, port) as address:
            yield address


@contextmanager
def serve_app(app: ASGIApp, secret: str, port: int | None) -> Iterator[str]:
    """Serve an application on 127.0.0.1 during the block, and yield its address with the secret."""
    config = uvicorn.Config(
        app,
        log_config=None,
        access_log=False,  # it would contain the secret
        server_header=False,
        proxy_headers=False,
        lifespan="off",
        ws="none",
        timeout_graceful_shutdown=_SHUTDOWN_SECONDS,
    )
    server = uvicorn.Server(config)
    with _listen(port) as listener:
        thread = Thread(target=server.run, args=([listener],), name="console", daemon=True)
        address = f"http://127.0.0.1:{listener.getsockname()[1]}/?token={secret}"
        thread.start()
        try:
            yield address
        finally:
            server.should_exit = True
            thread.join(_SHUTDOWN_SECONDS + 1)


def _listen(port: int | None) -> socket.socket:
    try:
        listener = socket.create_server(("127.0.0.1", DEFAULT_PORT if port is None else port))
    except OSError as error:
        if port is None:
            return _listen(0)
        cause = "is in use" if error.errno == errno.EADDRINUSE else "is not available"
        raise InvalidInputError(
            f"port {port} {cause}; omit --port to use a free one", code="PortTaken"
        ) from None
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listener


@contextmanager
def serve_labelling(
    queue: ReviewQueue, name: str, by: str, port: int, on_saved: Callable[[str], None]
) -> Iterator[str]:
    """Serve a deployment's queue during the block, and yield the address with its secret.

    `sluice review label` serves only this screen. A labeller needs a token of the ledger, but no
    access to the deployment.

    Args:
        queue: The open queue.
        name: The name of the deployment.
        by: The name to record with each label.
        port: The port on 127.0.0.1, or 0 for a free one.
        on_saved: Receives the key of each row that gets a label.

    Raises:
        InvalidInputError: The port is not available.
    """
    lock, router = Lock(), APIRouter()
    login = SecretLogin(Target(), user=by, command="sluice review label")

    @contextmanager
    def use_queue() -> Iterator[ReviewQueue]:
        with lock:
            yield queue

    desk = Desk(name=name, open_queue=use_queue, on_saved=on_saved)
    add_routes(router, "/", lambda: desk)
    with serve_app(create_app(login, routers=[router]), login.secret, port) as address:
        yield address
