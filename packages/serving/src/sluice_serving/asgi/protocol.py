"""Notes when a request arrived, and sends the head and the body of a response in one packet.

uvicorn writes them separately, so the gateway and the client each wake up twice.
"""

import asyncio
import socket
import struct
import sys
import time
from contextlib import suppress
from typing import Any, cast

from typing_extensions import override

from sluice_serving.admission import RECEIVED_AT
from sluice_serving.http_parser import HttpProtocol

MAX_HEAD_BYTES = 4096
_LAST_DATA = struct.Struct("52xI")
"""Milliseconds since data last arrived. Source: `tcpi_last_data_recv` in Linux's `tcp_info`."""
_COARSE_CLOCK = 6
_KERNEL_TICK = time.clock_getres(_COARSE_CLOCK) if sys.platform == "linux" else 0.0
TRANSPORT = "transport"
"""The key of the connection in the `state` of a request."""


class JoiningProtocol(HttpProtocol):
    """A protocol for uvicorn's `http` option."""

    @override
    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(cast("asyncio.Transport", _JoiningTransport(transport, self.loop)))
        self.app_state = {TRANSPORT: self.transport}


class TimingProtocol(JoiningProtocol):
    """The protocol for a server that predicts in its event loop, unlike a relay."""

    @override
    def data_received(self, data: bytes | memoryview) -> None:
        super().data_received(data)
        note_arrival(self)


def note_arrival(protocol: Any) -> None:
    """Note the time, because a request waits in its socket while the event loop predicts."""
    if protocol.scope:
        waited = _measure_wait(protocol.transport.get_extra_info("socket"))
        protocol.scope[RECEIVED_AT] = time.perf_counter() - waited


def _measure_wait(connection: socket.socket | None) -> float:
    if sys.platform == "linux" and connection:
        with suppress(OSError, struct.error):
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_DATA.size)
            return max(int(_LAST_DATA.unpack(info)[0]) / 1000 - _KERNEL_TICK, 0.0)
    return 0.0


class _JoiningTransport:
    """Holds a short write until the next one, or until the event loop runs again."""

    def __init__(self, transport: asyncio.Transport, loop: asyncio.AbstractEventLoop) -> None:
        self._transport, self._loop = transport, loop
        self._held = b""
        self.is_closing, self.get_extra_info = transport.is_closing, transport.get_extra_info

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
