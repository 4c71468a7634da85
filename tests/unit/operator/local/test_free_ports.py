import socket

import pytest
from sluice_core.errors import PortTakenError, ServingEngineError
from sluice_operator.backend.local.free_ports import PortPool, is_free, require_free_port
from support.messages import raises


def test_a_pool_does_not_reuse_a_port_until_it_is_released():
    # Use ports below those of the model servers and API servers of concurrent tests.
    pool = PortPool(range(7_500, 7_503))
    lent = {pool.acquire() for _ in range(3)}
    assert len(lent) == 3
    with raises(ServingEngineError, "NoFreePort", "7500-7502"):
        pool.acquire()
    pool.release(7_501)
    assert pool.acquire() == 7_501


def test_independent_pools_allocate_different_ports_before_any_is_bound():
    """If chosen at random, 150 of 1,000 ports would all differ once in 100,000 runs."""
    ports = range(15_000, 16_000)
    lent = [PortPool(ports).acquire() for _ in range(150)]
    assert len(set(lent)) == len(lent)
    for port in lent:
        assert is_free(port)
        socket.create_server(("127.0.0.1", port)).close()


def test_a_pool_skips_the_port_that_the_user_chose():
    pool = PortPool(range(7_510, 7_512), without=[7_510])
    assert pool.acquire() == 7_511
    with pytest.raises(ServingEngineError):
        pool.acquire()


def test_a_pool_skips_a_port_that_is_in_use():
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        assert not is_free(taken)
        with pytest.raises(ServingEngineError):
            PortPool(range(taken, taken + 1)).acquire()
        with raises(PortTakenError, "PortTaken", taken, "--port"):
            require_free_port(taken, "--port")


def test_a_port_is_taken_if_it_has_a_listener_even_where_binding_it_succeeds(monkeypatch):
    monkeypatch.setattr("sluice_operator.backend.local.free_ports.CAN_SHADOW_PORTS", True)
    monkeypatch.setattr("sluice_operator.backend.local.free_ports._try_bind", lambda *_: None)
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        port = other.getsockname()[1]
        require_free_port(port, "--port")
        other.listen()
        with pytest.raises(PortTakenError):
            require_free_port(port, "--port")
