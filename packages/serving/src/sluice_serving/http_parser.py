"""Chooses between uvicorn's two HTTP parsers for each connection.

httptools saves a fifth of the time of a small request. However, it does not limit header size,
drops the body of a request that offers an upgrade (as Java's client does), treats trailers as
headers, and keeps trailing whitespace in values. Such connections use h11.
"""

from typing import Any

from typing_extensions import override
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

MAX_HEAD_BYTES = 16 << 10
_UNUSUAL = (b"\nupgrade:", b"\ntransfer-encoding:", b" \r", b"\t\r")


_PARSE = HttpToolsProtocol.data_received
"""The original method, which the adapter for MLServer replaces with the one below."""


class HttpProtocol(HttpToolsProtocol):
    """A protocol for uvicorn's `http` option."""

    @override
    def data_received(self, data: bytes | memoryview) -> None:
        """Inspect the head of each request before httptools parses it."""
        data = bytes(data)
        if _is_between_requests(self) and not _has_plain_head(data):
            _switch_to_h11(self).data_received(data)
        else:
            _PARSE(self, data)


def _is_between_requests(protocol: Any) -> bool:
    last = protocol.cycle
    if last is None:
        return True
    return last.scope is protocol.scope and last.response_complete and not last.more_body


def _has_plain_head(data: bytes) -> bool:
    end = data.find(b"\r\n\r\n", 0, MAX_HEAD_BYTES)
    head = data[: end + 1].lower().replace(b": \r", b":\r")  # empty values parse the same
    return end > 0 and max(map(head.find, _UNUSUAL)) < 0  # `in` tries each as an integer first


def _switch_to_h11(protocol: Any) -> H11Protocol:
    protocol._unset_keepalive_if_required()  # noqa: SLF001
    protocol.connections.discard(protocol)
    other = H11Protocol(protocol.config, protocol.server_state, protocol.app_state)
    other.connection_made(protocol.transport)
    protocol.transport.set_protocol(other)
    return other
