"""Listens on IPv4 and IPv6 with one socket, or only on IPv4 if the machine has no IPv6."""

import socket
from socketserver import TCPServer
from typing import Final

ALL_ADDRESSES: Final = "::"


def resolve_host(host: str) -> str:
    """Return the host to bind to. Without IPv6, `::` stands for all IPv4 addresses."""
    return "0.0.0.0" if host == ALL_ADDRESSES and not socket.has_dualstack_ipv6() else host  # noqa: S104


def listen(host: str, port: int) -> socket.socket:
    """Return a listening socket.

    Raises:
        OSError: The address is unavailable.
    """
    host = resolve_host(host)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.create_server(
        (host, port), family=family, dualstack_ipv6=host == ALL_ADDRESSES
    )
    # Connections inherit this option. asyncio sets it only on the sockets that it creates.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listener


class DualStackServer(TCPServer):
    """A base class that makes a server of the standard library use `listen`."""

    def server_bind(self) -> None:  # type: ignore[explicit-override]  # needs Python 3.12
        """Replace the IPv4 socket that the constructor has created."""
        self.socket.close()
        host, port = self.server_address[:2]
        self.socket = listen(str(host), port)
        self.server_address = self.socket.getsockname()
