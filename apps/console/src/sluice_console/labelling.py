"""Serves only the review screen, for `sluice review label`.

A labeller needs a token of the ledger, but no access to the deployment.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Lock

from fastapi import APIRouter
from sluice.services.installation.target import Target
from sluice.services.review.queue import ReviewQueue

from sluice_console.app import create_app
from sluice_console.login import SecretLogin
from sluice_console.screens.review import Desk, add_routes
from sluice_console.server import serve_app


@contextmanager
def serve_labelling(
    queue: ReviewQueue, name: str, by: str, port: int, on_saved: Callable[[str], None]
) -> Iterator[str]:
    """Serve a deployment's queue during the block, and yield the address with its secret.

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
