import socket

import pytest
from sluice_operator.errors import PortTakenError, ServingEngineError
from sluice_operator.local.free_ports import PortPool, is_free, require_free_port


def test_a_pool_lends_no_port_twice_until_it_is_given_back():
    # below the ports of the model servers and API servers that other tests start meanwhile
    pool = PortPool(range(7_500, 7_503))
    lent = {pool.acquire() for _ in range(3)}
    assert len(lent) == 3
    with pytest.raises(ServingEngineError, match=r"no free port .* 7500-7502"):
        pool.acquire()
    pool.release(7_501)
    assert pool.acquire() == 7_501


def test_a_pool_does_not_lend_a_port_on_which_somebody_listens():
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        assert not is_free(taken)
        with pytest.raises(ServingEngineError):
            PortPool(range(taken, taken + 1)).acquire()
        with pytest.raises(PortTakenError, match=f"{taken} is taken .* --port"):
            require_free_port(taken, "--port")
