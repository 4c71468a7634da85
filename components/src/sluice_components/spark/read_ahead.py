"""Receives a job's results while their consumer is busy.

The server ends a response stream after 2 minutes, and abandons the job unless the client reattaches
within 5 more (`spark.connect.execute.manager.detachedTimeout`). The client reattaches only when it
has read the whole stream, which takes longer if each result is written to a slow target.
"""

import threading
from collections.abc import Iterable, Iterator
from queue import SimpleQueue
from typing import TypeVar

Result = TypeVar("Result")


def read_ahead(results: Iterable[Result]) -> Iterator[Result]:
    """Yield the results, which a thread collects without a limit, and then raise their error."""
    received = SimpleQueue[tuple[Result] | BaseException | None]()
    is_closed = threading.Event()

    def collect() -> None:
        try:
            for result in results:
                received.put((result,))
                if is_closed.is_set():
                    break
        except BaseException as error:  # noqa: BLE001 - the consumer raises it
            received.put(error)
        else:
            received.put(None)

    threading.Thread(target=collect, name="spark-results", daemon=True).start()
    try:
        while (item := received.get()) is not None:
            if isinstance(item, BaseException):
                raise item
            yield item[0]
    finally:
        is_closed.set()
