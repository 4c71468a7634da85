"""Sends requests at a constant rate, without waiting for earlier responses.

Latency is measured from each request's scheduled time. A client that waited for each response would
send less to a slow server and hide the queueing that users would experience.
"""

import gc
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

import urllib3
from urllib3.exceptions import HTTPError, ProtocolError, ReadTimeoutError

from sluice_components.progress import report_progress
from sluice_components.project.checks import ServingTest

CONNECTIONS: Final = 64
_PROGRESS_SECONDS: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """The result of one request."""

    seconds: float
    status: int = 0
    body: bytes = b""
    failure: str = ""
    """The reason if no HTTP response was received."""


def send_load(url: str, bodies: Sequence[bytes], load: ServingTest) -> list[Response]:
    """Send the load, cycling through the bodies, and return the responses in request order."""
    timeout, headers = load.timeout.total_seconds(), {"Content-Type": "application/json"}
    threads = ThreadPoolExecutor(CONNECTIONS)
    with urllib3.PoolManager(maxsize=CONNECTIONS, retries=False, headers=headers) as client:
        gc.disable()  # a garbage collection here would count as server latency
        try:
            _send(client, url, bodies[0], time.perf_counter(), timeout)  # warm-up
            sent = [
                threads.submit(_send, client, url, bodies[number % len(bodies)], due, timeout)
                for number, due in enumerate(_pace(load))
            ]
            return [one.result() for one in sent]
        finally:
            gc.enable()
            threads.shutdown(wait=False, cancel_futures=True)


def _pace(load: ServingTest) -> Iterator[float]:
    """Yield each request's scheduled time, sleeping until it is reached."""
    began, every = time.perf_counter(), max(1, round(load.requests_per_second * _PROGRESS_SECONDS))
    for number in range(load.requests):
        due = began + number / load.requests_per_second
        time.sleep(max(0.0, due - time.perf_counter()))
        yield due
        if number % every == 0:
            report_progress(f"{number:,} of {load.requests:,} requests")


def _send(
    client: urllib3.PoolManager, url: str, body: bytes, due: float, timeout: float
) -> Response:
    try:
        try:
            answer = _post(client, url, body, due + timeout)
        except ProtocolError:  # the server may close an idle connection just as it is used
            answer = _post(client, url, body, due + timeout)
    except (TimeoutError, ReadTimeoutError):
        return Response(seconds=timeout, failure=f"no response within {timeout:g} s")
    except HTTPError:
        return Response(seconds=timeout, failure="could not connect to the model server")
    return Response(seconds=time.perf_counter() - due, status=answer.status, body=answer.data)


def _post(
    client: urllib3.PoolManager, url: str, body: bytes, deadline: float
) -> urllib3.BaseHTTPResponse:
    left = deadline - time.perf_counter()
    if left <= 0:
        raise TimeoutError
    return client.request("POST", url, body=body, timeout=urllib3.Timeout(total=left))
