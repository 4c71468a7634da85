"""Refuse the connections and name lookups of Python code that would leave this machine.

Libraries with their own sockets, such as librdkafka and gRPC, are not covered.
"""

import socket
from collections.abc import Callable
from functools import wraps
from ipaddress import ip_address
from typing import Any

_LOOKUPS = ("getaddrinfo", "gethostbyname", "gethostbyname_ex")
_SENDS = ("connect", "connect_ex", "sendto")
_RESERVED = (".invalid", ".example")


class Guard:
    """Raises what a machine without a network would. It also reports it, since callers may not."""

    def __init__(self, report: Callable[[str], object], *, is_active: bool = True) -> None:
        self.report, self.is_active = report, is_active

    def install(self) -> None:
        """Wrap the functions of `socket`. An audit hook would slow down every `id` and `open`."""
        for name in _LOOKUPS:
            setattr(socket, name, self.wrap_lookup(getattr(socket, name)))
        for name in _SENDS:
            setattr(socket.socket, name, self.wrap_send(getattr(socket.socket, name)))

    def wrap_lookup(self, look_up: Callable[..., Any]) -> Callable[..., Any]:
        """Allow only addresses, which need no lookup, and the names of this machine."""

        @wraps(look_up)
        def guarded(host: Any, *arguments: Any, **options: Any) -> Any:
            name = _to_text(host)
            if self.is_active and not _is_address(name) and not _is_local(name):
                self._refuse_name(name)
            return look_up(host, *arguments, **options)

        return guarded

    def wrap_send(self, send: Callable[..., Any]) -> Callable[..., Any]:
        """Allow only this machine as the last argument, which is the destination."""

        @wraps(send)
        def guarded(sender: Any, *arguments: Any) -> Any:
            is_checked = self.is_active and sender.family in {socket.AF_INET, socket.AF_INET6}
            if is_checked and not _is_local(host := _to_text(arguments[-1][0])):
                if not _is_address(host):
                    self._refuse_name(host)
                self.report(f"connection to {host}")
                raise ConnectionRefusedError(f"tests must not connect to {host}")
            return send(sender, *arguments)

        return guarded

    def _refuse_name(self, name: str) -> None:
        if not name.endswith(_RESERVED):  # tests use these as names that do not exist
            self.report(f"lookup of {name}")
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")


def _to_text(host: str | bytes | None) -> str:
    return (host.decode() if isinstance(host, bytes) else host or "").lower().rstrip(".")


def _is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def _is_local(host: str) -> bool:
    if not _is_address(host):
        return host in {"", "localhost", socket.gethostname().lower()}
    address = ip_address(host)
    address = getattr(address, "ipv4_mapped", None) or address
    if address.is_loopback or address.is_unspecified:
        return True
    try:  # only an address of this machine can be bound, which sends nothing
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6) as probe:
            probe.bind((str(address), 0))
    except OSError:
        return False
    return not address.is_multicast
