"""One socket serves both IP families, and a machine without IPv6 still works."""

import socket
from socketserver import BaseRequestHandler

import pytest
from sluice_base.listening import DualStackServer, listen


def has_ipv6_loopback():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


@pytest.mark.parametrize("client", ["127.0.0.1", "::1"])
def test_all_addresses_include_both_families(client):
    if client == "::1" and not has_ipv6_loopback():
        pytest.skip("this machine has no IPv6")
    with DualStackServer(("::", 0), BaseRequestHandler) as server:
        socket.create_connection((client, server.server_address[1])).close()
        with server.get_request()[0] as accepted:
            assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


def test_without_ipv6_all_addresses_are_those_of_ipv4(monkeypatch):
    monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: False)
    with listen("::", 0) as listener:
        assert listener.getsockname()[0] == "0.0.0.0"


def test_another_address_is_not_widened():
    with listen("127.0.0.1", 0) as listener:
        assert listener.getsockname()[0] == "127.0.0.1"
