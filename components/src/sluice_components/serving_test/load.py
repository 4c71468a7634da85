"""Sends requests at a constant rate, whether earlier ones were answered or not.

Latency counts from the moment at which a request was due. A client that waited for each answer
would send less to a slow server, and hide the queue that users would stand in.
"""

import gc
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

import urllib3
from urllib3.exceptions import HTTPError, ProtocolError, ReadTimeoutError

from sluice_components.project.config import ServingTest

CONNECTIONS: Final = 64
_PROGRESS_SECONDS: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """What came of one request."""

    seconds: float
    status: int = 0
    body: bytes = b""
    failure: str = ""
    """Why there is no status."""


def send_load(url: str, bodies: Sequence[bytes], load: ServingTest) -> list[Response]:
    """A response for each request, in order; the bodies are sent in turn."""
    timeout, headers = load.timeout.total_seconds(), {"Content-Type": "application/json"}
    threads = ThreadPoolExecutor(CONNECTIONS)
    with urllib3.PoolManager(maxsize=CONNECTIONS, retries=False, headers=headers) as client:
        gc.disable()  # a collection in this process would count as latency of the server
        try:
            _send(client, url, bodies[0], time.perf_counter(), timeout)  # warms both sides up
            sent = [
                threads.submit(_send, client, url, bodies[number % len(bodies)], due, timeout)
                for number, due in enumerate(_pace(load))
            ]
            return [one.result() for one in sent]
        finally:
            gc.enable()
            threads.shutdown(wait=False, cancel_futures=True)


def _pace(load: ServingTest) -> Iterator[float]:
    """The moment at which each request is due, as soon as it has come."""
    began, every = time.perf_counter(), max(1, round(load.requests_per_second * _PROGRESS_SECONDS))
    for number in range(load.requests):
        due = began + number / load.requests_per_second
        time.sleep(max(0.0, due - time.perf_counter()))
        yield due
        if number % every == 0:
            print(f"sluice-progress: {number:,} of {load.requests:,} requests", flush=True)  # noqa: T201


def _send(
    client: urllib3.PoolManager, url: str, body: bytes, due: float, timeout: float
) -> Response:
    try:
        try:
            answer = _post(client, url, body, due + timeout)
        except ProtocolError:  # the server may close an idle connection just as it is used
            answer = _post(client, url, body, due + timeout)
    except (TimeoutError, ReadTimeoutError):
        return Response(seconds=timeout, failure=f"no answer within {timeout:g} s")
    except HTTPError:
        return Response(seconds=timeout, failure="no connection to the model server")
    return Response(seconds=time.perf_counter() - due, status=answer.status, body=answer.data)


def _post(
    client: urllib3.PoolManager, url: str, body: bytes, deadline: float
) -> urllib3.BaseHTTPResponse:
    left = deadline - time.perf_counter()
    if left <= 0:
        raise TimeoutError
    return client.request("POST", url, body=body, timeout=urllib3.Timeout(total=left))
