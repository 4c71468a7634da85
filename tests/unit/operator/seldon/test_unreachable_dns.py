"""A rollback and the route report do not wait for an unreachable DNS server."""

import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

import pytest
from sluice_core.types import DesiredTraffic
from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.seldon import envoy_routes
from sluice_operator.backend.seldon.envoy_routes import LOOKUP_SECONDS, EnvoyAddresses
from support.eventually import eventually
from support.seldon.world import DEPLOYMENT, ONE, TWO, SeldonWorld, only


@pytest.mark.parametrize("observes", [True, False], ids=["pass", "new-leader"])
@pytest.mark.parametrize("share", [{"weight": 20}, {"weight": 100}, {"mirror": 50}], ids=str)
def test_a_rollback_is_written_without_querying_envoy(share, observes, monkeypatch):
    world, rollback = SeldonWorld(), DesiredTraffic(stable=ONE, candidate=TWO)
    world.run(DesiredTraffic(stable=ONE, epoch=1))
    routes = world.run(replace(rollback, epoch=2, **share)).routes
    assert TWO.name in {*routes.weights, *routes.mirror}
    engine, queries = world.engine(), []
    if observes:
        engine.observe(DEPLOYMENT)
    with monkeypatch.context() as patch:
        patch.setattr(world.painter, "routes", queries.append)
        engine.route(DEPLOYMENT, replace(rollback, epoch=3))
    assert not queries
    world.paint()
    assert world.observe().routes == only(ONE.name)


@dataclass
class Dns:
    """A resolver whose lookups return an address, fail, or block until the test ends."""

    result: str | OSError | None = "127.0.0.1"
    now: float = 0.0
    blocked: list[threading.Thread] = field(default_factory=list)
    released: threading.Event = field(default_factory=threading.Event)

    def getaddrinfo(self, _host, port, **_):
        if self.result is None:
            self.blocked.append(threading.current_thread())
            self.released.wait()
            raise socket.gaierror(socket.EAI_AGAIN, "timed out")
        if isinstance(self.result, OSError):
            raise self.result
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (self.result, port))]

    def open(self) -> EnvoyAddresses:
        return EnvoyAddresses("http://mesh:9003", 1.0, lambda: self.now)


@pytest.fixture
def dns(monkeypatch) -> Iterator[Dns]:
    resolver = Dns()
    monkeypatch.setattr(socket, "getaddrinfo", resolver.getaddrinfo)
    yield resolver
    resolver.released.set()
    for thread in resolver.blocked:
        thread.join()


def test_known_addresses_are_used_until_a_repeated_lookup_returns(dns):
    addresses = dns.open()
    known = addresses.resolve()
    dns.result, dns.now = None, 1.0
    assert {addresses.resolve() for _ in range(5)} == {known} == {("http://127.0.0.1:9003",)}
    assert eventually(lambda: len(dns.blocked)) == 1
    dns.result, dns.now = "127.0.0.2", 1.0 + LOOKUP_SECONDS
    assert eventually(lambda: addresses.resolve() == ("http://127.0.0.2:9003",))


def test_a_first_lookup_that_blocks_is_an_error(dns, monkeypatch):
    monkeypatch.setattr(envoy_routes, "LOOKUP_SECONDS", 0.01)
    dns.result = None
    with pytest.raises(RouterError) as error:
        dns.open().resolve()
    assert error.value.code == "UnresolvedHost"
    assert eventually(lambda: dns.blocked)


def test_addresses_outlast_a_dns_failure_but_not_their_name(dns, monkeypatch):
    monkeypatch.setattr(envoy_routes, "REFRESH_SECONDS", None)
    addresses = dns.open()
    known = addresses.resolve()
    dns.result, dns.now = socket.gaierror(socket.EAI_AGAIN, "timed out"), 1.0
    assert addresses.resolve() == known
    dns.result, dns.now = socket.gaierror(socket.EAI_NONAME, "unknown name"), 2.0
    with pytest.raises(RouterError) as error:
        addresses.resolve()
    assert error.value.code == "UnresolvedHost"
