"""Sends the head and the body of a response in one packet.

uvicorn writes them separately, so the gateway and the client each wake up twice.
"""

import asyncio
from typing import Any, cast

from typing_extensions import override

from sluice_serving.http_parser import HttpProtocol

MAX_HEAD_BYTES = 4096


class JoiningProtocol(HttpProtocol):
    """A protocol for uvicorn's `http` option."""

    @override
    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(cast("asyncio.Transport", _JoiningTransport(transport, self.loop)))


class _JoiningTransport:
    """Holds a short write until the next one, or until the event loop runs again."""

    def __init__(self, transport: asyncio.Transport, loop: asyncio.AbstractEventLoop) -> None:
        self._transport, self._loop = transport, loop
        self._held = b""
        self.is_closing = transport.is_closing

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def write(self, data: bytes) -> None:
        if self._held or len(data) > MAX_HEAD_BYTES:
            data, self._held = self._held + data, b""
            self._transport.write(data)
        else:
            self._held = data
            self._loop.call_soon(self._flush)

    def close(self) -> None:
        self._flush()
        self._transport.close()

    def _flush(self) -> None:
        if self._held and not self.is_closing():
            self.write(b"")
