"""An HTTP client that many threads can share without failing each other's requests."""

from collections.abc import Callable, Iterator

import httpx


def open_client(url: str, timeout: float) -> httpx.Client:
    """Open a client of a plain HTTP address. It keeps connections alive, and never retries."""
    return httpx.Client(base_url=url, timeout=timeout, transport=_Lender(), trust_env=False)


class _Lender(httpx.BaseTransport):
    """Lends each request a pool of its own, as `sluice_client` does.

    In a shared pool, one thread can close a connection that httpcore has just assigned to another,
    whose request then fails with `Bad file descriptor`. This happens when responses are delayed on
    a busy machine, so it looks like a request that a drain has lost.
    """

    def __init__(self) -> None:
        self._pools: list[httpx.HTTPTransport] = []
        self._idle: list[httpx.HTTPTransport] = []

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        try:
            pool = self._idle.pop()
        except IndexError:
            self._pools.append(pool := httpx.HTTPTransport(verify=False))  # loads no certificates
        try:
            response = pool.handle_request(request)
        except httpx.HTTPError:
            self._idle.append(pool)
            raise
        assert isinstance(response.stream, httpx.SyncByteStream)
        response.stream = _Body(response.stream, lambda: self._idle.append(pool))
        return response

    def close(self) -> None:
        for pool in self._pools:
            pool.close()


class _Body(httpx.SyncByteStream):
    def __init__(self, stream: httpx.SyncByteStream, on_close: Callable[[], None]) -> None:
        self._stream, self._on_close = stream, on_close

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._stream)

    def close(self) -> None:
        self._stream.close()
        self._on_close()
