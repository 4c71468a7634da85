"""Which of uvicorn's two parsers of HTTP reads a connection.

httptools saves a fifth of the time of a small request. But it sets no limit to headers, drops the
body of a request that offers an upgrade, as Java's client does, takes trailers for headers, and
keeps the blanks behind a value. Such connections go to h11.
"""

from typing import Any

from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

MAX_HEAD_BYTES = 16 << 10
_UNUSUAL = (b"\nupgrade:", b"\ntransfer-encoding:", b" \r", b"\t\r")


def patch_http_parser() -> None:
    """Look at the head of each request before httptools does."""
    original = HttpToolsProtocol.data_received

    def data_received(self: Any, data: bytes) -> None:
        if _is_between_requests(self) and not _has_plain_head(data):
            _switch_to_h11(self).data_received(data)
        else:
            original(self, data)

    HttpToolsProtocol.data_received = data_received  # type: ignore[method-assign]


def _is_between_requests(protocol: Any) -> bool:
    last = protocol.cycle
    if last is None:
        return True
    return last.scope is protocol.scope and last.response_complete and not last.more_body


def _has_plain_head(data: bytes) -> bool:
    end = data.find(b"\r\n\r\n", 0, MAX_HEAD_BYTES)
    head = data[: end + 1].lower().replace(b": \r", b":\r")  # an empty value is read alike
    return end > 0 and not any(mark in head for mark in _UNUSUAL)


def _switch_to_h11(protocol: Any) -> H11Protocol:
    protocol._unset_keepalive_if_required()  # noqa: SLF001
    protocol.connections.discard(protocol)
    other = H11Protocol(protocol.config, protocol.server_state, protocol.app_state)
    other.connection_made(protocol.transport)
    protocol.transport.set_protocol(other)
    return other
