"""The guard wraps stand-ins here, so nothing is sent even if it lets a call pass."""

import socket
from types import SimpleNamespace

import pytest
from support.network.guard import Guard
from support.network.plugin import GUARD

INTERNET = SimpleNamespace(family=socket.AF_INET)


@pytest.fixture
def refused():
    return []


@pytest.fixture
def look_up(refused):
    return Guard(refused.append).wrap_lookup(lambda *_: "passed")


@pytest.fixture
def connect(refused):
    return Guard(refused.append).wrap_send(lambda *_: "passed")


@pytest.mark.parametrize(
    "host", ["127.0.0.2", "::1", "::ffff:127.0.0.1", "0.0.0.0", b"localhost", ""]
)
def test_this_machine_is_allowed(look_up, connect, refused, host):
    assert (look_up(host, 80), connect(INTERNET, (host, 80)), refused) == ("passed", "passed", [])


def test_a_unix_socket_is_allowed(connect):
    assert connect(SimpleNamespace(family=socket.AF_UNIX), "server.sock") == "passed"


def test_another_host_is_refused_and_reported(look_up, connect, refused):
    with pytest.raises(socket.gaierror):
        look_up("registry", 80)
    with pytest.raises(ConnectionRefusedError):
        connect(INTERNET, b"a datagram", ("203.0.113.7", 53))
    assert refused == ["lookup of registry", "connection to 203.0.113.7"]


def test_a_reserved_name_does_not_exist_and_is_not_reported(look_up, connect, refused):
    with pytest.raises(socket.gaierror):
        look_up("registry.invalid", 80)
    with pytest.raises(socket.gaierror):
        connect(INTERNET, ("registry.example", 80))
    assert refused == []


@pytest.mark.parametrize(
    "is_guarded", [True, pytest.param(False, marks=pytest.mark.integration)], ids=["fast", "slow"]
)
def test_only_the_fast_tier_is_guarded(is_guarded):
    assert all(hasattr(one, "__wrapped__") for one in (socket.getaddrinfo, socket.socket.connect))
    assert GUARD.is_active is is_guarded
