"""Calls a function in worker processes, which stop at once on Ctrl-C.

The usual process pools do not fit. Those of the standard library run the caller's script again.
Like loky's, they also share locks with a thread, so a KeyboardInterrupt at the wrong moment makes
their shutdown wait forever. Here, the calling thread does everything, with one socket per worker.
"""

import os
import signal
import sys
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import islice
from multiprocessing.connection import Connection, Pipe, wait
from threading import Thread
from typing import Final, TypeVar

from sluice_base.processes import Child
from sluice_base.text import Text
from sluice_kube.errors import ExternalError

T = TypeVar("T")
R = TypeVar("R")
_PARENT_POLL_SECONDS: Final = 0.2


def map_unordered(
    function: Callable[[T], R], tasks: Iterator[T], jobs: int
) -> Generator[R, None, None]:
    """Yield the result of each task as it completes. Closing the generator stops the workers.

    Raises:
        ExternalError: A worker ended unexpectedly.
    """
    with ExitStack() as stack:
        busy: list[Connection] = []

        def assign(worker: Connection, task: T) -> None:
            with _report_exit():
                worker.send((function, task))
            busy.append(worker)

        for task in islice(tasks, jobs):
            assign(stack.enter_context(_start_worker()), task)
        while busy:
            ready = wait(busy)
            busy.remove(worker := next(one for one in busy if one in ready))
            with _report_exit():
                result = worker.recv()
            if isinstance(result, Exception):
                raise result
            for task in islice(tasks, 1):
                assign(worker, task)
            yield result


@contextmanager
def _report_exit() -> Iterator[None]:
    try:
        yield
    except (EOFError, ConnectionError) as error:
        raise ExternalError(
            "a worker process ended unexpectedly, possibly because it ran out of memory",
            hint=Text("try again with a lower {--jobs}"),
            code="ProcessExited",
        ) from error


@contextmanager
def _start_worker() -> Iterator[Connection]:
    ours, theirs = Pipe()
    with ours, ExitStack() as stack:
        # The worker inherits this mask, so Ctrl-C in a terminal cannot interrupt even its imports.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
        try:
            command = [sys.executable, "-P", "-m", __name__, str(theirs.fileno()), str(os.getpid())]
            stack.enter_context(Child(command, pass_fds=[theirs.fileno()]))
        finally:
            theirs.close()
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        yield ours


def _serve(caller: Connection) -> None:
    with suppress(EOFError, ConnectionError):
        while True:
            function, task = caller.recv()
            try:
                result = function(task)
            except Exception as error:  # noqa: BLE001 - the caller raises it
                result = error
            caller.send(result)


def _end_with_parent(parent: int) -> None:
    """Exit when the parent dies, instead of finishing a long task first."""
    while os.getppid() == parent:
        time.sleep(_PARENT_POLL_SECONDS)
    os._exit(1)


if __name__ == "__main__":
    Thread(target=_end_with_parent, args=(int(sys.argv[2]),), daemon=True).start()
    _serve(Connection(int(sys.argv[1])))
